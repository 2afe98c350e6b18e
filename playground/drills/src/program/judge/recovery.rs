//! The last proof of a PASS: after the rollback the program has all that it had before the first fault.
//!
//! Invariant: it gets as long as the faults have lasted on top of its usual time, since a backoff that
//! doubles may have grown to that.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::call::Call;

use super::changes::Watched;
use super::record::Response;
use super::rule::{Met, Rule, Ruling, Stretch, Unmet, Wait, then};
use super::traffic::{self, Traffic, Watch};
use super::{Case, FOLLOW_EVERY, Objection, Order, PATIENCE, listed, overlaps, reach};
use crate::report::program::Bug;

/// A rate is ordinary up to this many times the one before, and always up to this many calls a second.
const RATE_FACTOR_MAX: usize = 10;
const RATE_ORDINARY: usize = 30;
const SECOND_US: u64 = 1_000_000;

/// The requests of the last seconds before a moment.
fn recent(calls: &[Call], until_us: u64, seconds: u64) -> impl Iterator<Item = &Call> {
    calls
        .iter()
        .rev()
        .take_while(move |it| it.unix_us + seconds * SECOND_US > until_us)
        .filter(|it| it.is_request())
}

/// A range that was watched before and has no live watch. Another instance may have taken it over, and
/// its name may hold a new id.
fn unwatched<'a>(before: &'a [Watched], traffic: &Traffic, now_us: u64) -> Option<&'a Watched> {
    let healed = traffic.after_last().first().map_or(u64::MAX, |call| call.seq);
    let is_live = |it: &&Watch| {
        it.has_puts()
            && it.is_established(now_us)
            && it.ended.as_ref().is_none_or(|end| end.error.is_none() && it.created.seq >= healed)
    };
    let range = |it: &Watch| Watched { client: it.created.client.clone(), span: it.span.clone() };
    let live: BTreeSet<Watched> = traffic.watches.values().filter(is_live).map(range).collect();
    before.iter().filter(|old| !live.contains(old)).find(|old| {
        let is_like = |it: &&Watched| it.span.key.family() == old.span.key.family();
        live.iter().filter(is_like).count() < before.iter().filter(is_like).count()
    })
}

impl Case {
    /// Lets a fault last longer than the leases of the program, and than a few retries after their end.
    pub(super) fn outlast(&self) -> Ruling {
        let length =
            self.longest_ttl().min(self.scaled(12 * PATIENCE)) + self.scaled(PATIENCE * 7 / 2);
        then([Rule::new(move |case, wait| {
            if case.time_since(wait.began, Stretch::Timers) < length {
                return Err(Unmet::Needs(Order::Exits { after: FOLLOW_EVERY }));
            }
            Ok(Met::Saying(format!("{} s passed", length.as_secs())))
        })])
    }

    /// Undoes what the drill has done to the program itself, and sets its time to recover.
    pub(super) fn release(&mut self) -> Ruling {
        self.notes.has_rival = false;
        let Some(Response::Released { has_started_any }) = self.response.take() else {
            return Err(Unmet::Needs(Order::Release));
        };
        let starts_anew = has_started_any || self.setup.restarts;
        let mut rules = reach::before_fault();
        rules.push(Rule::Do(Order::Refresh));
        rules.push(Rule::new(move |case, _| case.begin_recovery(starts_anew)));
        then(rules)
    }

    fn begin_recovery(&mut self, starts_anew: bool) -> Ruling {
        self.note_heal();
        let first_us = self.notes.first_fault_us.unwrap_or_default();
        let lasted = Duration::from_micros(self.now.unix_us.saturating_sub(first_us));
        let start_up = if starts_anew { self.notes.start_up } else { Duration::ZERO };
        self.notes.time_to_recover =
            self.scaled(PATIENCE) + lasted.min(self.scaled(4 * PATIENCE)) + start_up;
        Ok(Met::Silently)
    }

    pub(super) fn has_live_watches(&self, limit: Duration, wait: &Wait) -> Ruling {
        let before = &self.notes.ranges_before;
        if before.is_empty() {
            return Err(self.unseen("no watch").into());
        }
        if let Some(range) = unwatched(before, &self.traffic, self.now.unix_us) {
            wait.allow(limit)?;
            return Err(self.watch_is_lost(range).into());
        }
        let mut rules = Vec::new();
        for range in before.iter().filter(|range| self.copies(range) > 1) {
            rules.push(overlaps::all_copies_work(range.clone(), limit));
        }
        rules.push(Rule::say("its watches work".to_owned()));
        then(rules)
    }

    fn watch_is_lost(&self, range: &Watched) -> Objection {
        let was_broken =
            self.traffic.since_first().iter().any(|it| range.is_watch(it) && it.error.is_some());
        if !was_broken && !self.notes.watched.contains(range) {
            return Objection::undecided(
                format!(
                    "the program closed its watch of {} itself and opened no other",
                    range.span
                ),
                "tests whether it follows a change there",
            );
        }
        let what = format!(
            "its watch of {} was closed, and the program has no live watch there any more",
            range.span
        );
        self.common_cause().unwrap_or_else(|| {
            self.fail(Bug::WatchNotResumed, what, |call| {
                range.is_watch(call) || range.is_list(call)
            })
        })
    }

    pub(super) fn has_habits(&self, limit: Duration) -> Ruling {
        if self.habits().is_empty() {
            return Err(self.unseen("no regular calls").into());
        }
        then([self.calls_work(limit)])
    }

    /// Waits for two seconds with an ordinary rate of calls.
    pub(super) fn has_usual_rate(&mut self, wait: &Wait) -> Ruling {
        let fault_us = self.notes.first_fault_us.unwrap_or_default();
        let usual = recent(self.traffic.before(), fault_us, 2).count().div_ceil(2);
        let rate = recent(self.calls(), self.now.unix_us, 2).count() / 2;
        if wait.passed >= PATIENCE / 10 && rate <= RATE_ORDINARY.max(RATE_FACTOR_MAX * usual) {
            let rate = text::count(rate, "call");
            return Ok(Met::Saying(format!("{rate} a second, and {usual} before")));
        }
        wait.allow(self.scaled(PATIENCE).max(PATIENCE / 2))?;
        let (mut kinds, mut writes) = (BTreeMap::<String, usize>::new(), 0);
        let name = |call: &Call| {
            format!("{} {}", call.method, traffic::kind(call).1).trim_end().to_owned()
        };
        for call in recent(&self.traffic.calls, self.now.unix_us, 2) {
            *kinds.entry(name(call)).or_default() += 1;
            writes += traffic::plain_writes(call).len();
        }
        kinds.retain(|_, count| 4 * *count >= rate);
        let what = format!(
            "the program keeps making {rate} calls a second ({}), and made {usual} before the fault",
            listed(kinds.keys())
        );
        // New values may be the work of a load that has risen.
        if 4 * writes >= rate {
            return Err(Objection::undecided(what, "compares this with its load").into());
        }
        Err(self.fail(Bug::BusyLoop, what, |call| kinds.contains_key(&name(call))).into())
    }
}
