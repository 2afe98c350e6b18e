//! Whether the regular calls of the program work again after a fault, and how it retries them.

use std::collections::BTreeMap;
use std::time::Duration;

use client::FailureKind;
use protocol::call::Call;

use super::{Objection, PATIENCE, Program, Wait, traffic};
use crate::report::program::Bug;

/// A kind of call that has not been tried this long after a fault is not waited for.
const SILENCE_MAX: Duration = Duration::from_secs(3);

const FEW: std::ops::Range<usize> = 4..100;
const CLOSE_US: u64 = 80_000;

fn is_job(call: &Call) -> bool {
    matches!(call.method.as_str(), "Range" | "Put" | "Txn" | "DeleteRange" | "LeaseKeepAlive")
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
                return Err(Objection::Skip(Self::NO_LOGIN.to_owned()));
            }
        }
        Ok("it has logged in".to_owned())
    }

    pub const NO_LOGIN: &str = "the program does not log in: it gets a user in ETCDCTL_USER, {user} and {password}, or the one of --add-user";

    pub(super) async fn calls(&self, limit: Duration) -> Result<String, Objection> {
        let mut wait = Wait::new();
        loop {
            let (works, has_habits, waits, failing) = {
                let traffic = self.traffic.lock();
                let habits =
                    traffic::regular(traffic.before().iter().filter(|it| is_job(it)), |it| {
                        [traffic::kind(it)]
                    });
                let last = |kind| {
                    traffic.after_last().iter().rfind(|call| traffic::kind(call) == kind).cloned()
                };
                let lasts: Vec<_> =
                    habits.iter().map(|(kind, gap)| (last(kind.clone()), *gap)).collect();
                let is_due = |(last, gap): &(Option<Call>, Duration)| {
                    last.is_none() && self.counted(&wait) < SILENCE_MAX.min(2 * *gap)
                };
                let works = traffic
                    .after_last()
                    .iter()
                    .any(|call| call.error.is_none() && call.revision > 0);
                let failing =
                    lasts.iter().filter_map(|it| it.0.clone()).find(|call| call.error.is_some());
                (works, !habits.is_empty(), lasts.iter().any(is_due), failing)
            };
            if works && !waits && failing.is_none() {
                return Ok(self.calls_work());
            }
            if !self.goes_on(&mut wait, if has_habits { limit } else { limit / 2 }).await? {
                return Err(match (self.common_cause(), failing) {
                    (Some(cause), _)
                        if has_habits
                            || self.traffic.lock().after_last().iter().any(refuses_token) =>
                    {
                        cause
                    }
                    (_, Some(last)) => {
                        let what = format!(
                            "a regular call of the program has not worked since: {}",
                            last.summary()
                        );
                        self.fail(Bug::GivesUp, what, |call| {
                            traffic::kind(call) == traffic::kind(&last)
                        })
                    }
                    _ if has_habits => self.fail(
                        Bug::GivesUp,
                        "the program has stopped calling".to_owned(),
                        Call::is_request,
                    ),
                    _ => Objection::Skip("the program makes no regular calls".to_owned()),
                });
            }
        }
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
            let is_login = |call: &Call| call.method == "Authenticate" && call.error.is_none();
            let refused = since.iter().rev().take_while(|call| !is_login(call)).any(refuses_token);
            let member = traffic.calls.first().map(|call| call.member.clone())?;
            let is_faithful =
                traffic.calls.iter().all(|call| call.member == member || call.error.is_some());
            let works = traffic
                .after_last()
                .iter()
                .any(|call| call.error.is_none() && call.is_request() && call.member != member);
            (refused, is_faithful && !works && self.absent.lock().contains(&member), member)
        };
        if refused {
            let what = "its token had expired, and the program did not log in again".to_owned();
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
        let mut wait = Wait::new();
        while (count(has_failed) == 0 || count(traffic::tells_of_lost_lease) == 0 && !ttl.is_zero())
            && self.goes_on(&mut wait, ttl.max(self.scaled(PATIENCE / 2))).await?
        {
            self.no_storm().await?;
        }
        if count(has_failed) == 0 {
            return Err(Objection::Skip(
                "the program made no call that could be refused".to_owned(),
            ));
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
