//! The state of a cluster and its nodes at one moment: what `ps --json` prints and the terminal UI
//! shows.
//!
//! A view holds facts, not formatted text. The exceptions are sentences of the supervisor, such as
//! [`NodeView::why`].

use std::collections::BTreeMap;
use std::fmt;

use serde::{Deserialize, Serialize};

use crate::{link::LinkView, node_fault::NodeFault};

/// State of a node's process.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeState {
    /// Started, but not yet seen serving under a leader.
    #[default]
    Starting,
    /// Has served under a leader since it was started.
    Running,
    /// Suspended by SIGSTOP: it keeps its connections and answers nothing.
    Paused,
    /// Has received SIGTERM and not ended yet.
    Stopping,
    /// Ended on request.
    Stopped,
    /// Ended by itself or was killed.
    Exited,
    /// Ended because the cluster removed the member.
    Removed,
    /// Of a remote member: neither it nor its host answers.
    Unknown,
}

impl NodeState {
    /// Whether there is a process, or may be.
    pub fn is_live(self) -> bool {
        !matches!(self, Self::Stopped | Self::Exited | Self::Removed)
    }

    /// The word in tables, on screens and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Starting => "starting",
            Self::Running => "running",
            Self::Paused => "paused",
            Self::Stopping => "stopping",
            Self::Stopped => "stopped",
            Self::Exited => "exited",
            Self::Removed => "removed",
            Self::Unknown => "unknown",
        }
    }
}

/// The raft role of a member, as it last reported it.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Role {
    /// Leader of the term it reports.
    Leader,
    /// Voter that follows a leader.
    Follower,
    /// Receives the log and does not vote.
    Learner,
    /// Does not answer, or knows no leader.
    #[default]
    Unknown,
}

impl Role {
    /// The word in tables, on screens and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Leader => "leader",
            Self::Follower => "follower",
            Self::Learner => "learner",
            Self::Unknown => "unknown",
        }
    }
}

/// One node. Unknown facts are `None`.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names are etcd's")]
pub struct NodeView {
    pub name: String,
    pub state: NodeState,
    pub pid: Option<u32>,
    pub client_url: String,
    pub peer_url: String,
    /// Lower-case hexadecimal in JSON, as etcdctl prints it.
    #[serde(default, with = "hexadecimal")]
    pub member_id: Option<u64>,
    pub role: Role,
    pub term: Option<u64>,
    pub applied_index: Option<u64>,
    pub commit_index: Option<u64>,
    pub db_size: Option<i64>,
    pub db_size_in_use: Option<i64>,
    /// Revision of the key space.
    #[serde(default)]
    pub revision: Option<i64>,
    /// Why the node is in a state that was not requested, in one sentence.
    pub why: Option<String>,
    pub uptime_seconds: Option<u64>,
    /// Starts after the first one, by this supervisor.
    pub restarts: u32,
    pub log_path: String,
    /// The version of etcd that it reports.
    #[serde(default)]
    pub version: Option<String>,
    /// Injected faults that are in force.
    #[serde(default)]
    pub faults: Vec<NodeFault>,
    /// Whether it answers serializable requests but has lost contact with the quorum.
    #[serde(default)]
    pub cut_off: bool,
    /// Lower-case hexadecimal in JSON.
    #[serde(default, with = "hexadecimal")]
    pub cluster_id: Option<u64>,
    /// Its cluster token, if it differs from the cluster's.
    #[serde(default)]
    pub token: Option<String>,
    /// Only of a remote member.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub host: Option<HostView>,
}

/// Where and how a remote member runs.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct HostView {
    /// Empty if it is not known.
    pub name: String,
    /// What starts it, such as `systemd unit etcd.service`; empty if that is not known.
    pub runs: String,
    /// The actions that cannot be done to it, each with the reason.
    pub refusals: BTreeMap<String, String>,
    /// Only for a member in a pod.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub pod: Option<PodView>,
}

/// What Kubernetes reports about a member's pod. `ps --json` has these fields.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PodView {
    /// Such as `Running` or `CrashLoopBackOff`.
    pub status: String,
    /// Whether its Service leads to it.
    pub ready: bool,
    /// Those of its container.
    pub restarts: u32,
    /// Why it is not ready.
    pub trouble: Option<String>,
}

impl NodeView {
    /// A node of which nothing else is known.
    pub fn new(name: &str, state: NodeState, role: Role) -> Self {
        Self { name: name.to_owned(), state, role, ..Self::default() }
    }

    /// Its pod, if it runs in one.
    pub fn pod(&self) -> Option<&PodView> {
        self.host.as_ref()?.pod.as_ref()
    }

    /// Why the action with this name cannot be done to a member that runs like this one.
    pub fn refusal(&self, action: &str) -> Option<&String> {
        self.host.as_ref()?.refusals.get(action)
    }
}

/// Ids as etcdctl prints them.
mod hexadecimal {
    use serde::{Deserialize, Deserializer, Serializer, de::Error};

    pub fn serialize<S: Serializer>(id: &Option<u64>, serializer: S) -> Result<S::Ok, S::Error> {
        match id {
            Some(id) => serializer.collect_str(&format_args!("{id:x}")),
            None => serializer.serialize_none(),
        }
    }

    pub fn deserialize<'de, D: Deserializer<'de>>(source: D) -> Result<Option<u64>, D::Error> {
        let text = Option::<String>::deserialize(source)?;
        text.map(|text| u64::from_str_radix(&text, 16).map_err(D::Error::custom)).transpose()
    }
}

