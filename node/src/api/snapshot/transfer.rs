//! Passes a backup from the thread that makes it to its client.
//!
//! Compactions wait for that thread. So a slow client gets the rest from a temporary file.
//!
//! # Invariant
//! The thread waits for the client for a limited time in all. If the disk has no room for the file,
//! it waits on, but only until a compaction needs it to end or the client stalls.

use std::io::{self, Write};
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt as _;
use proto::etcdserverpb::SnapshotResponse;
use tokio::sync::mpsc::{self, Receiver, Sender};
use tonic::Status;

use crate::backup;
use crate::storage::disk::{Clock, File, Job, Throttle};
use crate::util::task;

/// etcd's chunk size; clients rely on it.
const CHUNK_BYTES: usize = 32 << 10;
/// Chunks that go from one thread to another at once.
const STEP_CHUNKS: usize = 16;
const STEP_BYTES: usize = STEP_CHUNKS * CHUNK_BYTES;
/// The capacity of [`Chunks`].
pub const CHUNKS_AHEAD: usize = 2 * STEP_CHUNKS;

pub type Chunks = Sender<Result<SnapshotResponse, Status>>;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("the client has gone")]
    Gone,
    #[error(
        "the member cannot keep the backup on its disk for a slow client ({0}): free some space, or query another member"
    )]
    NotKept(#[from] io::Error),
    #[error(transparent)]
    Backup(#[from] backup::Error),
    #[error(transparent)]
    Thread(#[from] tokio::task::JoinError),
}

/// Collects bytes into steps. It blocks while the receiver is behind, and fails when that is dropped.
pub struct StepWriter {
    step: Vec<u8>,
    steps: Sender<Bytes>,
}

pub fn steps() -> (StepWriter, Receiver<Bytes>) {
    let (steps, receiver) = mpsc::channel(1);
    (StepWriter { step: Vec::new(), steps }, receiver)
}

impl Write for StepWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.step.len() == STEP_BYTES {
            self.flush()?;
        }
        let room = STEP_BYTES - self.step.len();
        self.step.reserve_exact(room);
        self.step.write(&bytes[..bytes.len().min(room)])
    }

    fn flush(&mut self) -> io::Result<()> {
        let sent = self.steps.blocking_send(std::mem::take(&mut self.step).into());
        sent.map_err(|_| io::ErrorKind::BrokenPipe.into())
    }
}

/// The responses of one call.
pub struct Transfer<'a> {
    pub chunks: &'a Chunks,
    pub version: &'a str,
    /// The bytes of the database that are not sent. Its SHA-256 does not count.
    pub left: u64,
}

