//! Reads the records at given revisions, from the unwritten batches or from the database.
//!
//! # Invariant
//! Records that lie close together share one read. The database is held for one read at a time, so
//! neither the writer nor a defragmentation waits for a long list.

use super::StoreError;
use super::queue::Shared;
use crate::state::mvcc::{OnPut, Revision};
use crate::storage::record_codec::RecordView;

/// See [`History::puts_at`](crate::state::mvcc::History::puts_at).
pub(super) fn puts_at(
    shared: &Shared,
    revisions: &[Revision],
    found: OnPut<'_>,
) -> Result<(), StoreError> {
    let mut give = |position: usize, record: RecordView<'_>| {
        if let Some(fields) = record.put() {
            found(position, fields);
        }
    };
    let mut next = 0;
    while let Some(revision) = revisions.get(next) {
        let first = next;
        next += 1;
        let run = match shared.find(*revision) {
            Ok(record) => {
                give(first, (&record).into());
                continue;
            }
            Err(Some(engine)) => engine.read_around(&revisions[first..])?,
            Err(None) => None,
        };
        let Some(run) = run else { continue };
        let records = run.records()?;
        next += revisions[next..].partition_point(|revision| *revision <= run.last);
        for (position, revision) in (first..).zip(&revisions[first..next]) {
            if let Ok(at) = records.binary_search_by_key(revision, |it| it.record.revision) {
                give(position, records[at].record);
            }
        }
    }
    Ok(())
}
