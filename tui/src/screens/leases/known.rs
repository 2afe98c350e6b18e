//! What is known of each lease, and when a revision was reached.

use super::purpose::Purpose;
use crate::messages::leases::{LeaseContents, LeaseFacts};
use operations::time::Now;

/// A lease that was asked about.
#[derive(Clone, Debug)]
pub struct Known {
    ttl_s: i64,
    pub granted_s: i64,
    /// When the member answered.
    at: Now,
    /// When the time left was seen to go up.
    pub renewed: Option<Now>,
    pub since: Now,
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
            renewed: None,
            since: now,
            holds_since: None,
            purpose: Purpose::of(facts.lease, &contents),
            contents,
            read_at: now,
        })
    }

    pub fn update(&mut self, facts: LeaseFacts, now: Now) {
        // The time left is in whole seconds.
        if facts.ttl_s > self.left_s(now) + 1 {
            self.renewed = Some(now);
        }
        (self.ttl_s, self.granted_s, self.at) = (facts.ttl_s, facts.granted_s, now);
        if let Some(contents) = facts.contents {
            let waited = self.purpose.place > 0;
            self.purpose = Purpose::of(facts.lease, &contents);
            if waited && self.purpose.place == 0 {
                self.holds_since = Some(now);
            }
            self.contents = contents;
            self.read_at = now;
        }
    }

    /// Seconds until it expires.
    pub fn left_s(&self, now: Now) -> i64 {
        (self.ttl_s - (now.since(self.at) / 1_000) as i64).max(0)
    }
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
    fn a_renewal_is_seen_when_the_time_left_goes_up() {
        let facts = |ttl_s, contents| LeaseFacts { lease: 7, ttl_s, granted_s: 60, contents };
        let start = Now::default();
        let mut known = Known::new(facts(50, Some(LeaseContents::default())), start).expect("keys");
        known.update(facts(40, None), start.plus_ms(10_000));
        assert_eq!(known.renewed, None);
        let later = start.plus_ms(20_000);
        known.update(facts(59, None), later);
        assert_eq!(known.renewed, Some(later));
        assert_eq!(known.left_s(start.plus_ms(25_000)), 54);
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
