//! Whether the program does a job twice when a write was applied and its answer was lost.
//!
//! Calls prove that if the value of a job is written again, under a second key or beside a counter that
//! is raised again. A write that adds to the lost one without naming its job is left to `--check`.
//!
//! Invariant: the time of a write never proves that it is a retry.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::call::{Call, Fingerprint, Key, KeyAction, KeyUse};
use protocol::call_fault::CallFault;
use text::order::Order as _;

use super::rule::{Met, Rule, Ruling, Wait, then};
use super::{Case, Objection, Order, PATIENCE, listed, traffic};
use crate::report::program::Bug;

/// Kinds of writes that are tried.
const FAMILIES_MAX: usize = 4;

/// So many writes in their rhythm, each at most this late, show that a clock drives them.
const STEADY_WRITES: usize = 4;
const SLACK: Duration = Duration::from_secs(1);

/// A write whose answer was lost, and the client's next write of that kind.
#[derive(Clone, Debug)]
pub struct Lost {
    family: Key,
    call: Call,
    next: Call,
}

fn put_of<'a>(call: &'a Call, family: &Key) -> Option<&'a KeyUse> {
    traffic::writes(call).find(|it| it.action == KeyAction::Put && it.span.key.family() == *family)
}

fn step(from: &KeyUse, to: &KeyUse) -> Option<u32> {
    match (from.fingerprint?, to.fingerprint?) {
        (Fingerprint::Number(from), Fingerprint::Number(to)) => Some(to.wrapping_sub(from)),
        _ => None,
    }
}

/// Whether the writes up to the lost one came by the clock, so that another one was due.
fn keeps_time(calls: &[Call], lost: &Call, family: &Key, rhythm: Duration) -> bool {
    let own = calls.iter().filter(|it| it.client == lost.client);
    let (until, after): (Vec<&Call>, Vec<&Call>) = own.partition(|it| it.seq <= lost.seq);
    let times: Vec<u64> =
        until.iter().filter(|it| put_of(it, family).is_some()).map(|it| it.began_us()).collect();
    // A program that sees that its write was applied has a reason to leave it at that.
    let sees =
        |it: &KeyUse| put_of(lost, family).is_some_and(|put| it.span.contains(&put.span.key));
    let has_seen = after.iter().any(|it| it.error.is_none() && it.keys.iter().any(sees));
    let needed = if has_seen { 2 * STEADY_WRITES } else { STEADY_WRITES };
    let is_even =
        |two: &[u64]| Duration::from_micros(two[1].saturating_sub(two[0])) <= 2 * rhythm + SLACK;
    times.len() >= needed && times[times.len() - STEADY_WRITES..].windows(2).all(is_even)
}

impl Lost {
    fn puts(&self) -> Option<(&KeyUse, &KeyUse)> {
        put_of(&self.call, &self.family).zip(put_of(&self.next, &self.family))
    }

