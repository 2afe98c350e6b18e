//! Whether the regular calls of the program work again after a fault, and how it retries them.
//!
//! Invariant: only what it still did regularly at the first fault is expected again.

use std::collections::BTreeMap;
use std::time::Duration;

use client::FailureKind;
use protocol::call::{Call, Key};

use super::rule::{Met, Rule, Ruling, Wait, then};
use super::{Case, Objection, PATIENCE, traffic};
use crate::report::program::Bug;

/// A kind of call that has not been tried this long after a fault is not waited for.
const SILENCE_MAX: Duration = Duration::from_secs(3);

const FEW: std::ops::Range<usize> = 4..100;
const CLOSE_US: u64 = 80_000;

fn is_job(call: &Call) -> bool {
    matches!(call.method.as_str(), "Range" | "Put" | "Txn" | "DeleteRange" | "LeaseKeepAlive")
}

/// A kind of call that the program still repeated when the first fault began.
#[derive(Clone, Debug, PartialEq)]
pub struct Habit {
    method: String,
    family: Key,
    pub gap: Duration,
    /// Whether it came often enough that another one is expected.
    pub is_steady: bool,
}

impl Habit {
    pub fn includes(&self, call: &Call) -> bool {
        call.method == self.method && traffic::kind(call).1 == self.family
    }
}

impl std::fmt::Display for Habit {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.method, self.family)
    }
}

fn habits(before: &[Call], fault_us: u64) -> Vec<Habit> {
    let regular = traffic::regular(before.iter().filter(|it| is_job(it)), |it| [traffic::kind(it)]);
    let habit = |((method, family), gap): ((&str, Key), Duration)| {
        let habit = Habit { method: method.to_owned(), family, gap, is_steady: false };
        let mut times: Vec<u64> =
            before.iter().filter(|it| habit.includes(it)).map(|it| it.unix_us).collect();
        // A burst counts once.
        times.dedup_by(|later, earlier| *later < *earlier + 200_000);
        let (first, last) = (*times.first()?, *times.last()?);
        let gap_us = (last - first) / (times.len() as u64 - 1).max(1);
        // Leased keys have a proof of their own.
        let is_steady = times.len() >= 3 && last - first >= 1_500_000 && method != "LeaseKeepAlive";
        (fault_us < last + 2 * gap_us + 500_000).then_some(Habit {
            is_steady,
            gap: Duration::from_micros(gap_us),
            ..habit
        })
    };
    regular.into_iter().filter_map(habit).collect()
}

/// A call that times out ends after later ones, which may have worked.
fn last_attempt<'a>(calls: &[&'a Call]) -> Option<&'a Call> {
    calls.iter().copied().max_by_key(|it| it.began_us())
}

fn refuses_token(call: &Call) -> bool {
    traffic::failure(call) == Some(FailureKind::TokenRefused)
}

/// Whether most failed calls of some kind follow each other closely, and are too few to tell.
fn may_become_a_storm(calls: &[Call]) -> bool {
    let mut kinds = BTreeMap::<_, Vec<&Call>>::new();
    for call in calls.iter().filter(|call| call.error.is_some()) {
        kinds.entry(traffic::kind(call)).or_default().push(call);
    }
    kinds.values().filter(|failed| FEW.contains(&failed.len())).any(|failed| {
        let close = failed.windows(2).filter(|two| two[1].began_us() < two[0].unix_us + CLOSE_US);
        3 * close.count() > 2 * failed.len()
    })
}

impl Case {
    pub(super) fn need_login(&self, limit: Duration, wait: &Wait) -> Ruling {
        if self.has_logged_in() {
            return Ok(Met::Saying("it has logged in".to_owned()));
        }
        wait.allow(limit)?;
        Err(self.no_login().into())
    }

    pub fn no_login(&self) -> Objection {
        self.skip(
            "no login",
            "It gets a user in ETCDCTL_USER, {user} and {password}, or the one of --add-user",
        )
    }

