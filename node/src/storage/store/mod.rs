//! The applied state on disk: every record, the meta rows (leases, users, members …) and the
//! applied log position, in sled and in files that sled indexes.
//!
//! The store is a cache. Acknowledged data is in the write-ahead log and in snapshots. The store
//! may lag behind them, may be deleted at any time, and is rebuilt from them. That makes it cheap:
//! the apply thread only enqueues a [`Batch`], one writer thread combines many batches into one
//! write, and reads find unwritten data in memory.
//!
//! # Invariants
//! - One write contains the effects and the applied position ([`AppliedMark`]), so the state on
//!   disk is always that of exactly one log position, possibly an older one.
//! - A value that fails its checksum is never returned. The read fails, the database is marked as
//!   corrupt, and the next open sets it aside.
//! - While a snapshot replaces the contents, and across that, a scan fails. It never ends early.
//! - Reads never wait for the writer, except for the duration of a single write.
//!
//! # Startup
//! Call [`Store::open`]. If it returns [`Loaded`], load the records into the index with
//! [`Store::load_records`]. If that fails, discard the incomplete index: the store is empty then,
//! and has to be filled from the snapshot and the log like a new one. While filling it, every batch
//! except the last must have a mark with index 0.
//!
//! # Modules
//! `cell`: format of sled entries · `engine`: access to sled · `directory`: directories of the
//! databases · `queue`: unwritten batches · `writer`: the writer thread · `compaction`, `debt`:
//! physical compaction · `applied_index`: the applied position · `corruption`: notification of damage ·
//! `run`, `record_files`: format and files of records · `sealed`: the runs for a snapshot ·
//! `defragmentation` · `open`, `load`, `panics`: the startup ·
//! `lookup`: reads by revision · `simulated_db`, `stepped`: on a simulated disk.

mod applied_index;
mod cell;
mod compaction;
mod corruption;
mod debt;
mod defragmentation;
mod directory;
mod engine;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod load;
mod lookup;
mod open;
mod panics;
mod queue;
mod record_files;
mod run;
mod sealed;
#[cfg(test)]
mod simulated_db;
#[cfg(test)]
mod stepped;
#[cfg(test)]
mod tests;
mod writer;

use std::collections::HashSet;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::Duration;

use crate::metrics::{CompactionCounts, Histogram};
use crate::state::MetaRow;
use crate::state::mvcc::{History, HistoryError, Kv, OnPut, Record, Revision, RevisionSet, Sweep};
use crate::storage::codec::CodecError;
use crate::storage::disk::{Job, Throttle};
use crate::storage::record_codec::RecordView;
use crate::util::planted::{Bug, is_planted};

pub use applied_index::AppliedMark;
pub(super) use cell::Checksums;
pub(super) use queue::Adoption;
use queue::{Command, Shared, Source};
pub(super) use record_files::RecordFiles;
pub(super) use run::{Packer, Run, RunCell};
pub(super) use sealed::SealedRuns;

/// Encoded size of the records that a scan reads while it holds the lock once.
const SCAN_BYTES: u64 = 256 << 10;
/// Each write wakes sled's threads, however few cells it has, so writes are large. They stay below
/// `PIECE_BYTES`, because a kill between two pieces leaves the store incomplete.
const BATCH_BYTES: usize = writer::PIECE_BYTES as usize / 4 * 3;

/// Sizes, times and metrics of a store.
#[derive(Clone, Debug)]
pub struct StoreOptions {
    /// Size of sled's page cache.
    pub cache_bytes: u64,
    /// How long the first batch waits for others at most, before it is written.
    pub linger: Duration,
    /// Size of one write. When this much is enqueued, it is written at once.
    pub batch_bytes: usize,
    /// `enqueue` blocks while more than this is unwritten.
    pub pending_limit: usize,
    /// Durations of writes.
    pub writes: Arc<Histogram>,
    /// Metrics of compaction.
    pub compactions: Arc<CompactionCounts>,
}

impl Default for StoreOptions {
    fn default() -> Self {
        Self {
            cache_bytes: 16 << 20,
            linger: Duration::from_millis(100),
            batch_bytes: BATCH_BYTES,
            pending_limit: 32 << 20,
            writes: Arc::default(),
            compactions: Arc::default(),
        }
    }
}

/// The effects of one batch of applied entries.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    /// The log position after this round.
    pub mark: AppliedMark,
    /// New records in revision order, all newer than earlier ones.
    pub records: Vec<Record>,
    /// Changes of meta rows; the last change of a row is valid.
    pub meta_rows: Vec<MetaRow>,
    /// Starts after this batch, as with [`Store::start_compaction`].
    pub compaction: Option<Compaction>,
}

