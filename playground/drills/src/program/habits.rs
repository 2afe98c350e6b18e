//! Whether the regular calls of the program work again after a fault, and how it retries them.

use std::collections::BTreeMap;
use std::time::Duration;

use client::FailureKind;
use protocol::call::{Call, Key};

use super::{Objection, PATIENCE, Program, Wait, traffic};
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

impl Program {
    pub(super) async fn need_login(&self, limit: Duration) -> Result<String, Objection> {
        let mut wait = Wait::new();
        while !self.has_logged_in() {
            if !self.goes_on(&mut wait, limit).await? {
                return Err(self.no_login());
            }
        }
        Ok("it has logged in".to_owned())
    }

    pub fn no_login(&self) -> Objection {
        self.skip(
            "no login",
            "It gets a user in ETCDCTL_USER, {user} and {password}, or the one of --add-user",
        )
    }

    pub(super) fn habits(&self) -> Vec<Habit> {
        let fault_us = self.notes.lock().first_fault_us.unwrap_or_else(super::now_us);
        habits(self.traffic.lock().before(), fault_us)
    }

    pub(super) async fn calls(&self, limit: Duration) -> Result<String, Objection> {
        let (habits, mut wait) = (self.habits(), Wait::new());
        // A client that takes the members in turn meets the one that hangs at a later call.
        let hangs = self.hangs();
        let needed = if hangs { super::silence::ROUND } else { 1 };
        loop {
            let (mut failing, mut missing, mut is_due) = (None, None, false);
            for habit in &habits {
                let traffic = self.traffic.lock();
                let own: Vec<&Call> =
                    traffic.after_last().iter().filter(|it| habit.includes(it)).collect();
                match last_attempt(&own) {
                    Some(last) if last.error.is_some() => failing = Some((habit, last.summary())),
                    _ if habit.is_steady && own.len() < needed => missing = Some(habit),
                    None => is_due |= self.counted(&wait) < SILENCE_MAX.min(2 * habit.gap),
                    Some(_) => {}
                }
            }
            let works =
                self.traffic.lock().after_last().iter().any(|call| {
                    call.error.is_none() && call.revision > 0 && !traffic::is_login(call)
                });
            if works && !is_due && failing.is_none() && missing.is_none() {
                return self.no_call_hung().map(|()| self.calls_work());
            }
            let slowest = habits.iter().map(|it| limit + it.gap * needed as u32).max();
            if self
                .goes_on(&mut wait, slowest.unwrap_or((limit / 2).min(self.scaled(PATIENCE / 2))))
                .await?
            {
                continue;
            }
            let is_refused = self.traffic.lock().after_last().iter().any(refuses_token);
            return Err(match (self.common_cause(), failing, missing) {
                (Some(cause), ..) if !habits.is_empty() || is_refused => cause,
                (_, Some((habit, last)), _) => {
                    let what =
                        format!("a regular call of the program has not worked since: {last}");
                    self.fail(Bug::GivesUp, what, |call| habit.includes(call))
                }
                (.., Some(habit)) => self.has_stopped(habit, works, hangs),
                _ => self.unseen("no regular calls"),
            });
        }
    }

    fn has_stopped(&self, habit: &Habit, makes_others: bool, hangs: bool) -> Objection {
        let last = self.traffic.lock().calls.iter().rfind(|it| habit.includes(it)).cloned();
        let what = format!("the program has stopped its regular {habit}");
        if hangs {
            self.notes.lock().stalled = Some(habit.clone());
        } else if !makes_others || last.is_some_and(|it| it.error.is_some()) {
            return self.fail(Bug::GivesUp, what, |call| habit.includes(call));
        }
        Objection::undecided(
            format!("{what}, which may be done"),
            "tests whether the service works",
        )
    }

    /// A habit that stopped during a hang and came back with its end has waited for a response.
    fn no_call_hung(&self) -> Result<(), Objection> {
        let Some(habit) = self.notes.lock().stalled.take() else { return Ok(()) };
        let what = format!("its regular {habit} stood still until the fault was removed");
        Err(self.fail(Bug::CallHangs, what, |call| habit.includes(call)))
    }

    /// A call that was never permitted is no habit, so the drill has tested nothing about it.
    fn calls_work(&self) -> String {
        let traffic = self.traffic.lock();
        let is_denied = |call: &&Call| traffic::failure(call) == Some(FailureKind::Denied);
        match traffic.before().iter().find(is_denied) {
            Some(call) => format!("its calls work, but before any fault: {}", call.summary()),
            None => "its calls work".to_owned(),
        }
    }

    /// The bugs that break all calls: an old token, or a member that is down.
    pub(super) fn common_cause(&self) -> Option<Objection> {
        let (refused, stays, member) = {
            let traffic = self.traffic.lock();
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
            (refused, is_faithful && !works && self.outage.lock().members.contains(&member), member)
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
    pub(super) async fn is_calm(&self, limit: Duration) -> Result<String, Objection> {
        let ttl = self.kept_keys().iter().map(|it| it.ttl).max().unwrap_or_default();
        let count = |is_it: fn(&Call) -> bool| {
            self.traffic.lock().since_first().iter().filter(|it| is_it(it)).count()
        };
        let has_failed = |call: &Call| call.fault.is_some();
        // Each regular job is to meet a refusal.
        let habits = self.habits();
        let is_due = |it: &Habit, wait: &Wait| {
            wait.began.elapsed() < 2 * it.gap
                && !self.traffic.lock().since_first().iter().any(|call| it.includes(call))
        };
        let longest = habits
            .iter()
            .map(|it| 2 * it.gap)
            .fold(ttl.max(self.scaled(PATIENCE / 2)), Duration::max);
        let mut wait = Wait::new();
        while (count(has_failed) == 0
            || (count(traffic::tells_of_lost_lease) == 0 && !ttl.is_zero())
            || habits.iter().any(|it| is_due(it, &wait)))
            && self.goes_on(&mut wait, longest).await?
        {
            self.no_storm().await?;
        }
        if count(has_failed) == 0 {
            let seen = "no call that could be refused";
            return Err(match ttl.is_zero() {
                true => self.unseen(seen),
                false => self.skip(
                    seen,
                    "It did not try to replace its lease: run lease-lost, or raise --patience",
                ),
            });
        }
        let mut wait = Wait::observing();
        // On a busy machine a storm needs longer to show itself.
        let longest = || {
            if may_become_a_storm(self.traffic.lock().since_first()) { 5 * limit } else { limit }
        };
        while self.goes_on(&mut wait, longest()).await? {
            self.no_storm().await?;
        }
        Ok(format!("{} refused, and no storm of retries", text::count(count(has_failed), "call")))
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
