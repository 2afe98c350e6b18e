//! How far a run has come. Its text is one line, for a terminal.

use std::fmt;
use std::time::Duration;

use crate::table::time;
use crate::workload::Workload;

/// A moment of a run.
#[derive(Clone, Copy, Debug)]
pub struct Progress {
    pub workload: Workload,
    pub stage: Stage,
}

/// What a run does now.
#[derive(Clone, Copy, Debug)]
pub enum Stage {
    Preparing,
    /// `rate` counts since the report before this one, the other figures since the start.
    Sending {
        elapsed: Duration,
        length: Duration,
        rate: u64,
        p99_us: f64,
        errors: u64,
    },
    Ending,
}

impl fmt::Display for Progress {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}: {}", self.workload.as_str(), self.stage)
    }
}

impl fmt::Display for Stage {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {
            Self::Preparing => out.write_str("connecting, creating keys"),
            Self::Sending { elapsed, length, rate, p99_us, errors } => write!(
                out,
                "{} of {} s  {} calls/s  p99 {}  {}",
                elapsed.as_secs(),
                length.as_secs_f32(),
                text::number(rate),
                time(p99_us),
                text::count_with_commas(errors, "error"),
            ),
            Self::Ending => out.write_str("waiting for the last responses, deleting the keys"),
        }
    }
}
