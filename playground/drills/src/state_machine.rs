//! The phases of a drill, as a pure state machine: events and time in, effects out.
//!
//! Preflight → warm-up → steps → rollback → settle → checks → done. [`run`](crate::run) carries out the
//! effects.
//!
//! # Invariants
//! - As soon as the cluster may have been changed, there is exactly one rollback, also after a failed
//!   step, a time limit or an interruption.
//! - Steps run one after the other.
//! - If no step waits between a fault and the end of an expectation, that fault stays until an outage
//!   could have exceeded its limit.

use std::time::Duration;

use protocol::NodeAction;
use protocol::drill::DrillPhase;

use crate::format::action::Action;
use crate::format::{Drill, Expectation, Step};

/// How much longer than the limit of an outage a fault stays.
const HOLD_MARGIN: Duration = Duration::from_secs(1);

/// Result of a step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepOutcome {
    pub ok: bool,
    /// The result in one sentence.
    pub said: String,
}

/// An event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrillEvent {
    Begin,
    /// The cluster is ready and the load is running, or the drill cannot begin.
    Ready(Result<(), CannotRun>),
    /// The time of [`DrillEffect::WakeAt`] has come.
    Woke,
    /// Result of [`DrillEffect::Perform`].
    Answered(StepOutcome),
    /// The same for a step after which the others would be meaningless.
    Concluded(StepOutcome, Ended),
    /// The user has interrupted the drill.
    Interrupted,
    /// Result of [`DrillEffect::RollBack`].
    RolledBack(Result<String, String>),
    /// Result of [`DrillEffect::Settle`].
    Settled(Result<(), String>),
    /// End of [`DrillEffect::Judge`].
    Judged,
}

/// Why a drill cannot begin.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CannotRun {
    /// It does not apply to this cluster.
    Skipped(String),
    /// The cluster is not ready for it.
    Broken(String),
}

/// An action for [`run`](crate::run).
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DrillEffect {
    /// Check the cluster and start the load. Answered by [`DrillEvent::Ready`].
    Prepare,
    /// Send [`DrillEvent::Woke`] at this time.
    WakeAt(Duration),
    /// Carry out this step. Answered by [`DrillEvent::Answered`].
    Perform(usize),
    /// Abandon the current step.
    Abandon,
    /// Restore the cluster. Answered by [`DrillEvent::RolledBack`].
    RollBack,
    /// Stop the load and read the state of the cluster. Answered by [`DrillEvent::Settled`].
    Settle,
    /// Check the recorded history. Answered by [`DrillEvent::Judged`].
    Judge,
    Finish,
}

/// How the drill ended.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Ended {
    #[default]
    Completed,
    Interrupted,
    /// It exceeded its time limit.
    Expired,
    /// A fault could not be injected, so the remaining steps would be meaningless.
    StepFailed(String),
    Skipped(String),
    Broken(String),
}

/// A step that was carried out.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StepRecord {
    pub step: usize,
    pub started: Duration,
    pub finished: Duration,
    pub ok: bool,
    pub said: String,
}

/// The state of a running drill.
#[derive(Debug)]
pub struct DrillMachine {
    /// For each step the wait before it, and whether its failure ends the drill.
    plan: Vec<(Duration, bool)>,
    warm_up: Duration,
    /// The wait between the last step and the rollback.
    hold: Duration,
    abort_after: Duration,
    pub phase: DrillPhase,
    pub ended: Ended,
    pub records: Vec<StepRecord>,
    /// Start of the rollback.
    pub rolled_back_at: Option<Duration>,
    /// Result of the rollback.
    pub rollback: Option<Result<String, String>>,
    /// Time in which the machine did not run the drill. It postpones the time limit, by three times
    /// its length at most.
    pub lost: Duration,
    /// The current step and its start.
    current: Option<(usize, Duration)>,
    deadline: Option<Duration>,
}

