//! A remote cluster in the supervisor's vocabulary: what its hosts show, and what its members answer.
//!
//! Invariant: a process is down only if its host says so. A host that does not answer says nothing.

use hosts::{PodPhase, Runs, Site};
use protocol::view::{HostView, PodView};
use protocol::{Capability, ClusterView, NodeAction, NodeState, NodeView, Role};

use super::Cluster;
use super::member_row::MemberRow;
use crate::maintenance::Evidence;
use crate::maintenance::member_list::{self, ListSource, on_host};

fn host_view(site: &Site) -> HostView {
    let of_actions = NodeAction::ALL.map(|action| (action.as_str(), site.refusal(action)));
    let refusals = of_actions.into_iter().chain([("replace", site.rebuild_refusal())]);
    HostView {
        name: site.host(),
        runs: site.runs.as_ref().map(Runs::to_string).unwrap_or_default(),
        refusals: refusals.filter_map(|(action, why)| Some((action.to_owned(), why?))).collect(),
        pod: site.pod.as_ref().filter(|_| site.known().is_ok()).map(|pod| PodView {
            status: pod.status().to_owned(),
            ready: pod.is_ready,
            restarts: pod.restarts,
            trouble: pod.trouble().map(|trouble| format!("its pod {trouble}")),
        }),
    }
}

fn node(site: &Site, row: Option<&MemberRow>) -> NodeView {
    let answers = row.is_some_and(|row| row.status.is_some() && row.failure.is_none());
    let (host, phase) = (host_view(site), site.pod.as_ref().map(|pod| &pod.phase));
    let state = match (site.known(), &site.process) {
        (Ok(_), _) if site.is_listed && phase == Some(&PodPhase::Crashing) && !answers => {
            NodeState::Exited
        }
        (Ok(_), Some(process)) if process.is_paused => NodeState::Paused,
        (Ok(_), Some(_)) => NodeState::Running,
        _ if !site.is_listed => NodeState::Removed,
        (Ok(_), None) if matches!(phase, Some(PodPhase::Creating | PodPhase::Blocked(_))) => {
            NodeState::Starting
        }
        (Ok(_), None) => NodeState::Stopped,
        (Err(_), _) if answers => NodeState::Running,
        (Err(_), _) => NodeState::Unknown,
    };
    let serving = row.filter(|_| answers && state == NodeState::Running);
    let status = serving.and_then(|row| row.status.as_ref());
    let is_led = status.is_some_and(|status| status.leader != 0);
    let has_lost_data =
        state == NodeState::Stopped && site.data.is_none() && site.rebuild_refusal().is_none();
    // At the address of a former member, the cluster from before a recovery may still answer.
    let advertised =
        site.configured_member().client_urls.into_iter().next().filter(|_| site.is_listed);
    NodeView {
        pid: site.process.as_ref().and_then(|process| process.pid),
        client_url: row.and_then(|row| row.endpoint.clone()).or(advertised).unwrap_or_default(),
        peer_url: site.member.peer_urls.first().cloned().unwrap_or_default(),
        member_id: Some(site.member.id).filter(|id| *id != 0),
        term: status.map(|it| it.term),
        applied_index: status.and_then(|it| it.applied_index),
        commit_index: status.map(|it| it.commit_index),
        db_size: status.map(|it| it.db_size),
        db_size_in_use: status.and_then(|it| it.db_in_use),
        revision: status.map(|it| it.revision),
        version: status.map(|it| it.version.clone()),
        cluster_id: status.map(|it| it.cluster_id),
        cut_off: serving.is_some_and(|row| row.cut_off),
        why: site
            .seen
            .clone()
            .and_then(Result::err)
            .or(host.pod.as_ref().and_then(|pod| pod.trouble.clone()))
            .or(has_lost_data.then(|| "its data is gone: replace it".to_owned())),
        host: Some(host),
        ..NodeView::new(
            &site.name,
            state,
            serving.filter(|_| is_led).map_or(Role::Unknown, |row| row.role),
        )
    }
}

/// A capability that needs these actions on every node.
fn capability(nodes: &[NodeView], name: &str, actions: &[&str]) -> Capability {
    let mut refusals =
        nodes.iter().flat_map(|node| actions.iter().filter_map(|it| node.refusal(it)));
    let reason = refusals.next().cloned().unwrap_or_default();
    Capability { name: name.to_owned(), available: reason.is_empty(), reason }
}

