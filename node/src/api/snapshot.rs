//! `Maintenance.Snapshot`: streams the key space as a database file, followed by its SHA-256.
//!
//! The file is written completely before the first message: that message contains its size, and the
//! beginning of the file is written last. The file is deleted right after it is created and exists
//! only while it is open, so nothing is left after a crash.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use proto::etcdserverpb::SnapshotResponse;
use sha2::{Digest, Sha256};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::backup;
use crate::context::ServerContext;
use crate::storage::store::StoreError;
use crate::storage::{disk, files};
use crate::util::task;
use crate::util::turns;

/// etcd's chunk size; clients rely on it.
const CHUNK_BYTES: usize = 32 << 10;
/// Chunks that are buffered for a slow client. As many are read and hashed at once, on another thread.
const CHUNKS_AHEAD: usize = 16;
/// A backup is refused if it would leave less on the disk: the member ends when it cannot write.
const FREE_BYTES_MIN: u64 = 16 << 20;
/// Limit of the time that syncs add, because clients do not wait forever for the first chunk.
const SYNCS_MAX: Duration = Duration::from_secs(10);

/// The response stream.
pub type Stream = ReceiverStream<Result<SnapshotResponse, Status>>;

/// Starts a response; `version` is the storage version that it reports.
pub fn stream(member: Arc<ServerContext>, version: String) -> Stream {
    let (chunks, stream) = mpsc::channel(CHUNKS_AHEAD);
    turns::spawn("snapshot", async move {
        if let Err(error) = send(member, &version, &chunks).await {
            tracing::warn!(%error, "a snapshot for a client failed");
            let _ = chunks.send(Err(status(&*error))).await;
        }
    });
    ReceiverStream::new(stream)
}

async fn send(
    member: Arc<ServerContext>,
    version: &str,
    chunks: &mpsc::Sender<Result<SnapshotResponse, Status>>,
) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
    member.wait_installed().await;
    let (begin, making) = (Instant::now(), member.clone());
    let (file, total) = task::spawn_blocking(move || write(&making)).await??;
    let file = Arc::new(file);
    let sent = send_file(&file, total, version, chunks).await;
    if matches!(sent, Ok(true)) {
        member.metrics.backup.observe(begin.elapsed());
    }
    // Closing it here would free all its space on the thread of clients.
    let _ = task::spawn_blocking(move || file.empty(|_| ())).await;
    Ok(sent.map(drop)?)
}

/// Returns false if the client has gone.
async fn send_file(
    file: &Arc<disk::File>,
    total: u64,
    version: &str,
    chunks: &mpsc::Sender<Result<SnapshotResponse, Status>>,
) -> std::io::Result<bool> {
    let mut hash = Sha256::new();
    let mut left = total;
    while left > 0 {
        let (file, length) = (file.clone(), left.min((CHUNKS_AHEAD * CHUNK_BYTES) as u64));
        let read = task::spawn_blocking(move || {
            let mut data = vec![0; length as usize];
            file.read_exact_at(&mut data, total - left)?;
            std::io::Result::Ok((hash.chain_update(&data), Bytes::from(data)))
        });
        let data: Bytes;
        (hash, data) = read.await??;
        for part in data.chunks(CHUNK_BYTES) {
            left -= part.len() as u64;
            if chunks.send(Ok(chunk(left, data.slice_ref(part), version))).await.is_err() {
                return Ok(false);
            }
        }
    }
    let sum = Bytes::copy_from_slice(&hash.finalize());
    let _ = chunks.send(Ok(chunk(0, sum, version))).await;
    Ok(true)
}

fn status(error: &(dyn std::error::Error + 'static)) -> Status {
    match error.downcast_ref() {
        Some(backup::Error::Store(StoreError::Replaced)) => Status::unavailable(error.to_string()),
        _ => Status::unknown(error.to_string()),
    }
}

fn chunk(remaining_bytes: u64, blob: Bytes, version: &str) -> SnapshotResponse {
    let version = version.to_owned();
    SnapshotResponse { header: None, remaining_bytes, blob, version }
}

fn write(member: &ServerContext) -> Result<(disk::File, u64), backup::Error> {
    let directory = member.directories.snapshots.dir();
    if disk::free_bytes(directory).is_ok_and(|free| free < member.db_size_in_use() + FREE_BYTES_MIN)
    {
        let (op, source) = ("find room for a backup in", std::io::ErrorKind::StorageFull.into());
        return Err(backup::Error::Io { op, path: directory.to_owned(), source });
    }
    let turn = member.sweeper.turn(&member.state, &member.store);
    let pause = member.store.pause_compaction();
    let job = backup::export::begin(&member.state.read(), pause);
    let keep = turn.list(job.compacted())?;
    let writer = disk::SteadyWriter::new(unnamed_file(directory)?.into(), SYNCS_MAX);
    let (writer, size) = job.write(&keep, writer)?;
    Ok((writer.into_file(), size))
}

/// Creates a file in `directory` and deletes its name.
fn unnamed_file(directory: &Path) -> Result<File, backup::Error> {
    let path = directory.join(format!("{:016x}.db.tmp", rand::random::<u64>()));
    let failed = |op| {
        let path = path.clone();
        move |source| backup::Error::Io { op, path, source }
    };
    let file = files::create_file(&path).map_err(failed("create"))?;
    std::fs::remove_file(&path).map_err(failed("remove"))?;
    Ok(file)
}