/// How long a fault stays if no step waits between it and step `end`, or the rollback for `None`.
/// Otherwise an expectation that ends there would see nothing, and meet every limit.
fn hold(drill: &Drill, end: Option<usize>) -> Duration {
    let before = &drill.steps[..end.unwrap_or(drill.steps.len())];
    let takes_no_time =
        |it: &Action| matches!(it, Action::Say(_) | Action::Pick(_) | Action::Check(_));
    let Some(last) = before.iter().rposition(|step| !takes_no_time(&step.action)) else {
        return Duration::ZERO;
    };
    let is_open = match &before[last].action {
        Action::Heal | Action::Act { action: NodeAction::Start | NodeAction::Resume, .. } => false,
        action => action.is_fault(),
    };
    let named = |name: &String| drill.steps.iter().position(|it| it.name.as_ref() == Some(name));
    let first_fault = || drill.steps.iter().position(|it| it.action.is_fault());
    // A later step may be a repair, after which requests are served.
    let begins_there =
        |it: &Expectation| it.from.as_ref().map_or_else(first_fault, named) >= Some(last);
    let ending = drill.expectations.iter().filter(|it| {
        is_open && it.to.as_ref().and_then(named) == end && (!it.never_served || begins_there(it))
    });
    let limits = ending.map(|it| it.outage_at_most.or(it.outage_at_least).map(|it| it.0));
    let longest = limits.map(|limit| limit.unwrap_or(drill.workload.timeout.0) + HOLD_MARGIN).max();
    longest.unwrap_or_default().min(drill.abort_after.0 / 2)
}

impl DrillMachine {
    pub fn new(drill: &Drill) -> Self {
        let step = |(index, step): (usize, &Step)| {
            let wait = step.after.map_or_else(|| hold(drill, Some(index)), |span| span.0);
            (wait, step.action.is_fault())
        };
        Self {
            plan: drill.steps.iter().enumerate().map(step).collect(),
            warm_up: drill.workload.warm_up.0,
            hold: hold(drill, None),
            abort_after: drill.abort_after.0,
            phase: DrillPhase::Preflight,
            ended: Ended::Completed,
            records: Vec::new(),
            rolled_back_at: None,
            rollback: None,
            lost: Duration::ZERO,
            current: None,
            deadline: None,
        }
    }

    /// The current or next step.
    pub fn next_step(&self) -> usize {
        self.records.len()
    }

    /// The time limit; `None` from the rollback on.
    pub fn deadline(&self) -> Option<Duration> {
        let deadline = self.deadline? + self.lost.min(self.abort_after * 3);
        Some(deadline).filter(|_| matches!(self.phase, DrillPhase::WarmUp | DrillPhase::Steps))
    }

    /// Handles an event.
    pub fn on(&mut self, event: DrillEvent, now: Duration) -> Vec<DrillEffect> {
        if self.deadline().is_some_and(|deadline| now >= deadline) {
            return self.stop(Ended::Expired, now);
        }
        match (self.phase, event) {
            (DrillPhase::Preflight, DrillEvent::Begin) => vec![DrillEffect::Prepare],
            (DrillPhase::Preflight, DrillEvent::Ready(Ok(()))) => {
                self.phase = DrillPhase::WarmUp;
                self.deadline = Some(now + self.abort_after);
                vec![DrillEffect::WakeAt(now + self.warm_up)]
            }
            (DrillPhase::Preflight, DrillEvent::Ready(Err(unfit))) => {
                self.ended = match unfit {
                    CannotRun::Skipped(why) => Ended::Skipped(why),
                    CannotRun::Broken(why) => Ended::Broken(why),
                };
                self.finish()
            }
            (DrillPhase::Preflight, DrillEvent::Interrupted) => {
                self.ended = Ended::Interrupted;
                self.finish()
            }
            (DrillPhase::WarmUp, DrillEvent::Woke) => {
                self.phase = DrillPhase::Steps;
                self.go_on(now)
            }
            (DrillPhase::Steps, DrillEvent::Woke) => self.perform(now),
            (DrillPhase::Steps, DrillEvent::Answered(outcome)) => self.answered(outcome, None, now),
            (DrillPhase::Steps, DrillEvent::Concluded(outcome, ended)) => {
                self.answered(outcome, Some(ended), now)
            }
            (DrillPhase::WarmUp | DrillPhase::Steps, DrillEvent::Interrupted) => {
                self.stop(Ended::Interrupted, now)
            }
            (DrillPhase::Rollback, DrillEvent::RolledBack(result)) => {
                self.rollback = Some(result);
                self.phase = DrillPhase::Settle;
                vec![DrillEffect::Settle]
            }
            (DrillPhase::Settle, DrillEvent::Settled(result)) => {
                if let (Err(why), Ended::Completed) = (result, &self.ended) {
                    self.ended = Ended::Broken(why);
                }
                self.phase = DrillPhase::Checks;
                vec![DrillEffect::Judge]
            }
            (DrillPhase::Checks, DrillEvent::Judged) => self.finish(),
            // A second interruption, or the result of an abandoned step.
            _ => Vec::new(),
        }
    }

