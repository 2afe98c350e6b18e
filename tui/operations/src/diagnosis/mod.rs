//! Turns what is known of a cluster into its faults, each with its cause and its remedy. `check`, `ps`,
//! failed plans and the terminal UI all show this result. [`diagnose`] is pure.
//!
//! # Invariants
//! - The first fault is the one to repair next. A repair that loses nothing comes before one that may, and
//!   what a repair needs comes before it.
//! - A member that does not serve always has a fault, if only one with an unknown cause.

mod data;
mod fault;
mod hosts;
mod members;
mod pods;
mod quorum;
mod state;
#[cfg(test)]
mod tests;
mod unfinished;

pub use data::notes;
pub use fault::{Cause, Fault, Remedy, Repair};

use crate::cluster::Cluster;
use crate::session::ClusterSession;
use crate::maintenance::member_list::Search;
use crate::maintenance::{Evidence, Examination};
use crate::plans::MemberHash;

/// What a diagnosis rests on.
#[derive(Clone, Copy)]
pub struct Case<'a> {
    /// As polled, with its certificates and its unfinished plans.
    pub cluster: &'a Cluster,
    pub found: &'a Examination,
    /// Empty if they were not compared: that reads each database.
    pub hashes: &'a [MemberHash],
    /// Why this may not be the cluster that is remembered.
    pub doubt: Option<&'a str>,
    pub unix_ms: u64,
}

impl<'a> Case<'a> {
    pub fn new(cluster: &'a Cluster, found: &'a Examination, unix_ms: u64) -> Self {
        Self { cluster, found, hashes: &[], doubt: None, unix_ms }
    }

    fn evidence(&self) -> &'a Evidence {
        &self.found.evidence
    }

    /// A proxy or a load balancer hides the members, so the polls count too.
    fn has_quorum(&self) -> bool {
        let is_seen =
            self.evidence().voters().any(|voter| voter.responds() || voter.host().is_some());
        self.evidence().has_quorum() || !is_seen && self.cluster.has_quorum()
    }

    fn is_local(&self) -> bool {
        self.cluster.sites.iter().any(::hosts::Site::is_local)
    }
}

/// The faults in the order in which they are to be repaired.
pub fn diagnose(case: Case<'_>) -> Vec<Fault> {
    // Everything else depends on which cluster is the right one.
    if let Some(fault) = pods::two_clusters(case).or_else(|| quorum::second_cluster(case)) {
        return vec![fault];
    }
    let mut faults = hosts::disks(case);
    faults.extend(hosts::certificates(case));
    // What the members seem to lack may be a symptom of those.
    if faults.iter().all(|fault| fault.cause == Cause::DiskFull) {
        faults.extend(of_members(case));
    }
    faults.extend(hosts::expiring_certificate(case));
    faults
}

fn of_members(case: Case<'_>) -> Vec<Fault> {
    if let Some(fault) = members::refusing_tokens(case)
        .or_else(|| quorum::no_access(case))
        .or_else(|| unfinished::recovery(case))
    {
        return vec![fault];
    }
    let mut faults = members::stopped(case);
    if !case.has_quorum() {
        if faults.is_empty() {
            faults.push(pods::bootstrapped(case).unwrap_or_else(|| quorum::lost(case)));
        }
        return faults;
    }
    faults.extend(members::moved(case));
    faults.extend(data::no_space(case));
    faults.extend(members::to_change(case));
    if faults.iter().all(|fault| fault.cause != Cause::UnfinishedPlan) {
        faults.extend(pods::of_serving(case));
    }
    faults.extend(data::without_culprit(case));
    faults.extend(unfinished::restart(case));
    faults.extend(data::nearly_full(case));
    if faults.is_empty() {
        faults.extend(members::too_few(case));
    }
    faults
}

/// Whether the polls give a reason to examine a cluster.
pub fn is_suspect(cluster: &Cluster) -> bool {
    cluster.health().state != health::State::Healthy
        || cluster.members.iter().any(|member| member.learner)
        || cluster
            .sites
            .iter()
            .filter_map(|site| site.pod.as_ref())
            .any(|pod| !pod.is_ready || pod.deleted_claim().is_some())
        || cluster.sites.iter().any(|site| site.is_listed && site.is_configured_elsewhere())
}

/// The evidence to ask for.
pub fn wanted(cluster: &Cluster) -> Evidence {
    // During a recovery, the hosts have the data of two clusters.
    let search = if cluster.is_recovering() || !cluster.members.is_empty() {
        Search::None
    } else {
        Search::Data
    };
    Evidence { search, ..cluster.witnesses() }
}

/// For commands that do not compare hashes.
pub async fn examine_and_diagnose(context: &ClusterSession, mut cluster: Cluster) -> Vec<Fault> {
    cluster.saved_plans = context.saved_plans();
    let found = context.examine(wanted(&cluster)).await;
    diagnose(Case::new(&cluster, &found, crate::time::unix_ms()))
}

/// `a`, `a and b`, or `a, b and c`.
fn listed(names: &[String]) -> String {
    match names {
        [others @ .., last] if !others.is_empty() => format!("{} and {last}", others.join(", ")),
        _ => names.concat(),
    }
}
