//! The clusters that the program can open: those of this machine, and saved remote ones.

use crate::widgets::theme::ContextColor;
use health::State;

/// What can be shown in place of the session.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Place {
    /// The list of all clusters.
    Home,
    /// A cluster of this machine. Its nodes are started if none runs.
    Local(String),
    /// A remote cluster that is saved under this name.
    Context(String),
    /// The same, to restore it on other hosts.
    NewHosts { context: String, hosts: Vec<String> },
    /// A cluster that is created on this machine.
    New { name: String, nodes: usize },
    /// A cluster of this machine with proxies for clients. It is created if there is none.
    WithProxies,
    /// The course, on a cluster of its own.
    Learn,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterList {
    pub local: Vec<LocalCluster>,
    pub contexts: Vec<ContextSummary>,
    /// Why the list is not complete.
    pub problem: Option<String>,
}

/// A cluster of this machine.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LocalCluster {
    pub name: String,
    pub engine: String,
    pub nodes: usize,
    pub state: LocalState,
    /// Why it has this state.
    pub reason: String,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum LocalState {
    Running(State),
    #[default]
    Stopped,
    /// Its supervisor runs and does not answer.
    Silent,
    /// Its files cannot be read.
    Damaged,
    /// A later release has written its files.
    LaterRelease,
}

/// A saved remote cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContextSummary {
    pub name: String,
    pub endpoints: Vec<String>,
    pub user: Option<String>,
    pub write: bool,
    pub color: Option<ContextColor>,
    /// Why it cannot be opened.
    pub problem: Option<String>,
}

/// The health of a remote cluster now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ContextHealth {
    pub state: State,
    /// Whether the first answers are still awaited.
    pub connecting: bool,
    pub reason: String,
    /// The version of etcd, if a member reports it.
    pub version: Option<String>,
}

/// A saved remote cluster as the texts that a user edits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ContextFields {
    pub name: String,
    pub reach_by: ReachBy,
    pub ssh: String,
    pub kube: String,
    pub pods: String,
    pub read_key: String,
    pub same_cluster: String,
    pub backup: String,
    pub endpoints: String,
    pub cacert: String,
    pub cert: String,
    pub key: String,
    pub user: String,
    pub password_from: String,
    pub color: String,
    pub write: String,
    pub separator: String,
    /// Where the texts come from, if the user has not typed them.
    pub origin: String,
    /// Suggestions from the user's ssh configuration and kubeconfig.
    pub ssh_names: Vec<String>,
    pub kube_names: Vec<String>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ReachBy {
    #[default]
    Urls,
    Ssh,
    Kubectl,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StoreState {
    /// That of `check --backup`.
    pub finding: operations::assessment::Finding,
    pub points: Result<Vec<protocol::time_axis::Point>, String>,
}
