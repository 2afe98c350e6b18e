//! Compares every answer with the state at its revision, and revisions with real time.
//!
//! # Invariant
//! Each committed revision has exactly one cause: an acknowledged request, a request with an unknown
//! outcome, or an expired lease. Each acknowledged write has exactly one revision, and a request with an
//! unknown outcome has one at most.
//!
//! Real time: a linearizable operation returns a revision that is not older than any that was returned (also
//! by a watch) before it was sent. No change is seen before it was requested.

use std::collections::{BTreeMap, BTreeSet};

use crate::causes::Candidates;
use crate::committed::Committed;
use crate::expect::expect;
use crate::record::{Answer, Event, History, Nanos, Operation, Outcome, Request, Response};
use crate::verdict::{Report, Rule, Violation, describe};

/// The operation that caused each revision, by index.
type Causes = BTreeMap<i64, usize>;

/// The known causes of revisions.
#[derive(Default)]
struct Ledger {
    causes: Causes,
    /// Acknowledged transactions that may have caused their revision, or have come right after
    /// it and found nothing left to do.
    either: BTreeSet<usize>,
}

/// Checks all operations.
pub fn check(history: &History, committed: &Committed, report: &mut Report) {
    let mut ledger = Ledger::default();
    for (index, operation) in history.operations.iter().enumerate() {
        count(operation, report);
        if let Outcome::Ok(response) = &operation.outcome {
            let violation = answered(index, history, response, committed, &mut ledger);
            report.violations.extend(violation);
        }
    }
    let seen = ObservedRevisions::new(history);
    unclaimed(history, committed, &seen, &mut ledger, report);
    real_time(history, &seen, &ledger, report);
    no_future(history, &seen, &ledger.causes, report);
}

fn count(operation: &Operation, report: &mut Report) {
    match (&operation.outcome, &operation.request) {
        (Outcome::Ok(_), Request::Get(get)) if get.serializable => report.serializable_reads += 1,
        (Outcome::Ok(_), Request::Get(_)) => report.linearizable_reads += 1,
        (Outcome::Ok(_), Request::Put(_) | Request::Delete { .. } | Request::Txn(_)) => {
            report.acknowledged_writes += 1;
        }
        (Outcome::Unknown(_), _) => report.unknown += 1,
        _ => {}
    }
}

/// Compares one acknowledged operation with the state at its revision.
fn answered(
    index: usize,
    history: &History,
    response: &Response,
    committed: &Committed,
    ledger: &mut Ledger,
) -> Option<Violation> {
    let operation = &history.operations[index];
    let revision = response.revision;
    match &operation.request {
        // Their header has the revision of the answer, not that of the operation.
        Request::Grant { .. } | Request::KeepAlive { .. } | Request::Revoke { .. } => return None,
        _ if revision == 0 => return None,
        Request::Get(get) => {
            let at = if get.revision > 0 { get.revision } else { revision };
            let expected = Answer::Pairs(committed.state_at(&get.range, at));
            return wrong_answer(operation, &response.answer, &expected, at, committed);
        }
        _ => {}
    }
    let write = expect(&operation.request, committed, revision - 1, revision);
    let read = expect(&operation.request, committed, revision, revision + 1);
    let changed = !write.events.is_empty() && write.is_exactly(committed.events_at(revision));
    if changed && write.answer == response.answer {
        if read.events.is_empty() && read.answer == response.answer {
            ledger.either.insert(index);
            return None;
        }
        return claim(index, revision, history, &mut ledger.causes);
    }
    if read.events.is_empty() {
        return wrong_answer(operation, &response.answer, &read.answer, revision, committed);
    }
    if changed {
        return wrong_answer(operation, &response.answer, &write.answer, revision, committed);
    }
    let what = format!("an acknowledged write does not match revision {revision}");
    let held = committed.events_at(revision);
    let violation = Violation::new(Rule::LostWrite, what).shown_by([operation]);
    let elsewhere = match &operation.request {
        Request::Put(put) => committed.revisions_of(&put.key, &put.value),
        _ => Vec::new(),
    };
    Some(
        violation
            .and(format!("revision {revision}: {held:?}"))
            .and(format!("the value was written at revisions {elsewhere:?}")),
    )
}

