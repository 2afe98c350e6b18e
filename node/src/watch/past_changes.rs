//! Reads the changes for a catch-up job from the store.
//!
//! # Invariant
//! It copies only the changes that a watcher of the job needs, and fetches a replaced version only
//! for `prev_kv`. It never waits for the disk while it has locked the state.

use std::cell::Cell;
use std::ops::ControlFlow;

use super::CatchUp;
use crate::state::apply::State;
use crate::state::mvcc::{self, Change, Found, History, HistoryError, OnPut, Record, Revision};
use crate::storage::store::{Store, StoreError};
use crate::util::sharded::Sharded;

/// Bytes of history that one catch-up job reads: the maximum size of one response.
const CATCH_UP_BYTES: usize = 16 << 20;
/// What a change counts besides its key and value.
const CHANGE_BYTES: usize = 64;
/// The size of the replaced versions is checked after this many.
const FETCHED_AT_ONCE: usize = 16;

/// Reads the changes for a job, up to a bounded number of bytes.
pub(crate) fn read(
    job: &mut CatchUp,
    store: &Store,
    state: &Sharded<State>,
) -> Result<Vec<Change>, StoreError> {
    let Some((from, to)) = job.read() else { return Ok(Vec::new()) };
    let epoch = store.epoch();
    let (mut records, mut bytes, mut last) = (Vec::new(), 0, from);
    store.scan(Revision::new(from, 0), to, &mut |record| {
        if record.revision.main != last && bytes > CATCH_UP_BYTES {
            job.stop_after(last);
            return ControlFlow::Break(());
        }
        last = record.revision.main;
        let size =
            CHANGE_BYTES + record.key().len() + record.put().map_or(0, |put| put.value.len());
        // The replaced version probably has the same size.
        bytes += if job.needs_previous(record.key()) { 2 * size } else { size };
        records.extend(job.needs(record.key()).then(|| record.to_record()));
        ControlFlow::Continue(())
    })?;
    let replaced_by = |record: &Record| match job.needs_previous(record.key()) {
        true => state.read().kv.version_at(record.key(), record.revision.main - 1),
        false => None,
    };
    let mut replaced: Vec<Option<Found>> = records.iter().map(replaced_by).collect();
    let fetched = fetch_replaced(&records, &mut replaced, store);
    store.check_epoch(epoch)?;
    fetched?;
    if let Some(left_out) = records.get(replaced.len()) {
        job.stop_after(left_out.revision.main - 1);
    }
    // A compaction may have removed a version since the index found it.
    let replaced = replaced.into_iter().map(|found| found?.into_version().ok());
    Ok(records
        .into_iter()
        .zip(replaced)
        .map(|(record, previous)| Change { record, previous })
        .collect())
}

/// Fetches the versions that `records` replaced. Their sizes are not known before, so it cuts whole
/// revisions off `replaced` when they turn out to be too large. The first revision stays.
fn fetch_replaced(
    records: &[Record],
    replaced: &mut Vec<Option<Found>>,
    history: &dyn History,
) -> Result<(), HistoryError> {
    let end_of =
        |at: usize| records.partition_point(|it| it.revision.main <= records[at].revision.main);
    let start_of =
        |at: usize| records.partition_point(|it| it.revision.main < records[at].revision.main);
    while replaced.len() > end_of(0) {
        let limited = Limited { history, bytes: Cell::new(0), count: Cell::new(0) };
        mvcc::fetch(replaced.iter_mut().flatten(), &limited, true)?;
        if !limited.is_used_up() {
            return Ok(());
        }
        replaced.truncate(start_of(limited.count.get().min(replaced.len() / 2)).max(end_of(0)));
    }
    mvcc::fetch(replaced.iter_mut().flatten(), history, true)
}

/// A history that stops reading after [`CATCH_UP_BYTES`], and counts what it has read.
struct Limited<'a> {
    history: &'a dyn History,
    bytes: Cell<usize>,
    count: Cell<usize>,
}

impl Limited<'_> {
    fn is_used_up(&self) -> bool {
        self.bytes.get() >= CATCH_UP_BYTES
    }
}

impl History for Limited<'_> {
    fn puts_at(&self, revisions: &[Revision], found: OnPut<'_>) -> Result<(), HistoryError> {
        let parts = revisions.chunks(FETCHED_AT_ONCE).take_while(|_| !self.is_used_up());
        parts.enumerate().try_for_each(|(number, part)| {
            self.history.puts_at(part, &mut |position, fields| {
                self.bytes.update(|bytes| bytes + fields.value.len());
                self.count.update(|count| count + 1);
                found(number * FETCHED_AT_ONCE + position, fields);
            })
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::mvcc::{Fields, RecordKind};

    /// Has this value at every revision.
    struct Uniform(Vec<u8>);

    impl History for Uniform {
        fn puts_at(&self, revisions: &[Revision], found: OnPut<'_>) -> Result<(), HistoryError> {
            for (position, at) in revisions.iter().enumerate() {
                found(
                    position,
                    Fields { value: &self.0, mod_revision: at.main, ..Fields::default() },
                );
            }
            Ok(())
        }
    }

    #[test]
    fn large_replaced_versions_shorten_a_job_to_whole_revisions() {
        for (size, per_revision, kept) in
            [(10, 1, 100), (1 << 20, 1, 8), (1 << 20, 5, 15), (1 << 20, 20, 20)]
        {
            let deletion = |n: i64| Record {
                revision: Revision::new(200 + n / per_revision, n % per_revision),
                kind: RecordKind::Tombstone(Default::default()),
            };
            let records: Vec<Record> = (0..100).map(deletion).collect();
            let mut replaced =
                (0..100).rev().map(|n| Some(Found::Stored(Revision::new(n, 0)))).collect();
            fetch_replaced(&records, &mut replaced, &Uniform(vec![0; size])).unwrap();
            let found = replaced
                .into_iter()
                .map(|it| it.unwrap().into_version().unwrap().fields().mod_revision);
            assert_eq!(Vec::from_iter(found), Vec::from_iter((0..100).rev().take(kept)));
        }
        fetch_replaced(&[], &mut Vec::new(), &Uniform(Vec::new())).unwrap();
    }
}