    pub(super) fn habits(&self) -> Vec<Habit> {
        let fault_us = self.notes.first_fault_us.unwrap_or(self.now.unix_us);
        habits(self.traffic.before(), fault_us)
    }

    pub(super) fn calls_work(&self, limit: Duration) -> Rule {
        let (habits, hangs) = (self.habits(), self.hangs());
        Rule::new(move |case, wait| case.resumes(&habits, hangs, limit, wait))
    }

    fn resumes(&mut self, habits: &[Habit], hangs: bool, limit: Duration, wait: &Wait) -> Ruling {
        // A client that takes the members in turn meets the one that hangs at a later call.
        let needed = if hangs { super::silence::ROUND } else { 1 };
        let calls = self.traffic.after_last();
        let (mut failing, mut missing, mut is_due) = (None, None, false);
        for habit in habits {
            let own: Vec<&Call> = calls.iter().filter(|call| habit.includes(call)).collect();
            match last_attempt(&own) {
                Some(last) if last.error.is_some() => failing = Some((habit, last.summary())),
                _ if habit.is_steady && own.len() < needed => missing = Some(habit),
                None => is_due |= wait.counted < SILENCE_MAX.min(2 * habit.gap),
                Some(_) => {}
            }
        }
        let works = calls
            .iter()
            .any(|call| call.error.is_none() && call.revision > 0 && !traffic::is_login(call));
        if works && !is_due && failing.is_none() && missing.is_none() {
            self.no_call_hung()?;
            return Ok(Met::Saying(self.working_calls()));
        }
        let slowest = habits.iter().map(|habit| limit + habit.gap * needed as u32).max();
        wait.allow(slowest.unwrap_or((limit / 2).min(self.scaled(PATIENCE / 2))))?;
        let is_refused = calls.iter().any(refuses_token);
        let objection = match (self.common_cause(), failing, missing) {
            (Some(cause), ..) if !habits.is_empty() || is_refused => cause,
            (_, Some((habit, last)), _) => {
                let what = format!("a regular call of the program has not worked since: {last}");
                self.fail(Bug::GivesUp, what, |call| habit.includes(call))
            }
            (.., Some(habit)) => self.has_stopped(habit, works, hangs),
            _ => self.unseen("no regular calls"),
        };
        Err(objection.into())
    }

    fn has_stopped(&mut self, habit: &Habit, makes_others: bool, hangs: bool) -> Objection {
        let last = self.traffic.calls.iter().rfind(|it| habit.includes(it)).cloned();
        let what = format!("the program has stopped its regular {habit}");
        if hangs {
            self.notes.stalled = Some(habit.clone());
        } else if !makes_others || last.is_some_and(|it| it.error.is_some()) {
            return self.fail(Bug::GivesUp, what, |call| habit.includes(call));
        }
        Objection::undecided(
            format!("{what}, which may be done"),
            "tests whether the service works",
        )
    }

    /// A habit that stopped during a hang and came back with its end has waited for a response.
    fn no_call_hung(&mut self) -> Result<(), Objection> {
        let Some(habit) = self.notes.stalled.take() else { return Ok(()) };
        let what = format!("its regular {habit} stood still until the fault was removed");
        Err(self.fail(Bug::CallHangs, what, |call| habit.includes(call)))
    }

    /// A call that was never permitted is no habit, so the drill has tested nothing about it.
    fn working_calls(&self) -> String {
        let traffic = &self.traffic;
        let is_denied = |call: &&Call| traffic::failure(call) == Some(FailureKind::Denied);
        match traffic.before().iter().find(is_denied) {
            Some(call) => format!("its calls work, but before any fault: {}", call.summary()),
            None => "its calls work".to_owned(),
        }
    }

