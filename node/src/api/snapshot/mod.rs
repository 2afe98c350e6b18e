//! `Maintenance.Snapshot`: streams the key space as a database file, followed by its SHA-256.
//!
//! One thread makes the file from the store, and [`transfer`] passes it to the client.
//!
//! # Invariant
//! A stream ends with the SHA-256 of a whole file, or with an error.

mod transfer;

use std::io;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use proto::etcdserverpb::SnapshotResponse;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use self::transfer::{CHUNKS_AHEAD, Chunks, Error, Transfer};
use crate::backup::{self, export::MeasuredBackup};
use crate::context::ServerContext;
use crate::storage::store::StoreError;
use crate::storage::{disk, files};
use crate::util::{task, turns};

/// A temporary file must leave this much on the disk: the member ends when it cannot write.
const FREE_BYTES_MIN: u64 = 16 << 20;
/// How long a backup waits for its client in all. A defragmentation waits for it, and etcdctl gives that 5 s.
const WAITS_MAX: Duration = Duration::from_secs(2);
/// The limit of each further wait, on a disk without room.
const STALL_MAX: Duration = Duration::from_secs(30);

/// The response stream.
pub type Stream = ReceiverStream<Result<SnapshotResponse, Status>>;

/// Starts a response; `version` is the storage version that it reports.
pub fn stream(member: Arc<ServerContext>, version: String) -> Stream {
    let (chunks, stream) = mpsc::channel(CHUNKS_AHEAD);
    turns::spawn("snapshot", async move {
        if let Err(error) = send(member, &version, &chunks).await
            && !matches!(error, Error::Gone)
        {
            tracing::warn!(%error, "a snapshot for a client failed");
            let _ = chunks.send(Err(status(&error))).await;
        }
    });
    ReceiverStream::new(stream)
}

async fn send(member: Arc<ServerContext>, version: &str, chunks: &Chunks) -> Result<(), Error> {
    member.wait_installed().await;
    let (begin, making) = (Instant::now(), member.clone());
    let backup = task::spawn_blocking(move || measure(&making)).await??;
    let (mut writer, steps) = transfer::steps();
    let mut transfer = Transfer { chunks, version, left: backup.size() };
    let compaction = compaction_after(&member, backup.compacted());
    let written = task::spawn_blocking(move || backup.write(&mut writer));
    let directory = member.directories.snapshots.dir().to_owned();
    let create = move |bytes| unnamed_file(&directory, bytes);
    transfer.send_all(steps, WAITS_MAX, STALL_MAX, create, compaction).await?;
    transfer.send(written.await??.as_ref().to_vec().into()).await?;
    member.metrics.backup.observe(begin.elapsed());
    Ok(())
}

async fn compaction_after(member: &ServerContext, revision: i64) {
    while member.state.read().kv.compacted() <= revision {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

fn status(error: &Error) -> Status {
    match error {
        Error::Backup(backup::Error::Store(StoreError::Replaced)) => {
            Status::unavailable(error.to_string())
        }
        _ => Status::unknown(error.to_string()),
    }
}

fn measure(member: &ServerContext) -> Result<MeasuredBackup, backup::Error> {
    let turn = member.sweeper.turn(&member.state, &member.store);
    let pause = member.store.pause_compaction();
    let job = backup::export::begin(&member.state.read(), pause);
    let keep = turn.list(job.compacted())?;
    job.measure(keep)
}

/// Creates a file for so many bytes, and deletes its name. So nothing is left after a crash.
fn unnamed_file(directory: &Path, bytes: u64) -> io::Result<disk::File> {
    // Each file takes its room before the next one looks for some.
    static ALONE: parking_lot::Mutex<()> = parking_lot::Mutex::new(());
    let _alone = ALONE.lock();
    if disk::free_bytes(directory).is_ok_and(|free| free < bytes + FREE_BYTES_MIN) {
        return Err(io::ErrorKind::StorageFull.into());
    }
    let path = directory.join(format!("{:016x}.db.tmp", rand::random::<u64>()));
    let file = disk::File::from(files::create_file(&path)?);
    std::fs::remove_file(&path)?;
    match file.allocate(bytes) {
        Err(error) if error.kind() == io::ErrorKind::StorageFull => Err(error),
        // Not every file system can reserve space.
        _ => Ok(file),
    }
}
