//! Reads all records when a member starts, and checks that they are complete.
//!
//! Three stages run at once: one thread reads and verifies the runs, several copy their records into
//! new memory, and one passes these on in order. The second stage takes longest, in page faults.
//! All threads are temporary, so that their memory can be reused: the allocator reclaims a thread's
//! freed memory only when that thread ends or allocates again, and the main thread stays idle.

use std::collections::HashSet;
use std::io;
use std::panic::resume_unwind;
use std::thread::{self, Builder};

use crossbeam_channel::{Receiver, Sender, bounded};

use super::cell::Checksums;
use super::engine::Engine;
use super::run::Run;
use super::{SCAN_BYTES, StoreError};
use crate::state::mvcc::{Record, Revision};
use crate::storage::disk::Throttle;

/// Threads of the second stage. They get the reads in turn.
const DECODERS: usize = 2;
/// Reads that may wait before and after each decoder.
const READS_AHEAD: usize = 2;

type Decoded = Result<(Vec<Record>, Checksums), StoreError>;

/// Calls `f` with every record, in revision order.
pub(super) fn load(engine: &Engine, f: &mut (dyn FnMut(Record) + Send)) -> Result<(), StoreError> {
    let expected = engine.mark()?.unwrap_or_default().0.sums;
    let named = |name: &str| Builder::new().name(name.into());
    let ended = thread::scope(|scope| {
        let (mut inputs, mut outputs) = (Vec::new(), Vec::new());
        for _ in 0..DECODERS {
            let ((input, runs), (decoded, output)) = (bounded(READS_AHEAD), bounded(READS_AHEAD));
            let work = move || runs.iter().all(|runs| decoded.send(decode(runs)).is_ok());
            named("store-decoder").spawn_scoped(scope, work)?;
            inputs.push(input);
            outputs.push(output);
        }
        let reader = named("store-reader").spawn_scoped(scope, move || read(engine, &inputs))?;
        let indexer = named("store-indexer").spawn_scoped(scope, move || pass_on(&outputs, f))?;
        let files = reader.join().unwrap_or_else(|panic| resume_unwind(panic));
        io::Result::Ok((files, indexer.join().unwrap_or_else(|panic| resume_unwind(panic))))
    });
    let (files, sums) =
        ended.map_err(|error| StoreError::io("start a thread to read", engine.dir(), error))?;
    let files = files?;
    if sums? != expected {
        return Err(StoreError::Damaged("records are missing or duplicated".into()));
    }
    if let Err(error) = engine.files.remove_all_except(&files) {
        tracing::warn!(%error, "unused record files remain until the next defragmentation");
    }
    Ok(())
}

/// Returns the ids of the files that it has read.
fn read(engine: &Engine, decoders: &[Sender<Vec<Run>>]) -> Result<HashSet<u64>, StoreError> {
    let (mut files, mut next) = (HashSet::new(), Some(Revision::default()));
    for decoder in decoders.iter().cycle() {
        let Some(from) = next else { break };
        let read = engine.read_runs(from, SCAN_BYTES, &mut Throttle::off())?;
        files.extend(read.runs.iter().filter_map(|run| run.file));
        next = decoder.send(read.runs).ok().and(read.next);
    }
    Ok(files)
}

fn decode(runs: Vec<Run>) -> Decoded {
    let (mut records, mut sums) = (Vec::new(), Checksums::default());
    for run in runs {
        let stored = run.records()?;
        stored.iter().for_each(|stored| sums.add(stored.sums()));
        records.extend(stored.iter().map(|stored| stored.record.to_record()));
    }
    Ok((records, sums))
}

fn pass_on(
    decoders: &[Receiver<Decoded>],
    f: &mut dyn FnMut(Record),
) -> Result<Checksums, StoreError> {
    let (mut total, mut next) = (Checksums::default(), Revision::default());
    for decoded in decoders.iter().cycle().map_while(|decoder| decoder.recv().ok()) {
        let (records, sums) = decoded?;
        total.add(sums);
        for record in records {
            if record.revision < next {
                return Err(StoreError::Damaged("records are stored out of order".into()));
            }
            next = record.revision.successor();
            f(record);
        }
    }
    Ok(total)
}
