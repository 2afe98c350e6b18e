//! Carries out the effects of [`crate::nodes`]: processes, signals, timers and events.

use std::{
    cmp::Reverse,
    collections::VecDeque,
    path::Path,
    time::{Duration, Instant},
};

use client::Wire;
use tokio::sync::mpsc;

use super::{Deadline, Input, Process, Supervisor, state};
use crate::{
    engine,
    exit_reason::{self, Exit},
    logs,
    nodes::{NodeEffect, NodeEvent, Signal},
    ports,
    probe::{self, QuorumRead},
    process::{self, Launch, ProcessIdentity},
    spec::Engine,
};

/// Interval between probes of a node that was just started and knows no leader yet: users wait for it.
const PROBE_AT_START: Duration = Duration::from_millis(25);
/// How long a node counts as just started.
const START: Duration = Duration::from_secs(2);
/// Interval between probes of a node that knows no leader yet.
const PROBE_SOON: Duration = Duration::from_millis(150);
/// Interval between probes of other nodes.
const PROBE_CALM: Duration = Duration::from_millis(500);
/// Interval between linearizable reads.
const TOUCH_ROUND: Duration = Duration::from_millis(500);
/// Log lines that are searched for the reason why a process ended. Go prints long stack traces after
/// it.
const LAST_LINES: usize = 300;

impl Supervisor {
    /// Carries out effects, and those that follow from them.
    pub(super) async fn execute(&mut self, effects: Vec<NodeEffect>) {
        let mut queue = VecDeque::from(effects);
        while let Some(effect) = queue.pop_front() {
            match effect {
                NodeEffect::Note { node, text, kind } => self.events.record(kind, node, text),
                NodeEffect::Timer { node, epoch, at } => {
                    self.due.push(Reverse((at, Deadline::Node(node, epoch))));
                }
                NodeEffect::Signal { node, signal } => {
                    self.signal(&node, signal);
                    self.clients.iter().for_each(|it| it.set_paused(&node, signal == Signal::Stop));
                }
                NodeEffect::Spawn { node, epoch } => {
                    let event = match self.spawn(&node, epoch).await {
                        Ok(pid) => NodeEvent::Spawned { pid },
                        Err(why) => {
                            self.clients.iter().for_each(|it| it.close(&node));
                            NodeEvent::SpawnFailed { why }
                        }
                    };
                    queue.extend(self.nodes.step(&node, epoch, event, self.now()));
                    self.save_state();
                }
            }
        }
    }

    pub(super) fn signal(&mut self, node: &str, signal: Signal) {
        // The child has not been waited for, so its pid cannot have been reused.
        if let Some(process) = self.processes.get_mut(node) {
            process.killed |= signal == Signal::Kill;
            process::signal_child(&process.child, signal);
        }
    }

    async fn spawn(&mut self, node: &str, epoch: u64) -> Result<u32, String> {
        self.begin_without_faults(node)?;
        let proxy = self.open_proxy(node);
        let spec = self.spec.node(node).ok_or_else(|| format!("{node} is not in the plan"))?;
        for port in [spec.client_port, spec.peer_port] {
            if let Some(why) = ports::busy(port) {
                return Err(why);
            }
        }
        let command =
            engine::command::command(&self.spec, spec, &self.dirs, std::process::id(), proxy);
        let directory = self.dirs.node(node);
        record_argv(&directory, &command.shown);
        let log = self.dirs.log(node);
        let log_start = logs::size(&log);
        let url = spec.client_url();
        if let Some(clients) = &self.clients {
            clients.open(node, &self.spec.access.url(spec), &url).map_err(|it| it.to_string())?;
        }
        let program = match self.spec.engine {
            Engine::Builtin => self.programs.node.clone(),
            Engine::Etcd => self.programs.guard.clone(),
        };
        let launch = Launch {
            program: program.clone(),
            argv: command.argv,
            environment: command.environment,
            directory,
            log,
        };
        let child = self
            .spawner
            .spawn(launch)
            .await
            .map_err(|error| format!("cannot run {}: {error}", program.display()))?;
        let pid = child.id();
        let channel = probe::channel(&url).map_err(|error| error.to_string())?;
        let channel = Wire::new(channel, self.session.clone());
        self.channels.insert(node.to_owned(), channel.clone());
        let prober =
            tokio::spawn(observe(node.to_owned(), epoch, url, channel, self.inbox.clone()));
        let identity = ProcessIdentity::of(pid);
        let process =
            Process { child, epoch, identity, log_start, prober, killed: false, recorded: None };
        self.processes.insert(node.to_owned(), process);
        Ok(pid)
    }

