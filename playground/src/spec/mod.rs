//! The plan of a cluster, stored in `cluster.toml`: its nodes, ports, programs and settings.
//!
//! It is written before the first process starts; every restart uses the same plan. The value of
//! `initial_cluster` is kept for each node, because it describes the cluster at the moment the node
//! joined.

use std::path::Path;

use protocol::{InitialClusterState, LaterFormat};
use serde::{Deserialize, Serialize};

use crate::{PlaygroundError, ownership};

mod access;
mod binary;
mod choice;
mod engine;
mod node_flag;
mod settings;

pub use access::{Access, SECOND_PORT};
pub use binary::Binary;
pub use choice::EngineChoice;
pub use engine::Engine;
pub use etcd_facts::Version;
pub use node_flag::NodeFlag;
pub use settings::{Failover, Settings};

/// Largest cluster. etcd recommends at most seven members.
pub const NODES_MAX: usize = 9;
/// Ports reserved for a node: clients, peers, [`SECOND_PORT`], and its proxy to the other members.
pub const PORTS_PER_NODE: u16 = 10;

const FORMAT: u32 = 1;

/// The field that every format of a plan has.
#[derive(Deserialize)]
struct PlanFormat {
    format: u32,
}

/// The plan of a node.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
#[allow(missing_docs, reason = "the names are etcd's flags")]
pub struct NodeSpec {
    pub name: String,
    pub client_port: u16,
    pub peer_port: u16,
    /// The host in its peer URL. It listens on 127.0.0.1 in any case.
    #[serde(default = "loopback")]
    pub peer_host: String,
    pub initial_cluster: String,
    pub initial_cluster_state: InitialClusterState,
    /// Its cluster token, if it differs from the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub token: Option<String>,
    /// Its program, if it differs from the cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binary: Option<Binary>,
}

fn loopback() -> String {
    "127.0.0.1".to_owned()
}

impl NodeSpec {
    /// The URL for clients.
    pub fn client_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.client_port)
    }

    /// The ports that are in use while it runs.
    pub fn ports(&self) -> [u16; 3] {
        [self.client_port, self.peer_port, self.peer_proxy_port()]
    }

    /// The port of the proxy for its connections to other members.
    pub fn peer_proxy_port(&self) -> u16 {
        self.client_port.saturating_add(3)
    }

    /// The peer URL that it advertises.
    pub fn peer_url(&self) -> String {
        format!("http://{}:{}", self.peer_host, self.peer_port)
    }

    /// The address that it listens on for peers.
    pub fn listen_peer_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.peer_port)
    }
}

/// The plan of one cluster.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ClusterSpec {
    format: u32,
    /// The name on the command line.
    pub name: String,
    /// What the nodes run.
    pub engine: Engine,
    /// The cluster token. It is unique, so that a node left over from an older cluster with the same
    /// name and ports cannot join.
    pub token: String,
    /// Whether `down` deletes the data.
    pub ephemeral: bool,
    /// The first of its ports.
    pub base_port: u16,
    /// Settings of all nodes.
    #[serde(default, skip_serializing_if = "Settings::is_empty")]
    pub settings: Settings,
    /// More flags of all nodes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub flags: Vec<NodeFlag>,
    /// How applications reach it.
    #[serde(default, skip_serializing_if = "Access::is_empty")]
    pub access: Access,
    /// The etcd program of all nodes without their own; `None` for our own node.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub binary: Option<Binary>,
    /// In the order of their names.
    pub nodes: Vec<NodeSpec>,
}

impl ClusterSpec {
    /// Plans a cluster of `count` nodes with ports from `base_port` on. `nonce` makes the cluster
    /// token unique.
    pub fn new(name: &str, count: usize, base_port: u16, nonce: u64, ephemeral: bool) -> Self {
        let mut spec = Self {
            format: FORMAT,
            name: name.to_owned(),
            engine: Engine::Builtin,
            token: Self::token(name, nonce),
            ephemeral,
            base_port,
            settings: Settings::default(),
            flags: Vec::new(),
            access: Access::default(),
            binary: None,
            nodes: Vec::new(),
        };
        spec.nodes = (1..=count).map(|number| spec.plan_node(number)).collect();
        spec.set_initial_cluster();
        spec
    }

