//! The calls of the program, and what they show of it: its watches, leased keys and habits. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::FailureKind;
use protocol::call::{Call, Key, KeyAction, KeySpan, KeyUse, LeaseId, WatchStep};

/// Calls that are closer together belong to one attempt, such as the start of the program.
const HABIT_SPAN_MIN_US: u64 = 200_000;

/// A leased key with one of these words in its name is a claim, however it was put.
const CLAIM_WORDS: [&str; 8] =
    ["leader", "leadership", "master", "primary", "lock", "locks", "mutex", "election"];

/// All calls in order. The marks count calls.
#[derive(Debug, Default)]
pub struct Traffic {
    pub calls: Vec<Call>,
    /// By number.
    pub watches: BTreeMap<u64, Watch>,
    first_fault: Option<usize>,
    /// When the last fault began, and when it was in force.
    last_fault: (usize, usize),
}

/// The life of a watch.
#[derive(Clone, Debug)]
pub struct Watch {
    pub span: KeySpan,
    pub created: Call,
    pub last_events: Option<Call>,
    pub ended: Option<Call>,
    /// Whether a fault of its stream or connection keeps all events from it.
    pub is_silenced: bool,
}

impl Watch {
    /// The first revision that it reports.
    pub fn start(&self) -> i64 {
        let asked = self.created.keys.first().map_or(0, |used| used.revision);
        if asked == 0 { self.created.revision + 1 } else { asked }
    }

    pub fn has_puts(&self) -> bool {
        self.created.watch.is_some_and(|it| !it.without_puts)
    }

    /// Whether it has been open for longer than etcd needs to cancel one at a compacted revision.
    pub fn is_established(&self, now_us: u64) -> bool {
        let until_us = self.ended.as_ref().map_or(now_us, |it| it.unix_us);
        let is_compacted = self.ended.as_ref().and_then(failure) == Some(FailureKind::Compacted);
        !is_compacted
            && (self.start() > self.created.revision
                || self.last_events.is_some()
                || until_us > self.created.unix_us + 400_000)
    }
}

/// A key that the program has put with a lease.
#[derive(Clone, Debug, PartialEq)]
pub struct Leased {
    pub client: String,
    pub key: Key,
    pub lease: LeaseId,
    pub ttl: Duration,
    /// Whether the lease was renewed, or the key put again with another one.
    pub is_kept: bool,
    /// Whether it looks like the key of a lock: a transaction compares it, or its name says so.
    pub is_claim: bool,
    /// Whether the program has deleted it again.
    pub is_deleted: bool,
    /// Whether it has done that by revoking the lease.
    pub is_revoked: bool,
}

impl Traffic {
    pub fn push(&mut self, call: Call) {
        if let Some((note, used)) = call.watch.zip(call.keys.first()) {
            match (note.step, self.watches.get_mut(&note.number)) {
                (WatchStep::Created, _) if call.error.is_none() => {
                    let (span, created) = (used.span.clone(), call.clone());
                    let watch =
                        Watch { span, created, last_events: None, ended: None, is_silenced: false };
                    self.watches.insert(note.number, watch);
                }
                (WatchStep::Events { .. }, Some(watch)) => watch.last_events = Some(call.clone()),
                (WatchStep::Ended, Some(watch)) => watch.ended = Some(call.clone()),
                _ => {}
            }
        }
        self.calls.push(call);
    }

    pub fn mark_fault(&mut self, has_begun: bool) {
        let now = self.calls.len();
        self.first_fault.get_or_insert(now);
        self.last_fault = (if has_begun { self.last_fault.0 } else { now }, now);
    }

    /// The calls before the first fault.
    pub fn before(&self) -> &[Call] {
        &self.calls[..self.first_fault.unwrap_or(self.calls.len())]
    }

    pub fn since_first(&self) -> &[Call] {
        &self.calls[self.before().len()..]
    }

    /// The calls since the last fault began.
    pub fn during_last(&self) -> &[Call] {
        &self.calls[self.last_fault.0..]
    }

    /// The calls since the last fault is in force.
    pub fn after_last(&self) -> &[Call] {
        &self.calls[self.last_fault.1..]
    }