    /// Handles every process that has ended.
    pub(super) async fn reap(&mut self) {
        let mut ended: Vec<(String, Exit)> = Vec::new();
        for (node, process) in &mut self.processes {
            match process.child.try_wait() {
                Ok(Some(status)) => ended.push((node.clone(), process::exit(status))),
                Ok(None) => {}
                Err(error) => tracing::warn!(%node, %error, "a process cannot be waited for"),
            }
        }
        for (node, exit) in ended {
            let Some(process) = self.processes.remove(&node) else { continue };
            process.prober.abort();
            self.channels.remove(&node);
            self.clients.iter().for_each(|it| it.close(&node));
            let tail = logs::tail(&self.dirs.log(&node), process.log_start, LAST_LINES);
            let on_request = process.killed && exit == Exit::Signal(9);
            let replace = advice::replace(&node, &self.spec.name);
            let tail = tail.unwrap_or_default();
            let mut diagnosis = exit_reason::explain(exit, &tail, on_request, &replace);
            if let Some(why) = self.end_of_faults(&node, on_request) {
                diagnosis.why = why;
            }
            self.feed(&node, process.epoch, NodeEvent::Exited(diagnosis)).await;
        }
        self.save_state();
    }

    /// Records the member id of a node when it is first reported. The identity of the process is read
    /// again, because a wrapper script may have replaced itself with the node.
    pub(super) fn refresh_identity(&mut self, node: &str) {
        let Some(member_id) = self.nodes.member_id(node) else { return };
        let Some(process) = self.processes.get_mut(node) else { return };
        if process.recorded != Some(member_id) {
            process.recorded = Some(member_id);
            process.identity = ProcessIdentity::of(process.child.id());
            self.save_state();
        }
    }

    pub(super) fn save_state(&self) {
        let nodes = self.nodes.names().into_iter().map(|name| {
            let node = state::NodeRecord {
                process: self.processes.get(&name).and_then(|process| process.identity.clone()),
                member_id: self.nodes.member_id(&name).map(|id| format!("{id:x}")),
            };
            (name, node)
        });
        state::save(&self.dirs.state(), nodes.collect());
    }

    pub(super) fn rotate_logs(&self) {
        for name in self.nodes.names() {
            if let Err(error) = logs::rotate(&self.dirs.log(&name), logs::SIZE_MAX) {
                tracing::warn!(node = %name, %error, "a log cannot be rotated");
            }
        }
        self.events.rotate();
    }
}

/// Records the command line of a node, for users who want to start it by hand.
fn record_argv(directory: &Path, argv: &[String]) {
    let written = serde_json::to_vec_pretty(argv)
        .map_err(std::io::Error::from)
        .and_then(|json| std::fs::write(directory.join("argv.json"), json));
    if let Err(error) = written {
        tracing::warn!(%error, "the command line of a node was not recorded");
    }
}

/// Watches a node with probes and linearizable reads. They are independent, because a read that waits
/// for a leader must not delay the probes.
async fn observe(node: String, epoch: u64, url: String, channel: Wire, inbox: mpsc::Sender<Input>) {
    let touch = touch_always(node.clone(), epoch, channel.clone(), inbox.clone());
    tokio::join!(probe_always(node, epoch, url, channel, inbox), touch);
}

/// Starts a linearizable read at every interval, without waiting for earlier ones. This distinguishes a
/// slow node from one that is cut off. The time limit of a read bounds their number.
async fn touch_always(node: String, epoch: u64, channel: Wire, inbox: mpsc::Sender<Input>) {
    let mut reads = tokio::task::JoinSet::new();
    let mut pace = tokio::time::interval(TOUCH_ROUND);
    pace.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        pace.tick().await;
        let (mut touch, mut latency) = (QuorumRead::Silent, None);
        while let Some(read) = reads.try_join_next() {
            // The latest answer counts.
            if let Ok((read, took)) = read
                && read != QuorumRead::Silent
            {
                (touch, latency) = (read, Some(took));
            }
        }
        if inbox.send(Input::QuorumReadDone(node.clone(), epoch, touch, latency)).await.is_err() {
            return;
        }
        let channel = channel.clone();
        reads.spawn(async move {
            let began = Instant::now();
            (probe::quorum_read(channel).await, began.elapsed())
        });
    }
}

async fn probe_always(
    node: String,
    epoch: u64,
    url: String,
    channel: Wire,
    inbox: mpsc::Sender<Input>,
) {
    let started = Instant::now();
    loop {
        let report = probe::probe(&channel, &url).await;
        let calm = report.as_ref().is_some_and(|report| report.leader != 0);
        let input = Input::Probed(node.clone(), epoch, report.map(Box::new));
        if inbox.send(input).await.is_err() {
            return;
        }
        let soon = if started.elapsed() < START { PROBE_AT_START } else { PROBE_SOON };
        tokio::time::sleep(if calm { PROBE_CALM } else { soon }).await;
    }
}