    /// A cluster token.
    pub fn token(name: &str, nonce: u64) -> String {
        format!("{name}-{nonce:016x}")
    }

    /// The same plan with another engine, for a cluster that was never started.
    pub fn run_by(mut self, engine: Engine, binary: Option<Binary>) -> Self {
        self.engine = engine;
        self.binary = binary;
        for node in &mut self.nodes {
            node.peer_host = peer_host(engine);
        }
        self.set_initial_cluster();
        self
    }

    /// The etcd program of a node; `None` for our own node.
    pub fn binary_of<'a>(&'a self, node: &'a NodeSpec) -> Option<&'a Binary> {
        node.binary.as_ref().or(self.binary.as_ref())
    }

    /// Why a node could not join the other members, if its version is older than all of theirs. The
    /// cluster version is the oldest version of all members and never goes down, so once the last
    /// member of an old version has left, no member of that version can join.
    pub fn too_old_to_join(&self, node: &NodeSpec) -> Option<String> {
        let minor = |binary: &Binary| (binary.version.major, binary.version.minor);
        let own = self.binary_of(node)?;
        let others = self.nodes.iter().filter(|other| other.name != node.name);
        let oldest =
            others.filter_map(|other| self.binary_of(other)).min_by_key(|it| it.version)?;
        (minor(own) < minor(oldest)).then(|| {
            format!(
                "{name} runs etcd {own}, and every other node {oldest} or later: without it the \
                 cluster version rises to {major}.{minor}, and an older member cannot join. \
                 Upgrade it first: {down}, then {up}",
                name = node.name,
                own = own.version,
                oldest = oldest.version,
                major = oldest.version.major,
                minor = oldest.version.minor,
                down = advice::down(&self.name),
                up = advice::up_with(&self.name, &node.name, &oldest.path.to_string_lossy()),
            )
        })
    }

    /// A warning about versions of etcd that are later than the tested ones.
    pub fn remark_on_versions(&self) -> Option<String> {
        let versions = self.nodes.iter().filter_map(|node| self.binary_of(node));
        let latest = versions.map(|binary| binary.version).max()?;
        latest.is_untried().then(|| {
            format!(
                "etcd {latest} is later than the versions that this launcher was tested with: \
                 flags and messages may have changed"
            )
        })
    }

    fn set_initial_cluster(&mut self) {
        let everyone = self.initial_cluster();
        for node in &mut self.nodes {
            node.initial_cluster.clone_from(&everyone);
        }
    }

    /// Checks the value of `--nodes`.
    pub fn check_count(count: usize) -> Result<(), PlaygroundError> {
        if (1..=NODES_MAX).contains(&count) {
            return Ok(());
        }
        Err(PlaygroundError::Usage(format!(
            "--nodes {count} is out of range: a cluster has 1 to {NODES_MAX} nodes, usually 3 or 5"
        )))
    }

    /// `1 node`, `3 nodes`.
    pub fn count(nodes: usize) -> String {
        if nodes == 1 { "1 node".to_owned() } else { format!("{nodes} nodes") }
    }

    /// Checks the name of a cluster, which is also the name of its directory.
    pub fn check_name(name: &str) -> Result<(), PlaygroundError> {
        let good = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        let starts_well = name.as_bytes().first().is_some_and(|byte| *byte != b'-' && good(*byte));
        if starts_well && name.len() <= 40 && name.bytes().all(good) {
            return Ok(());
        }
        Err(PlaygroundError::Usage(format!(
            "{name:?} cannot name a cluster: use up to 40 lower-case letters, digits and dashes"
        )))
    }

    /// Plans one more node, with the lowest free number, that joins the existing cluster.
    pub fn plan_joining(&self) -> Result<NodeSpec, PlaygroundError> {
        let is_free = |number: &usize| self.node(&format!("n{number}")).is_none();
        let number = (1..=NODES_MAX).find(is_free).ok_or_else(|| {
            PlaygroundError::Refused(format!("a cluster has at most {NODES_MAX} nodes"))
        })?;
        let mut node = self.plan_node(number);
        node.initial_cluster_state = InitialClusterState::Existing;
        Ok(node)
    }

