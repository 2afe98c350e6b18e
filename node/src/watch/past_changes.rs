//! Reads the changes for a catch-up job from the store.
//!
//! # Invariant
//! It copies only the changes that a watcher of the job needs, and fetches a replaced version only
//! for `prev_kv`. It never waits for the disk while it has locked the state.

use std::ops::ControlFlow;

use super::CatchUp;
use crate::state::apply::State;
use crate::state::mvcc::{self, Change, Found, Record, Revision};
use crate::storage::store::{Store, StoreError};
use crate::util::sharded::Sharded;

/// Bytes of history that one catch-up job reads: the maximum size of one response.
const CATCH_UP_BYTES: usize = 16 << 20;
/// What a change counts besides its key and value.
const CHANGE_BYTES: usize = 64;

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
        bytes += CHANGE_BYTES + record.key().len() + record.put().map_or(0, |put| put.value.len());
        records.extend(job.needs(record.key()).then(|| record.to_record()));
        ControlFlow::Continue(())
    })?;
    let replaced_by = |record: &Record| match job.needs_previous(record.key()) {
        true => state.read().kv.version_at(record.key(), record.revision.main - 1),
        false => None,
    };
    let mut replaced: Vec<Option<Found>> = records.iter().map(replaced_by).collect();
    let fetched = mvcc::fetch(replaced.iter_mut().flatten(), store, true);
    store.check_epoch(epoch)?;
    fetched?;
    // A version that the store lacks was compacted meanwhile.
    let replaced = replaced.into_iter().map(|found| found?.into_version().ok());
    Ok(records
        .into_iter()
        .zip(replaced)
        .map(|(record, previous)| Change { record, previous })
        .collect())
}
