//! The thread that writes the write-ahead log, with group commit.
//!
//! While an fdatasync runs, further records collect in the queue, and the next fdatasync covers all
//! of them. There is no timer, so a single write is never delayed.
//!
//! Messages that acknowledge a record (votes, appended entries) are sent from here, right after the
//! fdatasync of that record. Any error of the log ends the process, because the state of the
//! kernel's pages is unknown after a failed write or sync.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use super::inputs::{Input, LogJob};
use super::log_keeper::LogKeeper;
use super::raft_loop::SharedRaft;
use super::transport::Transport;
use super::wal::WalError;
use crate::metrics::WalCounts;
use crate::util::mailbox::Receiver;

/// A longer sync is logged, as by etcd.
const SLOW_SYNC: Duration = Duration::from_secs(1);
/// Pause before a removal of old snapshots is repeated, because one was in use, or after an error.
const PRUNE_PAUSE: Duration = Duration::from_secs(1);
const PRUNE_PAUSE_AFTER_ERROR: Duration = Duration::from_secs(10);

/// The state of the thread.
pub struct LogThread {
    pub keeper: LogKeeper,
    pub jobs: Receiver<LogJob>,
    pub raft: Arc<SharedRaft>,
    pub transport: Arc<Transport>,
    pub counts: Arc<WalCounts>,
    /// The thread that removes old snapshots; it returns the job that reports its success.
    pub pruning: Option<JoinHandle<Option<LogJob>>>,
}

impl LogThread {
    /// Runs until [`LogJob::Stop`]; an error ends the process.
    pub fn run(mut self) {
        if let Err(error) = self.work() {
            tracing::error!(%error, "the write-ahead log failed, the member cannot go on");
            std::process::exit(1);
        }
    }

    fn work(&mut self) -> Result<(), WalError> {
        let (mut batch, mut is_running) = (Vec::new(), true);
        while is_running {
            self.jobs.take(&mut batch);
            let ended = self.pruning.take_if(|thread| thread.is_finished());
            for job in ended.and_then(|it| it.join().ok()?).into_iter().chain(batch.drain(..)) {
                is_running &= !matches!(job, LogJob::Stop);
                self.keeper.add(job)?;
            }
            self.sync()?;
            for input in self.keeper.finish()? {
                let _ = self.raft.inbox.send(input);
            }
            if is_running {
                self.prune_snapshots();
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> Result<(), WalError> {
        let (bytes, begin) = (self.keeper.wal.pending_bytes() as u64, Instant::now());
        let done = self.keeper.sync()?;
        if bytes > 0 {
            self.counts.bytes.fetch_add(bytes, Ordering::Relaxed);
            let took = begin.elapsed();
            self.counts.fsync.observe(took);
            if took > SLOW_SYNC {
                tracing::warn!(?took, expected_duration = ?SLOW_SYNC, "slow fdatasync");
            }
        }
        if done.is_empty() {
            return Ok(());
        }
        // Raft must be informed first: it has to know of the records before it gets an answer to
        // the messages sent below. Its own messages leave in the same write as these.
        let _ = self.raft.inbox.add(done.iter().map(|(number, _)| Input::Persisted(*number)));
        done.into_iter().for_each(|(_, after)| self.transport.send(after));
        self.raft.handle_queued(true);
        self.transport.flush();
        Ok(())
    }

    /// Runs on a thread of its own, because deleting many files takes time.
    fn prune_snapshots(&mut self) {
        let Some(prune) = self.keeper.prune().filter(|_| self.pruning.is_none()) else { return };
        let snapshots = self.transport.snapshots.clone();
        let mut throttle = snapshots.prune_throttle(&self.keeper.store);
        let work = move || {
            std::thread::sleep(
                match snapshots.prune(prune.newest, prune.log_first, &mut throttle) {
                    Ok(true) => return Some(LogJob::Pruned(prune)),
                    Ok(false) => PRUNE_PAUSE,
                    Err(error) => {
                        tracing::warn!(%error, "old snapshots were not removed");
                        PRUNE_PAUSE_AFTER_ERROR
                    }
                },
            );
            None
        };
        self.pruning = std::thread::Builder::new().name("prune".to_owned()).spawn(work).ok();
    }
}
