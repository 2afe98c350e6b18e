//! Faults of one node: its disk, its clock, its speed, its power.
//!
//! A [`NodeFault`] is written the same way on the command line, in drill files and in the terminal
//! UI. The supervisor makes it come true.

use crate::link::millis;
use std::fmt;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::UsageError;

/// Highest share of time that a slow node is suspended. `pause` suspends it altogether.
pub const SLOW_PERCENT_MAX: u8 = 95;
/// Longest delay of one fsync.
pub const FSYNC_DELAY_MAX_MS: u64 = 60_000;
/// Largest error of a clock: ten years.
pub const CLOCK_OFFSET_MAX: i64 = 10 * 366 * 86_400;

/// A fault of a node.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum NodeFault {
    /// The process is suspended for this share of every tenth of a second.
    Slow {
        /// In percent.
        percent: u8,
    },
    /// No file can grow.
    DiskFull,
    /// Every fsync of the log takes this much longer.
    FsyncDelay {
        /// In milliseconds.
        ms: u64,
    },
    /// Writes to the log fail with an I/O error.
    DiskError,
    /// The process ends, and everything that was not synced is lost.
    PowerLoss,
    /// The wall clock is wrong.
    ClockOffset {
        /// How far it is ahead, or behind if negative.
        seconds: i64,
    },
    /// One bit in the log of a stopped node is flipped.
    BitFlip,
    /// Removes all faults.
    None,
}

impl NodeFault {
    /// The capability that the engine must have, by name.
    pub fn capability(self) -> Option<&'static str> {
        Some(match self {
            Self::Slow { .. } => "proc.pause",
            Self::DiskFull => "disk.full",
            Self::FsyncDelay { .. } => "disk.slow",
            Self::DiskError => "disk.error",
            Self::PowerLoss => "power",
            Self::ClockOffset { .. } => "clock",
            Self::BitFlip => "corrupt",
            Self::None => return None,
        })
    }

    /// Reads the arguments after the selector on a command line.
    pub fn from_args<S: AsRef<str>>(args: &[S]) -> Result<Self, UsageError> {
        args.iter().map(AsRef::as_ref).collect::<Vec<_>>().join(" ").parse()
    }

    /// Checks the numbers, which may come from any client.
    pub fn check(self) -> Result<Self, UsageError> {
        let wrong = |text: String| Err(UsageError(text));
        match self {
            Self::Slow { percent } if !(1..=SLOW_PERCENT_MAX).contains(&percent) => wrong(format!(
                "slow {percent} is out of range: use 1 to {SLOW_PERCENT_MAX} percent, or pause to \
                 suspend the node altogether"
            )),
            Self::FsyncDelay { ms } if !(1..=FSYNC_DELAY_MAX_MS).contains(&ms) => wrong(format!(
                "fsync-delay {ms} is out of range: use 1 to {FSYNC_DELAY_MAX_MS} milliseconds"
            )),
            Self::ClockOffset { seconds }
                if seconds == 0 || seconds.unsigned_abs() > CLOCK_OFFSET_MAX.unsigned_abs() =>
            {
                wrong(format!(
                    "clock {seconds} is out of range: use the number of seconds that the clock is \
                     ahead or behind, up to {CLOCK_OFFSET_MAX}"
                ))
            }
            fault => Ok(fault),
        }
    }
}

impl fmt::Display for NodeFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Slow { percent } => write!(f, "slow {percent}"),
            Self::DiskFull => f.write_str("disk-full"),
            Self::FsyncDelay { ms } => write!(f, "fsync-delay {ms}"),
            Self::DiskError => f.write_str("disk-error"),
            Self::PowerLoss => f.write_str("power-loss"),
            Self::ClockOffset { seconds } => write!(f, "clock {seconds:+}"),
            Self::BitFlip => f.write_str("bit-flip"),
            Self::None => f.write_str("none"),
        }
    }
}

impl FromStr for NodeFault {
    type Err = UsageError;

