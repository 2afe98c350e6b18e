//! The runs of the store at one moment, for a snapshot or a defragmentation.
//!
//! # Invariant
//! Sealed runs do not change while they are read: the writer has closed the newest one, compaction
//! changes only those that were read, and a database that a defragmentation replaces stays until its
//! last reader is done.

use std::sync::Arc;

use crossbeam_channel::Receiver;

use super::cell::Checksums;
use super::engine::Engine;
use super::record_files::RecordFiles;
use super::run::RunCell;
use super::{CompactionPause, StoreError};
use crate::state::mvcc::Revision;
use crate::storage::disk::Job;

/// The writer's answer to a request to seal.
pub(super) struct Sealed {
    pub engine: Arc<Engine>,
    pub last: Revision,
    pub sums: Checksums,
}

/// The runs with everything that was enqueued before [`Store::seal`](super::Store::seal).
pub(in crate::storage) struct SealedRuns {
    pub(super) sealed: Receiver<Sealed>,
    pub(super) pause: CompactionPause,
}

impl SealedRuns {
    /// Waits until the runs are written.
    pub(super) fn wait(&self) -> Result<Sealed, StoreError> {
        let store = &self.pause.store;
        #[cfg(test)]
        store.shared().step_until_answered(&self.sealed);
        self.sealed.recv().map_err(|_| StoreError::Failed(store.is_failed().unwrap_or_default()))
    }

    /// Waits until the runs are written, gives `files` those of their files that it lacks, and calls
    /// `f` with each run, in order. Returns the checksums of their records.
    ///
    /// A file is verified and synced before it is shared: afterwards the log with its records may go.
    pub fn share_with<E: From<StoreError>>(
        mut self,
        files: &RecordFiles,
        mut f: impl FnMut(&RunCell) -> Result<(), E>,
    ) -> Result<Checksums, E> {
        let shared = files.ids()?;
        let store = self.pause.store.clone();
        let Sealed { engine, last, sums } = self.wait()?;
        let (mut next, mut buffer) = (Revision::default(), Vec::new());
        let mut throttle = store.throttle(Job::SNAPSHOT);
        loop {
            let cells = store.report_damage(engine.read_cells(next..=last))?;
            let Some(end) = cells.last() else { break };
            next = end.last.successor();
            for cell in &cells {
                let file = cell.file().map_err(StoreError::from)?;
                if let Some(id) = file.filter(|id| !shared.contains(id)) {
                    let rest = || throttle.after_step();
                    // In this order, because only synced pages can leave the page cache.
                    store.report_damage(engine.files.sync(id))?;
                    store.report_damage(cell.verify_in_steps(&engine.files, &mut buffer, rest))?;
                    files.share(&engine.files, id)?;
                }
                f(cell)?;
                // Under heavy writes snapshots follow each other, so whole pauses would starve compaction.
                self.pause.release_up_to(cell.last);
            }
        }
        store.check_epoch(self.pause.epoch)?;
        Ok(sums)
    }
}
