//! Whether the calls show that the program has learnt of a change, and if not, why. Pure.

use client::FailureKind;
use protocol::call::{Call, Key, KeyAction, KeySpan, KeyUse, WatchStep};
use protocol::call_fault::CallFault;
use serde::{Deserialize, Serialize};

use super::traffic::{self, Traffic, Watch};
use crate::report::program::Bug;

/// A range that an instance watches for good.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Watched {
    pub client: String,
    pub span: KeySpan,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct Change {
    pub of: Watched,
    pub key: Key,
    pub revision: i64,
    /// The number of calls before it.
    pub since: usize,
    /// Whether the range was empty, and so only the revision of the cluster was raised.
    pub is_assumed: bool,
}

/// A read of one key is a look at the head of a range, and no list.
fn lists(used: &KeyUse, key: &Key) -> bool {
    used.shows(key) && (used.limit != 1 || used.span.end.is_empty())
}

impl Watched {
    /// Whether it last read the range and then watched it from now, so that a change in between is lost.
    pub fn has_gap(&self, calls: &[Call]) -> bool {
        let is_from_now = |it: &Call| {
            self.is_watch(it) && it.is_request() && it.keys.iter().all(|it| it.revision == 0)
        };
        calls
            .iter()
            .rposition(|it| self.is_list(it))
            .is_some_and(|at| calls[at..].iter().any(is_from_now))
    }

    pub fn is_read_in_part(&self, call: &Call) -> bool {
        let reads = |it: &KeyUse| it.action == KeyAction::Get && self.span.contains(&it.span.key);
        call.client == self.client && call.error.is_none() && call.keys.iter().any(reads)
    }

    pub fn is_watch(&self, call: &Call) -> bool {
        call.client == self.client
            && call.watch.is_some()
            && call.keys.iter().any(|it| it.span == self.span)
    }

    pub fn is_list(&self, call: &Call) -> bool {
        let is_list = |used: &KeyUse| {
            used.action == KeyAction::Get
                && used.span.contains(&self.span.key)
                && lists(&KeyUse { last: None, ..used.clone() }, &self.span.key)
        };
        call.client == self.client && call.watch.is_none() && call.keys.iter().any(is_list)
    }
}

impl Change {
    fn is_told_by(&self, call: &Call) -> bool {
        let tells = |used: &KeyUse| match (call.watch.map(|watch| watch.step), used.revision) {
            (Some(WatchStep::Events { first, last, .. }), _) => {
                used.span.contains(&self.key) && (first..=last).contains(&self.revision)
            }
            (Some(_), _) => false,
            // An answer that was too large to be read has no revision.
            (None, 0) => {
                lists(used, &self.key) && (call.revision >= self.revision || call.revision == 0)
            }
            (None, revision) => lists(used, &self.key) && revision >= self.revision,
        };
        call.client == self.of.client && call.error.is_none() && call.keys.iter().any(tells)
    }

    /// How often the program was told of it. `works` says whether events can reach an open watch now.
    pub(super) fn tellings(
        &self,
        traffic: &Traffic,
        now_us: u64,
        works: impl Fn(&Watch) -> bool,
    ) -> usize {
        let since = &traffic.calls[self.since..];
        let compaction = since.iter().find(|it| it.fault == Some(CallFault::CompactWatch));
        let would_tell = |watch: &Watch| {
            let is_past = |call: &Call| call.revision >= self.revision;
            watch.created.client == self.of.client
                && watch.has_puts()
                && watch.span.contains(&self.key)
                && watch.start() <= self.revision
                && watch.is_established(now_us)
                && compaction.is_none_or(|it| watch.created.seq < it.seq)
                && (is_past(&watch.created)
                    || watch.last_events.as_ref().is_some_and(is_past)
                    || (watch.ended.is_none() && works(watch)))
        };
        since.iter().filter(|call| self.is_told_by(call)).count()
            + traffic.watches.values().filter(|it| self.is_assumed && would_tell(it)).count()
    }

    /// The bug that has kept it from the program, and what the program did. `hangs` is whether connections pass nothing.
    pub fn cause(&self, calls: &[Call], since_fault: &[Call], hangs: bool) -> (Bug, String) {
        let (span, revision) = (&self.of.span, self.revision);
        let is_compacted = |call: &Call| traffic::failure(call) == Some(FailureKind::Compacted);
        let has_listed = |call: &Call| call.error.is_none() && self.of.is_list(call);
        let mut unlisted = since_fault.iter().rev().take_while(|call| !has_listed(call));
        let was_compacted = unlisted.any(|call| self.of.is_watch(call) && is_compacted(call));
        let steps = calls.iter().filter(|call| self.of.is_watch(call));
        let created = steps.clone().rfind(|call| call.is_request() && call.error.is_none());
        let number = |call: &Call| call.watch.map(|watch| watch.number);
        let has_ended = |it: &Call| {
            steps.clone().any(|call| {
                number(call) == number(it)
                    && call.watch.is_some_and(|it| it.step == WatchStep::Ended)
            })
        };
        // A program that polls with short watches may be between two of them.
        let is_last = |it: &Call| {
            calls.iter().rev().take(50).any(|call| call.seq == it.seq) && !was_compacted
        };
        let Some(open) =
            created.filter(|it| !has_ended(it) || (is_last(it) && it.revision >= revision))
        else {
            return match was_compacted {
                true => (
                    Bug::CompactionIgnored,
                    format!(
                        "its watch of {span} was compacted, and the program never read the range again"
                    ),
                ),
                false => (
                    Bug::WatchNotResumed,
                    format!(
                        "its watch of {span} was closed, and the program did not get it to work again"
                    ),
                ),
            };
        };
        self.cause_in(open, was_compacted, hangs)
    }