/// Something that can be done to the nodes of a cluster, or the reason why it cannot.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Capability {
    /// Its name, such as `disk.full`.
    pub name: String,
    /// Whether it can be done.
    pub available: bool,
    /// Why not; empty if it can.
    pub reason: String,
}

/// A membership change in progress. In JSON it is one text: `replacing n2: wait for the learner`.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(from = "String", into = "String")]
pub struct Operation {
    /// The whole change: `replacing n2`.
    pub title: String,
    /// The current step; empty after the last one.
    pub step: String,
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.title)?;
        if self.step.is_empty() { Ok(()) } else { write!(f, ": {}", self.step) }
    }
}

impl From<String> for Operation {
    fn from(text: String) -> Self {
        let (title, step) = text.split_once(": ").unwrap_or((&text, ""));
        Self { title: title.to_owned(), step: step.to_owned() }
    }
}

impl From<Operation> for String {
    fn from(operation: Operation) -> Self {
        operation.to_string()
    }
}

/// One cluster.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ClusterView {
    /// The name it was created with.
    pub cluster: String,
    /// What the nodes run: `builtin` (this program) or `etcd`.
    pub engine: String,
    /// What clients can do.
    pub health: health::State,
    /// Why, in one sentence. Version 2 of the protocol has none.
    #[serde(default)]
    pub reason: String,
    /// Number of voters, by the member list of the most recent leader.
    pub voters: usize,
    /// Number of voters that serve.
    pub serving: usize,
    /// The membership change in progress.
    pub operation: Option<Operation>,
    /// Whether `down` deletes the data.
    pub ephemeral: bool,
    /// Number of the latest event.
    pub event_seq: u64,
    /// Whether members refuse the supervisor's requests until it has logged in.
    #[serde(default)]
    pub needs_login: bool,
    /// In the order of their names.
    pub nodes: Vec<NodeView>,
    /// What can be done to the nodes.
    #[serde(default)]
    pub capabilities: Vec<Capability>,
    /// Every directed link, ordered by `from` and `to`; empty while no supervisor runs.
    #[serde(default)]
    pub links: Vec<LinkView>,
    /// The names of the clients that its proxies have seen; `None` if it has no proxies for clients.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub clients: Option<Vec<String>>,
    /// The directed links between these clients and the nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub client_links: Vec<LinkView>,
    /// What the autopilot does or waits for; `None` while it is off.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub autopilot: Option<String>,
}

impl ClusterView {
    /// The node with this name.
    pub fn node(&self, name: &str) -> Option<&NodeView> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// The leader, if one is known. A leader that is cut off may not have noticed that another one
    /// was elected, so the one with the highest term counts.
    pub fn leader(&self) -> Option<&NodeView> {
        self.nodes.iter().filter(|node| node.role == Role::Leader).max_by_key(|node| node.term)
    }

    /// The leader, unless its process is ending.
    pub fn running_leader(&self) -> Option<&NodeView> {
        let leads = |it: &&NodeView| it.role == Role::Leader && it.state == NodeState::Running;
        self.nodes.iter().filter(leads).max_by_key(|node| node.term)
    }

    /// The highest term that any node reports.
    pub fn term(&self) -> u64 {
        self.nodes.iter().filter_map(|node| node.term).max().unwrap_or(0)
    }

    /// Whether every node runs, votes, and serves under a leader.
    pub fn is_whole(&self) -> bool {
        let all = self.nodes.len();
        // A cluster of two voters is always at risk.
        let works = matches!(self.health, health::State::Healthy | health::State::AtRisk);
        self.all_running() && (self.voters, self.serving) == (all, all) && works
    }

    /// Whether every node is ready to serve.
    pub fn all_running(&self) -> bool {
        self.nodes.iter().all(|node| node.state == NodeState::Running)
    }

    /// Whether enough voters serve for writes.
    pub fn has_quorum(&self) -> bool {
        self.serving >= health::quorum(self.voters)
    }

    /// The command to run if members refuse the supervisor's requests; `None` if they do not.
    pub fn login_advice(&self) -> Option<String> {
        self.needs_login.then(|| {
            format!(
                "authentication is enabled in cluster {}, and its supervisor has no user: run {}",
                self.cluster,
                advice::login(&self.cluster)
            )
        })
    }

    /// The client URLs, for `ETCDCTL_ENDPOINTS`.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(|node| node.client_url.clone()).collect()
    }
}

/// What the supervisor measured in one second.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Measurement {
    /// The highest revision that a member reported.
    pub revision: Option<i64>,
    /// Latency of a linearizable read, in microseconds.
    pub read_us: Option<u64>,
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_agree_with_the_serialised_form() {
        for role in [Role::Leader, Role::Follower, Role::Learner, Role::Unknown] {
            assert_eq!(serde_json::to_value(role).unwrap(), role.as_str());
        }
        use NodeState::*;
        for state in [Starting, Running, Paused, Stopping, Stopped, Exited, Removed] {
            assert_eq!(serde_json::to_value(state).unwrap(), state.as_str());
        }
    }

    #[test]
    fn ids_and_operations_are_text_in_json() {
        let mut node = NodeView::new("n1", NodeState::Running, Role::Leader);
        node.member_id = Some(0x8e9e05c52164694d);
        let json = serde_json::to_value(&node).unwrap();
        assert_eq!(json["member_id"], "8e9e05c52164694d");
        assert_eq!(json["cluster_id"], serde_json::Value::Null);
        assert_eq!(serde_json::from_value::<NodeView>(json).unwrap(), node);
        for text in ["replacing n2: start n4", "growing to 5 nodes"] {
            let operation = Operation::from(text.to_owned());
            assert_eq!(serde_json::to_value(&operation).unwrap(), text);
        }
    }
}
