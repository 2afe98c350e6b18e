//! Physical compaction: removes compacted versions of keys from the disk, in small steps.
//!
//! Which versions those are is decided by `state::mvcc::sweep`, after a compaction is applied.
//!
//! A step reads some consecutive runs and drops the records that are no longer needed. A file that has
//! lost only a few keeps its bytes and gets a new index. Other runs are written again, joined with
//! their neighbours so that no small runs remain. The index of a file of large records lists them
//! all. Such a file is usually not read if it loses none, and if few remain, only those are read.
//! A step only plans the changes. The writer applies them in one write together with the applied
//! position.
//!
//! # Invariant
//! Records after the revision and those in `keep` are never removed. Repeating a step has no
//! effect, so a scan that was interrupted by a restart simply starts again.

use std::ops::Range;
use std::sync::Arc;
use std::time::Instant;

use crate::state::mvcc::Revision;
use crate::storage::disk::Throttle;
use crate::util::simulated;

use super::cell::Checksums;
use super::debt::{Debt, step_bytes};
use super::engine::Engine;
use super::run::{Blocks, Changes, LargeRecords, Packer, Part, Run, Stored};
use super::{Compaction, StoreError};

/// Files that a step passes without reading them whole.
const UNREAD_FILES_MAX: usize = 8;
/// One more read costs about as much as reading this many more bytes.
const READ_COST_BYTES: usize = 32 << 10;
/// A run of less than this size is joined with small neighbours.
const SMALL_BYTES: usize = 64 << 10;
/// A file is written again when less than this percentage of it is in use. So the files take at most
/// 1.25 times the size of their records.
const USED_PERCENT_MIN: usize = 80;

/// A compaction in progress.
pub(super) struct CompactionScan {
    compaction: Arc<Compaction>,
    next: Revision,
    began: Instant,
    pub(super) debt: Debt,
}

/// The changes of one step.
#[derive(Default)]
pub(super) struct CompactionStep {
    pub(super) changes: Changes,
    pub(super) removed: Checksums,
    /// Size of the runs that were read whole. A single run may exceed the size of a step.
    read: u64,
    /// Encoded size of the records in `changes`.
    pub(super) written: u64,
    /// Size of the files that `changes` remove.
    pub(super) dropped: u64,
    /// The last run that `changes` may replace.
    pub(super) reached: Option<Revision>,
    pub(super) done: bool,
}

/// What a compaction leaves of a run.
struct Remainder<'a> {
    run: &'a Run,
    kept: Vec<Stored<'a>>,
    /// The positions of `kept` in the run.
    blocks: Blocks,
    has_changed: bool,
}

impl CompactionScan {
    pub(super) fn new(compaction: Arc<Compaction>) -> Self {
        Self {
            compaction,
            next: Revision { main: 0, sub: 0 },
            began: Instant::now(),
            debt: Debt::default(),
        }
    }

    pub(super) fn began(&self) -> Instant {
        self.began
    }

    pub(super) fn revision(&self) -> i64 {
        self.compaction.revision
    }

    /// Processes the next runs.
    pub(super) fn step(
        &mut self,
        engine: &Engine,
        throttle: &mut Throttle,
    ) -> Result<CompactionStep, StoreError> {
        let step = match self.pass_by_index(engine, throttle)? {
            Some(step) => step,
            None => self.read_and_filter(engine, throttle)?,
        };
        self.debt.add_step(step.read.max(step.dropped), step.removed.bytes);
        Ok(step)
    }

    /// Passes the next files, as long as their index shows that they need not be read whole. Writes
    /// wait for a step, and the disk may be slow.
    fn pass_by_index(
        &mut self,
        engine: &Engine,
        throttle: &mut Throttle,
    ) -> Result<Option<CompactionStep>, StoreError> {
        let (mut step, mut packer) = (CompactionStep::default(), Packer::default());
        for cell in engine.read_some_cells(self.next, UNREAD_FILES_MAX)? {
            let Some(records) = cell.large_records()? else { break };
            let mut kept = records.places.clone();
            kept.retain(|(at, _)| self.compaction.keeps(*at));
            let stays = kept.len() == records.places.len() && records.is_dense();
            if are_few(&kept, &records) {
                packer.changes.remove_cell(cell.last);
                packer.changes.old_files.push(records.file);
                if !throttle.is_active() {
                    engine.files.start_reading(records.file, kept.iter().map(|it| it.1.clone()));
                }
                for (from, _) in kept {
                    let run = cell.read(&engine.files, Some(Part::From { from, bytes: 0 }))?;
                    packer.copy(&run, &run.records()?, throttle);
                }
                // A snapshot may keep the file for some time.
                engine.files.uncache(records.file);
                step.removed.add(records.sums);
                step.dropped += records.file_bytes as u64;
            } else if stays {
                packer.end_run();
            } else {
                break;
            }
            step.reached = Some(cell.last);
            self.next = cell.last.successor();
            step.done = cell.last.main > self.revision();
            if step.done || packer.sums.bytes >= step_bytes() {
                break;
            }
        }
        let (changes, written) = packer.finish();
        step.removed.subtract(written);
        Ok(step.reached.map(|_| CompactionStep { changes, written: written.bytes, ..step }))
    }

