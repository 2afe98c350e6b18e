//! Finds a storm of retries: failed calls of one kind that follow each other without a pause. Pure.
//!
//! Invariant: a client that calls no more often than when its calls work causes no storm.

use std::collections::BTreeMap;

use protocol::call::{Call, Key, KeyUse, WatchStep};
use tonic::Code;

use super::account::SECOND_US;

/// Families of keys that are followed.
const FAMILIES_MAX: usize = 256;
/// A shorter time is no pause. On a busy machine a client needs that long without one.
const PAUSE_MIN_US: u64 = 50_000;
/// etcd's own client repeats reads that are `Unavailable`, and waits 25 ms after each majority. Only a
/// shorter average time between such calls is the program's doing.
const GAP_OF_LIBRARY_US: u64 = 3_000;
/// Failures in a row that make a storm, if three quarters of them came without a pause.
const FAILURES_MIN: u64 = 30;
/// A storm lasts this long. A burst of many workers that all wait afterwards does not.
const STORM_MIN_US: u64 = SECOND_US;
/// A pause of this length ends it.
const CALM_US: u64 = 400_000;
/// Failures a second that make a storm, however many workers cause them.
const FLOOD_PER_SECOND: u64 = 1000;
/// So many calls that have worked show the usual time between two.
const USUAL_AFTER: u64 = 5;

/// By the family of the first key, or by the method.
#[derive(Default)]
pub struct Retries(BTreeMap<Key, Family>);

#[derive(Default)]
struct Family {
    /// The number of calls that have worked, and the times of the first and the last.
    worked: (u64, u64, u64),
    /// The method that fails, while it does.
    failing: Option<String>,
    failures: u64,
    hasty: u64,
    /// The sum of the pauses. A long one may be a stall of the machine, and counts in part.
    paused_us: u64,
    first_us: u64,
    last_us: u64,
}

impl Retries {
    /// If the call is part of a storm: its failures so far, and how long they took.
    pub fn storm(&mut self, call: &Call) -> Option<(u64, u64)> {
        let has_failed =
            call.error.is_some() || (call.method == "LeaseKeepAlive" && call.ttl == Some(0));
        // A watch at a compacted revision is created before it fails.
        if !has_failed && call.watch.is_some_and(|it| !matches!(it.step, WatchStep::Events { .. }))
        {
            return None;
        }
        let key = call
            .keys
            .first()
            .map_or_else(|| call.method.as_str().into(), |it| it.span.key.family());
        if self.0.len() >= FAMILIES_MAX && !self.0.contains_key(&key) {
            self.0.pop_first();
        }
        let family = self.0.entry(key).or_default();
        if has_failed {
            return family.fail(call);
        }
        match &family.failing {
            // An attempt may consist of a read that works and a write that fails.
            Some(method) if *method != call.method => {
                if call.began_us() < family.last_us + PAUSE_MIN_US {
                    family.last_us = call.unix_us;
                }
            }
            _ => {
                let (count, first_us, _) = family.worked;
                let first_us = if count == 0 { call.unix_us } else { first_us };
                let worked = if call.is_request() {
                    (count + 1, first_us, call.unix_us)
                } else {
                    family.worked
                };
                *family = Family { worked, ..Family::default() };
            }
        }
        None
    }
}

impl Family {
    fn fail(&mut self, call: &Call) -> Option<(u64, u64)> {
        if self.failing.is_none() || call.began_us() > self.last_us + CALM_US {
            *self = Self { worked: self.worked, ..Self::default() };
            (self.failing, self.first_us) = (Some(call.method.clone()), call.unix_us);
        }
        let is_unavailable =
            call.error.as_ref().is_some_and(|it| it.code == Code::Unavailable as i32);
        let is_repeated = call.method != "Watch" && !call.keys.iter().any(KeyUse::is_write);
        let is_of_library = is_unavailable && is_repeated && !call.gateway;
        // Calls that overlap come from several workers, and no pause lies between them.
        let pause_us = call.began_us().checked_sub(self.last_us);
        self.hasty += u64::from(pause_us.is_some_and(|pause_us| pause_us < PAUSE_MIN_US));
        self.paused_us += pause_us.unwrap_or(0).min(5 * PAUSE_MIN_US);
        (self.failures, self.last_us) = (self.failures + 1, call.unix_us);
        let took_us = self.last_us.saturating_sub(self.first_us);
        let gap_us = took_us / self.failures;
        let (worked, first_us, last_us) = self.worked;
        let is_usual =
            worked >= USUAL_AFTER && 2 * gap_us >= last_us.saturating_sub(first_us) / worked;
        let is_flood =
            self.failures >= 2 * FLOOD_PER_SECOND && gap_us <= SECOND_US / FLOOD_PER_SECOND;
        let is_hasty = self.failures >= FAILURES_MIN
            && took_us >= STORM_MIN_US
            && self.hasty * 4 >= self.failures * 3
            && self.paused_us < self.failures * PAUSE_MIN_US
            && (!is_of_library || gap_us < GAP_OF_LIBRARY_US);
        (is_flood || (is_hasty && !is_usual)).then_some((self.failures, took_us))
    }
}
