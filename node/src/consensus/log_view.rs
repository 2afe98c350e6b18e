//! The raft log as the raft crate reads it: the newest entries in memory, and earlier ones on disk
//! ([`OldEntries`]). Raft's reads never wait for a disk.
//!
//! Invariant: `entries` is contiguous and begins at `base + 1`. It has every entry that is not
//! applied. Entries are added before they are on disk; raft itself tracks what is persisted.
//!
//! Snapshots are files of the storage layer. This module only keeps the metadata of the newest one,
//! and whether raft needs a newer one ([`LogView::take_snapshot_request`]).

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::{ConfState, Entry, HardState, Snapshot, SnapshotMetadata};
use raft::{Error, GetEntriesContext, RaftState, Storage, StorageError};

use super::entry::entry_bytes;
use super::old_entries::OldEntries;

/// The log; see the module's documentation.
#[derive(Default)]
pub struct LogView {
    entries: VecDeque<Entry>,
    /// For each entry, the size of all entries up to it. Only differences have a meaning.
    totals: VecDeque<usize>,
    /// Index and total of the entry just before the first one in `entries`.
    base: u64,
    base_total: usize,
    old: OldEntries,
    hard_state: HardState,
    conf_state: ConfState,
    snapshot: SnapshotMetadata,
    snapshot_requested: Cell<bool>,
    /// Members that get no snapshot for now.
    refused: Vec<u64>,
}

impl LogView {
    /// A log that begins after `base` (index, term), as recovered at startup.
    pub fn new(
        base: (u64, u64),
        entries: Vec<Entry>,
        hard_state: HardState,
        conf_state: ConfState,
        snapshot: SnapshotMetadata,
    ) -> Self {
        let old = OldEntries::after(base.0, base.1);
        let mut log =
            Self { base: base.0, old, hard_state, conf_state, snapshot, ..Self::default() };
        log.append(&entries);
        log
    }

    /// The log on disk has the entries after `start` (index, term), too. `terms` are the first index
    /// and the term of each run of entries there.
    pub fn begin_on_disk(&mut self, start: (u64, u64), terms: &[(u64, u64)]) {
        self.old = OldEntries::after(start.0, start.1);
        for (first, term) in
            terms.iter().filter(|(first, _)| (start.0 + 1..=self.base).contains(first))
        {
            self.old.extend(*first, *term);
        }
    }

    /// The index before the first entry that followers can get.
    pub fn start(&self) -> u64 {
        self.old.start()
    }

    /// The index before the first entry in memory.
    pub fn base(&self) -> u64 {
        self.base
    }

    /// Index of the last entry.
    pub fn last(&self) -> u64 {
        self.base + self.entries.len() as u64
    }

    /// Size of the entries in memory.
    pub fn bytes(&self) -> usize {
        self.bytes_between(self.base, self.last())
    }

    /// Size of the entries after `index`; unlimited if some are not in memory.
    pub fn bytes_after(&self, index: u64) -> usize {
        if index < self.base { usize::MAX } else { self.bytes_between(index, self.last()) }
    }

    /// Size of the entries in memory after `low`, up to and including `high`.
    pub fn bytes_between(&self, low: u64, high: u64) -> usize {
        let total = |index: u64| match index.min(self.last()).checked_sub(self.base + 1) {
            Some(at) => self.totals[at as usize],
            None => self.base_total,
        };
        total(high).saturating_sub(total(low))
    }

    /// Number of entries in memory.
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    /// Whether there are no entries in memory.
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Appends entries, replacing any conflicting tail.
    pub fn append(&mut self, entries: &[Entry]) {
        let Some(first) = entries.first() else { return };
        debug_assert!(first.index > self.base && first.index <= self.last() + 1);
        let kept = (first.index - self.base - 1) as usize;
        self.entries.truncate(kept);
        self.totals.truncate(kept);
        for entry in entries {
            self.totals
                .push_back(self.totals.back().unwrap_or(&self.base_total) + entry_bytes(entry));
            self.entries.push_back(entry.clone());
        }
    }

    /// Updates the hard state.
    pub fn set_hard_state(&mut self, hard_state: &HardState) {
        self.hard_state = hard_state.clone();
    }

    /// Restarts the log after an installed snapshot.
    pub fn install(&mut self, meta: &SnapshotMetadata) {
        self.entries.clear();
        self.totals.clear();
        self.base = meta.index;
        self.old = OldEntries::after(meta.index, meta.term);
        self.conf_state = meta.get_conf_state().clone();
        self.snapshot = meta.clone();
    }

    /// Leaves the entries up to and including `index` to the disk. They must be applied.
    pub fn unload(&mut self, index: u64) {
        while self.base < index
            && let Some((entry, total)) = self.entries.pop_front().zip(self.totals.pop_front())
        {
            (self.base, self.base_total) = (entry.index, total);
            self.old.extend(entry.index, entry.term);
        }
    }

    /// Followers cannot get the entries up to and including `index` any more. They must be applied.
    pub fn forget_through(&mut self, index: u64) {
        self.unload(index);
        self.old.forget_through(index.min(self.base));
    }

