//! Gathers the facts for a diagnosis, from the members and from their hosts.
//!
//! Invariant: it changes nothing, and reads the logs only of members that do not serve.

use std::time::Duration;

use client::{FailureKind, members, metrics};
use futures::future::{join_all, join5};
use hosts::{Condition, Outcome, Site, Task};

use super::ClusterSession;
use crate::maintenance::{Contact, Evidence, Examination, Rival, Witness, probe, test_read};

const RESPONDS_WITHIN: Duration = Duration::from_secs(2);
/// A member that exits at each start has another process after this time.
const CRASHES_WITHIN: Duration = Duration::from_secs(2);

impl ClusterSession {
    pub async fn examine(&self, wanted: Evidence) -> Examination {
        let evidence = self.inspect(wanted).await;
        let revision = evidence.statuses().map(|status| status.revision).min().unwrap_or(0);
        let quotas: Vec<_> = evidence.listed().map(|member| self.quota(member)).collect();
        let (conditions, rivals, has_history, has_all_history, quotas) = join5(
            self.conditions(&evidence),
            self.rivals(&evidence),
            self.has_revision(&evidence, revision - 1),
            self.has_revision(&evidence, 1),
            join_all(quotas),
        )
        .await;
        Examination {
            refusing_tokens: self.refusing_tokens(&evidence).await,
            evidence,
            conditions,
            rivals,
            has_history,
            has_all_history,
            quotas: quotas.into_iter().flatten().collect(),
            voters_before: self.remembered().voters,
        }
    }

    async fn condition(&self, member: &Witness) -> Option<(String, Condition)> {
        member.host().filter(|site| site.has_shell() || site.pod.is_some())?;
        let task = Task::ReadCondition { with_log: member.contact < Contact::Learner };
        match self.means.control.clone()?.perform(member.name.clone(), task, None).await.outcome {
            Ok(Outcome::Condition(condition)) => Some((member.name.clone(), condition)),
            _ => None,
        }
    }

    async fn conditions(&self, evidence: &Evidence) -> Vec<(String, Condition)> {
        let reads: Vec<_> =
            evidence.witnesses.iter().map(|member| self.condition(member)).collect();
        let mut conditions: Vec<_> = join_all(reads).await.into_iter().flatten().collect();
        let start = |site: &Site| site.process.as_ref().map(|process| process.started.clone());
        let start_before =
            |name: &str| evidence.named(name).and_then(Witness::host).and_then(start);
        // The log of a member that waits for a quorum may end with the failure of an earlier start.
        if let Some(control) = self.means.control.clone()
            && conditions
                .iter()
                .any(|(name, found)| found.exit.is_some() && start_before(name).is_some())
        {
            tokio::time::sleep(CRASHES_WITHIN).await;
            let sites = control.inspect().await;
            for (name, condition) in &mut conditions {
                let now = sites.iter().find(|site| site.name == *name).and_then(start);
                if now.is_some() && now == start_before(name) {
                    condition.exit = None;
                }
            }
        }
        conditions
    }

    /// etcd before 3.6 has its quota only among its metrics.
    async fn quota(&self, member: &Witness) -> Option<(String, i64)> {
        let bytes = match member.status.as_ref()?.quota {
            Some(bytes) => bytes,
            None => metrics::read(&self.pool, member.endpoint.as_ref()?).await.ok()?.quota? as i64,
        };
        if bytes > 0 { Some((member.name.clone(), bytes)) } else { None }
    }

    async fn has_revision(&self, evidence: &Evidence, revision: i64) -> Option<bool> {
        let endpoint = evidence
            .voters()
            .filter(|voter| voter.serves())
            .find_map(|voter| voter.endpoint.as_ref())?;
        match test_read(&self.pool, endpoint, revision.max(1)).await {
            Ok(()) => Some(true),
            Err(failure) if failure.kind == FailureKind::Compacted => Some(false),
            Err(_) => None,
        }
    }

