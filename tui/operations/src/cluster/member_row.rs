//! Rows of the member table: a member, the endpoint that answers for it, and its process.
//!
//! A node without a member entry has a row as well: before the first answer, and after its removal.

use super::{Cluster, EndpointState};
use crate::time::Now;
use client::members::{Member, MemberStatus};
use client::{Failure, FailureKind};
use health::Seen;
use protocol::{NodeState, NodeView, Role};
use text::natural;
use text::order::Order as _;

/// Whether the member's server answers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reach {
    NotPolled,
    Answers,
    /// It answered before, and one answer is overdue.
    Slow,
    Silent,
}

#[derive(Clone, Debug)]
pub struct MemberRow {
    pub name: String,
    pub id: Option<u64>,
    pub voter: bool,
    pub role: Role,
    pub reach: Reach,
    pub status: Option<MemberStatus>,
    /// When the status was received.
    pub answered: Option<Now>,
    pub rtt_us: u64,
    pub failure: Option<Failure>,
    pub endpoint: Option<String>,
    /// Its process, if that says more than its answers do: it is local, or it does not run.
    pub node: Option<NodeView>,
    /// Its process, wherever it is.
    pub process: Option<NodeView>,
    /// Committed entries that the member has yet to apply.
    pub lag: Option<u64>,
    /// Whether it answers, but is partitioned from the other members.
    pub cut_off: bool,
    /// Whether the member list has its name, which means that it has started once.
    pub named: bool,
}

impl MemberRow {
    pub fn healthy(&self) -> bool {
        let frozen = self
            .node
            .as_ref()
            .is_some_and(|node| !node.state.is_live() || node.state == NodeState::Paused);
        matches!(self.reach, Reach::Answers | Reach::Slow) && !frozen
    }

    fn is_foreign(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::OtherCluster)
    }

    pub fn pod(&self) -> Option<&protocol::view::PodView> {
        self.process.as_ref()?.pod()
    }

    pub fn is_removed(&self) -> bool {
        self.node.as_ref().is_some_and(|node| node.state == NodeState::Removed)
    }

    /// Whether the route to it is down, so that nothing is known about it.
    pub fn has_no_route(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| failure.kind == FailureKind::Route)
    }

    fn is_denied(&self) -> bool {
        self.failure.as_ref().is_some_and(|failure| {
            failure.kind.is_about_rights() || failure.kind == FailureKind::NoLeader
        })
    }

    /// What is known about it as a voter. A member that never answered here may serve other
    /// clients.
    pub fn seen(&self, led: bool) -> Seen {
        let joined = self.endpoint.is_some() || self.named;
        match &self.failure {
            _ if self.node.is_none()
                && self.reach == Reach::Slow
                && !self.cut_off
                && !self.leaderless() =>
            {
                Seen::Unseen("a response is overdue".to_owned())
            }
            _ if self.serves(led) => Seen::Serves,
            _ if self.node.is_some() || !joined => Seen::Lost,
            // Only a refused connection shows that a process has ended.
            Some(failure) if self.status.is_none() || !failure.kind.is_about_connection() => {
                Seen::Unseen(failure.text.clone())
            }
            None if self.endpoint.is_none() => {
                Seen::Unseen("it has no address of its own here".to_owned())
            }
            None if self.status.is_none() => Seen::Unseen("not queried yet".to_owned()),
            _ => Seen::Lost,
        }
    }

    /// Whether it answers and reports no leader.
    pub fn leaderless(&self) -> bool {
        self.healthy() && self.status.as_ref().is_some_and(|status| status.leader == 0)
    }

    /// Whether it counts towards the quorum: it answers and is connected to the leader. While there
    /// is no leader, every member that answers counts, because it can vote.
    pub fn serves(&self, leader_known: bool) -> bool {
        self.healthy() && !(leader_known && self.cut_off)
    }

    /// The state of its process or, for a remote member, of its connection.
    pub fn state_label(&self) -> &'static str {
        match (&self.node, self.reach) {
            (Some(node), Reach::Silent) if node.state == NodeState::Running => "not answering",
            (Some(node), _) => node.state.as_str(),
            (None, Reach::Answers) if self.pod().is_some_and(|pod| !pod.ready) => "not ready",
            (None, Reach::Answers) => "up",
            (None, Reach::Slow) => "slow",
            (None, Reach::Silent) if self.has_no_route() => "route down",
            (None, Reach::Silent) if self.is_denied() => "no access",
            (None, Reach::Silent) if self.is_foreign() => "not seen",
            (None, Reach::Silent) => "unreachable",
            (None, Reach::NotPolled) if self.endpoint.is_none() && self.named => "not seen",
            (None, Reach::NotPolled) if self.endpoint.is_none() => "not started",
            (None, Reach::NotPolled) => "asking",
        }
    }

    fn empty(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            id: None,
            voter: false,
            role: Role::Unknown,
            reach: Reach::NotPolled,
            status: None,
            answered: None,
            rtt_us: 0,
            failure: None,
            endpoint: None,
            node: None,
            process: None,
            lag: None,
            cut_off: false,
            named: false,
        }
    }

    fn of_endpoint(endpoint: &EndpointState, node: Option<&NodeView>) -> Self {
        let reach = match (&endpoint.failure, endpoint.answers()) {
            (None, false) => Reach::NotPolled,
            (None, true) if endpoint.overdue.contains(&true) => Reach::Slow,
            (None, true) => Reach::Answers,
            (Some(_), true) => Reach::Slow,
            (Some(_), false) => Reach::Silent,
        };
        Self {
            id: endpoint.status.as_ref().map(|s| s.member_id),
            voter: endpoint.status.as_ref().is_some_and(|s| !s.learner),
            reach,
            status: endpoint.status.clone(),
            answered: endpoint.answered,
            rtt_us: endpoint.rtt_us,
            failure: endpoint.failure.clone(),
            endpoint: Some(endpoint.url.clone()),
            cut_off: endpoint.is_cut_off(node),
            ..Self::empty(&endpoint.url)
        }
    }
}

