//! Decides how followers that lag catch up: from memory, from the log on disk, or by a snapshot.
//!
//! Pure, like the [`Router`](super::router::Router) that it belongs to.
//!
//! # Invariants
//! * One snapshot is made at a time. After a failure to make or send one there is a pause, which
//!   doubles with each further failure.
//! * The entries after a snapshot are offered until its receiver has them, or falls silent. Only
//!   the limits of the disk ([`super::log_keeper`]) end that earlier.

use std::collections::BTreeMap;

use raft::eraftpb::{Entry, SnapshotMetadata};

use super::core::RaftCore;
use super::flow::WINDOW_BYTES;
use super::router::Effect;
use crate::util::planted::{Bug, is_planted};

/// The entries after a new snapshot are kept this many ticks for the follower that it was made for.
const OFFER_TICKS: u64 = 20;
/// The entries after a snapshot are kept until its receiver was silent for this many ticks.
const SILENT_TICKS_MAX: u64 = 300;
/// Longest pause after a failure, in ticks.
const PAUSE_TICKS_MAX: u64 = 100;

/// etcd's rule: when the log has `snapshot_count` applied entries beyond `catch_up`, followers get
/// only the last `catch_up` of them.
#[derive(Clone, Copy, Debug)]
pub struct Retention {
    pub snapshot_count: u64,
    pub catch_up: u64,
}

/// How much of the log followers can get, and how much is in memory.
#[derive(Clone, Copy, Debug)]
pub struct LogLimits {
    /// Without it, followers get all that the log on disk has.
    pub retention: Option<Retention>,
    /// When the applied entries in memory exceed one of these, half of that stays.
    pub memory_entries: usize,
    pub memory_bytes: usize,
    /// See [`super::flow`].
    pub window_bytes: usize,
}

impl LogLimits {
    pub fn new(retention: Option<Retention>) -> Self {
        Self {
            retention,
            memory_entries: 15_000,
            memory_bytes: 16 << 20,
            window_bytes: WINDOW_BYTES,
        }
    }
}

/// A follower needs the entries after `index`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hold {
    pub index: u64,
    /// Whether it gets a snapshot, or has got one and not caught up since.
    pub after_snapshot: bool,
}

/// A follower to which a snapshot was sent.
struct Receiver {
    index: u64,
    heard_at: u64,
}

#[derive(Default)]
struct Pause {
    ticks: u64,
    until: u64,
}

