//! `renew`: signs the members' certificates again.

use std::process::ExitCode;

use anyhow::Context as _;
use clap::Args;
use client::certificates::CaKeyError;
use operations::request::{PlanRequest, Renewal};
use operations::session::CaFiles;

use super::plan::{self, PlanFlags};
use super::target::{Fallback, Target};
use crate::output;

const ATTEMPTS: usize = 3;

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

/// Asks for the passphrase of each encrypted key. Without a terminal, the plan says what to do.
pub async fn decrypt_keys(files: &mut CaFiles) -> anyhow::Result<()> {
    let mut attempt = 1;
    while let Some(path) = files.encrypted_key() {
        let question = format!("Enter the passphrase of {}: ", path.display());
        let Ok(answer) = tui::ask_password(&output::visible(&question)) else { break };
        match files.decrypt(&answer.context("no passphrase was entered")?).await {
            Ok(()) => attempt = 1,
            Err(error @ CaKeyError::NotDecrypted(_)) if attempt < ATTEMPTS => {
                output::print_error(&error.to_string());
                attempt += 1;
            }
            Err(error) => return Err(error.into()),
        }
    }
    Ok(())
}
