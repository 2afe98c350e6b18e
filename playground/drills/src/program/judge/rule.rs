//! The form of a rule, and the time that it gives the program.
//!
//! A rule is checked when its turn comes, and again after each response, until it is met or objects.
//! `wait.allow(limit)?` leaves the check while the program has time, so the lines after it say what holds
//! once that time is over. A probe such as `self.read(spans)?` leaves it until the shell has responded.
//!
//! # Invariants
//! - A check uses at most one probe, and whatever it does before that probe can be done twice.
//! - The program's time counts only while the machine runs it and the cluster has a leader.

use std::time::Duration;

use super::record::{Look, Moment, Setup};
use super::{Case, Objection, Order};

/// A wait is prolonged by the time without a leader, up to this.
const LEADERLESS_MAX: Duration = Duration::from_secs(60);
/// A busy machine prolongs a wait by at most this. Long waits are for timers, which it does not slow.
const STRETCH_MAX: Duration = Duration::from_secs(30);

pub type Ruling = Result<Met, Unmet>;
pub type Check = Box<dyn FnMut(&mut Case, &Wait) -> Ruling + Send>;

pub enum Rule {
    /// It is met once the shell has carried out the order.
    Do(Order),
    Check(Stretch, Check),
}

pub enum Met {
    Silently,
    /// With the answer to the question, unless a later rule has another.
    Saying(String),
    /// These rules come next, each with a wait of its own.
    Then(Vec<Rule>),
}

pub enum Unmet {
    /// The program still has time.
    NotYet,
    Needs(Order),
    Objects(Objection),
}

/// The factor by which a busy machine may prolong a wait.
#[derive(Clone, Copy)]
pub enum Stretch {
    /// For the timers of the program, which run on a busy machine too.
    Timers = 1,
    /// For watching the program a while.
    Observation = 2,
    /// For something that the program must do.
    Duty = 4,
}

/// The time of one rule.
pub struct Wait {
    stretch: Stretch,
    pub began: Moment,
    looked: Moment,
    leaderless: Duration,
    /// How often the shell has looked since it began.
    pub looks: usize,
    /// The time that the program has had.
    pub counted: Duration,
    /// The time on the wall clock.
    pub passed: Duration,
}

impl Rule {
    pub fn new(check: impl FnMut(&mut Case, &Wait) -> Ruling + Send + 'static) -> Self {
        Self::Check(Stretch::Duty, Box::new(check))
    }

    pub fn observing(check: impl FnMut(&mut Case, &Wait) -> Ruling + Send + 'static) -> Self {
        Self::Check(Stretch::Observation, Box::new(check))
    }

    pub fn say(said: String) -> Self {
        Self::new(move |_, _| Ok(Met::Saying(said.clone())))
    }
}

/// Goes on with these rules.
pub fn then(rules: impl Into<Vec<Rule>>) -> Ruling {
    Ok(Met::Then(rules.into()))
}

impl From<Objection> for Unmet {
    fn from(objection: Objection) -> Self {
        Self::Objects(objection)
    }
}

impl Moment {
    pub fn passed_since(self, since: Self) -> Duration {
        Duration::from_millis(self.run_ms.saturating_sub(since.run_ms))
    }

    /// The time that the program has had. A busy machine stretches it up to a limit, so that a program
    /// which keeps all processors busy gets a verdict too. A standstill never counts.
    pub fn counted_since(self, since: Self, stretch: Stretch, setup: &Setup) -> Duration {
        let lost = Duration::from_millis(self.lost_ms.saturating_sub(since.lost_ms));
        let still = Duration::from_millis(self.still_ms.saturating_sub(since.still_ms));
        let passed = self.passed_since(since);
        let running = passed.saturating_sub(still);
        let least = running.saturating_sub(setup.scaled(STRETCH_MAX).max(STRETCH_MAX));
        passed.saturating_sub(lost).max(running / stretch as u32).max(least)
    }
}

impl Wait {
    pub fn new(stretch: Stretch, now: Moment) -> Self {
        let zero = Duration::ZERO;
        Self {
            stretch,
            began: now,
            looked: now,
            leaderless: zero,
            looks: 0,
            counted: zero,
            passed: zero,
        }
    }

    pub fn advance(&mut self, case: &Case) {
        self.passed = case.now.passed_since(self.began);
        self.counted = case.time_since(self.began, self.stretch).saturating_sub(self.leaderless);
    }

    pub fn note_look(&mut self, look: &Look, case: &Case) -> Result<(), Objection> {
        let interval = case.time_since(self.looked, self.stretch);
        self.looked = case.now;
        self.looks += 1;
        if let Some(reason) = &look.leaderless {
            self.leaderless += interval;
            if self.leaderless > LEADERLESS_MAX {
                return Err(Objection::Broken(format!("the program cannot be judged: {reason}")));
            }
        }
        Ok(())
    }

    /// Leaves the check until the program has had this much time.
    pub fn allow(&self, limit: Duration) -> Result<(), Unmet> {
        if self.counted < limit { Err(Unmet::NotYet) } else { Ok(()) }
    }

    /// Leaves the check until the shell has looked once.
    pub fn look_first(&self) -> Result<(), Unmet> {
        if self.looks == 0 { Err(Unmet::NotYet) } else { Ok(()) }
    }
}
