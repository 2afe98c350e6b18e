//! Clusters of real processes.
//!
//! A [`Cluster`] owns its nodes, their ports and their directories. The directories are on a disk,
//! because a crash test on tmpfs proves little. Nodes keep their identity when they are restarted.
//! If a test fails, the last lines of all logs are printed.

use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;
use std::fs::File;
use std::io::{Read as _, Write as _};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::time::Duration;

use super::client::Client;
use super::eventually;
use super::polls;
use super::ports::{self, Port};
use super::process::await_end;
use super::tools::Engine;

/// One member: a directory, two ports, and its process while it runs.
pub struct Node {
    pub name: String,
    pub directory: PathBuf,
    client_port: Port,
    peer_port: Port,
    /// Additional environment variables and flags of this node.
    pub environment: Vec<(String, String)>,
    pub flags: Vec<String>,
    /// Another release of the engine, from its next start on.
    pub program: Option<PathBuf>,
    /// The host in its advertised peer URL.
    host: &'static str,
    /// The port in its advertised peer URL, if it differs from the port it listens on.
    advertised_port: Option<u16>,
    /// `https` if members generate certificates for each other.
    scheme: &'static str,
    /// The value of `--initial-cluster` at its first start.
    initial_cluster: String,
    state: &'static str,
    /// It is etcd 3.5.1 and has no other member.
    is_lone_etcd35: bool,
    child: Option<Child>,
}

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

impl Node {
    fn new(name: String, root: &Path) -> Node {
        Node {
            directory: root.join(&name),
            name,
            client_port: ports::reserve(),
            peer_port: ports::reserve(),
            environment: Vec::new(),
            flags: Vec::new(),
            program: None,
            host: "127.0.0.1",
            advertised_port: None,
            scheme: "http",
            initial_cluster: String::new(),
            state: "new",
            is_lone_etcd35: false,
            child: None,
        }
    }

    pub fn client_url(&self) -> String {
        format!("http://127.0.0.1:{}", self.client_port.number)
    }

    pub fn peer_url(&self) -> String {
        format!("{}://127.0.0.1:{}", self.scheme, self.peer_port.number)
    }

    fn advertised_url(&self) -> String {
        let port = self.advertised_port.unwrap_or(self.peer_port());
        format!("{}://{}:{port}", self.scheme, self.host)
    }

    /// Other members reach it at this port of a proxy.
    pub fn advertise_peer_port(&mut self, port: u16) {
        self.advertised_port = Some(port);
    }

    /// It speaks TLS with other members, with a generated certificate.
    pub fn encrypt_peers(&mut self) {
        self.scheme = "https";
        self.flags.push("--peer-auto-tls".to_owned());
    }

    pub fn peer_port(&self) -> u16 {
        self.peer_port.number
    }

    /// It reaches other members through this proxy. etcd uses no proxy for loopback addresses, so
    /// all nodes must then be reached at another address.
    pub fn go_through(&mut self, engine: Engine, proxy: &str) {
        if engine == Engine::Ours {
            self.flags.push(format!("--peer-proxy={proxy}"));
            return;
        }
        self.host = "0.0.0.0";
        self.environment.push(("HTTP_PROXY".to_owned(), proxy.to_owned()));
        self.environment.push(("HTTPS_PROXY".to_owned(), proxy.to_owned()));
        self.environment.push(("NO_PROXY".to_owned(), String::new()));
    }

    pub fn pid(&self) -> u32 {
        self.child.as_ref().expect("the node runs").id()
    }

    pub fn is_running(&self) -> bool {
        self.child.is_some()
    }

    /// Sets `--initial-cluster` from the next start on.
    pub fn tell_another_cluster(&mut self, initial_cluster: &str) {
        self.initial_cluster = initial_cluster.into();
    }

    fn log_path(&self) -> PathBuf {
        self.directory.with_extension("log")
    }

    /// Its log so far.
    pub fn log(&self) -> String {
        let bytes = std::fs::read(self.log_path()).unwrap_or_default();
        String::from_utf8_lossy(&bytes).into_owned()
    }

    /// Status and body of an HTTP request to it.
    pub fn http(&self, path: &str) -> Result<(u16, String), String> {
        http_get(self.client_port.number, path)
    }

    /// The number of its watchers, from its metrics.
    pub fn watchers(&self) -> Result<usize, String> {
        let (_, page) = self.http("/metrics")?;
        let count = page
            .lines()
            .find_map(|line| line.strip_prefix("etcd_debugging_mvcc_watcher_total ")?.parse().ok());
        count.ok_or_else(|| "no count of watchers".to_owned())
    }

