//! Measures a database file of etcd: a snapshot, or the file of a stopped member.
//!
//! Invariant: every record of the bucket `key` is counted once. That bucket has all versions that no
//! compaction has removed, in the order of their revisions.

use super::sorter::Sorter;
use super::tally::{Tally, shortened};
use super::{DatabaseSize, History, Progress, Space, SpaceRequest};
use client::Failure;
use prost::Message as _;
use proto::mvccpb::KeyValue;
use std::fs::File;
use std::io::{self, BufReader};
use tokio::sync::watch;

/// Memory for keys that wait to be sorted.
const SORTED_BYTES_MAX: usize = 32 << 20;
/// Progress is reported after this many records, or this many bytes.
const REPORT_AFTER: (u64, u64) = (4_096, 4 << 20);
/// A record's key is its revision in 17 bytes, with one more if it marks a deletion.
const REVISION_BYTES: usize = 17;

/// Works on a thread of its own, until nobody receives the progress.
pub async fn measure(
    file: File,
    request: SpaceRequest,
    progress: watch::Sender<Progress>,
) -> Result<Space, Failure> {
    let work =
        tokio::task::spawn_blocking(move || count(file, &request, SORTED_BYTES_MAX, &progress));
    work.await.map_err(local)?
}

fn local(error: impl ToString) -> Failure {
    Failure::local(error.to_string())
}

fn revision(key: &[u8]) -> i64 {
    key.first_chunk().map_or(0, |main| i64::from_be_bytes(*main))
}

pub(super) fn count(
    file: File,
    request: &SpaceRequest,
    sorted_bytes_max: usize,
    progress: &watch::Sender<Progress>,
) -> Result<Space, Failure> {
    let unsorted = |error: io::Error| {
        let directory = request.directory.display();
        Failure::local(format!("the keys cannot be sorted in {directory}: {error}"))
    };
    let mut reader = bbolt::Reader::open(BufReader::new(file)).map_err(local)?;
    if !reader.buckets().iter().any(|name| name == b"meta" || name == b"key") {
        return Err(Failure::local("this is a bbolt database, but not one of etcd"));
    }
    let size = reader.size();
    let mut sorter = Sorter::new(request.directory.clone(), sorted_bytes_max);
    // An empty store is at revision 1.
    let (mut last, mut read, mut reported) = (1, 0, 0);
    for (number, entry) in (0..).zip(reader.entries(b"key")) {
        let (at, value) = entry.map_err(local)?;
        last = revision(&at);
        read += (at.len() + value.len()) as u64;
        let record = KeyValue::decode(prost::bytes::Bytes::from(value))
            .map_err(|_| Failure::local(format!("the record of revision {last} is damaged")))?;
        // `snapshot restore --bump-revision` writes a record without a key.
        if !record.key.is_empty() && record.key.starts_with(&request.prefix) {
            let bytes = (record.key.len() + record.value.len()) as u64;
            sorter
                .add(&shortened(&record.key), bytes, at.len() > REVISION_BYTES)
                .map_err(unsorted)?;
        }
        if number % REPORT_AFTER.0 == 0 || read - reported >= REPORT_AFTER.1 {
            reported = read;
            progress.send(Progress::Reading(read, size)).map_err(local)?;
        }
    }
    // A compaction may have removed the records of the last revisions.
    for entry in reader.entries(b"meta") {
        let (name, value) = entry.map_err(local)?;
        if name.ends_with(b"CompactRev") {
            last = last.max(revision(&value));
        }
    }
    progress.send(Progress::Sorting).map_err(local)?;
    let mut tally = Tally::new(&request.prefix, request.separator);
    let sorted = sorter.finish(|key, usage| {
        tally.add(key, usage);
        if progress.is_closed() { Err(io::ErrorKind::Interrupted.into()) } else { Ok(()) }
    });
    sorted.map_err(unsorted)?;
    let database = Some(DatabaseSize { size: size as i64, ..DatabaseSize::default() });
    Ok(Space { revision: last, history: History::Measured, database, ..tally.finish() })
}
