//! Whether the program learns of the changes in the ranges that it watches.
//!
//! The drill makes the changes itself. It puts a key again with its own value, so the program need not
//! understand anything new. The program has learnt of a change if it got the event, or has read the
//! key afterwards.

use std::time::Duration;

use client::FailureKind;
use proto::etcdserverpb::{PutRequest, kv_client::KvClient};
use protocol::call::{Call, Key, KeyAction, KeySpan, KeyUse, WatchStep};
use text::order::Order as _;

use super::{Objection, PATIENCE, Program, Wait, listed, traffic};
use crate::report::program::Bug;

/// The end of the key that is put into an empty range, and its value: text, a number, and JSON.
const PROBE: (&str, &str) = ("etcd-tui-drill", "1");
/// While it waits for a watch to work again, the drill makes a change this often.
const TOUCH_EVERY: Duration = Duration::from_millis(700);

/// A range that an instance watches for good.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Watched {
    client: String,
    span: KeySpan,
    /// Whether a key may be put into it while it is empty.
    takes_probe: bool,
}

#[derive(Clone, Debug)]
pub struct Change {
    of: Watched,
    key: Key,
    revision: i64,
    /// The number of calls before it.
    since: usize,
}

/// A read of one key is a look at the head of a range, and no list.
fn lists(used: &KeyUse, key: &Key) -> bool {
    used.shows(key) && (used.limit != 1 || used.span.end.is_empty())
}

impl Watched {
    fn is_watch(&self, call: &Call) -> bool {
        call.client == self.client
            && call.watch.is_some()
            && call.keys.iter().any(|it| it.span == self.span)
    }

