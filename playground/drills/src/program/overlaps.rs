//! Watches of one instance that cover the same keys.
//!
//! Invariant: a watch that works does not hide one that is dead, silent or behind.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::call::Call;

use super::changes::{Change, Watched};
use super::traffic::{Traffic, Watch};
use super::{Objection, Program, Wait, now_us};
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

impl Program {
    pub(super) fn copies(&self, range: &Watched) -> usize {
        self.notes.lock().twins.get(range).map_or(1, Vec::len)
    }

    /// Waits until the range has as many working watches as before the first fault.
    pub(super) async fn has_copies(
        &self,
        range: &Watched,
        limit: Duration,
    ) -> Result<(), Objection> {
        let (copies, mut wait) = (self.copies(range), Wait::new());
        loop {
            let outage = self.outage.lock().clone();
            let is_own = |it: &&Watch| {
                it.has_puts() && range.is_watch(&it.created) && it.is_established(now_us())
            };
            let (working, silent): (Vec<Watch>, Vec<Watch>) = self
                .traffic
                .lock()
                .open_watches()
                .filter(is_own)
                .cloned()
                .partition(|it| outage.spares(it));
            if working.len() >= copies {
                return Ok(());
            }
            if !self.goes_on(&mut wait, limit).await? {
                let what = format!(
                    "the program has {} of its {copies} watches of {} working",
                    working.len(),
                    range.span
                );
                let bug = if silent.is_empty() { Bug::WatchNotResumed } else { Bug::WatchSilent };
                let number = |call: &Call| call.watch.map(|it| it.number);
                let works =
                    |call: &Call| working.iter().any(|it| number(&it.created) == number(call));
                return Err(self.fail(bug, what, |call| range.is_watch(call) && !works(call)));
            }
        }
    }

    /// Waits until each watch that covers a change has caught up.
    pub(super) async fn has_told_each(
        &self,
        change: &Change,
        limit: Duration,
    ) -> Result<(), Objection> {
        let mut covering = self.notes.lock().watched.clone();
        covering.retain(|it| it.client == change.of.client && it.span.contains(&change.key));
        let watches: usize = covering.iter().map(|it| self.copies(it)).sum();
        if watches < 2 {
            return Ok(());
        }
        self.has_copies(&change.of, limit).await?;
        // One read may serve several watches, and then did so at the start too.
        let reads = self.traffic.lock().before().iter().filter(|it| change.of.is_list(it)).count();
        let mut wait = Wait::new();
        while self.tellings(change) < watches.min(reads) {
            if !self.goes_on(&mut wait, limit).await? {
                let what = format!(
                    "{watches} watches cover {}, and not each got the missed change or read it",
                    change.of.span
                );
                return Err(Objection::undecided(what, "compares each cache with etcd"));
            }
        }
        Ok(())
    }
}
