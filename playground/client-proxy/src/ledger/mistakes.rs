//! Finds the known mistakes of a client in its calls. Pure.
//!
//! Invariant: an advice says what was seen, and no more. It stays once it was given, except where the
//! client's later calls refute it.

use std::collections::BTreeMap;

use protocol::call::{Call, Fingerprint, KeyAction, KeySpan, KeyUse, WatchStep};
use protocol::clients::{ClientAdvice, Mistake};

use super::{account::SECOND_US, retries::Retries};

/// Ranges that are followed.
const FOLLOWED_MAX: usize = 256;
/// Reads with the same result that count as polling.
const POLLS: u64 = 4;
/// Growth counts from this number on, once it has risen in so many seconds and never fallen.
const GROWN_MIN: u64 = 10;
const RISES_MIN: u64 = 3;

#[derive(Default)]
pub struct Mistakes {
    seen: BTreeMap<Mistake, String>,
    retries: Retries,
    /// The last result of each range and how often it came; `None` if the range was watched.
    reads: BTreeMap<KeySpan, Option<(Fingerprint, u64)>>,
    open_watches: u64,
    watches: Growth,
    leases: Growth,
}

#[derive(Default)]
struct Growth {
    count: u64,
    rises: u64,
    rose_us: u64,
}

impl Growth {
    fn sample(&mut self, count: u64, now_us: u64) {
        if count > self.count {
            (self.rises, self.rose_us) = (self.rises + 1, now_us);
        } else if count < self.count {
            self.rises = 0;
        }
        self.count = count;
    }

    /// A program that opens many at its start stops soon; a leak goes on.
    fn seen(&self, what: &str, now_us: u64) -> Option<String> {
        let goes_on = self.rises >= 4 * RISES_MIN || self.rose_us + 5 * SECOND_US > now_us;
        (self.count >= GROWN_MIN && self.rises >= RISES_MIN && goes_on)
            .then(|| format!("Its {what} only grow: there are {} now.", self.count))
    }
}

impl Mistakes {
    pub fn end_second(&mut self, leases: u64, now_us: u64) {
        self.leases.sample(leases, now_us);
        self.watches.sample(self.open_watches, now_us);
    }

    pub fn record(&mut self, call: &Call) {
        if let Some((count, took_us)) = self.retries.storm(call) {
            self.note(Mistake::RetriesWithoutPause, || {
                let (took, last) = (text::latency(took_us), call.summary());
                format!("It repeated a call without a pause, {count} times in {took}: {last}.")
            });
        }
        match (call.watch.map(|watch| watch.step), &call.error, call.keys.first()) {
            (Some(WatchStep::Ended), ..) => self.open_watches = self.open_watches.saturating_sub(1),
            (Some(WatchStep::Created), None, Some(KeyUse { span, .. })) => {
                self.open_watches += 1;
                if self.reads.len() < FOLLOWED_MAX {
                    self.reads.insert(span.clone(), None);
                }
                if !call.require_leader {
                    self.note(Mistake::WatchWithoutLeader, || {
                        format!("It watches {span} without require-leader.")
                    });
                }
            }
            (None, None, Some(used)) if call.method == "Range" => self.follow_reads(used),
            _ => {}
        }
    }

    fn note(&mut self, mistake: Mistake, seen: impl FnOnce() -> String) {
        self.seen.entry(mistake).or_insert_with(seen);
    }

    fn follow_reads(&mut self, used: &KeyUse) {
        let span = &used.span;
        if used.action == KeyAction::Get && !span.end.is_empty() && used.limit == 0 {
            self.note(Mistake::RangeWithoutLimit, || format!("It reads {span} without a limit."));
        }
        let Some(result) = used.fingerprint else { return };
        let has_room = self.reads.len() < FOLLOWED_MAX;
        match self.reads.get_mut(span) {
            Some(Some((last, times))) => {
                *times = if *last == result { *times + 1 } else { 1 };
                *last = result;
                if *times >= POLLS {
                    self.note(Mistake::Polling, || {
                        format!("It reads {span} again and again, with the same result.")
                    });
                }
            }
            None if has_room => drop(self.reads.insert(span.clone(), Some((result, 1)))),
            _ => {}
        }
    }

    /// `alone` is the only member that the client uses, of several.
    pub fn advice(&self, alone: Option<&str>, now_us: u64) -> Vec<ClientAdvice> {
        let mut seen = self.seen.clone();
        let now = [
            (Mistake::WatchesGrow, self.watches.seen("watches", now_us)),
            (Mistake::LeasesGrow, self.leases.seen("leases", now_us)),
            (
                Mistake::OneEndpoint,
                alone.map(|member| format!("It has only ever connected to {member}.")),
            ),
        ];
        seen.extend(now.into_iter().filter_map(|(mistake, seen)| Some((mistake, seen?))));
        let advice = |(mistake, seen)| ClientAdvice { mistake, seen, fix: fix(mistake).to_owned() };
        seen.into_iter().map(advice).collect()
    }
}

fn fix(mistake: Mistake) -> &'static str {
    match mistake {
        Mistake::RetriesWithoutPause => "Wait before each retry, and longer after each failure.",
        Mistake::WatchesGrow => "Cancel a watch before you open the next one.",
        Mistake::LeasesGrow => {
            "Renew one lease instead of granting new ones, or revoke the old ones."
        }
        Mistake::WatchWithoutLeader => {
            "On a member that is cut off such a watch gets no events: use WithRequireLeader in Go, \
             the metadata hasleader: true, or the header Grpc-Metadata-hasleader: true."
        }
        Mistake::OneEndpoint => {
            "Unless it tries another member when that one fails, give it all endpoints."
        }
        Mistake::Polling => "Read once, and then watch from the revision of that response.",
        Mistake::RangeWithoutLimit => "If the range can grow large, read it in pages with a limit.",
    }
}
