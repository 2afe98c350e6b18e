//! Derives leader, roles and health from the status reports of the nodes.
//!
//! After a failure the reports may disagree for a while. The report with the highest term counts, and
//! a leader counts only while its own process answers.
//!
//! While there is a leader, a voter serves if it names one and has contact with the quorum. A member
//! that only receives from the leader also names it, but cannot serve. Without a leader every voter
//! that answers counts, because it can take part in an election. The crate [`health`] decides what
//! this means for clients.

use std::time::Duration;

use health::{Alarm, Facts, Seen, Voter};
use protocol::{ClusterView, NodeState, NodeView, Role};

use super::{Node, NodeEffect, Nodes, note};
use crate::{
    engine,
    probe::{LEADER_UNNAMED, Report},
    spec::ClusterSpec,
};

impl Nodes {
    /// Whether authentication is enabled and the supervisor has no accepted user.
    pub fn needs_login(&self) -> bool {
        let refuses = |node: &Node| {
            node.refused || node.report.as_ref().is_some_and(|report| report.restricted)
        };
        self.nodes.values().any(|node| node.is_fresh() && refuses(node))
    }

    /// The highest revision that a node has reported lately.
    pub fn revision(&self) -> Option<i64> {
        self.fresh().map(|(_, report)| report.revision).filter(|revision| *revision > 0).max()
    }

    /// The leader: the node that a report of the highest term names, if its process answers and its
    /// own report does not contradict.
    pub fn leader_name(&self) -> Option<String> {
        self.leader().map(|(_, name)| name)
    }

    /// The current term and its leader.
    fn leader(&self) -> Option<(u64, String)> {
        let term = self.fresh().map(|(_, report)| report.term).max()?;
        let named =
            |report: &Report| report.term == term && ![0, LEADER_UNNAMED].contains(&report.leader);
        let leader = self.fresh().map(|(_, it)| it).find(|it| named(it))?.leader;
        let denies = |report: &Report| report.term == term && report.leader != leader;
        self.fresh()
            .find(|(_, report)| report.member_id == leader && !denies(report))
            .map(|(name, _)| (term, name.clone()))
    }

    /// The most recent report: the leader's, or else one with the highest term.
    pub fn latest_report(&self) -> Option<&Report> {
        self.fresh()
            .map(|(_, report)| report)
            .max_by_key(|report| (report.term, report.leader == report.member_id, report.applied))
    }

    /// The facts that decide about health. The voters are those in the member list of the most recent
    /// report; without one, all nodes.
    pub fn facts(&self) -> Facts {
        let leader = self.leader();
        let facts = self.facts_if(leader.is_some());
        // The winner of an election may report it before its voters do.
        let is_behind = |it: &Report| {
            leader.as_ref().is_some_and(|(term, _)| it.leader == 0 || it.term < *term)
        };
        let voting = self.nodes.values().filter(|node| node.is_fresh() && !node.takes_part(true));
        let voting = voting
            .filter_map(|node| node.report.as_ref())
            .filter(|it| !it.learner && is_behind(it));
        let missing = health::quorum(facts.voters.len()).saturating_sub(facts.serving());
        if (1..=voting.count()).contains(&missing) { self.facts_if(false) } else { facts }
    }

    fn facts_if(&self, led: bool) -> Facts {
        let seen = |node: Option<&Node>| match node {
            Some(node) if node.takes_part(led) => Seen::Serves,
            _ => Seen::Lost,
        };
        let latest = self.latest_report();
        let voters = match latest.filter(|report| !report.members.is_empty()) {
            Some(latest) => latest
                .members
                .iter()
                .filter(|member| !member.learner)
                .map(|member| Voter {
                    name: self.name_of(member.id),
                    seen: seen(self.nodes.values().find(|node| node.reports_as(member.id))),
                })
                .collect(),
            None => self
                .nodes
                .iter()
                .map(|(name, node)| Voter { name: name.clone(), seen: seen(Some(node)) })
                .collect(),
        };
        let alarms = latest.map_or(&[][..], |report| &report.alarms);
        let alarm = |(member, kind): &(u64, String)| Alarm {
            kind: kind.clone(),
            member: self.name_of(*member),
        };
        Facts { voters, led, read: None, alarms: alarms.iter().map(alarm).collect() }
    }

