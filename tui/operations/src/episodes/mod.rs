//! The past of a cluster: the logs of its members, merged into a few episodes.
//!
//! ```text
//! sources → Reader → MemberLog → merge → Past → report
//!           lines    tallies     episodes       sentences
//! ```
//!
//! Only [`sources`] does IO.
//!
//! # Invariants
//! - An episode names a cause only if a line is direct evidence of it. Slow requests and late heartbeats are
//!   not: they show who has suffered.
//! - What a log does not cover is said.
//! - Memory does not grow with the size of a log.

mod episode;
mod member_log;
mod merge;
mod reader;
mod recurrence;
mod report;
pub mod sources;
mod tally;
#[cfg(test)]
mod tests;

use serde::Serialize;

pub use episode::{Episode, Kind};
pub use jiff::tz::TimeZone;
pub use member_log::{Coverage, MemberLog};
pub use reader::{KEPT_LINES_MAX, Reader, TimedLine};
pub use recurrence::Recurrence;
pub use tally::{Tally, Times};

/// `past` in `check --json`. Scripts read its fields, so they keep their names and meaning.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Past {
    /// `None` if all of the logs was asked for.
    pub since_unix_ms: Option<u64>,
    /// The oldest first.
    pub episodes: Vec<Episode>,
    pub recurrences: Vec<Recurrence>,
    /// Warnings that are too few and too mild to be an episode.
    pub scattered_warnings: Times,
    pub logs: Vec<Coverage>,
    /// Why no log at all could be looked for.
    pub error: Option<String>,
}

impl Past {
    pub fn of(logs: &[MemberLog], since_unix_ms: Option<u64>) -> Self {
        let merged = merge::merge(logs);
        Self {
            since_unix_ms,
            recurrences: recurrence::of(&merged.episodes),
            episodes: merged.episodes,
            scattered_warnings: merged.scattered,
            logs: logs.iter().map(|log| log.coverage.clone()).collect(),
            error: None,
        }
    }

    pub fn unreadable(since_unix_ms: u64, why: String) -> Self {
        Self { since_unix_ms: Some(since_unix_ms), error: Some(why), ..Self::default() }
    }

    /// Whether the absence of episodes means anything.
    pub fn has_read_a_log(&self) -> bool {
        self.logs.iter().any(|log| log.etcd_lines > 0)
    }
}
