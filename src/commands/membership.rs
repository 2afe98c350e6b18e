//! `replace`, and what it shares with `grow` and `shrink`.
//!
//! A change takes a while, so the events of a local cluster are printed to standard error meanwhile.

use operations::cluster::member_row::MemberRow;
use operations::cluster::saved_plan::{Choices, Replacement};
use operations::plans::{NodePlan, PlanKind};
use operations::remote::Remote;
use playground::PlaygroundError;
use protocol::selector::Eligible;
use protocol::{NodeState, NodeView, Role};
use std::process::ExitCode;
use std::sync::Arc;

use clap::Args;
use playground::Home;
use protocol::selector::Selector;
use protocol::{ClusterView, Request};

use super::interrupt::or_interrupted;
use super::node_action::Members;
use super::plan::{self, PlanFlags};
use super::rescue::GOES_ON;
use super::supervisor;
use super::target::{Found, POLL_EVERY, usage};
use crate::output;

pub const NO_HOSTS: &str =
    "a local cluster has no hosts: leave out --on, or name a remote cluster with --cluster";

#[derive(Debug, Args)]
pub struct Replace {
    /// Put the new member on this host, where etcd is installed and configured
    #[arg(long, value_name = "[USER@]HOST", value_delimiter = ',')]
    on: Vec<String>,
    #[command(flatten)]
    members: Members,
}

pub async fn replace(home: &Home, Replace { on, members }: Replace) -> anyhow::Result<ExitCode> {
    if !on.is_empty() && members.target.local_name(None)?.is_some() {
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
        None => replace_remotely(&members, on).await,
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

/// Members of a remote cluster, and what controls their hosts.
pub struct Selection {
    remote: Option<Arc<Remote>>,
    pub ids: Vec<u64>,
}

/// Finds members by a selector, or by their ids: one that has never started has no name.
pub async fn select(found: &Found, selector: &str) -> anyhow::Result<Selection> {
    let mut observer = found.observer();
    let remote = found.supervisor(POLL_EVERY).await;
    match &remote {
        // It may be one that a recovery has left out.
        Some(remote) => {
            remote.search_members().await;
            remote.await_members(&selector.split(',').map(str::to_owned).collect::<Vec<_>>()).await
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
        let leaving = match saved.choices {
            Choices::Replace(Replacement { name, old, .. }) => vec![(name, old)],
            Choices::Resize(resizing) => resizing.leaving,
            _ => continue,
        };
        for (name, old) in leaving {
            if view.node(&name).is_none() {
                let node = NodeView::new(&name, NodeState::Removed, Role::Unknown);
                view.nodes.push(NodeView {
                    member_id: Some(old.id),
                    host: Some(Default::default()),
                    ..node
                });
            }
        }
    }
    let by_id = |word: &str| {
        view.nodes.iter().filter_map(|node| node.member_id).find(|id| format!("{id:x}") == word)
    };
    if let Some(ids) = selector.split(',').map(by_id).collect() {
        return Ok(Selection { remote, ids });
    }
    let names = Selector::parse_for(selector, &view.nodes)?.resolve(&view, Eligible::Any);
    let id = |name: &String| view.node(name).and_then(|node| node.member_id).unwrap_or(0);
    Ok(Selection { remote, ids: names.map_err(PlaygroundError::from)?.iter().map(id).collect() })
}

impl Selection {
    /// Runs these plans, until one does not succeed.
    pub async fn run(
        &self,
        found: &Found,
        kinds: Vec<PlanKind>,
        flags: PlanFlags,
    ) -> anyhow::Result<ExitCode> {
        for kind in kinds {
            let plan = match &self.remote {
                Some(remote) => remote.plan(&kind, None, false).await?,
                None => plan::open(found, &kind, None, false).await?,
            };
            let status = plan::run(plan, found, flags, GOES_ON).await?;
            if status != ExitCode::SUCCESS {
                return Ok(status);
            }
        }
        Ok(ExitCode::SUCCESS)
    }
}

/// Without new hosts, the user starts a member whose own host is not reached.
async fn replace_remotely(members: &Members, hosts: Vec<String>) -> anyhow::Result<ExitCode> {
    let found = members.target.find(None).await?;
    found.permits(members.permission)?;
    let selection = select(&found, &members.selector).await?;
    let leaving = selection.ids.clone();
    let kinds = match hosts.len() {
        0 => leaving.into_iter().map(PlanKind::Replace).collect(),
        count if count == leaving.len() => vec![PlanKind::Resize { hosts, leaving }],
        _ => return Err(usage("--on needs one host for each member that is replaced".to_owned())),
    };
    let flags =
        PlanFlags { force: members.force, json: members.json, permission: members.permission };
    selection.run(&found, kinds, flags).await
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
