//! The simulated cluster: virtual time, a queue of events, a network, and the members.
//!
//! One seed gives one history. Nothing here reads a clock or an external random number. raft draws
//! its election timeouts from the thread's random number generator, so they are replaced at every
//! tick.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use proto::peer::{self, frame};

use super::PlantedBug;
use super::checker::{Checked, Checker};
use super::damage::LogCopy;
use super::lease_checker::{LeaseChecker, RenewalRequest};
use super::leases::Holder;
use super::network::identity;
use super::node::{Node, Running};
use super::random::{Random, mix};
use super::settings::Settings;
use super::snapshots::Transfer;
use super::watches::Watches;
use crate::consensus::inputs::Input;
use crate::state::membership::{Member, Members};
use crate::util::{planted, simulated};

/// Virtual time between two ticks of a member.
pub const TICK: u64 = 10;
/// More events than any history has, unless the cluster is in an endless loop.
const EVENTS_MAX: u64 = 500_000;

/// A message between members.
#[derive(Clone)]
pub enum Packet {
    Raft(peer::RaftMessage),
    Frame(frame::Kind),
    Snapshot(Rc<Transfer>),
}

/// An event at a moment of virtual time.
pub enum Event {
    Tick { node: u64, incarnation: u64 },
    Wake { node: u64, incarnation: u64 },
    Deliver { from: u64, to: u64, packet: Packet },
    Synced { node: u64, incarnation: u64 },
    Apply { node: u64, incarnation: u64 },
    WriteSnapshot { node: u64, incarnation: u64 },
    WriteBackup { node: u64, incarnation: u64 },
    RoomOnDisk(u64),
    RestoreLog { node: u64, copy: LogCopy },
    SnapshotReported { node: u64, incarnation: u64, member: u64, ok: bool },
    ReadTimeout { node: u64, incarnation: u64, id: u64 },
    AskAgain { node: u64, incarnation: u64, id: u64 },
    Start(u64),
    Kill { node: u64, incarnation: u64 },
    ProcessEnded { node: u64, incarnation: u64, member: u64 },
    ReplaceLeader { node: u64, incarnation: u64 },
    Transfer { node: u64, incarnation: u64, target: u64 },
    Leave(u64),
    Renew { node: u64, request: RenewalRequest },
    Clients,
    Nemesis,
}

impl Event {
    /// The member, its incarnation, and a number for the kind of event.
    fn subject(&self) -> (u64, u64, u64) {
        match self {
            Self::Tick { node, incarnation } => (*node, *incarnation, 1),
            Self::Wake { node, incarnation } => (*node, *incarnation, 2),
            Self::Deliver { to, .. } => (*to, 0, 3),
            Self::Synced { node, incarnation } => (*node, *incarnation, 4),
            Self::Apply { node, incarnation } => (*node, *incarnation, 6),
            Self::WriteSnapshot { node, incarnation } => (*node, *incarnation, 7),
            Self::WriteBackup { node, incarnation } => (*node, *incarnation, 19),
            Self::RoomOnDisk(_) => (0, 0, 20),
            Self::RestoreLog { node, .. } => (*node, 0, 21),
            Self::SnapshotReported { node, incarnation, .. } => (*node, *incarnation, 8),
            Self::ReadTimeout { node, incarnation, .. } => (*node, *incarnation, 9),
            Self::AskAgain { node, incarnation, .. } => (*node, *incarnation, 10),
            Self::Kill { node, incarnation } => (*node, *incarnation, 5),
            Self::ProcessEnded { node, incarnation, .. } => (*node, *incarnation, 15),
            Self::ReplaceLeader { node, incarnation } => (*node, *incarnation, 16),
            Self::Transfer { node, incarnation, .. } => (*node, *incarnation, 18),
            Self::Start(node) => (*node, 0, 11),
            Self::Leave(node) => (*node, 0, 12),
            Self::Renew { node, .. } => (*node, 0, 17),
            Self::Clients => (0, 0, 13),
            Self::Nemesis => (0, 0, 14),
        }
    }
}

