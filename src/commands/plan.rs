//! Runs a plan on the command line: prints each step when it has ended, and asks before writes stop.

use std::process::ExitCode;

use clap::Args;
use operations::plan_run::{PlanRun, StepReport, StepState};
use operations::plans::PlanKind;

use super::interrupt::or_interrupted;
use super::target::{Found, POLL_EVERY, Permission};
use crate::output::{self, Meter};
use crate::{local_control, state_dir};

pub const EXIT_CODES: &str =
    "Exit codes: 0 done, 1 a step has failed, 2 wrong usage, 3 done with a step left out.";

#[derive(Clone, Copy, Debug, Args)]
pub struct PlanFlags {
    /// Go on without a question where writes would stop; `free-space` also passes a silent member
    #[arg(long)]
    pub force: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub permission: Permission,
}

fn line(step: &StepReport) -> String {
    let mark = match step.state {
        StepState::Planned => '·',
        StepState::Done => '✓',
        StepState::LeftOut => '–',
        StepState::Failed => '✗',
    };
    format!("{mark} {}: {}", step.title, step.text)
}

fn with_commands(step: &StepReport) -> Vec<String> {
    [line(step)].into_iter().chain(step.commands.iter().map(|it| format!("    {it}"))).collect()
}

/// Whether the user accepts an outage, by typing the name of the cluster.
pub fn accepts(title: &str, outage: &str) -> bool {
    let name = tui::typed_name(title);
    output::ask(&format!(
        "{}.\nType {name} to go on: ",
        text::capitalized(outage.trim_end_matches('.'))
    )) == Some(name)
}

/// Opens a plan that works on the members' hosts, as far as they are reached.
pub async fn open(
    found: &Found,
    kind: &PlanKind,
    setting: Option<&str>,
    is_anew: bool,
) -> anyhow::Result<PlanRun> {
    if let Some(remote) = found.supervisor(POLL_EVERY).await {
        return Ok(remote.plan(kind, setting, is_anew).await?);
    }
    let mut observer = found.observer();
    let mut context = found.edits(observer.pool.clone())?;
    if found.view.is_some() {
        let control = local_control::start(&state_dir::open()?, &found.title).await?;
        observer.control_by(control.clone(), &found.title);
        context.means.control = Some(control);
    }
    Ok(PlanRun::open(observer, context, kind, setting, is_anew).await?)
}

/// Runs the steps that are left, or shows them. `interrupted` says what Ctrl-C leaves behind.
pub async fn run(
    mut plan: PlanRun,
    title: &str,
    flags: PlanFlags,
    interrupted: &str,
) -> anyhow::Result<ExitCode> {
    let dry_run = flags.permission.dry_run;
    let mut said = Vec::new();
    if !dry_run {
        or_interrupted(carry_out(&mut plan, title, flags, &mut said), || interrupted.to_owned())
            .await?;
    }
    let steps = plan.steps();
    let has = |state| steps.iter().any(|step| step.state == state);
    if flags.json {
        output::print_json(
            &serde_json::json!({ "cluster": title, "dry_run": dry_run, "steps": steps }),
        )?;
    } else {
        let mut facts = if dry_run { plan.facts() } else { plan.result() };
        facts.retain(|fact| !said.contains(fact));
        output::print_lines(&facts)?;
        let planned = steps.iter().filter(|_| dry_run);
        output::print_lines(&planned.flat_map(with_commands).collect::<Vec<_>>())?;
    }
    Ok(ExitCode::from(match (has(StepState::Failed), has(StepState::LeftOut)) {
        (true, _) => 1,
        (false, true) => 3,
        (false, false) => 0,
    }))
}

/// `said` gets the facts that are printed before a step that stops writes.
async fn carry_out(
    plan: &mut PlanRun,
    title: &str,
    flags: PlanFlags,
    said: &mut Vec<String>,
) -> anyhow::Result<()> {
    let print = |lines: &[String]| if flags.json { Ok(()) } else { output::print_lines(lines) };
    if let Some(next @ 1..) = plan.next() {
        print(&[format!("going on with step {} of the plan that was interrupted", next + 1)])?;
    }
    while let Some(next) = plan.next() {
        if plan.outage().is_some() && said.is_empty() {
            *said = plan.facts();
            print(&said.iter().map(|fact| format!("  {fact}")).collect::<Vec<_>>())?;
        }
        let is_forced = flags.force || plan.outage().is_some_and(|outage| accepts(title, &outage));
        let step = &plan.steps()[next];
        let mut commands = step.needs_user.then(|| with_commands(step));
        let mut meter = Meter::default();
        let progress = |text: &str, is_users_turn: bool| {
            if let Some(lines) = commands.take_if(|_| is_users_turn) {
                meter = Meter::default();
                lines.iter().for_each(|line| output::print_error(line));
            }
            meter.print(text);
        };
        plan.run_step(is_forced, progress).await;
        drop(meter);
        print(&[line(&plan.steps()[next])])?;
    }
    Ok(())
}
