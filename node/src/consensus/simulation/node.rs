//! One simulated member: the production [`Router`] with a simulated disk, network, apply thread and
//! clients.
//!
//! Models the threads of a real member. Inputs collect while the raft thread sleeps, and are
//! processed as one batch. The thread of the write-ahead log syncs all waiting records at once. The
//! apply thread lags behind, stops at a configuration change until raft has answered, and replies
//! to this member's clients. Reads share one ReadIndex request at a time.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::rc::Rc;

use proto::command::MemberChange;
use raft::eraftpb::{ConfState, Entry, SnapshotMetadata};

use super::applied::{Applied, Saved};
use super::disk::Disk;
use super::leases::{self, Renewing};
use super::settings::Settings;
use super::watches::MemberHub;
use crate::bootstrap;
use crate::consensus::core::RaftCore;
use crate::consensus::inputs::Input;
use crate::consensus::proposals::Proposal;
use crate::consensus::read_gate::ReadGate;
use crate::consensus::router::Router;
use crate::context::lease_keeper::LeaseKeeper;
use crate::state::membership::Members;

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
    pub disk: Disk,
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
    pub applied: Applied,
    pub work: VecDeque<Work>,
    pub applier_busy: bool,
    /// Set while the apply thread waits for raft's answer to a configuration change.
    pub at_change: Option<PendingChange>,
    pub building: bool,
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
    pub fn new(id: u64, disk: Disk, contacts: Members) -> Self {
        Self {
            id,
            incarnation: 0,
            disk,
            removed: false,
            run: None,
            paused_until: 0,
            slow_disk_until: 0,
            slow_apply_until: 0,
            contacts,
        }
    }

    /// Starts the process from the contents of the disk.
    pub fn start(&mut self, settings: &Settings) -> Result<(), String> {
        let recovered = self.disk.recover();
        let snapshot = self.disk.newest_snapshot();
        let (applied, meta) = match snapshot {
            None if !self.disk.is_blank() => {
                return Err(format!("member {}: its snapshot file is lost", self.id));
            }
            None => (Applied::default(), SnapshotMetadata::default()),
            Some(snapshot) => {
                let meta = snapshot.meta();
                let fits = |saved: &&Rc<Saved>| {
                    let (index, term) = (saved.position.index, saved.position.term);
                    index >= meta.index
                        && index <= recovered.last_index
                        && recovered.term_at(index).is_none_or(|found| found == term)
                };
                let ground = self.disk.saved.as_ref().filter(fits).unwrap_or(&snapshot);
                (Applied::load(ground), meta)
            }
        };
        if applied.state.members.is_removed(self.id) {
            self.removed = true;
            return Ok(());
        }
        let index = applied.state.applied.index;
        let unapplied = self.disk.read(index + 1, usize::MAX);
        let log = bootstrap::restart::log_view(&recovered, unapplied, &applied.state, &meta);
        let config = settings.raft_config(self.id, index);
        let logger = slog::Logger::root(slog::Discard, slog::o!());
        let mut core = RaftCore::new(&config, log, &logger).map_err(|error| error.to_string())?;
        self.incarnation += 1;
        if applied.state.applied.voters == [self.id] {
            core.campaign();
        } else {
            core.advance_election(config.election_tick - 1);
        }
        let router =
            Router::new(self.id, core, index, settings.proposal_ticks, settings.log_limits());
        let links = if self.disk.is_blank() {
            self.contacts.clone()
        } else {
            applied.state.members.clone()
        };
        let first_id = self.incarnation << 32;
        let first_read =
            if settings.has_bug(super::PlantedBug::SameReadIdsAfterRestart) { 0 } else { first_id };
        self.run = Some(Running {
            router,
            inbox: VecDeque::new(),
            wakes: false,
            ticks: 0,
            tick_due: false,
            introduced: BTreeSet::new(),
            watch: MemberHub::new(&applied.state),
            leases: leases::new_keeper(),
            renewals: Vec::new(),
            applied,
            work: VecDeque::new(),
            applier_busy: false,
            at_change: None,
            building: false,
            links,
            gate: ReadGate::new(first_read),
            ready: Vec::new(),
            clients: BTreeMap::new(),
            next_id: first_id,
            remembered: BTreeMap::new(),
            seen_term: 0,
            skip_next: false,
        });
        Ok(())
    }

    /// Whether the process runs.
    pub fn runs(&self) -> bool {
        self.run.is_some()
    }
}