    async fn refusing_tokens(&self, evidence: &Evidence) -> Vec<String> {
        let (mut refusing, mut is_accepted) = (Vec::new(), false);
        // One after the other, because each refusal makes the session log in again.
        for voter in evidence.voters().filter(|voter| voter.serves() && voter.status.is_some()) {
            let Some(endpoint) = &voter.endpoint else { continue };
            match test_read(&self.pool, endpoint, 0).await {
                Ok(()) => is_accepted = true,
                Err(failure) if failure.kind == FailureKind::TokenRefused => {
                    refusing.push(voter.name.clone())
                }
                Err(_) => {}
            }
        }
        if is_accepted { refusing } else { Vec::new() }
    }

    async fn rivals(&self, evidence: &Evidence) -> Vec<Rival> {
        let mut former = self.remembered().members;
        former.retain(|member| evidence.member(member.id).is_none());
        former.extend(self.configured_as_peers(evidence).await);
        former.sort_by_key(|member| (member.name.clone(), member.id));
        former.dedup_by_key(|member| (member.name.clone(), member.id));
        former.retain(|_| evidence.quorum().is_some());
        let outside: Vec<_> =
            former.iter().map(|member| self.former_rival(evidence, member)).collect();
        let inside: Vec<_> =
            evidence.listed().map(|member| self.listed_rival(evidence, member)).collect();
        let (outside, inside) = tokio::join!(join_all(outside), join_all(inside));
        outside.into_iter().chain(inside).flatten().collect()
    }

    /// The members on other hosts whose settings name this cluster, and which it does not list.
    async fn configured_as_peers(&self, evidence: &Evidence) -> Vec<hosts::Member> {
        let Some(control) = self.means.control.clone() else { return Vec::new() };
        let mut sites = control.named_members().await;
        sites.extend(
            evidence
                .witnesses
                .iter()
                .filter(|other| !other.is_listed)
                .filter_map(Witness::host)
                .cloned(),
        );
        let mut our_urls: Vec<String> =
            evidence.listed().flat_map(|own| own.member.peer_urls.clone()).collect();
        our_urls.extend(
            evidence
                .listed()
                .filter_map(Witness::host)
                .flat_map(|site| site.configured_member().peer_urls),
        );
        let mut members = Vec::new();
        for site in sites {
            let Some(ids) = site.ids() else { continue };
            let member = hosts::Member { id: ids.member, ..site.launch.member() };
            let peers = site.launch.get("initial-cluster").unwrap_or_default();
            // A restore without --initial-cluster gives each host the same ids.
            let is_listed = evidence
                .member(member.id)
                .is_some_and(|own| own.member.name.is_empty() || own.member.name == member.name);
            if !is_listed && our_urls.iter().any(|url| peers.contains(url)) {
                members.push(member);
            }
        }
        members
    }

    async fn former_rival(&self, evidence: &Evidence, old: &hosts::Member) -> Option<Rival> {
        let is_free =
            |url: &&String| evidence.listed().all(|own| !own.member.client_urls.contains(url));
        let (url, limit) =
            (old.client_urls.iter().find(is_free)?, self.pool.limit(RESPONDS_WITHIN));
        let (contact, status) = probe::probe(&self.pool.credentials().connector, url, limit).await;
        if contact != Contact::Serves
            || status.as_ref().is_some_and(|status| status.member_id != old.id)
        {
            return None;
        }
        Some(Rival {
            name: text::printable(&old.name),
            revision: status.map(|status| status.revision),
        })
    }

    /// The first member of a cluster that has grown starts alone without its data, and has its old ids then.
    async fn listed_rival(&self, evidence: &Evidence, member: &Witness) -> Option<Rival> {
        let status = member.status.as_ref();
        let may_lead = status.is_none_or(|status| status.leader == status.member_id);
        if !member.serves() || !may_lead || evidence.voters().count() < 2 {
            return None;
        }
        let url = member.endpoint.as_ref()?;
        let list = match members::member_list(&self.pool, url).await {
            Ok(list) => list,
            Err(_) => probe::served_list(&self.pool, url).await?,
        };
        let rival =
            Rival { name: member.name.clone(), revision: status.map(|status| status.revision) };
        if list.len() == 1 { Some(rival) } else { None }
    }
}
