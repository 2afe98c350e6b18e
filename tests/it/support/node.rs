//! One process of a server, with any command line. [`super::cluster`] makes clusters of them.
//!
//! # Invariant
//! Dropping a [`Node`] ends its process. If the test has failed, the end of its log is printed.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus};

use nix::sys::signal::Signal;
use nix::sys::wait::{WaitPidFlag, WaitStatus, waitpid};
use nix::unistd::Pid;

use super::client::Client;
use super::ports::{self, Port};
use super::tools::Engine;
use super::{eventually, http, polls};

/// One member: a directory, two ports, and its process while it runs.
pub struct Node {
    engine: Engine,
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
    pub(super) initial_cluster: String,
    pub(super) state: &'static str,
    /// It is etcd 3.5.1 and has no other member.
    pub(super) is_lone_etcd35: bool,
    child: Option<Child>,
    /// The length of its log before the last start.
    earlier_log: usize,
}

impl Node {
    pub fn new(engine: Engine, root: &Path, name: &str) -> Node {
        Node {
            engine,
            directory: root.join(name),
            name: name.into(),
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
            earlier_log: 0,
        }
    }

    /// Adds flags, which are kept for later starts.
    pub fn with(mut self, flags: &[String]) -> Node {
        self.flags.extend_from_slice(flags);
        self
    }

    pub fn with_variable(mut self, name: &str, value: impl Into<String>) -> Node {
        self.environment.push((name.into(), value.into()));
        self
    }

    /// Flags for a cluster of one member with these client URLs.
    pub fn alone(self, client_urls: &str) -> Node {
        let cluster = format!("--initial-cluster={}={}", self.name, self.peer_url());
        let urls = self.url_flags(client_urls);
        self.with(&urls).with(&[cluster])
    }

    fn url_flags(&self, client_urls: &str) -> [String; 4] {
        [
            format!("--listen-client-urls={client_urls}"),
            format!("--advertise-client-urls={client_urls}"),
            format!("--listen-peer-urls={}", self.peer_url()),
            format!("--initial-advertise-peer-urls={}", self.advertised_url()),
        ]
    }

    /// The program with the node's variables, and without flags.
    pub fn bare_command(&self) -> Command {
        let other = self.program.as_ref().map(|program| self.engine.node_of(program));
        let mut command = other.unwrap_or_else(|| self.engine.node());
        command.envs(self.environment.clone());
        command
    }

    fn named_command(&self) -> Command {
        let mut command = self.bare_command();
        command
            .arg(format!("--name={}", self.name))
            .arg("--data-dir")
            .arg(&self.directory)
            .arg("--logger=zap");
        command
    }

    /// The command with its own flags. The working directory is the one for Unix sockets without a path.
    pub fn command(&self) -> Command {
        let mut command = self.named_command();
        command.args(&self.flags).current_dir(self.directory.parent().unwrap());
        command
    }

    /// The command with its URLs, these flags and its own. A later flag overrides an earlier one.
    pub fn command_with_urls(&self, flags: &[&str]) -> Command {
        let mut command = self.named_command();
        command.args(self.url_flags(&self.client_url())).args(flags).args(&self.flags);
        command
    }

    /// Starts [`Node::command_with_urls`] without waiting for it.
    pub fn start(&mut self, flags: &[&str]) {
        self.spawn_as(self.command_with_urls(flags));
    }

    /// Starts [`Node::command`] without waiting for it.
    pub fn spawn(&mut self) {
        self.spawn_as(self.command());
    }

    pub fn spawn_as(&mut self, mut command: Command) {
        self.earlier_log = self.log().len();
        let log = File::options().create(true).append(true).open(self.log_path()).unwrap();
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.child = Some(command.spawn().expect("a node process"));
    }

    /// Kills it if it runs, starts [`Node::command`], and waits until it is ready.
    pub fn restart(&mut self) {
        self.kill();
        self.spawn();
        self.wait_ready();
    }

    pub fn started(mut self) -> Node {
        self.restart();
        self
    }

    pub fn client_port(&self) -> u16 {
        self.client_port.number
    }

    pub fn client_url_with(&self, scheme: &str) -> String {
        format!("{scheme}://127.0.0.1:{}", self.client_port())
    }

    pub fn peer_url_with(&self, scheme: &str) -> String {
        format!("{scheme}://127.0.0.1:{}", self.peer_port())
    }

    pub fn client_url(&self) -> String {
        self.client_url_with("http")
    }

    pub fn peer_url(&self) -> String {
        self.peer_url_with(self.scheme)
    }

    pub(super) fn advertised_url(&self) -> String {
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
        http::request(self.client_port(), "GET", path, "")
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
        let client = self.client();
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

    /// Waits until its log contains this text.
    pub fn wait_log(&self, text: &str) {
        eventually("a line in the log", || match self.log().contains(text) {
            true => Ok(()),
            false => Err(format!("{text:?} is not in the log of {}", self.name)),
        });
    }

    pub fn client(&self) -> Client {
        Client::new(&self.client_url())
    }

    /// Starts it with these flags, and asserts that it fails with this reason in its log.
    #[track_caller]
    pub fn refuses(&mut self, flags: &[&str], reason: &str) {
        self.start(flags);
        let status = self.wait_exit();
        assert_eq!(status.code(), Some(1), "{}", self.log());
        assert!(self.log().contains(reason), "{reason:?} is not in\n{}", self.log());
    }

    /// Waits until the process ends by itself.
    pub fn wait_exit(&mut self) -> ExitStatus {
        let status = eventually("the end of a node", || self.exit().ok_or("still running".into()));
        self.child = None;
        status
    }

    fn exit(&mut self) -> Option<ExitStatus> {
        self.child.as_mut().expect("the node runs").try_wait().unwrap()
    }

    pub fn wait_healthy(&mut self) {
        eventually("a healthy node", || {
            assert_eq!(self.exit(), None, "{} has ended", self.name);
            match self.http("/health")? {
                (200, body) if body.contains("\"true\"") => Ok(()),
                (status, body) => Err(format!("/health of {} said {status} {body}", self.name)),
            }
        });
    }

    /// Waits until it logs that it serves clients. That needs no plain listener.
    pub fn wait_ready(&mut self) {
        eventually("a node that is ready", || {
            assert_eq!(self.exit(), None, "{} has ended", self.name);
            let log = self.log().split_off(self.earlier_log);
            if log.contains("ready to serve client requests") { Ok(()) } else { Err(log) }
        });
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            // The process may have ended already.
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            let log = self.log();
            let lines: Vec<&str> = log.lines().collect();
            let end = lines[lines.len().saturating_sub(20)..].join("\n");
            eprintln!("--- log of {} ({})\n{end}", self.name, self.engine);
        }
        polls::check(&self.name, &self.log());
    }
}
