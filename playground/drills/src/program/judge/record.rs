//! The record of a program in a drill: its calls, the faults, and all else that the shell has observed.
//!
//! As a file it has the [`Setup`] on its first line, and then one [`Entry`] on each line, in JSON.
//!
//! Invariant: a record holds observations and no verdict. Like a call, it holds no value of a key.

use std::time::Duration;

use protocol::call::{Call, Key, KeySpan};
use protocol::call_fault::{CallFault, CallRule};
use protocol::clients::ClientAdvice;
use serde::{Deserialize, Serialize};

use super::{Change, PATIENCE};
use crate::format::program::{Conduct, ProgramAction};

#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    pub setup: Setup,
    pub entries: Vec<Entry>,
}

#[derive(Debug, thiserror::Error)]
#[error("line {line} of the record is not valid: {cause}")]
pub struct InvalidRecord {
    pub line: usize,
    cause: serde_json::Error,
}

/// What the judge needs to know of the drill and of the command line.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Setup {
    pub drill: String,
    pub instances: Vec<String>,
    pub patience: Duration,
    /// Whether an instance that ends is started again.
    pub restarts: bool,
    pub has_ready: bool,
    pub has_load: bool,
    pub has_check: bool,
    /// Whether the drill must apply to the program.
    pub is_required: bool,
    /// Whether it is a built-in drill for programs.
    pub is_of_suite: bool,
    pub each_member: bool,
    pub needs_leases: bool,
    pub has_call_fault: bool,
    /// What the steps expect of the program.
    pub conducts: Vec<Conduct>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Entry(pub Moment, pub Event);

/// A reading of all clocks. In JSON it is a list of the four numbers.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(from = "[u64; 4]", into = "[u64; 4]")]
pub struct Moment {
    /// Microseconds since 1970, as in calls.
    pub unix_us: u64,
    /// The time since the program was started.
    pub run_ms: u64,
    /// The part of it in which a thread has waited for the machine.
    pub lost_ms: u64,
    /// The part of it in which a whole process has stood still.
    pub still_ms: u64,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Event {
    /// The program's calls since the last such event.
    Calls(Vec<Call>),
    /// The outage has changed.
    Outage(Outage),
    /// A step or the recovery begins. A finding says how long the drill has waited since.
    StepBegan,
    /// A fault is in force.
    Fault(Fault),
    /// The drill has put a made-up value into this key.
    Invented(Key),
    /// The last attempt of the user's check, with its exit code and output.
    Checked {
        passed: bool,
        said: String,
    },
    Asked(Question),
    Got(Response),
    /// All instances were ended.
    Ended,
}

/// What a drill asks the judge.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Question {
    /// Whether the program has started, and has shown what it does.
    Settle,
    Perform {
        action: ProgramAction,
        is_optional: bool,
    },
    Expect {
        conduct: Conduct,
        within: Duration,
    },
    /// Takes stock of the program, because a fault follows.
    BeforeFault,
    /// Why this fault has found nothing to hit.
    NothingToHit(CallFault),
    LeaderName,
    PauseLeader,
    /// Undoes what the drill has done to the program itself, and sets its time to recover.
    Release,
    KeysAreBack,
    WatchesAreBack,
    CallsAreBack,
    RateIsUsual,
    /// Whether the drill has judged anything, and its faults have hit that.
    WasTested,
    StillRuns,
    NoStorm,
}

/// The result of an [`Order`](super::Order).
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Response {
    Done,
    Look(Look),
    Exits(Vec<Exit>),
    Keys(Vec<(KeySpan, Vec<StoredKey>)>),
    Changes(Vec<Change>),
    Advice(Vec<ClientAdvice>),
    Unread(UnreadBytes),
    Output(Option<String>),
    /// What was done to the instances, in words.
    Acted(String),
    Released {
        has_started_any: bool,
    },
    /// Why the order could not be carried out.
    Failed(String),
}

/// The unread bytes of each connection to the proxies, by its two ports.
pub type UnreadBytes = Vec<((u16, u16), u32)>;

/// The cluster and the processes during a wait.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct Look {
    /// The state of the cluster in words, if it has no leader or no quorum.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub leaderless: Option<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub exits: Vec<Exit>,
    /// Set if the last attempt of `--ready` has ended.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub ready: Option<Ending>,
}

/// An instance that has ended by itself.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Exit {
    pub instance: String,
    pub ending: Ending,
    /// Whether the drill has taken the leadership from it.
    pub was_deposed: bool,
}

/// How a command has ended.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Ending {
    /// Such as `exit code 1`.
    pub how: String,
    pub is_success: bool,
    /// Whether it was not found or is not executable.
    pub cannot_run: bool,
}

/// A key as the cluster has it.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct StoredKey {
    /// 0 for none.
    pub lease: i64,
    pub create_revision: i64,
    pub value: ValueKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ValueKind {
    Empty,
    Text,
    Binary,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Fault {
    /// Its `at` consists of names.
    Calls(CallRule),
    /// An instance was paused, resumed, crashed, started or deposed.
    Instance,
    Heal,
    /// The outage and the calls show what it has hit.
    Other,
}

/// Where the cluster does not serve.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Outage {
    pub members: Vec<String>,
    /// The cut links of clients, each from its sender to its receiver.
    pub links: Vec<(String, String)>,
    pub has_paused_member: bool,
}

impl Setup {
    /// A time of the drills' files, for a program that is slower or quicker than they assume.
    pub fn scaled(&self, time: Duration) -> Duration {
        time.mul_f64(self.patience.div_duration_f64(PATIENCE))
    }
}

impl From<[u64; 4]> for Moment {
    fn from([unix_us, run_ms, lost_ms, still_ms]: [u64; 4]) -> Self {
        Self { unix_us, run_ms, lost_ms, still_ms }
    }
}

impl From<Moment> for [u64; 4] {
    fn from(moment: Moment) -> Self {
        [moment.unix_us, moment.run_ms, moment.lost_ms, moment.still_ms]
    }
}

impl Record {
    pub fn to_text(&self) -> serde_json::Result<String> {
        let mut text = serde_json::to_string(&self.setup)? + "\n";
        for entry in &self.entries {
            text += &serde_json::to_string(entry)?;
            text.push('\n');
        }
        Ok(text)
    }

    // Inlined, the parser is compiled only where it is called.
    #[inline]
    pub fn parse(text: &str) -> Result<Self, InvalidRecord> {
        let mut lines = text.lines();
        let setup = serde_json::from_str(lines.next().unwrap_or_default())
            .map_err(|cause| InvalidRecord { line: 1, cause })?;
        let mut entries = Vec::new();
        for (line, json) in (2..).zip(lines) {
            entries
                .push(serde_json::from_str(json).map_err(|cause| InvalidRecord { line, cause })?);
        }
        Ok(Self { setup, entries })
    }
}
