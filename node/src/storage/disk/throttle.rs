//! The throttle of all background work on the disk.
//!
//! Clients wait for syncs of the log, and a disk flushes its whole write cache for each sync. So a
//! background *job* works in small *steps*, syncs each step itself, and *pauses* between them. Its
//! owner says when the throttle is *active*; otherwise the job is urgent, and does not pause.
//!
//! # Invariants
//! - One pause has a limit, so that a job soon notices that it has become urgent.
//! - Pauses and syncs delay a job by at most its budgets and one step, however slow the disk is.
//! - No guarantee depends on these syncs.

use std::io;
use std::time::{Duration, Instant};

use super::{Clock, File};
use crate::util::simulated;

/// A pause is this many times as long as the step before it: a duty cycle of one eighth.
const PAUSE_PER_STEP: u32 = 7;
const PAUSE_MAX: Duration = Duration::from_millis(50);
/// Shorter steps share a pause, because each pause costs a wake-up.
const STEP_MIN: Duration = Duration::from_micros(200);

/// What a throttled job reads or writes in one step.
pub(crate) fn step_bytes() -> usize {
    simulated::size(256 << 10, 256)
}

/// The budgets of a kind of job.
#[derive(Clone, Copy)]
pub(crate) struct Job {
    pauses: Duration,
    syncs: Duration,
    /// It syncs after this many bytes even while it is urgent.
    urgent_step: usize,
}

impl Job {
    /// The store's writer does not pause, because writes would queue up.
    pub(crate) const WRITER: Self =
        Self { pauses: Duration::ZERO, syncs: Duration::from_secs(1), urgent_step: usize::MAX };
    /// A follower may wait for it.
    pub(crate) const SNAPSHOT: Self = Self { pauses: Duration::from_millis(500), ..Self::WRITER };
    /// etcdctl waits only 5 s for it.
    pub(crate) const DEFRAGMENTATION: Self =
        Self { pauses: Duration::from_secs(1), ..Self::WRITER };
    /// Of the files that only old snapshots had.
    pub(crate) const REMOVAL: Self = Self { pauses: Duration::from_secs(20), ..Self::WRITER };
    /// Preparing or freeing a segment of the log, which becomes urgent as the log grows.
    pub(crate) const SEGMENT: Self =
        Self { pauses: Duration::MAX, syncs: Duration::MAX, urgent_step: 1 << 20 };
    /// A snapshot or backup file. A sync of the log would wait half a second behind 250 MB of it.
    pub(crate) const LARGE_FILE: Self =
        Self { syncs: Duration::from_secs(10), urgent_step: 2 << 20, ..Self::WRITER };
}

/// The throttle of one job.
pub struct Throttle {
    clock: Clock,
    has_time: Box<dyn Fn() -> bool + Send + Sync>,
    /// What is left of the budgets.
    left: Job,
    step_began: Instant,
    unsynced: usize,
}

impl Throttle {
    /// It is active while `has_time` holds.
    pub(crate) fn new(
        job: Job,
        clock: Clock,
        has_time: impl Fn() -> bool + Send + Sync + 'static,
    ) -> Self {
        Self {
            step_began: clock.now(),
            clock,
            has_time: Box::new(has_time),
            left: job,
            unsynced: 0,
        }
    }

    pub(crate) fn urgent(job: Job, clock: Clock) -> Self {
        Self::new(job, clock, || false)
    }

    /// For work in the foreground: it neither syncs nor pauses.
    pub(crate) fn off() -> Self {
        Self::urgent(Job::WRITER, Clock::Real)
    }

    /// Whether to work in steps. They help even without pauses, because a sync of the log gets its
    /// turn between two.
    pub(crate) fn is_active(&self) -> bool {
        !self.left.syncs.is_zero() && (self.has_time)()
    }

    pub(crate) fn syncs_left(&self) -> Duration {
        self.left.syncs
    }

    /// Begins a step, after a time that was no work.
    pub(crate) fn resume(&mut self) {
        self.step_began = self.clock.now();
    }

