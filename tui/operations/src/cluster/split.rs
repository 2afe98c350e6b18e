//! Finds out whether the pods of one StatefulSet run two clusters. Pods that have lost their volumes bootstrap
//! an empty one, become ready, and get the clients of the Service. Pure.
//!
//! Invariant: the result is the same whichever of the two a session has met first.

use std::fmt;

use client::FailureKind;
use hosts::{Site, host_of};
use serde::{Deserialize, Serialize};

use super::{Cluster, EndpointState};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Split {
    /// The members of the cluster that the settings of the pods bootstrap, if one of the two is that.
    pub bootstrapped: Vec<String>,
    pub others: Vec<String>,
}

impl fmt::Display for Split {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "the pods run two clusters with different data, one of {} and one of {}",
            self.bootstrapped.join(", "),
            self.others.join(", ")
        )
    }
}

/// Whether it has shown the cluster id of the session. Without a quorum or with another password, it gives no status.
fn is_of_session(endpoint: &EndpointState) -> bool {
    let failure = endpoint.failure.as_ref().map(|failure| failure.kind);
    endpoint.answers() || matches!(failure, Some(FailureKind::NoLeader | FailureKind::Login))
}

impl Cluster {
    /// Whether the session has met the cluster that the pods bootstrap. `None` if it has met none.
    fn has_bootstrap_ids(&self, cluster_id: u64) -> Option<bool> {
        if let Some(status) = self.answers().next() {
            return Some(status.cluster_id == cluster_id);
        }
        let met = self.sites.iter().find(|site| self.endpoints_of(site).any(is_of_session))?;
        let pod = met.pod.as_ref()?;
        Some(pod.bootstrap_ids.is_some_and(|ids| Some(ids.member) == pod.logged_member))
    }

    fn endpoints_of<'a>(&'a self, site: &'a Site) -> impl Iterator<Item = &'a EndpointState> {
        let is_own =
            |host: String| host.split('.').next() == site.pod.as_ref().map(|pod| pod.name.as_str());
        let own_urls = site.launch.urls("advertise-client-urls");
        let is_only_url = move |url: &String| own_urls == std::slice::from_ref(url);
        self.endpoints.iter().filter(move |endpoint| {
            host_of(&endpoint.url).is_some_and(is_own) || is_only_url(&endpoint.url)
        })
    }

    /// Whether a member has started with a revision that its leader has not reached even now. If a cluster was
    /// never restored, the empty one gets the same ids, and only this tells them apart.
    fn is_ahead_of_leader(&self, site: &Site) -> bool {
        let leader = self
            .answers()
            .filter(|status| status.leader == status.member_id)
            .max_by_key(|status| status.term);
        let pod = site.pod.as_ref().filter(|pod| pod.logged_member == Some(site.member.id));
        let (Some(leader), Some(start)) = (leader, pod.and_then(|pod| pod.start_revision)) else {
            return false;
        };
        // Such a response is from before its start, and the leader's may be as old.
        let is_stale =
            self.answers().any(|own| own.member_id == site.member.id && own.revision < start);
        // A leader may be slow to apply its log, in which each entry adds at most one revision.
        let unapplied = leader.commit_index.saturating_sub(leader.applied_index.unwrap_or(0));
        start > leader.revision.saturating_add_unsigned(unapplied) && !is_stale
    }

    pub fn split(&self) -> Option<Split> {
        let bootstrap_id =
            self.sites.iter().find_map(|site| site.pod.as_ref()?.bootstrap_ids)?.cluster;
        // The steps of a recovery know both of its clusters.
        if self.is_recovering() {
            return None;
        }
        let is_bootstrapped = self.has_bootstrap_ids(bootstrap_id)?;
        let (mut own, mut foreign, mut has_newer_data) = (Vec::new(), Vec::new(), false);
        for site in &self.sites {
            let Some(pod) = site.pod.as_ref().filter(|pod| !pod.is_emptied) else { continue };
            let is_other = |endpoint: &EndpointState| {
                endpoint
                    .failure
                    .as_ref()
                    .is_some_and(|failure| failure.kind == FailureKind::OtherCluster)
            };
            // etcd answers no request if it starts without a quorum, so the member id is taken from the log.
            let has_later_id = is_bootstrapped
                && site.is_listed
                && pod.bootstrap_ids.is_some_and(|ids| ids.member == site.member.id)
                && pod.logged_member.is_some_and(|id| id != site.member.id);
            if self.is_ahead_of_leader(site) {
                has_newer_data = true;
                foreign.push(site.name.clone());
            } else if self.endpoints_of(site).any(is_of_session) {
                own.push(site.name.clone());
            } else if has_later_id
                || site.process.is_some() && self.endpoints_of(site).any(is_other)
            {
                foreign.push(site.name.clone());
            }
        }
        if own.is_empty() || foreign.is_empty() {
            None
        } else if is_bootstrapped || has_newer_data {
            Some(Split { bootstrapped: own, others: foreign })
        } else {
            Some(Split { bootstrapped: foreign, others: own })
        }
    }
}

#[cfg(test)]
mod tests {
    use client::Failure;
    use hosts::{Ids, Launch, Member, PodState, Process, Runs};

    use super::*;
    use crate::cluster::PollResult;
    use crate::time::Now;

    #[test]
    fn a_session_that_has_met_the_survivor_and_cannot_log_in_sees_the_split() {
        let url = |number| format!("http://etcd-{number}.peers:2379");
        let mut cluster = Cluster::default();
        cluster.given = (0..3).map(url).collect();
        cluster.sync_endpoints();
        for number in 0..3 {
            let name = format!("etcd-{number}");
            let member = Member { name: name.clone(), ..Member::default() };
            let mut site =
                Site::new(member, Runs::K3s, Launch::default(), Some(Process::default()));
            let mut pod = PodState::default();
            pod.name = name;
            pod.bootstrap_ids = Some(Ids { member: 10 + number, cluster: 7, is_ours: false });
            pod.logged_member = Some(if number == 2 { 99 } else { 10 + number });
            site.pod = Some(pod);
            cluster.sites.push(site);
            let kind = if number == 2 { FailureKind::NoLeader } else { FailureKind::OtherCluster };
            let outcome = Err(Failure::new(kind, "no status"));
            cluster.on_poll(
                Now::default(),
                PollResult::Status { endpoint: url(number), rtt_us: 1, outcome },
            );
        }
        let split = cluster.split().unwrap();
        assert_eq!(split.bootstrapped, ["etcd-0", "etcd-1"]);
        assert_eq!(split.others, ["etcd-2"]);
    }
}