fn claim(index: usize, revision: i64, history: &History, causes: &mut Causes) -> Option<Violation> {
    let other = causes.insert(revision, index)?;
    let what = format!("two acknowledged writes have revision {revision}");
    let both = [&history.operations[other], &history.operations[index]];
    Some(Violation::new(Rule::LostWrite, what).shown_by(both))
}

fn wrong_answer(
    operation: &Operation,
    answer: &Answer,
    expected: &Answer,
    revision: i64,
    committed: &Committed,
) -> Option<Violation> {
    // The state before the recording is unknown.
    if answer == expected || revision < committed.start() {
        return None;
    }
    let what = format!("the response does not match the state at revision {revision}");
    let violation = Violation::new(Rule::WrongAnswer, what).shown_by([operation]);
    Some(violation.and(format!("expected: {expected:?}")))
}

/// Finds a cause for each revision that no acknowledged write claims.
fn unclaimed(
    history: &History,
    committed: &Committed,
    seen: &ObservedRevisions,
    ledger: &mut Ledger,
    report: &mut Report,
) {
    let Ledger { causes, either } = ledger;
    let outcome = |index: usize| &history.operations[index].outcome;
    let possible = Candidates::new(history, committed, |index| {
        matches!(outcome(index), Outcome::Unknown(_)) || either.contains(&index)
    });
    let refused =
        Candidates::new(history, committed, |index| matches!(outcome(index), Outcome::Refused(_)));
    let revisions: Vec<(i64, Nanos)> = committed
        .between(committed.start(), i64::MAX)
        .filter(|(revision, _)| !causes.contains_key(revision))
        .map(|(revision, _)| (revision, seen.first(revision).unwrap_or(Nanos::MAX)))
        .collect();
    for (&(revision, _), cause) in revisions.iter().zip(possible.assign(&revisions)) {
        match cause {
            Some(index) => drop(causes.insert(revision, index)),
            None if is_end_of_lease(committed, revision) => {}
            None => report.violations.push(phantom(history, committed, causes, &refused, revision)),
        }
    }
}

/// Whether the revision is all keys of one lease going.
pub fn is_end_of_lease(committed: &Committed, revision: i64) -> bool {
    lease_that_ended(committed, revision).is_some()
}

/// The lease whose keys, all of them, went at this revision.
pub fn lease_that_ended(committed: &Committed, revision: i64) -> Option<i64> {
    let events = committed.events_at(revision);
    let lease = committed.pair_at(events.first()?.key(), revision - 1)?.lease;
    if lease == 0 || events.iter().any(|event| matches!(event, Event::Put(_))) {
        return None;
    }
    let keys = committed.keys_of_lease(lease, revision - 1);
    let gone = events.iter().all(|event| keys.contains(event.key()));
    (gone && keys.len() == events.len()).then_some(lease)
}

fn phantom(
    history: &History,
    committed: &Committed,
    causes: &Causes,
    refused: &Candidates<'_>,
    revision: i64,
) -> Violation {
    let events = committed.events_at(revision);
    if let Some(index) = refused.any(revision) {
        let what = format!("a refused write took effect at revision {revision}");
        return Violation::new(Rule::PhantomWrite, what).shown_by([&history.operations[index]]);
    }
    let written = |event: &Event| match event {
        Event::Put(pair) => committed.revisions_of(&pair.key, &pair.value),
        Event::Delete { .. } => Vec::new(),
    };
    let others = events.iter().flat_map(written).filter(|other| *other != revision);
    let first = others.filter_map(|other| causes.get(&other)).next();
    if let Some(cause) = first {
        let what = format!("a write took effect twice, again at revision {revision}");
        return Violation::new(Rule::DoubledWrite, what)
            .shown_by([&history.operations[*cause]])
            .and(format!("revision {revision}: {events:?}"));
    }
    let what = format!("no client requested the change at revision {revision}");
    Violation::new(Rule::PhantomWrite, what).and(format!("revision {revision}: {events:?}"))
}

/// The revisions that clients have seen, and when.
pub struct ObservedRevisions {
    /// Time, the highest revision seen until then, and a line that shows it.
    highest: Vec<(Nanos, i64, String)>,
    /// Revision and the first time that it or a later one was seen.
    earliest: Vec<(i64, Nanos)>,
}

