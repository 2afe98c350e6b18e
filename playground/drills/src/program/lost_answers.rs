//! Whether the program does a job twice when a write was applied and its answer was lost.
//!
//! Calls show that in two ways. The value of a job is written again, under a second key or
//! beside a counter that is raised again; or after each of several
//! lost answers the next job comes before its time. What they cannot show is left to `--check`.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::Request;
use protocol::call::{Call, Fingerprint, Key, KeyAction, KeyUse};
use protocol::call_fault::{CallFault, CallRule};
use text::order::Order as _;

use super::{Objection, PATIENCE, Program, Wait, listed, traffic};
use crate::report::program::Bug;

/// So many early jobs are no accident of a busy machine, with at most one other among them.
const ROUNDS: usize = 4;
/// Kinds of writes that are tried.
const FAMILIES_MAX: usize = 4;
/// Nothing can be called early in a quicker rhythm.
const RHYTHM_MIN: Duration = Duration::from_millis(50);
/// So many writes in their rhythm, each at most this late, show that a clock drives them.
const STEADY_WRITES: usize = 4;
const SLACK: Duration = Duration::from_secs(1);

/// A write whose answer was lost, and the client's next write of that kind.
#[derive(Clone, Debug)]
pub struct Lost {
    family: Key,
    call: Call,
    next: Call,
    /// How long the client has waited between the two.
    idle: Duration,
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

/// The time between two calls, without that of the calls about the same keys in between.
fn idle(calls: &[Call], from: &Call, to: &Call, family: &Key) -> Duration {
    let between = calls[calls.partition_point(|it| it.seq <= from.seq)..]
        .iter()
        .take_while(|it| it.seq < to.seq);
    let is_about = |it: &&Call| {
        it.client == from.client
            && it.watch.is_none()
            && it.keys.iter().any(|it| it.span.key.family() == *family)
    };
    let busy_us: u64 = between.filter(is_about).map(|it| it.took_us).sum();
    Duration::from_micros(to.began_us().saturating_sub(from.unix_us + busy_us))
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

    /// Whether the next write is one more job, and nothing says which. A transaction of several writes
    /// names its job in one of them.
    fn is_blind(&self, before: &[Call]) -> bool {
        // A new key with a new value may be the next job as well, taken up sooner after an error.
        let is_same = |(one, next): (&KeyUse, &KeyUse)| {
            one.span == next.span || one.fingerprint == next.fingerprint
        };
        traffic::writes(&self.next).count() == 1
            && self.adds(before)
            && self.puts().is_some_and(is_same)
    }

    /// Whether such a write came early.
    fn is_early(&self, before: &[Call]) -> bool {
        let own = before
            .iter()
            .filter(|it| it.client == self.call.client && put_of(it, &self.family).is_some());
        let own: Vec<&Call> = own.collect();
        let mut usual: Vec<Duration> =
            own.windows(2).map(|two| idle(before, two[0], two[1], &self.family)).collect();
        usual.order();
        let rhythm = usual.get(usual.len().saturating_sub(1) / 2).copied().unwrap_or_default();
        rhythm >= RHYTHM_MIN && self.idle < rhythm * 3 / 4 && self.is_blind(before)
    }
}

impl Program {
    fn regular_writes(&self) -> BTreeMap<Key, Duration> {
        let traffic = self.traffic.lock();
        let puts = |call| {
            traffic::writes(call)
                .filter(|it| it.action == KeyAction::Put)
                .map(|it| it.span.key.family())
        };
        traffic::regular(traffic.before(), puts)
    }

    pub(super) async fn need_writes(&self, limit: Duration) -> Result<String, Objection> {
        let mut wait = Wait::observing();
        // A slower kind of write shows itself later, and a rhythm needs three.
        let is_known = || {
            let mut counts = BTreeMap::<Key, usize>::new();
            for family in self.traffic.lock().calls.iter().flat_map(traffic::plain_writes) {
                *counts.entry(family).or_default() += 1;
            }
            !self.regular_writes().is_empty() && counts.values().all(|count| *count >= 3)
        };
        while (!is_known() || self.counted(&wait) < limit / 3)
            && self.goes_on(&mut wait, limit).await?
        {}
        match self.regular_writes() {
            none if none.is_empty() => {
                Err(Objection::Skip("the program writes nothing regularly".to_owned()))
            }
            writes => Ok(format!("it regularly writes {}", listed(writes.keys()))),
        }
    }

    /// Loses an answer of each kind of write, and further ones while the program looks guilty.
    pub(super) async fn lose_answers(&self) -> Result<String, Objection> {
        let mut writes: Vec<(Key, Duration)> = self.regular_writes().into_iter().collect();
        writes.order_by_key(|(_, rhythm)| *rhythm);
        let mut count = 0;
        for (family, rhythm) in writes.into_iter().take(FAMILIES_MAX) {
            let (mut early, mut others) = (0, 0);
            while early < ROUNDS && others < 2 {
                let Some(lost) = self.lose_answer(&family, rhythm).await? else { break };
                let traffic = self.traffic.lock();
                let (is_blind, is_early) =
                    (lost.is_blind(traffic.before()), lost.is_early(traffic.before()));
                let is_decided = !is_blind || lost.is_copied(traffic.before());
                drop(traffic);
                self.notes.lock().lost.push(lost);
                (count, early, others) =
                    (count + 1, early + usize::from(is_early), others + usize::from(!is_early));
                if is_decided {
                    break;
                }
            }
        }
        match count {
            0 => Err(Objection::Skip(
                "the program writes too seldom to show what it does after a lost response"
                    .to_owned(),
            )),
            count => {
                Ok(format!("{} applied and reported as a timeout", text::count(count, "write")))
            }
        }
    }

