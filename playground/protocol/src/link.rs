//! Faults of the network between nodes, and how they are written on the command line.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::UsageError;

/// Longest delay, and longest half of a flap: an hour.
const MILLISECONDS_MAX: u64 = 3_600_000;
/// Highest rate that can be limited to: 10 GB/s.
const RATE_MAX: u64 = 10_000_000_000;

/// The fault of a directed link, from one node to another.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkFault {
    /// None.
    #[default]
    Ok,
    /// Nothing passes and nothing is lost, as in a network that drops every packet.
    Freeze,
    /// Connections are reset and new ones are refused. TCP needs both directions, so this ends the
    /// connections of both.
    Reset,
    /// Everything arrives later, in the order in which it was sent.
    Delay {
        /// The delay in milliseconds.
        ms: u64,
        /// Its random variation, up to the delay itself.
        jitter_ms: u64,
    },
    /// A limit for all connections together.
    Rate {
        /// At least 1.
        bytes_per_second: u64,
    },
    /// Open and frozen in turns.
    Flap {
        /// Milliseconds open.
        up_ms: u64,
        /// Milliseconds frozen.
        down_ms: u64,
    },
}

/// One directed link.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct LinkView {
    /// The sending node.
    pub from: String,
    /// The receiving node.
    pub to: String,
    /// The fault in force.
    pub fault: LinkFault,
    /// Traffic during the last second.
    pub bytes_per_second: u64,
    /// Open connections that use the link.
    pub connections: u64,
}

impl LinkFault {
    /// Whether no message arrives.
    pub fn is_cut(self) -> bool {
        matches!(self, Self::Freeze | Self::Reset)
    }

    /// The state of a link with this fault, as a participle: `frozen`, `delayed by 50 ms`.
    pub fn state(self) -> String {
        match self {
            Self::Ok => "ok".to_owned(),
            Self::Freeze => "frozen".to_owned(),
            Self::Reset => "reset".to_owned(),
            Self::Delay { ms, jitter_ms: 0 } => format!("delayed by {ms} ms"),
            Self::Delay { ms, jitter_ms } => format!("delayed by {ms}±{jitter_ms} ms"),
            Self::Rate { bytes_per_second } => {
                format!("limited to {} kB/s", kilobytes(bytes_per_second))
            }
            Self::Flap { up_ms, down_ms } => {
                format!("flapping, {up_ms} ms open and {down_ms} ms frozen")
            }
        }
    }

    /// Reads the argument of `delay`: milliseconds as `50`, `50±10` or `50+-10`.
    pub fn delay(text: &str) -> Result<Self, UsageError> {
        let (ms, jitter) =
            text.split_once('±').or_else(|| text.split_once("+-")).unwrap_or((text, "0"));
        let (Some(ms), Some(jitter_ms)) = (millis(ms), millis(jitter)) else {
            return wrong("a delay is written in milliseconds, such as 50 or 50±10");
        };
        Self::Delay { ms, jitter_ms }.check()
    }

    /// Reads the argument of `rate`: kB/s, with up to three decimals.
    pub fn rate(text: &str) -> Result<Self, UsageError> {
        let (whole, part) = text.trim().split_once('.').unwrap_or((text, "0"));
        let part = (1..=3).contains(&part.len()).then(|| number(&format!("{part:0<3}"))).flatten();
        let whole = number(whole).and_then(|kilobytes| kilobytes.checked_mul(1000));
        let bytes = whole.zip(part).and_then(|(whole, part)| whole.checked_add(part));
        match bytes {
            Some(bytes_per_second) => Self::Rate { bytes_per_second }.check(),
            None => wrong("a rate is written in kB/s, such as 64 or 0.5"),
        }
    }

    /// Reads the argument of `flap`: milliseconds open and frozen as `300/700`.
    pub fn flap(text: &str) -> Result<Self, UsageError> {
        let halves = text.split_once('/');
        match halves.and_then(|(up, down)| millis(up).zip(millis(down))) {
            Some((up_ms, down_ms)) => Self::Flap { up_ms, down_ms }.check(),
            None => wrong("a flap is written in milliseconds open/frozen, such as 300/700"),
        }
    }

    /// Checks the numbers, which may come from any client.
    pub fn check(self) -> Result<Self, UsageError> {
        match self {
            Self::Delay { ms, jitter_ms } if ms > MILLISECONDS_MAX || jitter_ms > ms => {
                wrong("a delay is at most an hour, and its jitter at most the delay: delay 50±10")
            }
            Self::Rate { bytes_per_second: 0 } => {
                wrong("the rate must be above 0: use freeze to let nothing pass")
            }
            Self::Rate { bytes_per_second } if bytes_per_second > RATE_MAX => {
                wrong("the rate must be at most 10000000 kB/s: use ok to remove the limit")
            }
            Self::Flap { up_ms, down_ms } => {
                let good = 1..=MILLISECONDS_MAX;
                if good.contains(&up_ms) && good.contains(&down_ms) {
                    return Ok(self);
                }
                wrong("both parts of a flap last between 1 ms and an hour: flap 300/700")
            }
            _ => Ok(self),
        }
    }
}

fn wrong<T>(why: &str) -> Result<T, UsageError> {
    Err(UsageError(why.to_owned()))
}

/// Bytes as kB, without loss.
fn kilobytes(bytes: u64) -> String {
    if bytes.is_multiple_of(1000) {
        (bytes / 1000).to_string()
    } else {
        format!("{}.{:03}", bytes / 1000, bytes % 1000)
    }
}

