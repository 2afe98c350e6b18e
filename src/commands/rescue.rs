//! `rolling-restart`, `upgrade` and `recover`: the plans that work on every member's process.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use operations::assessment::{Remedy, Repair};
use operations::plans::{Argument, PlanKind};

use super::plan::{self, PlanFlags};
use super::target::{Fallback, Found, Target};

pub const GOES_ON: &str =
    "the step that had begun will finish; the same command resumes from there";

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Rolling {
    /// Saved context, local cluster, or client URLs
    #[arg(value_name = "CLUSTER")]
    pub name: Option<String>,
    /// Begin at the first step, even if this plan was interrupted in the last 24 hours
    #[arg(long)]
    pub anew: bool,
    #[command(flatten)]
    pub flags: PlanFlags,
    #[command(flatten)]
    pub target: Target,
}

#[derive(Debug, Args)]
pub struct Upgrade {
    /// The new etcd: its path on the hosts, an image for static pods, or its version if you install
    /// it yourself
    #[arg(long, value_name = "PATH|IMAGE|VERSION")]
    pub to: String,
    #[command(flatten)]
    pub plan: Rolling,
}

#[derive(Debug, Args)]
#[command(mut_arg("at", |it| it.visible_alias("revision").alias("rev").requires("snapshot")))]
pub struct Recover {
    /// The first member of the new cluster [default: the one with the newest data]
    #[arg(long, value_name = "MEMBER")]
    pub from: Option<String>,
    /// Take the data from this snapshot file, data directory or backup store
    #[arg(long, value_name = "FILE")]
    pub snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub moment: super::open::Moment,
    #[command(flatten)]
    pub plan: Rolling,
}

impl Rolling {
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

    async fn run(
        &self,
        found: &Found,
        kind: PlanKind,
        argument: Option<Argument>,
    ) -> anyhow::Result<ExitCode> {
        let plan = plan::open(found, &kind, argument, self.anew).await?;
        plan::run(plan, found, self.flags, GOES_ON).await
    }
}

pub async fn rolling_restart(arguments: &Rolling) -> anyhow::Result<ExitCode> {
    arguments.run(&arguments.find().await?, PlanKind::RollingRestart, None).await
}

pub async fn upgrade(arguments: &Upgrade) -> anyhow::Result<ExitCode> {
    let (found, mut to) = (arguments.plan.find().await?, arguments.to.clone());
    if found.view.is_some() {
        to = std::path::absolute(&to)?.display().to_string();
    }
    arguments.plan.run(&found, PlanKind::Upgrade, Some(Argument::Program(to))).await
}

pub async fn recover(arguments: &Recover) -> anyhow::Result<ExitCode> {
    // It can lose data, so an ambiguous name is refused.
    let found =
        arguments.plan.find_in(&arguments.plan.target, arguments.plan.name.as_deref()).await?;

    let plain = arguments
        .snapshot
        .as_ref()
        .map(|it| super::snapshot::Plain::of(&arguments.moment.source(it)))
        .transpose()?;
    if let Some(origin) = plain.as_ref().and_then(|plain| plain.origin())
        && let Some(warning) = super::backup_to::origin_warning(origin, &found).await
    {
        crate::output::print_error(&format!("warning: --snapshot: {warning}"));
    }
    let (snapshot, member) = (plain.as_ref().map(|it| it.path.clone()), arguments.from.clone());
    let source =
        (snapshot.is_some() || member.is_some()).then_some(Argument::Source { snapshot, member });
    let (is_plain, flags) = (source.is_none(), arguments.plan.flags);
    let plan = plan::open(&found, &PlanKind::Recover, source, arguments.plan.anew).await?;
    if is_plain
        && plan.is_needless()
        && plan.cluster().sites.iter().any(hosts::Site::is_configured_elsewhere)
    {
        // With a quorum, changed addresses need only a change of the member list.
        let mut repairs = plan.diagnose().await.into_iter().map(|fault| fault.remedy);
        if repairs.any(|remedy| matches!(remedy, Remedy::Run(Repair::Readdress))) {
            drop(plan);
            return arguments.plan.run(&found, PlanKind::Readdress, None).await;
        }
    }
    plan::run(plan, &found, flags, GOES_ON).await
}
