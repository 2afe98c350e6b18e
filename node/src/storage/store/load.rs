//! Reads all records when a member starts, and checks that they are complete.
//!
//! One thread reads sled's pages, another decodes the records; each has about half of the work.
//! Both threads are temporary, so that their memory can be reused: the allocator reclaims a thread's
//! freed memory only when that thread ends or allocates again, and the main thread stays idle.

use std::panic::resume_unwind;
use std::thread::{self, Builder};

use super::cell::Checksums;
use super::engine::{EncodedBlock, Engine};
use super::{SCAN_BYTES, StoreError};
use crate::state::mvcc::{Record, Revision};

/// Runs of blocks by which reading may be ahead of decoding.
const RUNS_AHEAD: usize = 8;

/// Calls `f` with every record, in revision order.
pub(super) fn load(engine: &Engine, f: &mut (dyn FnMut(Record) + Send)) -> Result<(), StoreError> {
    let expected = engine.mark()?.unwrap_or_default().sums;
    let (sender, runs) = crossbeam_channel::bounded(RUNS_AHEAD);
    let read = move || engine.read_all(SCAN_BYTES, &mut |run| sender.send(run).is_ok());
    let decode = move || decode(runs.into_iter().flatten(), f);
    let named = |name: &str| Builder::new().name(name.into());
    let failed = |error| StoreError::io("start a thread to read", engine.dir(), error);
    let sums = thread::scope(|scope| {
        let reader = named("store-reader").spawn_scoped(scope, read).map_err(failed)?;
        let decoder = named("store-decoder").spawn_scoped(scope, decode).map_err(failed)?;
        reader.join().unwrap_or_else(|panic| resume_unwind(panic))?;
        decoder.join().unwrap_or_else(|panic| resume_unwind(panic))
    })?;
    if sums != expected {
        return Err(StoreError::Damaged("records are missing or duplicated".into()));
    }
    Ok(())
}

fn decode(
    blocks: impl Iterator<Item = EncodedBlock>,
    f: &mut dyn FnMut(Record),
) -> Result<Checksums, StoreError> {
    let (mut sums, mut next) = (Checksums::default(), Revision::default());
    for block in blocks {
        for stored in block.decode()?.records {
            if stored.record.revision < next {
                return Err(StoreError::Damaged("records are stored out of order".into()));
            }
            next = stored.record.revision.successor();
            sums.add(stored.sums);
            f(stored.record);
        }
    }
    Ok(sums)
}
