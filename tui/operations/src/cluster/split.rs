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

impl Cluster {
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
        let is_bootstrapped =
            self.answers().next().filter(|_| !self.is_recovering())?.cluster_id == bootstrap_id;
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
            } else if self.endpoints_of(site).any(EndpointState::answers) {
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
