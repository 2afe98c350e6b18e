//! What is known of each lease, and when a revision was reached.

use super::purpose::Purpose;
use crate::messages::leases::{Claim, LeaseContents, LeaseFacts};
use operations::time::Now;
use std::collections::HashSet;

/// A lease that was asked about.
#[derive(Clone, Debug)]
pub struct Known {
    ttl_s: i64,
    pub granted_s: i64,
    /// When the member answered.
    at: Now,

    /// When it got the lock for which it had waited, if that was seen.
    pub holds_since: Option<Now>,
    pub contents: LeaseContents,
    pub purpose: Purpose,
    /// When the keys were read.
    pub read_at: Now,
}

impl Known {
    /// `None` if the keys were not read.
    pub fn new(facts: LeaseFacts, now: Now) -> Option<Self> {
        let contents = facts.contents?;
        Some(Self {
            ttl_s: facts.ttl_s,
            granted_s: facts.granted_s,
            at: now,

            holds_since: None,
            purpose: Purpose::of(facts.lease, &contents),
            contents,
            read_at: now,
        })
    }

    pub fn update(&mut self, facts: LeaseFacts, now: Now) {
        (self.ttl_s, self.granted_s, self.at) = (facts.ttl_s, facts.granted_s, now);
        if let Some(contents) = facts.contents {
            (self.contents, self.read_at) = (contents, now);
            self.find_purpose(facts.lease, now);
        }
    }

    /// Takes the contents as they are now.
    pub fn find_purpose(&mut self, lease: i64, now: Now) {
        let waited = self.purpose.place > 0;
        self.purpose = Purpose::of(lease, &self.contents);
        if waited && self.purpose.place == 0 {
            self.holds_since = Some(now);
        }
    }

    /// Seconds until it expires; `None` if it has expired or was renewed since the last answer.
    pub fn left_s(&self, now: Now) -> Option<i64> {
        let left = self.ttl_s - (now.since(self.at) / 1_000) as i64;
        // The member rounds down.
        (left >= -1).then_some(left.max(0))
    }

    /// For how long it had not been renewed at the last answer, if that is half of its time or more.
    /// Clients renew after a third. A renewal itself may fall between two answers, and is not seen.
    pub fn unrenewed_s(&self) -> Option<i64> {
        Some(self.granted_s - self.ttl_s - 1).filter(|seconds| seconds * 2 >= self.granted_s)
    }
}

/// Removes the leases that have ended from the queues. Returns whether there were any.
pub fn leave_queues(contents: &mut LeaseContents, ended: &HashSet<i64>) -> bool {
    let has_ended = |claim: &mut Claim| ended.contains(&claim.meta.lease);
    let left = contents.queues.iter_mut().map(|it| it.claims.extract_if(.., has_ended).count());
    left.sum::<usize>() > 0
}

/// When revisions were reached, as far as this session has seen it.
#[derive(Clone, Debug, Default)]
pub struct RevisionTimes {
    /// The revision of the cluster at some moments, in order.
    seen: Vec<(i64, Now)>,
}

const MOMENTS_MOST: usize = 4_000;

impl RevisionTimes {
    pub fn observe(&mut self, revision: i64, now: Now) {
        if self.seen.last().is_some_and(|(last, _)| *last >= revision) {
            return;
        }
        if self.seen.len() >= MOMENTS_MOST {
            let mut index = 0;
            self.seen.retain(|_| {
                index += 1;
                index % 2 == 1
            });
        }
        self.seen.push((revision, now));
    }

    /// How long ago a revision was reached: `3m08s`, or `over 3m08s` if it was before the session.
    pub fn age(&self, revision: i64, now: Now) -> Option<String> {
        let index = self.seen.partition_point(|(seen, _)| *seen < revision);
        let (_, at) = self.seen.get(index)?;
        let age = text::duration(now.since(*at) / 1_000);
        Some(if index == 0 { format!("over {age}") } else { age })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_answer_says_how_a_lease_is() {
        let facts = |ttl_s, granted_s| LeaseFacts {
            lease: 7,
            ttl_s,
            granted_s,
            contents: Some(LeaseContents::default()),
        };
        let start = Now::default();
        let mut known = Known::new(facts(2, 3), start).expect("keys");
        for second in 1..20 {
            known.update(facts(1 + second % 2, 3), start.plus_ms(second as u64 * 1_000));
            assert_eq!(known.unrenewed_s(), None);
        }
        known.update(facts(19, 60), start);
        assert_eq!(known.unrenewed_s(), Some(40));
        assert_eq!([5_000, 30_000].map(|ms| known.left_s(start.plus_ms(ms))), [Some(14), None]);
    }

    #[test]
    fn ages_are_known_from_the_start_of_the_session() {
        let mut times = RevisionTimes::default();
        let at = |seconds: u64| Now::default().plus_ms(seconds * 1_000);
        assert_eq!(times.age(5, at(0)), None);
        times.observe(10, at(0));
        times.observe(10, at(5));
        times.observe(20, at(30));
        assert_eq!(times.age(5, at(60)).as_deref(), Some("over 1m00s"));
        assert_eq!(times.age(15, at(60)).as_deref(), Some("30s"));
        assert_eq!(times.age(21, at(60)), None);
        (100..20_000).for_each(|revision| times.observe(revision, at(revision as u64)));
        assert!(times.seen.len() <= MOMENTS_MOST);
    }
}
