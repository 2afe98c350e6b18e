//! Gathers the evidence for a plan: it inspects the hosts, asks the members, and follows the member list
//! in their data to hosts that this machine did not know.
//!
//! Invariant: all hosts of a round are contacted at the same time.

use std::collections::BTreeSet;
use std::sync::Arc;

use client::members::Member;
use futures::future::{join, join_all};
use hosts::{Control, Outcome, StoredMembers, Task};

use super::ClusterSession;
use crate::cluster::remembered::Sighting;
use crate::maintenance::member_list::{Search, on_host};
use crate::maintenance::{Evidence, Witness, probe};

/// Each host that is found may have newer data, which names further hosts.
const SEARCH_ROUNDS_MAX: usize = 4;

impl ClusterSession {
    pub(crate) async fn inspect(&self, mut evidence: Evidence) -> Evidence {
        // Read first: a revision that is remembered later would make the cluster look rolled back.
        let remembered = self.remembered();
        evidence.remembered_revision = remembered.revision;
        evidence = self.search(evidence).await;
        evidence.doubt = Sighting::of_evidence(&evidence)
            .and_then(|seen| remembered.doubt(&seen))
            .filter(|_| self.expects_same_cluster());
        if matches!(evidence.search, Search::Everywhere { .. }) {
            evidence.rivals = self.rivals(&evidence).await;
        }
        evidence
    }

    async fn search(&self, mut evidence: Evidence) -> Evidence {
        let Some(control) = &self.means.control else {
            return probe::gather(&self.pool, evidence).await;
        };
        evidence = self.gather(control, evidence).await;
        for _ in 0..SEARCH_ROUNDS_MAX {
            if !evidence.needs_search() {
                break;
            }
            let began = std::time::Instant::now();
            let (stored, served) =
                join(read_lists(control, &evidence), self.ask_elsewhere(&evidence)).await;
            let found = match served {
                Some(members) => Some(members),
                None => evidence.take_stored(&stored),
            };
            let Some(mut members) = found else {
                if began.elapsed() > probe::FRESH_FOR {
                    evidence = self.gather(control, evidence).await;
                }
                break;
            };
            // Damaged or old data may lack the name of a voter that has started. With a name, its host is sought.
            if evidence.quorum().is_none() {
                let is_unnamed = |member: &&mut Member| {
                    member.name.is_empty()
                        && !member.learner
                        && evidence.at(&member.peer_urls).is_none()
                };
                members
                    .iter_mut()
                    .filter(is_unnamed)
                    .for_each(|member| member.name = text::member_id(member.id));
            }
            control.clone().expect(members.iter().map(on_host).collect());
            evidence.relist(&members, &control.sites());
            evidence = self.gather(control, evidence).await;
        }
        evidence
    }

    async fn gather(&self, control: &Arc<dyn Control>, mut evidence: Evidence) -> Evidence {
        evidence.take_sites(&control.clone().inspect().await);
        probe::gather(&self.pool, evidence).await
    }

    /// The list of a member that serves this cluster at an address that the evidence does not list.
    async fn ask_elsewhere(&self, evidence: &Evidence) -> Option<Vec<Member>> {
        let Search::Everywhere { snapshot } = &evidence.search else { return None };
        let mut earlier = self.remembered().members;
        earlier.extend(evidence.witnesses.iter().map(|witness| on_host(&witness.member)));
        let in_snapshot = snapshot.as_deref().map(hosts::members_of_snapshot).unwrap_or_default();
        // The members of another cluster, from which the snapshot may be, are not contacted.
        if in_snapshot.iter().any(|member| evidence.at(&member.peer_urls).is_some()) {
            earlier.extend(in_snapshot);
        }
        let mut urls: BTreeSet<String> =
            earlier.into_iter().flat_map(|member| member.client_urls).collect();
        for site in evidence.listed().filter_map(Witness::host) {
            urls.extend(hosts::client_urls_of_peers(&site.launch));
        }
        urls.retain(|url| evidence.listed().all(|known| !known.member.client_urls.contains(url)));
        let asked: Vec<_> = urls.iter().map(|url| probe::served_list(&self.pool, url)).collect();
        let names_ours = |members: &Vec<Member>| {
            let is_ours = |member: &Member| {
                evidence.at(&member.peer_urls).is_some_and(|known| {
                    known.member.id == member.id || evidence.cluster_id().is_none()
                })
            };
            members.iter().any(is_ours) && !evidence.lists(members)
        };
        join_all(asked).await.into_iter().flatten().find(names_ours)
    }
}

/// A list that cannot be read confirms nothing, and is left out.
async fn read_lists(
    control: &Arc<dyn Control>,
    evidence: &Evidence,
) -> Vec<(String, StoredMembers)> {
    let sites = evidence.witnesses.iter().filter_map(Witness::host);
    let names: Vec<String> =
        sites.filter(|site| site.has_known_data_dir()).map(|site| site.name.clone()).collect();
    let reads: Vec<_> = names
        .iter()
        .map(|name| control.clone().perform(name.clone(), Task::ReadMembers, None))
        .collect();
    let mut lists = Vec::new();
    for (name, ran) in names.into_iter().zip(join_all(reads).await) {
        if let Ok(Outcome::Members(list)) = ran.outcome {
            lists.push((name, list));
        }
    }
    lists
}