    /// The lowest index after which the entries in memory take at most `bytes`.
    pub fn index_with_bytes_after(&self, bytes: usize) -> u64 {
        let Some(all) = self.totals.back().filter(|_| self.bytes() > bytes) else {
            return self.base;
        };
        self.base + 1 + self.totals.partition_point(|total| all - total > bytes) as u64
    }

    /// The index from which raft wants entries that are on disk only. Resets the request.
    pub fn take_wanted(&self) -> Option<u64> {
        self.old.take_wanted()
    }

    /// Keeps entries that were read from the disk. Those that are still in memory may change.
    pub fn fetched(&mut self, mut entries: Vec<Entry>) {
        entries.truncate(entries.partition_point(|entry| entry.index <= self.base));
        let is_ours = |it: &Entry| it.index > self.start() && self.old.term(it.index) == it.term;
        if entries.last().is_some_and(is_ours) {
            self.old.fetched(entries);
        }
    }

    /// Frees the entries that were read from the disk.
    pub fn drop_fetched(&mut self) {
        self.old.drop_fetched();
    }

    /// Names all members that get no snapshot for now.
    pub fn refuse_snapshots_to(&mut self, members: Vec<u64>) {
        self.refused = members;
    }

    /// The snapshot at `index` cannot be sent.
    pub fn forget_snapshot(&mut self, index: u64) {
        if self.snapshot.index == index {
            self.snapshot = SnapshotMetadata::default();
        }
    }

    /// Records that a newer snapshot file is available for followers.
    pub fn set_snapshot(&mut self, meta: SnapshotMetadata) {
        if meta.index >= self.snapshot.index {
            self.snapshot = meta;
            self.snapshot_requested.set(false);
        }
    }

    /// Metadata of the newest snapshot file.
    pub fn snapshot_meta(&self) -> &SnapshotMetadata {
        &self.snapshot
    }

    /// Whether raft needs a newer snapshot than there is. Resets the request.
    pub fn take_snapshot_request(&self) -> bool {
        self.snapshot_requested.replace(false)
    }

    fn can_send_snapshot(&self, request_index: u64, to: u64) -> bool {
        let conf = self.snapshot.get_conf_state();
        // A member that is not in the snapshot's configuration would refuse it (raft's `restore`).
        let includes_receiver =
            conf.get_voters().contains(&to) || conf.get_learners().contains(&to);
        self.snapshot.index >= self.start().max(request_index).max(1) && includes_receiver
    }
}

impl Storage for LogView {
    fn initial_state(&self) -> raft::Result<RaftState> {
        Ok(RaftState::new(self.hard_state.clone(), self.conf_state.clone()))
    }

    fn entries(
        &self,
        low: u64,
        high: u64,
        max_size: impl Into<Option<u64>>,
        context: GetEntriesContext,
    ) -> raft::Result<Vec<Entry>> {
        if low <= self.start() || (low <= self.base && !context.can_async()) {
            return Err(Error::Store(StorageError::Compacted));
        }
        if high > self.last() + 1 {
            return Err(Error::Store(StorageError::Unavailable));
        }
        let max = max_size.into().unwrap_or(u64::MAX);
        if low <= self.base {
            let fetched = self.old.from(low).ok_or(StorageError::LogTemporarilyUnavailable)?;
            return Ok(limited(fetched.iter().take((high - low) as usize), max));
        }
        let range = (low - self.base - 1) as usize..(high - self.base - 1) as usize;
        Ok(limited(self.entries.range(range), max))
    }

    fn term(&self, index: u64) -> raft::Result<u64> {
        if index < self.start() {
            return Err(Error::Store(StorageError::Compacted));
        }
        if index <= self.base {
            return Ok(self.old.term(index));
        }
        match self.entries.get((index - self.base - 1) as usize) {
            Some(entry) => Ok(entry.term),
            None => Err(Error::Store(StorageError::Unavailable)),
        }
    }

    fn first_index(&self) -> raft::Result<u64> {
        Ok(self.start() + 1)
    }

    fn last_index(&self) -> raft::Result<u64> {
        Ok(self.last())
    }

    fn snapshot(&self, request_index: u64, to: u64) -> raft::Result<Snapshot> {
        if self.refused.contains(&to) {
            return Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable));
        }
        if self.can_send_snapshot(request_index, to) {
            let mut snapshot = Snapshot::default();
            snapshot.set_metadata(self.snapshot.clone());
            return Ok(snapshot);
        }
        self.snapshot_requested.set(true);
        Err(Error::Store(StorageError::SnapshotTemporarilyUnavailable))
    }
}

/// The first entries with up to `bytes_max` together, and at least one.
fn limited<'a>(entries: impl Iterator<Item = &'a Entry>, bytes_max: u64) -> Vec<Entry> {
    let mut bytes = 0;
    let fits = |(at, entry): &(usize, &Entry)| {
        bytes += entry_bytes(entry) as u64;
        *at == 0 || bytes <= bytes_max
    };
    entries.enumerate().take_while(fits).map(|(_, entry)| entry.clone()).collect()
}
