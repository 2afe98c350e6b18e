//! The inventory: all that is known of a cluster at one moment. It begins with the polls, [`gather`] completes it,
//! and the assessment reads nothing else.
//!
//! Invariant: it holds facts and no verdicts, and tells a fact that has failed from one that was not asked for.

mod conditions;
mod data;
mod gather;
mod identity;
mod metrics;
mod performance;
mod polls;

use client::Failure;
use client::members::{Alarm, Member};
use health::sides::Side;
use hosts::{Condition, Site};
use serde::{Deserialize, Serialize};

use crate::certificates::Certificate;
use crate::cluster::Cluster;
use crate::cluster::saved_plan::SavedPlan;
use crate::maintenance::Evidence;
pub use data::{Basis, Comparison};
pub use gather::gather;
pub use metrics::{Measured, Metrics};
pub use performance::{
    Activity, Delay, DiskWrites, HEAVY_READ_BYTES, HEAVY_REQUESTS, HEAVY_WRITE_BYTES,
    MemberPerformance, Performance, RECENT_MS, STALL_US, Timings, prefix_of,
};
pub use polls::{PolledMember, Polls};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Fact<T> {
    #[default]
    NotAsked,
    Failed(Failure),
    Known(T),
}

impl<T> Fact<T> {
    pub fn known(&self) -> Option<&T> {
        match self {
            Self::Known(value) => Some(value),
            Self::NotAsked | Self::Failed(_) => None,
        }
    }

    pub fn is_failed(&self) -> bool {
        matches!(self, Self::Failed(_))
    }
}

impl<T> From<Result<T, Failure>> for Fact<T> {
    fn from(outcome: Result<T, Failure>) -> Self {
        outcome.map_or_else(Self::Failed, Self::Known)
    }
}

/// A fact of each member that was asked for it, by its name.
pub type ByMember<T> = std::collections::BTreeMap<String, Fact<T>>;

/// How much is asked. Each depth includes those before it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Depth {
    /// Only what the polls have found, which is too little for advice.
    #[default]
    Polls,
    /// Members and hosts.
    Quick,
    /// Metrics and speed, and a large database if there is a reason to read it.
    Full,
    /// Every database is read.
    Scan,
}

/// The subjects of findings. Scripts read their names, so they stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Check {
    Quorum,
    Alarms,
    Quota,
    Lag,
    Hashes,
    Members,
    Versions,
    Certificates,
    Metrics,
    Hosts,
    Backup,
}

impl Check {
    pub const SKIPPABLE: [Self; 9] = [
        Self::Alarms,
        Self::Quota,
        Self::Lag,
        Self::Hashes,
        Self::Members,
        Self::Versions,
        Self::Certificates,
        Self::Metrics,
        Self::Hosts,
    ];

    pub fn name(self) -> &'static str {
        match self {
            Self::Quorum => "quorum",
            Self::Alarms => "alarms",
            Self::Quota => "quota",
            Self::Lag => "lag",
            Self::Hashes => "hashes",
            Self::Members => "members",
            Self::Versions => "versions",
            Self::Certificates => "certificates",
            Self::Metrics => "metrics",
            Self::Hosts => "hosts",
            Self::Backup => "backup",
        }
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Inventory {
    pub unix_ms: u64,
    pub depth: Depth,
    pub skipped: Vec<Check>,
    pub polls: Polls,
    pub evidence: Evidence,
    pub conditions: ByMember<Condition>,
    /// In bytes.
    pub quotas: ByMember<i64>,
    pub member_lists: ByMember<Vec<Member>>,
    pub metrics: ByMember<Metrics>,
    pub performance: Fact<Performance>,
    /// Those of the ports, and of this client.
    pub certificates: Vec<Certificate>,
    /// Of the members' data.
    pub comparison: Fact<Comparison>,
    /// Empty unless there are several.
    pub clusters: Vec<Side>,
    /// The voters that refuse a token which another one accepts.
    pub refusing_tokens: Vec<String>,
    /// Whether the revision before the present one can be read, and whether the first one can.
    pub has_history: Fact<bool>,
    pub has_all_history: Fact<bool>,
    /// The number of voters that the cluster is remembered to have had.
    pub voters_before: usize,
    pub saved_plans: Vec<SavedPlan>,
    pub backup_store: Option<std::path::PathBuf>,
}

impl Inventory {
    pub fn of_polls(cluster: &Cluster, unix_ms: u64) -> Self {
        Self {
            unix_ms,
            polls: Polls::of(cluster),
            evidence: cluster.witnesses(),
            certificates: cluster.certificates.clone(),
            saved_plans: cluster.saved_plans.clone(),
            ..Self::default()
        }
    }

    pub fn wants(&self, check: Check) -> bool {
        !self.skipped.contains(&check)
    }

    pub fn condition(&self, name: &str) -> Option<&Condition> {
        self.conditions.get(name)?.known()
    }

    pub fn sites(&self) -> impl Iterator<Item = &Site> {
        self.evidence.witnesses.iter().filter_map(|witness| witness.site.as_ref())
    }

    pub fn is_local(&self) -> bool {
        self.sites().any(Site::is_local)
    }

    /// A proxy or a load balancer hides the members.
    pub fn sees_members(&self) -> bool {
        self.depth > Depth::Polls
            && self.evidence.voters().any(|voter| voter.responds() || voter.host().is_some())
    }

    pub fn has_quorum(&self) -> bool {
        self.evidence.has_quorum() || !self.sees_members() && self.polls.has_quorum
    }

    /// Those that were last listed.
    pub fn alarms(&self) -> &[Alarm] {
        self.evidence.alarms.as_ref().unwrap_or(&self.polls.alarms)
    }

    /// The groups of members whose data differs, or none.
    pub fn sides(&self) -> &[Side] {
        self.comparison.known().map_or(&[], |comparison| &comparison.sides)
    }

    /// For a page that is passed on to others.
    pub fn forget_key_names(&mut self) {
        self.clusters.iter_mut().for_each(|side| side.prefixes.clear());
        if let Fact::Known(performance) = &mut self.performance {
            performance.forget_key_names();
        }
        if let Fact::Known(comparison) = &mut self.comparison {
            comparison.sides.iter_mut().for_each(|side| side.prefixes.clear());
        }
    }

    pub fn member_name(&self, id: u64) -> String {
        self.evidence
            .member(id)
            .map_or_else(|| format!("member {id:x}"), |member| member.name.clone())
    }
}
