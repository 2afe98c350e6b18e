//! Clusters of real processes.
//!
//! A [`Cluster`] owns its nodes, their ports and their directories. The directories are on a disk,
//! because a crash test on tmpfs proves little. Nodes keep their identity when they are restarted.

use std::process::Command;

use super::client::Client;
use super::eventually;
use super::node::Node;
use super::tools::Engine;

/// Some members of one engine.
pub struct Cluster {
    pub engine: Engine,
    pub nodes: Vec<Node>,
    /// Environment variables of every node.
    pub environment: Vec<(String, String)>,
    flags: Vec<String>,
    token: String,
    root: tempfile::TempDir,
}

impl Cluster {
    /// Short timeouts, with which a single etcd starts a second sooner. Several members keep the
    /// defaults, because a busy machine would cause elections.
    pub const QUICK: [&str; 2] = ["--heartbeat-interval=20", "--election-timeout=200"];

    /// Starts `count` nodes and waits until all are healthy.
    pub fn start(engine: Engine, count: usize, flags: &[&str]) -> Cluster {
        let mut cluster = Cluster::prepare(engine, count, flags);
        for index in 0..count {
            cluster.spawn(index);
        }
        for node in &mut cluster.nodes {
            node.wait_healthy();
        }
        // A health check is a linearizable read: after it, a node knows the names of later ones.
        cluster.nodes[..count - 1].iter_mut().for_each(Node::wait_healthy);
        cluster
    }

    /// Directories and ports of `count` initial members that do not run yet.
    pub fn prepare(engine: Engine, count: usize, flags: &[&str]) -> Cluster {
        let root = tempfile::Builder::new()
            .prefix("cluster-")
            .tempdir_in(env!("CARGO_TARGET_TMPDIR"))
            .expect("a directory for the cluster");
        let mut nodes: Vec<Node> = (1..=count)
            .map(|number| Node::new(engine, root.path(), &format!("n{number}")))
            .collect();
        nodes[0].is_lone_etcd35 = engine == Engine::Etcd35 && count == 1;
        let token = format!("token-{}", nodes[0].peer_port());
        let flags = flags.iter().map(|flag| flag.to_string()).collect();
        let mut cluster = Cluster { engine, nodes, environment: Vec::new(), flags, token, root };
        cluster.introduce();
        cluster
    }

    /// Gives every initial member the whole `--initial-cluster`.
    pub fn introduce(&mut self) {
        let pair = |node: &Node| format!("{}={}", node.name, node.advertised_url());
        let initial: Vec<String> = self.nodes.iter().map(pair).collect();
        for node in &mut self.nodes {
            node.initial_cluster = initial.join(",");
        }
    }

    /// The command that runs node `index`.
    pub fn command(&self, index: usize) -> Command {
        let node = &self.nodes[index];
        let initial = [
            format!("--initial-cluster={}", node.initial_cluster),
            format!("--initial-cluster-state={}", node.state),
            format!("--initial-cluster-token={}", self.token),
        ];
        let flags: Vec<&str> = initial.iter().chain(&self.flags).map(String::as_str).collect();
        let mut command = node.command_with_urls(&flags);
        command.envs(self.environment.clone()).envs(node.environment.clone());
        command
    }

    /// The flags that name a member in `snapshot restore`.
    pub fn restore_flags(&self, index: usize) -> Vec<String> {
        let node = &self.nodes[index];
        vec![
            format!("--name={}", node.name),
            format!("--data-dir={}", node.directory.display()),
            format!("--initial-cluster={}", node.initial_cluster),
            format!("--initial-advertise-peer-urls={}", node.peer_url()),
            format!("--initial-cluster-token={}", self.token),
        ]
    }

    /// Starts the process of node `index` without waiting for it.
    pub fn spawn(&mut self, index: usize) {
        let command = self.command(index);
        self.nodes[index].spawn_as(command);
    }

    /// Starts node `index` again and waits until it is healthy.
    pub fn restart(&mut self, index: usize) {
        self.spawn(index);
        self.nodes[index].wait_healthy();
    }

    /// A new node that is to join. It must be added to the member list before it starts.
    pub fn add_node(&mut self) -> usize {
        let number = self.nodes.len() + 1;
        self.nodes[0].is_lone_etcd35 = false;
        self.nodes.push(Node::new(self.engine, self.root.path(), &format!("n{number}")));
        number - 1
    }

    /// Starts a node of [`Cluster::add_node`] with the current members as `--initial-cluster`.
    pub fn join(&mut self, index: usize, members: &[(String, String)]) {
        let list: Vec<String> = members.iter().map(|(name, url)| format!("{name}={url}")).collect();
        self.nodes[index].initial_cluster = list.join(",");
        self.nodes[index].state = "existing";
        self.spawn(index);
    }

    /// Client URLs of all nodes, also of those that do not run.
    pub fn endpoints(&self) -> Vec<String> {
        self.nodes.iter().map(Node::client_url).collect()
    }

    pub fn client(&self, index: usize) -> Client {
        self.nodes[index].client()
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.nodes.len()).filter(|index| self.nodes[*index].is_running()).collect()
    }

    /// Waits until the members have decided on the cluster version. etcd is healthy before that, and
    /// the decision takes an index of the v2 store.
    pub fn wait_for_version(&self) {
        for node in &self.nodes {
            eventually("the cluster version", || match node.http("/version")?.1 {
                page if page.contains("not_decided") || page.contains("\"3.0.0\"") => Err(page),
                _ => Ok(()),
            });
        }
    }

    /// Waits until every running node has applied all that is committed.
    pub fn catch_up(&self) {
        self.running().into_iter().for_each(|index| self.client(index).catch_up());
    }

    /// The running leader, once the other running nodes follow it.
    pub fn leader(&self) -> usize {
        let running = self.running();
        eventually("one leader all agree on", || {
            let mut leaders = Vec::new();
            let mut own = Vec::new();
            for index in &running {
                let (member, leader) = self.client(*index).leader()?;
                own.push(member);
                leaders.push(leader);
            }
            let leader = leaders[0];
            if leader == 0 || leaders.iter().any(|other| *other != leader) {
                return Err(format!("leaders seen: {leaders:x?}"));
            }
            let place = own.iter().position(|member| *member == leader);
            place.map(|place| running[place]).ok_or("the leader does not run".into())
        })
    }

    /// The first running node that is not the leader.
    pub fn follower(&self) -> usize {
        let leader = self.leader();
        self.running().into_iter().find(|index| *index != leader).expect("a follower")
    }
}
