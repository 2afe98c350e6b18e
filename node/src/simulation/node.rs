//! One simulated member: the memory of its process, with the production [`Router`], log and store.
//!
//! Models the threads of a real member. Inputs collect while the raft thread sleeps, and are
//! processed as one batch. The thread of the write-ahead log syncs all waiting records at once. The
//! apply thread lags behind, stops at a configuration change until raft has answered, and replies
//! to this member's clients. Reads share one ReadIndex request at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use proto::command::MemberChange;
use raft::eraftpb::{ConfState, Entry, SnapshotMetadata};

use super::PlantedBug;
use super::backups::Backup;
use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster, TICK};
use super::leases::{self, Renewing};
use super::log_thread::LogQueue;
use super::machine::Machine;
use super::watches::MemberHub;
use crate::bootstrap::Bootstrapped;
use crate::consensus::core::RaftCore;
use crate::consensus::inputs::Input;
use crate::consensus::log_keeper::LogKeeper;
use crate::consensus::proposals::Proposal;
use crate::consensus::read_gate::ReadGate;
use crate::consensus::router::Router;
use crate::context::lease_keeper::LeaseKeeper;
use crate::context::sweeper::Sweeper;
use crate::state::MetaRow;
use crate::state::apply::State;
use crate::state::membership::Members;
use crate::storage::snapshots::SnapshotJob;
use crate::storage::store::{Replacement, Store, StoreError};
use crate::util::sharded::Sharded;

/// A job for the apply thread.
pub enum Work {
    Entry(Entry),
    Install(SnapshotMetadata),
    Snapshot,
}

/// A configuration change that the apply thread has reached.
pub struct PendingChange {
    /// The member that proposed it, and the id of the proposal.
    pub origin: (u64, u64),
    /// `None` if it was refused.
    pub change: Option<MemberChange>,
    pub meta_rows: Vec<MetaRow>,
    /// Raft's answer.
    pub conf_state: crossbeam_channel::Receiver<Option<ConfState>>,
}

/// A linearizable read of a client.
#[derive(Clone)]
pub struct Read {
    pub key: Vec<u8>,
    /// The lowest index that the read must see.
    pub floor: u64,
    pub deadline: u64,
    /// Set if it reads no key, but confirms the leader for this renewal.
    pub renewing: Option<Renewing>,
}

/// A member and its disk; see the module's documentation.
pub struct Node {
    pub id: u64,
    /// Number of starts. Events of an earlier incarnation are ignored.
    pub incarnation: u64,
    pub machine: Machine,
    /// The member was removed from the cluster and has stopped.
    pub removed: bool,
    /// `None` while the process does not run.
    pub run: Option<Running>,
    pub paused_until: u64,
    pub slow_disk_until: u64,
    pub slow_apply_until: u64,
    /// The members that it was configured with, used until it has a state.
    pub contacts: Members,
}

/// The memory of a running process.
pub struct Running {
    pub router: Router,
    pub inbox: VecDeque<Input>,
    pub wakes: bool,
    pub ticks: u64,
    pub tick_due: bool,
    pub keeper: LogKeeper,
    pub log: LogQueue,
    pub store: Store,
    pub state: State,
    /// An error ends the process after this event.
    pub has_failed: bool,
    pub work: VecDeque<Work>,
    pub applier_busy: bool,
    /// Set while the apply thread waits for raft's answer to a configuration change.
    pub at_change: Option<PendingChange>,
    pub snapshot_job: Option<SnapshotJob>,
    /// A snapshot could not be made, so the next one waits.
    pub has_missed_snapshot: bool,
    pub snapshots_received: u64,
    pub installing: Option<(SnapshotMetadata, Replacement)>,
    /// For how many ticks the log has not continued the newest snapshot.
    pub gap_ticks: u64,
    pub backup: Option<Backup>,
    pub links: Members,
    /// The peers that it has accepted, and can answer even if `links` lacks them.
    pub introduced: BTreeSet<u64>,
    pub watch: MemberHub,
    pub leases: LeaseKeeper,
    /// Renewals that wait for entries to be applied.
    pub renewals: Vec<Renewing>,
    pub gate: ReadGate<Read>,
    /// Reads that have their read index and wait until it is applied.
    pub ready: Vec<(u64, Read)>,
    /// Time limits of the clients that wait for a proposal.
    pub clients: BTreeMap<u64, u64>,
    pub next_id: u64,
    /// Planted bug: pending proposals that are sent again too early.
    pub remembered: BTreeMap<u64, Proposal>,
    pub seen_term: u64,
    pub skip_next: bool,
}

