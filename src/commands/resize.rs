//! `grow` and `shrink`: a local cluster gets a number of nodes, and a remote one hosts or names.

use std::process::ExitCode;

use clap::Args;
use operations::plans::{NodePlan, PlanKind};
use operations::request::{Growth, PlanRequest, Removal};
use playground::spec::ClusterSpec;
use playground::{Home, PlaygroundError};
use protocol::Request;
use protocol::selector::{Eligible, Selector};

use super::membership::{NO_HOSTS, change};
use super::plan::{self, PlanFlags};
use super::request::{self, GOES_ON};
use super::target::{Fallback, Found, Target, usage};

#[derive(Debug, Args)]
#[command(after_help = plan::EXIT_CODES)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
struct Resize {
    /// The same as --cluster
    name: Option<String>,
    /// Number of nodes of a local cluster after the change [default: the next odd number in that direction]
    #[arg(short, long, value_name = "N", allow_negative_numbers = true)]
    nodes: Option<usize>,
    #[command(flatten)]
    flags: PlanFlags,
    #[command(flatten)]
    target: Target,
}

#[derive(Debug, Args)]
#[command(mut_arg("nodes", |flag| flag.conflicts_with_all(["on", "promote"])))]
pub struct Grow {
    #[command(flatten)]
    growth: Growth,
    #[command(flatten)]
    resize: Resize,
}

#[derive(Debug, Args)]
#[command(mut_arg("nodes", |flag| flag.conflicts_with("remove")))]
pub struct Shrink {
    #[command(flatten)]
    removal: Removal,
    #[command(flatten)]
    resize: Resize,
}

impl Resize {
    /// Has the supervisor of a local cluster choose the nodes. `needed` is the flag that a remote one needs.
    async fn by_number(
        &self,
        home: &Home,
        request: Request,
        needed: &str,
    ) -> anyhow::Result<ExitCode> {
        self.nodes.map(ClusterSpec::check_count).transpose()?;
        match self.target.with_cluster(self.name.as_deref())?.local_name(None)? {
            None => Err(usage(format!("a remote cluster needs {needed}"))),
            Some(_) if self.flags.permission.dry_run => {
                Err(usage(format!("--dry-run needs {needed}")))
            }
            Some(cluster) => change(home, cluster, request, self.flags.json).await,
        }
    }

    async fn find(&self) -> anyhow::Result<Found> {
        let found =
            self.target.open(self.target.resolve(self.name.as_deref(), Fallback::Local)?).await?;
        found.permits(self.flags.permission)?;
        Ok(found)
    }

    async fn run(&self, found: &Found, kind: PlanKind) -> anyhow::Result<ExitCode> {
        plan::run(plan::open(found, &kind, None, false).await?, found, self.flags, GOES_ON).await
    }
}

pub async fn grow(home: &Home, Grow { growth, resize }: Grow) -> anyhow::Result<ExitCode> {
    if growth == Growth::default() {
        return resize.by_number(home, Request::Grow { nodes: resize.nodes }, "--on HOST").await;
    }
    if !growth.on.is_empty() && resize.target.local_name(resize.name.as_deref())?.is_some() {
        return Err(usage(NO_HOSTS.to_owned()));
    }
    request::run(&resize.find().await?, &PlanRequest::Grow(growth), resize.flags).await
}

pub async fn shrink(home: &Home, Shrink { removal, resize }: Shrink) -> anyhow::Result<ExitCode> {
    let Some(selector) = removal.remove else {
        return resize
            .by_number(home, Request::Shrink { nodes: resize.nodes }, "--remove MEMBER")
            .await;
    };
    let found = resize.find().await?;
    // A member that was added with etcdctl has an id, and no node.
    if let Some(view) = found.view.as_ref().filter(|_| u64::from_str_radix(&selector, 16).is_err())
    {
        let names = selector
            .parse::<Selector>()?
            .resolve(view, Eligible::Any)
            .map_err(PlaygroundError::from)?;
        return resize.run(&found, PlanKind::Nodes(NodePlan::Remove(names))).await;
    }
    request::run(&found, &PlanRequest::remove(selector), resize.flags).await
}