    /// Adds a node to the plan.
    pub fn enroll(&mut self, node: NodeSpec) {
        self.nodes.push(node);
        self.nodes.sort_by(|left, right| left.name.cmp(&right.name));
    }

    /// Lets a node join the existing cluster at its next start.
    pub fn rejoin(&mut self, name: &str, everyone: String) {
        if let Some(node) = self.nodes.iter_mut().find(|node| node.name == name) {
            node.initial_cluster = everyone;
            node.initial_cluster_state = InitialClusterState::Existing;
            node.token = None;
        }
    }

    /// Gives a node its own cluster token for its next start.
    pub fn start_with_own_token(&mut self, name: &str, state: InitialClusterState, token: &str) {
        let everyone = self.initial_cluster();
        if let Some(node) = self.nodes.iter_mut().find(|node| node.name == name) {
            node.initial_cluster = everyone;
            node.initial_cluster_state = state;
            node.token = Some(token.to_owned());
        }
    }

    /// Lets all nodes bootstrap a new cluster.
    pub fn bootstrap_again(&mut self, token: String) {
        self.token = token;
        self.set_initial_cluster();
        for node in &mut self.nodes {
            node.initial_cluster_state = InitialClusterState::New;
            node.token = None;
        }
    }

    /// The URLs of all nodes for applications.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(|node| self.access.url(node)).collect()
    }

    /// The node with this name.
    pub fn node(&self, name: &str) -> Option<&NodeSpec> {
        self.nodes.iter().find(|node| node.name == name)
    }

    /// Reads a plan.
    pub fn load(path: &Path) -> Result<Self, PlaygroundError> {
        let text = ownership::read_to_string(path)?;
        let damaged = |why: String| PlaygroundError::Damaged { path: path.to_owned(), why };
        let unreadable = |error: toml::de::Error| damaged(error.message().into());
        // The format is checked first, because a later one may have other fields.
        let PlanFormat { format } = toml::from_str(&text).map_err(unreadable)?;
        LaterFormat::check(path, format, FORMAT)?;
        if format != FORMAT {
            return Err(damaged(format!("format {format} is not supported")));
        }
        toml::from_str(&text).map_err(unreadable)
    }

    /// Writes the plan atomically.
    pub fn save(&self, path: &Path) -> Result<(), PlaygroundError> {
        let text = toml::to_string(self).map_err(|error| PlaygroundError::Damaged {
            path: path.to_owned(),
            why: error.to_string(),
        })?;
        crate::dirs::write_atomically(path, text.as_bytes())
    }

    fn plan_node(&self, number: usize) -> NodeSpec {
        // `number` is at most NODES_MAX, so this neither truncates nor overflows.
        let offset = (number as u16 - 1) * PORTS_PER_NODE;
        let client_port = self.base_port.saturating_add(offset);
        NodeSpec {
            name: format!("n{number}"),
            client_port,
            peer_port: client_port.saturating_add(1),
            peer_host: peer_host(self.engine),
            initial_cluster: String::new(),
            initial_cluster_state: InitialClusterState::New,
            token: None,
            binary: None,
        }
    }

    /// The value of `--initial-cluster` with all nodes.
    pub fn initial_cluster(&self) -> String {
        let pair = |node: &NodeSpec| format!("{}={}", node.name, node.peer_url());
        self.nodes.iter().map(pair).collect::<Vec<_>>().join(",")
    }
}

