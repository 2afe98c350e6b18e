//! Checks a cluster once, for monitoring and for reports: [`survey`] asks, [`findings`] judges.
//!
//! Invariant: what could not be found out is [`Verdict::Unknown`], never good.

mod findings;
mod survey;
#[cfg(test)]
mod tests;

pub use findings::findings;
pub use survey::{Survey, survey};

use serde::Serialize;

/// The states of monitoring plugins, the worst last.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Verdict {
    Ok,
    Unknown,
    Warning,
    Critical,
}

impl Verdict {
    pub fn exit_code(self) -> u8 {
        match self {
            Self::Ok => 0,
            Self::Warning => 1,
            Self::Critical => 2,
            Self::Unknown => 3,
        }
    }

    pub fn label(self) -> &'static str {
        ["OK", "WARNING", "CRITICAL", "UNKNOWN"][usize::from(self.exit_code())]
    }
}

/// The names of the checks, in the order of their findings.
pub const CHECKS: [&str; 10] = [
    "quorum",
    "alarms",
    "quota",
    "lag",
    "hashes",
    "members",
    "versions",
    "certificates",
    "metrics",
    "hosts",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Finding {
    /// One of [`CHECKS`].
    pub check: &'static str,
    pub status: Verdict,
    pub text: String,
}