    /// How many different things it has done. The last part of a key may be a random name, and does not
    /// count.
    pub fn kinds(&self) -> usize {
        let requests =
            self.calls.iter().filter(|call| call.is_request() && call.method != "LeaseKeepAlive");
        let directory = |(method, mut key): (_, Key)| {
            key.0.truncate(key.0.iter().rposition(|byte| *byte == b'/').unwrap_or(0));
            (method, key)
        };
        let is_leased = |call: &Call| call.keys.iter().any(|it| it.lease.is_some());
        requests
            .map(|call| (&call.client, directory(kind(call)), is_leased(call)))
            .collect::<BTreeSet<_>>()
            .len()
    }

    pub fn open_watches(&self) -> impl Iterator<Item = &Watch> {
        self.watches.values().filter(|it| it.ended.is_none())
    }
}

/// The method and the family of the first key. Calls of one kind do the same job.
pub fn kind(call: &Call) -> (&str, Key) {
    (&call.method, call.keys.first().map(|used| used.span.key.family()).unwrap_or_default())
}

pub fn failure(call: &Call) -> Option<FailureKind> {
    // The reason of a cancelled watch has gRPC's words before those of etcd.
    let text = &call.error.as_ref()?.text;
    FailureKind::of_message(text.rsplit("desc = ").next()?)
}

/// Whether it is a login that has succeeded. That is no work of the program yet.
pub fn is_login(call: &Call) -> bool {
    call.method == "Authenticate" && call.error.is_none()
}

/// Whether the cluster has told the client that a lease is gone.
pub fn tells_of_lost_lease(call: &Call) -> bool {
    call.ttl == Some(0) || failure(call) == Some(FailureKind::NoSuchLease)
}

/// The writes of a call that the cluster has applied, also if the answer was lost.
pub fn writes(call: &Call) -> impl Iterator<Item = &KeyUse> {
    call.keys.iter().filter(|used| used.is_write() && (call.error.is_none() || call.revision > 0))
}

fn is_named_as_claim(key: &Key) -> bool {
    let mut words = key.0.split(|byte| !byte.is_ascii_alphabetic());
    words.any(|word| CLAIM_WORDS.iter().any(|it| word.eq_ignore_ascii_case(it.as_bytes())))
}

/// The last leased key of each family and client.
pub fn leased(calls: &[Call]) -> Vec<Leased> {
    let (mut keys, mut ttls) = (BTreeMap::<(&str, Key), Leased>::new(), BTreeMap::new());
    let mut renewed = BTreeSet::new();
    for call in calls {
        if let (Some(lease), Some(ttl @ 1..)) = (call.lease, call.ttl) {
            ttls.insert(lease, Duration::from_secs(ttl as u64));
            renewed.extend((call.method == "LeaseKeepAlive").then_some(lease));
        }
        if call.method == "LeaseRevoke" {
            for key in keys.values_mut() {
                key.is_revoked |= call.lease == Some(key.lease);
                key.is_deleted |= key.is_revoked;
            }
        }
        for used in call.keys.iter().filter(|it| it.action == KeyAction::Compare) {
            if let Some(it) = keys.get_mut(&(call.client.as_str(), used.span.key.family())) {
                it.is_claim |= it.key == used.span.key;
            }
        }
        for used in writes(call) {
            let (key, place) = (&used.span.key, (call.client.as_str(), used.span.key.family()));
            let Some(lease) = used.lease else {
                keys.values_mut().for_each(|it| it.is_deleted |= used.span.contains(&it.key));
                continue;
            };
            let before = keys.get(&place).filter(|it| it.key == *key && !it.is_deleted);
            let is_compared = |it: &KeyUse| it.action == KeyAction::Compare && it.span.key == *key;
            let is_claim = matches!(call.method.as_str(), "Lock" | "Campaign")
                || call.keys.iter().any(is_compared)
                || is_named_as_claim(key)
                || before.is_some_and(|it| it.is_claim);
            let is_kept = before.is_some_and(|it| it.is_kept || it.lease != lease);
            let (client, key, ttl) = (call.client.clone(), key.clone(), Duration::ZERO);
            keys.insert(
                place,
                Leased {
                    client,
                    key,
                    lease,
                    ttl,
                    is_kept,
                    is_claim,
                    is_deleted: false,
                    is_revoked: false,
                },
            );
        }
    }
    let finished = |it: Leased| Leased {
        ttl: ttls.get(&it.lease).copied().unwrap_or_default(),
        is_kept: it.is_kept || renewed.contains(&it.lease),
        ..it
    };
    keys.into_values().map(finished).collect()
}

