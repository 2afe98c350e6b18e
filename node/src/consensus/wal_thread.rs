//! The thread that writes the write-ahead log, with group commit.
//!
//! While an fdatasync runs, further records collect in the queue, and the next fdatasync covers all
//! of them. There is no timer, so a single write is never delayed.
//!
//! Messages that acknowledge a record (votes, appended entries) are sent from here, right after the
//! fdatasync of that record. Any error of the log ends the process, because the state of the
//! kernel's pages is unknown after a failed write or sync.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use raft::eraftpb::SnapshotMetadata;

use super::core::Persist;
use super::inputs::{ApplyJob, Input, LogJob};
use super::raft_loop::SharedRaft;
use super::transport::Transport;
use super::wal::{SnapshotMarker, Wal, WalError};
use crate::metrics::WalCounts;
use crate::storage::snapshot_file;
use crate::util::mailbox::{Receiver, Sender};

/// The state of the thread.
pub struct LogThread {
    pub wal: Wal,
    pub jobs: Receiver<LogJob>,
    pub raft: Arc<SharedRaft>,
    pub applier: Sender<ApplyJob>,
    pub transport: Arc<Transport>,
    pub counts: Arc<WalCounts>,
    /// Size of the log after which a snapshot is made, so that the log can be truncated. Grows with
    /// the snapshot, so that snapshots never cost more than writing the log itself.
    pub snapshot_bytes: u64,
    pub snapshot_asked: bool,
    /// The directory of the snapshot files.
    pub snapshots: PathBuf,
}

/// Number of snapshot files to keep: the newest one with a marker in the log, and the one before
/// it.
const SNAPSHOTS_KEPT: usize = 2;

/// No snapshot is made while the log is smaller than this.
pub const SNAPSHOT_BYTES_MIN: u64 = 128 << 20;

impl LogThread {
    /// Runs until [`LogJob::Stop`]; an error ends the process.
    pub fn run(mut self) {
        if let Err(error) = self.work() {
            tracing::error!(%error, "the write-ahead log failed, the member cannot go on");
            std::process::exit(1);
        }
    }

    fn work(&mut self) -> Result<(), WalError> {
        let mut batch = Vec::new();
        loop {
            self.jobs.take(&mut batch);
            if !self.write_batch(&mut batch)? {
                return Ok(());
            }
        }
    }

    /// Writes and syncs a batch. Returns false if it contains [`LogJob::Stop`].
    fn write_batch(&mut self, batch: &mut Vec<LogJob>) -> Result<bool, WalError> {
        let mut done = Vec::with_capacity(batch.len());
        let mut release = None;
        let mut running = true;
        for job in batch.drain(..) {
            match job {
                LogJob::Persist(persist) => {
                    self.append(&persist)?;
                    done.push((persist.number, persist.after));
                }
                LogJob::Snapshot { meta, release: index, size } => {
                    self.snapshot_bytes = size.max(SNAPSHOT_BYTES_MIN);
                    // A newer snapshot may have been installed in the meantime.
                    if meta.index >= self.newest_marker() {
                        self.wal.mark_snapshot(&marker(&meta))?;
                    }
                    release = Some(index);
                    self.snapshot_asked = false;
                }
                LogJob::Stop => running = false,
            }
        }
        self.counts.bytes.fetch_add(self.wal.pending_bytes() as u64, Ordering::Relaxed);
        let begin = Instant::now();
        self.wal.sync()?;
        self.counts.fsync.observe(begin.elapsed());
        // Raft must be informed first: it has to know of the records before it gets an answer to
        // the messages sent below. Its own messages leave in the same write as these.
        let _ = self.raft.inbox.add(done.iter().map(|(number, _)| Input::Persisted(*number)));
        done.into_iter().for_each(|(_, after)| self.transport.send(after));
        self.raft.handle_queued(true);
        self.transport.flush();
        if let Some(index) = release {
            self.wal.release(index)?;
            self.prune_snapshots();
        }
        if !self.snapshot_asked && self.wal.bytes_since_snapshot() > self.snapshot_bytes {
            self.snapshot_asked = true;
            let _ = self.applier.send(ApplyJob::Snapshot);
        }
        Ok(running)
    }

    /// Deletes old snapshot files. This is safe now that the marker of a newer one is durable. Runs
    /// on a thread of its own, because deleting a large file takes time.
    fn prune_snapshots(&self) {
        let (directory, marked) = (self.snapshots.clone(), self.newest_marker());
        let prune = move || {
            if let Err(error) = snapshot_file::prune(&directory, marked, SNAPSHOTS_KEPT) {
                tracing::warn!(%error, "old snapshots were not removed");
            }
        };
        let _ = std::thread::Builder::new().name("prune".to_owned()).spawn(prune);
    }

    fn newest_marker(&self) -> u64 {
        self.wal.snapshot_index()
    }

    fn append(&mut self, persist: &Persist) -> Result<(), WalError> {
        if let Some(meta) = &persist.snapshot {
            self.wal.mark_snapshot(&marker(meta))?;
        }
        self.wal.append(&persist.entries, persist.hard_state.as_ref())
    }
}

fn marker(meta: &SnapshotMetadata) -> SnapshotMarker {
    SnapshotMarker { index: meta.index, term: meta.term, conf_state: meta.get_conf_state().clone() }
}
