//! The queue of unwritten batches, shared by the apply thread, readers and the writer.
//!
//! Batches wait here until the writer has written them. Reads look here too, so they see new data
//! without waiting for sled. A batch is removed only after it is written, and queue and database
//! are looked up under one lock. So every record is always found in one of the two.
//!
//! # Invariant
//! Records in the queue are in revision order, and newer than all written ones. A command runs
//! after the batches that were enqueued before it.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::time::{Duration, Instant};

use crossbeam_channel::{Receiver, Sender};
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::state::mvcc::{Record, RecordKind, Revision};

use super::cell::Checksums;
use super::corruption::CorruptionNotice;
use super::defragmentation::FreshDatabase;
use super::directory::StoreDirectory;
use super::engine::Engine;
use super::record_files::RecordFiles;
use super::run::RunCell;
use super::sealed::Sealed;
use super::{AppliedMark, Batch, Compaction, StoreError, StoreOptions};
use crate::state::MetaRow;
use crate::storage::disk::{Clock, Job, Throttle, step_bytes};

/// Estimated overhead in memory of a record or row in the queue.
const OVERHEAD: usize = 64;

/// Meta rows in one write, unless a single batch has more. Each costs far more than its size: see
/// `writer`.
const ROWS_MAX: usize = 2048;

/// A batch counts as load for this long.
const RECENT: Duration = Duration::from_millis(500);
/// A complete step waits this long, while the responses and events of its records are sent.
const STEP_LINGER: Duration = Duration::from_millis(15);

/// A batch in the queue.
pub(super) struct PendingBatch {
    pub(super) mark: AppliedMark,
    pub(super) records: Vec<Record>,
    pub(super) meta_rows: Vec<MetaRow>,
    pub(super) compaction: Option<Arc<Compaction>>,
    /// The highest revision enqueued so far, including this batch.
    pub(super) last: Revision,
    bytes: usize,
}

/// Other work for the writer. The reply is sent when it is done.
pub(super) enum Command {
    Flush(Sender<Result<(), StoreError>>),
    /// Complete the database of a defragmentation, and use it.
    MoveTo(Box<FreshDatabase>, Sender<Result<(), StoreError>>),
    /// Start an empty database. The old one is set aside if there is a reason, otherwise removed.
    Replace(Option<String>, Sender<Result<(), StoreError>>),
    Resume(Arc<Compaction>),
    /// Close the newest run, for a snapshot or a defragmentation.
    Seal(Sender<Sealed>),
    Adopt(Adoption, Sender<Result<(), StoreError>>),
}

/// The runs of a snapshot, to become those of an empty database.
pub(in crate::storage) struct Adoption {
    pub cells: Box<dyn Iterator<Item = Result<RunCell, StoreError>> + Send>,
    pub files: RecordFiles,
    pub sums: Checksums,
}

/// The next task of the writer.
pub(super) enum Work {
    Write(Vec<Arc<PendingBatch>>),
    Run(Command),
    CompactionStep,
    Stop,
}

/// The next step of a compaction.
#[derive(Clone, Copy)]
pub(super) struct NextStep {
    /// The revision of the compaction.
    pub(super) revision: i64,
    pub(super) at: Instant,
    /// Whether it comes before the batches.
    pub(super) is_owed: bool,
}

/// Where a scan has to read next.
pub(super) enum Source {
    Window(Vec<Arc<PendingBatch>>),
    /// The database, and the first revision in the queue.
    Database(Arc<Engine>, Option<Revision>),
}

pub(super) struct QueueState {
    pub(super) engine: Arc<Engine>,
    /// Encoded size of the records in the database.
    pub(super) stored_bytes: u64,
    /// Size of all files that compactions and defragmentations have removed.
    pub(super) dropped_bytes: u64,
    pub(super) last: Revision,
    /// Revisions up to which physical compaction is complete, and scheduled.
    pub(super) compacted: i64,
    pub(super) scheduled: i64,
    pub(super) failed: Option<String>,
    pending: VecDeque<Arc<PendingBatch>>,
    pending_bytes: usize,
    /// Number of batches at the front of the queue that are being written.
    in_flight: usize,
    /// Total numbers of batches enqueued and written. A caller waits until the first `awaited` are
    /// written.
    enqueued: u64,
    written: u64,
    awaited: u64,
    commands: VecDeque<(u64, Command)>,
    /// For each pause of compaction, the revision up to which its reader is done.
    pauses: Vec<i64>,
    /// When the last batch came, and the last one with which the queue filled a write.
    last_batch: Option<Instant>,
    last_full: Option<Instant>,
    /// When the waiting batches are written.
    write_at: Option<Instant>,
    stepping: bool,
    stopping: bool,
}

