//! The state of all nodes of a cluster, as a pure state machine.
//!
//! [`Nodes::order`] takes orders of users and [`Nodes::step`] events of processes; both return
//! effects that the supervisor carries out. Time is an argument. [`Nodes::view`] derives roles and
//! health from the latest status reports.
//!
//! Invariants:
//! - A node has at most one process. Every start raises the node's *epoch*, and events carry the
//!   epoch of their process, so that late events of an older process are ignored.
//! - A node that has ended stays down until it is started by order. Users want to see the effect of
//!   a failure, so only the autopilot orders restarts by itself.
//! - Several nodes are stopped or restarted one at a time, the leader last. A leader that is stopped
//!   tries to transfer leadership, which takes seconds if its peers are ending, too.

use protocol::EventKind;
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use crate::exit_reason::ExitReason;
use crate::probe::{QuorumRead, Report};

mod messages;
mod observe;
#[cfg(test)]
mod tests;
mod turns;

pub use messages::{Identity, NodeEffect, NodeEvent, Order, Signal};
use protocol::NodeState;
use turns::Turn;

/// Time from SIGTERM to SIGKILL.
pub const STOP_GRACE: Duration = Duration::from_secs(10);
/// How long a rolling restart waits for a node to become ready before it continues.
pub const READY_GRACE: Duration = Duration::from_secs(30);
/// Number of unanswered probes after which the last report is outdated.
const MISSES_MAX: u8 = 2;
/// Number of rounds without an answer to a linearizable read after which a node counts as cut off.
/// They take two seconds; on a busy machine a read can take one. Rounds are counted instead of time,
/// because time also passes while the computer is suspended.
pub const SILENT_ROUNDS: u8 = 4;

#[derive(Debug)]
struct Node {
    client_url: String,
    peer_url: String,
    log_path: String,
    state: NodeState,
    /// Number of starts.
    epoch: u64,
    pid: Option<u32>,
    since: Duration,
    /// Whether this process has served under a leader.
    ready: bool,
    killed: bool,
    why: Option<String>,
    member_id: Option<u64>,
    report: Option<Report>,
    misses: u8,
    /// Consecutive rounds without an answered linearizable read.
    silent_rounds: u8,
    /// Whether the last answered read was refused for lack of permission.
    refused: bool,
}

impl Node {
    fn is_fresh(&self) -> bool {
        self.state.is_live() && self.report.is_some() && self.misses < MISSES_MAX
    }

    /// Whether it answers, but has lost contact with the quorum.
    fn is_cut_off(&self) -> bool {
        self.is_fresh() && self.silent_rounds >= SILENT_ROUNDS
    }

    /// Whether it counts as a serving voter. `led` says whether a leader is known.
    fn takes_part(&self, led: bool) -> bool {
        let names_one = self.report.as_ref().is_some_and(|report| report.leader != 0);
        self.is_fresh() && (!led || names_one && !self.is_cut_off())
    }

    /// Whether its last report had this member id.
    fn reports_as(&self, member: u64) -> bool {
        self.report.as_ref().is_some_and(|report| report.member_id == member)
    }
}

/// The state of every node of a cluster.
#[derive(Debug, Default)]
pub struct Nodes {
    cluster: String,
    nodes: BTreeMap<String, Node>,
    turns: VecDeque<Turn>,
    /// Set when the cluster is going down: no node is started then.
    closing: bool,
    last_leader: Option<(u64, String)>,
}

impl Nodes {
    /// A cluster without nodes.
    pub fn of(cluster: &str) -> Self {
        Self { cluster: cluster.to_owned(), ..Self::default() }
    }

    /// Adds a node that has no process.
    pub fn enroll(&mut self, identity: Identity) {
        let node = Node {
            client_url: identity.client_url,
            peer_url: identity.peer_url,
            log_path: identity.log_path,
            state: NodeState::Stopped,
            epoch: 0,
            pid: None,
            since: Duration::ZERO,
            ready: false,
            killed: false,
            why: None,
            member_id: identity.member_id,
            report: None,
            misses: 0,
            silent_rounds: 0,
            refused: false,
        };
        self.nodes.insert(identity.name, node);
    }

    /// Removes a node. Returns false if it still has a process.
    pub fn forget(&mut self, name: &str) -> bool {
        if self.is_live(name) {
            return false;
        }
        self.nodes.remove(name).is_some()
    }

    /// Whether the node has a process.
    pub fn is_live(&self, name: &str) -> bool {
        self.nodes.get(name).is_some_and(|node| node.state.is_live())
    }

    /// The state of a node and the reason for it.
    pub fn state(&self, name: &str) -> Option<(NodeState, Option<&str>)> {
        self.nodes.get(name).map(|node| (node.state, node.why.as_deref()))
    }

