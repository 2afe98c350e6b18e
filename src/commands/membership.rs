//! `replace`, and what it shares with `grow` and `shrink`.
//!
//! A change takes a while, so the events of a local cluster are printed to standard error meanwhile.

use operations::plans::{NodePlan, PlanKind};
use operations::request::{PlanRequest, Successor};
use playground::PlaygroundError;
use protocol::selector::Eligible;
use std::process::ExitCode;

use clap::Args;
use playground::Home;
use protocol::selector::Selector;
use protocol::{ClusterView, Request};

use super::interrupt::or_interrupted;
use super::node_action::Members;
use super::plan::{self, PlanFlags};
use super::request::{self, GOES_ON};
use super::supervisor;
use super::target::usage;
use crate::output;

pub const NO_HOSTS: &str =
    "a local cluster has no hosts: leave out --on, or name a remote cluster with --cluster";

#[derive(Debug, Args)]
pub struct Replace {
    #[command(flatten)]
    successor: Successor,
    #[command(flatten)]
    members: Members,
}

pub async fn replace(
    home: &Home,
    Replace { successor, members }: Replace,
) -> anyhow::Result<ExitCode> {
    if !successor.on.is_empty() && members.target.local_name(None)?.is_some() {
        return Err(usage(NO_HOSTS.to_owned()));
    }
    let local = match members.json && members.permission.dry_run {
        // The plan is the only document.
        true => members.target.local_name(None)?,
        false => members.local(home, "replace", Eligible::Any).await?,
    };
    match local {
        Some(cluster) if members.permission.dry_run => rehearse_locally(&members, cluster).await,
        Some(cluster) => {
            change(
                home,
                cluster,
                Request::Replace { selector: members.selector.clone() },
                members.json,
            )
            .await
        }
        None => replace_remotely(&members, successor).await,
    }
}

/// Shows the plan that the supervisor would run for each node, with its checks.
async fn rehearse_locally(members: &Members, cluster: &str) -> anyhow::Result<ExitCode> {
    let found = members.target.local(cluster).await?;
    let names = members
        .selector
        .parse::<Selector>()?
        .resolve(&found.view.clone().unwrap_or_default(), Eligible::Any);
    let flags = PlanFlags { force: false, json: members.json, permission: members.permission };
    for name in names.map_err(PlaygroundError::from)? {
        let plan =
            plan::open(&found, &PlanKind::Nodes(NodePlan::Replace(name)), None, false).await?;
        let status = plan::run(plan, &found, flags, GOES_ON).await?;
        if status != ExitCode::SUCCESS {
            return Ok(status);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Without new hosts, the user starts a member whose own host is not reached.
async fn replace_remotely(members: &Members, successor: Successor) -> anyhow::Result<ExitCode> {
    let found = members.target.find(None).await?;
    found.permits(members.permission)?;
    let flags =
        PlanFlags { force: members.force, json: members.json, permission: members.permission };
    request::run(
        &found,
        &PlanRequest::Replace { member: Some(members.selector.clone()), successor },
        flags,
    )
    .await
}

/// Performs a membership change and prints its progress.
pub async fn change(
    home: &Home,
    cluster: &str,
    request: Request,
    as_json: bool,
) -> anyhow::Result<ExitCode> {
    let client = supervisor(home, cluster).await?;
    let before = client.view().await?;
    let mut events = client.subscribe(before.event_seq).await?;
    let done = or_interrupted(client.perform(request.clone()), || continues(&before, &request));
    tokio::pin!(done);
    // The latest event is held back: it may be the outcome, which is printed below.
    let mut latest = None;
    let outcome = loop {
        tokio::select! {
            // Events first, so that the outcome is printed last.
            biased;
            Some(event) = events.recv() => {
                if let Some(earlier) = latest.replace(event) {
                    output::print_error(&line(&earlier));
                }
            }
            outcome = &mut done => break outcome,
        }
    };
    // The supervisor reports the outcome as its last event about the whole cluster.
    if let Some(event) = latest.filter(|event| event.node.is_some()) {
        output::print_error(&line(&event));
    }
    super::print_result(home, cluster, &outcome?, as_json).await
}

/// The message after Ctrl-C: the change continues, and how to undo it.
fn continues(before: &ClusterView, request: &Request) -> String {
    let cluster = &before.cluster;
    let nodes = before.nodes.len().to_string();
    let undo = match request {
        Request::Grow { .. } => Some(advice::shrink_to(&nodes, cluster)),
        Request::Shrink { .. } => Some(advice::grow_to(&nodes, cluster)),
        _ => None,
    };
    let undo = undo.map(|undo| format!(", {undo} undoes it when it is done"));
    format!(
        "the cluster continues the change; {} shows its state{}, {} stops the cluster",
        advice::ps(cluster),
        undo.unwrap_or_default(),
        advice::down(cluster)
    )
}

fn line(event: &protocol::ClusterEvent) -> String {
    match &event.node {
        Some(node) => format!("  {node} {}", event.text),
        None => format!("  {}", event.text),
    }
}
