//! `ps`: shows the nodes of a cluster, their roles, faults and links.

use crate::contexts;
use std::process::ExitCode;
use std::time::Duration;

use clap::Args;
use operations::assessment::{assess, quick_look};
use operations::cluster::saved_plan::SavedPlan;
use operations::inventory::Depth;
use operations::session::ClusterSession;
use operations::survey::survey;
use playground::{Client, Engine, Home, launch};
use protocol::{ClusterView, LinkFault, LinkView, NodeState, NodeView, Role};
use serde::Serialize;

use super::next_step::{self, NextStep};
use super::target::{Fallback, Found, POLL_EVERY, Target};
use crate::output;

/// Members that hang make a diagnosis slow, and `ps` is expected to end soon.
const LOCAL_DIAGNOSIS_WITHIN: Duration = Duration::from_secs(3);

#[derive(Debug, Args)]
#[command(mut_arg("cluster", Fallback::Local.describe()))]
pub struct Ps {
    /// The same as --cluster
    pub name: Option<String>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
    #[command(flatten)]
    pub target: Target,
}

/// The document of `ps --json`. Scripts read its fields, so they keep their names and meaning.
#[derive(Serialize)]
struct PsDocument<'a> {
    cluster: &'a str,
    engine: &'a str,
    health: health::State,
    reason: &'a str,
    nodes: Vec<PsNode<'a>>,
    links: &'a [LinkView],
    /// Only while there are some.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    call_faults: Vec<String>,
    /// What it does or waits for; only while it is on.
    #[serde(skip_serializing_if = "Option::is_none")]
    autopilot: Option<&'a str>,
    /// The titles of the plans that this machine has begun and not finished; only while there are some.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    unfinished_plans: Vec<String>,
}

#[derive(Serialize)]
struct PsNode<'a> {
    name: &'a str,
    state: NodeState,
    pid: Option<u32>,
    client_url: &'a str,
    peer_url: &'a str,
    member_id: Option<String>,
    role: Role,
    term: Option<u64>,
    applied_index: Option<u64>,
    db_size: Option<i64>,
    version: Option<&'a str>,
    faults: Vec<String>,
    /// These two only for a remote member, and empty if they are not known.
    #[serde(skip_serializing_if = "Option::is_none")]
    host: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    runs_as: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pod: Option<&'a protocol::view::PodView>,
}

impl<'a> PsDocument<'a> {
    fn of(view: &'a ClusterView) -> Self {
        let node = |node: &'a NodeView| PsNode {
            name: &node.name,
            state: node.state,
            pid: node.pid,
            client_url: &node.client_url,
            peer_url: &node.peer_url,
            member_id: node.member_id.map(|id| format!("{id:x}")),
            role: node.role,
            term: node.term,
            applied_index: node.applied_index,
            db_size: node.db_size,
            version: node.version.as_deref(),
            host: node.host.as_ref().map(|host| host.name.as_str()),
            runs_as: node.host.as_ref().map(|host| host.runs.as_str()),
            pod: node.pod(),
            faults: node.faults.iter().map(ToString::to_string).collect(),
        };
        Self {
            cluster: &view.cluster,
            engine: &view.engine,
            health: view.health,
            reason: &view.reason,
            nodes: view.nodes.iter().map(node).collect(),
            links: &view.links,
            call_faults: Vec::new(),
            unfinished_plans: Vec::new(),
            autopilot: view.autopilot.as_deref(),
        }
    }
}

pub async fn run(home: &Home, arguments: &Ps) -> anyhow::Result<ExitCode> {
    let target = arguments.target.with_cluster(arguments.name.as_deref())?;
    let mut call_faults = Vec::new();
    let (view, plans, remote_steps) = match target.local_name(None)? {
        Some(name) => {
            let view = launch::view(home, name).await?;
            if view.clients.is_some() {
                let rules = Client::connect(home, name).await?.clients().await?.faults;
                call_faults.extend(rules.iter().map(ToString::to_string));
            }
            (view, ClusterSession::plans_of_local(home.cluster(name).path(), name), None)
        }
        None => {
            let (view, plans, steps) = remote_view(&target.find(None).await?).await?;
            (view, plans, Some(steps))
        }
    };
    let unfinished_plans: Vec<String> =
        plans.iter().map(|plan| text::printable(&plan.title)).collect();
    if arguments.json {
        output::print_json(&PsDocument { call_faults, unfinished_plans, ..PsDocument::of(&view) })?;
    } else {
        let operation = view.operation.as_ref().map(|text| format!("in progress: {text}\n"));
        output::print(&format!(
            "cluster {}: {} ({})\n{}{}",
            view.cluster,
            view.health.as_str(),
            view.reason,
            operation.unwrap_or_default(),
            nodes_table(&view)
        ))?;
        for rule in call_faults {
            output::print(&format!("fault of calls: {rule}\n"))?;
        }
        for title in &unfinished_plans {
            output::print(&format!("unfinished plan: {title}\n"))?;
        }
        output::print_lines(&match remote_steps {
            Some(steps) => next_step::lines(&steps),
            None if view.health == health::State::Healthy && plans.is_empty() => Vec::new(),
            None => local_advice(home, &view).await,
        })?;
        if let Some(advice) = view.login_advice() {
            output::print(&format!("{advice}\n"))?;
        }
    }
    Ok(ExitCode::SUCCESS)
}

