//! The writer thread, the only one that changes the database.
//!
//! It takes batches from the queue, packs their records into runs, and writes runs, meta rows and
//! applied position in one sled batch. Between batches it runs commands and steps of compaction,
//! the latter at half speed, or as fast as it takes to stay ahead of the writes.
//!
//! # Invariant
//! Each write includes the applied position with checksums that match the data after the write. A
//! failed write ends the thread, because the state of the database is unknown then.
//!
//! A batch with very many records (one request that deletes a million keys) or meta rows (the
//! leases of a snapshot) is written in several pieces, because sled keeps several copies of a whole
//! write in memory. Until the last piece, the stored position says "incomplete". So if the process
//! is killed in between, the store is empty at the next startup and is rebuilt. Readers find the
//! batch in the queue during that time.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use crate::state::mvcc::Revision;
use crate::storage::disk::{self, Job, Throttle};

use super::applied_index::StoredMark;
use super::cell::{self, Write};
use super::compaction::CompactionScan;
use super::defragmentation::FreshDatabase;
use super::engine::Engine;
use super::queue::{Adoption, Command, NextStep, PendingBatch, Shared, Work};
use super::run::{Changes, Packer};
use super::sealed::Sealed;
use super::{Compaction, StoreError};
use crate::state::MetaRow;

/// The writer waits for sled after this many bytes, because sled queues full buffers without a
/// limit. sled writes, and keeps in memory until then, several times the size of the data.
const FLUSH_BYTES: u64 = 4 << 20;
/// Records above this encoded size are written in pieces. Ordinary puts never reach it.
pub(super) const PIECE_BYTES: u64 = 4 << 20;
/// Meta rows that take more cells than this are written in pieces. For each cell, sled keeps a copy
/// of its page of about 4 KiB until the write has ended.
pub(super) const PIECE_CELLS: usize = 4096;
/// Approximate size that sled writes for a small cell in addition to its contents.
const CELL_COST: u64 = 512;
/// Cells of a snapshot in one write.
const ADOPTED_AT_ONCE: usize = 256;

pub(super) struct Writer {
    pub(super) shared: Arc<Shared>,
    pub(super) engine: Arc<Engine>,
    pub(super) generation: u64,
    pub(super) mark: StoredMark,
    /// Number of cells of each meta row that takes more than one.
    pub(super) row_cells: HashMap<Vec<u8>, u32>,
    /// Holds the newest run, which the next records extend.
    pub(super) packer: Packer,
    pub(super) compaction_scan: Option<CompactionScan>,
    pub(super) next_compaction: Option<Arc<Compaction>>,
    pub(super) compact_at: Instant,
    /// The throttle of the syncs of growing files.
    pub(super) syncs: Throttle,
    /// The throttle of the running compaction, and of the writes between its steps.
    pub(super) throttle: Throttle,
    pub(super) unflushed: u64,
}

impl Drop for Writer {
    fn drop(&mut self) {
        // Ends all waits for this thread. An earlier error is kept.
        self.shared.fail("its writer has ended".into());
    }
}

impl Writer {
    /// Runs until the store is dropped or a write fails.
    pub(super) fn work(mut self) {
        while self.work_once(self.next_step()) {}
    }

    pub(super) fn next_step(&self) -> Option<NextStep> {
        let (scan, at) = (self.compaction_scan.as_ref()?, self.compact_at);
        Some(NextStep { revision: scan.revision(), at, is_owed: scan.debt.is_due() })
    }

    /// Waits for the next task and does it. Returns whether to go on.
    pub(super) fn work_once(&mut self, step: Option<NextStep>) -> bool {
        let work = self.shared.next_work(step, self.syncs.ready_at());
        let is_last = matches!(work, Work::Stop);
        let done = match work {
            Work::Write(batches) => self.write(&batches),
            Work::Run(command) => self.run(command),
            Work::CompactionStep => self.compaction_step(),
            Work::Stop => self.engine.flush(),
        };
        if let Err(error) = &done {
            if matches!(error, StoreError::Damaged(_)) {
                self.shared.directory.mark_corrupt(&error.to_string());
            }
            tracing::error!(%error, "the applied state cannot be written");
            self.shared.fail(error.to_string());
        }
        done.is_ok() && !is_last
    }

    fn write(&mut self, batches: &[Arc<PendingBatch>]) -> Result<(), StoreError> {
        for record in batches.iter().flat_map(|pending| &pending.records) {
            self.packer.push(record);
            if self.packer.sums.bytes >= PIECE_BYTES {
                self.mark.last = record.revision;
                self.write_piece(Vec::new())?;
            }
        }
        let mut row_cells = Vec::new();
        for row in batches.iter().flat_map(|pending| &pending.meta_rows) {
            if row_cells.len() >= PIECE_CELLS {
                self.write_piece(std::mem::take(&mut row_cells))?;
            }
            self.write_row(row, &mut row_cells);
        }
        if let Some(newest) = batches.last() {
            self.mark.applied = newest.mark.clone();
            self.mark.last = newest.last;
        }
        self.write_packed(row_cells)?;
        self.shared.written(self.mark.sums.bytes);
        for compaction in batches.iter().filter_map(|pending| pending.compaction.as_ref()) {
            self.schedule(compaction.clone());
        }
        Ok(())
    }

