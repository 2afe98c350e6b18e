//! The report of a drill, and its formats.
//!
//! [`Report`] is written as JSON with a schema version; [`markdown`], [`html`] and [`junit`] show the
//! same data. [`compare`] compares two reports, [`overview`] many.

mod chart;
pub mod compare;
pub mod html;
pub mod junit;
pub mod markdown;
pub mod overview;
pub mod program;

use protocol::application::ApplicationReport;
use protocol::drill::{DrillOutcome, Verdict};
use protocol::timeline::{LeaderSpan, Series};
use serde::{Deserialize, Serialize};

/// Raised when the meaning of a field changes. Since 2 an outage is the time between two answers; before,
/// it consisted of failed requests only.
pub const SCHEMA_VERSION: u32 = 2;

/// Everything about one run.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Report {
    pub schema_version: u32,
    pub drill: String,
    pub title: String,
    pub engine: String,
    pub engine_version: String,
    pub tool_version: String,
    pub verdict: Verdict,
    /// One sentence.
    pub why: String,
    pub hypothesis: String,
    pub teaches: String,
    pub docs: Option<String>,
    pub seed: u64,
    pub cluster: String,
    pub nodes: usize,
    /// Whether the user interrupted it.
    pub interrupted: bool,
    /// Seconds since 1970.
    pub started_unix: u64,
    pub duration_ms: u64,
    /// The command that repeats the run.
    pub repeat: String,
    /// The expectations.
    pub table: Vec<Row>,
    pub steps: Vec<StepReport>,
    #[serde(rename = "lanes")]
    pub series: Vec<SeriesReport>,
    pub leader: Vec<LeaderSpan>,
    pub consistency: Consistency,
    /// The application that used the cluster in addition to the load.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub application: Option<ApplicationReport>,
    /// The user's program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<program::ProgramReport>,
    pub members_before: Vec<String>,
    pub members_after: Vec<String>,
    /// Result of the rollback.
    pub rollback: String,
    pub rolled_back: bool,
    /// When the rollback began.
    pub rollback_ms: u64,
    pub logs: Vec<LogExcerpt>,
}

/// An expectation and the observation.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Row {
    pub what: String,
    pub expected: String,
    pub observed: String,
    pub ok: bool,
    /// Why it could not be decided; then `ok` is false.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub undecided: Option<String>,
    /// The longest outage, if it is about one.
    pub outage_ms: Option<u64>,
}

impl Row {
    /// The row of a check, whose observation is the `Ok` or the `Err`.
    pub fn of(what: &str, expected: &str, observed: Result<String, String>) -> Self {
        let ok = observed.is_ok();
        let (Ok(observed) | Err(observed)) = observed;
        Self {
            what: what.to_owned(),
            expected: expected.to_owned(),
            observed,
            ok,
            undecided: None,
            outage_ms: None,
        }
    }

    /// Whether it proves that the expectation was not met.
    pub fn failed(&self) -> bool {
        !self.ok && self.undecided.is_none()
    }

    /// One of two signs, or `?` if it is undecided.
    pub fn tick(&self, yes: &'static str, no: &'static str) -> &'static str {
        match (self.ok, self.failed()) {
            (true, _) => yes,
            (_, true) => no,
            _ => "?",
        }
    }
}

/// A step that was carried out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StepReport {
    pub text: String,
    pub fault: bool,
    pub at_ms: u64,
    pub took_ms: u64,
    pub ok: bool,
    pub said: String,
}

/// How one kind of request was served.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct SeriesReport {
    pub name: String,
    pub ok: usize,
    pub refused: usize,
    pub unknown: usize,
    pub longest_outage_ms: u64,
    pub outages: Vec<OutageReport>,
    pub p50_ms: f64,
    pub p99_ms: f64,
    pub p999_ms: f64,
    pub picture: Series,
}

/// A time without service.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct OutageReport {
    pub from_ms: u64,
    pub ms: u64,
    /// Requests that waited in it and failed.
    pub failed: usize,
    /// Requests that waited in it and were answered after it.
    pub late: usize,
    /// Whether it lasted until the end.
    pub open: bool,
}

/// Result of the history check.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Consistency {
    /// Why the history was not checked.
    pub unjudged: Option<String>,
    pub acknowledged_writes: usize,
    pub linearizable_reads: usize,
    pub serializable_reads: usize,
    pub watch_events: usize,
    pub unknown: usize,
    pub keys_searched: usize,
    pub equal_hashes: usize,
    /// Broken guarantees, each with the smallest history that proves it.
    pub violations: Vec<String>,
    pub undecided: Vec<String>,
}

/// Log lines of a node around a step.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct LogExcerpt {
    pub step: String,
    pub node: String,
    pub lines: Vec<String>,
}

impl Report {
    /// The start in UTC, because reports may be read in another time zone.
    pub fn started(&self) -> String {
        let seconds = i64::try_from(self.started_unix).ok();
        let started = seconds.and_then(|seconds| jiff::Timestamp::from_second(seconds).ok());
        started.map_or_else(String::new, |it| it.strftime("%Y-%m-%d %H:%M:%S UTC").to_string())
    }

    /// The result for the terminal UI.
    pub fn outcome(&self) -> DrillOutcome {
        DrillOutcome {
            id: self.drill.clone(),
            title: self.title.clone(),
            verdict: self.verdict,
            why: self.why.clone(),
            report: markdown::render(self),
        }
    }

    /// The report as JSON.
    pub fn json(&self) -> String {
        // Serialising plain data cannot fail.
        serde_json::to_string_pretty(self).unwrap_or_default() + "\n"
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    /// A drill that passed; its puts had no outage, and the slowest took 12 ms.
    pub fn report(drill: &str) -> Report {
        let put = SeriesReport {
            name: "put".into(),
            ok: 100,
            refused: 0,
            unknown: 0,
            longest_outage_ms: 0,
            outages: Vec::new(),
            p50_ms: 1.0,
            p99_ms: 5.0,
            p999_ms: 12.3,
            picture: Series { name: "put".into(), cells: Vec::new() },
        };
        Report {
            program: None,
            schema_version: SCHEMA_VERSION,
            drill: drill.into(),
            title: drill.into(),
            engine: "builtin".into(),
            engine_version: "1".into(),
            tool_version: "1".into(),
            verdict: Verdict::Pass,
            why: String::new(),
            hypothesis: String::new(),
            teaches: String::new(),
            docs: None,
            seed: 1,
            cluster: "x".into(),
            nodes: 3,
            interrupted: false,
            started_unix: 0,
            duration_ms: 0,
            repeat: String::new(),
            table: Vec::new(),
            steps: Vec::new(),
            series: vec![put],
            leader: Vec::new(),
            consistency: Consistency::default(),
            application: None,
            members_before: Vec::new(),
            members_after: Vec::new(),
            rollback: String::new(),
            rolled_back: true,
            rollback_ms: 0,
            logs: Vec::new(),
        }
    }
}
