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
use std::time::{Duration, Instant};

use raft::eraftpb::SnapshotMetadata;

use super::core::Persist;
use super::inputs::{ApplyJob, Input, LogJob};
use super::raft_loop::SharedRaft;
use super::transport::Transport;
use super::wal::{SnapshotMarker, Wal, WalError};
use crate::metrics::WalCounts;
use crate::storage::snapshot_file;
use crate::storage::store::Store;
use crate::util::mailbox::{Receiver, Sender};

/// The state of the thread.
pub struct LogThread {
    pub wal: Wal,
    pub jobs: Receiver<LogJob>,
    pub raft: Arc<SharedRaft>,
    pub applier: Sender<ApplyJob>,
    pub transport: Arc<Transport>,
    pub counts: Arc<WalCounts>,
    /// Tells how large the next snapshot would be.
    pub store: Store,
    /// Size of the newest snapshot.
    pub snapshot_bytes: u64,
    /// When a snapshot was requested that is not complete yet.
    pub snapshot_asked: Option<Instant>,
    /// The last index at the start. Until it is applied, the store may lack most of its records.
    pub replayed: u64,
    /// The directory of the snapshot files.
    pub snapshots: PathBuf,
}

/// Number of snapshot files to keep: the newest one with a marker in the log, and the one before
/// it.
const SNAPSHOTS_KEPT: usize = 2;

/// No snapshot is made while the log is smaller than this.
const SNAPSHOT_BYTES_MIN: u64 = 128 << 20;
/// From this size of the log on, a snapshot is made even if it frees no space: a rebuild of the store
/// holds the log in memory.
const LONG_LOG_BYTES: u64 = 1 << 30;
/// A snapshot that has failed is requested again after this time.
const SNAPSHOT_RETRY: Duration = Duration::from_secs(300);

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
                    self.snapshot_bytes = size;
                    // A newer snapshot may have been installed in the meantime.
                    if meta.index >= self.newest_marker() {
                        self.wal.mark_snapshot(&marker(&meta))?;
                    }
                    release = Some(index);
                    self.snapshot_asked = None;
                }
                LogJob::CheckSize(applied) if release.is_none() => self.request_snapshot(applied),
                // Until the new marker is synced, the log still reports its old size.
                LogJob::CheckSize(_) => {}
                LogJob::Stop => running = false,
            }
        }
        if done.is_empty() && release.is_none() {
            return Ok(running);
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
        Ok(running)
    }

    /// Requests a snapshot if one is due.
    fn request_snapshot(&mut self, applied: u64) {
        let is_running = self.snapshot_asked.is_some_and(|at| at.elapsed() < SNAPSHOT_RETRY);
        if is_running || applied < self.replayed {
            return;
        }
        let log = self.wal.bytes_since_snapshot();
        if is_snapshot_due(log, self.snapshot_bytes, self.store.compacted_bytes()) {
            self.snapshot_asked = Some(Instant::now());
            let _ = self.applier.send(ApplyJob::Snapshot);
        }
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

/// Whether to make a snapshot, so that the log can be truncated. The arguments are sizes in bytes:
/// of the log after the newest snapshot, of that snapshot, and of the records in the store (`None`
/// during a compaction, when a snapshot would copy records that are about to be removed).
///
/// The log must be larger than the last snapshot, so that snapshots cost no more than the log itself.
/// The new snapshot must also free half of the space, which it does not while all history is kept.
fn is_snapshot_due(log: u64, snapshot: u64, store: Option<u64>) -> bool {
    let frees_half = store.is_some_and(|store| snapshot + log >= 2 * store);
    log > snapshot.max(SNAPSHOT_BYTES_MIN) && (frees_half || log > LONG_LOG_BYTES)
}

fn marker(meta: &SnapshotMetadata) -> SnapshotMarker {
    SnapshotMarker { index: meta.index, term: meta.term, conf_state: meta.get_conf_state().clone() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_is_made_when_it_frees_space() {
        let is_due = |log: u64, snapshot: u64, state: u64| {
            is_snapshot_due(log << 20, snapshot << 20, Some(state << 20))
        };
        assert!(!is_due(100, 0, 1), "the log is small");
        assert!(!is_due(1000, 0, 900), "nothing is compacted");
        assert!(is_due(1000, 0, 400), "most is compacted");
        assert!(!is_due(499, 500, 500) && is_due(501, 500, 500), "the store keeps its size");
        assert!(!is_due(200, 500, 0), "the snapshot consists of leases or v2 keys");
    }

    #[test]
    fn only_a_long_log_does_not_wait_for_the_end_of_a_compaction() {
        assert!(!is_snapshot_due(LONG_LOG_BYTES, 0, None));
        assert!(is_snapshot_due(LONG_LOG_BYTES + 1, 0, None));
    }
}