/// A physical compaction: removes the records up to `revision` that are not in `keep`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compaction {
    pub revision: i64,
    pub keep: RevisionSet,
}

impl Compaction {
    /// Everything that is compacted logically and not needed by any reader.
    pub fn of(kv: &Kv) -> Self {
        let revision = kv.droppable();
        Self { revision, keep: kv.keep_at(revision) }
    }

    fn keeps(&self, at: Revision) -> bool {
        at.main > self.revision || self.keep.contains(&at)
    }
}

impl From<Sweep> for Compaction {
    fn from(sweep: Sweep) -> Self {
        Self { revision: sweep.revision(), keep: sweep.into_kept() }
    }
}

/// The contents of an existing store, except for the records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Loaded {
    pub mark: AppliedMark,
    /// The meta rows, ordered by table, length of the key, and key.
    pub meta_rows: Vec<MetaRow>,
}

/// Why an operation of the store failed.
#[derive(Debug, thiserror::Error)]
pub enum StoreError {
    #[error("could not {action} {path}: {source}", path = path.display())]
    Io { action: &'static str, path: PathBuf, source: io::Error },
    #[error("the applied state cannot be read: {0}")]
    Inaccessible(io::Error),
    #[error(
        "the applied state has format version {0}, and this binary reads versions up to {max}: start the release that wrote it, or a later one",
        max = applied_index::VERSION
    )]
    OtherFormat(u8),
    #[error(
        "this member is installing a snapshot from the leader: try again, or query another member"
    )]
    Replaced,
    #[error("the applied state is damaged: {0}")]
    Damaged(String),
    #[error(transparent)]
    History(#[from] HistoryError),
    #[error("the applied state could not be written: {0}")]
    WriteFailed(String),
    #[error("the applied state accepts no writes after an error: {0}")]
    Failed(String),
    #[error("the applied state in {dir} is in use", dir = dir.display())]
    Locked { dir: PathBuf },
    #[error("record {revision:?} does not follow {last:?}, the newest one stored")]
    OutOfOrder { revision: Revision, last: Revision },
    #[error("the key of a meta row has {0} bytes, the limit is {limit}", limit = cell::ROW_KEY_LIMIT)]
    RowKeyTooLong(usize),
}

impl From<CodecError> for StoreError {
    fn from(error: CodecError) -> Self {
        Self::Damaged(error.to_string())
    }
}

impl StoreError {
    fn io(action: &'static str, path: &Path, source: io::Error) -> Self {
        Self::Io { action, path: path.to_path_buf(), source }
    }
}

/// The applied state. Clones share it; dropping the last one writes what is pending.
#[derive(Clone)]
pub struct Store {
    handle: Arc<Handle>,
}

struct Handle {
    shared: Arc<Shared>,
    writer: Option<JoinHandle<()>>,
}

impl Drop for Handle {
    fn drop(&mut self) {
        self.shared.stop();
        #[cfg(test)]
        while self.shared.step() {}
        if let Some(writer) = self.writer.take() {
            // If the writer has panicked, there is nothing left to write.
            let _ = writer.join();
        }
    }
}

impl Store {
    /// Opens the store in `dir`, or creates it.
    ///
    /// If the existing database is damaged in any way, that is logged, the database is moved to
    /// `<dir>.bad-<n>`, and the result is a new store and `None`. Errors are returned only if the
    /// directory cannot be used now, or belongs to a later release.
    pub fn open(dir: &Path, options: StoreOptions) -> Result<(Self, Option<Loaded>), StoreError> {
        open::open(dir, options)
    }

    /// Calls `f` with every record in revision order. Must be called before anything is enqueued.
    ///
    /// If it fails with [`StoreError::Damaged`], the records passed to `f` must be discarded, and
    /// the store has been emptied.
    pub fn load_records(&self, f: &mut (dyn FnMut(Record) + Send)) -> Result<(), StoreError> {
        let shared = self.shared();
        let loaded = panics::blame(&shared.directory, || load::load(&shared.engine(), f));
        if let Err(StoreError::Damaged(why)) = &loaded {
            self.replace(Some(why.clone()))?;
        }
        loaded
    }

    /// Fills an empty store with the runs of a snapshot, and calls `f` with every record. The store
    /// is complete after a batch with a mark.
    pub(super) fn adopt(
        &self,
        adoption: Adoption,
        f: &mut (dyn FnMut(Record) + Send),
    ) -> Result<(), StoreError> {
        self.shared().run(|reply| Command::Adopt(adoption, reply))?;
        load::load(&self.shared().engine(), f)
    }