    /// The same for a watch that is open.
    fn cause_in(&self, open: &Call, was_compacted: bool, hangs: bool) -> (Bug, String) {
        let (span, revision) = (&self.of.span, self.revision);
        let start = open.keys.first().map_or(0, |used| used.revision);
        let skips = if start == 0 { open.revision >= revision } else { start > revision };
        let from = if start == 0 { "now".to_owned() } else { format!("revision {start}") };
        match (skips, start > open.revision + 1) {
            (true, true) => (
                Bug::RestoreUnnoticed,
                format!(
                    "the program watches {span} from {from}, but the cluster has gone back to revision {}",
                    open.revision
                ),
            ),
            (true, false) => {
                let bug =
                    if was_compacted { Bug::CompactionIgnored } else { Bug::WatchSkipsChanges };
                (
                    bug,
                    format!(
                        "the program watched {span} again from {from} without reading the range, and missed the change of revision {revision}"
                    ),
                )
            }
            (false, _) => {
                let without =
                    if open.require_leader || hangs { "" } else { " without require-leader" };
                (
                    Bug::WatchSilent,
                    format!(
                        "the program watches {span} at {}{without}, and did not notice that it gets no events",
                        open.member
                    ),
                )
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::call::{CallError, WatchNote};

    use super::*;

    fn span() -> KeySpan {
        KeySpan { key: "/c/".into(), end: "/c0".into() }
    }

    fn change() -> Change {
        let of = Watched { client: "a".into(), span: span() };
        Change { of, key: "/c/k".into(), revision: 20, since: 0, is_assumed: false }
    }

    fn call(used: KeyUse, revision: i64, watch: Option<(u64, WatchStep)>) -> Call {
        let watch = watch.map(|(number, step)| WatchNote { number, step, without_puts: false });
        let keys = vec![KeyUse { span: span(), ..used }];
        Call { client: "a".into(), keys, revision, watch, ..Call::default() }
    }

    #[test]
    fn a_change_is_told_by_its_event_or_by_a_later_list() {
        let events = |first, last| {
            call(KeyUse::default(), 30, Some((1, WatchStep::Events { count: 2, first, last })))
        };
        let read = |used, revision| call(used, revision, None);
        let any = KeyUse::default;
        for (call, tells) in [
            (events(19, 21), true),
            (events(21, 22), false),
            (read(any(), 20), true),
            (read(any(), 19), false),
            (read(KeyUse { revision: 10, ..any() }, 30), false),
            (read(KeyUse { action: KeyAction::Count, ..any() }, 30), false),
            (read(KeyUse { limit: 1, ..any() }, 30), false),
            (read(KeyUse { limit: 9, last: Some("/c/j".into()), ..any() }, 30), false),
            (Call { client: "b".into(), ..read(any(), 20) }, false),
        ] {
            assert_eq!(change().is_told_by(&call), tells, "{call:?}");
        }
    }

    #[test]
    fn an_assumed_change_is_told_by_a_watch_that_would_have_delivered_it() {
        for (start, created_at, works, tells) in [
            (11, 10, true, true),
            (11, 10, false, false),
            (0, 10, true, true),
            (0, 20, true, false),
            (11, 25, false, true),
            (21, 25, true, false),
        ] {
            let (mut traffic, used) =
                (Traffic::default(), KeyUse { revision: start, ..KeyUse::default() });
            traffic.push(call(used, created_at, Some((1, WatchStep::Created))));
            let is_told = |is_assumed| {
                Change { is_assumed, ..change() }.tellings(&traffic, 1_000_000, |_| works) > 0
            };
            assert_eq!((is_told(true), is_told(false)), (tells, false), "{start} {created_at}");
        }
    }

    #[test]
    fn the_cause_of_a_missed_change_follows_from_the_watches() {
        let created = |number, revision, at| {
            call(KeyUse { revision, ..KeyUse::default() }, at, Some((number, WatchStep::Created)))
        };
        let ended = |text: &str| Call {
            error: Some(CallError { code: 11, text: text.into() }),
            ..call(KeyUse::default(), 10, Some((1, WatchStep::Ended)))
        };
        let compacted = ended("etcdserver: mvcc: required revision has been compacted");
        for (after, bug) in [
            (vec![], Bug::WatchSilent),
            (vec![ended("gone")], Bug::WatchNotResumed),
            (vec![ended("gone"), created(2, 0, 25)], Bug::WatchSkipsChanges),
            (vec![ended("gone"), created(2, 500, 15)], Bug::RestoreUnnoticed),
            (vec![compacted.clone()], Bug::CompactionIgnored),
            (vec![compacted, created(2, 22, 25)], Bug::CompactionIgnored),
        ] {
            let calls = [vec![created(1, 11, 10)], after].concat();
            assert_eq!(change().cause(&calls, &calls[1..], false).0, bug, "{calls:?}");
        }
    }
}