pub(super) struct Shared {
    pub(super) directory: StoreDirectory,
    pub(super) options: StoreOptions,
    pub(super) clock: Clock,
    pub(super) corruption: CorruptionNotice,
    /// Counts the beginnings and the ends of replacements, so it is odd during one.
    pub(super) epoch: AtomicU64,
    /// Held by the caller of a defragmentation or a reset, so that only one runs.
    pub(super) new_generation: Mutex<()>,
    state: Mutex<QueueState>,
    /// Notified when there is work for the writer.
    work: Condvar,
    /// Notified when the writer has made progress.
    progress: Condvar,
    /// The writer, if it has no thread.
    #[cfg(test)]
    pub(super) stepped: Mutex<Option<super::writer::Writer>>,
}

impl Shared {
    pub(super) fn new(
        directory: StoreDirectory,
        options: StoreOptions,
        engine: Arc<Engine>,
    ) -> Self {
        let state = QueueState {
            engine,
            stored_bytes: 0,
            dropped_bytes: 0,
            last: Revision::default(),
            compacted: 0,
            scheduled: 0,
            failed: None,
            pending: VecDeque::new(),
            pending_bytes: 0,
            in_flight: 0,
            enqueued: 0,
            written: 0,
            awaited: 0,
            commands: VecDeque::new(),
            pauses: Vec::new(),
            last_batch: None,
            last_full: None,
            write_at: None,
            stepping: false,
            stopping: false,
        };
        let (work, progress) = (Condvar::new(), Condvar::new());
        let (corruption, epoch, new_generation) = Default::default();
        Self {
            directory,
            options,
            clock: Clock::of(state.engine.dir()),
            corruption,
            epoch,
            new_generation,
            state: Mutex::new(state),
            work,
            progress,
            #[cfg(test)]
            stepped: Mutex::new(None),
        }
    }

    fn await_progress(&self, state: &mut MutexGuard<'_, QueueState>) {
        #[cfg(test)]
        if crate::storage::disk::is_simulated(state.engine.dir()) {
            return assert!(MutexGuard::unlocked(state, || self.step()), "the wait would not end");
        }
        self.progress.wait(state);
    }

    /// Whether [`Shared::next_work`] returns at once, if batches do not linger.
    #[cfg(test)]
    pub(super) fn has_work(&self, step: Option<NextStep>) -> bool {
        let state = self.state.lock();
        let is_idle = state.commands.is_empty() && state.pending.is_empty() && !state.stopping;
        !is_idle || step.is_some_and(|step| state.allows(step))
    }

    /// Reads or changes the state, and wakes everyone who waits for progress.
    pub(super) fn with<T>(&self, look: impl FnOnce(&mut QueueState) -> T) -> T {
        let result = look(&mut self.state.lock());
        self.progress.notify_all();
        result
    }

    pub(super) fn engine(&self) -> Arc<Engine> {
        self.state.lock().engine.clone()
    }

    pub(super) fn failed(&self) -> Option<String> {
        self.state.lock().failed.clone()
    }

    pub(super) fn logical_bytes(&self) -> u64 {
        let state = self.state.lock();
        state.stored_bytes + state.pending_bytes as u64
    }

    pub(super) fn dropped_bytes(&self) -> u64 {
        self.state.lock().dropped_bytes
    }

    pub(super) fn has_room(&self) -> bool {
        self.state.lock().pending_bytes <= self.options.pending_limit
    }

    /// See [`Store::throttle`](super::Store::throttle). It does not keep the store open.
    pub(super) fn throttle(self: &Arc<Self>, job: Job) -> Throttle {
        let shared = Arc::downgrade(self);
        Throttle::new(job, self.clock.clone(), move || {
            shared.upgrade().is_some_and(|shared| shared.has_time())
        })
    }

    fn has_time(&self) -> bool {
        let state = self.state.lock();
        let is_awaited = state.is_ending() || state.awaited > state.written;
        !is_awaited && state.is_light(self.clock.now())
    }