/// Go uses no proxy for loopback addresses; see [`crate::engine::command`].
fn peer_host(engine: Engine) -> String {
    match engine {
        Engine::Builtin => loopback(),
        Engine::Etcd => "0.0.0.0".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> ClusterSpec {
        ClusterSpec::new("default", 3, 23790, 7, false)
    }

    #[test]
    fn a_plan_survives_the_disk() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.toml");
        three().save(&path).unwrap();
        assert_eq!(ClusterSpec::load(&path).unwrap(), three());
    }

    #[test]
    fn a_damaged_plan_is_refused_with_its_path() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("cluster.toml");
        for text in ["", "format = 1", "x ="] {
            std::fs::write(&path, text).unwrap();
            let error = ClusterSpec::load(&path).unwrap_err().to_string();
            assert!(error.contains("cluster.toml") && error.contains("damaged"), "{error}");
        }
        let newer = toml::to_string(&three()).unwrap().replace("format = 1", "format = 2");
        std::fs::write(&path, newer).unwrap();
        assert!(ClusterSpec::load(&path).unwrap_err().to_string().contains("format 2"));
    }

    #[test]
    fn founders_know_each_other_and_joiners_know_the_cluster_they_join() {
        let mut spec = three();
        let founders =
            "n1=http://127.0.0.1:23791,n2=http://127.0.0.1:23801,n3=http://127.0.0.1:23811";
        assert!(spec.nodes.iter().all(|node| node.initial_cluster == founders));
        let fourth = spec.plan_joining().unwrap();
        assert_eq!((fourth.name.as_str(), fourth.client_port), ("n4", 23820));
        spec.enroll(fourth);
        spec.rejoin("n4", spec.initial_cluster());
        let expected = format!("{founders},n4=http://127.0.0.1:23821");
        assert_eq!(spec.node("n4").unwrap().initial_cluster, expected);
        assert_eq!(spec.node("n4").unwrap().initial_cluster_state, InitialClusterState::Existing);
        // The flags of the initial members do not change.
        assert_eq!(spec.node("n1").unwrap().initial_cluster, founders);
    }

    #[test]
    fn a_freed_number_is_used_again_with_its_own_ports() {
        let mut spec = three();
        spec.nodes.remove(1);
        let node = spec.plan_joining().unwrap();
        assert_eq!((node.name.as_str(), node.client_port, node.peer_port), ("n2", 23800, 23801));
        let mut full = ClusterSpec::new("x", NODES_MAX, 23790, 7, false);
        assert!(full.plan_joining().is_err());
        full.nodes.pop();
        assert_eq!(full.plan_joining().unwrap().name, "n9");
    }

    #[test]
    fn the_last_node_of_an_old_version_could_never_come_back() {
        let etcd = |version: &str| Binary {
            path: format!("/opt/{version}/etcd").into(),
            version: version.parse().unwrap(),
            sha256: String::new(),
        };
        let new = Some(etcd("3.5.1"));
        let mut spec = ClusterSpec::new("x", 3, 23790, 7, false).run_by(Engine::Etcd, new);
        spec.nodes[2].binary = Some(etcd("3.4.23"));
        assert_eq!(spec.too_old_to_join(&spec.nodes[0]), None, "there is a 3.4 to agree on");
        let why = spec.too_old_to_join(&spec.nodes[2]).unwrap();
        assert!(why.contains("rises to 3.5") && why.contains("--node-bin n3=/opt/3.5.1"), "{why}");
        spec.nodes[1].binary = Some(etcd("3.4.23"));
        assert_eq!(spec.too_old_to_join(&spec.nodes[2]), None, "another one of 3.4 stays");
        spec.nodes[2].binary = Some(etcd("3.5.0"));
        spec.nodes[1].binary = None;
        assert_eq!(spec.too_old_to_join(&spec.nodes[2]), None, "patches do not matter");
        assert_eq!(ClusterSpec::new("x", 3, 23790, 7, false).too_old_to_join(&spec.nodes[2]), None);
    }

    #[test]
    fn counts_and_names_are_checked() {
        for count in [0, 10, usize::MAX] {
            assert!(ClusterSpec::check_count(count).unwrap_err().is_usage());
        }
        assert!(ClusterSpec::check_count(9).is_ok());
        for name in ["", "-a", "../x", "A", "a b", "a/b", "ä", &"x".repeat(41)] {
            assert!(ClusterSpec::check_name(name).unwrap_err().is_usage(), "{name:?}");
        }
        assert!(ClusterSpec::check_name("my-cluster-2").is_ok());
    }
}
