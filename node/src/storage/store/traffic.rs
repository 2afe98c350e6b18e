//! Decides whether snapshots, compactions, defragmentations and removals work in small steps. Pure.
//!
//! # Invariant
//! They do so only under light writes. Without writes no client gains from it, and under heavy ones
//! the log and the history would grow faster than they are removed.

use std::time::{Duration, Instant};

/// A batch counts for this long.
const RECENT: Duration = Duration::from_millis(500);

#[derive(Default)]
pub(super) struct Traffic {
    last: Option<Instant>,
    last_full: Option<Instant>,
}

impl Traffic {
    /// `is_full`: with this batch, those in the queue fill a write.
    pub(super) fn add_batch(&mut self, is_full: bool, now: Instant) {
        self.last = Some(now);
        if is_full {
            self.last_full = Some(now);
        }
    }

    pub(super) fn is_light(&self, now: Instant) -> bool {
        let is_recent = |at: Option<Instant>| at.is_some_and(|at| now < at + RECENT);
        is_recent(self.last) && !is_recent(self.last_full)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn traffic_is_light_after_a_recent_batch_unless_the_queue_was_full() {
        let (mut traffic, start) = (Traffic::default(), Instant::now());
        assert!(!traffic.is_light(start));
        traffic.add_batch(true, start);
        traffic.add_batch(false, start + RECENT / 2);
        let after = |halves| traffic.is_light(start + RECENT / 2 * halves);
        assert_eq!([1, 2, 3].map(after), [false, true, false]);
    }
}
