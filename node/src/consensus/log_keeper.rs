//! Carries out the jobs of the write-ahead log, and decides how long the log is.
//!
//! It has no thread: [`super::wal_thread`] drives it, and so does the simulation.
//!
//! # Invariants
//! * Raft learns of a snapshot, and older ones are removed, only when its marker is durable.
//! * The log is cut only behind such a snapshot. It keeps more for followers, within [`LogSizes`]
//!   and as long as the disk has room.

use raft::eraftpb::{Message, SnapshotMetadata};

use super::catch_up::Hold;
use super::inputs::{Input, LogJob};
use super::wal::{Wal, WalError};
use crate::storage::files::blames_the_machine;
use crate::storage::snapshots::Place;
use crate::storage::store::Store;

/// Sizes in bytes that bound the log and what snapshots keep on the disk.
#[derive(Clone, Copy, Debug)]
pub struct LogSizes {
    /// A snapshot is made after this much log, or as much as the last snapshot's own file has.
    pub snapshot_after: u64,
    /// Or when the store has removed files of this size, and of a twentieth of its own.
    pub snapshot_after_dropped: u64,
    /// Every member keeps this much log.
    pub kept: u64,
    /// The leader keeps up to this much for a follower. After a snapshot it adds the size of the
    /// store: a follower that misses more than that while it gets the store never catches up.
    pub held: u64,
    /// With less free space, nothing is held for followers.
    pub free_min: u64,
}

impl Default for LogSizes {
    fn default() -> Self {
        Self {
            snapshot_after: 64 << 20,
            snapshot_after_dropped: 16 << 20,
            kept: 64 << 20,
            held: 256 << 20,
            free_min: 256 << 20,
        }
    }
}

/// The newest snapshot at the start of a member.
#[derive(Clone, Debug, Default)]
pub struct BaseSnapshot {
    /// With index 0 if there is none that can be used.
    pub meta: SnapshotMetadata,
    /// Size of its own file.
    pub bytes: u64,
    /// It is damaged, is not continued by the log, has other members, or takes needless space.
    pub is_to_replace: bool,
}

/// A request to remove the snapshots before `newest`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Prune {
    pub newest: Place,
    pub log_first: u64,
    /// Tells snapshots at one place apart: after a compaction, the later one needs fewer files.
    snapshot_count: u64,
}

/// See the module's documentation.
pub struct LogKeeper {
    pub wal: Wal,
    pub store: Store,
    sizes: LogSizes,
    /// The newest snapshot that this member has made or installed, and the size of its own file.
    newest: Place,
    newest_bytes: u64,
    snapshot_count: u64,
    is_snapshot_due: bool,
    /// [`Store::dropped_bytes`] when the newest snapshot was requested, and when the next one was.
    dropped: (u64, Option<u64>),
    /// The highest index at which the log could not be read.
    damaged_at: u64,
    /// The last request that was carried out in full.
    pruned: Option<Prune>,
    /// The numbers of the appended records, and the messages that wait for them.
    appended: Vec<(u64, Vec<Message>)>,
    /// The jobs that follow the sync.
    later: Vec<LogJob>,
}

impl LogKeeper {
    pub fn new(wal: Wal, store: Store, base: &BaseSnapshot, sizes: LogSizes) -> Self {
        Self {
            wal,
            store,
            sizes,
            newest: (base.meta.index, base.meta.term),
            newest_bytes: base.bytes,
            snapshot_count: 0,
            is_snapshot_due: base.is_to_replace,
            dropped: (0, None),
            damaged_at: 0,
            pruned: None,
            appended: Vec::new(),
            later: Vec::new(),
        }
    }

    /// Takes a job. Nothing is durable before [`LogKeeper::sync`].
    pub fn add(&mut self, job: LogJob) -> Result<(), WalError> {
        match job {
            LogJob::Persist(persist) => {
                if let Some(meta) = &persist.snapshot {
                    self.wal.mark_snapshot(&meta.into())?;
                }
                self.wal.append(&persist.entries, persist.hard_state.as_ref())?;
                self.appended.push((persist.number, persist.after));
                return Ok(());
            }
            // A newer snapshot may have been installed in the meantime.
            LogJob::Snapshot { ref meta, .. } if meta.index >= self.wal.snapshot_index() => {
                self.wal.mark_snapshot(&meta.into())?;
            }
            _ => {}
        }
        self.later.push(job);
        Ok(())
    }

    /// Makes the added records durable. Returns their numbers, and the messages to send now.
    pub fn sync(&mut self) -> Result<Vec<(u64, Vec<Message>)>, WalError> {
        self.wal.sync()?;
        Ok(std::mem::take(&mut self.appended))
    }

    /// Does the jobs that no acknowledgement waits for; returns the results for raft.
    pub fn finish(&mut self) -> Result<Vec<Input>, WalError> {
        let mut inputs = Vec::new();
        for job in std::mem::take(&mut self.later) {
            match job {
                LogJob::Snapshot { meta, size, is_installed } => {
                    self.newest = self.newest.max((meta.index, meta.term));
                    (self.newest_bytes, self.is_snapshot_due) = (size, false);
                    self.snapshot_count += 1;
                    self.dropped.0 = self.dropped.1.take().unwrap_or(self.dropped.0);
                    inputs.extend((!is_installed).then_some(Input::SnapshotBuilt(meta)));
                }
                LogJob::Fetch { from, bytes } => self.fetch(from, bytes, &mut inputs),
                LogJob::Trim(holds) => self.trim(&holds, &mut inputs)?,
                LogJob::Pruned(prune) => self.pruned = Some(prune),
                LogJob::Persist(_) | LogJob::Stop => {}
            }
        }
        Ok(inputs)
    }