/// Probabilities of network faults, in thousandths.
#[derive(Clone, Copy, Default)]
pub struct NetworkFaults {
    pub loss: u64,
    pub duplicated: u64,
    pub delayed: u64,
}

/// How often things have happened, to show that they were tested.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Processes that have ended at a file operation.
    pub failures: u64,
    pub installs: u64,
    pub repairs: u64,
    pub backups: u64,
    pub catch_ups: u64,
    pub throttled: u64,
    /// Histories that end without a quorum, because the data of a voter was destroyed.
    pub destroyed: u64,
}

/// The state of the whole simulation; see the module's documentation.
pub struct SimulatedCluster {
    pub settings: Settings,
    pub now: u64,
    events: BTreeMap<(u64, u64), Event>,
    sequence: u64,
    handled_events: u64,
    pub random: Random,
    pub nodes: BTreeMap<u64, Node>,
    /// Blocked links: (sender, receiver).
    pub blocked: BTreeSet<(u64, u64)>,
    pub network_faults: NetworkFaults,
    pub checker: Checker,
    pub lease_checker: LeaseChecker,
    pub holders: [Holder; 3],
    pub watches: Watches,
    /// A member that stays down until the faults are healed.
    pub absent: Option<u64>,
    /// The member whose snapshots or log were damaged.
    pub damaged: Option<u64>,
    /// The same member if it never runs again. The operator removes it.
    pub lost: Option<u64>,
    /// What a slow network adds to the transfer of a snapshot.
    pub transfer_time: u64,
    pub counts: Counts,
    /// Raft messages that were sent earlier, for replays.
    pub past: Vec<(u64, u64, Packet)>,
    pub healed: bool,
    pub writes: u64,
    /// The operator removes no further member before this time.
    pub next_removal: u64,
    pub trace: u64,
}

fn initial_member(id: u64) -> Member {
    let directory_id = identity(id).directory_id.to_vec();
    Member { id, peer_urls: vec![format!("http://{id}:1")], directory_id, ..Member::default() }
}

impl SimulatedCluster {
    /// A cluster that is about to start for the first time.
    pub fn new(settings: Settings) -> Self {
        planted::plant(match settings.bug {
            Some(PlantedBug::InProduction(bug)) => Some(bug),
            _ => None,
        });
        let ids: Vec<u64> = (1..=settings.initial_members).collect();
        let members = Members::new(1, ids.iter().map(|id| initial_member(*id)));
        simulated::begin();
        let frequent = NetworkFaults { loss: 30, duplicated: 100, delayed: 200 };
        let mut cluster = Self {
            network_faults: if settings.rapid_faults { frequent } else { NetworkFaults::default() },
            random: Random::new(settings.seed),
            settings,
            now: 0,
            events: BTreeMap::new(),
            sequence: 0,
            handled_events: 0,
            nodes: BTreeMap::new(),
            blocked: BTreeSet::new(),
            checker: Checker::default(),
            lease_checker: LeaseChecker::default(),
            holders: Default::default(),
            watches: Watches::default(),
            absent: None,
            damaged: None,
            lost: None,
            transfer_time: 0,
            counts: Counts::default(),
            past: Vec::new(),
            healed: false,
            writes: 0,
            next_removal: 0,
            trace: 0,
        };
        for id in ids {
            cluster.nodes.insert(id, Node::new(id, members.clone()));
            cluster.after(0, Event::Start(id));
        }
        cluster.after(5, Event::Clients);
        cluster.after(20 * TICK, Event::Nemesis);
        cluster
    }

    /// Schedules an event.
    pub fn after(&mut self, delay: u64, event: Event) {
        self.sequence += 1;
        self.events.insert((self.now + delay, self.sequence), event);
    }