    /// The bugs that break all calls: an old token, or a member that is down.
    pub(super) fn common_cause(&self) -> Option<Objection> {
        let (refused, stays, member) = {
            let traffic = &self.traffic;
            let since = traffic.since_first();
            let refused =
                since.iter().rev().take_while(|call| !traffic::is_login(call)).any(refuses_token);
            let member = traffic.calls.first().map(|call| call.member.clone())?;
            let is_faithful =
                traffic.calls.iter().all(|call| call.member == member || call.error.is_some());
            let works = traffic
                .after_last()
                .iter()
                .any(|call| call.error.is_none() && call.is_request() && call.member != member);
            (refused, is_faithful && !works && self.outage.members.contains(&member), member)
        };
        if refused {
            let what = "its token had expired, and the program kept using it".to_owned();
            return Some(self.fail(Bug::NoNewLogin, what, |call| {
                refuses_token(call) || call.method == "Authenticate"
            }));
        }
        let what = format!("the program uses {member} alone, and stayed with it when it failed");
        stays.then(|| self.fail(Bug::NoFailover, what, Call::is_request))
    }

    /// Watches the retries for a while, from when the program has met all the errors that it will.
    pub(super) fn is_calm(&self, limit: Duration) -> Ruling {
        let (habits, ttl) = (self.habits(), self.longest_ttl());
        then([
            Rule::new(move |case, wait| case.meets_refusals(&habits, ttl, wait)),
            Rule::observing(move |case, wait| case.stays_calm(limit, wait)),
        ])
    }

    fn refusals(&self) -> usize {
        self.traffic.since_first().iter().filter(|call| call.fault.is_some()).count()
    }

    /// Each regular job is to meet a refusal, and a lease its end.
    fn meets_refusals(&mut self, habits: &[Habit], ttl: Duration, wait: &Wait) -> Ruling {
        if wait.looks > 0 {
            self.no_storm()?;
        }
        let (calls, is_refused) = (self.traffic.since_first(), self.refusals() > 0);
        let is_due = |habit: &Habit| {
            wait.passed < 2 * habit.gap && !calls.iter().any(|call| habit.includes(call))
        };
        let trusts_lease = !ttl.is_zero() && !calls.iter().any(traffic::tells_of_lost_lease);
        if !is_refused || trusts_lease || habits.iter().any(is_due) {
            let at_least = ttl.max(self.scaled(PATIENCE / 2));
            wait.allow(habits.iter().map(|habit| 2 * habit.gap).fold(at_least, Duration::max))?;
        }
        if is_refused {
            return Ok(Met::Silently);
        }
        let seen = "no call that could be refused";
        if ttl.is_zero() {
            return Err(self.unseen(seen).into());
        }
        let help = "It did not try to replace its lease: run lease-lost, or raise --patience";
        Err(self.skip(seen, help).into())
    }

    fn stays_calm(&mut self, limit: Duration, wait: &Wait) -> Ruling {
        if wait.looks > 0 {
            self.no_storm()?;
        }
        // On a busy machine a storm needs longer to show itself.
        wait.allow(if may_become_a_storm(self.traffic.since_first()) { 5 * limit } else { limit })?;
        let calls = text::count(self.refusals(), "call");
        Ok(Met::Saying(format!("{calls} refused, and no storm of retries")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_what_went_on_until_the_fault_is_expected_again() {
        let is_steady = |times: &[u64]| {
            let calls: Vec<Call> =
                times.iter().map(|at| traffic::tests::put(*at, "/a", None)).collect();
            habits(&calls, 5_000_000).pop().map(|it| it.is_steady)
        };
        assert_eq!(is_steady(&[2000, 3000, 4000]), Some(true));
        assert_eq!(is_steady(&[0, 10, 20, 4900]), Some(false), "its start, and then an event");
        assert_eq!(is_steady(&[0, 500, 1000, 1500]), None);
    }

    #[test]
    fn a_late_timeout_is_not_the_last_attempt() {
        let retry = traffic::tests::put(5000, "/a", None);
        let slow = Call { took_us: 7_000_000, ..traffic::tests::put(8000, "/a", None) };
        assert_eq!(last_attempt(&[&retry, &slow]), Some(&retry));
    }
}
