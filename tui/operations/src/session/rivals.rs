//! Looks for a second cluster: at the members, at those that are remembered, and on the hosts that the user has named.
//!
//! Invariant: a member outside of this cluster gets no password.

use std::time::Duration;

use client::members;
use futures::future::join_all;

use super::ClusterSession;
use crate::maintenance::{Contact, Evidence, Rival, Witness, probe};

const RESPONDS_WITHIN: Duration = Duration::from_secs(2);

impl ClusterSession {
    pub(crate) async fn rivals(&self, evidence: &Evidence) -> Vec<Rival> {
        let mut former = self.remembered().members;
        former.retain(|member| evidence.member(member.id).is_none());
        former.extend(self.configured_as_peers(evidence).await);
        former.sort_by_key(|member| (member.name.clone(), member.id));
        former.dedup_by_key(|member| (member.name.clone(), member.id));
        // Without a list, they may be the present members, which refuse this client.
        let are_all_down =
            evidence.listed().any(Witness::is_down) && !evidence.listed().any(Witness::responds);
        if evidence.quorum().is_none() && !are_all_down {
            former.clear();
        }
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
        Some(Rival { name: text::printable(&old.name), url: url.clone(), status })
    }

    /// The first member of a cluster that has grown starts alone without its data, and has its old ids then.
    async fn listed_rival(&self, evidence: &Evidence, member: &Witness) -> Option<Rival> {
        let status = member.status.as_ref();
        // The etcd that a package has started on a new host has nothing to lose.
        if member.is_displaced()
            && member.contact == Contact::Serves
            && evidence.has_quorum()
            && status.is_none_or(|status| {
                status.revision > 1 && Some(status.cluster_id) != evidence.cluster_id()
            })
        {
            let url = member.host()?.configured_member().client_urls.first()?.clone();
            let running = member.host()?.ids().map(|ids| ids.cluster);
            return (running != evidence.cluster_id()).then(|| Rival {
                name: member.name.clone(),
                url,
                status: status.cloned(),
            });
        }
        let may_lead = status.is_none_or(|status| status.leader == status.member_id);
        if !member.serves() || !may_lead || evidence.voters().count() < 2 {
            return None;
        }
        let url = member.endpoint.as_ref()?;
        let list = match members::member_list(&self.pool, url).await {
            Ok(list) => list,
            Err(_) => probe::served_list(&self.pool, url).await?,
        };
        let rival = Rival { name: member.name.clone(), url: url.clone(), status: status.cloned() };
        if list.len() == 1 { Some(rival) } else { None }
    }
}