    /// Processes all events up to `end`.
    pub fn run_until(&mut self, end: u64) -> Checked {
        while let Some(next) = self.events.first_entry() {
            let (time, _) = *next.key();
            if time > end {
                break;
            }
            let event = next.remove();
            self.now = time;
            self.handled_events += 1;
            if self.handled_events > EVENTS_MAX {
                return Err(format!(
                    "more than {EVENTS_MAX} events: the cluster is in an endless loop"
                ));
            }
            let (node, incarnation, kind) = event.subject();
            self.trace = mix(self.trace ^ time ^ (node << 32) ^ (kind << 48));
            if let Some(member) = self.nodes.get(&node) {
                if incarnation != 0 && (incarnation != member.incarnation || !member.runs()) {
                    continue;
                }
                if member.paused_until > self.now && !matches!(event, Event::Start(_)) {
                    let wait = member.paused_until - self.now + self.random.between(0, 3);
                    self.after(wait, event);
                    continue;
                }
            }
            self.handle_event(event)?;
            self.end_if_failed(node)?;
        }
        self.now = end;
        Ok(())
    }

    fn handle_event(&mut self, event: Event) -> Checked {
        match event {
            Event::Tick { node, incarnation } => {
                self.after(TICK, Event::Tick { node, incarnation });
                self.running(node).tick_due = true;
                self.wake(node, 0);
                self.reconnect_sometimes(node);
                if self.running(node).ticks.is_multiple_of(5) {
                    self.expire_leases(node);
                }
                self.check_gap(node)?;
                return self.work_in_background(node);
            }
            Event::Wake { node, .. } => return self.run_raft(node),
            Event::Deliver { from, to, packet } => return self.deliver(from, to, packet),
            Event::Synced { node, .. } => return self.synced(node),
            Event::Apply { node, .. } => return self.apply(node),
            Event::WriteSnapshot { node, .. } => return self.write_snapshot(node),
            Event::WriteBackup { node, .. } => return self.write_backup(node),
            Event::RoomOnDisk(node) => self.make_room(node),
            Event::RestoreLog { node, copy } => return self.restore_log(node, copy),
            Event::SnapshotReported { node, member, ok, .. } => {
                self.input(node, Input::SnapshotSent { member, ok });
            }
            Event::ReadTimeout { node, id, .. } | Event::AskAgain { node, id, .. } => {
                if self.running(node).gate.is_open(id) {
                    self.ask(node);
                }
            }
            Event::Kill { node, .. } => self.kill(node),
            Event::ProcessEnded { node, member, .. } => {
                self.input(node, Input::ProcessEnded(member));
            }
            Event::ReplaceLeader { node, .. } => self.input(node, Input::ReplaceLeader),
            Event::Transfer { node, target, .. } => self.input(node, Input::Transfer(target)),
            Event::Start(node) => return self.start(node),
            Event::Leave(node) => {
                self.kill(node);
                self.member(node).removed = true;
            }
            Event::Renew { node, request } => return self.renew(node, request),
            Event::Clients => return self.clients(),
            Event::Nemesis => self.inject_fault(),
        }
        Ok(())
    }

    /// A member that exists.
    pub fn member(&mut self, node: u64) -> &mut Node {
        self.nodes.get_mut(&node).expect("events name members that exist")
    }

    /// The process of a running member.
    pub fn running(&mut self, node: u64) -> &mut Running {
        self.member(node).run.as_mut().expect("events of a process that does not run are void")
    }

    /// Sends an input to a member's raft thread.
    pub fn input(&mut self, node: u64, input: Input) {
        if self.member(node).runs() {
            self.running(node).inbox.push_back(input);
            self.wake(node, 1);
        }
    }

    pub fn wake(&mut self, node: u64, within: u64) {
        let incarnation = self.member(node).incarnation;
        if !std::mem::replace(&mut self.running(node).wakes, true) {
            let delay = self.random.between(0, within + 1);
            self.after(delay, Event::Wake { node, incarnation });
        }
    }
}

impl Drop for SimulatedCluster {
    /// The next test may run on the same thread.
    fn drop(&mut self) {
        planted::plant(None);
        simulated::end();
    }
}
