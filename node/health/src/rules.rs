//! The limits of a member's metrics: from which value on one needs attention, and what to do then.
//!
//! `alarm` is the threshold of an alert in etcd's own rules (`contrib/mixin` of etcd 3.7). Such an alert
//! also waits until the threshold was passed for a while; a person who looks need not wait. `high` is
//! what etcd's documentation advises to stay below.
//!
//! # Invariant
//! The cause of slow requests is named by the assessment, so the rules of times give no advice.
//! Rules speak of speed and space alone. Whether a member serves, who leads and whether there is a quorum
//! is decided by [`Facts`](crate::Facts), so that a rule cannot contradict the health of the cluster. That
//! is why etcd's alerts about missing members and leaders have no rule here.

use Metric as M;
use Unit as U;
use serde::{Deserialize, Serialize};

/// A metric, in the order in which a search for the reason of slow writes looks at them.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Serialize, Deserialize)]
pub enum Metric {
    Write,
    DiskSync,
    BackendCommit,
    RoundTrip,
    SlowApplies,
    Committed,
    Pending,
    Failed,
    FailedRequests,
    Lag,
    LeaderChanges,
    Quota,
    Forecast,
    Unused,
    Database,
    Memory,
    Watchers,
    Received,
    Sent,
}

/// How many metrics there are.
pub const METRICS: usize = 19;

/// What a value counts.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Unit {
    Seconds,
    Count,
    PerSecond,
    Percent,
    Bytes,
    BytesPerSecond,
}

/// How a value compares to its limits.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Ord, PartialOrd, Serialize, Deserialize)]
pub enum Level {
    Fine,
    High,
    Alarm,
}

/// An alert of etcd's own rules.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Alert {
    pub name: &'static str,
    /// How long the threshold must be passed, in minutes.
    pub minutes: u32,
}

/// What is known about a metric.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Rule {
    pub metric: Metric,
    pub title: &'static str,
    pub unit: Unit,
    /// What it measures.
    pub about: &'static str,
    pub high: Option<f64>,
    pub alarm: Option<f64>,
    pub alert: Option<Alert>,
    /// A sentence about a high value, which stands for `{}`.
    pub finding: &'static str,
    /// What follows from a high value, and what to do.
    pub advice: &'static str,
}

/// Entries behind the leader from which on a member is said to lag.
pub const LAG_HIGH: u64 = 1_000;
/// Percent of the quota from which on space is to be freed.
pub const QUOTA_HIGH: i64 = 80;

const fn shown(metric: Metric, title: &'static str, unit: Unit, about: &'static str) -> Rule {
    Rule {
        metric,
        title,
        unit,
        about,
        high: None,
        alarm: None,
        alert: None,
        finding: "",
        advice: "",
    }
}

impl Rule {
    const fn high(self, limit: f64) -> Self {
        Self { high: Some(limit), ..self }
    }

    const fn alarm(self, limit: f64, name: &'static str, minutes: u32) -> Self {
        Self { alarm: Some(limit), alert: Some(Alert { name, minutes }), ..self }
    }

    const fn say(self, finding: &'static str, advice: &'static str) -> Self {
        Self { finding, advice, ..self }
    }

    /// How a value compares to the limits.
    pub fn level(&self, value: f64) -> Level {
        let passes = |limit: Option<f64>| limit.is_some_and(|limit| value >= limit);
        match (passes(self.alarm), passes(self.high)) {
            (true, _) => Level::Alarm,
            (_, true) => Level::High,
            _ => Level::Fine,
        }
    }
}