    fn from_str(text: &str) -> Result<Self, UsageError> {
        let wrong = || {
            UsageError(format!(
                "unknown node fault {text:?}: use slow PERCENT, disk-full, disk-error, \
                 fsync-delay MS, clock SECONDS, power-loss, bit-flip or none"
            ))
        };
        let words: Vec<&str> = text.split_whitespace().collect();
        let fault = match words.as_slice() {
            ["slow", percent] => {
                let percent = percent.strip_suffix('%').unwrap_or(percent);
                Self::Slow { percent: percent.parse().map_err(|_| wrong())? }
            }
            ["disk-full"] => Self::DiskFull,
            ["disk-error"] => Self::DiskError,
            ["fsync-delay", delay] => {
                Self::FsyncDelay { ms: millis(delay.trim_start_matches('+')).ok_or_else(wrong)? }
            }
            ["clock", offset] => {
                let (sign, time) = offset.strip_prefix('-').map_or((1, *offset), |time| (-1, time));
                let time = text::parse::duration_in(time, "s").map_err(|_| wrong())?;
                Self::ClockOffset { seconds: sign * time.as_secs().cast_signed() }
            }
            ["power-loss"] => Self::PowerLoss,
            ["bit-flip"] => Self::BitFlip,
            ["none"] => Self::None,
            _ => return Err(wrong()),
        };
        fault.check()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn any_fault() -> impl Strategy<Value = NodeFault> {
        prop_oneof![
            (1..=SLOW_PERCENT_MAX).prop_map(|percent| NodeFault::Slow { percent }),
            (1..=FSYNC_DELAY_MAX_MS).prop_map(|ms| NodeFault::FsyncDelay { ms }),
            (-CLOCK_OFFSET_MAX..=-1).prop_map(|seconds| NodeFault::ClockOffset { seconds }),
            (1..=CLOCK_OFFSET_MAX).prop_map(|seconds| NodeFault::ClockOffset { seconds }),
            Just(NodeFault::DiskFull),
            Just(NodeFault::DiskError),
            Just(NodeFault::PowerLoss),
            Just(NodeFault::BitFlip),
            Just(NodeFault::None),
        ]
    }

    proptest! {
        #[test]
        fn a_fault_reads_as_it_is_written(fault in any_fault()) {
            prop_assert_eq!(fault.to_string().parse::<NodeFault>().unwrap(), fault);
            let json = serde_json::to_string(&fault).unwrap();
            prop_assert_eq!(serde_json::from_str::<NodeFault>(&json).unwrap(), fault);
        }

        #[test]
        fn no_text_is_too_odd(text in ".*") {
            let _ = text.parse::<NodeFault>();
        }
    }

    #[test]
    fn units_are_optional_and_unknown_faults_list_the_known_ones() {
        assert_eq!("slow 50%".parse::<NodeFault>().unwrap(), NodeFault::Slow { percent: 50 });
        assert_eq!(
            "fsync-delay 20ms".parse::<NodeFault>().unwrap(),
            NodeFault::FsyncDelay { ms: 20 }
        );
        assert_eq!(
            NodeFault::from_args(&["clock", "-3600s"]).unwrap(),
            NodeFault::ClockOffset { seconds: -3600 }
        );
        assert_eq!("clock -1h30m".parse(), Ok(NodeFault::ClockOffset { seconds: -5400 }));
        assert_eq!("fsync-delay 1.5s".parse(), Ok(NodeFault::FsyncDelay { ms: 1500 }));
        for text in ["", "slow", "slow 0", "slow 96", "slow x", "fsync-delay 0", "clock 0", "x"] {
            let error = text.parse::<NodeFault>().unwrap_err();
            assert!(
                error.to_string().contains("use ") || text == "slow 0" || text == "slow 96",
                "{error}"
            );
        }
        assert!("clock 9223372036854775807".parse::<NodeFault>().is_err());
    }
}