    /// Writes a piece after which the store is still incomplete.
    fn write_piece(&mut self, row_cells: Vec<Write>) -> Result<(), StoreError> {
        self.mark.applied.index = 0;
        self.write_packed(row_cells)
    }

    /// Performs one write: the packed records, the cells of meta rows, and the current position.
    fn write_packed(&mut self, row_cells: Vec<Write>) -> Result<(), StoreError> {
        let (mut changes, sums) = self.packer.take();
        self.mark.rows = self.mark.rows.wrapping_add(self.engine.rows_change(&row_cells)?);
        let written = sums.bytes + cost(&row_cells);
        changes.cells.extend(row_cells);
        self.mark.sums.add(sums);
        if let Some(scan) = &mut self.compaction_scan {
            scan.debt.add_write(sums.bytes);
        }
        let begin = Instant::now();
        self.write_changes(changes)?;
        self.shared.options.writes.observe(begin.elapsed());
        self.flush_after(written)
    }

    /// Writes the changes and the current position. If there is time, it syncs the files that have
    /// grown by a step.
    fn write_changes(&mut self, changes: Changes) -> Result<(), StoreError> {
        let grown = changes.file_writes.iter().filter(|write| !write.completed().is_empty());
        let grown: Vec<u64> = grown.map(|write| write.id).collect();
        self.engine.write_with(changes, Some(&self.mark), &mut self.throttle)?;
        self.syncs.try_step(|| grown.into_iter().try_for_each(|id| self.engine.files.sync(id)))
    }

    pub(super) fn flush_after(&mut self, bytes: u64) -> Result<(), StoreError> {
        self.unflushed += bytes;
        if self.unflushed >= FLUSH_BYTES {
            self.unflushed = 0;
            self.engine.flush()?;
        }
        Ok(())
    }

    fn write_row(&mut self, row: &MetaRow, cells: &mut Vec<Write>) {
        let stem = cell::row_key(row.table, &row.key);
        let before = self.row_cells.remove(&stem).unwrap_or(1);
        let now = match &row.value {
            Some(value) => cell::split_value(&stem, value, cells),
            None => 0,
        };
        cells.extend((now..before).map(|part| (cell::part_key(&stem, part), None)));
        if now > 1 {
            self.row_cells.insert(stem, now);
        }
    }

    fn run(&mut self, command: Command) -> Result<(), StoreError> {
        match command {
            Command::Flush(reply) => {
                // A failed sync is final: a retry does not write the pages that the kernel has
                // dropped.
                self.engine.sync()?;
                let _ = reply.send(Ok(()));
            }
            Command::MoveTo(fresh, reply) => {
                // If the copy fails, the old database stays in use.
                let _ = reply.send(self.move_to(*fresh));
            }
            Command::Replace(aside, reply) => {
                self.replace(aside)?;
                let _ = reply.send(Ok(()));
            }
            Command::Resume(compaction) => self.schedule(compaction),
            Command::Seal(reply) => {
                self.close_run();
                let StoredMark { last, sums, .. } = self.mark;
                let _ = reply.send(Sealed { engine: self.engine.clone(), last, sums });
            }
            Command::Adopt(adoption, reply) => {
                let _ = reply.send(self.adopt(adoption));
            }
        }
        Ok(())
    }

    /// Leaves the newest run as it was last written.
    fn close_run(&mut self) {
        self.packer = Packer::default();
    }

    /// Fills the empty database with runs whose files it shares. It stays incomplete.
    fn adopt(&mut self, Adoption { cells, files, sums }: Adoption) -> Result<(), StoreError> {
        let mut changes = Changes::default();
        for cell in cells {
            let cell = cell?;
            if let Some(id) = cell.file()? {
                self.engine.files.share(&files, id)?;
            }
            changes.put_cell(&cell);
            self.mark.last = cell.last;
            if changes.cells.len() >= ADOPTED_AT_ONCE {
                self.engine.write(std::mem::take(&mut changes), Some(&self.mark))?;
                self.engine.flush()?;
            }
        }
        self.mark.sums = sums;
        self.engine.write(changes, Some(&self.mark))?;
        let last = self.mark.last;
        self.shared.with(|state| (state.stored_bytes, state.last) = (sums.bytes, last));
        Ok(())
    }

    fn schedule(&mut self, compaction: Arc<Compaction>) {
        let done = self.mark.compacted;
        if compaction.revision <= done {
            self.shared.with(|state| state.compacted = state.compacted.max(done));
        } else if self.compaction_scan.is_none() {
            self.compaction_scan = Some(CompactionScan::new(compaction));
            self.renew_throttle();
            self.compact_at = self.shared.clock.now();
        } else if self.next_compaction.as_ref().is_none_or(|c| c.revision < compaction.revision) {
            // A newer compaction removes everything that an older one would.
            self.next_compaction = Some(compaction);
        }
    }

