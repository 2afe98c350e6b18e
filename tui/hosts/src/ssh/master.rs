//! The one connection to a host, which all tunnels and scripts share. It is opened again when needed.
//!
//! Invariant: while it is down, callers get ssh's last sentence and do not wait for each other.

use std::collections::HashMap;
use std::path::PathBuf;
use std::process::Stdio;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use futures::future::BoxFuture;
use parking_lot::Mutex;
use tokio::io::{AsyncBufReadExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::process::{Child, Command};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::{Destination, mux};
use crate::{Error, child};

const OPTIONS: [&str; 5] = [
    "ControlMaster=yes",
    "ControlPersist=no",
    "ClearAllForwardings=yes",
    "RemoteCommand=none",
    "LogLevel=INFO",
];
const RETRY_AFTER: Duration = Duration::from_secs(1);
const LOOK_EVERY: Duration = Duration::from_millis(20);

static MASTERS: LazyLock<Mutex<HashMap<Destination, Arc<Master>>>> = LazyLock::new(Mutex::default);

#[derive(Clone, Debug)]
enum State {
    /// With the reason and the time of the last failure.
    Down(Option<(Error, Instant)>),
    Opening(Option<Error>),
    Up,
}

#[derive(Debug)]
pub struct Master {
    pub destination: Destination,
    socket: PathBuf,
    state: watch::Sender<State>,
    /// ssh's last sentence, and why the server last refused a tunnel.
    said: Mutex<(String, String)>,
}

/// Why there is no tunnel.
pub enum NoTunnel {
    Route(Error),
    /// The server tried, and the address did not accept.
    Target(String),
}

impl Master {
    pub fn of(destination: &Destination) -> Result<Arc<Self>, Error> {
        let mut masters = MASTERS.lock();
        let socket = child::directory()?.join(masters.len().to_string());
        let new = || {
            let (destination, state) = (destination.clone(), watch::Sender::new(State::Down(None)));
            Arc::new(Self { destination, socket, state, said: Mutex::default() })
        };
        Ok(masters.entry(destination.clone()).or_insert_with(new).clone())
    }

    /// Whether it is up, at once if it has failed before. A new attempt then runs in the background.
    pub async fn check(self: &Arc<Self>) -> Result<(), Error> {
        self.begin();
        let state = self.state.borrow().clone();
        match state {
            State::Opening(Some(before)) => Err(before),
            _ => self.outcome().await,
        }
    }

    /// Opens it if necessary, and waits for that.
    pub fn open(self: &Arc<Self>) -> BoxFuture<'_, Result<(), Error>> {
        self.begin();
        Box::pin(self.outcome())
    }

    /// Opens it with the terminal, on which ssh may ask for a passphrase or about a host key.
    pub async fn open_asking(self: &Arc<Self>) -> Result<(), Error> {
        self.state.send_replace(State::Opening(None));
        tokio::spawn(self.clone().run(true));
        self.outcome().await
    }

    pub fn is_up(&self) -> bool {
        matches!(*self.state.borrow(), State::Up)
    }

    /// Opens it in the background, if necessary.
    pub fn begin(self: &Arc<Self>) {
        let is_due = self.state.send_if_modified(|state| {
            let before = match state {
                State::Down(None) => None,
                State::Down(Some((why, at))) if at.elapsed() >= RETRY_AFTER => Some(why.clone()),
                _ => return false,
            };
            *state = State::Opening(before);
            true
        });
        if is_due {
            tokio::spawn(self.clone().run(false));
        }
    }

    async fn outcome(&self) -> Result<(), Error> {
        let mut state = self.state.subscribe();
        let settled = state.wait_for(|state| !matches!(state, State::Opening(_))).await;
        match settled.as_deref() {
            Ok(State::Down(Some((why, _)))) => Err(why.clone()),
            _ => Ok(()),
        }
    }

    /// Runs ssh until it ends.
    async fn run(self: Arc<Self>, may_ask: bool) {
        let why = match self.open_via().await {
            Ok(via) => self.connect(via.as_deref(), may_ask).await,
            Err(why) => {
                // ssh may reach it without the host that has failed.
                let direct = self.connect(None, may_ask).await;
                if self.is_up() {
                    direct
                } else {
                    Error::Route(format!("the way to {} is down: {why}", self.destination))
                }
            }
        };
        // A socket that is left would be taken for the next connection.
        let _ = std::fs::remove_file(&self.socket);
        self.state.send_replace(State::Down(Some((why, Instant::now()))));
    }

    async fn open_via(&self) -> Result<Option<Arc<Self>>, Error> {
        let Some(host) = &self.destination.via else { return Ok(None) };
        let via = Self::of(&Destination::named(host))?;
        // It may have ended a moment ago.
        if via.is_up()
            && let Some(why) = Box::pin(via.trouble()).await
        {
            return Err(why);
        }
        via.open().await?;
        Ok(Some(via))
    }

    /// Returns why the connection has failed or ended.
    async fn connect(self: &Arc<Self>, via: Option<&Self>, may_ask: bool) -> Error {
        match self.spawn(via, may_ask).await {
            Ok((ssh, open_within)) => self.follow(ssh, open_within, may_ask).await,
            Err(error) => error,
        }
    }

    async fn spawn(&self, via: Option<&Self>, may_ask: bool) -> Result<(Child, Duration), Error> {
        let mut ssh = if may_ask { Command::new("ssh") } else { child::command("ssh")? };
        ssh.arg("-NT").arg("-S").arg(&self.socket).args(OPTIONS.map(|it| format!("-o{it}")));
        let (timeouts, open_within) =
            super::timeouts(&super::settings(&self.destination.host).await);
        ssh.args(timeouts);
        if !may_ask {
            // The ssh of a jump host does not inherit options, and would ask on the terminal.
            ssh.arg("-oBatchMode=yes").env("SSH_ASKPASS", "false");
            ssh.env("SSH_ASKPASS_REQUIRE", "force");
        }
        if let Some(via) = via {
            let socket = via.socket.display();
            ssh.arg(format!(
                "-oProxyCommand=ssh -F /dev/null -S {socket} -oProxyCommand=false -W '[%h]:%p' via"
            ));
        } else if self.destination.via.is_some() {
            // From here, the address may be that of another machine. Only its known key identifies the host.
            ssh.arg("-oStrictHostKeyChecking=yes");
        }
        ssh.args(self.destination.arguments()).kill_on_drop(false);
        let ssh = ssh.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::piped()).spawn();
        ssh.map(|ssh| (ssh, open_within)).map_err(|error| child::not_run("ssh", &error))
    }

    async fn follow(
        self: &Arc<Self>,
        mut ssh: Child,
        open_within: Duration,
        may_ask: bool,
    ) -> Error {
        let outside = ssh.id().filter(|_| may_ask);
        let _ = outside.map(|pid| child::set_outside(pid, true));
        self.said.lock().0.clear();
        let listening = ssh.stderr.take().map(|pipe| tokio::spawn(self.clone().listen(pipe)));
        let began = Instant::now();
        while matches!(ssh.try_wait(), Ok(None)) && !self.socket.exists() {
            if !may_ask && began.elapsed() > open_within {
                self.said.lock().0 = format!("no connection within {} s", open_within.as_secs());
                let _ = ssh.start_kill();
            }
            sleep(LOOK_EVERY).await;
        }
        if self.socket.exists() {
            self.state.send_replace(State::Up);
        }
        let _ = ssh.wait().await;
        let _ = outside.map(|pid| child::set_outside(pid, false));
        if let Some(listening) = listening {
            // The ssh of a jump host may keep the pipe open.
            let _ = timeout(5 * LOOK_EVERY, listening).await;
        }
        let said = self.said.lock().0.clone();
        let said = if said.is_empty() { "the connection was closed" } else { &said };
        Error::Route(format!("ssh {}: {}", self.destination, said.trim_start_matches("ssh: ")))
    }

    /// Keeps ssh's sentences. It has no other way to say why a tunnel was refused.
    async fn listen(self: Arc<Self>, pipe: tokio::process::ChildStderr) {
        let mut lines = BufReader::new(pipe).split(b'\n');
        while let Ok(Some(line)) = lines.next_segment().await {
            let line = text::printable(String::from_utf8_lossy(&line).trim());
            let mut said = self.said.lock();
            let is_up = self.is_up();
            match line.split_once("open failed: ") {
                Some((_, why)) if is_up => said.1 = why.to_owned(),
                Some((_, why)) => said.0 = why.to_owned(),
                // These follow the failure of a jump host, which has said more.
                None if line.contains("UNKNOWN") || line.starts_with("kex_exchange") => {}
                None if line.is_empty() || line == "stdio forwarding failed" => {}
                None => said.0 = line,
            }
        }
    }

    /// Why it is down, also if it has ended a moment ago.
    pub async fn trouble(self: &Arc<Self>) -> Option<Error> {
        if let Err(why) = self.check().await {
            return Some(why);
        }
        mux::greet(&self.socket).await.err()?;
        let mut state = self.state.subscribe();
        let _ = timeout(RETRY_AFTER, state.wait_for(|it| !matches!(it, State::Up))).await;
        self.check().await.err()
    }

    pub async fn tunnel(self: &Arc<Self>, host: &str, port: u16) -> Result<UnixStream, NoTunnel> {
        self.check().await.map_err(NoTunnel::Route)?;
        let route = |why: String| Error::Route(format!("ssh {}: {why}", self.destination));
        match mux::tunnel(&self.socket, host, port).await {
            Ok(Some(stream)) => Ok(stream),
            Ok(None) => {
                // The reason comes by another pipe.
                sleep(LOOK_EVERY).await;
                let why = self.said.lock().1.clone();
                Err(match why.strip_prefix("connect failed: ") {
                    Some(why) => {
                        NoTunnel::Target(format!("{why}, as seen from {}", self.destination))
                    }
                    None => NoTunnel::Route(route(format!(
                        "{why}; does its sshd have AllowTcpForwarding?"
                    ))),
                })
            }
            Err(error) => Err(NoTunnel::Route(
                self.trouble().await.unwrap_or_else(|| route(error.to_string())),
            )),
        }
    }

    /// The ssh that runs a command over this connection, and never opens one of its own.
    pub fn session(&self, command: &str) -> Result<Command, Error> {
        let mut ssh = child::command("ssh")?;
        ssh.args(["-F", "/dev/null", "-T", "-oProxyCommand=false", "-S"]).arg(&self.socket);
        ssh.args(["--", &self.destination.host, command]);
        Ok(ssh)
    }
}
