//! `free-space`: compacts, defragments every member, and clears the alarm. It is the plan of the
//! terminal UI.

use super::plan::{self, PlanFlags};
use std::process::ExitCode;

use clap::Args;

use operations::plans::PlanError;
use operations::request::{History, PlanRequest};

use super::target::{Target, usage};

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
pub struct FreeSpace {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    pub name: Option<String>,
    #[command(flatten)]
    pub history: History,
    #[command(flatten)]
    pub flags: PlanFlags,
    #[command(flatten)]
    pub target: Target,
}

pub async fn run(arguments: &FreeSpace) -> anyhow::Result<ExitCode> {
    let found = arguments.target.find(arguments.name.as_deref()).await?;
    found.permits(arguments.flags.permission)?;
    let request =
        PlanRequest::FreeSpace { history: arguments.history.clone(), force: arguments.flags.force };
    super::request::run(&found, &request, arguments.flags).await.map_err(|error| {
        match error.downcast_ref() {
            Some(PlanError::Invalid(why)) => usage(format!("--keep: {why}")),
            _ => error,
        }
    })
}
