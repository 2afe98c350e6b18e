//! Restores a cluster after a drill: no faults, all nodes running, the same number of members.
//!
//! A drill may be interrupted at any moment. So the rollback depends only on the current state of the
//! cluster, not on the steps that were carried out. It continues after errors and reports all of them.

use super::Supervisor;
use std::time::Duration;

use protocol::{ClusterView, LinkFault, LinkView, NodeAction, NodeFault, NodeState, Request};
use text::order::Order as _;
use tokio::time::Instant;

use super::member_api;
use crate::counted;
use crate::workload::Target;

/// Time limit for the cluster to become healthy.
const TIMEOUT: Duration = Duration::from_secs(45);

/// Restores the cluster and returns what had to be done.
pub async fn everything(client: &dyn Supervisor, nodes: usize) -> Result<String, String> {
    let mut done = Vec::new();
    let mut failed = Vec::new();
    let mut note = |result: Result<Vec<String>, String>| match result {
        Ok(said) => done.extend(said),
        Err(why) => failed.push(why),
    };
    note(autopilot(client).await);
    note(links(client).await);
    note(faults(client).await);
    note(resume(client).await);
    note(unknown_members(client).await);
    note(start(client).await);
    note(alarms(client).await);
    note(members(client, nodes).await);
    note(healthy(client, nodes).await.map(|()| Vec::new()));
    match (failed.is_empty(), done.is_empty()) {
        (true, true) => Ok("nothing to undo".into()),
        (true, false) => Ok(done.join("; ")),
        (false, _) => Err(failed.join("; ")),
    }
}

/// Deletes all keys of drills; the text says how many there were.
pub async fn delete_traces(client: &dyn Supervisor) -> Result<Option<String>, String> {
    let target = leader_target(client, &client.view().await?).ok_or("no leader")?;
    let deleted = member_api::delete_traces(target.channel).await?;
    Ok((deleted > 0).then(|| format!("deleted {} of the drill", counted(deleted, "key"))))
}

