//! `rolling-restart`, `upgrade` and `recover`: the plans that work on every member's process.

use std::process::ExitCode;

use clap::Args;
use operations::request::{Beginning, NewVersion, PlanRequest, Recovery};

use super::plan::{self, PlanFlags};
use super::request;
use super::target::{Fallback, Found, Target};

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
struct Subject {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    pub name: Option<String>,
    #[command(flatten)]
    pub flags: PlanFlags,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct Rolling {
    #[command(flatten)]
    beginning: Beginning,
    #[command(flatten)]
    subject: Subject,
}

#[derive(Debug, Args)]
#[command(mut_arg("to", |flag| flag.required(true)))]
pub struct Upgrade {
    #[command(flatten)]
    version: NewVersion,
    #[command(flatten)]
    subject: Subject,
}

#[derive(Debug, Args)]
#[command(mut_arg("at", request::checking_time))]
pub struct Recover {
    #[command(flatten)]
    recovery: Recovery,
    #[command(flatten)]
    subject: Subject,
}

impl Subject {
    /// A name that is also a context means the local cluster.
    async fn find(&self) -> anyhow::Result<Found> {
        self.find_in(&self.target.with_cluster(self.name.as_deref())?, None).await
    }

    async fn find_in(&self, target: &Target, name: Option<&str>) -> anyhow::Result<Found> {
        let found = match target.local_name(name)? {
            Some(name) => {
                super::env::warn_of_other_cluster(&crate::state_dir::open()?, name);
                target.local(name).await?
            }
            None => target.find(name).await?,
        };
        found.permits(self.flags.permission)?;
        Ok(found)
    }
}

pub async fn rolling_restart(Rolling { beginning, subject }: &Rolling) -> anyhow::Result<ExitCode> {
    request::run(&subject.find().await?, &PlanRequest::RollingRestart(*beginning), subject.flags)
        .await
}

pub async fn upgrade(Upgrade { version, subject }: &Upgrade) -> anyhow::Result<ExitCode> {
    let found = subject.find().await?;
    let mut version = version.clone();
    if found.view.is_some()
        && let Some(program) = &mut version.to
    {
        *program = std::path::absolute(&program)?.display().to_string();
    }
    request::run(&found, &PlanRequest::Upgrade(version), subject.flags).await
}

pub async fn recover(Recover { recovery, subject }: &Recover) -> anyhow::Result<ExitCode> {
    // It can lose data, so an ambiguous name is refused.
    let found = subject.find_in(&subject.target, subject.name.as_deref()).await?;
    request::run(&found, &PlanRequest::Recover(recovery.clone()), subject.flags).await
}