    /// Counts bytes that were written to `file`. If they complete a step, it syncs the file, pauses,
    /// and returns true.
    pub(crate) fn after_write(&mut self, file: &File, bytes: usize) -> io::Result<bool> {
        self.unsynced += bytes;
        let is_complete = self.unsynced >= self.left.urgent_step
            || (self.unsynced >= step_bytes() && self.is_active());
        if !is_complete || self.left.syncs.is_zero() {
            return Ok(false);
        }
        let began = self.clock.now();
        file.sync_data()?;
        self.left.syncs = self.left.syncs.saturating_sub(self.clock.now() - began);
        self.unsynced = 0;
        self.after_step();
        Ok(true)
    }

    /// Pauses for the work since the last pause, unless that was very short.
    pub(crate) fn after_step(&mut self) {
        if self.left.pauses.is_zero() {
            return;
        }
        let now = self.clock.now();
        if now < self.step_began + STEP_MIN {
            return;
        }
        if self.is_active() {
            self.clock.sleep(PAUSE_MAX.min((now - self.step_began) * PAUSE_PER_STEP));
            // On a busy machine a sleep takes longer than was asked for.
            self.left.pauses = self.left.pauses.saturating_sub(self.clock.now() - now);
        }
        self.resume();
    }

    /// For a thread that must not sleep: runs an optional step, or skips it during a pause.
    pub(crate) fn try_step<E>(&mut self, step: impl FnOnce() -> Result<(), E>) -> Result<(), E> {
        let began = self.clock.now();
        if began >= self.step_began && self.is_active() {
            step()?;
            self.step_began = began + (self.clock.now() - began) * (1 + PAUSE_PER_STEP);
        }
        Ok(())
    }

    /// The end of the pause after [`Throttle::try_step`].
    pub(crate) fn ready_at(&self) -> Instant {
        self.step_began
    }
}

#[cfg(test)]
mod tests {
    use super::super::SimulatedDisk;
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    /// The number of syncs, and the milliseconds of pauses, while a job writes 100 steps.
    fn cost(job: Job, has_time: bool, sync_ms: u32) -> (u32, u128) {
        let disk = SimulatedDisk::new();
        let file = File::create_new(&disk.root().join("file")).unwrap();
        disk.set_latency(sync_ms * MS);
        let clock = Clock::of(disk.root());
        let (began, mut throttle) =
            (clock.now(), Throttle::new(job, clock.clone(), move || has_time));
        let syncs =
            (0..100).filter(|_| throttle.after_write(&file, step_bytes()).unwrap()).count() as u32;
        (syncs, (clock.now() - began - syncs * sync_ms * MS).as_millis())
    }

    #[test]
    fn a_job_pauses_after_each_step_within_the_limits() {
        assert_eq!(cost(Job::SEGMENT, true, 1), (100, 700));
        assert_eq!(cost(Job::SEGMENT, true, 900), (100, 5000), "the limit of one pause");
        assert_eq!(cost(Job::SNAPSHOT, true, 1), (100, 504), "steps outlast the pauses");
    }

    #[test]
    fn an_urgent_job_does_not_pause_and_only_large_files_are_synced() {
        let costs = [Job::SNAPSHOT, Job::SEGMENT, Job::LARGE_FILE].map(|job| cost(job, false, 1));
        assert_eq!(costs, [(0, 0), (25, 0), (12, 0)]);
    }

    #[test]
    fn slow_syncs_end_the_steps() {
        assert_eq!(cost(Job::WRITER, true, 100), (10, 0));
        assert_eq!(cost(Job::LARGE_FILE, false, 5000), (2, 0));
    }

    #[test]
    fn optional_steps_take_an_eighth_of_the_time() {
        let disk = SimulatedDisk::new();
        let clock = Clock::of(disk.root());
        let (began, mut throttle) =
            (clock.now(), Throttle::new(Job::WRITER, clock.clone(), || true));
        let mut steps = 0;
        while clock.now() < began + 8000 * MS {
            let step = || {
                steps += 1;
                clock.sleep(100 * MS);
                io::Result::Ok(())
            };
            throttle.try_step(step).unwrap();
            clock.sleep(MS);
        }
        assert_eq!(steps, 10);
    }
}