    fn read_and_filter(
        &mut self,
        engine: &Engine,
        throttle: &mut Throttle,
    ) -> Result<CompactionStep, StoreError> {
        let mut read = engine.read_runs(self.next, step_bytes(), throttle)?;
        let older = read.runs.partition_point(|run| run.last.main <= self.revision());
        let done = read.next.is_none() || older < read.runs.len();
        // The run after the older ones may begin before the revision.
        read.runs.truncate(older + 1);
        self.next = read.next.unwrap_or(self.next);
        let mut removed = Checksums::default();
        let remainders = read.runs.iter().map(|run| self.remainder(run, &mut removed));
        let remainders = remainders.collect::<Result<Vec<_>, _>>()?;
        let (mut packer, mut dropped) = (Packer::default(), 0);
        for group in remainders.chunk_by(|one, next| one.needs_packing() && next.needs_packing()) {
            match group {
                [one] if !one.has_changed => {}
                [one] if !one.needs_packing() => one.replace_index(&mut packer.changes),
                _ => dropped += repack(group, &mut packer, throttle),
            }
        }
        let (changes, written) = packer.finish();
        let reached = read.runs.last().map(|run| run.last);
        let (read, written) =
            (read.runs.iter().map(|it| it.bytes.len() as u64).sum(), written.bytes);
        Ok(CompactionStep { changes, removed, read, written, dropped, reached, done })
    }

    fn remainder<'a>(
        &self,
        run: &'a Run,
        removed: &mut Checksums,
    ) -> Result<Remainder<'a>, StoreError> {
        let (mut kept, mut blocks, mut has_changed) = (Vec::new(), Blocks::default(), false);
        for stored in run.records()? {
            let at = stored.record.revision;
            if self.compaction.keeps(at) {
                blocks.push(at, stored.range.start, &[run.encoded(&stored)]);
                kept.push(stored);
            } else {
                removed.add(stored.sums());
                has_changed = true;
            }
        }
        Ok(Remainder { run, kept, blocks, has_changed })
    }
}

impl Remainder<'_> {
    /// Whether the run is worth writing again: it is small, too empty, or has too many gaps for
    /// an index.
    fn needs_packing(&self) -> bool {
        let has_too_many_gaps = self.has_changed && self.blocks.is_full();
        let small = simulated::size(SMALL_BYTES, 150);
        let used_min = small.max(self.run.bytes.len() / 100 * USED_PERCENT_MIN);
        has_too_many_gaps || self.blocks.bytes() < used_min
    }

    fn replace_index(&self, changes: &mut Changes) {
        let id = self.run.file.expect("a run in a cell is small");
        changes.remove_cell(self.run.last);
        changes.put_index(id, self.run.bytes.len(), &self.blocks);
    }
}

/// Whether it is clearly faster to read the `kept` records one by one than to read their file.
fn are_few(kept: &[(Revision, Range<usize>)], records: &LargeRecords) -> bool {
    let per_read = simulated::size(READ_COST_BYTES, 0);
    let cost: usize = kept.iter().map(|(_, place)| place.len() + per_read).sum();
    cost < records.sums.bytes as usize / 4 * 3
}

/// Replaces neighbouring runs by new ones; returns the size of their files.
fn repack(group: &[Remainder<'_>], packer: &mut Packer, throttle: &mut Throttle) -> u64 {
    for remainder in group {
        packer.changes.remove_cell(remainder.run.last);
        packer.changes.old_files.extend(remainder.run.file);
        packer.copy(remainder.run, &remainder.kept, throttle);
    }
    packer.end_run();
    group.iter().map(|remainder| remainder.run.file_bytes()).sum()
}