impl ObservedRevisions {
    pub fn new(history: &History) -> Self {
        let of_operation = |operation: &Operation| match (&operation.outcome, operation.finished) {
            (Outcome::Ok(response), Some(finished)) if response.revision > 0 => {
                Some((finished, response.revision, describe(operation)))
            }
            _ => None,
        };
        let mut all: Vec<(Nanos, i64, String)> =
            history.operations.iter().filter_map(of_operation).collect();
        for watch in &history.watches {
            for message in &watch.messages {
                let last = message.events.iter().map(|event| event.event.revision()).max();
                if let Some(last) = last {
                    let line = format!("client {} watched revision {last}", watch.client);
                    all.push((message.received, last, line));
                }
            }
        }
        all.sort_by_key(|(at, revision, _)| (*at, *revision));
        let mut by_revision: Vec<(i64, Nanos)> =
            all.iter().map(|(at, revision, _)| (*revision, *at)).collect();
        by_revision.sort_unstable();
        let mut first = Nanos::MAX;
        for (_, at) in by_revision.iter_mut().rev() {
            first = first.min(*at);
            *at = first;
        }
        let mut highest = 0;
        all.retain(|(_, revision, _)| {
            let is_higher = *revision > highest;
            highest = highest.max(*revision);
            is_higher
        });
        Self { highest: all, earliest: by_revision }
    }

    /// The highest revision seen before `time`, and what shows it.
    fn before(&self, time: Nanos) -> Option<(i64, &str)> {
        let count = self.highest.partition_point(|(at, ..)| *at < time);
        let (_, revision, line) = self.highest[..count].last()?;
        Some((*revision, line))
    }

    /// When this revision, or a later one, was first seen.
    pub fn first(&self, revision: i64) -> Option<Nanos> {
        let at = self.earliest.partition_point(|(known, _)| *known < revision);
        self.earliest.get(at).map(|(_, time)| *time)
    }
}

fn real_time(history: &History, seen: &ObservedRevisions, ledger: &Ledger, report: &mut Report) {
    for (index, operation) in history.operations.iter().enumerate() {
        let linearizable = match &operation.request {
            Request::Get(get) => !get.serializable,
            Request::Grant { .. } | Request::KeepAlive { .. } => false,
            _ => true,
        };
        let Outcome::Ok(response) = &operation.outcome else { continue };
        if !linearizable || response.revision == 0 {
            continue;
        }
        let Some((floor, line)) = seen.before(operation.invoked) else { continue };
        let wrote = ledger.causes.get(&response.revision) == Some(&index)
            && !ledger.either.contains(&index);
        if response.revision < floor || (wrote && response.revision == floor) {
            let what = format!(
                "it returned revision {}, but revision {floor} had been seen before it was sent",
                response.revision
            );
            let violation = Violation::new(Rule::StaleRead, what).and(line);
            report.violations.push(violation.shown_by([operation]));
        }
    }
}

fn no_future(history: &History, seen: &ObservedRevisions, causes: &Causes, report: &mut Report) {
    for (revision, index) in causes {
        let operation = &history.operations[*index];
        let Some(first) = seen.first(*revision) else { continue };
        if first < operation.invoked {
            let what = format!("revision {revision} was seen before it was requested");
            report.violations.push(Violation::new(Rule::Future, what).shown_by([operation]));
        }
    }
}

/// Checks that members with the same revisions have the same hash.
pub fn check_hashes(history: &History, report: &mut Report) {
    report.hashes += history.hashes.len();
    for (index, one) in history.hashes.iter().enumerate() {
        for other in &history.hashes[..index] {
            let same =
                (one.revision, one.compact_revision) == (other.revision, other.compact_revision);
            if same && one.hash != other.hash {
                let what = format!(
                    "{} and {} have different data at revision {}",
                    other.member, one.member, one.revision
                );
                let violation = Violation::new(Rule::Hash, what);
                let line = |hash: &crate::record::MemberHash| {
                    format!("{}: {:08x}", hash.member, hash.hash)
                };
                report.violations.push(violation.and(line(other)).and(line(one)));
            }
        }
    }
}
