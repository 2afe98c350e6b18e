//! Requests and answers on the supervisor's control socket.
//!
//! Every document is one line of JSON. The supervisor begins with [`Message::Hello`]; then each
//! [`Call`] is followed by an [`Message::Answer`] with the same id. After [`Request::Subscribe`]
//! events arrive between answers. A client that disconnects does not cancel what it has requested.
//!
//! Both sides use the latest version that both speak: the hello names the supervisor's versions, and
//! each call names the one that the client has chosen.
//!
//! | version | first release | adds |
//! |---|---|---|
//! | 2 | 57e3135c | |
//! | 4 | c834a619 | `measurements`, `login`, the reason of the health |
//! | 5 | 0.2.0 | `newest` in the hello, `version` in a call; an unknown request is refused; `set_program` |
//! | 6 | 0.2.0 | `clients`, `calls`, `call_fault`; clients as ends of links |
//! | 7 | 0.3.0 | `host`, `recover`, `autopilot`; the fault `silence-connection` |

use std::{ops::RangeInclusive, path::PathBuf};

use serde::{Deserialize, Serialize};

use crate::{
    call::CallPage,
    call_fault::{CallFault, CallRule},
    clients::ClientsView,
    error::UsageError,
    event::ClusterEvent,
    link::LinkFault,
    node_fault::NodeFault,
    view::{ClusterView, Measurement},
};

/// The latest version of the protocol. Raised when either side could misunderstand an older peer.
pub const VERSION: u32 = 7;
/// The versions that a supervisor speaks. Clients of c834a619 accept only a hello that begins at 4.
pub const SUPERVISOR_VERSIONS: RangeInclusive<u32> = 4..=VERSION;
/// The versions that a client speaks.
const CLIENT_VERSIONS: RangeInclusive<u32> = 2..=VERSION;

/// The version that a client uses with a supervisor of these versions; `None` if they share none.
pub fn negotiate(supervisor: &RangeInclusive<u32>) -> Option<u32> {
    let version = VERSION.min(*supervisor.end());
    (supervisor.contains(&version) && CLIENT_VERSIONS.contains(&version)).then_some(version)
}

/// Actions on the processes and data of nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum NodeAction {
    /// SIGKILL.
    Kill,
    /// SIGTERM, and SIGKILL after a grace period.
    Stop,
    /// Start the process of a node that is down.
    Start,
    /// Stop and start, one node after the other.
    Restart,
    /// SIGSTOP.
    Pause,
    /// SIGCONT.
    Resume,
    /// Delete the data of a node that is down.
    Wipe,
}

impl NodeAction {
    /// Every action.
    pub const ALL: [Self; 7] =
        [Self::Kill, Self::Stop, Self::Start, Self::Restart, Self::Pause, Self::Resume, Self::Wipe];

    /// The name on the command line and in drill files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Kill => "kill",
            Self::Stop => "stop",
            Self::Start => "start",
            Self::Restart => "restart",
            Self::Pause => "pause",
            Self::Resume => "resume",
            Self::Wipe => "wipe",
        }
    }
}

/// How a node joins the cluster at its first start: etcd's `--initial-cluster-state`.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum InitialClusterState {
    /// Bootstraps a new cluster together with the other members.
    New,
    /// Joins a cluster that has already added it as a member.
    Existing,
}

impl InitialClusterState {
    /// The value of etcd's flag.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::New => "new",
            Self::Existing => "existing",
        }
    }
}

/// What a plan asks of the supervisor as the host of a node.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum HostTask {
    /// Stop it, and wait for that.
    Stop,
    /// Start it, without waiting until it serves.
    Start,
    /// Move the data of the stopped node aside.
    MoveAside,
    /// Start it as a new member with this `--initial-cluster`. A node that is unknown is created.
    Join(String),
    /// Start it on the data of a new cluster.
    Adopt,
    /// Move the data of the stopped node aside, and delete the node.
    Forget,
}

