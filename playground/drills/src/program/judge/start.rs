//! The time before the first fault: the program gets ready, receives its load, and shows what it does.
//!
//! Invariant: what was not seen is reported as that, with the time of observation and the remedy.

use std::time::Duration;

use protocol::call::Call;

use super::record::{Look, Moment, Response};
use super::rule::{Met, Rule, Ruling, Stretch, Unmet, Wait, then};
use super::{Case, Objection, Order, PATIENCE, listed, traffic};
use crate::format::program::Feature;

const READY_EVERY: Duration = Duration::from_millis(200);

/// The attempts of `--ready` for one instance.
struct Readiness {
    instance: String,
    attempt_began: Option<Moment>,
    last_result: String,
}

/// How many kinds of calls the program has made, and when the last one was new.
#[derive(Default)]
struct Routine {
    kinds: usize,
    last_new: Moment,
}

fn routine() -> Rule {
    let mut routine = Routine::default();
    Rule::observing(move |case, wait| case.has_routine(&mut routine, wait))
}

fn find(feature: Feature, limit: Duration) -> Rule {
    match feature {
        Feature::Leases => Rule::new(move |case, wait| case.need_leases(limit, wait)),
        Feature::Watches => Rule::new(move |case, wait| case.need_watches(limit, wait)),
        Feature::Writes => Rule::observing(move |case, wait| case.need_writes(limit, wait)),
        Feature::Login => Rule::new(move |case, wait| case.need_login(limit / 2, wait)),
        Feature::Leadership => Rule::observing(move |case, wait| case.need_leadership(limit, wait)),
    }
}

impl Case {
    /// Waits until it is ready and has called, and then until it begins nothing new.
    pub(super) fn settle(&self) -> Ruling {
        let mut rules = Vec::new();
        if self.setup.has_ready {
            for instance in self.setup.instances.clone() {
                let last_result = "it is still running".to_owned();
                let mut readiness = Readiness { instance, attempt_began: None, last_result };
                rules.push(Rule::new(move |case, wait| case.is_ready(&mut readiness, wait)));
            }
        }
        rules.extend([
            Rule::Do(Order::StartLoad),
            Rule::new(Self::has_called),
            Rule::observing(Self::has_begun_work),
            routine(),
        ]);
        then(rules)
    }

    /// A probe of the last line that a command has printed.
    fn last_output(&mut self, name: &'static str) -> Result<Option<String>, Unmet> {
        match self.response.take() {
            Some(Response::Output(line)) => Ok(line),
            _ => Err(Unmet::Needs(Order::Output(name))),
        }
    }

    fn is_ready(&mut self, readiness: &mut Readiness, wait: &Wait) -> Ruling {
        let (mut is_due, mut can_run) = (readiness.attempt_began.is_none(), true);
        if let Some(began) = readiness.attempt_began
            && let Some(Response::Look(Look { ready: Some(ending), .. })) = self.response.take()
        {
            if ending.is_success {
                return Ok(Met::Silently);
            }
            readiness.last_result = ending.how;
            can_run = !ending.cannot_run;
            is_due = self.time_since(began, Stretch::Duty) >= READY_EVERY;
        }
        if can_run {
            if is_due {
                readiness.attempt_began = Some(self.now);
                return Err(Unmet::Needs(Order::TryReady(readiness.instance.clone())));
            }
            wait.allow(self.scaled(12 * PATIENCE))?;
        }
        let (seconds, last) = (wait.passed.as_secs(), readiness.last_result.clone());
        then([Rule::new(move |case, _| {
            let output =
                case.last_output("ready")?.map(|line| format!(": {line}")).unwrap_or_default();
            let why = format!(
                "--ready did not succeed in {seconds} s ({last}{output}): correct it, or raise --patience"
            );
            Err(Objection::Broken(why).into())
        })])
    }