    /// The removal of old snapshots that is due. It stays due until [`LogJob::Pruned`].
    pub fn prune(&self) -> Option<Prune> {
        let Self { newest, snapshot_count, .. } = *self;
        let prune = Prune { newest, log_first: self.wal.first_index(), snapshot_count };
        Some(prune).filter(|prune| prune.newest.0 > 0 && self.pruned != Some(*prune))
    }

    fn fetch(&mut self, from: u64, bytes: u64, inputs: &mut Vec<Input>) {
        let entries = self.wal.read(from, bytes).unwrap_or_else(|error| {
            match &error {
                WalError::MissingEntries { .. } => inputs.push(Input::LogReleased(from)),
                WalError::Io { source, .. } if blames_the_machine(source) => {
                    tracing::warn!(%error, "a follower waits for entries of the log");
                }
                _ => {
                    tracing::error!(%error, "the log is damaged; a snapshot replaces that part");
                    self.damaged_at = self.damaged_at.max(from);
                    self.is_snapshot_due = true;
                    inputs.push(Input::LogReleased(from));
                }
            }
            Vec::new()
        });
        inputs.push(Input::Fetched(entries));
    }

    fn trim(&mut self, holds: &[Hold], inputs: &mut Vec<Input>) -> Result<(), WalError> {
        let (dropped, stored) = (self.store.dropped_bytes(), self.store.logical_bytes());
        if self.is_snapshot_due
            || self.wal.bytes_since_snapshot() > self.sizes.snapshot_after.max(self.newest_bytes)
            || dropped - self.dropped.0 > self.sizes.snapshot_after_dropped.max(stored / 20)
        {
            self.dropped.1.get_or_insert(dropped);
            inputs.push(Input::SnapshotWanted);
        }
        let first = self.wal.first_index();
        // What an installed snapshot has replaced is of no use to anybody.
        let needless = self.wal.index_with_bytes_after(self.sizes.kept).max(first - 1);
        let mut index = needless.min(self.newest.0);
        let is_held = |hold: &&Hold| {
            let bytes_max = self.sizes.held + if hold.after_snapshot { stored } else { 0 };
            (first - 1..index).contains(&hold.index)
                && self.wal.bytes_after(hold.index) <= bytes_max
        };
        if let Some(held) = holds.iter().filter(is_held).map(|hold| hold.index).min()
            && self.wal.free_bytes().is_none_or(|free| free >= self.sizes.free_min)
        {
            index = held;
        }
        self.wal.release(if self.damaged_at >= first { self.newest.0 } else { index })?;
        if self.wal.first_index() > first {
            inputs.push(Input::LogReleased(self.wal.first_index() - 1));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use raft::eraftpb::Entry;

    use super::super::wal::{Identity, WalOptions};
    use super::*;
    use crate::storage::disk::SimulatedDisk;
    use crate::storage::store::StoreOptions;

    fn keeper_with_entries(disk: &SimulatedDisk) -> LogKeeper {
        let identity = Identity { cluster_id: 1, member_id: 1, directory_id: [1; 16] };
        let options = WalOptions { segment_bytes: 1 << 10, ..WalOptions::default() };
        let mut wal = Wal::create(&disk.root().join("wal"), &identity, options).unwrap();
        for index in 1..=20 {
            let entry = Entry { index, term: 1, data: vec![1; 300].into(), ..Entry::default() };
            wal.append(&[entry], None).and_then(|()| wal.sync()).unwrap();
        }
        let options = StoreOptions { linger: std::time::Duration::ZERO, ..StoreOptions::default() };
        let (store, _) = Store::open(&disk.root().join("state"), options).unwrap();
        LogKeeper::new(wal, store, &BaseSnapshot::default(), LogSizes::default())
    }

    /// On an idle member, a long compaction causes several snapshots at one index.
    #[test]
    fn a_removal_does_not_count_for_a_later_snapshot_at_the_same_index() {
        let disk = SimulatedDisk::new();
        let mut keeper = keeper_with_entries(&disk);
        let mut due_after = |job| {
            keeper.add(job).and_then(|()| keeper.sync()).and_then(|_| keeper.finish()).unwrap();
            keeper.prune()
        };
        let meta = SnapshotMetadata { index: 20, term: 1, ..SnapshotMetadata::default() };
        let snapshot = || LogJob::Snapshot { meta: meta.clone(), size: 0, is_installed: false };
        let (first, second) = (due_after(snapshot()).unwrap(), due_after(snapshot()).unwrap());
        assert_eq!(due_after(LogJob::Pruned(first)), Some(second));
        assert_eq!(due_after(LogJob::Pruned(second)), None);
    }

    #[test]
    fn the_log_before_an_installed_snapshot_is_released_at_once() {
        let disk = SimulatedDisk::new();
        let mut keeper = keeper_with_entries(&disk);
        let meta = SnapshotMetadata { index: 100, term: 1, ..SnapshotMetadata::default() };
        keeper.add(LogJob::Snapshot { meta, size: 0, is_installed: true }).unwrap();
        keeper.add(LogJob::Trim(Vec::new())).unwrap();
        keeper.sync().and_then(|_| keeper.finish()).unwrap();
        assert!(keeper.wal.bytes() <= 1 << 10, "{} bytes are left", keeper.wal.bytes());
        assert_eq!(keeper.wal.first_index(), 101);
    }
}