/// A request to the supervisor. Nodes are named, or selected: `leader`, `follower:2`, `majority`.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Request {
    /// Get the current [`ClusterView`].
    View,
    /// Get the measurements of the last minutes.
    Measurements,
    /// Apply an action to nodes. Answered when it has taken effect.
    Act {
        /// The action.
        #[serde(rename = "verb")]
        action: NodeAction,
        /// Selects the nodes.
        selector: String,
    },
    /// Inject a fault into nodes. Answered when it is in force.
    Fault {
        /// Selects the nodes.
        selector: String,
        /// The fault; [`NodeFault::None`] removes all.
        fault: NodeFault,
    },
    /// Replace members one after the other, each by a new one with empty data. Answered when all
    /// are replaced.
    Replace {
        /// Selects the nodes.
        selector: String,
    },
    /// Add members, as learners first.
    Grow {
        /// The size to reach; `None` for the next odd one.
        nodes: Option<usize>,
    },
    /// Remove the members that were added last.
    Shrink {
        /// The size to reach; `None` for the next lower odd one.
        nodes: Option<usize>,
    },
    /// Get a lost quorum back, as `recover --force` does.
    Recover,
    /// Turn the autopilot on or off.
    Autopilot(bool),
    /// Carry out one task of a plan.
    Host {
        /// The name of the node.
        node: String,
        /// The task.
        task: HostTask,
    },
    /// Set the fault of every directed link from the first nodes to the second ones. `rest`, on
    /// one side, selects all nodes that the other side does not.
    Link {
        /// Selects the sending nodes, or names clients.
        from: String,
        /// Selects the receiving nodes, or names clients.
        to: String,
        /// The fault; [`LinkFault::Ok`] removes it.
        fault: LinkFault,
    },
    /// Remove the faults of all links and calls.
    Heal,
    /// Get the [`ClientsView`] of a cluster with proxies for clients.
    Clients,
    /// Get the calls that have passed these proxies.
    Calls {
        /// The number of the last call that the client has seen; `None` for the latest ones.
        since: Option<u64>,
    },
    /// Inject a fault into calls. Answered when it is in force, or has happened.
    CallFault(CallRule),
    /// Save a snapshot of the leader beside the cluster's data. Answered when the file is complete.
    Backup,
    /// Create a new cluster with the data of a snapshot. All nodes must be down.
    Restore {
        /// The snapshot file; `None` for the latest backup.
        file: Option<PathBuf>,
        /// How much the revision is raised, so that clients never see one twice.
        bump_revision: u64,
    },
    /// Start nodes that are down and have no data, with another cluster token. Answered when their
    /// processes run.
    Bootstrap {
        /// Selects the nodes.
        selector: String,
        /// Whether they bootstrap a new cluster or join an existing one.
        state: InitialClusterState,
        /// The value of etcd's `--initial-cluster-token`.
        token: String,
    },
    /// Run a node with another etcd from its next start on.
    SetProgram {
        /// The name of the node.
        node: String,
        /// The path of the program.
        program: PathBuf,
    },
    /// Use this etcd user for the supervisor's own requests. Answered when the cluster has accepted
    /// the password and it is saved.
    Login {
        /// The user name.
        name: String,
        /// The password in clear text.
        password: String,
    },
    /// Stop every node and the supervisor. Answered before the supervisor ends.
    Down {
        /// Use SIGKILL.
        now: bool,
    },
    /// Send all events after this number, and every new one.
    Subscribe {
        /// Number of the last event that the client has seen.
        since: u64,
    },
}

