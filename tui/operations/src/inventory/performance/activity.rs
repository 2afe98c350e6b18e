//! What a member has done between two of its pages `/metrics`. Pure.
//!
//! Invariant: times are exact means. A quantile would have the width of etcd's buckets, and hide rare stalls.

use std::collections::BTreeMap;
use std::time::Duration;

use client::metrics::{Histogram, MetricsPage};
use hosts::Descriptors;
use serde::{Deserialize, Serialize};

/// The bounds of three buckets of etcd's disk times, in seconds.
const SLOW_SYNC_S: f64 = 0.016;
const LONG_SYNC_S: f64 = 0.512;
const LOGGED_SYNC_S: f64 = 1.024;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Activity {
    pub period_ms: u64,
    /// Then the counts are those of its new process.
    pub has_restarted: bool,
    pub started_unix_s: Option<u64>,
    /// At the end.
    pub leads: bool,
    pub leader_changes: u64,
    /// Since its start, with the first leader.
    pub leader_changes_ever: u64,
    pub syncs: DiskWrites,
    pub commits: DiskWrites,
    /// Syncs above a second, since its start.
    pub stalls_ever: u64,
    pub is_defragmenting: bool,
    /// The time of the work that has ended in the period.
    pub defragmented_ms: u64,
    pub hashed_ms: u64,
    /// How long compactions have held up its requests.
    pub compacted_ms: u64,
    /// To and from clients, in bytes.
    pub sent: u64,
    pub received: u64,
    pub requests: u64,
    pub cpu_ms: Option<u64>,
    /// Committed entries that it has yet to apply, at the end.
    pub unapplied: u64,
    pub descriptors: Option<Descriptors>,
    /// By the id of the other member. etcd adds a value only every 30 s, and it includes waits for a processor.
    pub round_trips_us: BTreeMap<u64, u64>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskWrites {
    pub count: u64,
    pub total_us: u64,
    /// Those above 16 ms.
    pub slow: u64,
    /// Those above half a second.
    pub long: u64,
}

impl DiskWrites {
    pub fn mean_us(&self) -> Option<u64> {
        self.total_us.checked_div(self.count)
    }

    fn between(before: &Histogram, after: &Histogram) -> Self {
        Self {
            count: (after.count(f64::INFINITY) - before.count(f64::INFINITY)) as u64,
            total_us: ((after.sum - before.sum) * 1e6) as u64,
            slow: (after.above(SLOW_SYNC_S) - before.above(SLOW_SYNC_S)) as u64,
            long: (after.above(LONG_SYNC_S) - before.above(LONG_SYNC_S)) as u64,
        }
    }
}

impl Activity {
    pub fn between(first: &MetricsPage, last: &MetricsPage, period: Duration) -> Self {
        // The start is derived from the time of the boot, which moves with the clock.
        let has_restarted =
            first.started.zip(last.started).is_some_and(|(old, new)| new - old > 1.5);
        let unused = MetricsPage::default();
        let before = if has_restarted { &unused } else { first };
        let grown = |get: fn(&MetricsPage) -> Option<f64>| {
            get(last).unwrap_or(0.0) - get(before).unwrap_or(0.0)
        };
        let requests = |page: &MetricsPage| Some(page.requests.values().map(|kind| kind.all).sum());
        let no_trips = Histogram::default();
        let round_trip = |(id, after): (&String, &Histogram)| {
            let trips = DiskWrites::between(before.round_trips.get(id).unwrap_or(&no_trips), after);
            Some((u64::from_str_radix(id, 16).ok()?, trips.mean_us()?))
        };
        Self {
            period_ms: (period.as_millis() as u64).max(1),
            has_restarted,
            started_unix_s: last.started.map(|seconds| seconds as u64),
            leads: last.leads == Some(1.0),
            leader_changes: if has_restarted {
                0
            } else {
                grown(|page| page.leader_changes) as u64
            },
            leader_changes_ever: last.leader_changes.unwrap_or(0.0) as u64,
            syncs: DiskWrites::between(&before.disk_sync, &last.disk_sync),
            commits: DiskWrites::between(&before.backend_commit, &last.backend_commit),
            stalls_ever: last.disk_sync.above(LOGGED_SYNC_S) as u64,
            is_defragmenting: last.defragmenting == Some(1.0),
            defragmented_ms: (grown(|page| page.defragmented_seconds) * 1e3) as u64,
            hashed_ms: (grown(|page| page.hashed_seconds) * 1e3) as u64,
            compacted_ms: grown(|page| page.compaction_pauses_ms) as u64,
            sent: grown(|page| page.sent) as u64,
            received: grown(|page| page.received) as u64,
            requests: grown(requests) as u64,
            cpu_ms: last.cpu_seconds.map(|_| (grown(|page| page.cpu_seconds) * 1e3) as u64),
            unapplied: (last.committed.unwrap_or(0.0) - last.applied.unwrap_or(0.0)) as u64,
            descriptors: last
                .open_files
                .zip(last.files_max)
                .map(|(open, limit)| Descriptors { open: open as u64, limit: limit as u64 }),
            round_trips_us: last.round_trips.iter().filter_map(round_trip).collect(),
        }
    }

    pub fn per_second(&self, count: u64) -> u64 {
        count.saturating_mul(1_000) / self.period_ms.max(1)
    }
}