    /// Waits while the queue is full.
    pub(super) fn wait_for_room(&self) -> MutexGuard<'_, QueueState> {
        let mut state = self.state.lock();
        while state.pending_bytes > self.options.pending_limit && state.failed.is_none() {
            self.await_progress(&mut state);
        }
        state
    }

    /// Adds a batch; waits only while the queue is full.
    pub(super) fn enqueue(&self, batch: Batch) -> Result<(), StoreError> {
        let mut state = self.wait_for_room();
        state.check()?;
        let mut last = state.last;
        for record in &batch.records {
            if record.revision <= last {
                return Err(StoreError::OutOfOrder { revision: record.revision, last });
            }
            last = record.revision;
        }
        let bytes = memory_size(&batch);
        if let Some(compaction) = &batch.compaction {
            state.scheduled = state.scheduled.max(compaction.revision);
        }
        let before = (state.pending.is_empty(), state.pending_bytes);
        state.last = last;
        state.pending_bytes += bytes;
        state.enqueued += 1;
        // A compaction alone does not make the store busy.
        if !(batch.records.is_empty() && batch.meta_rows.is_empty()) {
            state.last_batch = Some(self.clock.now());
            if state.pending_bytes >= self.options.batch_bytes {
                state.last_full = state.last_batch;
            }
        }
        let Batch { mark, records, meta_rows, compaction } = batch;
        let compaction = compaction.map(Arc::new);
        let pending = PendingBatch { mark, records, meta_rows, compaction, last, bytes };
        state.pending.push_back(Arc::new(pending));
        // The writer waits after the first batch until there is enough for one write. Waking it for
        // every batch would cost more than the write.
        let reaches = |size| before.1 < size && state.pending_bytes >= size;
        if before.0 || reaches(step_bytes()) || reaches(self.options.batch_bytes) {
            self.work.notify_one();
        }
        Ok(())
    }

    /// Waits until everything that is enqueued is written.
    pub(super) fn drain(&self) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        let target = state.enqueued;
        state.awaited = state.awaited.max(target);
        self.work.notify_one();
        while state.written < target.min(state.enqueued) && state.failed.is_none() {
            self.await_progress(&mut state);
        }
        state.check()
    }

    /// Waits until compaction up to `revision` is complete, or up to the last scheduled revision if
    /// that is lower.
    pub(super) fn wait_compacted(&self, revision: i64) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        state.awaited = state.enqueued;
        self.work.notify_one();
        while state.compacted < revision.min(state.scheduled) && state.failed.is_none() {
            self.await_progress(&mut state);
        }
        state.check()
    }

    /// Prevents new steps of compaction.
    pub(super) fn pause(&self) {
        self.state.lock().pauses.push(0);
    }

    /// Waits for the current step of compaction.
    pub(super) fn await_step(&self) {
        let mut state = self.state.lock();
        while state.stepping && state.failed.is_none() {
            self.await_progress(&mut state);
        }
    }

    /// The reader that was done up to `before` is now done up to `now`; `None` ends its pause.
    pub(super) fn move_pause(&self, before: i64, now: Option<i64>) {
        let pauses = &mut self.state.lock().pauses;
        if let Some(at) = pauses.iter().position(|done| *done == before) {
            pauses.swap_remove(at);
        }
        pauses.extend(now);
        self.work.notify_one();
    }

    /// Runs a command on the writer thread and waits for it.
    pub(super) fn run(
        &self,
        make: impl FnOnce(Sender<Result<(), StoreError>>) -> Command,
    ) -> Result<(), StoreError> {
        let (reply, done): (_, Receiver<_>) = crossbeam_channel::bounded(1);
        {
            let mut state = self.state.lock();
            state.check()?;
            let command = make(reply);
            if matches!(command, Command::Replace(..)) {
                state.drop_unwritten();
            }
            let after = state.enqueued;
            state.commands.push_back((after, command));
            self.work.notify_one();
        }
        #[cfg(test)]
        self.step_until_answered(&done);
        // If the writer fails, it drops the sender of the reply.
        done.recv().unwrap_or_else(|_| self.state.lock().check())
    }

    pub(super) fn post(&self, command: Command) -> Result<(), StoreError> {
        let mut state = self.state.lock();
        state.check()?;
        if let Command::Resume(compaction) = &command {
            state.scheduled = state.scheduled.max(compaction.revision);
        }
        let after = state.enqueued;
        state.commands.push_back((after, command));
        self.work.notify_one();
        Ok(())
    }

    pub(super) fn stop(&self) {
        self.state.lock().stopping = true;
        self.work.notify_one();
    }

    /// The record at `revision` if it is in the queue, otherwise the database that may have it.
    pub(super) fn find(&self, revision: Revision) -> Result<Record, Option<Arc<Engine>>> {
        let state = self.state.lock();
        let index = state.pending.partition_point(|pending| pending.last < revision);
        let Some(pending) = state.pending.get(index) else {
            return Err((revision <= state.last).then(|| state.engine.clone()));
        };
        let records = &pending.records;
        match records.binary_search_by_key(&revision, |record| record.revision) {
            Ok(found) => Ok(records[found].clone()),
            Err(_) => Err(Some(state.engine.clone())),
        }
    }

    /// Where to read the records from `next` on.
    pub(super) fn source(&self, next: Revision) -> Source {
        let state = self.state.lock();
        let first = state.pending.iter().find_map(|pending| pending.records.first());
        let first = first.map(|record| record.revision);
        if first.is_some_and(|first| first <= next) {
            let index = state.pending.partition_point(|pending| pending.last < next);
            return Source::Window(state.pending.range(index..).cloned().collect());
        }
        Source::Database(state.engine.clone(), first)
    }

    /// Waits for work. From `ready_at` on, the writer can sync a step.
    pub(super) fn next_work(&self, step: Option<NextStep>, ready_at: Instant) -> Work {
        let mut state = self.state.lock();
        loop {
            if state.commands.front().is_some_and(|(after, _)| *after <= state.written)
                && let Some((_, command)) = state.commands.pop_front()
            {
                return Work::Run(command);
            }
            let (now, step) = (self.clock.now(), step.filter(|step| state.allows(*step)));
            if step.is_some_and(|step| step.is_owed) && !state.is_ending() {
                state.stepping = true;
                return Work::CompactionStep;
            }
            if state.pending.is_empty() && state.stopping {
                return Work::Stop;
            }
            let write_at = (!state.pending.is_empty())
                .then(|| state.schedule(self.options.linger, ready_at, now));
            if write_at.is_some_and(|due| now >= due || state.is_urgent(self.options.batch_bytes)) {
                state.write_at = None;
                return Work::Write(state.take(self.options.batch_bytes));
            }
            let compact_at = step.map(|step| step.at);
            if compact_at.is_some_and(|due| now >= due) {
                state.stepping = true;
                return Work::CompactionStep;
            }
            match [write_at, compact_at].into_iter().flatten().min() {
                Some(until) => {
                    let time = until.saturating_duration_since(now).max(Duration::from_micros(50));
                    self.work.wait_for(&mut state, time);
                }
                None => self.work.wait(&mut state),
            }
        }
    }

    /// The batches returned with [`Work::Write`] are in the database now.
    pub(super) fn written(&self, stored_bytes: u64) {
        self.with(|state| {
            let count = std::mem::take(&mut state.in_flight);
            let bytes: usize = state.pending.drain(..count).map(|pending| pending.bytes).sum();
            state.pending_bytes -= bytes;
            state.written += count as u64;
            state.stored_bytes = stored_bytes;
        });
    }

    pub(super) fn stepped(&self, stored_bytes: u64, dropped_bytes: u64, compacted: i64) {
        self.with(|state| {
            state.stepping = false;
            state.stored_bytes = stored_bytes;
            state.dropped_bytes += dropped_bytes;
            state.compacted = state.compacted.max(compacted);
        });
    }

    /// The writer has ended, and nothing will be written any more.
    pub(super) fn fail(&self, reason: String) {
        self.with(|state| {
            state.failed.get_or_insert(reason);
            state.stepping = false;
            state.commands.clear();
        });
    }
}

