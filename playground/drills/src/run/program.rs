//! The user's program within a run: its start and its steps. [`proofs`](super::proofs) has its end.
//!
//! Invariant: the first step that the program fails ends the drill. Later ones would only wait for
//! the same bug.

use std::time::Duration;

use protocol::Request;
use protocol::call_fault::CallRule;
use protocol::selector::Eligible;

use super::context::Context;
use super::{RunState, perform};
use crate::format::action::Action;
use crate::format::condition::Condition;
use crate::format::program::{Feature, ProgramAction};
use crate::format::{Drill, Step};
use crate::program::judge::Case;
use crate::program::judge::record::{Event, Question};
use crate::program::{Objection, Program};
use crate::state_machine::{CannotRun, DrillEvent, Ended, StepOutcome};

/// A fault that finds no watch, lease or connection is tried this often, since they may be short.
const ATTEMPTS: usize = 50;
const ATTEMPT_EVERY: Duration = Duration::from_millis(50);

/// Starts the program, if the run has one, and waits until it has settled.
pub async fn start(state: &RunState, context: &Context) -> Result<(), CannotRun> {
    let (Some(options), Some(shell)) = (&state.options.extras.user_program, &context.shell) else {
        return Ok(());
    };
    let started =
        Program::start(options.clone(), &state.drill, shell.clone(), context.clock.clone()).await;
    let program = started.map_err(|objection| CannotRun::Broken(objection.to_string()))?;
    // It is set once, here.
    let _ = context.program.set(program.clone());
    let mut settled = program.ask(Question::Settle).await.map(drop);
    if settled.is_ok() && !state.drill.program {
        let action = ProgramAction::Need(Feature::Leases);
        settled = match program.ask(Question::Perform { action, is_optional: true }).await {
            Err(Objection::Skip(_)) => Ok(()),
            result => result.map(drop),
        };
    }
    let Err(objection) = settled else { return Ok(()) };
    let output = program.end().await.output.join("; ");
    if state.drill.cluster.login
        && !program.case(Case::has_logged_in)
        && matches!(objection, Objection::Fail(_))
    {
        return Err(CannotRun::Skipped(program.case(Case::no_login).to_string()));
    }
    let said = if output.is_empty() { output } else { format!("; its last output: {output}") };
    Err(CannotRun::Broken(format!("before any fault, {objection}{said}")))
}

/// Carries out a step of a drill, with or without a program.
pub async fn step(context: &Context, drill: &Drill, step: &Step) -> DrillEvent {
    let Some(program) = context.program.get() else {
        return DrillEvent::Answered(perform::step(context, step).await);
    };
    program.record(Event::StepBegan);
    match with_program(context, program, drill, step).await {
        Ok(outcome) => DrillEvent::Answered(outcome),
        Err(objection) => conclude(program, objection),
    }
}

async fn with_program(
    context: &Context,
    program: &Program,
    drill: &Drill,
    step: &Step,
) -> Result<StepOutcome, Objection> {
    let mut action = step.action.clone();
    if action.is_fault() {
        program.ask(Question::BeforeFault).await?;
    }
    let said = match &mut action {
        Action::Program(action) => {
            program.ask(Question::Perform { action: *action, is_optional: step.optional }).await?
        }
        Action::Client { action, clients } if context.uses.get().is_none() => {
            program.act(*action, clients).await?
        }
        Action::Check(Condition::Program(conduct)) => {
            program.ask(Question::Expect { conduct: *conduct, within: Duration::ZERO }).await?
        }
        Action::Await { condition: Condition::Program(conduct), within } => {
            program.ask(Question::Expect { conduct: *conduct, within: within.0 }).await?
        }
        Action::CallFault(rule) if drill.is_of_suite() && !step.optional => {
            insist(context, program, rule).await?
        }
        _ => match perform::step(context, step).await {
            StepOutcome { ok: true, said } => said,
            StepOutcome { said, .. } if drill.is_of_suite() && !step.optional => {
                return Err(Objection::Broken(format!(
                    "the step `{}` failed: {said}",
                    step.action
                )));
            }
            failed => return Ok(failed),
        },
    };
    if action.is_fault() && step.refused.is_none() {
        if let Action::CallFault(rule) = &mut action {
            *rule = resolved(context, rule).await.map_err(Objection::Broken)?;
        }
        program.after_fault(&action).await?;
    }
    Ok(StepOutcome { ok: true, said })
}

async fn insist(
    context: &Context,
    program: &Program,
    rule: &CallRule,
) -> Result<String, Objection> {
    for _ in 0..ATTEMPTS {
        if let Ok(said) = call_fault(context, rule).await {
            return Ok(said);
        }
        tokio::time::sleep(ATTEMPT_EVERY).await;
        program.ask(Question::BeforeFault).await?;
    }
    match context.view().await.map_err(Objection::Broken)?.running_leader() {
        Some(_) => program.ask(Question::NothingToHit(rule.fault)).await,
        None => call_fault(context, rule).await.map_err(Objection::Broken),
    }
}

/// What an objection means for the course of the drill.
pub fn conclude(program: &Program, objection: Objection) -> DrillEvent {
    let (ok, said, ended) = match objection {
        Objection::Undecided { what, check } if program.has_check() => {
            return DrillEvent::Answered(StepOutcome {
                ok: true,
                said: format!(
                    "{what}: this relies on your check, which is taken to be one that {check}"
                ),
            });
        }
        Objection::Undecided { .. } => {
            return DrillEvent::Answered(StepOutcome { ok: true, said: objection.to_string() });
        }
        Objection::Skip(why) => (true, why.clone(), Ended::Skipped(why)),
        Objection::Broken(why) => (false, why.clone(), Ended::Broken(why)),
        Objection::Fail(finding) => (false, finding.what.clone(), Ended::StepFailed(finding.what)),
    };
    DrillEvent::Concluded(StepOutcome { ok, said }, ended)
}

/// The rule with the names of its members.
async fn resolved(context: &Context, rule: &CallRule) -> Result<CallRule, String> {
    let (view, mut rule) = (context.view().await?, rule.clone());
    if let Some(at) = &mut rule.at {
        *at = context.names(at, &view, Eligible::Any)?.join(",");
    }
    Ok(rule)
}

/// Injects a fault of calls.
pub async fn call_fault(context: &Context, rule: &CallRule) -> Result<String, String> {
    perform::requested(context, Request::CallFault(resolved(context, rule).await?)).await
}
