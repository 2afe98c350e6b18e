//! How fast the database grows, from the sizes that were seen.

use crate::time::Now;
use std::collections::VecDeque;

/// Entries are this far apart.
const APART_MS: u64 = 10_000;
/// An hour.
const KEPT: usize = 360;
/// A shorter time says nothing about the next hours.
const LEAST_MS: u64 = 60_000;
/// Less growth than this may be chance.
const LEAST_BYTES: i64 = 256 * 1024;

/// Bytes in use over the last hour, since the last time that they became fewer.
#[derive(Clone, Debug, Default)]
pub struct Growth {
    seen: VecDeque<(Now, i64)>,
}

impl Growth {
    pub fn observe(&mut self, now: Now, in_use: i64) {
        let Some((at, last)) = self.seen.back().copied() else {
            return self.seen.push_back((now, in_use));
        };
        // Old revisions were removed: what came before does not tell when the quota is reached.
        if in_use < last - last / 50 {
            self.seen.clear();
        } else if now.since(at) < APART_MS {
            return;
        }
        if self.seen.len() == KEPT {
            self.seen.pop_front();
        }
        self.seen.push_back((now, in_use));
    }

    /// Bytes that are added in an hour; `None` if nothing can be said. Only growth that goes on
    /// counts: the rate is at most that of the slowest third of the last minute.
    pub fn per_hour(&self) -> Option<i64> {
        let ((first_at, first), (last_at, last)) = (self.seen.front()?, self.seen.back()?);
        let (ms, bytes) = (last_at.since(*first_at), last - first);
        if ms < LEAST_MS || bytes < LEAST_BYTES {
            return None;
        }
        let rate = |bytes: i64, ms: u64| (bytes as f64 * 3_600_000.0 / ms as f64) as i64;
        let ends: Vec<_> = self.seen.iter().rev().step_by(2).take(4).collect();
        let thirds = ends.windows(2).map(|it| rate(it[0].1 - it[1].1, it[0].0.since(it[1].0)));
        Some(thirds.min()?.min(rate(bytes, ms))).filter(|rate| *rate > 0 && ends.len() == 4)
    }

    /// Seconds until `bytes` more are in use, if it goes on like this.
    pub fn seconds_for(&self, bytes: i64) -> Option<u64> {
        let per_hour = self.per_hour()?;
        Some((bytes.max(0) as f64 * 3_600.0 / per_hour as f64) as u64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: i64 = 1024 * 1024;

    fn growth(sizes: impl IntoIterator<Item = i64>) -> Growth {
        let mut growth = Growth::default();
        for (index, mib) in sizes.into_iter().enumerate() {
            growth.observe(Now::default().plus_ms(index as u64 * APART_MS), mib * MIB);
        }
        growth
    }

    #[test]
    fn steady_growth_is_carried_on() {
        let growth = growth(0..=60);
        assert_eq!(growth.per_hour(), Some(360 * MIB));
        assert_eq!(growth.seconds_for(720 * MIB), Some(7_200));
        assert_eq!(growth.seconds_for(-1), Some(0));
    }

    #[test]
    fn nothing_is_said_without_growth_or_soon_after_a_compaction() {
        assert_eq!(growth([5; 100]).per_hour(), None);
        assert_eq!(growth((0..50).chain([50; 3])).per_hour(), None, "it has stopped");
        assert_eq!(growth([0; 20].into_iter().chain([90])).per_hour(), None, "one import");
        assert_eq!(growth(0..5).per_hour(), None, "less than a minute");
        assert_eq!(growth((0..50).chain(10..14)).per_hour(), None, "compacted 30 s ago");
        assert_eq!(growth((0..50).chain(10..20)).per_hour(), Some(360 * MIB));
    }
}
