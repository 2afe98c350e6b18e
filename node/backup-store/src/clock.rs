//! What a wrong or stepping clock must not do to a store. Pure.
//!
//! Invariant: no single reading of the clock makes the kept snapshots old.

use crate::at::time_text;
use crate::format::Snapshot;

/// The clocks of two hosts may differ by this much without a warning.
const SKEW_MAX_MS: u64 = 60_000;

/// How many of the snapshots with these times are older than `keep_ms`. An unusually long time between
/// two of them counts only in part, so a long outage makes the store keep more, too.
pub fn count_old(times: &[u64], now_ms: u64, keep_ms: u64) -> usize {
    let later = times.iter().skip(1).chain([&now_ms]);
    let intervals: Vec<u64> =
        times.iter().zip(later).map(|(time, next)| next.saturating_sub(*time)).collect();
    let mut sorted = intervals[..intervals.len().saturating_sub(1)].to_vec();
    sorted.sort_unstable();
    let usual = sorted.get(sorted.len().saturating_sub(1) / 2).copied().unwrap_or(0);
    let mut age = 0_u64;
    for (position, interval) in intervals.into_iter().enumerate().rev() {
        age = age.saturating_add(interval.min((2 * usual).max(keep_ms / 8)));
        if age >= keep_ms && now_ms.saturating_sub(times[position]) >= keep_ms {
            return position + 1;
        }
    }
    0
}

pub fn step_text(step_ms: i64) -> String {
    let direction = if step_ms < 0 { "back" } else { "forward" };
    format!(
        "the clock was set {direction} by {}",
        text::duration((step_ms.unsigned_abs() + 500) / 1_000)
    )
}

/// The last step of the clock that this timeline began with, or that came after it.
pub fn step_warning(snapshots: &[Snapshot], timeline: u64) -> Option<String> {
    let warning = |[before, after]: &[Snapshot; 2]| {
        if after.timeline < timeline || after.timeline == before.timeline {
            return None;
        }
        let step_ms = match after.clock_step_ms {
            Some(step_ms) => step_ms,
            None if after.unix_ms < before.unix_ms => after.unix_ms as i64 - before.unix_ms as i64,
            None => return None,
        };
        Some(format!(
            "{} on the backup's host before {}, so the times on one side of that are wrong",
            step_text(step_ms),
            time_text(after.unix_ms)
        ))
    };
    snapshots.array_windows().rev().find_map(warning)
}

pub fn future_warning(latest_ms: u64, now_ms: u64) -> Option<String> {
    if latest_ms <= now_ms.saturating_add(SKEW_MAX_MS) {
        return None;
    }
    let ahead = text::duration((latest_ms - now_ms) / 1_000);
    Some(format!(
        "its latest state is {ahead} in the future: check the clocks of this host and of the backup's"
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_wrong_reading_neither_prunes_the_week_nor_ends_pruning() {
        for wrong in [1, 900, 1_200, 100_000] {
            let mut kept = Vec::new();
            let days = (0..40).map(|day| if day == 10 { wrong } else { 1_000 + 10 * day });
            for (day, now) in days.enumerate() {
                kept.push(now);
                kept.drain(..count_old(&kept, now, 70).saturating_sub(1));
                assert!(day < 7 || (7..=10).contains(&kept.len()), "{kept:?}");
            }
            assert_eq!(kept.len(), 8);
        }
    }
}