    /// The names of all nodes, sorted.
    pub fn names(&self) -> Vec<String> {
        self.nodes.keys().cloned().collect()
    }

    /// Applies an order to nodes. The error says why it does not fit one of them.
    pub fn order(
        &mut self,
        order: Order,
        names: &[String],
        now: Duration,
    ) -> Result<Vec<NodeEffect>, String> {
        for name in names {
            self.admit(order, name)?;
        }
        let mut effects = Vec::new();
        match order {
            Order::Start => {
                for name in names {
                    if !self.is_live(name) {
                        self.spawn(name, now, &mut effects);
                    }
                }
            }
            Order::Stop | Order::Restart => {
                self.queue(names, order == Order::Restart);
                self.take_turns(now, &mut effects);
            }
            Order::Kill => {
                for name in names {
                    self.kill(name, &mut effects);
                }
            }
            Order::Pause | Order::Resume => {
                for name in names {
                    self.freeze(name, order == Order::Pause, &mut effects);
                }
            }
        }
        Ok(effects)
    }

    /// Ends every node for good.
    pub fn close(&mut self, at_once: bool, now: Duration) -> Vec<NodeEffect> {
        self.closing = true;
        self.turns.clear();
        let mut effects = Vec::new();
        let live: Vec<String> =
            self.names().into_iter().filter(|name| self.is_live(name)).collect();
        if at_once {
            for name in &live {
                self.set_state(name, NodeState::Stopping);
                effects.push(signal(name, Signal::Kill));
            }
        } else {
            self.queue(&live, false);
            self.take_turns(now, &mut effects);
        }
        effects
    }

    /// Whether all nodes have ended after [`Nodes::close`].
    pub fn is_closed(&self) -> bool {
        self.closing && self.nodes.values().all(|node| !node.state.is_live())
    }

    /// Takes an event of the process that `name` had in `epoch`.
    pub fn step(
        &mut self,
        name: &str,
        epoch: u64,
        event: NodeEvent,
        now: Duration,
    ) -> Vec<NodeEffect> {
        let mut effects = Vec::new();
        let Some(node) = self.nodes.get_mut(name) else { return effects };
        // A late event of an older process.
        if node.epoch != epoch {
            return effects;
        }
        match event {
            NodeEvent::Spawned { pid } => {
                node.pid = Some(pid);
                effects.push(note(name, format!("started, pid {pid}")));
            }
            NodeEvent::SpawnFailed { why } => {
                effects.push(failure(name, format!("could not be started: {why}")));
                node.state = NodeState::Exited;
                node.why = Some(why);
            }
            NodeEvent::Exited(diagnosis) => self.on_exit(name, diagnosis, now, &mut effects),
            NodeEvent::Probed(report) => self.on_probe(name, report, &mut effects),
            NodeEvent::QuorumReadDone(touch) => self.on_touch(name, touch, &mut effects),
            NodeEvent::TimerFired => self.on_timer(name, now, &mut effects),
        }
        self.take_turns(now, &mut effects);
        self.note_leader(&mut effects);
        effects
    }

    fn admit(&self, order: Order, name: &str) -> Result<(), String> {
        let Some(node) = self.nodes.get(name) else {
            return Err(format!("there is no node {name}"));
        };
        let state = node.state;
        let fits = match order {
            Order::Start if self.closing => return Err("the cluster is going down".to_owned()),
            Order::Start if state == NodeState::Stopping => {
                return Err(format!("{name} is still stopping: try again in a moment"));
            }
            // Starting a running node or stopping one that is down changes nothing.
            Order::Start | Order::Stop | Order::Restart => true,
            Order::Kill => state.is_live(),
            Order::Pause => matches!(state, NodeState::Starting | NodeState::Running),
            Order::Resume => state == NodeState::Paused,
        };
        if fits {
            return Ok(());
        }
        Err(match order {
            Order::Resume => format!("{name} is not paused but {}", state.as_str()),
            _ if state == NodeState::Paused => format!("{name} is already paused"),
            _ => {
                let start = advice::start(name, &self.cluster);
                format!("{name} is not running ({}): {start} first", state.as_str())
            }
        })
    }

    fn spawn(&mut self, name: &str, now: Duration, effects: &mut Vec<NodeEffect>) {
        let Some(node) = self.nodes.get_mut(name) else { return };
        node.epoch += 1;
        node.state = NodeState::Starting;
        node.since = now;
        node.pid = None;
        node.ready = false;
        node.killed = false;
        node.why = None;
        node.report = None;
        node.misses = 0;
        node.silent_rounds = 0;
        node.refused = false;
        effects.push(NodeEffect::Spawn { node: name.to_owned(), epoch: node.epoch });
    }

