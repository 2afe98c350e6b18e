//! The workloads, and the options of a run.

use std::str::FromStr;
use std::time::Duration;

/// What the clients do.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Workload {
    /// Each call puts a value under a random key.
    Put,
    /// Each call reads a random key.
    Get,
    /// Each call reads successive keys.
    Range,
    /// Each call puts a random key on condition that it exists.
    Txn,
    /// Nine of ten calls read a key, one puts.
    Mixed,
    /// Each client watches one key; a call is an event that arrives.
    Watch,
    /// Each client renews a lease of its own.
    Lease,
    /// Puts, while the leader is killed again and again; see [`crate::run::Target`].
    Failover,
}

impl Workload {
    /// All workloads.
    pub const ALL: [Self; 8] = [
        Self::Put,
        Self::Get,
        Self::Range,
        Self::Txn,
        Self::Mixed,
        Self::Watch,
        Self::Lease,
        Self::Failover,
    ];

    /// The name on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Put => "put",
            Self::Get => "get",
            Self::Range => "range",
            Self::Txn => "txn",
            Self::Mixed => "mixed",
            Self::Watch => "watch",
            Self::Lease => "lease",
            Self::Failover => "failover",
        }
    }

    /// What is measured, each with latencies of its own.
    pub fn operations(self) -> &'static [&'static str] {
        match self {
            Self::Put | Self::Failover => &["put"],
            Self::Get => &["get"],
            Self::Range => &["range"],
            Self::Txn => &["txn"],
            Self::Mixed => &["get", "put"],
            Self::Watch => &["event"],
            Self::Lease => &["keepalive"],
        }
    }

    /// Whether all its keys must exist before the first call.
    pub fn needs_keys(self) -> bool {
        matches!(self, Self::Get | Self::Range | Self::Txn | Self::Mixed)
    }
}

impl FromStr for Workload {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let names = || Self::ALL.map(Self::as_str).join(", ");
        let found = Self::ALL.into_iter().find(|workload| workload.as_str() == text);
        found.ok_or_else(|| format!("the workloads are {}", names()))
    }
}

/// What sends the calls.
#[derive(Clone, Copy, Debug, Eq, PartialEq, serde::Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Sender {
    /// tonic, as in an application.
    Library,
    /// Our own frames of HTTP/2; only without TLS and users.
    Light,
}

impl FromStr for Sender {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "library" => Ok(Self::Library),
            "light" => Ok(Self::Light),
            _ => Err("the generators are light and library".to_owned()),
        }
    }
}

/// Work of an operator during a run.
#[derive(Clone, Copy, Debug)]
pub struct Upkeep {
    /// The time between two compactions.
    pub interval: Duration,
    /// Whether the members are defragmented after each, one after the other.
    pub defragments: bool,
}

/// Options of a run.
#[derive(Clone, Debug)]
pub struct Options {
    pub workload: Workload,
    /// How long new calls are sent.
    pub duration: Duration,
    /// Calls per second; `None` if each client sends its next call after the answer.
    pub rate: Option<u32>,
    /// Calls that can be under way at the same time.
    pub clients: u32,
    pub keys: u64,
    pub value_size: usize,
    /// Keys that a range reads.
    pub range_keys: u64,
    /// Whether reads are answered by any member without asking the others.
    pub serializable: bool,
    /// Time limit of a call.
    pub timeout: Duration,
    pub connections: u32,
    pub sender: Sender,
    pub upkeep: Option<Upkeep>,
}

impl Options {
    /// The workload with what distinguishes it in a table: `get --serializable, 100 clients`.
    pub fn title(&self) -> String {
        let name = match self.workload {
            Workload::Range => format!("range of {} keys", self.range_keys.min(self.keys)),
            workload => workload.as_str().to_owned(),
        };
        let reads = matches!(self.workload, Workload::Get | Workload::Range | Workload::Mixed);
        let serializable = if reads && self.serializable { " --serializable" } else { "" };
        let plural = if self.clients == 1 { "" } else { "s" };
        format!("{name}{serializable}, {} client{plural}", self.clients)
    }
}

#[cfg(test)]
impl Options {
    pub(crate) fn of_one_client(workload: Workload) -> Self {
        Self {
            workload,
            duration: Duration::from_secs(2),
            rate: None,
            clients: 1,
            keys: 10,
            value_size: 8,
            range_keys: 1,
            serializable: false,
            timeout: Duration::from_secs(5),
            connections: 1,
            sender: Sender::Library,
            upkeep: None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_read_back() {
        for workload in Workload::ALL {
            assert_eq!(workload.as_str().parse(), Ok(workload));
            assert!(!workload.operations().is_empty());
        }
        assert!("puts".parse::<Workload>().unwrap_err().contains("put, get, range"));
    }
}
