//! `renew`: signs the members' certificates again.

use std::process::ExitCode;

use clap::Args;
use operations::request::{PlanRequest, Renewal};

use super::plan::{self, PlanFlags};
use super::target::{Fallback, Target};

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Renew {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    name: Option<String>,
    #[command(flatten)]
    renewal: Renewal,
    #[command(flatten)]
    flags: PlanFlags,
    #[command(flatten)]
    target: Target,
}

pub async fn run(Renew { name, renewal, flags, target }: Renew) -> anyhow::Result<ExitCode> {
    let found = target.open(target.resolve(name.as_deref(), Fallback::Local)?).await?;
    found.permits(flags.permission)?;
    super::request::run(&found, &PlanRequest::Renew(renewal), flags).await
}