/// The diagnosis of a local cluster that no operation is changing.
async fn local_advice(home: &Home, view: &ClusterView) -> Vec<String> {
    if view.operation.is_some() {
        return Vec::new();
    }
    let found = Found::as_owner(home, view.clone());
    // Without a supervisor, the view says that the cluster is down.
    let Ok((mut observer, context)) = super::plan::observe(&found, Vec::new()).await else {
        return Vec::new();
    };
    let diagnosis = async {
        observer.survey().await;
        quick_look(&context, &observer.cluster).await.faults
    };
    match tokio::time::timeout(LOCAL_DIAGNOSIS_WITHIN, diagnosis).await {
        Ok(faults) => next_step::lines(&next_step::all(&faults, &found.naming)),
        Err(_) => vec![format!("Next:  etcd-tui check --cluster {}", view.cluster)],
    }
}

/// The view, the unfinished plans and the next steps. Without a route, nothing is known about processes.
async fn remote_view(
    found: &Found,
) -> anyhow::Result<(ClusterView, Vec<SavedPlan>, Vec<NextStep>)> {
    let (mut view, cluster, inventory);
    if found.connection.as_ref().is_some_and(|it| it.fleet.is_some()) {
        let remote = found.controlled(POLL_EVERY).await?;
        (cluster, inventory) =
            survey(remote.observer(), &remote.context, Some(&remote), Depth::Quick, Vec::new())
                .await;
        view = cluster.judged_view();
    } else {
        let observer = found.observer();
        let session = contexts::cluster_session(found.known_as(), observer.pool.clone());
        (cluster, inventory) = survey(observer, &session, None, Depth::Quick, Vec::new()).await;
        if let Some(failure) = cluster.unreachable() {
            anyhow::bail!("cannot reach {}: {failure}", found.title);
        }
        view = cluster.view_of_members(&found.title);
    }
    let assessment = assess(&inventory);
    view.health = assessment.health.state;
    view.reason = assessment.health.reason;
    Ok((view, cluster.saved_plans, next_step::all(&assessment.faults, &found.naming)))
}

/// The `--json` of a command that changes a cluster: the document of `ps`, and what was done.
pub fn result(view: &ClusterView, messages: &[String]) -> serde_json::Value {
    let mut document = serde_json::json!(PsDocument::of(view));
    document["messages"] = messages.into();
    document
}

/// The nodes as a table, then a line for each fault and each node that failed by itself.
pub fn nodes_table(view: &ClusterView) -> String {
    let heading = [
        "NODE",
        "STATE",
        "PID",
        "ROLE",
        "TERM",
        "APPLIED",
        "DB",
        "MEMBER",
        "VERSION",
        "CLIENT URL",
    ];
    let mut rows = vec![heading.map(str::to_owned).to_vec()];
    let number = |value: Option<u64>| value.map_or_else(|| "-".to_owned(), |it| it.to_string());
    rows.extend(view.nodes.iter().map(|node| {
        vec![
            node.name.clone(),
            node.state.as_str().to_owned(),
            number(node.pid.map(u64::from)),
            node.role.as_str().to_owned(),
            number(node.term),
            number(node.applied_index),
            node.db_size.map_or_else(|| "-".to_owned(), text::size),
            node.member_id.map_or_else(|| "-".to_owned(), |id| format!("{id:x}")),
            node.version.clone().unwrap_or_else(|| "-".to_owned()),
            node.client_url.clone(),
        ]
    }));
    if view.nodes.iter().any(|node| node.host.is_some()) {
        rows[0].extend(["HOST", "RUNS AS"].map(str::to_owned));
        for (row, host) in rows[1..]
            .iter_mut()
            .zip(view.nodes.iter().map(|it| it.host.clone().unwrap_or_default()))
        {
            row.extend(
                [host.name, host.runs]
                    .map(|text| if text.is_empty() { "-".to_owned() } else { text }),
            );
        }
    } else if view.engine == Engine::Builtin.as_str() {
        // Every node runs this program, so there is one version.
        let version = heading.iter().position(|it| *it == "VERSION").unwrap_or_default();
        rows.iter_mut().for_each(|row| drop(row.remove(version)));
    }
    if view.nodes.iter().any(|node| node.pod().is_some()) {
        rows[0].extend(["READY", "STATUS", "RESTARTS"].map(str::to_owned));
        for (row, node) in rows[1..].iter_mut().zip(&view.nodes) {
            row.extend(match node.pod() {
                Some(pod) => [
                    if pod.ready { "yes" } else { "no" }.to_owned(),
                    pod.status.clone(),
                    pod.restarts.to_string(),
                ],
                None => ["-"; 3].map(str::to_owned),
            });
        }
    }
    text::table(&rows) + &remarks(view)
}

fn remarks(view: &ClusterView) -> String {
    let mut text = String::new();
    for node in &view.nodes {
        if !node.faults.is_empty() {
            let faults: Vec<String> = node.faults.iter().map(ToString::to_string).collect();
            text.push_str(&format!("{} has faults: {}\n", node.name, faults.join(", ")));
        }
        if node.cut_off {
            text.push_str(&format!(
                "{} is cut off from the quorum: it serves only serializable reads\n",
                node.name
            ));
        }
        if let Some(why) = &node.why {
            text.push_str(&format!("{}: {why}\n", node.name));
        }
    }
    for link in
        view.links.iter().chain(&view.client_links).filter(|link| link.fault != LinkFault::Ok)
    {
        text.push_str(&format!("link {}>{}: {}\n", link.from, link.to, link.fault.state()));
    }
    text
}