impl Transfer<'_> {
    /// Sends `steps` until they end. `create` makes a temporary file for so many bytes.
    /// `compaction` completes when a compaction has to wait for this backup.
    pub async fn send_all(
        &mut self,
        mut steps: Receiver<Bytes>,
        mut waits_left: Duration,
        stall_max: Duration,
        create: impl FnOnce(u64) -> io::Result<File> + Send + 'static,
        compaction: impl Future<Output = ()>,
    ) -> Result<(), Error> {
        while let Some(waited) = self.wait_for_client(waits_left).await {
            waits_left = waits_left.saturating_sub(waited);
            let Some(step) = steps.recv().await else { return Ok(()) };
            self.send(step).await?;
        }
        let left = self.left;
        let why_not = match task::spawn_blocking(move || create(left)).await? {
            Ok(file) => return self.send_through(file, steps).await,
            Err(error) => error,
        };
        let mut compaction = std::pin::pin!(compaction.fuse());
        loop {
            let may_send = tokio::select! {
                biased;
                () = &mut compaction => false,
                waited = self.wait_for_client(stall_max) => waited.is_some(),
            };
            if !may_send && !steps.is_closed() {
                return Err(why_not.into());
            }
            let Some(step) = steps.recv().await else { return Ok(()) };
            self.send(step).await?;
        }
    }

    /// The time until a step can be sent without waiting, if that is below `limit`.
    async fn wait_for_client(&self, limit: Duration) -> Option<Duration> {
        let began = Instant::now();
        let _permits =
            tokio::time::timeout(limit, self.chunks.reserve_many(STEP_CHUNKS)).await.ok()?;
        Some(began.elapsed()).filter(|waited| *waited < limit)
    }

    async fn send_through(&mut self, file: File, mut steps: Receiver<Bytes>) -> Result<(), Error> {
        let chunks = self.chunks.clone();
        let stored = task::spawn_blocking(move || {
            let (mut throttle, mut size) = (Throttle::urgent(Job::LARGE_FILE, Clock::Real), 0);
            while let Some(step) = steps.blocking_recv().filter(|_| !chunks.is_closed()) {
                file.write_all_at(&step, size)?;
                throttle.after_write(&file, step.len())?;
                size += step.len() as u64;
            }
            io::Result::Ok((Arc::new(file), size))
        });
        let (file, size) = stored.await??;
        let sent = self.send_file(&file, size).await;
        // Closing it here would free all its space on the thread of clients.
        drop(task::spawn_blocking(move || file.empty(&mut Throttle::off())));
        sent
    }

    async fn send_file(&mut self, file: &Arc<File>, size: u64) -> Result<(), Error> {
        for offset in (0..size).step_by(STEP_BYTES) {
            let file = file.clone();
            let read = task::spawn_blocking(move || {
                let mut step = vec![0; (size - offset).min(STEP_BYTES as u64) as usize];
                file.read_exact_at(&mut step, offset).map(|()| Bytes::from(step))
            });
            self.send(read.await??).await?;
        }
        Ok(())
    }

    pub async fn send(&mut self, bytes: Bytes) -> Result<(), Error> {
        for part in bytes.chunks(CHUNK_BYTES) {
            self.left = self.left.saturating_sub(part.len() as u64);
            let (blob, version) = (bytes.slice_ref(part), self.version.to_owned());
            let chunk =
                SnapshotResponse { header: None, remaining_bytes: self.left, blob, version };
            self.chunks.send(Ok(chunk)).await.map_err(|_| Error::Gone)?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::future::{pending, ready};

    use tokio::task::JoinHandle;

    use super::*;

    const SHORT: Duration = Duration::from_millis(5);
    const LONG: Duration = Duration::from_secs(60);

    type Client = Receiver<Result<SnapshotResponse, Status>>;

    fn database() -> Vec<u8> {
        (0..7 * STEP_BYTES + 4096).map(|at| (at % 251) as u8).collect()
    }

    /// The thread that writes the database, the transfer, and the client's end.
    fn start(
        waits_max: Duration,
        stall_max: Duration,
        create: fn(u64) -> io::Result<File>,
        compaction: impl Future<Output = ()> + Send + 'static,
    ) -> (JoinHandle<io::Result<()>>, JoinHandle<Result<(), Error>>, Client) {
        let ((mut writer, steps), (chunks, client)) = (steps(), mpsc::channel(CHUNKS_AHEAD));
        let thread = tokio::task::spawn_blocking(move || {
            database().chunks(5000).try_for_each(|part| writer.write_all(part))?;
            writer.flush()
        });
        let transfer = tokio::spawn(async move {
            let mut transfer =
                Transfer { chunks: &chunks, version: "", left: database().len() as u64 };
            transfer.send_all(steps, waits_max, stall_max, create, compaction).await
        });
        (thread, transfer, client)
    }

    fn full_disk(_: u64) -> io::Result<File> {
        Err(io::ErrorKind::StorageFull.into())
    }

    async fn assert_whole(mut client: Client) {
        let database = database();
        let mut left = database.len();
        for part in database.chunks(CHUNK_BYTES) {
            left -= part.len();
            let chunk = client.recv().await.unwrap().unwrap();
            assert!(chunk.blob == part && chunk.remaining_bytes == left as u64, "{left}");
        }
        assert!(client.recv().await.is_none());
    }

    #[tokio::test]
    async fn a_client_that_keeps_up_needs_no_file() {
        assert_whole(start(LONG, LONG, |_| unreachable!(), ready(())).2).await;
    }

    #[tokio::test]
    async fn the_thread_ends_although_the_client_reads_nothing() {
        let (thread, _, client) =
            start(SHORT, LONG, |_| Ok(tempfile::tempfile()?.into()), ready(()));
        thread.await.unwrap().unwrap();
        assert_whole(client).await;
    }

    #[tokio::test]
    async fn on_a_full_disk_a_slow_backup_goes_on_until_a_stall_or_a_compaction() {
        assert_whole(start(Duration::ZERO, LONG, full_disk, pending()).2).await;
        let stalled = start(SHORT, SHORT, full_disk, pending());
        let compacted = start(SHORT, Duration::MAX, full_disk, ready(()));
        for (thread, transfer, _client) in [stalled, compacted] {
            let ended = tokio::time::timeout(LONG, transfer).await.unwrap();
            assert!(matches!(ended.unwrap(), Err(Error::NotKept(_))));
            assert!(thread.await.unwrap().is_err());
        }
    }

    #[tokio::test]
    async fn the_thread_ends_with_its_client() {
        let (thread, transfer, _) = start(LONG, LONG, full_disk, pending());
        assert!(matches!(transfer.await.unwrap(), Err(Error::Gone)));
        assert!(thread.await.unwrap().is_err());
    }
}