    fn has_called(&mut self, wait: &Wait) -> Ruling {
        if !self.calls().iter().all(traffic::is_login) {
            return Ok(Met::Silently);
        }
        let limit = self.scaled(3 * PATIENCE);
        wait.allow(limit)?;
        let (logins, otherwise) = if self.has_logged_in() {
            (" except logins", "look for an error inside its library")
        } else {
            ("", "check that it reads ETCDCTL_ENDPOINTS or a placeholder such as {endpoints}")
        };
        let help = if self.setup.has_load {
            let output = self.last_output("load")?.unwrap_or_default();
            format!("check that --load reaches it (last output: {output:?})")
        } else {
            "if it calls etcd only on request, add --load COMMAND".to_owned()
        };
        let seconds = limit.as_secs();
        let why = format!(
            "the program made no call{logins} in {seconds} s: {help}; otherwise {otherwise}"
        );
        Err(Objection::Broken(why).into())
    }

    /// A drill that is required waits for a program that is still idle.
    fn has_begun_work(&mut self, wait: &Wait) -> Ruling {
        if self.setup.is_required
            && self.habits().is_empty()
            && self.traffic.watches.is_empty()
            && traffic::leased(self.calls()).is_empty()
        {
            wait.allow(self.scaled(3 * PATIENCE))?;
        }
        Ok(Met::Silently)
    }

    /// Waits until it has begun nothing new for a while. A program with a lease may work in rounds, each
    /// with a renewal, and gets the time for one more.
    fn has_routine(&mut self, routine: &mut Routine, wait: &Wait) -> Ruling {
        if wait.looks == 0 {
            routine.last_new = self.now;
            return Err(Unmet::NotYet);
        }
        let kinds = self.traffic.kinds();
        if kinds != routine.kinds {
            *routine = Routine { kinds, last_new: self.now };
            self.notes.start_up = Duration::from_millis(self.now.run_ms);
        }
        let later = routine.last_new.unix_us + 500_000..self.now.unix_us.saturating_sub(300_000);
        let ends_round = |call: &Call| call.ttl.is_some() && later.contains(&call.unix_us);
        let round = if self.calls().iter().any(ends_round) {
            Duration::ZERO
        } else {
            let leased = traffic::leased(self.calls());
            leased.iter().filter(|key| !key.is_deleted).map(|key| key.ttl).min().unwrap_or_default()
        };
        let quiet = round.clamp(self.scaled(PATIENCE / 4), self.scaled(PATIENCE * 6 / 5));
        if self.time_since(routine.last_new, Stretch::Observation) < quiet {
            wait.allow(self.scaled(4 * PATIENCE))?;
        }
        Ok(Met::Silently)
    }

    /// Waits for a feature. An optional one is not waited for.
    pub(super) fn need(&self, feature: Feature, is_optional: bool) -> Ruling {
        let limit = if is_optional {
            Duration::ZERO
        } else if self.setup.is_required {
            self.scaled(3 * PATIENCE)
        } else {
            self.scaled(PATIENCE / 2)
        };
        let kinds = self.traffic.kinds();
        let again_if_still_starting = Rule::new(move |case, _| {
            if case.traffic.kinds() == kinds || case.notes.first_fault_us.is_some() {
                return Ok(Met::Silently);
            }
            then([routine(), find(feature, limit)])
        });
        then([find(feature, limit), again_if_still_starting])
    }

    /// Skips the drill, because the calls have not shown what it needs.
    pub(super) fn unseen(&self, seen: &str) -> Objection {
        let ready = if self.setup.has_ready { "" } else { "--ready or " };
        let load = if self.setup.has_load { "" } else { "; if on request, --load" };
        self.skip(seen, &format!("If that comes later, use {ready}--patience{load}"))
    }

    pub(super) fn skip(&self, seen: &str, help: &str) -> Objection {
        let methods: Vec<&String> =
            self.calls().iter().filter(|call| call.is_request()).map(|call| &call.method).collect();
        let (seconds, calls) = (self.now.run_ms / 1000, text::count(methods.len(), "call"));
        let methods =
            if methods.is_empty() { String::new() } else { format!(" ({})", listed(methods)) };
        Objection::Skip(format!("{seen} in {seconds} s and {calls}{methods}. {help}"))
    }
}
