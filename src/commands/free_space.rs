//! `free-space`: compacts, defragments every member, and clears the alarm. It is the plan of the
//! terminal UI.

use super::plan::{self, PlanFlags};
use std::process::ExitCode;

use clap::Args;

use operations::plans::{Argument, PlanError, PlanKind};
use playground::PlaygroundError;

use super::target::Target;

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
pub struct FreeSpace {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    pub name: Option<String>,
    /// History to keep: a number of revisions, or `from REVISION` [default: the last tenth, at most 1000
    /// revisions; none if 80 % of the quota is used]
    #[arg(long, value_name = "REVISIONS")]
    pub keep: Option<String>,
    #[command(flatten)]
    pub flags: PlanFlags,
    #[command(flatten)]
    pub target: Target,
}

pub async fn run(arguments: &FreeSpace) -> anyhow::Result<ExitCode> {
    let found = arguments.target.find(arguments.name.as_deref()).await?;
    found.permits(arguments.flags.permission)?;
    let usage = |why: &dyn std::fmt::Display| {
        anyhow::Error::from(PlaygroundError::Usage(format!("--keep: {why}")))
    };
    let keep = arguments.keep.as_deref().map(str::parse).transpose().map_err(|why| usage(&why))?;
    let plan = plan::open(&found, &PlanKind::FreeSpace, keep.map(Argument::Keep), false).await;
    let plan = plan.map_err(|error| match error.downcast_ref() {
        Some(PlanError::Invalid(why)) => usage(why),
        _ => error,
    })?;
    plan::run(plan, &found, arguments.flags, "the members finish the step that had begun").await
}
