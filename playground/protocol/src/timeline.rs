//! The timeline of a drill or of the course: how clients were served, which faults were in force,
//! and which node led.
//!
//! Times are milliseconds since the load began. A cell without requests stays [`Cell::Empty`], so a
//! time in which nothing was sent is never drawn as a time of service.

use serde::{Deserialize, Serialize};

/// Length of a cell in the timelines of drills.
pub const CELL_MS: u64 = 100;

/// How requests that were sent within one cell of time ended. Later variants are worse.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cell {
    /// No request was sent, or its answer is still outstanding.
    #[default]
    Empty,
    /// Answered.
    Ok,
    /// Answered after an outage, or much later than usual.
    Late,
    /// An error that guarantees that the request had no effect.
    Refused,
    /// No answer, or an error after which the effect is unknown.
    Unknown,
}

impl Cell {
    /// The character for plain text.
    pub fn block(self) -> char {
        match self {
            Self::Empty => '·',
            Self::Ok => '█',
            Self::Late => '▓',
            Self::Refused => '▒',
            Self::Unknown => '░',
        }
    }
}

/// Requests of one kind over time.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Series {
    /// The kind of request, such as `put` or `serializable get n2`.
    pub name: String,
    /// Oldest first.
    pub cells: Vec<Cell>,
}

/// A fault and how long it was in force.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct FaultSpan {
    /// When it began.
    pub from_ms: u64,
    /// When it ended; `None` while it is in force.
    pub to_ms: Option<u64>,
    /// The step that caused it, such as `kill n1`.
    pub label: String,
}

/// The leader from a moment on, until the next span begins.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct LeaderSpan {
    /// When it was first seen.
    pub from_ms: u64,
    /// The leader; `None` while there was none.
    pub node: Option<String>,
    /// Its term.
    pub term: u64,
}

/// Something that happened at a moment of a drill.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct FeedLine {
    /// Since the load (or the application) began.
    pub at_ms: u64,
    /// One sentence.
    pub text: String,
}

/// Everything that is drawn over one time axis.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Timeline {
    /// Length of a cell.
    pub cell_ms: u64,
    /// When the first cell of every series begins.
    pub from_ms: u64,
    /// One for each kind of request.
    pub series: Vec<Series>,
    /// In the order in which they began.
    pub faults: Vec<FaultSpan>,
    /// In the order in which they began.
    pub leaders: Vec<LeaderSpan>,
}

impl Timeline {
    /// The number of cells of the longest series.
    pub fn length(&self) -> usize {
        self.series.iter().map(|series| series.cells.len()).max().unwrap_or(0)
    }

    /// The leader at a moment; `None` before the first one was seen.
    pub fn leader_at(&self, ms: u64) -> Option<&LeaderSpan> {
        self.leaders.iter().rev().find(|leader| leader.from_ms <= ms)
    }
}