/// A remote process that runs may serve others, although it is silent here.
fn is_telling(node: &NodeView) -> bool {
    node.host.is_none() || !matches!(node.state, NodeState::Running | NodeState::Unknown)
}

impl Cluster {
    /// The rows of the member table, by name.
    pub fn rows(&self) -> Vec<MemberRow> {
        let leader = self.leader().map(|(id, _)| id);
        let commit = self.answers().map(|s| s.commit_index).max();
        let mut rows = self.rows_without_roles();
        for row in &mut rows {
            let answers = row.healthy();
            row.role = match (&row.status, row.id) {
                _ if row.is_removed() => Role::Unknown,
                _ if !row.voter && row.id.is_some() => Role::Learner,
                (_, Some(id)) if leader == Some(id) => Role::Leader,
                (Some(_), Some(_)) if answers => Role::Follower,
                _ => Role::Unknown,
            };
            if let (Some(status), Some(commit), true) = (&row.status, commit, answers) {
                row.lag = Some(commit.saturating_sub(status.progress()));
            }
        }
        rows
    }

    /// The rows before the leader is known, which is derived from them.
    pub(super) fn rows_without_roles(&self) -> Vec<MemberRow> {
        let mut rows: Vec<MemberRow> = self.members.iter().map(|m| self.member_row(m)).collect();
        for node in self.nodes() {
            let shown =
                rows.iter().any(|row| row.process.as_ref().is_some_and(|it| it.name == node.name));
            if !shown {
                rows.push(self.node_row(node));
            }
        }
        if self.members.is_empty() && self.nodes().is_empty() {
            rows.extend(self.endpoints.iter().map(|it| MemberRow::of_endpoint(it, None)));
        }
        rows.order_by_key(|row| natural(&row.name));
        rows
    }

    fn member_row(&self, member: &Member) -> MemberRow {
        let node = self.node_of(member);
        let mut best: Option<&EndpointState> = None;
        for endpoint in &self.endpoints {
            let ours = endpoint.status.as_ref().is_some_and(|s| s.member_id == member.id)
                || endpoint.status.is_none() && member.client_urls.contains(&endpoint.url);
            if ours && best.is_none_or(|best| endpoint.is_fresher_than(best)) {
                best = Some(endpoint);
            }
        }
        let telling = node.filter(|node| is_telling(node));
        let mut row =
            best.map_or_else(|| MemberRow::empty(""), |best| MemberRow::of_endpoint(best, telling));
        let name = node.map_or(member.name.as_str(), |node| node.name.as_str());
        row.name = if name.is_empty() { "(not started)" } else { name }.to_owned();
        row.id = Some(member.id);
        row.voter = !member.learner;
        row.named = !member.name.is_empty();
        (row.node, row.process) = (telling.cloned(), node.cloned());
        row
    }

    /// The node that runs a member: by its id, or by name or URL while the supervisor does not know
    /// the id.
    fn node_of(&self, member: &Member) -> Option<&NodeView> {
        let mut without_id = self.nodes().iter().filter(|node| node.member_id.is_none());
        let by_id = self.nodes().iter().find(|node| node.member_id == Some(member.id));
        by_id
            .or_else(|| without_id.clone().find(|node| node.name == member.name))
            .or_else(|| without_id.find(|node| member.client_urls.contains(&node.client_url)))
            // A member that has just started has neither name nor URLs in the list.
            .or_else(|| self.nodes().iter().find(|it| self.answers_as(&it.client_url, member.id)))
            .or_else(|| self.joining_node().filter(|_| member.name.is_empty()))
    }

    /// The node that the supervisor is adding, while the list has no name for its member.
    fn joining_node(&self) -> Option<&NodeView> {
        let is_listed = |node: &NodeView| {
            self.members.iter().any(|it| Some(it.id) == node.member_id || it.name == node.name)
        };
        let unnamed = self.members.iter().filter(|member| member.name.is_empty()).count();
        let mut nodes = self.nodes().iter().filter(|node| node.host.is_none() && !is_listed(node));
        let only = nodes.next().filter(|_| nodes.next().is_none());
        only.filter(|_| unnamed == 1 && self.view.operation.is_some())
    }

    fn answers_as(&self, url: &str, member: u64) -> bool {
        let answer = self.endpoints.iter().find(|e| e.url == url).and_then(|e| e.status.as_ref());
        answer.is_some_and(|status| status.member_id == member)
    }

    /// The row of a node without a member entry.
    fn node_row(&self, node: &NodeView) -> MemberRow {
        let endpoint = self.endpoints.iter().find(|e| e.url == node.client_url);
        let telling = Some(node).filter(|node| is_telling(node));
        let mut row =
            endpoint.map_or_else(|| MemberRow::empty(""), |it| MemberRow::of_endpoint(it, telling));
        row.name.clone_from(&node.name);
        row.id = node.member_id.or(row.id);
        // Until the first member list arrives, the nodes are taken for the voters.
        row.voter = self.members.is_empty() && node.state != NodeState::Removed;
        (row.node, row.process) = (telling.cloned(), Some(node.clone()));
        row.named = true;
        row
    }
}