impl QueueState {
    fn check(&self) -> Result<(), StoreError> {
        self.failed.clone().map_or(Ok(()), |reason| Err(StoreError::Failed(reason)))
    }

    /// Whether every reader is past the runs that the compaction may change: those up to its
    /// revision, and the first that ends after it.
    fn allows(&self, step: NextStep) -> bool {
        self.pauses.iter().all(|done| *done > step.revision)
    }

    /// Only light writes throttle the background. Without writes no client gains from it, and under
    /// heavy ones the log and the history would grow faster than they are removed.
    fn is_light(&self, now: Instant) -> bool {
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| now < at + RECENT);
        is_recent(self.last_batch) && !is_recent(self.last_full)
    }

    /// When to write the waiting batches. Under light writes, a complete step goes early.
    fn schedule(&mut self, linger: Duration, ready_at: Instant, now: Instant) -> Instant {
        let mut at = self.write_at.unwrap_or(now + linger);
        if self.pending_bytes >= step_bytes() && self.is_light(now) {
            at = at.min(ready_at.max(now + STEP_LINGER));
        }
        *self.write_at.insert(at)
    }

    /// A member flushes before it stops.
    fn is_ending(&self) -> bool {
        self.stopping || self.commands.iter().any(|(_, it)| matches!(it, Command::Flush(_)))
    }

    fn is_urgent(&self, portion: usize) -> bool {
        self.stopping
            || self.awaited > self.written
            || self.pending_bytes >= portion
            || !self.commands.is_empty()
    }

    /// The batches for the next write: up to `portion` bytes, and not past a command.
    fn take(&mut self, portion: usize) -> Vec<Arc<PendingBatch>> {
        let before_command = self.commands.front().map_or(usize::MAX, |(after, _)| {
            usize::try_from(after - self.written).unwrap_or(usize::MAX)
        });
        let (mut bytes, mut rows) = (0, 0);
        let mut taken = Vec::new();
        for pending in self.pending.iter().take(before_command) {
            bytes += pending.bytes;
            rows += pending.meta_rows.len();
            if !taken.is_empty() && (bytes > portion || rows > ROWS_MAX) {
                break;
            }
            taken.push(pending.clone());
        }
        self.in_flight = taken.len();
        taken
    }

    /// Drops the batches that the writer has not taken, because the database they belong to is
    /// replaced.
    fn drop_unwritten(&mut self) {
        let bytes: usize = self.pending.drain(self.in_flight..).map(|pending| pending.bytes).sum();
        self.pending_bytes -= bytes;
        self.enqueued = self.written + self.in_flight as u64;
        for (after, _) in &mut self.commands {
            *after = (*after).min(self.enqueued);
        }
    }
}