    fn renew_throttle(&mut self) {
        self.throttle = match self.compaction_scan {
            Some(_) => self.shared.throttle(Job::WRITER),
            None => Throttle::off(),
        };
    }

    fn compaction_step(&mut self) -> Result<(), StoreError> {
        let Some(compaction_scan) = &mut self.compaction_scan else { return Ok(()) };
        let (began, syncs_left) = (self.shared.clock.now(), self.throttle.syncs_left());
        let step = compaction_scan.step(&self.engine, &mut self.throttle)?;
        self.mark.sums.subtract(step.removed);
        let counts = self.shared.options.compactions.clone();
        counts.keys.fetch_add(step.removed.count, Ordering::Relaxed);
        if step.done {
            counts.total.observe_ms(compaction_scan.began().elapsed());
            counts.ended();
            self.mark.compacted = compaction_scan.revision();
            tracing::info!(
                compact_revision = compaction_scan.revision(),
                took = ?compaction_scan.began().elapsed(),
                "finished scheduled compaction"
            );
            self.compaction_scan = self.next_compaction.take().map(CompactionScan::new);
        }
        if !step.changes.cells.is_empty() && self.packer.open_run() <= step.reached {
            self.close_run();
        }
        if step.done || !step.changes.cells.is_empty() {
            self.write_changes(step.changes)?;
        }
        self.flush_after(step.written)?;
        self.shared.stepped(self.mark.sums.bytes, step.dropped, self.mark.compacted);
        // Half speed: a pause as long as the step leaves CPU time for consensus.
        let now = self.shared.clock.now();
        counts.pause.observe_ms(now - began);
        // The syncs of its throttle count as a part of the pause.
        self.compact_at =
            now + (now - began).saturating_sub(syncs_left - self.throttle.syncs_left());
        if step.done {
            self.renew_throttle();
        }
        Ok(())
    }

    /// Ends a defragmentation. Its caller removes the old database.
    fn move_to(&mut self, mut fresh: FreshDatabase) -> Result<(), StoreError> {
        fresh.complete(&self.engine, &self.mark, &mut self.shared.throttle(Job::WRITER))?;
        self.shared.directory.publish(fresh.generation)?;
        self.swap(fresh.generation, fresh.engine);
        self.shared.with(|state| state.dropped_bytes += fresh.dropped);
        Ok(())
    }

    /// Replaces the database with an empty one.
    fn replace(&mut self, aside: Option<String>) -> Result<(), StoreError> {
        let directory = self.shared.directory.clone();
        let old_generation = self.generation;
        let generation = directory.begin()?;
        let fresh =
            Engine::open(&directory.generation(generation), self.shared.options.cache_bytes)?;
        fresh.sync()?;
        directory.publish(generation)?;
        self.mark = StoredMark::default();
        self.row_cells.clear();
        self.compaction_scan = None;
        self.next_compaction = None;
        self.renew_throttle();
        self.unflushed = 0;
        let old = self.swap(generation, fresh);
        self.shared.with(|state| {
            state.stored_bytes = 0;
            state.last = Revision::default();
            state.compacted = 0;
            state.scheduled = 0;
        });
        match aside {
            Some(reason) => {
                let kept = directory.set_aside(old_generation)?;
                tracing::warn!(reason, kept = %kept.display(), "a damaged applied state was set aside");
            }
            None => remove(&old, &mut Throttle::off()),
        }
        Ok(())
    }

    /// Makes `fresh` the current database; returns the old one. Reads in progress may still use it.
    fn swap(&mut self, generation: u64, fresh: Engine) -> Arc<Engine> {
        self.generation = generation;
        self.close_run();
        let fresh = Arc::new(fresh);
        self.shared.with(|state| state.engine = fresh.clone());
        std::mem::replace(&mut self.engine, fresh)
    }
}

/// Approximate size that sled writes for cells of meta rows.
fn cost(cells: &[Write]) -> u64 {
    let value = |(_, value): &Write| value.as_ref().map_or(0, Vec::len) as u64;
    cells.iter().map(|cell| value(cell) + CELL_COST).sum()
}

/// Removes the files of a replaced database after its last read. If that fails, the next open
/// removes them.
pub(super) fn remove(engine: &Arc<Engine>, throttle: &mut Throttle) {
    // A read takes milliseconds, and would report a missing file of a record as damage.
    while Arc::strong_count(engine) > 1 {
        #[cfg(test)]
        assert!(!disk::is_simulated(engine.dir()), "the wait would not end");
        std::thread::sleep(Duration::from_millis(1));
    }
    // What this leaves goes with the directory.
    let _ = engine.files.remove_all(throttle);
    if let Err(error) = disk::remove_dir_all(engine.dir()) {
        tracing::warn!(%error, "an old applied state could not be removed");
    }
}