/// What happens regularly, with the usual time between two calls. `of` names what a call does.
pub fn regular<'a, K: Ord, I: IntoIterator<Item = K>>(
    calls: impl IntoIterator<Item = &'a Call>,
    of: impl Fn(&'a Call) -> I,
) -> BTreeMap<K, Duration> {
    let mut times: BTreeMap<K, Vec<u64>> = BTreeMap::new();
    for call in calls.into_iter().filter(|call| call.error.is_none()) {
        for what in of(call) {
            times.entry(what).or_default().push(call.began_us());
        }
    }
    let usual = |(what, mut times): (K, Vec<u64>)| {
        times.sort_unstable();
        times.dedup();
        let mut gaps: Vec<u64> = times.windows(2).map(|two| two[1] - two[0]).collect();
        gaps.sort_unstable();
        let is_regular = gaps.iter().sum::<u64>() >= HABIT_SPAN_MIN_US;
        is_regular.then(|| (what, Duration::from_micros(gaps[gaps.len() / 2])))
    };
    times.into_iter().filter_map(usual).collect()
}

/// The families of the keys without a lease that a call writes.
pub fn plain_writes(call: &Call) -> Vec<Key> {
    let plain = writes(call).filter(|used| used.lease.is_none() && used.action == KeyAction::Put);
    plain.map(|used| used.span.key.family()).collect()
}

#[cfg(test)]
pub mod tests {
    use protocol::call::KeySpan;

    use super::*;

    pub fn put(at_ms: u64, key: &str, lease: Option<i64>) -> Call {
        let (span, lease) = (KeySpan::of(key), lease.map(LeaseId));
        let keys = vec![KeyUse { action: KeyAction::Put, span, lease, ..KeyUse::default() }];
        Call {
            client: "a".into(),
            method: "Put".into(),
            unix_us: at_ms * 1000,
            keys,
            revision: 1,
            ..Call::default()
        }
    }

    #[test]
    fn only_keys_that_are_renewed_are_meant_to_stay() {
        let renewal = Call {
            method: "LeaseKeepAlive".into(),
            lease: Some(LeaseId(1)),
            ttl: Some(5),
            ..Call::default()
        };
        let calls = [
            put(0, "/renewed", Some(1)),
            put(0, "/cache/1", Some(2)),
            put(0, "/cache/2", Some(3)),
            put(0, "/put-again", Some(4)),
            put(0, "/put-again", Some(5)),
            renewal,
        ];
        let kept = leased(&calls).into_iter().filter(|it| it.is_kept).map(|it| it.key.to_string());
        assert_eq!(kept.collect::<Vec<_>>(), ["/put-again", "/renewed"]);
    }

    #[test]
    fn a_plain_put_is_a_claim_by_its_name_or_by_a_later_comparison() {
        let mut fenced = put(0, "/boss", None);
        fenced.keys[0].action = KeyAction::Compare;
        let puts = ["/shop/leader", "/blocks/a", "/boss"].map(|key| put(0, key, Some(1)));
        let all = leased(&[&puts[..], &[fenced]].concat());
        let claims = all.iter().filter(|it| it.is_claim).map(|it| it.key.to_string());
        assert_eq!(claims.collect::<Vec<_>>(), ["/boss", "/shop/leader"]);
    }

    #[test]
    fn random_names_do_not_keep_a_program_from_settling() {
        let calls = ["/jobs/ab", "/jobs/cd", "/other/ab"].map(|key| put(0, key, None)).into();
        assert_eq!(Traffic { calls, ..Traffic::default() }.kinds(), 2);
    }

    #[test]
    fn a_burst_at_the_start_is_no_habit() {
        let calls = [0, 5, 9].map(|at| put(at, "/start", None));
        let jobs = [0, 300, 600, 2000].map(|at| put(at, &format!("/jobs/{at}"), None));
        let found = regular(calls.iter().chain(&jobs), plain_writes);
        assert_eq!(found, [("/jobs/*".into(), Duration::from_millis(300))].into());
    }
}