    /// The name of the node with this member id, or `member ID` if there is none.
    fn name_of(&self, member: u64) -> String {
        let known = self.nodes.iter().find(|(_, node)| node.member_id == Some(member));
        known.map_or_else(|| format!("member {member:x}"), |(name, _)| name.clone())
    }

    /// The last known member id of a node, also after its process has ended.
    pub fn member_id(&self, name: &str) -> Option<u64> {
        self.nodes.get(name).and_then(|node| node.member_id)
    }

    /// Forgets the member id of a node whose data was removed.
    pub fn forget_member_id(&mut self, name: &str) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.member_id = None;
            node.why = None;
            node.state = NodeState::Stopped;
        }
    }

    /// The state of the cluster for clients.
    pub fn view(&self, spec: &ClusterSpec, now: Duration) -> ClusterView {
        let facts = self.facts();
        let health = facts.health();
        ClusterView {
            cluster: spec.name.clone(),
            engine: spec.engine.as_str().to_owned(),
            health: health.state,
            reason: health.reason,
            voters: facts.voters.len(),
            serving: facts.serving(),
            operation: None,
            ephemeral: spec.ephemeral,
            event_seq: 0,
            needs_login: self.needs_login(),
            nodes: self
                .nodes
                .iter()
                .map(|(name, node)| NodeView {
                    token: spec.node(name).and_then(|node| node.token.clone()),
                    host: None,
                    ..self.node_view(name, node, now)
                })
                .collect(),
            capabilities: engine::capabilities(spec),
            links: Vec::new(),
            clients: None,
            client_links: Vec::new(),
            autopilot: None,
        }
    }

    fn node_view(&self, name: &str, node: &Node, now: Duration) -> NodeView {
        let report = node.report.as_ref().filter(|_| node.is_fresh());
        // Reports from monitoring pages have neither cluster id nor term.
        let told = report.filter(|report| report.cluster_id != 0);
        NodeView {
            name: name.to_owned(),
            state: node.state,
            pid: node.pid,
            client_url: node.client_url.clone(),
            peer_url: node.peer_url.clone(),
            member_id: node.member_id,
            role: report.map_or(Role::Unknown, |report| self.role(name, report)),
            term: told.map(|report| report.term),
            applied_index: report.map(|report| report.applied),
            commit_index: report.map(|report| report.commit),
            db_size: report.map(|report| report.db_size),
            db_size_in_use: report.map(|report| report.db_size_in_use),
            revision: report.map(|report| report.revision),
            why: node.why.clone(),
            uptime_seconds: node.pid.map(|_| now.saturating_sub(node.since).as_secs()),
            restarts: u32::try_from(node.epoch.saturating_sub(1)).unwrap_or(u32::MAX),
            log_path: node.log_path.clone(),
            version: report.map(|report| report.version.clone()),
            faults: Vec::new(),
            cut_off: node.is_cut_off() && self.leader().is_some(),
            cluster_id: told.map(|report| report.cluster_id),
            token: None,
            host: None,
        }
    }

    fn role(&self, name: &str, report: &Report) -> Role {
        if report.learner {
            Role::Learner
        } else if self.leader_name().as_deref() == Some(name) {
            Role::Leader
        } else if report.leader == 0 || report.leader == report.member_id {
            // No leader, or a leader that a higher term has already replaced.
            Role::Unknown
        } else {
            Role::Follower
        }
    }

    /// Says when the leader changes. Losing it is said once, not for every node that notices.
    pub(super) fn note_leader(&mut self, effects: &mut Vec<NodeEffect>) {
        let leader = self.leader();
        if leader == self.last_leader {
            return;
        }
        match (&leader, &self.last_leader) {
            (Some((term, name)), _) => {
                effects.push(note(name, format!("is leader in term {term}")));
            }
            (None, Some((term, name))) if !self.closing => {
                effects.push(note(name, format!("no longer leads (term {term})")));
            }
            _ => {}
        }
        self.last_leader = leader;
    }

    fn fresh(&self) -> impl Iterator<Item = (&String, &Report)> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.is_fresh())
            .filter_map(|(name, node)| node.report.as_ref().map(|report| (name, report)))
    }
}