fn memory_size(batch: &Batch) -> usize {
    let records = batch.records.iter().map(|record| {
        let value = match &record.kind {
            RecordKind::Put(kv) => kv.fields().value.len(),
            RecordKind::Tombstone(_) => 0,
        };
        record.key().len() + value + OVERHEAD
    });
    let rows = batch
        .meta_rows
        .iter()
        .map(|row| row.key.len() + row.value.as_ref().map_or(0, |value| value.len()) + OVERHEAD);
    OVERHEAD + records.sum::<usize>() + rows.sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::super::Store;
    use super::*;
    use crate::storage::disk::SimulatedDisk;

    const MS: Duration = Duration::from_millis(1);

    fn with_state(check: impl FnOnce(&mut QueueState, Instant)) {
        let disk = SimulatedDisk::new();
        let options = StoreOptions { linger: Duration::ZERO, ..StoreOptions::default() };
        let (store, _) = Store::open(&disk.root().join("state"), options).unwrap();
        store.shared().with(|state| check(state, Instant::now()));
    }

    #[test]
    fn writes_are_light_after_a_recent_batch_unless_the_queue_was_full() {
        with_state(|state, start| {
            assert!(!state.is_light(start));
            (state.last_full, state.last_batch) = (Some(start), Some(start + RECENT / 2));
            let after = |halves| state.is_light(start + RECENT / 2 * halves);
            assert_eq!([1, 2, 3].map(after), [false, true, false]);
        });
    }

    #[test]
    fn a_step_is_written_early_under_light_writes_and_no_write_is_put_off() {
        let step = step_bytes();
        for (bytes, is_heavy, pause, due) in [
            (step - 1, false, 0, 100),
            (step, false, 0, 15),
            (step, false, 28, 28),
            (step, false, 7000, 100),
            (step, true, 0, 100),
        ] {
            with_state(|state, start| {
                (state.last_batch, state.last_full) = (Some(start), is_heavy.then_some(start));
                state.pending_bytes = bytes;
                let at = |now| state.schedule(100 * MS, start + pause * MS, now) - start;
                assert_eq!([start, start + 3 * MS].map(at), [due * MS; 2]);
            });
        }
    }
}
