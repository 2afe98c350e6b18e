//! Carries the bytes of a snapshot between a gRPC stream and a thread that may block on the disk.
//!
//! # Invariant
//! A few chunks are in memory at a time, and a transfer that makes no progress ends.

use std::io::{self, Read, Write};
use std::time::Duration;

use bytes::{Buf as _, Bytes};
use etcd_log::crc32c;
use proto::peer::SnapshotChunk;
use raft::eraftpb::SnapshotMetadata;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tonic::{Status, Streaming};

use crate::storage::snapshot_file::Fingerprint;
use crate::storage::snapshots::{self, Snapshot, Snapshots};
use crate::util::task;

const CHUNK_BYTES: usize = 256 << 10;
/// Chunks that wait between two threads.
pub const CHUNKS_AHEAD: usize = 4;
/// A transfer without any progress for this long has failed.
pub const STALL: Duration = Duration::from_secs(30);

/// Why a transfer has failed.
#[derive(Debug, thiserror::Error)]
pub enum TransferError {
    #[error(transparent)]
    Snapshot(#[from] snapshots::Error),
    #[error("{}", .0.message())]
    Call(#[from] Status),
    #[error("{0}")]
    Connect(String),
    #[error("no progress for {} s", STALL.as_secs())]
    Stalled,
    #[error("the connection was closed")]
    Closed,
    #[error("the chunk for offset {0} is out of order, or does not match its checksum")]
    BadChunk(u64),
    #[error(transparent)]
    Thread(#[from] tokio::task::JoinError),
}

/// Sends all bytes of `snapshot` to `chunks`, each chunk after `wrap`.
pub async fn send<T>(
    snapshot: Snapshot,
    chunks: mpsc::Sender<T>,
    wrap: fn(SnapshotChunk) -> T,
) -> Result<(), TransferError> {
    let (sink, mut written) = mpsc::channel(CHUNKS_AHEAD);
    let sink = ChunkWriter { sink, offset: 0, data: Vec::new() };
    let writing = task::spawn_blocking(move || snapshot.send(sink));
    while let Some(chunk) = written.recv().await {
        let sent = timeout(STALL, chunks.send(wrap(chunk))).await;
        sent.map_err(|_| TransferError::Stalled)?.map_err(|_| TransferError::Closed)?;
    }
    writing.await??;
    Ok(())
}

/// Stores the snapshot that `chunks` carry; see [`Snapshots::receive`].
pub async fn receive(
    snapshots: Snapshots,
    mut chunks: Streaming<SnapshotChunk>,
    is_announced: impl Fn(&SnapshotMetadata, Option<Fingerprint>) -> bool + Send + 'static,
) -> Result<SnapshotMetadata, TransferError> {
    let (sink, source) = mpsc::channel(CHUNKS_AHEAD);
    let source = ChunkReader { source, rest: Bytes::new() };
    let storing = task::spawn_blocking(move || snapshots.receive(source, is_announced));
    let mut offset = 0;
    while let Some(chunk) =
        timeout(STALL, chunks.message()).await.map_err(|_| TransferError::Stalled)??
    {
        if chunk.offset != offset || crc32c::crc32c(&chunk.data) != chunk.crc32c {
            return Err(TransferError::BadChunk(chunk.offset));
        }
        offset += chunk.data.len() as u64;
        if sink.send(chunk.data).await.is_err() {
            break;
        }
    }
    drop(sink);
    Ok(storing.await??)
}

struct ChunkWriter {
    sink: mpsc::Sender<SnapshotChunk>,
    offset: u64,
    data: Vec<u8>,
}

impl Write for ChunkWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.data.len() == CHUNK_BYTES {
            self.flush()?;
        }
        let taken = bytes.len().min(CHUNK_BYTES - self.data.len());
        self.data.extend_from_slice(&bytes[..taken]);
        Ok(taken)
    }

    fn flush(&mut self) -> io::Result<()> {
        let data = Bytes::from(std::mem::replace(&mut self.data, Vec::with_capacity(CHUNK_BYTES)));
        let (offset, crc32c) = (self.offset, crc32c::crc32c(&data));
        self.offset += data.len() as u64;
        let chunk = SnapshotChunk { offset, crc32c, data, ..SnapshotChunk::default() };
        self.sink.blocking_send(chunk).map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

struct ChunkReader {
    source: mpsc::Receiver<Bytes>,
    rest: Bytes,
}

impl Read for ChunkReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            let Some(next) = self.source.blocking_recv() else { return Ok(0) };
            self.rest = next;
        }
        let length = buffer.len().min(self.rest.len());
        self.rest.copy_to_slice(&mut buffer[..length]);
        Ok(length)
    }
}
