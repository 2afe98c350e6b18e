//! Decides when the writer writes its batches, and when it syncs their files. Pure.
//!
//! A disk with a write cache empties all of it for each sync. So the log's next sync, which clients
//! wait for, would pay for what the store has written. While it has time, the writer therefore writes
//! small steps and syncs them itself. Nothing depends on these syncs.
//!
//! # Invariant
//! They take at most an eighth of the writer's time, however slow the disk is. The syncs that the
//! pace of a compaction adds have a limit of their own.

use std::time::{Duration, Instant};

use super::record_files::STEP_BYTES;
use crate::storage::disk::REST_PER_STEP;

/// A complete step waits this long, while the answers and events of its records are sent.
const STEP_LINGER: Duration = Duration::from_millis(15);

pub(super) struct Timing {
    /// How long less than a step waits for more.
    linger: Duration,
    write_at: Option<Instant>,
    /// Until then, it neither syncs nor writes a step early.
    rested_at: Instant,
}

impl Timing {
    pub(super) fn new(linger: Duration, now: Instant) -> Self {
        Self { linger, write_at: None, rested_at: now }
    }

    /// When to write the batches that wait, which have this size.
    pub(super) fn write_at(&mut self, bytes: usize, now: Instant) -> Instant {
        let mut at = self.write_at.unwrap_or(now + self.linger);
        if bytes >= STEP_BYTES {
            at = at.min(self.rested_at.max(now + STEP_LINGER));
        }
        *self.write_at.insert(at)
    }

    /// The batches are taken. If they fill a write, the disk's bandwidth counts more than the time
    /// of a sync, and steps would waste some.
    pub(super) fn take(&mut self, is_full: bool, now: Instant) {
        self.write_at = None;
        if is_full {
            self.rested_at = self.rested_at.max(now + self.linger);
        }
    }

    pub(super) fn may_sync(&self, now: Instant) -> bool {
        now >= self.rested_at
    }

    pub(super) fn synced(&mut self, began: Instant, now: Instant) {
        self.rested_at = now + (now - began) * REST_PER_STEP;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    #[test]
    fn a_step_is_written_early_and_no_write_is_put_off() {
        let start = Instant::now();
        let mut timing = Timing::new(100 * MS, start);
        let mut due = |bytes, ms| timing.write_at(bytes, start + ms * MS) - start;
        assert_eq!([due(1, 0), due(STEP_BYTES - 1, 20)], [100 * MS; 2]);
        assert_eq!([due(STEP_BYTES, 30), due(2 * STEP_BYTES, 33)], [45 * MS; 2]);
        timing.take(false, start + 40 * MS);
        assert_eq!(timing.write_at(1, start + 40 * MS), start + 140 * MS);
    }

    #[test]
    fn full_writes_that_follow_each_other_have_no_steps_or_syncs_between_them() {
        let start = Instant::now();
        let mut timing = Timing::new(100 * MS, start);
        for now in (0..5).map(|write| start + write * 90 * MS) {
            timing.take(true, now);
            assert!(!timing.may_sync(now + 99 * MS) && timing.may_sync(now + 100 * MS));
            assert_eq!(timing.write_at(STEP_BYTES, now + MS), now + 100 * MS);
        }
    }

    #[test]
    fn after_a_sync_a_step_waits_for_the_end_of_the_rest_or_of_the_linger() {
        for (sync, due) in [(0, 15), (4, 28), (1000, 100)] {
            let began = Instant::now();
            let (mut timing, now) = (Timing::new(100 * MS, began), began + sync * MS);
            timing.synced(began, now);
            let at = timing.write_at(STEP_BYTES, now);
            assert_eq!((at - now, timing.may_sync(at)), (due * MS, sync < 1000), "{sync} ms");
        }
    }
}
