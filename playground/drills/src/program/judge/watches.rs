//! Whether the program learns of the changes in the ranges that it watches.
//!
//! The drill puts a key again with its own value, so the program need not understand anything new. In
//! an empty range it only assumes a change, and the revisions show whether a watch would deliver it.
//!
//! Invariant: a value is made up only before a restore, which a program cannot notice unless it has
//! seen a later revision.

use std::time::Duration;

use protocol::call::{Call, Key};
use protocol::call_fault::CallFault;
use text::order::Order as _;

use super::changes::{Change, Watched};
use super::record::{Moment, Response, ValueKind};
use super::rule::{Met, Rule, Ruling, Stretch, Unmet, Wait, then};
use super::{Case, Objection, Order, PATIENCE, listed};
use crate::report::program::Bug;

/// The value of the drill's key in an empty range.
pub const MADE_UP_VALUE: &str = "{}";
/// While it waits for a watch to work again, the drill makes a change this often.
const TOUCH_EVERY: Duration = Duration::from_millis(700);

/// The changes with which the drill tries whether watches work.
struct Trial {
    /// The ranges in which the program has learnt of none.
    deaf: Vec<Watched>,
    changes: Vec<Change>,
    /// When the last ones were made; `None` if the next ones are due.
    touched: Option<Moment>,
    may_invent: bool,
}

impl Case {
    /// The ranges that it watches now, or has watched twice in the last seconds.
    pub(super) fn lasting_ranges(&mut self) -> Result<Vec<Watched>, Unmet> {
        let (mut ranges, mut closed) = (Vec::new(), Vec::new());
        for watch in self.traffic.watches.values().filter(|it| it.has_puts()) {
            let range =
                || Watched { client: watch.created.client.clone(), span: watch.span.clone() };
            match &watch.ended {
                None => ranges.push(range()),
                Some(end) if end.unix_us + 3_000_000 > self.now.unix_us => closed.push(range()),
                Some(_) => {}
            }
        }
        closed.order();
        ranges.extend(closed.windows(2).filter(|two| two[0] == two[1]).map(|two| two[0].clone()));
        ranges.order();
        ranges.dedup();
        let is_one_key = |range: &Watched| range.span.end.is_empty();
        let keys = ranges.iter().filter(|range| is_one_key(range)).map(|range| range.span.clone());
        let stored = self.read(keys.collect())?;
        // The watch of one leased key waits for the end of a lock, and then has done its job.
        ranges.retain(|range| {
            !is_one_key(range) || stored[&range.span].iter().all(|key| key.lease == 0)
        });
        Ok(ranges)
    }

    pub(super) fn tellings(&self, change: &Change) -> usize {
        change.tellings(&self.traffic, self.now.unix_us, |watch| self.outage.spares(watch))
    }

    fn is_told(&self, change: &Change) -> bool {
        self.tellings(change) > 0
    }

    /// Finds the ranges that it watches, and goes on watching after an event.
    pub(super) fn need_watches(&mut self, limit: Duration, wait: &Wait) -> Ruling {
        let ranges = self.lasting_ranges()?;
        if ranges.is_empty() {
            wait.allow(limit)?;
            let seen = match self.traffic.open_watches().next() {
                Some(_) => "only watches that wait for a deletion",
                None => "no watch",
            };
            return Err(self.unseen(seen).into());
        }
        self.notes.watched = ranges;
        then([Rule::new(|case, _| case.send_first_events())])
    }

    fn send_first_events(&mut self) -> Ruling {
        let changes = self.change(self.watched()?, false)?;
        let mut stable_since = self.now;
        then([Rule::new(move |case, wait| case.outlasts_events(&changes, &mut stable_since, wait))])
    }

