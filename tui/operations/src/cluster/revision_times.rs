//! When revisions were written, as far as this session knows.
//!
//! Each poll reports the revision of the cluster, so a revision was written between two polls.

use std::collections::VecDeque;

const STEPS_KEPT: usize = 8_192;
/// After a longer pause between polls, the time is not known well enough.
const PAUSE_MOST_MS: u64 = 5_000;

#[derive(Clone, Debug, Default)]
pub struct RevisionTimes {
    /// The revision that was reached, and when. No time if nothing was polled before.
    steps: VecDeque<(i64, Option<u64>)>,
    polled_unix_ms: Option<u64>,
}

impl RevisionTimes {
    pub fn observe(&mut self, revision: i64, unix_ms: u64) {
        let before = self.polled_unix_ms.replace(unix_ms);
        if self.steps.back().is_some_and(|(reached, _)| *reached >= revision) {
            return;
        }
        if self.steps.len() == STEPS_KEPT {
            self.steps.pop_front();
        }
        let known = before.is_some_and(|before| unix_ms.saturating_sub(before) <= PAUSE_MOST_MS);
        self.steps.push_back((revision, known.then_some(unix_ms)));
    }

    /// Adds what was observed before, one revision for each second until now.
    pub fn observe_earlier(&mut self, revisions: &[Option<i64>], now_unix_ms: u64) {
        let later = std::mem::take(self);
        for (revision, seconds) in revisions.iter().zip((1..=revisions.len() as u64).rev()) {
            if let Some(revision) = revision {
                self.observe(*revision, now_unix_ms.saturating_sub(seconds * 1_000));
            }
        }
        let mut later_steps = later.steps.into_iter();
        if let Some((revision, _)) = later_steps.next() {
            self.observe(revision, now_unix_ms);
        }
        self.steps.extend(later_steps);
        self.polled_unix_ms = later.polled_unix_ms.or(self.polled_unix_ms);
    }

    /// The revision of the cluster at this time, or one shortly before. `None` if that was not seen.
    pub fn at(&self, unix_ms: u64) -> Option<i64> {
        let reached = self.steps.iter().rev().find(|(_, at)| at.is_some_and(|at| at <= unix_ms));
        reached.map(|(revision, _)| *revision)
    }

    /// When a revision was written, in milliseconds since 1970, to about a second.
    pub fn of(&self, revision: i64) -> Option<u64> {
        let at = self.steps.partition_point(|(reached, _)| *reached < revision);
        // The first one may have been reached long before.
        if at == 0 { None } else { self.steps.get(at)?.1 }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_revisions_between_two_polls_have_a_time() {
        let mut times = RevisionTimes::default();
        for (revision, unix_ms) in
            [(10, 1_000), (10, 2_000), (14, 3_000), (20, 60_000), (21, 61_000)]
        {
            times.observe(revision, unix_ms);
        }
        let known = [9, 10, 11, 14, 15, 20, 21, 22].map(|revision| times.of(revision));
        let (third, last) = (Some(3_000), Some(61_000));
        assert_eq!(known, [None, None, third, third, None, None, last, None]);
        let at = [2_999, 3_000, 60_999, 99_000].map(|unix_ms| times.at(unix_ms));
        assert_eq!(at, [None, Some(14), Some(14), Some(21)]);
        times.observe_earlier(&[Some(4), None, Some(9)], 1_000);
        assert_eq!(
            [4, 5, 9, 10].map(|revision| times.of(revision)),
            [None, Some(0), Some(0), Some(1_000)]
        );
    }
}
