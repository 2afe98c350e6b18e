//! Watches of one instance that cover the same keys.
//!
//! Invariant: a watch that works does not hide one that is dead, silent or behind.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::call::Call;

use super::changes::{Change, Watched};
use super::rule::{Met, Rule, Ruling, Wait};
use super::traffic::{Traffic, Watch};
use super::{Case, Objection};
use crate::report::program::Bug;

/// A younger watch may be the successor of one that is about to close.
const LASTING_US: u64 = 2_000_000;

/// The numbers of the lasting watches of each range that has several.
pub fn twins(ranges: &[Watched], traffic: &Traffic, now_us: u64) -> BTreeMap<Watched, Vec<u64>> {
    let numbers = |range: &Watched| {
        let own = || {
            traffic.watches.iter().filter(|(_, it)| it.has_puts() && range.is_watch(&it.created))
        };
        let lasting = own().filter(|(_, it)| it.created.unix_us + LASTING_US < now_us);
        let numbers: Vec<u64> = lasting.map(|it| *it.0).collect();
        // Where watches come and go, their number means nothing.
        (numbers.len() > 1 && own().all(|(_, it)| it.ended.is_none()))
            .then(|| (range.clone(), numbers))
    };
    ranges.iter().filter_map(numbers).collect()
}

/// Waits until the range has as many working watches as before the first fault.
pub fn all_copies_work(range: Watched, limit: Duration) -> Rule {
    Rule::new(move |case, wait| case.has_copies(&range, limit, wait))
}

impl Case {
    pub(super) fn copies(&self, range: &Watched) -> usize {
        self.notes.twins.get(range).map_or(1, Vec::len)
    }

    fn has_copies(&self, range: &Watched, limit: Duration, wait: &Wait) -> Ruling {
        let copies = self.copies(range);
        let is_own = |watch: &&Watch| {
            watch.has_puts()
                && range.is_watch(&watch.created)
                && watch.is_established(self.now.unix_us)
        };
        let (working, silent): (Vec<&Watch>, Vec<&Watch>) =
            self.traffic.open_watches().filter(is_own).partition(|watch| self.outage.spares(watch));
        if working.len() >= copies {
            return Ok(Met::Silently);
        }
        wait.allow(limit)?;
        let what = format!(
            "the program has {} of its {copies} watches of {} working",
            working.len(),
            range.span
        );
        let bug = if silent.is_empty() { Bug::WatchNotResumed } else { Bug::WatchSilent };
        let number = |call: &Call| call.watch.map(|note| note.number);
        let works =
            |call: &Call| working.iter().any(|watch| number(&watch.created) == number(call));
        Err(self.fail(bug, what, |call| range.is_watch(call) && !works(call)).into())
    }

    /// Waits until each watch that covers a change has caught up.
    pub(super) fn each_is_told(&self, change: Change, limit: Duration) -> Vec<Rule> {
        let covers =
            |range: &&Watched| range.client == change.of.client && range.span.contains(&change.key);
        let watches: usize =
            self.notes.watched.iter().filter(covers).map(|range| self.copies(range)).sum();
        if watches < 2 {
            return Vec::new();
        }
        // One read may serve several watches, and then did so at the start too.
        let reads = self.traffic.before().iter().filter(|call| change.of.is_list(call)).count();
        let copies_work = all_copies_work(change.of.clone(), limit);
        let have_caught_up = Rule::new(move |case, wait| {
            if case.tellings(&change) >= watches.min(reads) {
                return Ok(Met::Silently);
            }
            wait.allow(limit)?;
            let what = format!(
                "{watches} watches cover {}, and not each got the missed change or read it",
                change.of.span
            );
            Err(Objection::undecided(what, "compares each cache with etcd").into())
        });
        vec![copies_work, have_caught_up]
    }
}