    /// Fixes the runs with everything that is enqueued, without waiting for the writer.
    pub(super) fn seal(&self) -> Result<SealedRuns, StoreError> {
        // The current step needs no wait, because `Seal` runs after it.
        let pause = self.pause_after_step();
        let (reply, sealed) = crossbeam_channel::bounded(1);
        self.shared().post(Command::Seal(reply))?;
        Ok(SealedRuns { sealed, pause })
    }

    /// Removes what a rebuild has left behind. The record files `elsewhere` belong to a snapshot.
    pub(super) fn remove_leftovers(&self, elsewhere: &HashSet<u64>) -> Result<(), StoreError> {
        self.shared().directory.remove_leftovers(elsewhere)
    }

    /// Makes scans fail until the guard is dropped, and those that run now for good.
    pub fn begin_replacement(&self) -> Replacement {
        self.shared().epoch.fetch_add(1, Ordering::SeqCst);
        Replacement { store: self.clone() }
    }

    /// The moment at which a reader begins; see [`Store::check_epoch`].
    pub fn epoch(&self) -> Epoch {
        Epoch(self.shared().epoch.load(Ordering::SeqCst))
    }

    /// Fails if the contents were being replaced at any time since `epoch`. What was read in that
    /// time must be discarded then.
    pub fn check_epoch(&self, epoch: Epoch) -> Result<(), StoreError> {
        let is_same = epoch.0.is_multiple_of(2) && epoch == self.epoch();
        if is_same || is_planted(Bug::BackupDuringInstall) {
            Ok(())
        } else {
            Err(StoreError::Replaced)
        }
    }

    /// Adds the effects of applied entries. Returns at once, unless too much is unwritten.
    pub fn enqueue(&self, batch: Batch) -> Result<(), StoreError> {
        let too_long = batch.meta_rows.iter().find(|row| row.key.len() > cell::ROW_KEY_LIMIT);
        if let Some(row) = too_long {
            return Err(StoreError::RowKeyTooLong(row.key.len()));
        }
        self.shared().enqueue(batch)
    }

    /// Whether the next [`Store::enqueue`] will return at once.
    pub fn has_room(&self) -> bool {
        self.shared().has_room()
    }

    /// Waits until the next [`Store::enqueue`] will return at once.
    pub fn wait_for_room(&self) {
        drop(self.shared().wait_for_room());
    }