impl Pause {
    fn begin(&mut self, now: u64) {
        self.ticks = (2 * self.ticks).clamp(2, PAUSE_TICKS_MAX);
        self.until = now + self.ticks;
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Fetch {
    Idle,
    Running,
    /// The last read has failed. The next one waits for a tick.
    Failed,
}

/// See the module's documentation.
pub struct CatchUp {
    limits: LogLimits,
    /// Ticks since the start.
    now: u64,
    fetch: Fetch,
    is_snapshot_wanted: bool,
    /// Applied index at the time when the snapshot in progress was requested.
    building_from: Option<u64>,
    /// Index of the newest snapshot, and the tick up to which it is kept usable.
    offer: Option<(u64, u64)>,
    build_pause: Pause,
    receivers: BTreeMap<u64, Receiver>,
    send_pauses: BTreeMap<u64, Pause>,
}

impl CatchUp {
    pub fn new(limits: LogLimits) -> Self {
        Self {
            limits,
            now: 0,
            fetch: Fetch::Idle,
            is_snapshot_wanted: false,
            building_from: None,
            offer: None,
            build_pause: Pause::default(),
            receivers: BTreeMap::new(),
            send_pauses: BTreeMap::new(),
        }
    }

    /// Requests a snapshot, unless one is being made.
    pub fn want_snapshot(&mut self) {
        self.is_snapshot_wanted |= self.building_from.is_none();
    }

    pub fn snapshot_built(&mut self, core: &mut RaftCore, meta: SnapshotMetadata) {
        (self.building_from, self.build_pause) = (None, Pause::default());
        self.offer = Some((meta.index, self.now + OFFER_TICKS));
        core.log().set_snapshot(meta);
        core.probe_lagging();
    }

    pub fn snapshot_failed(&mut self) {
        self.building_from = None;
        self.build_pause.begin(self.now);
    }

    /// Raft sends the snapshot at `index` to `member`.
    pub fn sending(&mut self, member: u64, index: u64) {
        if !is_planted(Bug::SnapshotLoop) {
            self.receivers.insert(member, Receiver { index, heard_at: self.now });
        }
    }

    pub fn sent(&mut self, core: &mut RaftCore, member: u64, ok: bool) {
        if ok {
            self.send_pauses.remove(&member);
        } else {
            self.receivers.remove(&member);
            self.send_pauses.entry(member).or_default().begin(self.now);
        }
        self.pause_sending(core);
    }

    pub fn heard(&mut self, member: u64) {
        if let Some(receiver) = self.receivers.get_mut(&member) {
            receiver.heard_at = self.now;
        }
    }

    /// The answer to [`Effect::Fetch`]; empty if the entries could not be read.
    pub fn fetched(&mut self, core: &mut RaftCore, entries: Vec<Entry>) {
        self.fetch = if entries.is_empty() { Fetch::Failed } else { Fetch::Idle };
        core.log().fetched(entries);
        core.probe_lagging();
    }

    /// Returns what the followers need of the log on disk.
    pub fn tick(&mut self, core: &mut RaftCore, applied: u64) -> Vec<Hold> {
        self.now += 1;
        if self.fetch == Fetch::Failed {
            self.fetch = Fetch::Idle;
        }
        self.pause_sending(core);
        let needs = core.needed_by_followers();
        let in_memory = core.log().base();
        if needs.iter().all(|(_, index)| *index >= in_memory) {
            core.log().drop_fetched();
        }
        let near =
            self.limits.retention.map_or(in_memory, |it| applied.saturating_sub(it.catch_up));
        let progress = core.progress();
        self.receivers.retain(|member, receiver| {
            let Some(it) = progress.iter().find(|it| it.member == *member) else { return false };
            let has_caught_up = it.matched >= near.max(receiver.index);
            receiver.index = receiver.index.max(it.matched);
            !has_caught_up && self.now - receiver.heard_at <= SILENT_TICKS_MAX
        });
        let hold = |(member, index)| match self.receivers.get(&member) {
            Some(receiver) => Hold { index: receiver.index, after_snapshot: true },
            None => Hold { index, after_snapshot: false },
        };
        needs.into_iter().map(hold).collect()
    }

    /// Requests what raft has missed, and shortens the log.
    pub fn poll(&mut self, core: &mut RaftCore, applied: u64, effects: &mut Vec<Effect>) {
        let log = core.log();
        if log.take_snapshot_request() {
            self.want_snapshot();
        }
        if self.is_snapshot_wanted && self.now >= self.build_pause.until {
            (self.is_snapshot_wanted, self.building_from) = (false, Some(applied));
            effects.push(Effect::BuildSnapshot);
        }
        if let Some(from) = log.take_wanted().filter(|_| self.fetch == Fetch::Idle) {
            self.fetch = Fetch::Running;
            effects.push(Effect::Fetch { from, bytes: self.limits.window_bytes as u64 / 4 });
        }
        let LogLimits { retention, memory_entries, memory_bytes, .. } = self.limits;
        if log.bytes() > memory_bytes || log.len() > memory_entries {
            let by_count = log.last().saturating_sub(memory_entries as u64 / 2);
            log.unload(by_count.max(log.index_with_bytes_after(memory_bytes / 2)).min(applied));
        }
        if let Some(Retention { snapshot_count, catch_up }) = retention
            && applied.saturating_sub(log.start()) > snapshot_count.saturating_add(catch_up)
        {
            let offer = self.offer.filter(|(_, until)| *until >= self.now).map(|(index, _)| index);
            let held = self.receivers.values().map(|it| it.index).chain(self.building_from);
            log.forget_through(held.chain(offer).fold(applied - catch_up, u64::min));
        }
    }

    fn pause_sending(&self, core: &mut RaftCore) {
        let paused = self.send_pauses.iter().filter(|(_, pause)| pause.until > self.now);
        core.log().refuse_snapshots_to(paused.map(|(member, _)| *member).collect());
    }
}
