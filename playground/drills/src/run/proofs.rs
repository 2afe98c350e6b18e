//! What every drill proves about the user's program after the rollback, and the user's check.
//!
//! Invariant: no drill file has to ask for these proofs, and none can leave them out.

use std::time::{Duration, Instant};

use super::context::Context;
use super::{RunState, program};
use crate::format::action::Action;
use crate::format::program::ProgramAction;
use crate::program::judge::Case;
use crate::program::judge::record::{Event, Question};
use crate::program::{Objection, PATIENCE, Program};
use crate::report::Row;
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
    for question in [Question::StillRuns, Question::NoStorm] {
        // Only a finding matters now, and the report has it.
        let _ = program.ask(question).await;
    }
    *state.program.lock() = Some(program.end().await);
    match result {
        Err(Ended::Broken(why)) => Err(why),
        Err(Ended::Interrupted) => Err("it was interrupted".to_owned()),
        _ => Ok(()),
    }
}

async fn prove(state: &RunState, context: &Context, program: &Program) -> Result<(), Ended> {
    // Only while the rival leads can a check see whether the program still acts as the leader.
    let checks_first = program.case(Case::has_rival);
    if checks_first {
        check(state, context).await;
    }
    recovers(state, program).await?;
    let repeats = state.drill.each_member && state.options.cluster.is_none();
    // Twice the members, because a target may move between rounds.
    for round in (2..).take(if repeats { 2 * context.beginning.nodes } else { 0 }) {
        if program.case(Case::spared).is_none() {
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
    if let Err(objection) = program.ask(Question::WasTested).await {
        *state.untested.lock() = Some(objection.to_string());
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
    program.record(Event::StepBegan);
    let judge = |what: &str, expected: &str, result: Result<String, Objection>| {
        let event = match result {
            Ok(said) => DrillEvent::Answered(StepOutcome { ok: true, said }),
            Err(objection) => program::conclude(program, objection),
        };
        record(state, what, expected, event)
    };
    if let Err(objection) = program.ask(Question::Release).await {
        return judge("rollback", "the program runs", Err(objection));
    }
    let regained = |result: Result<String, Objection>| {
        result.inspect(|said| state.regained.lock().push(said.clone()))
    };
    judge(
        "program has-keys",
        "its leased keys are there",
        regained(program.ask(Question::KeysAreBack).await),
    )?;
    if state.drill.workload.promises_may_break.is_none() {
        judge(
            "program watches",
            "its watches work",
            regained(program.ask(Question::WatchesAreBack).await),
        )?;
    }
    judge(
        "program calls",
        "its calls work again",
        regained(program.ask(Question::CallsAreBack).await),
    )?;
    judge("program rate", "its rate of calls is ordinary", program.ask(Question::RateIsUsual).await)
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
    if let Some(program) = program {
        let (Ok(said) | Err(said)) = checked.clone();
        program.record(Event::Checked { passed: checked.is_ok(), said });
    }
    state.rows.lock().push(Row::of(line, "it exits with 0", checked));
}
