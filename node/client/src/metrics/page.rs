//! What a member reports about itself on its page `/metrics`, as far as the terminal UI uses it.

use std::collections::BTreeMap;

/// A page. What it does not have is `None` or empty: versions of etcd differ.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct MetricsPage {
    /// The id of the member whose page it is.
    pub member: Option<u64>,
    /// 1 if it leads.
    pub leads: Option<f64>,
    /// Requests that went through the log: puts, deletions and transactions.
    pub writes: Histogram,
    pub disk_sync: Histogram,
    pub backend_commit: Histogram,
    /// By the id of the other member.
    pub round_trips: BTreeMap<String, Histogram>,
    /// The ids of the members to which it is sending a snapshot.
    pub snapshots_to: Vec<u64>,
    /// The members to which it has a connection.
    pub connected_peers: Vec<u64>,
    /// By service and method.
    pub requests: BTreeMap<String, Requests>,
    pub compact_revision: Option<f64>,
    /// These two count since the start of the process.
    pub compactions_begun: Option<f64>,
    pub compactions_ended: Option<f64>,
    pub committed: Option<f64>,
    pub applied: Option<f64>,
    pub pending: Option<f64>,
    pub failed: Option<f64>,
    pub leader_changes: Option<f64>,
    pub slow_applies: Option<f64>,
    pub quota: Option<f64>,
    pub database: Option<f64>,
    /// The part of the database that holds data.
    pub in_use: Option<f64>,
    pub memory: Option<f64>,
    /// When its process has started, in seconds since 1970.
    pub started: Option<f64>,
    pub watchers: Option<f64>,
    pub auth_revision: Option<f64>,
    pub received: Option<f64>,
    pub sent: Option<f64>,
    /// 1 while it is defragmented.
    pub defragmenting: Option<f64>,
    /// These three are the sums of all such work since its start.
    pub defragmented_seconds: Option<f64>,
    pub hashed_seconds: Option<f64>,
    pub compaction_pauses_ms: Option<f64>,
    pub cpu_seconds: Option<f64>,
    pub open_files: Option<f64>,
    pub files_max: Option<f64>,
    /// Whether the member is our own node.
    pub is_ours: bool,
}

/// How many requests of a kind were answered.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct Requests {
    pub all: f64,
    /// Those that failed because of the member or the cluster, not because of the client.
    pub failed: f64,
}

/// The counts of a histogram: for each upper bound, how many observations were not above it.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Histogram {
    /// By upper bound, in ascending order. The last bound is infinite.
    buckets: Vec<(f64, f64)>,
    /// Of all observations.
    pub sum: f64,
}

impl Histogram {
    /// Adds observations to the count of a bound.
    pub fn add(&mut self, bound: f64, count: f64) {
        match self.buckets.binary_search_by(|(known, _)| known.total_cmp(&bound)) {
            Ok(at) => self.buckets[at].1 += count,
            Err(at) => self.buckets.insert(at, (bound, count)),
        }
    }

    pub fn buckets(&self) -> &[(f64, f64)] {
        &self.buckets
    }

    /// The observations above the last bound that does not exceed this one.
    pub fn above(&self, bound: f64) -> f64 {
        let within = self.buckets.iter().rfind(|(known, _)| *known <= bound * 1.001);
        self.count(f64::INFINITY) - within.map_or(0.0, |(_, count)| *count)
    }

    /// The count of a bound; 0 if the histogram does not have it yet.
    pub fn count(&self, bound: f64) -> f64 {
        let at = self.buckets.binary_search_by(|(known, _)| known.total_cmp(&bound));
        at.map_or(0.0, |at| self.buckets[at].1)
    }
}