    fn usual<'a>(&self, family: &Key, before: &'a [Call]) -> Vec<&'a KeyUse> {
        let own = before.iter().filter(|call| call.client == self.call.client);
        own.filter_map(|call| put_of(call, family)).collect()
    }

    /// Whether the next write has a value of the lost one again, of a kind that differs from job to job.
    fn repeats_a_job(&self, before: &[Call]) -> bool {
        traffic::writes(&self.call).any(|lost| {
            let family = lost.span.key.family();
            let usual = self.usual(&family, before);
            let differ = usual.len() > 1
                && usual.windows(2).all(|two| two[0].fingerprint != two[1].fingerprint);
            let is_new = usual.iter().all(|it| it.fingerprint != lost.fingerprint);
            differ
                && is_new
                && put_of(&self.next, &family).is_some_and(|it| it.fingerprint == lost.fingerprint)
        })
    }

    /// Whether the next write adds to the lost one: it has a new key, or raises a counter again.
    fn adds(&self, before: &[Call]) -> bool {
        let usual = self.usual(&self.family, before);
        let is_usual =
            |by: u32| by != 0 && usual.windows(2).any(|two| step(two[0], two[1]) == Some(by));
        self.puts().is_some_and(|(one, next)| match one.span == next.span {
            true => step(one, next).is_some_and(is_usual),
            false => usual.iter().all(|it| it.span != next.span),
        })
    }

    fn is_copied(&self, before: &[Call]) -> bool {
        self.repeats_a_job(before) && self.adds(before)
    }

    /// Whether the next write may be the same job again: it has a new key or builds on the lost value,
    /// and the program has not looked for a record of the lost job.
    fn is_blind(&self, before: &[Call], since: &[Call]) -> bool {
        let Some((one, next)) = self.puts().filter(|(one, _)| one.lease.is_none()) else {
            return false;
        };
        let later = || {
            since.iter().filter(|it| {
                it.seq > self.call.seq && it.client == self.call.client && it.watch.is_none()
            })
        };
        let uses = |call: &Call, action: KeyAction, of: &KeyUse| {
            call.keys.iter().any(|it| it.action == action && it.span == of.span)
        };
        let reads = |call: &Call, of: &KeyUse| {
            uses(call, KeyAction::Get, of) || uses(call, KeyAction::Compare, of)
        };
        let is_record = |write: &KeyUse| {
            let is_apart = one.span != next.span || write.span != one.span;
            is_apart
                && !uses(&self.next, KeyAction::Compare, write)
                && later().any(|it| reads(it, write))
        };
        let adds = match one.span == next.span {
            true => {
                let is_modified = uses(&self.next, KeyAction::Compare, one)
                    || (traffic::writes(&self.next).count() == 1
                        && later().any(|it| it.seq < self.next.seq && reads(it, one)));
                is_modified && one.fingerprint != next.fingerprint
            }
            false => self.adds(before) && !later().any(|it| uses(it, KeyAction::Put, one)),
        };
        // Such a transaction takes its job from a queue, and cannot be applied twice.
        let consumes = |it: &KeyUse| {
            it.action == KeyAction::Delete && uses(&self.call, KeyAction::Compare, it)
        };
        adds && !traffic::writes(&self.call).any(|it| is_record(it) || consumes(it))
    }
}

impl Case {
    fn regular_writes(&self) -> BTreeMap<Key, Duration> {
        let traffic = &self.traffic;
        let puts = |call| {
            traffic::writes(call)
                .filter(|it| it.action == KeyAction::Put)
                .map(|it| it.span.key.family())
        };
        traffic::regular(traffic.before(), puts)
    }

    pub(super) fn need_writes(&self, limit: Duration, wait: &Wait) -> Ruling {
        let writes = self.regular_writes();
        if writes.is_empty() {
            wait.allow(limit)?;
            return Err(self.unseen("no regular writes").into());
        }
        let mut counts = BTreeMap::<Key, usize>::new();
        for family in self.calls().iter().flat_map(traffic::plain_writes) {
            *counts.entry(family).or_default() += 1;
        }
        // A slower kind of write shows itself later, and a rhythm needs three.
        let usual = limit.min(self.scaled(PATIENCE / 2));
        wait.allow(if counts.values().all(|count| *count >= 3) { usual / 3 } else { usual })?;
        Ok(Met::Saying(format!("it regularly writes {}", listed(writes.keys()))))
    }

    /// Loses an answer of each kind of write.
    pub(super) fn lose_answers(&mut self) -> Ruling {
        let mut writes: Vec<(Key, Duration)> = self.regular_writes().into_iter().collect();
        writes.order_by_key(|(_, rhythm)| *rhythm);
        if writes.len() > FAMILIES_MAX {
            let spared = listed(writes.split_off(FAMILIES_MAX).iter().map(|it| &it.0));
            self.report.remarks.push(format!("No response was lost for {spared}."));
        }
        let (mut rules, earlier) = (Vec::new(), self.notes.lost.len());
        for (family, rhythm) in writes {
            rules.push(Rule::new(move |case, _| case.lose_answer(family.clone(), rhythm)));
        }
        rules.push(Rule::new(move |case, _| match case.notes.lost.len() - earlier {
            0 => Err(case.unseen("no write after one whose response was lost").into()),
            count => {
                let writes = text::count(count, "write");
                Ok(Met::Saying(format!("{writes} applied and reported as a timeout")))
            }
        }));
        then(rules)
    }

