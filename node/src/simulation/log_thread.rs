//! The thread of a simulated member that drives the production [`LogKeeper`], and the threads that
//! work in the background: the store's writer, the spare segments, the removal of snapshots.
//!
//! Jobs wait in a queue. A sync takes all of them, and they reach the disk when it ends.

use std::collections::VecDeque;
use std::time::Duration;

use raft::eraftpb::{Entry, Message};

use super::PlantedBug;
use super::checker::Checked;
use super::cluster::{Event, SimulatedCluster};
use crate::consensus::inputs::{Input, LogJob};
use crate::consensus::log_keeper::LogKeeper;
use crate::consensus::wal::WalError;
use crate::storage::disk::{Clock, Job};

/// The jobs of the log that are not done.
#[derive(Default)]
pub struct LogQueue {
    waiting: Vec<LogJob>,
    in_flight: Vec<LogJob>,
    /// The entries of each record, with the term before them. The checker gets them when they are
    /// durable: until then the only voter may lose its term, and lead it again.
    pub unchecked: VecDeque<(u64, Vec<Entry>)>,
}

impl LogQueue {
    /// Whether the entry with this index and term has yet to be written.
    pub fn has(&self, index: u64, term: u64) -> bool {
        self.waiting.iter().chain(&self.in_flight).any(|job| match job {
            LogJob::Persist(it) => it.entries.iter().any(|it| (it.index, it.term) == (index, term)),
            _ => false,
        })
    }

    fn write(&mut self, keeper: &mut LogKeeper) -> Result<Vec<(u64, Vec<Message>)>, WalError> {
        self.in_flight.drain(..).try_for_each(|job| keeper.add(job))?;
        keeper.sync()
    }
}

impl SimulatedCluster {
    pub fn log_job(&mut self, node: u64, job: LogJob) {
        self.running(node).log.waiting.push(job);
        self.begin_sync(node);
    }

    fn begin_sync(&mut self, node: u64) {
        let (now, incarnation) = (self.now, self.member(node).incarnation);
        let log = &mut self.running(node).log;
        if !log.in_flight.is_empty() || log.waiting.is_empty() {
            return;
        }
        log.in_flight = std::mem::take(&mut log.waiting);
        let writes = |job: &LogJob| matches!(job, LogJob::Persist(_) | LogJob::Snapshot { .. });
        let took = if !log.in_flight.iter().any(writes) {
            0
        } else if self.member(node).slow_disk_until > now {
            self.random.between(5, 200)
        } else if self.settings.rapid_faults && !self.healed {
            self.random.between(0, 20)
        } else {
            self.random.between(0, 3)
        };
        self.after(took, Event::Synced { node, incarnation });
    }

    pub fn synced(&mut self, node: u64) -> Checked {
        let early = self.settings.has_bug(PlantedBug::AckBeforePersist);
        let run = self.running(node);
        let done = match run.log.write(&mut run.keeper) {
            Ok(done) => done,
            Err(error) => return self.fail(node, &error, !matches!(error, WalError::Io { .. })),
        };
        for (number, messages) in done {
            let (before, entries) =
                self.running(node).log.unchecked.pop_front().unwrap_or_default();
            self.checker.appended(node, before, &entries)?;
            if !early {
                self.input(node, Input::Persisted(number));
            }
            self.send(node, messages)?;
        }
        let inputs = self.running(node).keeper.finish().map_err(|error| error.to_string())?;
        inputs.into_iter().for_each(|input| self.input(node, input));
        self.begin_sync(node);
        Ok(())
    }

    /// The process is killed at some file operation of the sync that runs.
    pub fn interrupt_sync(&mut self, node: u64) {
        let operations = self.random.between(0, 3);
        let member = self.member(node);
        let Some(run) = member.run.as_mut().filter(|run| !run.has_failed) else { return };
        if !member.machine.disk.has_stopped() {
            member.machine.disk.stop_after(operations);
            let _ = run.log.write(&mut run.keeper);
        }
    }

    /// What the threads in the background do during one tick.
    pub fn work_in_background(&mut self, node: u64) -> Checked {
        // The slowest disk exhausts the budgets of the throttle, and so leaves more to a power loss.
        let latency = [50, 1000, 300_000][((self.settings.seed + node) % 3) as usize];
        let disk = &self.machine(node).disk;
        disk.set_latency(Duration::from_micros(latency));
        Clock::of(disk.root()).sleep(Duration::from_millis(100));
        if self.member(node).slow_disk_until > self.now {
            return Ok(());
        }
        self.counts.throttled +=
            u64::from(self.running(node).store.throttle(Job::WRITER).is_active());
        let (steps, draw) = (self.random.between(0, 4), self.random.between(0, 1000));
        let defragments = self.settings.disk_faults && !self.healed && draw < 3;
        if steps > 1
            && let Err(error) = self.running(node).compact_index()
        {
            return self.fail(node, &error, false);
        }
        // The real thread works until its queue is empty. Only a fault makes it slow.
        let spare_tasks = if self.healed { 16 } else { 1 - draw % 2 };
        let run = self.running(node);
        for _ in 0..steps {
            run.store.step();
        }
        for _ in 0..spare_tasks {
            run.keeper.wal.step_spares();
        }
        // It would wait for the reader of the sealed runs.
        if defragments && run.snapshot_job.is_none() {
            self.interrupt_sometimes(node, 300, 40);
            if let Err(error) = self.running(node).store.defragment() {
                self.explain(node, &error, false)?;
            }
        }
        let Some(prune) = self.running(node).keeper.prune().filter(|_| draw % 4 == 1) else {
            return Ok(());
        };
        self.interrupt_sometimes(node, 10, 6);
        let store = self.running(node).store.clone();
        let snapshots = &self.machine(node).directories.snapshots;
        let mut throttle = snapshots.prune_throttle(&store);
        drop(store);
        match snapshots.prune(prune.newest, prune.log_first, &mut throttle) {
            Ok(true) => self.log_job(node, LogJob::Pruned(prune)),
            Ok(false) => {}
            Err(error) => self.explain(node, &error, error.is_damage())?,
        }
        Ok(())
    }
}