    /// Kills the process with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            if self.is_lone_etcd35 {
                self.save_acknowledged_writes();
            }
            child.kill().expect("kill -9");
            child.wait().expect("the end of a killed node");
        }
    }

    /// Two bugs of etcd 3.5.1 lose a write that it has acknowledged just before SIGKILL.
    fn save_acknowledged_writes(&self) {
        let client = Client::new(&self.client_url());
        // Alone, it answers before it writes its log (etcd issue 14370). A linearizable read waits
        // for that write, even if it is then refused for lack of a user.
        let _ = client.get("any", false);
        // It may store the index of an entry without the entry's keys (etcd issue 13766). A hash
        // commits the database, but is refused while authentication is on.
        let _ = client.hash();
    }

    /// Sends SIGTERM and waits until the process has ended.
    pub fn stop(&mut self) -> ExitStatus {
        self.signal(Signal::SIGTERM);
        self.wait_exit()
    }

    /// Pauses the process with SIGSTOP.
    pub fn pause(&self) {
        self.signal(Signal::SIGSTOP);
        // Other threads still run until one of them has handled the signal.
        let pid = Pid::from_raw(i32::try_from(self.pid()).expect("a pid"));
        let status = waitpid(pid, Some(WaitPidFlag::WUNTRACED));
        assert_eq!(status, Ok(WaitStatus::Stopped(pid, Signal::SIGSTOP)));
    }

    /// Resumes the process.
    pub fn resume(&self) {
        self.signal(Signal::SIGCONT);
    }

    pub fn signal(&self, signal: Signal) {
        let pid = Pid::from_raw(i32::try_from(self.pid()).expect("a pid"));
        nix::sys::signal::kill(pid, signal).expect("its own child");
    }

    /// Waits until the process ends by itself.
    pub fn wait_exit(&mut self) -> ExitStatus {
        await_end(&mut self.child)
    }

    /// Waits until it logs that it serves clients.
    pub fn wait_healthy(&mut self) {
        let log = self.log_path();
        let Node { child, client_port, name, .. } = self;
        eventually("a healthy node", || {
            let child = child.as_mut().expect("the node runs");
            if let Some(status) = child.try_wait().map_err(|error| error.to_string())? {
                panic!("{name} ended with {status}:\n{}", tail(&log));
            }
            match http_get(client_port.number, "/health")? {
                (200, body) if body.contains("\"true\"") => Ok(()),
                (status, body) => Err(format!("/health of {name} said {status} {body}")),
            }
        });
    }
}

impl Cluster {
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
        let mut nodes: Vec<Node> =
            (1..=count).map(|number| Node::new(format!("n{number}"), root.path())).collect();
        nodes[0].is_lone_etcd35 = engine == Engine::Etcd35 && count == 1;
        let token = format!("token-{}", nodes[0].peer_port.number);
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
        let other = node.program.as_ref().map(|program| self.engine.node_of(program));
        let mut command = other.unwrap_or_else(|| self.engine.node());
        command
            .envs(self.environment.iter().map(|(name, value)| (name, value)))
            .envs(node.environment.iter().map(|(name, value)| (name, value)))
            .arg(format!("--name={}", node.name))
            .arg("--data-dir")
            .arg(&node.directory)
            .arg(format!("--listen-client-urls={}", node.client_url()))
            .arg(format!("--advertise-client-urls={}", node.client_url()))
            .arg(format!("--listen-peer-urls={}", node.peer_url()))
            .arg(format!("--initial-advertise-peer-urls={}", node.advertised_url()))
            .arg(format!("--initial-cluster={}", node.initial_cluster))
            .arg(format!("--initial-cluster-state={}", node.state))
            .arg(format!("--initial-cluster-token={}", self.token))
            .arg("--logger=zap")
            .args(&self.flags)
            .args(&node.flags)
            .stdin(Stdio::null());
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
        self.spawn_as(index, self.command(index));
    }

    /// Like [`Cluster::spawn`], with a command that executes [`Cluster::command`].
    pub fn spawn_as(&mut self, index: usize, mut command: Command) {
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.nodes[index].log_path())
            .expect("a log file");
        let child = command
            .stdout(log.try_clone().expect("a second handle"))
            .stderr(log)
            .spawn()
            .expect("a node process");
        self.nodes[index].child = Some(child);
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
        self.nodes.push(Node::new(format!("n{number}"), self.root.path()));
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
        Client::new(&self.nodes[index].client_url())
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

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in &mut self.nodes {
            if let Some(mut child) = node.child.take() {
                // The process may have ended already.
                let _ = child.kill();
                let _ = child.wait();
            }
            if std::thread::panicking() {
                eprintln!("--- log of {} ({})\n{}", node.name, self.engine, tail(&node.log_path()));
            }
        }
        // After all processes have ended, because this may panic.
        for node in &self.nodes {
            polls::check(&node.name, &node.log());
        }
    }
}

/// The last lines of a log.
fn tail(path: &Path) -> String {
    let bytes = std::fs::read(path).unwrap_or_default();
    let text = String::from_utf8_lossy(&bytes);
    let lines: Vec<&str> = text.lines().collect();
    lines[lines.len().saturating_sub(20)..].join("\n")
}

/// One HTTP/1.1 GET request.
pub fn http_get(port: u16, path: &str) -> Result<(u16, String), String> {
    let text = |error: std::io::Error| error.to_string();
    let mut stream = TcpStream::connect(("127.0.0.1", port)).map_err(text)?;
    let limit = Some(Duration::from_secs(20));
    stream.set_read_timeout(limit).map_err(text)?;
    stream.set_write_timeout(limit).map_err(text)?;
    write!(stream, "GET {path} HTTP/1.1\r\nHost: 127.0.0.1:{port}\r\nConnection: close\r\n\r\n")
        .map_err(text)?;
    let mut answer = String::new();
    stream.read_to_string(&mut answer).map_err(text)?;
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("no HTTP answer")?;
    let status = head.split(' ').nth(1).and_then(|code| code.parse().ok());
    let status = status.ok_or(format!("no status in {head:?}"))?;
    match head.to_ascii_lowercase().contains("transfer-encoding: chunked") {
        true => Ok((status, joined_chunks(body).ok_or("a chunk is cut off")?)),
        false => Ok((status, body.to_string())),
    }
}

/// Decodes a chunked body.
fn joined_chunks(mut rest: &str) -> Option<String> {
    let mut body = String::new();
    loop {
        let (size, after) = rest.split_once("\r\n")?;
        let size = usize::from_str_radix(size.trim(), 16).ok()?;
        if size == 0 {
            return Some(body);
        }
        body.push_str(after.get(..size)?);
        rest = after.get(size..)?.strip_prefix("\r\n")?;
    }
}