    fn kill(&mut self, name: &str, effects: &mut Vec<NodeEffect>) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.killed = true;
            effects.push(failure(name, "killed on request (SIGKILL)"));
            effects.push(signal(name, Signal::Kill));
        }
    }

    fn freeze(&mut self, name: &str, frozen: bool, effects: &mut Vec<NodeEffect>) {
        let Some(node) = self.nodes.get_mut(name) else { return };
        if frozen {
            node.state = NodeState::Paused;
            node.misses = MISSES_MAX;
            effects.push(signal(name, Signal::Stop));
            effects.push(note(name, "paused (SIGSTOP)"));
        } else {
            node.state = if node.ready { NodeState::Running } else { NodeState::Starting };
            effects.push(signal(name, Signal::Continue));
            effects.push(note(name, "resumed"));
        }
        self.note_leader(effects);
    }

    fn set_state(&mut self, name: &str, state: NodeState) {
        if let Some(node) = self.nodes.get_mut(name) {
            node.state = state;
        }
    }

    fn on_exit(
        &mut self,
        name: &str,
        diagnosis: ExitReason,
        now: Duration,
        effects: &mut Vec<NodeEffect>,
    ) {
        let Some(node) = self.nodes.get_mut(name) else { return };
        let asked = node.state == NodeState::Stopping;
        node.pid = None;
        node.report = None;
        node.since = now;
        if asked {
            effects.push(note(name, "stopped"));
        }
        if asked && !diagnosis.removed {
            node.state = NodeState::Stopped;
        } else {
            node.state = if diagnosis.removed { NodeState::Removed } else { NodeState::Exited };
            // A kill was noted when it was ordered.
            if !node.killed && !asked {
                effects.push(failure(name, format!("exited: {}", diagnosis.why)));
            }
            node.why = Some(diagnosis.why);
        }
    }

    fn on_probe(&mut self, name: &str, report: Option<Box<Report>>, effects: &mut Vec<NodeEffect>) {
        let Some(node) = self.nodes.get_mut(name) else { return };
        // An answer from before the node was paused may arrive late.
        if matches!(node.state, NodeState::Paused) || !node.state.is_live() {
            return;
        }
        let Some(report) = report else {
            node.misses = node.misses.saturating_add(1);
            return;
        };
        node.misses = 0;
        node.member_id = Some(report.member_id);
        let found_leader = node.report.as_ref().is_none_or(|it| it.leader != report.leader);
        if found_leader && report.leader != 0 {
            // Failed reads from before this leader do not count.
            node.silent_rounds = 0;
        }
        if node.state == NodeState::Starting && report.leader != 0 {
            node.state = NodeState::Running;
            node.ready = true;
            effects.push(note(name, "ready to serve"));
        }
        node.report = Some(*report);
    }

    /// A round of linearizable reads has ended.
    fn on_touch(&mut self, name: &str, touch: QuorumRead, effects: &mut Vec<NodeEffect>) {
        let yes = touch != QuorumRead::Silent;
        let led = self.leader_name().is_some();
        let Some(node) = self.nodes.get_mut(name) else { return };
        let before = node.is_cut_off();
        if yes {
            node.refused = touch == QuorumRead::Refused;
        }
        if yes && node.state == NodeState::Running {
            // It serves, even if its status is late on a busy machine.
            node.misses = 0;
        }
        // Only counted while it should serve: not before it is ready and not while it is paused.
        let silent = !yes && node.state == NodeState::Running;
        node.silent_rounds = if silent { node.silent_rounds.saturating_add(1) } else { 0 };
        match (before, node.is_cut_off()) {
            (false, true) if led => {
                effects.push(note(name, "has lost contact with the quorum"));
            }
            (true, false) if yes => effects.push(note(name, "is in contact with the quorum again")),
            _ => {}
        }
    }

    /// The time limit of a stop or restart has passed.
    fn on_timer(&mut self, name: &str, now: Duration, effects: &mut Vec<NodeEffect>) {
        let Some(node) = self.nodes.get(name) else { return };
        if node.state == NodeState::Stopping {
            let text = format!("did not stop within {} s, killed", STOP_GRACE.as_secs());
            effects.push(failure(name, text));
            effects.push(signal(name, Signal::Kill));
        } else {
            self.give_up_turn(name, now);
        }
    }
}

fn signal(name: &str, signal: Signal) -> NodeEffect {
    NodeEffect::Signal { node: name.to_owned(), signal }
}

fn note(name: &str, text: impl Into<String>) -> NodeEffect {
    NodeEffect::Note { node: Some(name.to_owned()), text: text.into(), kind: EventKind::Plain }
}

fn failure(name: &str, text: impl Into<String>) -> NodeEffect {
    NodeEffect::Note { node: Some(name.to_owned()), text: text.into(), kind: EventKind::Failure }
}