    fn lose_answer(&self, family: Key, rhythm: Duration) -> Ruling {
        let prefix = family.0.split(|byte| *byte == b'*').next().map(|start| Key(start.to_vec()));
        let since = self.calls().len();
        then([
            Rule::Do(Order::LoseAnswer(prefix)),
            Rule::new(move |case, wait| case.meets_loss(since, &family, rhythm, wait)),
        ])
    }

    /// Waits for the write whose answer is lost. The program may not write this any more.
    fn meets_loss(&self, since: usize, family: &Key, rhythm: Duration, wait: &Wait) -> Ruling {
        let is_lost = |call: &&Call| call.fault == Some(CallFault::LoseAnswer);
        let Some(lost) = self.calls()[since..].iter().find(is_lost).cloned() else {
            wait.allow(3 * rhythm + self.scaled(PATIENCE / 5))?;
            return then([Rule::Do(Order::Heal)]);
        };
        // Other kinds of writes may have the same prefix.
        let hit =
            self.regular_writes().into_iter().filter(|(kind, _)| put_of(&lost, kind).is_some());
        let Some((family, rhythm)) = hit.min_by_key(|(kind, _)| kind != family) else {
            return Ok(Met::Silently);
        };
        then([Rule::new(move |case, wait| case.writes_again(&lost, &family, rhythm, wait))])
    }

    /// Waits for the write that follows a lost one, if one has to follow.
    fn writes_again(&mut self, lost: &Call, family: &Key, rhythm: Duration, wait: &Wait) -> Ruling {
        let calls = &self.traffic.calls;
        let is_later = |call: &Call| call.seq > lost.seq && put_of(call, family).is_some();
        if let Some(next) = calls.iter().find(|call| is_later(call) && call.client == lost.client) {
            self.notes.lost.push(Lost {
                family: family.clone(),
                call: lost.clone(),
                next: next.clone(),
            });
            return Ok(Met::Silently);
        }
        wait.allow(3 * rhythm + self.scaled(PATIENCE))?;
        // Another instance may have taken the job over.
        if calls.iter().any(is_later) {
            return Ok(Met::Silently);
        }
        let what = format!("after one lost response the program never wrote {family} again");
        if !keeps_time(calls, lost, family, rhythm) {
            let remark = format!("{what}. It may write that only when something has changed.");
            self.report.remarks.push(remark.replacen("after", "After", 1));
            return Ok(Met::Silently);
        }
        let is_about = |call: &Call| call.keys.iter().any(|used| used.span.key.family() == *family);
        Err(self.fail(Bug::GivesUp, what, is_about).into())
    }