impl Node {
    pub fn new(id: u64, contacts: Members) -> Self {
        Self {
            id,
            incarnation: 0,
            machine: Machine::new(),
            removed: false,
            run: None,
            paused_until: 0,
            slow_disk_until: 0,
            slow_apply_until: 0,
            contacts,
        }
    }

    /// Whether the process runs.
    pub fn runs(&self) -> bool {
        self.run.is_some()
    }
}

impl Running {
    /// What the task of compaction does, some time after the entry was applied.
    pub fn compact_index(&mut self) -> Result<(), StoreError> {
        let state = Sharded::new(std::mem::take(&mut self.state));
        let result = Sweeper::default().turn(&state, &self.store).compact(drop);
        self.state = state.into_inner();
        if matches!(result, Err(StoreError::Replaced)) { Ok(()) } else { result }
    }

    /// Whether a snapshot has replaced the log, or is about to, and is not installed.
    pub fn will_install(&mut self) -> bool {
        self.router.core().log().start() > self.state.applied.index
    }
}

impl SimulatedCluster {
    /// Starts the threads of a member that has opened its files.
    pub fn begin_process(&mut self, node: u64, booted: Bootstrapped) -> Checked {
        let Bootstrapped { wal, store, state, log, members, base, alone, .. } = booted;
        let (settings, index) = (self.settings.clone(), state.applied.index);
        // A start may apply entries that no member has reported as committed.
        let unseen = self.checker.last_committed().max(1) + 1;
        if unseen <= index {
            let entries = wal.read(unseen, u64::MAX).map_err(|error| error.to_string())?;
            let mut replayed = entries.iter().take_while(|entry| entry.index <= index);
            replayed.try_for_each(|entry| self.observe_commit(node, entry))?;
        }
        let config = settings.raft_config(node, index);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut core = RaftCore::new(&config, log, &logger).map_err(|error| error.to_string())?;
        if alone {
            core.campaign();
        } else {
            core.advance_election(config.election_tick - 1);
        }
        let router = Router::new(node, core, index, settings.proposal_ticks, settings.log_limits());
        let member = self.member(node);
        member.incarnation += 1;
        let (incarnation, first_id) = (member.incarnation, member.incarnation << 32);
        let first_read =
            if settings.has_bug(PlantedBug::SameReadIdsAfterRestart) { 0 } else { first_id };
        member.run = Some(Running {
            router,
            inbox: VecDeque::new(),
            wakes: false,
            ticks: 0,
            tick_due: false,
            introduced: BTreeSet::new(),
            watch: MemberHub::new(&state),
            leases: leases::new_keeper(),
            renewals: Vec::new(),
            keeper: LogKeeper::new(wal, store.clone(), &base, settings.log_sizes),
            log: LogQueue::default(),
            store,
            state,
            has_failed: false,
            work: VecDeque::new(),
            applier_busy: false,
            at_change: None,
            snapshot_job: None,
            has_missed_snapshot: false,
            snapshots_received: 0,
            installing: None,
            gap_ticks: 0,
            backup: None,
            links: members,
            gate: ReadGate::new(first_read),
            ready: Vec::new(),
            clients: BTreeMap::new(),
            next_id: first_id,
            remembered: BTreeMap::new(),
            seen_term: 0,
            skip_next: false,
        });
        let first = self.random.between(1, TICK + 1);
        self.after(first, Event::Tick { node, incarnation });
        self.wake(node, 0);
        self.start_new_members(node);
        self.compare_state(node)
    }
}
