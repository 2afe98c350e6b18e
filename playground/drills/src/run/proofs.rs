//! What every drill proves about the user's program after the rollback, and the user's check.
//!
//! Invariant: no drill file has to ask for these proofs, and none can leave them out.

use std::time::{Duration, Instant};

use super::context::Context;
use super::{RunState, program};
use crate::format::Step;
use crate::format::action::Action;
use crate::format::program::ProgramAction;
use crate::program::{Objection, PATIENCE, Program};
use crate::report::Row;
use crate::report::program::Bug;
use crate::state_machine::{DrillEvent, Ended, StepOutcome};

/// The check is repeated this often, until it passes or the program has had its time.
const CHECK_EVERY: Duration = Duration::from_millis(500);

/// Judges the program if the steps were completed, and ends it.
pub async fn settle(state: &RunState, context: &Context, completed: bool) -> Result<(), String> {
    let Some(program) = context.program.get() else {
        if completed {
            check(state, context).await;
        }
        return Ok(());
    };
    let (mut stop, mut result) = (state.stop.clone(), Ok(()));
    if completed {
        result = tokio::select! {
            result = prove(state, context, program) => result,
            Ok(_) = stop.wait_for(|is_stopped| *is_stopped) => Err(Ended::Interrupted),
        };
    }
    program.final_findings().await.into_iter().for_each(|finding| program.note(finding));
    *state.program.lock() = Some(program.end().await);
    match result {
        Err(Ended::Broken(why)) => Err(why),
        Err(Ended::Interrupted) => Err("it was interrupted".to_owned()),
        _ => Ok(()),
    }
}

async fn prove(state: &RunState, context: &Context, program: &Program) -> Result<(), Ended> {
    // Only while the rival leads can a check see whether the program still acts as the leader.
    let checks_first = program.has_rival();
    if checks_first {
        check(state, context).await;
    }
    recovers(state, program).await?;
    let repeats = state.drill.each_member && state.options.cluster.is_none();
    // Twice the members, because a target may move between rounds.
    for round in (2..).take(if repeats { 2 * context.beginning.nodes } else { 0 }) {
        if program.spared().is_none() {
            break;
        }
        // The report fills the steps of the first round with these names.
        let first = context.aliases.lock().clone();
        let repeated = repeat_steps(state, context, program, round).await;
        let rolled_back = super::roll_back(state, repeated.is_ok()).await;
        *context.aliases.lock() = first;
        rolled_back.map_err(Ended::Broken)?;
        repeated?;
        recovers(state, program).await?;
    }
    let is_judged = |(index, step): (usize, &Step)| {
        step.action.conduct().is_some() && !state.left_out.lock().contains(&index)
    };
    let steps = || state.drill.steps.iter();
    let is_about_it = state.drill.is_of_suite() || steps().any(|it| it.action.conduct().is_some());
    if is_about_it && state.regained.lock().is_empty() && !steps().enumerate().any(is_judged) {
        *state.untested.lock() = Some(program::sentence(
            &program.unseen("no watch, no leased key and no regular calls"),
        ));
    } else if let Some(missed) = program.missed() {
        program.note_undecided(format!("the fault did not hit {missed}, so this proves nothing: run the drill again, with --load if the program was idle"));
    }
    if !checks_first {
        check(state, context).await;
    }
    Ok(())
}

async fn repeat_steps(
    state: &RunState,
    context: &Context,
    program: &Program,
    round: usize,
) -> Result<(), Ended> {
    program.start_load();
    for step in state
        .drill
        .steps
        .iter()
        .filter(|it| !matches!(it.action, Action::Program(ProgramAction::Need(_))))
    {
        context.clock.sleep(step.after.map(|it| it.0).unwrap_or_default()).await;
        let event = program::step(context, &state.drill, step).await;
        match &event {
            DrillEvent::Answered(StepOutcome { ok: false, .. }) if step.optional => {}
            DrillEvent::Answered(StepOutcome { ok: true, .. }) if step.says.is_none() => {}
            _ => record(
                state,
                &context.substitute(&format!("{} (round {round})", step.action)),
                step.says.as_deref().unwrap_or("done"),
                event,
            )?,
        }
    }
    Ok(())
}

/// Adds the row of something that applies to the program. The error ends the drill.
fn record(state: &RunState, what: &str, expected: &str, event: DrillEvent) -> Result<(), Ended> {
    let (StepOutcome { ok, said }, ended) = match event {
        DrillEvent::Answered(outcome) => (outcome, None),
        DrillEvent::Concluded(outcome, ended) if !outcome.ok => (outcome, Some(ended)),
        _ => return Ok(()),
    };
    state.rows.lock().push(Row::of(what, expected, if ok { Ok(said) } else { Err(said) }));
    ended.map_or(Ok(()), Err)
}

/// What any program must have again once the cluster is whole.
async fn recovers(state: &RunState, program: &Program) -> Result<(), Ended> {
    let began = Instant::now();
    let judge = |what: &str, expected: &str, result: Result<String, Objection>| {
        let event = match result {
            Ok(said) => DrillEvent::Answered(StepOutcome { ok: true, said }),
            Err(objection) => program::conclude(program, objection, began),
        };
        record(state, what, expected, event)
    };
    let limit = match program.release().await {
        Ok(limit) => limit,
        Err(objection) => return judge("rollback", "the program runs", Err(objection)),
    };
    let regained = |result: Result<String, Objection>| {
        result.inspect(|said| state.regained.lock().push(said.clone()))
    };
    judge(
        "program has-keys",
        "its leased keys are there",
        regained(program.has_keys(limit).await),
    )?;
    if state.drill.workload.promises_may_break.is_none() {
        judge(
            "program watches",
            "its watches work",
            regained(program.has_live_watches(limit).await),
        )?;
    }
    judge("program calls", "its calls work again", regained(program.has_habits(limit).await))?;
    judge("program rate", "its rate of calls is ordinary", program.has_usual_rate().await)
}

async fn check(state: &RunState, context: &Context) {
    let (Some(line), Some(shell)) = (&state.options.extras.check, &context.shell) else { return };
    let program = context.program.get();
    if let Some(program) = program {
        program.stop_load().await;
    }
    let (began, limit) = (Instant::now(), program.map_or(Duration::ZERO, |it| it.scaled(PATIENCE)));
    let mut checked = shell.run(line, &context.clock).await;
    while checked.is_err() && !context.clock.is_over(began, limit) {
        tokio::time::sleep(CHECK_EVERY).await;
        checked = shell.run(line, &context.clock).await;
    }
    if let (Err(said), Some(program)) = (&checked, program) {
        let when = if program.has_rival() { "while the rival led, " } else { "" };
        let what = format!("{when}the check failed with {said}");
        program.note(program.finding(Bug::CheckFails, what, |call| call.fault.is_some()));
    }
    state.rows.lock().push(Row::of(line, "it exits with 0", checked));
}