/// Every metric with its rule, in the order of [`Metric`].
pub static RULES: [Rule; METRICS] = [
    shown(M::Write, "Write p99", U::Seconds, "the time that 99 of 100 writes take at most")
        .high(0.1)
        .alarm(0.15, "etcdGRPCRequestsSlow", 10)
        .say(
            "writes take {}",
            "a write waits for the disks, the processors and the links of a majority",
        ),
    shown(M::DiskSync, "Disk sync p99", U::Seconds, "the time until its log is safe on its disk")
        .high(0.01)
        .alarm(0.5, "etcdHighFsyncDurations", 10)
        .say(
            "syncing its log to disk takes {}",
            "writes wait for this; it also grows while the process does not get to run",
        ),
    shown(
        M::BackendCommit,
        "Backend commit p99",
        U::Seconds,
        "the time to write its database to disk",
    )
    .high(0.025)
    .alarm(0.25, "etcdHighCommitDurations", 10)
    .say(
        "writing its database to disk takes {}",
        "requests wait meanwhile; it also grows under large writes or a CPU limit",
    ),
    shown(
        M::RoundTrip,
        "Peer round trip p99",
        U::Seconds,
        "the time until another member responds",
    )
    .high(0.1)
    .alarm(0.15, "etcdMemberCommunicationSlow", 10)
    .say(
        "another member responds after {}",
        "this is smoothed over minutes, and includes waits for a processor at both ends",
    ),
    shown(
        M::SlowApplies,
        "Slow applies",
        U::Count,
        "requests that took it over 0.1 s to apply",
    )
    .high(1.0)
    .say(
        "it took over 0.1 s to apply {} of the requests in the last minute",
        "its log names them, but most of them have only waited for something else",
    ),
    shown(M::Committed, "Proposals/s", U::PerSecond, "changes that a majority has accepted"),
    shown(M::Pending, "Pending proposals", U::Count, "changes that wait for a majority"),
    shown(M::Failed, "Failed proposals/s", U::PerSecond, "changes that no majority accepted")
        .alarm(5.0, "etcdHighNumberOfFailedProposals", 15)
        .say(
            "{} of its proposals fail",
            "there was no leader or no majority for them: the events on screen 1 tell since when",
        ),
    shown(
        M::FailedRequests,
        "Failed requests",
        U::Percent,
        "of the kind of request that fails most, in 5 minutes",
    )
    .high(1.0)
    .alarm(5.0, "etcdHighNumberOfFailedGRPCRequests", 5)
    .say(
        "{} of its requests of one kind fail",
        "clients see errors: its log names them; usual reasons are a lost leader, a full database and a \
             slow disk",
    ),
    shown(M::Lag, "Applied lag", U::Count, "committed changes that it has yet to apply")
        .high(LAG_HIGH as f64)
        .say(
            "it is {} entries behind the leader",
            "reads from it are late: look for a slow disk, a busy CPU or a slow network",
        ),
    shown(M::LeaderChanges, "Leader changes", U::Count, "new leaders, over at most 15 minutes")
        .alarm(4.0, "etcdHighNumberOfLeaderChanges", 5)
        .say(
            "the leader has changed {} times within 15 minutes",
            "writes stop during an election: look for slow disks, busy CPUs and lost connections",
        ),
    shown(M::Quota, "Quota used", U::Percent, "how much of its quota the database file takes")
        .high(QUOTA_HIGH as f64)
        .alarm(95.0, "etcdDatabaseQuotaLowSpace", 10)
        .say(
            "its database takes {} of its quota",
            "a full one stops all writes: compact and defragment it before (A on screen 1)",
        ),
    shown(
        M::Forecast,
        "Quota in 4 hours",
        U::Percent,
        "how much of its quota the database takes then, if it grows as in the last 15 minutes",
    )
    .alarm(100.0, "etcdExcessiveDatabaseGrowth", 10)
    .say(
        "its database will take {} of its quota in 4 hours",
        "a full one stops all writes: see who writes most (screen 3), and compact it (A on screen 1)",
    ),
    shown(
        M::Unused,
        "Unused space",
        U::Percent,
        "free pages in its database file; counted from 100 MiB of data on",
    )
    .alarm(50.0, "etcdDatabaseHighFragmentationRatio", 10)
    .say(
        "{} of its database file is free pages",
        "they count towards the quota: defragment it (A on screen 1)",
    ),
    shown(M::Database, "Database size", U::Bytes, "the size of its database file"),
    shown(M::Memory, "Memory", U::Bytes, "the memory of its process"),
    shown(M::Watchers, "Open watchers", U::Count, "what clients watch on it"),
    shown(M::Received, "Client traffic in", U::BytesPerSecond, "what its clients send"),
    shown(M::Sent, "Client traffic out", U::BytesPerSecond, "what it sends to its clients"),
];

impl Metric {
    pub fn rule(self) -> &'static Rule {
        &RULES[self as usize]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_metric_has_its_rule_and_every_limit_its_advice() {
        for (index, rule) in RULES.iter().enumerate() {
            assert_eq!(rule.metric as usize, index, "{}", rule.title);
            assert_eq!(rule.metric.rule(), rule);
            let has_limit = rule.high.is_some() || rule.alarm.is_some();
            assert_eq!(rule.finding.contains("{}"), has_limit, "{}", rule.title);
            assert_eq!(rule.advice.is_empty(), !has_limit, "{}", rule.title);
            assert_eq!(rule.alert.is_some(), rule.alarm.is_some(), "{}", rule.title);
            if let (Some(high), Some(alarm)) = (rule.high, rule.alarm) {
                assert!(high < alarm, "{}: the warning comes first", rule.title);
            }
        }
    }

    #[test]
    fn a_limit_belongs_to_what_is_above_it() {
        let sync = Metric::DiskSync.rule();
        let levels = [0.0, 0.009, 0.01, 0.499, 0.5, 9.0].map(|value| sync.level(value));
        use Level::{Alarm, Fine, High};
        assert_eq!(levels, [Fine, Fine, High, High, Alarm, Alarm]);
        assert_eq!(Metric::Memory.rule().level(f64::INFINITY), Fine);
    }
}