    fn is_list(&self, call: &Call) -> bool {
        let is_list = |used: &KeyUse| {
            used.action == KeyAction::Get
                && used.span.contains(&self.span.key)
                && lists(&KeyUse { last: None, ..used.clone() }, &self.span.key)
        };
        call.client == self.client && call.keys.iter().any(is_list)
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

    fn is_told(&self, calls: &[Call]) -> bool {
        calls[self.since..].iter().any(|call| self.is_told_by(call))
    }

    /// The bug that has kept it from the program, and what the program did.
    fn cause(&self, calls: &[Call], since_fault: &[Call]) -> (Bug, String) {
        let (span, revision) = (&self.of.span, self.revision);
        let is_compacted = |call: &Call| traffic::failure(call) == Some(FailureKind::Compacted);
        let was_compacted =
            since_fault.iter().any(|call| self.of.is_watch(call) && is_compacted(call));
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
                let without = if open.require_leader { "" } else { " without require-leader" };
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

impl Program {
    fn open_ranges(&self) -> Vec<Watched> {
        let traffic = self.traffic.lock();
        let open = traffic
            .open_watches()
            .into_iter()
            .filter(|call| call.watch.is_some_and(|it| !it.without_puts));
        let range = |call: &Call| {
            Some(Watched {
                client: call.client.clone(),
                span: call.keys.first()?.span.clone(),
                takes_probe: true,
            })
        };
        let mut ranges: Vec<Watched> = open.filter_map(range).collect();
        ranges.order();
        ranges.dedup();
        ranges
    }

    /// Finds the ranges that it watches, and goes on watching after an event.
    pub(super) async fn need_watches(&self, limit: Duration) -> Result<String, Objection> {
        let (mut wait, mut ranges) = (Wait::new(), self.open_ranges());
        while ranges.is_empty() {
            if !self.goes_on(&mut wait, limit).await? {
                let why = match self.traffic.lock().open_watches().is_empty() {
                    true => "the program watches nothing",
                    false => {
                        "the program watches only deletes, and the drill deletes none of its keys"
                    }
                };
                return Err(Objection::Skip(why.to_owned()));
            }
            ranges = self.open_ranges();
        }
        let (mut lasting, mut has_binary) = (Vec::new(), false);
        for range in ranges {
            let keys = self.read(&range.span).await?;
            has_binary |=
                keys.iter().any(|kv| kv.value.contains(&0) || str::from_utf8(&kv.value).is_err());
            // The watch of one leased key waits for the end of a lock, and then has done its job.
            if !range.span.end.is_empty() || keys.iter().all(|kv| kv.lease == 0) {
                lasting.push(range);
            }
        }
        // A program with binary values would choke on the probe.
        self.notes.lock().watched =
            lasting.into_iter().map(|it| Watched { takes_probe: !has_binary, ..it }).collect();
        let changes = self.change_all().await?;
        let (mut wait, mut stable) = (Wait::new(), Wait::new());
        let works = || {
            let open = self.open_ranges();
            let is_open = |of: &Watched| {
                open.iter().any(|it| (&it.client, &it.span) == (&of.client, &of.span))
            };
            let traffic = self.traffic.lock();
            let working = changes.iter().filter(|it| it.is_told(&traffic.calls) && is_open(&it.of));
            working.map(|it| it.of.clone()).collect::<Vec<_>>()
        };
        while self.counted(&stable) < TOUCH_EVERY / 3
            && self.goes_on(&mut wait, self.scaled(PATIENCE / 2)).await?
        {
            if works().len() < changes.len() {
                stable = Wait::new();
            }
        }
        let watched = works();
        let said = format!("it watches {}", listed(watched.iter().map(|it| &it.span)));
        let is_none = watched.is_empty();
        self.notes.lock().watched = watched;
        match is_none {
            true => Err(Objection::Skip("the program has no lasting watch that the drill can test: --seed FILE fills the ranges that it watches".to_owned())),
            false => Ok(said),
        }
    }

    fn watched(&self) -> Result<Vec<Watched>, Objection> {
        let watched = self.notes.lock().watched.clone();
        (!watched.is_empty())
            .then_some(watched)
            .ok_or_else(|| Objection::Skip("the program watches nothing".to_owned()))
    }

    pub(super) async fn touch(&self) -> Result<String, Objection> {
        self.watched()?;
        let changes = self.change_all().await?;
        let said = format!("changed {}", listed(changes.iter().map(|it| &it.key)));
        self.notes.lock().changes.extend(changes);
        Ok(said)
    }

    async fn change_all(&self) -> Result<Vec<Change>, Objection> {
        let (watched, mut changes) = (self.notes.lock().watched.clone(), Vec::new());
        for range in watched {
            changes.extend(self.change(range).await?);
        }
        Ok(changes)
    }

    /// Changes a key of a range, rather one that the program does not use by itself.
    async fn change(&self, of: Watched) -> Result<Option<Change>, Objection> {
        let keys = self.read(&of.span).await?;
        let (since, key) = {
            let traffic = self.traffic.lock();
            let recent = || traffic.calls.iter().rev().take(1000).flat_map(|call| &call.keys);
            let is_used =
                |key: &[u8]| recent().any(|it| it.span.end.is_empty() && it.span.key.0 == key);
            (traffic.calls.len(), keys.iter().min_by_key(|kv| (kv.lease != 0, is_used(&kv.key))))
        };
        let probe = Key([&of.span.key.0, PROBE.0.as_bytes()].concat());
        let probe = if of.span.contains(&probe) { probe } else { of.span.key.clone() };
        let request = &match key {
            Some(kv) => PutRequest {
                key: kv.key.clone(),
                ignore_value: true,
                ignore_lease: true,
                ..Default::default()
            },
            None if of.takes_probe => {
                PutRequest { key: probe.0.into(), value: PROBE.1.into(), ..Default::default() }
            }
            None => return Ok(None),
        };
        match self.ask(|wire| async move { KvClient::new(wire).put(request.clone()).await }).await {
            Ok(answer) => {
                let (key, revision) =
                    (Key(request.key.to_vec()), answer.header.unwrap_or_default().revision);
                Ok(Some(Change { of, key, revision, since }))
            }
            // The key was deleted just now.
            Err(_)
                if key.is_some()
                    && self.read(&KeySpan::of(Key(request.key.to_vec()))).await?.is_empty() =>
            {
                Box::pin(self.change(of)).await
            }
            Err(failure) => Err(failure.into()),
        }
    }

    pub(super) async fn has_changes(&self, limit: Duration) -> Result<String, Objection> {
        let (mut changes, mut wait) = (std::mem::take(&mut self.notes.lock().changes), Wait::new());
        if changes.is_empty() {
            return Err(Objection::Skip("no key that the program watches was changed".to_owned()));
        }
        let said =
            format!("it has missed no change in {}", listed(changes.iter().map(|it| &it.of.span)));
        loop {
            changes.retain(|change| !change.is_told(&self.traffic.lock().calls));
            let Some(change) = changes.first() else { return Ok(said) };
            if !self.goes_on(&mut wait, limit).await? {
                return Err(self.change_is_missed(change));
            }
        }
    }

    pub(super) async fn watches(&self, limit: Duration) -> Result<String, Objection> {
        let (mut deaf, mut changes) = (self.watched()?, Vec::<Change>::new());
        let said = "its watches work".to_owned();
        let (mut wait, mut touched) = (Wait::new(), None::<Wait>);
        loop {
            if touched.as_ref().is_none_or(|it| self.counted(it) >= TOUCH_EVERY) {
                for range in std::mem::take(&mut deaf) {
                    let change = self.change(range.clone()).await?;
                    deaf.extend(change.is_some().then_some(range));
                    changes.extend(change);
                }
                touched = Some(Wait::new());
            }
            deaf.retain(|range| {
                !changes.iter().any(|it| it.of == *range && it.is_told(&self.traffic.lock().calls))
            });
            let Some(change) = changes.iter().rfind(|it| deaf.contains(&it.of)) else {
                return Ok(said);
            };
            if !self.goes_on(&mut wait, limit).await? {
                return Err(self.change_is_missed(change));
            }
        }
    }

    pub(super) async fn has_listed(&self, limit: Duration) -> Result<String, Objection> {
        let (mut stale, mut wait) = (self.watched()?, Wait::new());
        let has_listed = |range: &Watched, calls: &[Call]| {
            calls.iter().any(|it| it.error.is_none() && range.is_list(it))
        };
        stale.retain(|range| has_listed(range, self.traffic.lock().before()));
        let said = match stale.is_empty() {
            true => "it never reads what it watches, and so keeps no copy".to_owned(),
            false => format!("it has read {} again", listed(stale.iter().map(|it| &it.span))),
        };
        loop {
            stale.retain(|range| !has_listed(range, self.traffic.lock().during_last()));
            let Some(range) = stale.first() else { return Ok(said) };
            if !self.goes_on(&mut wait, limit).await? {
                let what = format!(
                    "the cluster went back to an older revision, and the program never read {} again",
                    range.span
                );
                let is_about = |call: &Call| range.is_watch(call) || range.is_list(call);
                return Err(self
                    .common_cause()
                    .unwrap_or_else(|| self.fail(Bug::RestoreUnnoticed, what, is_about)));
            }
        }
    }

    fn change_is_missed(&self, change: &Change) -> Objection {
        let (bug, what) = {
            let traffic = self.traffic.lock();
            change.cause(&traffic.calls, traffic.since_first())
        };
        let cause = self.common_cause().filter(|_| bug == Bug::WatchNotResumed);
        cause.unwrap_or_else(|| {
            self.fail(bug, what, |call| change.of.is_watch(call) || change.of.is_list(call))
        })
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
        let of = Watched { client: "a".into(), span: span(), takes_probe: true };
        Change { of, key: "/c/k".into(), revision: 20, since: 0 }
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
            assert_eq!(change().cause(&calls, &calls[1..]).0, bug, "{calls:?}");
        }
    }
}