/// No drill begins while the autopilot is on. A change that it has begun runs to its end.
async fn autopilot(client: &dyn Supervisor) -> Result<Vec<String>, String> {
    if client.view().await?.autopilot.is_none() {
        return Ok(Vec::new());
    }
    let (said, deadline) =
        (client.perform(Request::Autopilot(false)).await?, Instant::now() + TIMEOUT);
    while client.view().await?.operation.is_some() && Instant::now() < deadline {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    Ok(said)
}

async fn links(client: &dyn Supervisor) -> Result<Vec<String>, String> {
    let broken = |it: &LinkView| it.fault != LinkFault::Ok;
    let view = client.view().await?;
    match view.links.iter().chain(&view.client_links).any(broken) {
        true => client.perform(Request::Heal).await,
        // Faults of calls are not part of the view.
        false if view.clients.is_some() => client.perform(Request::Heal).await.map(|_| Vec::new()),
        false => Ok(Vec::new()),
    }
}

async fn faults(client: &dyn Supervisor) -> Result<Vec<String>, String> {
    let now = client.view().await?;
    let faulty = now.nodes.iter().filter(|node| !node.faults.is_empty());
    let names: Vec<String> = faulty.map(|node| node.name.clone()).collect();
    if names.is_empty() {
        return Ok(Vec::new());
    }
    let request = Request::Fault { selector: names.join(","), fault: NodeFault::None };
    client.perform(request).await
}

async fn resume(client: &dyn Supervisor) -> Result<Vec<String>, String> {
    let paused = named(&client.view().await?, |state| state == NodeState::Paused);
    if paused.is_empty() {
        return Ok(Vec::new());
    }
    client.perform(Request::Act { action: NodeAction::Resume, selector: paused.join(",") }).await
}

/// Replaces nodes that were started with another cluster token and could not join.
async fn unknown_members(client: &dyn Supervisor) -> Result<Vec<String>, String> {
    let now = client.view().await?;
    let out = now.nodes.iter().filter(|node| {
        let member = now.leader().and_then(|leader| leader.cluster_id);
        node.token.is_some() && (node.cluster_id.is_none() || node.cluster_id != member)
    });
    let names: Vec<String> = out.map(|node| node.name.clone()).collect();
    match names.is_empty() {
        true => Ok(Vec::new()),
        false => client.perform(Request::Replace { selector: names.join(",") }).await,
    }
}

/// Starts all nodes that are down, and replaces those that cannot start.
async fn start(client: &dyn Supervisor) -> Result<Vec<String>, String> {
    let dead = named(&client.view().await?, |state| !state.is_live());
    let mut said = Vec::new();
    let (mut gone, mut comes) = (Vec::new(), Vec::new());
    for node in dead {
        let is_removed =
            client.view().await?.node(&node).is_some_and(|it| it.state == NodeState::Removed);
        if is_removed { gone.push(node) } else { comes.push(node) }
    }
    if !comes.is_empty() {
        let request = Request::Act { action: NodeAction::Start, selector: comes.join(",") };
        match client.perform(request).await {
            Ok(done) => said.extend(done),
            // One of them has lost its data, or was removed while it was down.
            Err(_) => gone.extend(named(&client.view().await?, |state| !state.is_live())),
        }
    }
    gone.order();
    gone.dedup();
    for node in gone {
        said.extend(client.perform(Request::Replace { selector: node }).await?);
    }
    Ok(said)
}

fn named(view: &ClusterView, wanted: impl Fn(NodeState) -> bool) -> Vec<String> {
    let nodes = view.nodes.iter().filter(|node| wanted(node.state));
    nodes.map(|node| node.name.clone()).collect()
}

fn leader_target(client: &dyn Supervisor, view: &ClusterView) -> Option<Target> {
    let node = view.running_leader()?;
    client.target(&node.name, &node.client_url).ok()
}

/// Repeats a request until a leader responds. Nodes that have just come back may cause an election.
async fn ask_leader<T, E: Into<String>, F: Future<Output = Result<T, E>>>(
    client: &dyn Supervisor,
    request: impl Fn(Target) -> F,
) -> Result<T, String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let answer = match leader_target(client, &client.view().await?) {
            Some(target) => request(target).await.map_err(Into::into),
            None => Err("there is no leader".into()),
        };
        if answer.is_ok() || Instant::now() >= deadline {
            return answer;
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

async fn alarms(client: &dyn Supervisor) -> Result<Vec<String>, String> {
    let count = ask_leader(client, |it| member_api::disarm(it.channel)).await?;
    Ok((count > 0).then(|| format!("disarmed {}", counted(count, "alarm"))).into_iter().collect())
}

/// Removes members without a node, then adds or removes nodes to reach the former number.
async fn members(client: &dyn Supervisor, nodes: usize) -> Result<Vec<String>, String> {
    let mut said = Vec::new();
    let now = client.view().await?;
    if let Some(target) = leader_target(client, &now) {
        for member in ask_leader(client, |it| member_api::members(it.channel)).await? {
            let url = member.peer_ur_ls.first().cloned().unwrap_or_default();
            // A drill adds no member to a remote cluster, so the rollback removes none there.
            if !now.nodes.iter().any(|node| node.peer_url == url || node.host.is_some()) {
                member_api::member_remove(target.channel.clone(), &url).await?;
                said.push(format!("removed member {url}"));
            }
        }
    }
    let request = match now.nodes.len() {
        count if count > nodes => Request::Shrink { nodes: Some(nodes) },
        count if count < nodes => Request::Grow { nodes: Some(nodes) },
        _ => return Ok(said),
    };
    said.extend(client.perform(request).await?);
    Ok(said)
}

async fn healthy(client: &dyn Supervisor, nodes: usize) -> Result<(), String> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let now = client.view().await?;
        if now.is_whole() && now.voters == nodes {
            return Ok(());
        }
        if Instant::now() >= deadline {
            return Err(format!("the cluster is not healthy: {}", now.reason));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}
