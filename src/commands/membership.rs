//! `replace`, `grow`, `shrink`: membership changes of a cluster.
//!
//! They take a while, so the events of the cluster are printed to standard error meanwhile.

use operations::cluster::member_row::MemberRow;
use operations::cluster::saved_plan::{Choices, Replacement};
use operations::plans::{NodePlan, PlanKind};
use playground::PlaygroundError;
use protocol::selector::Eligible;
use protocol::{NodeState, NodeView, Role};
use std::process::ExitCode;

use clap::Args;
use playground::Home;
use playground::spec::ClusterSpec;
use protocol::selector::Selector;
use protocol::{ClusterView, Request};

use super::arguments::ClusterName;
use super::interrupt::or_interrupted;
use super::node_action::Members;
use super::plan::{self, PlanFlags};
use super::rescue::GOES_ON;
use super::supervisor;
use super::target::POLL_EVERY;
use crate::output;

#[derive(Debug, Args)]
pub struct Resize {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Number of nodes after the change [default: the next odd number]
    #[arg(short, long, value_name = "N", allow_negative_numbers = true)]
    pub nodes: Option<usize>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn replace(home: &Home, members: Members) -> anyhow::Result<ExitCode> {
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
        None => replace_remotely(&members).await,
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
        let status = plan::run(plan, cluster, flags, GOES_ON).await?;
        if status != ExitCode::SUCCESS {
            return Ok(status);
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs the plan for each member. Where its host is not reached, the user starts the new one.
async fn replace_remotely(members: &Members) -> anyhow::Result<ExitCode> {
    let found = members.target.find(None).await?;
    found.permits(members.permission)?;
    let mut observer = found.observer();
    let remote = found.supervisor(POLL_EVERY).await;
    match &remote {
        // It may be one that a recovery has left out.
        Some(remote) => {
            remote.search_members().await;
            remote
                .await_members(&members.selector.split(',').map(str::to_owned).collect::<Vec<_>>())
                .await
        }
        None => observer.survey().await,
    }
    let cluster =
        remote.as_ref().map_or_else(|| observer.cluster.clone(), |remote| remote.cluster());
    if let Some(failure) = cluster.unreachable() {
        anyhow::bail!("cannot reach {}: {failure}", found.title);
    }
    let of_row = |row: MemberRow| {
        let node = NodeView::new(&row.name, NodeState::Running, row.role);
        NodeView { member_id: row.id, host: Some(Default::default()), ..node }
    };
    let mut view = ClusterView {
        cluster: found.title.clone(),
        nodes: cluster.rows().into_iter().map(of_row).collect(),
        ..Default::default()
    };
    // An interrupted replacement may have removed the member that it is about.
    for saved in found.edits(observer.pool.clone())?.saved_plans() {
        if let Choices::Replace(Replacement { name, old, .. }) = saved.choices
            && view.node(&name).is_none()
        {
            let node = NodeView::new(&name, NodeState::Removed, Role::Unknown);
            view.nodes.push(NodeView {
                member_id: Some(old.id),
                host: Some(Default::default()),
                ..node
            });
        }
    }
    let names = Selector::parse_for(&members.selector, &view.nodes)?.resolve(&view, Eligible::Any);
    let flags =
        PlanFlags { force: members.force, json: members.json, permission: members.permission };
    for name in names.map_err(PlaygroundError::from)? {
        let id = view.node(&name).and_then(|node| node.member_id).unwrap_or(0);
        let kind = PlanKind::Replace(id);
        let plan = match &remote {
            Some(remote) => remote.plan(&kind, None, false).await?,
            None => plan::open(&found, &kind, None, false).await?,
        };
        let status = plan::run(plan, &found.title, flags, GOES_ON).await?;
        if status != ExitCode::SUCCESS {
            return Ok(status);
        }
    }
    Ok(ExitCode::SUCCESS)
}

pub async fn grow(home: &Home, arguments: Resize) -> anyhow::Result<ExitCode> {
    let Resize { cluster, nodes, json } = arguments;
    nodes.map(ClusterSpec::check_count).transpose()?;
    change(home, cluster.name(), Request::Grow { nodes }, json).await
}

pub async fn shrink(home: &Home, arguments: Resize) -> anyhow::Result<ExitCode> {
    let Resize { cluster, nodes, json } = arguments;
    nodes.map(ClusterSpec::check_count).transpose()?;
    change(home, cluster.name(), Request::Shrink { nodes }, json).await
}

/// Performs a membership change and prints its progress.
async fn change(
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
