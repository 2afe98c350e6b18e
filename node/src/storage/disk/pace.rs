//! The pace of work on the disk that is not urgent: small steps, and rests between them.
//!
//! The members of a cluster begin such work at the same entry of the log. In one piece it would
//! delay the writes and watch events of that moment on all of them.
//!
//! # Invariants
//! - A rest has a limit, so that the caller soon notices when its work has become urgent.
//! - The rests and syncs that a [`Pace`] adds have a limit, however slow the disk is.

use std::io;
use std::time::{Duration, Instant};

use crate::util::simulated;

/// A rest is so many times as long as the step before it.
pub(crate) const REST_PER_STEP: u32 = 7;
const REST_MAX: Duration = Duration::from_millis(50);
/// Shorter steps share a rest, because each rest costs a wake-up.
const STEP_MIN: Duration = Duration::from_micros(200);
/// When the syncs of its steps have taken this long in all, the work goes on at full speed.
const SYNCS_MAX: Duration = Duration::from_secs(1);

/// Rests after a step that took this long.
pub(crate) fn rest_after(step: Duration) {
    std::thread::sleep(REST_MAX.min(step * simulated::size(REST_PER_STEP as usize, 0) as u32));
}

/// The pace of one piece of work.
pub struct Pace {
    /// Whether the work can be slow now.
    has_time: Box<dyn Fn() -> bool + Send>,
    rests_left: Duration,
    syncs_left: Duration,
    step_began: Instant,
}

impl Pace {
    /// Its rests end for good when they have taken `rests_max` in all.
    pub(crate) fn new(rests_max: Duration, has_time: impl Fn() -> bool + Send + 'static) -> Self {
        let has_time = Box::new(has_time);
        Self { has_time, rests_left: rests_max, syncs_left: SYNCS_MAX, step_began: Instant::now() }
    }

    pub(crate) fn full_speed() -> Self {
        Self::new(Duration::ZERO, || false)
    }

    /// Whether the work should be done in small steps. They help even without rests, because a sync
    /// of the log gets its turn between two.
    pub(crate) fn wants_steps(&self) -> bool {
        !self.syncs_left.is_zero() && (self.has_time)()
    }

    /// Runs a sync that the work would not need at full speed.
    pub(crate) fn sync_step(&mut self, sync: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        let began = Instant::now();
        sync()?;
        self.syncs_left = self.syncs_left.saturating_sub(began.elapsed());
        Ok(())
    }

    /// The time that is left for such syncs.
    pub(crate) fn syncs_left(&self) -> Duration {
        self.syncs_left
    }

    /// Begins a step, after a time that was no work.
    pub(crate) fn resume(&mut self) {
        self.step_began = Instant::now();
    }

    /// Rests for the work since the last rest, unless that was very short.
    pub(crate) fn after_step(&mut self) {
        if self.rests_left.is_zero() || self.step_began.elapsed() < STEP_MIN {
            return;
        }
        if self.wants_steps() {
            // On a busy machine a sleep takes longer than was asked for.
            let began = Instant::now();
            rest_after(began - self.step_began);
            self.rests_left = self.rests_left.saturating_sub(began.elapsed());
        }
        self.resume();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rests_are_taken_only_while_there_is_time_and_steps_outlast_them() {
        for (has_time, left) in [(true, Duration::ZERO), (false, STEP_MIN)] {
            let mut pace = Pace::new(STEP_MIN, move || has_time);
            pace.step_began -= STEP_MIN;
            pace.after_step();
            assert_eq!((pace.rests_left, pace.wants_steps()), (left, has_time));
        }
    }

    #[test]
    fn slow_syncs_end_the_steps() {
        let mut pace = Pace { syncs_left: STEP_MIN, ..Pace::new(Duration::ZERO, || true) };
        assert!(pace.wants_steps());
        let slow_sync = || {
            rest_after(STEP_MIN);
            Ok(())
        };
        pace.sync_step(slow_sync).unwrap();
        assert!(!pace.wants_steps());
    }
}