impl Cluster {
    /// The view of its sites. It has no health, so that whoever gets it goes by their own answers.
    pub fn view_of_hosts(&self, title: &str) -> ClusterView {
        let rows = self.rows();
        // A member that was removed in this session stays, so that it can be replaced.
        let is_shown = |site: &&Site| {
            !site.is_spare() && (site.is_watched() || self.view.node(&site.name).is_some())
        };
        let of_site =
            |site: &Site| node(site, rows.iter().find(|row| row.id == Some(site.member.id)));
        let nodes: Vec<NodeView> = self.sites.iter().filter(is_shown).map(of_site).collect();
        let is_ours = self.sites.iter().any(|site| site.data.is_some_and(|ids| ids.is_ours));
        let capabilities = vec![
            capability(&nodes, "proc.kill", &["kill", "stop", "start"]),
            capability(&nodes, "proc.pause", &["pause", "resume"]),
            capability(&nodes, "learner", &["replace"]),
        ];
        let engine = if is_ours { "builtin" } else { "etcd" }.to_owned();
        ClusterView {
            cluster: title.to_owned(),
            engine,
            nodes,
            capabilities,
            ..ClusterView::default()
        }
    }

    /// The view of a cluster whose hosts are not reached.
    pub fn view_of_members(&self, title: &str) -> ClusterView {
        let of_row = |row: MemberRow| {
            let listed = self.members.iter().find(|it| Some(it.id) == row.id);
            let member = listed.map(on_host).unwrap_or_default();
            let mut site = Site::default();
            (site.name, site.member, site.is_listed) = (row.name.clone(), member, true);
            let why = row.failure.as_ref().map(ToString::to_string);
            NodeView { host: None, why, ..node(&site, Some(&row)) }
        };
        let nodes = self.rows().into_iter().map(of_row).collect();
        ClusterView {
            cluster: title.to_owned(),
            engine: "unknown".to_owned(),
            nodes,
            ..self.judged_view()
        }
    }

    /// A URL that only this member advertises, and at which it responds. At any other, a load balancer may give
    /// each connection another member.
    fn own_endpoint(&self, id: u64) -> Option<String> {
        let own = self.endpoints.iter().find(|endpoint| {
            let advertisers =
                self.members.iter().filter(|member| member.client_urls.contains(&endpoint.url));
            endpoint.answers()
                && endpoint.status.as_ref().is_some_and(|status| status.member_id == id)
                && advertisers.map(|member| member.id).eq([id])
        });
        own.map(|endpoint| endpoint.url.clone())
    }

    /// The members and former members to ask for evidence. Nothing is known of them yet.
    pub fn witnesses(&self) -> Evidence {
        let rows = self.rows();
        let endpoint_of = |id| {
            self.own_endpoint(id)
                .or_else(|| rows.iter().find(|row| row.id == Some(id))?.endpoint.clone())
        };
        Evidence {
            witnesses: member_list::witnesses(&self.members, &self.sites, endpoint_of),
            source: if self.members.is_empty() {
                ListSource::Unconfirmed
            } else {
                ListSource::Member
            },
            ..Evidence::default()
        }
    }

    /// The supervisor's view with the health that follows from the members' answers.
    pub fn judged_view(&self) -> ClusterView {
        let (health, voters) = (self.health(), self.voters());
        let (serving, voters) = (voters.healthy, voters.total);
        ClusterView {
            health: health.state,
            reason: health.reason,
            voters,
            serving,
            ..self.view.clone()
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_former_member_is_not_asked_for_the_cluster() {
        let site = |name: &str, is_listed| {
            let mut site = Site::default();
            site.member.client_urls = vec![format!("https://{name}:2379")];
            (site.name, site.is_listed, site.is_awaited) = (name.to_owned(), is_listed, true);
            site
        };
        let sites = vec![site("former", false), site("member", true)];
        let mut cluster = Cluster { sites, ..Cluster::default() };
        let view = cluster.view_of_hosts("prod");
        assert_eq!(view.nodes.len(), 2);
        cluster.on_view(cluster.now, view);
        let polled: Vec<&str> = cluster.endpoints.iter().map(|it| it.url.as_str()).collect();
        assert_eq!(polled, ["https://member:2379"]);
    }
}
