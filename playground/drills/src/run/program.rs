//! The user's program and the user's check within a run: their start, their steps, and their end.
//!
//! Invariant: the first step that the program fails ends the drill. Later ones would only wait for
//! the same bug.

use std::sync::Arc;
use std::time::{Duration, Instant};

use protocol::Request;
use protocol::selector::Eligible;

use super::context::Context;
use super::{RunState, perform};
use crate::format::Step;
use crate::format::action::Action;
use crate::format::condition::Condition;
use crate::format::program::{Conduct, Feature, ProgramAction};
use crate::program::{Objection, PATIENCE, Program};
use crate::report::Row;
use crate::report::program::Bug;
use crate::state_machine::{CannotRun, DrillEvent, Ended, StepOutcome};

/// The check is repeated this often, until it passes or the program has had its time.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Starts the program, if the run has one, and waits until it has settled.
pub async fn start(state: &RunState, context: &Context) -> Result<(), CannotRun> {
    let (Some(options), Some(shell)) = (&state.options.extras.user_program, &context.shell) else {
        return Ok(());
    };
    let started = Program::start(options.clone(), shell.clone(), context.clock.clone()).await;
    let program = started.map_err(|it| CannotRun::Broken(sentence(&it)))?;
    // It is set once, here.
    let _ = context.program.set(program.clone());
    let mut settled = program.settle().await;
    // A drill that knows no program learns what this one does. On a user's cluster it changes no key.
    let needs =
        [Some(Feature::Leases), state.options.cluster.is_none().then_some(Feature::Watches)];
    for need in needs.into_iter().flatten().filter(|_| !state.drill.program) {
        if settled.is_ok() {
            settled =
                unless_skipped(program.perform(ProgramAction::Need(need), true).await).map(drop);
        }
    }
    let Err(objection) = settled else { return Ok(()) };
    let output = program.end().await.output.join("; ");
    if state.drill.cluster.login
        && !program.has_logged_in()
        && matches!(objection, Objection::Fail(_))
    {
        return Err(CannotRun::Skipped(Program::NO_LOGIN.to_owned()));
    }
    let said = if output.is_empty() { output } else { format!("; its last output: {output}") };
    Err(CannotRun::Broken(format!("before any fault, {}{said}", sentence(&objection))))
}

fn sentence(objection: &Objection) -> String {
    match objection {
        Objection::Skip(why) | Objection::Broken(why) => why.clone(),
        Objection::Fail(finding) => finding.what.clone(),
    }
}

fn unless_skipped(result: Result<String, Objection>) -> Result<Option<String>, Objection> {
    match result {
        Err(Objection::Skip(_)) => Ok(None),
        result => result.map(Some),
    }
}

/// Carries out a step of a drill, with or without a program.
pub async fn step(context: &Context, step: &Step) -> DrillEvent {
    let Some(program) = context.program.get() else {
        return DrillEvent::Answered(perform::step(context, step).await);
    };
    let is_fault = step.action.is_fault();
    if is_fault {
        program.mark_fault(false).await;
    }
    let began = Instant::now();
    let result = match &step.action {
        Action::Program(action) => program.perform(*action, step.optional).await,
        Action::Client { action, clients } if context.uses.get().is_none() => {
            program.act(*action, clients).await
        }
        Action::Check(Condition::Program(conduct)) => {
            program.expect(*conduct, Duration::ZERO).await
        }
        Action::Await { condition: Condition::Program(conduct), within } => {
            program.expect(*conduct, within.0).await
        }
        _ => {
            let outcome = perform::step(context, step).await;
            if is_fault && outcome.ok {
                program.mark_fault(true).await;
            }
            return DrillEvent::Answered(outcome);
        }
    };
    if is_fault {
        program.mark_fault(true).await;
    }
    let objection = match result {
        Ok(said) => return DrillEvent::Answered(StepOutcome { ok: true, said }),
        Err(objection) => objection,
    };
    let outcome = match &objection {
        Objection::Skip(why) => StepOutcome { ok: true, said: why.clone() },
        _ => StepOutcome {
            ok: false,
            said: format!("{} (after {} s)", sentence(&objection), began.elapsed().as_secs()),
        },
    };
    DrillEvent::Concluded(outcome, conclude(program, objection))
}

fn conclude(program: &Program, objection: Objection) -> Ended {
    match objection {
        Objection::Skip(why) => Ended::Skipped(why),
        Objection::Broken(why) => Ended::Broken(why),
        Objection::Fail(finding) => {
            let what = finding.what.clone();
            program.note(finding);
            Ended::StepFailed(what)
        }
    }
}

/// Injects a fault of calls.
pub async fn call_fault(
    context: &Context,
    rule: &protocol::call_fault::CallRule,
) -> Result<String, String> {
    let (view, mut rule) = (context.view().await?, rule.clone());
    if let Some(at) = &mut rule.at {
        *at = context.names(at, &view, Eligible::Any)?.join(",");
    }
    perform::requested(context, Request::CallFault(rule)).await
}

/// After the rollback: judges what holds in every drill, runs the check, and ends the program.
pub async fn settle(
    state: &RunState,
    context: &Arc<Context>,
    completed: bool,
) -> Result<(), String> {
    let program = context.program.get();
    let mut result = Ok(());
    if let Some(program) = program.filter(|_| completed && !state.drill.program) {
        result = recovers(state, program).await;
    }
    if let (Some(line), Some(shell), true) =
        (&state.options.extras.check, &context.shell, completed)
    {
        let (began, limit) =
            (Instant::now(), program.map_or(Duration::ZERO, |it| it.scaled(PATIENCE)));
        let mut checked = shell.run(line, &context.clock).await;
        while checked.is_err() && !context.clock.is_over(began, limit) {
            tokio::time::sleep(CHECK_EVERY).await;
            checked = shell.run(line, &context.clock).await;
        }
        if let (Err(said), Some(program)) = (&checked, program) {
            program.note(program.finding(
                Bug::CheckFails,
                format!("the check failed with {said}"),
                |call| call.fault.is_some(),
            ));
        }
        state.rows.lock().push(Row::of(line, "it exits with 0", checked));
    }
    if let Some(program) = program {
        program.final_findings().await.into_iter().for_each(|finding| program.note(finding));
        *state.program.lock() = Some(program.end().await);
    }
    result
}

/// What any program must do once the cluster is whole again.
async fn recovers(state: &RunState, program: &Program) -> Result<(), String> {
    program.mark_fault(false).await;
    let keeps_data = state.drill.workload.promises_may_break.is_none();
    let conducts = [
        (Conduct::Calls, "its calls work again", true),
        (Conduct::HasKeys, "its leased keys are there", true),
        (Conduct::Watches, "its watches work", keeps_data),
    ];
    for (conduct, expected, _) in conducts.into_iter().filter(|it| it.2) {
        let observed = match unless_skipped(program.expect(conduct, PATIENCE).await) {
            Ok(None) => continue,
            Ok(Some(said)) => Ok(said),
            Err(objection) => match conclude(program, objection) {
                Ended::StepFailed(what) => Err(what),
                Ended::Broken(why) => return Err(why),
                _ => continue,
            },
        };
        let has_failed = observed.is_err();
        state.rows.lock().push(Row::of(&conduct.to_string(), expected, observed));
        if has_failed {
            break;
        }
    }
    Ok(())
}