    fn finish(&mut self) -> Vec<DrillEffect> {
        self.phase = DrillPhase::Done;
        vec![DrillEffect::Finish]
    }

    /// Continues with the next step, or with the rollback.
    fn go_on(&mut self, now: Duration) -> Vec<DrillEffect> {
        match self.plan.get(self.next_step()) {
            None if self.hold.is_zero() => self.roll_back(now),
            None => vec![DrillEffect::WakeAt(now + self.hold)],
            Some((wait, _)) if wait.is_zero() => self.perform(now),
            Some((wait, _)) => vec![DrillEffect::WakeAt(now + *wait)],
        }
    }

    fn perform(&mut self, now: Duration) -> Vec<DrillEffect> {
        if self.current.is_some() {
            return Vec::new();
        }
        let step = self.next_step();
        if step == self.plan.len() {
            return self.roll_back(now);
        }
        self.current = Some((step, now));
        vec![DrillEffect::Perform(step)]
    }

    fn answered(
        &mut self,
        outcome: StepOutcome,
        ended: Option<Ended>,
        now: Duration,
    ) -> Vec<DrillEffect> {
        let Some((step, started)) = self.current.take() else { return Vec::new() };
        let StepOutcome { ok, said } = outcome;
        let is_fault = self.plan.get(step).is_some_and(|(_, is_fault)| *is_fault);
        self.records.push(StepRecord { step, started, finished: now, ok, said: said.clone() });
        if let Some(ended) = ended.or((!ok && is_fault).then_some(Ended::StepFailed(said))) {
            self.ended = ended;
            return self.roll_back(now);
        }
        self.go_on(now)
    }

    fn roll_back(&mut self, now: Duration) -> Vec<DrillEffect> {
        self.phase = DrillPhase::Rollback;
        self.rolled_back_at = Some(now);
        vec![DrillEffect::RollBack]
    }