    fn outlasts_events(
        &mut self,
        changes: &[Change],
        stable_since: &mut Moment,
        wait: &Wait,
    ) -> Ruling {
        wait.look_first()?;
        let open = self.lasting_ranges()?;
        let working =
            changes.iter().filter(|change| self.is_told(change) && open.contains(&change.of));
        let watched: Vec<Watched> = working.map(|change| change.of.clone()).collect();
        if watched.len() < changes.len() {
            *stable_since = self.now;
        }
        if self.time_since(*stable_since, Stretch::Observation) < TOUCH_EVERY / 3 {
            wait.allow(self.scaled(PATIENCE / 2))?;
        }
        self.notes.watched.clone_from(&watched);
        if watched.is_empty() {
            return Err(self.unseen("no watch that outlasts its first event").into());
        }
        Ok(Met::Saying(format!("it watches {}", listed(watched.iter().map(|range| &range.span)))))
    }

    fn watched(&self) -> Result<Vec<Watched>, Objection> {
        if self.notes.watched.is_empty() {
            return Err(self.unseen("no watch"));
        }
        Ok(self.notes.watched.clone())
    }

    pub(super) fn touch(&mut self) -> Ruling {
        let changes = self.change(self.watched()?, false)?;
        let name = |change: &Change| {
            if change.is_assumed {
                format!("the revision for the empty {}", change.of.span)
            } else {
                change.key.to_string()
            }
        };
        let said = format!("changed {}", listed(changes.iter().map(name)));
        self.notes.changes.extend(changes);
        Ok(Met::Saying(said))
    }

    /// A probe that changes a key in each range.
    fn change(&mut self, ranges: Vec<Watched>, may_invent: bool) -> Result<Vec<Change>, Unmet> {
        match self.response.take() {
            Some(Response::Changes(changes)) => Ok(changes),
            _ => Err(Unmet::Needs(Order::Change { ranges, may_invent })),
        }
    }

    pub(super) fn note_invented(&mut self, key: &Key) {
        self.notes.invented = Some(format!(
            "the drill's own value {MADE_UP_VALUE} in {key} may be the cause: --seed FILE with a real key there decides it"
        ));
    }

    /// Whether a restore lies ahead, for which empty ranges need an event. A program with binary values
    /// would certainly reject a made-up one, so its empty ranges are not judged.
    fn may_invent(&mut self) -> Result<bool, Unmet> {
        if !self.notes.awaits_restore {
            return Ok(false);
        }
        let stored = self.read(self.watched()?.into_iter().map(|range| range.span).collect())?;
        let has_binary = stored.values().flatten().any(|key| key.value == ValueKind::Binary);
        if has_binary {
            self.notes.watched.retain(|range| !stored[&range.span].is_empty());
        }
        Ok(!has_binary)
    }

    pub(super) fn has_changes(&mut self, limit: Duration) -> Ruling {
        let changes = std::mem::take(&mut self.notes.changes);
        if changes.is_empty() {
            let why = "no key that the program watches was changed";
            return Err(Objection::Skip(why.to_owned()).into());
        }
        let ranges = listed(changes.iter().map(|change| &change.of.span));
        let mut untold = changes.clone();
        let mut rules =
            vec![Rule::new(move |case, wait| case.is_told_all(&mut untold, limit, wait))];
        for change in changes {
            rules.extend(self.each_is_told(change, limit));
        }
        rules.push(Rule::new(move |case, _| {
            case.remark_on_gaps();
            Ok(Met::Saying(format!("it has missed no change in {ranges}")))
        }));
        then(rules)
    }

    fn is_told_all(&self, untold: &mut Vec<Change>, limit: Duration, wait: &Wait) -> Ruling {
        while let Some(change) = untold.first() {
            if !self.is_told(change) {
                wait.allow(limit)?;
                return Err(self.change_is_missed(change).into());
            }
            untold.remove(0);
        }
        Ok(Met::Silently)
    }

