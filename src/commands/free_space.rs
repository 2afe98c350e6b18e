//! `free-space`: compacts, defragments every member, and clears the alarm. It is the plan of the
//! terminal UI.

use std::process::ExitCode;

use clap::Args;
use operations::plan_run::{PlanRun, StepReport, StepState};
use operations::plans::PlanKind;
use playground::PlaygroundError;

use super::interrupt::or_interrupted;
use super::target::{Permission, Target};
use crate::output::{self, Meter};

#[derive(Debug, Args)]
#[command(
    after_help = "Exit codes: 0 done, 1 a step has failed, 2 wrong usage, 3 done with a step left out."
)]
pub struct FreeSpace {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    pub name: Option<String>,
    /// History to keep: a number of revisions, or `from REVISION` [default: a tenth of it up to 1000
    /// revisions; none from 80 % of the quota on]
    #[arg(long, value_name = "REVISIONS")]
    pub keep: Option<String>,
    /// Also defragment a member that the quorum needs; writes wait for it
    #[arg(long)]
    pub force: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub permission: Permission,
    #[command(flatten)]
    pub target: Target,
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

pub async fn run(arguments: &FreeSpace) -> anyhow::Result<ExitCode> {
    let found = arguments.target.find(arguments.name.as_deref()).await?;
    found.permits(arguments.permission)?;
    let mut observer = found.observer();
    observer.survey().await;
    if let Some(failure) = observer.cluster.unreachable() {
        anyhow::bail!("cannot reach {}: {failure}", found.title);
    }
    let context = found.edits(observer.pool.clone())?;
    let plan =
        PlanRun::new(observer, context, &PlanKind::FreeSpace, arguments.keep.as_deref()).await;
    let mut plan = plan.map_err(|why| PlaygroundError::Usage(format!("--keep: {why}")))?;
    let dry_run = arguments.permission.dry_run;
    if !dry_run {
        let continues = || "the members finish the step that had begun".to_owned();
        or_interrupted(carry_out(&mut plan, arguments), continues).await?;
    }
    let steps = plan.steps();
    if arguments.json {
        output::print_json(
            &serde_json::json!({ "cluster": found.title, "dry_run": dry_run, "steps": steps }),
        )?;
    } else {
        let mut lines = plan.facts();
        for step in steps.iter().filter(|_| dry_run) {
            lines.push(line(step));
            lines.extend(step.commands.iter().map(|command| format!("    {command}")));
        }
        output::print_lines(&lines)?;
    }
    let has = |state| steps.iter().any(|step| step.state == state);
    Ok(ExitCode::from(match (has(StepState::Failed), has(StepState::LeftOut)) {
        (true, _) => 1,
        (false, true) => 3,
        (false, false) => 0,
    }))
}

async fn carry_out(plan: &mut PlanRun, arguments: &FreeSpace) -> anyhow::Result<()> {
    loop {
        let mut meter = Meter::default();
        let ran = plan.run_step(arguments.force, |text| meter.print(text)).await;
        drop(meter);
        match ran {
            None => return Ok(()),
            Some(_) if arguments.json => {}
            Some(index) => output::print_lines(&[line(&plan.steps()[index])])?,
        }
    }
}