    fn stop(&mut self, why: Ended, now: Duration) -> Vec<DrillEffect> {
        let mut effects = Vec::new();
        if let Some((step, started)) = self.current.take() {
            let said = "abandoned".to_string();
            self.records.push(StepRecord { step, started, finished: now, ok: false, said });
            effects.push(DrillEffect::Abandon);
        }
        self.ended = why;
        effects.extend(self.roll_back(now));
        effects
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn drill() -> Drill {
        let text = r#"
id = "x"
title = "X"
level = "basic"
hypothesis = "h"
teaches = "t"
abort_after = "60s"
[[step]]
do = "kill leader"
[[step]]
do = "check put works"
after = "2s"
[[step]]
do = "start all"
"#;
        Drill::parse("x", text).unwrap()
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn answer(ok: bool) -> DrillEvent {
        DrillEvent::Answered(StepOutcome { ok, said: "so".into() })
    }

    /// A drill that is warmed up and performs its first step at second 1.
    fn at_first_step() -> DrillMachine {
        let mut machine = DrillMachine::new(&drill());
        assert_eq!(machine.on(DrillEvent::Begin, seconds(0)), [DrillEffect::Prepare]);
        let effects = machine.on(DrillEvent::Ready(Ok(())), seconds(0));
        assert_eq!(effects, [DrillEffect::WakeAt(seconds(1))]);
        assert_eq!(machine.on(DrillEvent::Woke, seconds(1)), [DrillEffect::Perform(0)]);
        machine
    }

    #[test]
    fn it_goes_from_preflight_to_the_verdict() {
        let mut machine = at_first_step();
        assert_eq!(machine.on(answer(true), seconds(2)), [DrillEffect::WakeAt(seconds(4))]);
        assert_eq!(machine.on(DrillEvent::Woke, seconds(4)), [DrillEffect::Perform(1)]);
        assert_eq!(machine.on(answer(true), seconds(5)), [DrillEffect::Perform(2)]);
        assert_eq!(machine.on(answer(true), seconds(6)), [DrillEffect::RollBack]);
        let rolled_back = DrillEvent::RolledBack(Ok("as it was".into()));
        assert_eq!(machine.on(rolled_back, seconds(7)), [DrillEffect::Settle]);
        assert_eq!(machine.on(DrillEvent::Settled(Ok(())), seconds(8)), [DrillEffect::Judge]);
        assert_eq!(machine.on(DrillEvent::Judged, seconds(9)), [DrillEffect::Finish]);
        assert_eq!((machine.phase, &machine.ended), (DrillPhase::Done, &Ended::Completed));
        assert_eq!(machine.records.len(), 3);
        assert_eq!(
            (machine.records[1].started, machine.records[1].finished),
            (seconds(4), seconds(5))
        );
    }

    #[test]
    fn a_fault_that_is_the_last_step_stays_longer_than_the_limit_of_its_outage() {
        let drill_with = |action: &str| {
            let text = format!(
                "id = 'x'\ntitle = 'X'\nlevel = 'basic'\nhypothesis = 'h'\nteaches = 't'\n\
                 [[step]]\ndo = '{action}'\n[[expect]]\nlane = 'put'\noutage_at_most = '2s'\nsays = 's'"
            );
            Drill::parse("x", &text).unwrap()
        };
        let after = |action: &str| {
            let mut machine = DrillMachine::new(&drill_with(action));
            machine.on(DrillEvent::Ready(Ok(())), seconds(0));
            machine.on(DrillEvent::Woke, seconds(1));
            [machine.on(answer(true), seconds(2)), machine.on(DrillEvent::Woke, seconds(5))]
                .concat()
        };
        assert_eq!(
            after("kill majority"),
            [DrillEffect::WakeAt(seconds(5)), DrillEffect::RollBack]
        );
        assert_eq!(after("start all"), [DrillEffect::RollBack]);
        let checked = drill_with("kill majority'\n[[step]]\ndo = 'check voters 3");
        assert_eq!(hold(&checked, None), seconds(3));
    }

    #[test]
    fn the_step_that_ends_an_expectation_waits_for_the_limit_unless_it_has_its_own_wait() {
        let second_step_at = |between: &str, own: &str| {
            let text = format!(
                "id = 'x'\ntitle = 'X'\nlevel = 'basic'\nhypothesis = 'h'\nteaches = 't'\n\
                 [[step]]\ndo = 'kill majority'\n{between}\n\
                 [[step]]\ndo = 'start all'\nname = 'back'\n{own}\n\
                 [[expect]]\nlane = 'put'\nto = 'back'\noutage_at_most = '2s'\nsays = 's'"
            );
            DrillMachine::new(&Drill::parse("x", &text).unwrap()).plan.last().unwrap().0
        };
        assert_eq!(second_step_at("", ""), seconds(3));
        assert_eq!(second_step_at("", "after = '5s'"), seconds(5));
        assert_eq!(second_step_at("[[step]]\ndo = 'wait 4s'", ""), Duration::ZERO);
    }

    #[test]
    fn nothing_waits_after_a_repair_for_requests_that_must_not_be_served() {
        let hold_after = |steps: &str| {
            let text = format!(
                "id = 'x'\ntitle = 'X'\nlevel = 'basic'\nhypothesis = 'h'\nteaches = 't'\n\
                 [[step]]\ndo = 'kill all'\n{steps}\n\
                 [[expect]]\nlane = 'put'\nnever_served = true\nsays = 's'"
            );
            hold(&Drill::parse("x", &text).unwrap(), None)
        };
        assert_eq!(hold_after(""), seconds(2));
        assert_eq!(hold_after("[[step]]\ndo = 'restart all'\nafter = '3s'"), Duration::ZERO);
    }

    #[test]
    fn a_failed_check_continues_and_a_failed_fault_rolls_back() {
        let mut machine = at_first_step();
        machine.on(answer(true), seconds(2));
        machine.on(DrillEvent::Woke, seconds(4));
        assert_eq!(machine.on(answer(false), seconds(5)), [DrillEffect::Perform(2)]);
        assert_eq!(machine.on(answer(false), seconds(6)), [DrillEffect::RollBack]);
        assert_eq!(machine.ended, Ended::StepFailed("so".into()));
    }

    #[test]
    fn an_interrupted_drill_is_rolled_back_once() {
        let mut machine = at_first_step();
        let effects = machine.on(DrillEvent::Interrupted, seconds(2));
        assert_eq!(effects, [DrillEffect::Abandon, DrillEffect::RollBack]);
        assert!(machine.on(DrillEvent::Interrupted, seconds(3)).is_empty());
        assert!(machine.on(answer(true), seconds(3)).is_empty(), "the abandoned step");
        assert_eq!(machine.ended, Ended::Interrupted);
    }

    #[test]
    fn a_drill_beyond_its_time_limit_is_rolled_back() {
        let mut machine = at_first_step();
        assert_eq!(machine.deadline(), Some(seconds(60)));
        let effects = machine.on(DrillEvent::Woke, seconds(60));
        assert_eq!(effects, [DrillEffect::Abandon, DrillEffect::RollBack]);
        assert_eq!((&machine.ended, machine.deadline()), (&Ended::Expired, None));
    }

    #[test]
    fn a_drill_that_cannot_start_changes_nothing() {
        for (event, ended) in [
            (DrillEvent::Ready(Err(CannotRun::Skipped("no".into()))), Ended::Skipped("no".into())),
            (DrillEvent::Ready(Err(CannotRun::Broken("no".into()))), Ended::Broken("no".into())),
            (DrillEvent::Interrupted, Ended::Interrupted),
        ] {
            let mut machine = DrillMachine::new(&drill());
            machine.on(DrillEvent::Begin, seconds(0));
            assert_eq!(machine.on(event, seconds(1)), [DrillEffect::Finish]);
            assert_eq!(machine.ended, ended);
        }
    }

    fn event() -> impl Strategy<Value = DrillEvent> {
        prop_oneof![
            Just(DrillEvent::Begin),
            Just(DrillEvent::Ready(Ok(()))),
            Just(DrillEvent::Woke),
            any::<bool>().prop_map(answer),
            Just(DrillEvent::Interrupted),
            Just(DrillEvent::RolledBack(Err("no".into()))),
            Just(DrillEvent::Settled(Err("no".into()))),
            Just(DrillEvent::Judged),
        ]
    }

    proptest! {
        /// For any order of events: after a change there is exactly one rollback, and without a
        /// change none.
        #[test]
        fn every_order_of_events_keeps_the_invariants(
            events in proptest::collection::vec((event(), 0u64..30), 0..40)
        ) {
            let mut machine = DrillMachine::new(&drill());
            let (mut now, mut seen) = (Duration::ZERO, Vec::new());
            for (event, passed) in events {
                now += seconds(passed);
                seen.extend(machine.on(event, now));
            }
            let count = |effect: &DrillEffect| seen.iter().filter(|it| *it == effect).count();
            prop_assert!(count(&DrillEffect::RollBack) <= 1);
            let performed = seen.iter().any(|it| matches!(it, DrillEffect::Perform(_)));
            if performed && matches!(machine.phase, DrillPhase::Settle | DrillPhase::Checks | DrillPhase::Done) {
                prop_assert_eq!(count(&DrillEffect::RollBack), 1);
            }
            let last = seen.iter().rposition(|it| matches!(it, DrillEffect::Perform(_)));
            let back = seen.iter().position(|it| *it == DrillEffect::RollBack);
            prop_assert!(last.zip(back).is_none_or(|(last, back)| last < back));
        }
    }
}