    /// One drill of the suite is enough for this: the one with a compaction.
    fn remark_on_gaps(&mut self) {
        let mut ranges = self.notes.watched.clone();
        let traffic = &self.traffic;
        ranges.retain(|it| it.has_gap(traffic.before()));
        if !ranges.is_empty()
            && traffic.since_first().iter().any(|it| it.fault == Some(CallFault::CompactWatch))
        {
            let (ranges, fix) = (
                listed(ranges.iter().map(|it| &it.span)),
                "Watch from the revision of the read plus one.",
            );
            self.report.remarks.push(format!(
                "It reads {ranges} and then watches from now, so a change in between is lost. {fix}"
            ));
        }
    }

    pub(super) fn watches(&mut self, limit: Duration) -> Ruling {
        let may_invent = self.may_invent()?;
        let mut trial =
            Trial { deaf: self.watched()?, changes: Vec::new(), touched: None, may_invent };
        then([
            Rule::new(move |case, wait| case.hears_changes(&mut trial, limit, wait)),
            Rule::say("its watches work".to_owned()),
        ])
    }

    fn hears_changes(&mut self, trial: &mut Trial, limit: Duration, wait: &Wait) -> Ruling {
        let Trial { deaf, changes, touched, may_invent } = trial;
        if touched.is_none_or(|then| self.time_since(then, Stretch::Duty) >= TOUCH_EVERY) {
            *touched = None;
            changes.extend(self.change(deaf.clone(), *may_invent)?);
            *touched = Some(self.now);
        }
        deaf.retain(|range| {
            !changes.iter().any(|change| change.of == *range && self.is_told(change))
        });
        if let Some(change) = changes.iter().rfind(|change| deaf.contains(&change.of)) {
            wait.allow(limit)?;
            return Err(self.change_is_missed(change).into());
        }
        if *may_invent && self.notes.invented.is_some() {
            return then([Rule::new(Self::survives_value)]);
        }
        Ok(Met::Silently)
    }

    /// Keeps an exit because of a made-up value apart from one because of the next fault.
    fn survives_value(&mut self, wait: &Wait) -> Ruling {
        wait.allow(self.scaled(PATIENCE / 5))?;
        self.notes.has_survived_value = true;
        Ok(Met::Silently)
    }

    pub(super) fn has_listed(&mut self, limit: Duration, wait: &Wait) -> Ruling {
        let mut cached = self.watched()?;
        self.notes.awaits_restore = false;
        let has_listed = |range: &Watched, calls: &[Call]| {
            calls.iter().any(|call| call.error.is_none() && range.is_list(call))
        };
        cached.retain(|range| has_listed(range, self.traffic.before()));
        if cached.is_empty() {
            return Ok(Met::Saying(
                "it never reads what it watches, and so keeps no copy".to_owned(),
            ));
        }
        let Some(stale) =
            cached.iter().find(|range| !has_listed(range, self.traffic.during_last()))
        else {
            let ranges = listed(cached.iter().map(|range| &range.span));
            return Ok(Met::Saying(format!("it has read {ranges} again")));
        };
        wait.allow(limit)?;
        if let Some(cause) = self.common_cause() {
            return Err(cause.into());
        }
        let what = format!(
            "the cluster went back to an older revision, and the program never read {} again",
            stale.span
        );
        let is_about = |call: &Call| stale.is_watch(call) || stale.is_list(call);
        Err(self.fail(Bug::RestoreUnnoticed, what, is_about).into())
    }

    fn change_is_missed(&self, change: &Change) -> Objection {
        let calls = self.calls();
        let (bug, what) = change.cause(calls, self.traffic.since_first(), self.hangs());
        let reads_single_keys = !calls.iter().any(|call| change.of.is_list(call))
            && calls[change.since..].iter().any(|call| change.of.is_read_in_part(call));
        if reads_single_keys && matches!(bug, Bug::WatchSkipsChanges | Bug::CompactionIgnored) {
            let what = format!(
                "the program missed a change in {}, and read only some keys there again",
                change.of.span
            );
            return Objection::undecided(what, "compares its state with etcd");
        }
        if bug == Bug::WatchNotResumed
            && let Some(cause) = self.common_cause()
        {
            return cause;
        }
        self.fail(bug, what, |call| change.of.is_watch(call) || change.of.is_list(call))
    }
}
