//! Defragmentation: moves everything into a new database, while the old one takes writes.
//!
//! The caller's thread copies the runs in passes. Each pass copies what was written during the one
//! before. The writer copies the last runs and the meta rows, and switches to the new database.
//!
//! # Invariant
//! Copied runs do not change in the old database: compaction is paused, and no reset runs.
//! The new database becomes the current one only if its checksums equal those of the old one.

use super::applied_index::StoredMark;
use super::cell::{self, Checksums};
use super::engine::Engine;
use super::queue::Command;
use super::run::{Changes, LargeRecords, Packer, RunCell};
use super::writer::{PIECE_CELLS, remove};
use super::{Store, StoreError};
use crate::state::MetaRow;
use crate::state::mvcc::Revision;
use crate::storage::disk::{self, Job, Throttle};
use crate::util::simulated;

/// After a pass over at most this many bytes, the writer takes over.
const LAST_PASS_BYTES: usize = 4 << 20;

/// A new database that is being filled.
pub(super) struct FreshDatabase {
    pub(super) generation: u64,
    pub(super) engine: Engine,
    /// Size of the old files that it does not share.
    pub(super) dropped: u64,
    packer: Packer,
    sums: Checksums,
    /// The first revision that is not copied.
    next: Revision,
}

pub(super) fn defragment(store: &Store) -> Result<(), StoreError> {
    let shared = store.shared();
    let _alone = shared.new_generation.lock();
    let generation = shared.directory.begin()?;
    let moved = move_to(store, generation);
    if moved.is_err() && shared.directory.current().is_ok_and(|it| it != Some(generation)) {
        let _ = disk::remove_dir_all(&shared.directory.generation(generation));
    }
    moved
}

fn move_to(store: &Store, generation: u64) -> Result<(), StoreError> {
    let (shared, pause) = (store.shared(), store.pause_compaction());
    let engine =
        Engine::open(&shared.directory.generation(generation), shared.options.cache_bytes)?;
    let (packer, sums, next) = Default::default();
    let mut fresh = Box::new(FreshDatabase { generation, engine, dropped: 0, packer, sums, next });
    let (mut previous, mut throttle) = (u64::MAX, store.throttle(Job::DEFRAGMENTATION));
    loop {
        let (sealed, before) = (store.seal()?.wait()?, fresh.sums.bytes);
        throttle.resume();
        fresh.copy_runs(&sealed.engine, sealed.last, &mut throttle)?;
        let copied = fresh.sums.bytes - before;
        // The passes must shrink. Compaction is paused, so endless passes would fill the quota.
        if copied <= simulated::size(LAST_PASS_BYTES, 200) as u64 || copied > previous / 4 * 3 {
            break;
        }
        previous = copied;
        // Leaves little for the writer's sync.
        fresh.engine.sync()?;
    }
    let old = shared.engine();
    shared.run(|reply| Command::MoveTo(fresh, reply))?;
    drop(pause);
    throttle.resume();
    remove(&old, &mut throttle);
    Ok(())
}

impl FreshDatabase {
    /// Shares the dense files up to `last`, and packs the other runs anew.
    fn copy_runs(
        &mut self,
        old: &Engine,
        last: Revision,
        throttle: &mut Throttle,
    ) -> Result<(), StoreError> {
        loop {
            let cells = old.read_cells(self.next..=last)?;
            let Some(end) = cells.last() else { return Ok(()) };
            self.next = end.last.successor();
            for cell in &cells {
                self.copy_run(old, cell, throttle)?;
                throttle.after_step();
                if !self.packer.changes.file_writes.is_empty() {
                    self.engine.write_with(
                        std::mem::take(&mut self.packer.changes),
                        None,
                        throttle,
                    )?;
                }
            }
            self.engine.write(std::mem::take(&mut self.packer.changes), None)?;
            self.engine.flush()?;
        }
    }

    fn copy_run(
        &mut self,
        old: &Engine,
        cell: &RunCell,
        throttle: &mut Throttle,
    ) -> Result<(), StoreError> {
        if let Some(records) = cell.large_records()?.filter(LargeRecords::is_dense) {
            self.sums.add(records.sums);
            return self.share(old, cell, records.file);
        }
        let run = cell.read_with(&old.files, None, throttle)?;
        let records = run.records()?;
        records.iter().for_each(|stored| self.sums.add(stored.sums()));
        if let Some(id) = run.file.filter(|_| run.is_dense()) {
            return self.share(old, cell, id);
        }
        self.dropped += run.file_bytes();
        self.packer.copy(&run, &records, throttle);
        Ok(())
    }

    fn share(&mut self, old: &Engine, cell: &RunCell, file: u64) -> Result<(), StoreError> {
        self.packer.end_run();
        self.packer.changes.put_cell(cell);
        self.engine.files.share(&old.files, file)
    }

    /// Copies the last runs and the meta rows. Only the writer calls it, so `old` does not change.
    pub(super) fn complete(
        &mut self,
        old: &Engine,
        mark: &StoredMark,
        throttle: &mut Throttle,
    ) -> Result<(), StoreError> {
        self.copy_runs(old, mark.last, throttle)?;
        self.engine.write_with(std::mem::take(&mut self.packer).finish().0, None, throttle)?;
        if self.sums != mark.sums {
            return Err(StoreError::Damaged("records are missing or duplicated".into()));
        }
        let mut next = Some(Vec::new());
        while let Some(from) = next {
            let rows = old.read_rows(&from, PIECE_CELLS)?;
            let mut cells = Vec::new();
            for (MetaRow { table, key, value }, _) in rows.entries {
                let stem = cell::row_key(table, &key);
                let value = value.unwrap_or_default();
                cell::split_value(&stem, &value, &mut cells);
            }
            self.engine.write(cells.into(), None)?;
            self.engine.flush()?;
            next = rows.next;
        }
        // The new database becomes valid only with the applied position.
        self.engine.write(Changes::default(), Some(mark))?;
        self.engine.sync()
    }
}