    /// Calls `f` with the records from `from` up to and including the main revision
    /// `to_main_inclusive`, in order.
    pub fn scan(
        &self,
        from: Revision,
        to_main_inclusive: i64,
        f: &mut dyn FnMut(RecordView<'_>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.scan_in(self.epoch(), from, to_main_inclusive, f)
    }

    fn scan_in(
        &self,
        epoch: Epoch,
        from: Revision,
        to_main_inclusive: i64,
        f: &mut dyn FnMut(RecordView<'_>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.check_epoch(epoch)?;
        self.read_records(from, to_main_inclusive, f)?;
        self.check_epoch(epoch)
    }

    fn read_records(
        &self,
        from: Revision,
        to_main_inclusive: i64,
        f: &mut dyn FnMut(RecordView<'_>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        let mut next = from;
        // Returns whether to continue after this record.
        let mut give = |record: RecordView<'_>| {
            record.revision.main <= to_main_inclusive && f(record).is_continue()
        };
        while next.main <= to_main_inclusive {
            match self.shared().source(next) {
                Source::Window(batches) => {
                    let mut records = batches.iter().flat_map(|pending| &pending.records);
                    records.by_ref().filter(|r| r.revision >= next).all(|r| give(r.into()));
                    return Ok(());
                }
                Source::Database(engine, first_pending) => {
                    let read = self.report_damage(engine.read_parts(next, SCAN_BYTES))?;
                    // A defragmentation waits for this, and `f` may take long.
                    drop(engine);
                    for run in &read.runs {
                        let records = self.report_damage(run.records())?;
                        let mut wanted = records.iter().filter(|it| it.record.revision >= next);
                        if !wanted.all(|stored| give(stored.record)) {
                            return Ok(());
                        }
                        next = run.last.successor();
                    }
                    match first_pending {
                        Some(first) if read.next.is_none() => next = next.max(first),
                        None if read.next.is_none() => return Ok(()),
                        _ => {}
                    }
                }
            }
        }
        Ok(())
    }

    /// Pauses physical compaction until the guard is dropped.
    pub fn pause_compaction(&self) -> CompactionPause {
        let pause = self.pause_after_step();
        self.shared().await_step();
        pause
    }

    fn pause_after_step(&self) -> CompactionPause {
        self.shared().pause();
        CompactionPause { store: self.clone(), epoch: self.epoch(), done: 0 }
    }

    /// Starts a compaction, or continues one, after everything that is enqueued is written.
    pub fn start_compaction(&self, compaction: Compaction) -> Result<(), StoreError> {
        self.shared().post(Command::Resume(Arc::new(compaction)))
    }

    /// Waits until everything enqueued is written, but not synced (see [`Store::flush`]).
    pub fn drain(&self) -> Result<(), StoreError> {
        self.shared().drain()
    }

    /// Waits until physical compaction up to `revision` is complete, or up to the last scheduled
    /// revision if that is lower.
    pub fn wait_compacted(&self, revision: i64) -> Result<(), StoreError> {
        self.shared().wait_compacted(revision)
    }

    /// Writes everything enqueued and syncs sled, so that the next startup is fast. The files of
    /// records are left to the kernel.
    pub fn flush(&self) -> Result<(), StoreError> {
        self.shared().run(Command::Flush)
    }

    /// Empties the store. Unwritten batches are dropped.
    pub fn reset(&self) -> Result<(), StoreError> {
        self.replace(None)
    }

    fn replace(&self, aside: Option<String>) -> Result<(), StoreError> {
        let _alone = self.shared().new_generation.lock();
        self.shared().run(|reply| Command::Replace(aside, reply))
    }

    /// Moves the live data into a new database and removes the old one. Reads and writes continue.
    pub fn defragment(&self) -> Result<(), StoreError> {
        defragmentation::defragment(self)
    }

    /// A throttle that is active under light writes.
    pub(crate) fn throttle(&self, job: Job) -> Throttle {
        self.handle.shared.throttle(job)
    }

    /// Size of the files.
    pub fn size_on_disk(&self) -> u64 {
        self.shared().engine().size_on_disk()
    }

    /// Encoded size of all records, written or not.
    pub fn logical_bytes(&self) -> u64 {
        self.shared().logical_bytes()
    }

    /// Size of all files that were removed since the start. A snapshot may still hold them.
    pub fn dropped_bytes(&self) -> u64 {
        self.shared().dropped_bytes()
    }

    /// Waits until a read finds damage; returns its description.
    pub async fn corruption(&self) -> String {
        self.shared().corruption.wait().await
    }

    /// The error after which nothing is written any more, if there was one. Only a restart of the
    /// process helps.
    pub fn is_failed(&self) -> Option<String> {
        self.shared().failed()
    }

    fn shared(&self) -> &Shared {
        &self.handle.shared
    }

    /// Marks the database as corrupt if a read has found damage.
    fn report_damage<T>(&self, read: Result<T, StoreError>) -> Result<T, StoreError> {
        if let Err(StoreError::Damaged(why)) = &read {
            self.shared().corruption.report(why);
            self.shared().directory.mark_corrupt(why);
        }
        read
    }
}

impl History for Store {
    fn puts_at(&self, revisions: &[Revision], found: OnPut<'_>) -> Result<(), HistoryError> {
        let read = self.report_damage(lookup::puts_at(self.shared(), revisions, found));
        read.map_err(|error| HistoryError(error.to_string()))
    }
}

/// Tells the contents of a store before and after a replacement apart.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Epoch(u64);

/// Ends the replacement of a store's contents when it is dropped.
pub struct Replacement {
    store: Store,
}

impl Drop for Replacement {
    fn drop(&mut self) {
        self.store.shared().epoch.fetch_add(1, Ordering::SeqCst);
    }
}

/// Pauses physical compaction until it is dropped. Create it before looking at the state: then the
/// store keeps the records of that state, or the scan fails.
pub struct CompactionPause {
    store: Store,
    epoch: Epoch,
    /// The main revision up to which the reader is done; 0 holds back every compaction.
    done: i64,
}

impl CompactionPause {
    /// Lets compactions run that change only the runs up to the one that ends at `last`.
    fn release_up_to(&mut self, last: Revision) {
        let before = std::mem::replace(&mut self.done, last.main);
        self.store.shared().move_pause(before, Some(last.main));
    }

    /// Lets compactions up to `revision` run. A scan then lacks what they remove.
    pub fn allow_compaction(&mut self, revision: i64) {
        self.release_up_to(Revision::new(revision.saturating_add(1), 0));
    }

    /// Calls `f` with all records up to and including the main revision `to`, in order.
    pub fn scan(
        &self,
        to: i64,
        f: &mut dyn FnMut(RecordView<'_>) -> ControlFlow<()>,
    ) -> Result<(), StoreError> {
        self.store.scan_in(self.epoch, Revision::default(), to, f)
    }
}

impl Drop for CompactionPause {
    fn drop(&mut self) {
        self.store.shared().move_pause(self.done, None);
    }
}