/// A duration, or a number of milliseconds without a sign.
pub(crate) fn millis(text: &str) -> Option<u64> {
    let time = text::parse::duration_in(text, "ms").ok().filter(|_| !text.contains('+'))?;
    time.as_millis().try_into().ok()
}

/// Accepts digits only; `parse` alone would also accept `+5`.
fn number(text: &str) -> Option<u64> {
    let text = text.trim();
    text.bytes().all(|byte| byte.is_ascii_digit()).then(|| text.parse().ok())?
}

impl fmt::Display for LinkFault {
    /// The form that [`FromStr`] reads.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Ok => f.write_str("ok"),
            Self::Freeze => f.write_str("freeze"),
            Self::Reset => f.write_str("reset"),
            Self::Delay { ms, jitter_ms: 0 } => write!(f, "delay {ms}"),
            Self::Delay { ms, jitter_ms } => write!(f, "delay {ms}±{jitter_ms}"),
            Self::Rate { bytes_per_second } => write!(f, "rate {}", kilobytes(*bytes_per_second)),
            Self::Flap { up_ms, down_ms } => write!(f, "flap {up_ms}/{down_ms}"),
        }
    }
}

impl FromStr for LinkFault {
    type Err = UsageError;

    /// Reads `ok`, `freeze`, `reset`, `delay MS[±MS]`, `rate KB_PER_SECOND`, `flap UP_MS/DOWN_MS`.
    fn from_str(text: &str) -> Result<Self, UsageError> {
        let mut words = text.split_whitespace();
        match (words.next(), words.next(), words.next()) {
            (Some("ok"), None, None) => Ok(Self::Ok),
            (Some("freeze"), None, None) => Ok(Self::Freeze),
            (Some("reset"), None, None) => Ok(Self::Reset),
            (Some("delay"), Some(delay), None) => Self::delay(delay),
            (Some("rate"), Some(rate), None) => Self::rate(rate),
            (Some("flap"), Some(flap), None) => Self::flap(flap),
            _ => Err(UsageError(format!(
                "unknown link fault {text:?}: use ok, freeze, reset, delay 50±10 (milliseconds), \
                 rate 64 (kB/s) or flap 300/700 (milliseconds open/frozen)"
            ))),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn read(text: &str) -> LinkFault {
        text.parse().unwrap()
    }

    #[test]
    fn arguments_of_faults_are_parsed() {
        assert_eq!(read("ok"), LinkFault::Ok);
        assert_eq!(read(" freeze "), LinkFault::Freeze);
        assert_eq!(read("reset"), LinkFault::Reset);
        assert_eq!(read("delay 50±10"), LinkFault::Delay { ms: 50, jitter_ms: 10 });
        assert_eq!(read("delay 50+-10"), LinkFault::Delay { ms: 50, jitter_ms: 10 });
        assert_eq!(read("delay 50"), LinkFault::Delay { ms: 50, jitter_ms: 0 });
        assert_eq!(read("delay 1.5s±20ms"), read("delay 1500±20"));
        assert_eq!(read("flap 1s/1m30s"), read("flap 1000/90000"));
        assert_eq!(read("rate 64"), LinkFault::Rate { bytes_per_second: 64_000 });
        assert_eq!(read("rate 0.5"), LinkFault::Rate { bytes_per_second: 500 });
        assert_eq!(read("flap 300/700"), LinkFault::Flap { up_ms: 300, down_ms: 700 });
    }

    #[test]
    fn invalid_faults_are_refused_with_a_sentence() {
        let wrong = [
            "",
            "ice",
            "freeze now",
            "delay",
            "delay x",
            "delay -5",
            "delay 5±9",
            "delay 9999999",
            "rate 0",
            "rate 1.2345",
            "rate 1.",
            "rate 99999999999999999999",
            "rate 99999999",
            "flap 300",
            "flap 0/5",
            "flap 5/0",
            "flap 5/9999999",
            "ok ok",
            "delay +5",
            "delay ±",
        ];
        for text in wrong {
            let error = text.parse::<LinkFault>().unwrap_err();
            assert!(error.to_string().contains(' '), "{text:?}: {error}");
        }
    }

    #[test]
    fn faults_have_a_readable_json_form() {
        let text = |fault: LinkFault| serde_json::to_string(&fault).unwrap();
        assert_eq!(text(LinkFault::Freeze), "\"freeze\"");
        assert_eq!(text(read("delay 50±10")), r#"{"delay":{"ms":50,"jitter_ms":10}}"#);
    }

    fn any_fault() -> impl Strategy<Value = LinkFault> {
        let ms = 1..=MILLISECONDS_MAX;
        prop_oneof![
            Just(LinkFault::Ok),
            Just(LinkFault::Freeze),
            Just(LinkFault::Reset),
            (ms.clone(), 0.0..=1.0).prop_map(|(ms, part)| {
                LinkFault::Delay { ms, jitter_ms: (ms as f64 * part) as u64 }
            }),
            (1..=RATE_MAX).prop_map(|bytes_per_second| LinkFault::Rate { bytes_per_second }),
            (ms.clone(), ms).prop_map(|(up_ms, down_ms)| LinkFault::Flap { up_ms, down_ms }),
        ]
    }

    proptest! {
        #[test]
        fn printed_faults_can_be_parsed(fault in any_fault()) {
            prop_assert_eq!(fault.to_string().parse::<LinkFault>().unwrap(), fault);
        }

        #[test]
        fn no_text_panics(text in "\\PC{0,30}") {
            let _ = text.parse::<LinkFault>();
            let _ = format!("delay {text}").parse::<LinkFault>();
            let _ = format!("rate {text}").parse::<LinkFault>();
        }
    }
}