    pub(super) fn writes_once(&self) -> Result<String, Objection> {
        let lost = &self.notes.lost;
        let before = self.traffic.before();
        let copied =
            lost.iter().filter(|it| it.is_copied(before)).find_map(|it| Some((it, it.puts()?)));
        let Some((guilty, (one, next))) = copied else {
            let is_blind = |it: &&Lost| it.is_blind(before, self.traffic.since_first());
            let blind = listed(lost.iter().filter(is_blind).map(|it| &it.family));
            let doubt = "its calls cannot show whether that was the same job again";
            return match blind.is_empty() {
                false => Err(Objection::Undecided {
                    what: format!("after a timeout the program added to {blind}, and {doubt}"),
                    check: format!("compares {blind} with the jobs that were sent"),
                }),
                true if lost.is_empty() => Err(Objection::Skip("no response was lost".to_owned())),
                true => Ok("its calls show no job that was done twice".to_owned()),
            };
        };
        let what = match one.span == next.span {
            true => format!(
                "{} was raised although the response was a timeout, and the program raised it again for the same job",
                one.span
            ),
            false => format!(
                "{} was written although the response was a timeout, and the program put the same value again as {}",
                one.span, next.span
            ),
        };
        let (from, to) = (guilty.call.seq, guilty.next.seq);
        Err(self.fail(Bug::WritesTwice, what, |call| {
            (from..=to).contains(&call.seq)
                && call.keys.iter().any(|it| it.span.key.family() == guilty.family)
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn put(at_ms: u64, key: &str, value: Fingerprint) -> Call {
        let mut call = traffic::tests::put(at_ms, key, None);
        (call.seq, call.keys[0].fingerprint) = (at_ms, Some(value));
        call
    }

    #[test]
    fn only_a_write_that_a_clock_drives_has_to_come_again() {
        let is_due = |seconds: &[u64], is_read_back: bool| {
            let mut calls: Vec<Call> =
                seconds.iter().map(|at| traffic::tests::put(at * 1000, "/a", None)).collect();
            let mut read = traffic::tests::put(99_000, "/a", None);
            read.keys[0].action = KeyAction::Get;
            calls.extend(is_read_back.then_some(read));
            calls.iter_mut().for_each(|call| call.seq = call.unix_us);
            keeps_time(&calls, &calls[seconds.len() - 1], &"/a".into(), Duration::from_secs(2))
        };
        assert!(is_due(&[2, 4, 6, 8], false));
        assert!(!is_due(&[2, 4, 6], false), "too few");
        assert!(!is_due(&[2, 4, 6, 22], false), "its start, and then a change");
        assert!(!is_due(&[2, 4, 6, 8], true), "it knows that the write was applied");
        assert!(is_due(&[2, 4, 6, 8, 10, 12, 14, 16], true));
    }

    #[test]
    fn a_retry_is_a_second_job_only_if_it_writes_something_new() {
        use Fingerprint::{Hash, Number};
        let counter: Vec<Call> = (0..4).map(|at| put(at * 500, "/n", Number(at as u32))).collect();
        let read = |key: &str| {
            let mut call = put(2050, key, Hash(0));
            call.keys[0].action = KeyAction::Get;
            [call]
        };
        let lost =
            |next: Call| Lost { family: "/n".into(), call: put(2000, "/n", Number(4)), next };
        for at in [2100, 2500, 9000] {
            let raised = lost(put(at, "/n", Number(5)));
            assert!(raised.is_blind(&counter, &read("/n")) && !raised.is_copied(&counter));
            assert!(!raised.is_blind(&counter, &[]), "it does not build on the stored value");
        }
        assert!(
            !lost(put(2100, "/n", Number(4))).is_blind(&counter, &read("/n")),
            "the same write again"
        );

        let orders: Vec<Call> =
            (0..4).map(|at| put(at * 500, &format!("/o/{at}"), Hash(at as u32))).collect();
        let lost = |next| Lost { family: "/o/*".into(), call: put(2000, "/o/4", Hash(4)), next };
        assert!(lost(put(3000, "/o/5", Hash(4))).is_copied(&orders));
        assert!(!lost(put(3000, "/o/4", Hash(4))).is_copied(&orders));
        assert!(!lost(put(3000, "/o/5", Hash(5))).is_copied(&orders));
        assert!(lost(put(3000, "/o/5", Hash(5))).is_blind(&orders, &[]));
        assert!(!lost(put(3000, "/o/5", Hash(5))).is_blind(&orders, &read("/o/4")));
        let mut dequeued = lost(put(3000, "/o/5", Hash(5)));
        for action in [KeyAction::Compare, KeyAction::Delete] {
            dequeued.call.keys.push(KeyUse { action, ..read("/queue/4")[0].keys[0].clone() });
        }
        assert!(!dequeued.is_blind(&orders, &[]));
    }
}