impl Request {
    /// Whether a supervisor that speaks this version knows the request. One before version 5 closes
    /// the connection at a request that it does not know.
    pub fn exists_in(&self, version: u32) -> bool {
        match self {
            Self::Measurements | Self::Login { .. } => version >= 4,
            Self::SetProgram { .. } => version >= 5,
            Self::CallFault(rule) if rule.fault == CallFault::SilenceConnection => version >= 7,
            Self::Clients | Self::Calls { .. } | Self::CallFault(_) => version >= 6,
            Self::Recover | Self::Autopilot(_) | Self::Host { .. } => version >= 7,
            Self::View
            | Self::Act { .. }
            | Self::Fault { .. }
            | Self::Replace { .. }
            | Self::Grow { .. }
            | Self::Shrink { .. }
            | Self::Link { .. }
            | Self::Heal
            | Self::Backup
            | Self::Restore { .. }
            | Self::Bootstrap { .. }
            | Self::Down { .. }
            | Self::Subscribe { .. } => true,
        }
    }

    /// Whether the members carry it out themselves, which requires the role `root`.
    pub fn needs_root(&self) -> bool {
        matches!(
            self,
            Self::Replace { .. } | Self::Grow { .. } | Self::Shrink { .. } | Self::Backup
        )
    }
}

/// A request with a number. A supervisor reads the request as any JSON first, so that it can refuse
/// one that it does not know.
#[derive(Debug, Serialize, Deserialize)]
pub struct Call<R = Request> {
    /// Chosen by the client; the answer has the same.
    pub id: u64,
    /// The version that the client has chosen; `None` for the supervisor's oldest.
    pub version: Option<u32>,
    /// The request.
    pub request: R,
}

/// The answer to a request that was carried out.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Reply {
    /// To [`Request::View`].
    View(Box<ClusterView>),
    /// To [`Request::Measurements`], oldest first, one for each second.
    Measurements(Vec<Measurement>),
    /// To [`Request::Clients`].
    Clients(ClientsView),
    /// To [`Request::Calls`].
    Calls(CallPage),
    /// To every other request: what was done, one sentence for each node or one for all.
    Done(Vec<String>),
}

/// A line from the supervisor.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Message {
    /// The first line of a connection.
    Hello {
        /// The oldest version that the supervisor speaks.
        version: u32,
        /// The latest one; `None` if it speaks only one.
        newest: Option<u32>,
        /// The supervisor's pid.
        pid: u32,
    },
    /// The answer to a [`Call`].
    Answer {
        /// The id of the call.
        id: u64,
        /// The reply, or why the request was refused.
        result: Result<Reply, Refusal>,
    },
    /// An event, for subscribers.
    Event(ClusterEvent),
}

/// Why a request was not carried out.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Refusal {
    /// Whether the request is invalid whatever the state of the cluster.
    pub usage: bool,
    /// The reason, in one sentence.
    pub text: String,
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.text)
    }
}

impl From<UsageError> for Refusal {
    fn from(error: UsageError) -> Self {
        Self { usage: true, text: error.0 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_common_version_is_used() {
        assert_eq!(negotiate(&(2..=2)), Some(2));
        assert_eq!(negotiate(&(4..=4)), Some(4));
        assert_eq!(negotiate(&SUPERVISOR_VERSIONS), Some(VERSION));
        assert_eq!(negotiate(&(4..=VERSION + 3)), Some(VERSION));
        assert_eq!(negotiate(&(1..=1)), None);
        assert_eq!(negotiate(&(VERSION + 1..=VERSION + 2)), None);
    }

    #[test]
    fn a_new_fault_is_not_sent_to_an_older_supervisor() {
        let exists = |fault| Request::CallFault(CallRule::new(fault)).exists_in(6);
        assert!(exists(CallFault::Disconnect) && !exists(CallFault::SilenceConnection));
    }

    #[test]
    fn names_agree_with_the_serialised_form() {
        for action in NodeAction::ALL {
            assert_eq!(serde_json::to_value(action).unwrap(), action.as_str());
        }
        let request = Request::Act { action: NodeAction::Kill, selector: "n1".into() };
        let json = r#"{"act":{"verb":"kill","selector":"n1"}}"#;
        assert_eq!(serde_json::to_string(&request).unwrap(), json);
    }
}
