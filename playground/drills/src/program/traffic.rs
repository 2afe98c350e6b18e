//! The calls of the program, and what they show of it: its watches, leased keys and habits. Pure.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::FailureKind;
use protocol::call::{Call, Key, KeyAction, KeyUse, LeaseId, WatchStep};

/// Calls that are closer together belong to one attempt, such as the start of the program.
const HABIT_SPAN_MIN_US: u64 = 200_000;

/// All calls in order. The marks count calls.
#[derive(Debug, Default)]
pub struct Traffic {
    pub calls: Vec<Call>,
    first_fault: Option<usize>,
    /// When the last fault began, and when it was in force.
    last_fault: (usize, usize),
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
    /// Whether it was put only if it did not exist, as the key of a lock is.
    pub is_claim: bool,
    /// Whether the program has deleted it again.
    pub is_deleted: bool,
}

impl Traffic {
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

    /// How many different things it has done since this many calls. The last part of a key may be a
    /// random name, and does not count.
    pub fn kinds_since(&self, since: usize) -> usize {
        let requests = self.calls[since..].iter().filter(|call| call.is_request());
        let directory = |(method, mut key): (_, Key)| {
            key.0.truncate(key.0.iter().rposition(|byte| *byte == b'/').unwrap_or(0));
            (method, key)
        };
        requests.map(|call| (&call.client, directory(kind(call)))).collect::<BTreeSet<_>>().len()
    }

    /// The calls that created the watches that are open.
    pub fn open_watches(&self) -> Vec<&Call> {
        let mut open = BTreeMap::new();
        for call in &self.calls {
            match call.watch.map(|watch| (watch.number, watch.step)) {
                Some((number, WatchStep::Created)) if call.error.is_none() => {
                    _ = open.insert(number, call)
                }
                Some((number, WatchStep::Ended)) => _ = open.remove(&number),
                _ => {}
            }
        }
        open.into_values().collect()
    }

    /// The member of a watch, rather of one that needs no leader. Or else that of the last renewal, or
    /// of the last call.
    pub fn main_member(&self) -> Option<String> {
        let watches = self.open_watches().into_iter();
        let watch = watches
            .min_by_key(|it| (it.require_leader, it.keys.iter().all(|it| it.span.end.is_empty())));
        let renewal = || self.calls.iter().rfind(|call| call.method == "LeaseKeepAlive");
        watch.or_else(renewal).or(self.calls.last()).map(|call| call.member.clone())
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

/// Whether the cluster has told the client that a lease is gone.
pub fn tells_of_lost_lease(call: &Call) -> bool {
    call.ttl == Some(0) || failure(call) == Some(FailureKind::NoSuchLease)
}

/// The writes of a call that the cluster has applied, also if the answer was lost.
pub fn writes(call: &Call) -> impl Iterator<Item = &KeyUse> {
    call.keys.iter().filter(|used| used.is_write() && (call.error.is_none() || call.revision > 0))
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
        for it in keys.values_mut().filter(|_| call.method == "LeaseRevoke") {
            it.is_deleted |= call.lease == Some(it.lease);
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
                || before.is_some_and(|it| it.is_claim);
            let is_kept = before.is_some_and(|it| it.is_kept || it.lease != lease);
            let (client, key, ttl) = (call.client.clone(), key.clone(), Duration::ZERO);
            keys.insert(
                place,
                Leased { client, key, lease, ttl, is_kept, is_claim, is_deleted: false },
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
    fn random_names_do_not_keep_a_program_from_settling() {
        let calls = ["/jobs/ab", "/jobs/cd", "/other/ab"].map(|key| put(0, key, None)).into();
        assert_eq!(Traffic { calls, ..Traffic::default() }.kinds_since(0), 2);
    }

    #[test]
    fn a_burst_at_the_start_is_no_habit() {
        let calls = [0, 5, 9].map(|at| put(at, "/start", None));
        let jobs = [0, 300, 600, 2000].map(|at| put(at, &format!("/jobs/{at}"), None));
        let found = regular(calls.iter().chain(&jobs), plain_writes);
        assert_eq!(found, [("/jobs/*".into(), Duration::from_millis(300))].into());
    }
}
