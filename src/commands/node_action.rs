//! `kill`, `stop`, `start`, `restart`, `pause`, `resume`, `wipe`: one action on the selected nodes of
//! a local cluster, or on the members of a remote one.

use clap::Args;
use operations::assessment;
use operations::cluster::quorum;
use playground::PlaygroundError;
use protocol::selector::Eligible;
use std::process::ExitCode;

use clap::Subcommand;
use playground::Home;
use protocol::Request;
use protocol::selector::Selector;

use super::target::{Fallback, POLL_EVERY, Permission, Target};
use super::{next_step, perform, plan, supervisor};
use crate::output;

#[derive(Debug, Args)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Members {
    /// Nodes: n2 (or n1,n3), leader, follower, follower:2, followers, minority, majority, all
    pub selector: String,
    /// On a remote cluster, accept an outage without a prompt; no check is skipped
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

impl Members {
    /// The local cluster, if that is meant. With `--dry-run` this prints its nodes that would be used.
    pub async fn local(
        &self,
        home: &Home,
        verb: &str,
        eligible: Eligible,
    ) -> anyhow::Result<Option<&str>> {
        let Some(cluster) = self.target.local_name(None)? else { return Ok(None) };
        // A malformed selector is wrong usage, whether or not the cluster runs.
        let selector = self.selector.parse::<Selector>()?;
        if self.permission.dry_run {
            let view = supervisor(home, cluster).await?.view().await?;
            let names = selector.resolve(&view, eligible).map_err(PlaygroundError::from)?;
            let line = format!("· {verb} {}", names.join(", "));
            super::print_result(home, cluster, &[line], self.json).await?;
        }
        Ok(Some(cluster))
    }
}

#[derive(Debug, Subcommand)]
pub enum NodeAction {
    /// Kill nodes with SIGKILL, like a crash
    Kill(Members),
    /// Stop nodes with SIGTERM
    Stop(Members),
    /// Start stopped nodes
    Start(Members),
    /// Restart nodes one after the other
    Restart(Members),
    /// Freeze nodes with SIGSTOP
    Pause(Members),
    /// Resume paused nodes
    Resume(Members),
    /// Move the data of stopped nodes aside
    Wipe(Members),
}

impl NodeAction {
    fn parts(self) -> (protocol::NodeAction, Members) {
        match self {
            Self::Kill(nodes) => (protocol::NodeAction::Kill, nodes),
            Self::Stop(nodes) => (protocol::NodeAction::Stop, nodes),
            Self::Start(nodes) => (protocol::NodeAction::Start, nodes),
            Self::Restart(nodes) => (protocol::NodeAction::Restart, nodes),
            Self::Pause(nodes) => (protocol::NodeAction::Pause, nodes),
            Self::Resume(nodes) => (protocol::NodeAction::Resume, nodes),
            Self::Wipe(nodes) => (protocol::NodeAction::Wipe, nodes),
        }
    }
}

pub async fn run(home: &Home, action: NodeAction) -> anyhow::Result<ExitCode> {
    let (action, members) = action.parts();
    match members.local(home, action.as_str(), Eligible::for_action(action)).await? {
        Some(_) if members.permission.dry_run => Ok(ExitCode::SUCCESS),
        Some(cluster) => {
            perform(
                home,
                cluster,
                Request::Act { action, selector: members.selector.clone() },
                members.json,
            )
            .await
        }
        None => remotely(action, &members).await,
    }
}

async fn remotely(action: protocol::NodeAction, members: &Members) -> anyhow::Result<ExitCode> {
    let found = members.target.find(None).await?;
    found.permits(members.permission)?;
    let remote = found.controlled(POLL_EVERY).await?;
    let nodes = remote.select(action, &members.selector).map_err(PlaygroundError::from)?;
    let cluster = remote.cluster();
    let targets: Vec<_> =
        nodes.iter().map(|node| cluster.target(node.member_id.unwrap_or(0))).collect();
    let effect = quorum::of_several(cluster.voters(), &targets, action);
    let flags = plan::PlanFlags {
        force: members.force,
        json: members.json,
        permission: members.permission,
    };
    if members.permission.dry_run {
        return plan::run(remote.action(action, &nodes).await?, &found, flags, "").await;
    }
    if !matches!(action, protocol::NodeAction::Start | protocol::NodeAction::Resume)
        && cluster.split().is_none()
    {
        output::print_error(&effect.sentence);
    }
    let done = remote.act(action, &nodes, &mut plan::Terminal::new(&found.title, flags)).await;
    let messages = match done.map_err(PlaygroundError::from) {
        Ok(messages) => messages,
        Err(error) if members.json || !remote.cluster().is_suspect() => {
            return Err(error.into());
        }
        Err(error) => {
            let status = crate::report(&error.into());
            let faults = assessment::quick_look(&remote.context, &remote.cluster()).await.faults;
            for line in next_step::lines(&next_step::all(&faults, &found.naming)) {
                output::print_error(&line);
            }
            return Ok(status);
        }
    };
    match members.json {
        true => output::print_json(&super::ps::result(&remote.view(), &messages))?,
        false => output::print_lines(&messages)?,
    }
    Ok(ExitCode::SUCCESS)
}