    /// `None` if the program does not write this any more.
    async fn lose_answer(&self, family: &Key, rhythm: Duration) -> Result<Option<Lost>, Objection> {
        let prefix = family.0.split(|byte| *byte == b'*').next().map(|start| Key(start.to_vec()));
        let rule = CallRule { prefix, times: Some(1), ..CallRule::new(CallFault::LoseAnswer) };
        let since = self.traffic.lock().calls.len();
        self.supervisor.perform(Request::CallFault(rule)).await?;
        let is_lost = |call: &&Call| call.fault == Some(CallFault::LoseAnswer);
        let mut wait = Wait::new();
        let lost = loop {
            if let Some(lost) = self.traffic.lock().calls[since..].iter().find(is_lost) {
                break lost.clone();
            }
            if !self.goes_on(&mut wait, 3 * rhythm + self.scaled(PATIENCE / 5)).await? {
                self.supervisor.perform(Request::Heal).await?;
                return Ok(None);
            }
        };
        // Other kinds of writes may have the same prefix.
        let hit = self.regular_writes().into_iter().filter(|(it, _)| put_of(&lost, it).is_some());
        match hit.min_by_key(|(it, _)| it != family) {
            Some((family, rhythm)) => self.next_write(lost, family, rhythm).await,
            None => Ok(None),
        }
    }

    /// Waits for the write that follows a lost one. `None` if none has to follow.
    async fn next_write(
        &self,
        lost: Call,
        family: Key,
        rhythm: Duration,
    ) -> Result<Option<Lost>, Objection> {
        let is_later = |it: &Call| it.seq > lost.seq && put_of(it, &family).is_some();
        let mut wait = Wait::new();
        loop {
            {
                let calls = &self.traffic.lock().calls;
                if let Some(next) = calls.iter().find(|it| is_later(it) && it.client == lost.client)
                {
                    let (idle, next) = (idle(calls, &lost, next, &family), next.clone());
                    return Ok(Some(Lost { family, call: lost, next, idle }));
                }
            }
            if !self.goes_on(&mut wait, 3 * rhythm + self.scaled(PATIENCE)).await? {
                break;
            }
        }
        // Another instance may have taken the job over.
        if self.traffic.lock().calls.iter().any(is_later) {
            return Ok(None);
        }
        let what = format!("after one lost response the program never wrote {family} again");
        if !keeps_time(&self.traffic.lock().calls, &lost, &family, rhythm) {
            let remark = format!("{what}. It may write that only when something has changed.");
            self.report.lock().remarks.push(remark.replacen("after", "After", 1));
            return Ok(None);
        }
        Err(self.fail(Bug::GivesUp, what, |call| {
            call.keys.iter().any(|it| it.span.key.family() == family)
        }))
    }

    pub(super) fn writes_once(&self) -> Result<String, Objection> {
        let lost = self.notes.lock().lost.clone();
        let before = self.traffic.lock().before().to_vec();
        let early = |it: &Lost| {
            lost.iter().filter(|other| other.family == it.family && other.is_early(&before)).count()
        };
        let Some(guilty) = lost.iter().find(|it| it.is_copied(&before) || early(it) >= ROUNDS)
        else {
            let is_counter = |it: &&Lost| {
                it.is_blind(&before) && it.puts().is_some_and(|(one, next)| one.span == next.span)
            };
            if let Some(counter) = lost.iter().find(is_counter) {
                self.report.lock().remarks.push(format!(
"The program raised {} again after a timeout, with no record of the job. Its calls cannot show whether that was the same job; a --check can.",
counter.family
));
            }
            return match lost.is_empty() {
                true => Err(Objection::Skip("no response was lost".to_owned())),
                false => Ok("its calls show no job that was done twice".to_owned()),
            };
        };
        let what = match guilty.puts() {
            Some((one, next)) if guilty.is_copied(&before) && one.span == next.span => {
                format!(
                    "{} was raised although the response was a timeout, and the program raised it again for the same job",
                    one.span
                )
            }
            Some((one, next)) if guilty.is_copied(&before) => {
                format!(
                    "{} was written although the response was a timeout, and the program put the same value again as {}",
                    one.span, next.span
                )
            }
            _ => format!(
                "after {ROUNDS} writes of {} that were applied and timed out, the program added the same again, before its next job was due",
                guilty.family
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
        call.keys[0].fingerprint = Some(value);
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
        let lost = |next: Call| Lost {
            family: "/n".into(),
            call: put(2000, "/n", Number(4)),
            idle: Duration::from_micros(next.unix_us - 2_000_000),
            next,
        };
        assert!(lost(put(2100, "/n", Number(5))).is_early(&counter));
        assert!(!lost(put(2100, "/n", Number(4))).is_early(&counter), "the same write again");
        assert!(!lost(put(2500, "/n", Number(5))).is_early(&counter), "the next job, in its time");

        let orders: Vec<Call> =
            (0..4).map(|at| put(at * 500, &format!("/o/{at}"), Hash(at as u32))).collect();
        let lost = |next| Lost {
            family: "/o/*".into(),
            call: put(2000, "/o/4", Hash(4)),
            next,
            idle: Duration::ZERO,
        };
        assert!(lost(put(3000, "/o/5", Hash(4))).is_copied(&orders));
        assert!(!lost(put(3000, "/o/4", Hash(4))).is_copied(&orders));
        assert!(!lost(put(3000, "/o/5", Hash(5))).is_copied(&orders));
        assert!(!lost(put(2001, "/o/5", Hash(5))).is_early(&orders), "the next job, sooner");
    }
}
