//! Carries out a step: through the supervisor, or through etcd's API.

use std::time::Duration;

use client::Wire;
use futures::StreamExt as _;
use protocol::selector::Eligible;
use protocol::{ClusterView, NodeView, Request, Role};
use text::order::Order as _;
use tokio::time::Instant;

use super::context::Context;
use super::{MemberCall, conditions, links, member_api};
use crate::counted;
use crate::format::Step;
use crate::format::action::Action;
use crate::format::condition::Condition;
use crate::state_machine::StepOutcome;

/// Interval between two evaluations of an awaited condition.
const PAUSE: Duration = Duration::from_millis(50);
/// How long a step waits for a leader.
const LEADER_TIMEOUT: Duration = Duration::from_secs(10);
/// `fill` puts this many values at once, if they are this small.
const SMALL_AT_ONCE: usize = 32;
const SMALL_BYTES_MAX: usize = 8;
/// Number of attempts for a write of `fill`.
const FILL_ATTEMPTS: usize = 5;
/// Time limit of a write of `fill`.
const FILL_TIMEOUT: Duration = Duration::from_secs(5);

/// Carries out a step. One that must be refused succeeds if it is.
pub async fn step(context: &Context, step: &Step) -> StepOutcome {
    let result = action(context, &step.action, step.alias.as_deref()).await;
    match (&step.refused, result) {
        (None, Ok(said)) => StepOutcome { ok: true, said },

        (None, Err(said)) => StepOutcome { ok: false, said },
        (Some(text), Err(said)) => {
            StepOutcome { ok: said.contains(&context.substitute(text)), said }
        }
        (Some(_), Ok(said)) => {
            StepOutcome { ok: false, said: format!("it was not refused: {said}") }
        }
    }
}

/// Carries out an action and returns the result or the error as a sentence.
pub async fn action(
    context: &Context,
    action: &Action,
    alias: Option<&str>,
) -> Result<String, String> {
    match action {
        Action::Wait(span) => {
            let passed = context.clock.sleep(span.0).await.then(|| format!("{span} passed"));
            return passed.ok_or_else(|| format!("the nodes did not run for {span}"));
        }
        Action::Say(text) => return Ok(context.substitute(text)),
        Action::Client { action, clients } => {
            return context.application()?.act(*action, clients).await;
        }
        Action::CallFault(rule) => return super::program::call_fault(context, rule).await,
        Action::Run(line) => {
            let shell = context.shell.as_ref().ok_or("`run` needs a local cluster")?;
            return shell.run(&context.substitute(line), &context.clock).await;
        }
        Action::Check(condition) => return conditions::holds(context, condition).await,
        Action::Await { condition, within } => return wait(context, condition, within.0).await,
        _ => {}
    }
    let view = context.view().await?;
    let resolved = |nodes: &str, eligible: Eligible| -> Result<Vec<String>, String> {
        let names = context.names(nodes, &view, eligible)?;
        if let Some(alias) = alias {
            context.aliases.lock().insert(alias.to_string(), names.clone());
        }
        Ok(names)
    };
    match action {
        Action::Act { action, nodes } => {
            let names = resolved(nodes, Eligible::for_action(*action))?;
            requested(context, Request::Act { action: *action, selector: names.join(",") }).await
        }
        Action::Pick(nodes) => Ok(resolved(nodes, Eligible::Any)?.join(", ")),
        Action::Replace(nodes) => {
            let names = resolved(nodes, Eligible::Any)?;
            requested(context, Request::Replace { selector: names.join(",") }).await
        }
        Action::Grow(count) => requested(context, Request::Grow { nodes: Some(*count) }).await,
        Action::Shrink(count) => requested(context, Request::Shrink { nodes: Some(*count) }).await,
        Action::Isolate(nodes) => {
            let names = resolved(nodes, Eligible::Any)?;
            links::isolate(context, &view, &names).await
        }
        Action::Partition { .. } | Action::Link { .. } | Action::Bridge { .. } | Action::Heal => {
            links::set(context, &view, action).await
        }
        Action::Recovery(recovery) => {
            let nodes = recovery.nodes().map(|nodes| resolved(nodes, Eligible::Any));
            let names = nodes.transpose()?.unwrap_or_default();
            requested(context, recovery.request(&names)).await
        }
        Action::Fault { nodes, fault } => {
            let names = resolved(nodes, Eligible::Any)?;
            let request = Request::Fault { selector: names.join(","), fault: *fault };
            requested(context, request).await
        }
        Action::MemberRemove(nodes) => {
            remove(context, &view, &resolved(nodes, Eligible::Any)?).await
        }
        other => by_api(context, &view, other).await,
    }
}

async fn remove(context: &Context, view: &ClusterView, names: &[String]) -> Result<String, String> {
    for name in names {
        let id = view.node(name).and_then(|node| node.member_id).unwrap_or(0);
        if let Some(plan) = context.client.guarded(MemberCall::Remove, id) {
            plan.await?;
            continue;
        }

        let url = view.node(name).map(|node| node.peer_url.clone()).unwrap_or_default();
        member_api::member_remove(another_member(context, view, names)?, &url).await?;
    }
    Ok(format!("removed member {}", names.join(", ")))
}

/// Carries out a step by requests to the leader or to all members.
async fn by_api(context: &Context, view: &ClusterView, action: &Action) -> Result<String, String> {
    let view = &led(context, view).await?;
    let leads = view.running_leader().ok_or("there is no leader")?;
    let channel = context.target(leads)?.channel;
    match action {
        Action::MoveLeader => {
            let other = view.nodes.iter().find(|node| node.role == Role::Follower);
            let other = other.ok_or("there is no follower to transfer leadership to")?;
            let id = other.member_id.ok_or("the follower's member id is not known")?;
            match context.client.guarded(MemberCall::MoveLeader, id) {
                Some(plan) => plan.await?,
                None => member_api::move_leader(channel, id).await?,
            }
            Ok(format!("leadership moved from {} to {}", leads.name, other.name))
        }
        Action::MemberAdd(text) => {
            // A node can be named instead of its URL.
            let text = context.substitute(text);
            let url = view.node(&text).map_or(&text, |node| &node.peer_url);
            member_api::member_add(channel, url).await?;
            Ok(format!("added a member with the peer URL {url}"))
        }
        Action::Fill { count, bytes } => {
            let at_once = if *bytes <= SMALL_BYTES_MAX { SMALL_AT_ONCE } else { 1 };
            let puts =
                futures::stream::iter(0..*count).map(|number| fill(&channel, number, *bytes));
            let mut puts = puts.buffered(at_once).enumerate();
            while let Some((number, put)) = puts.next().await {
                let revision = put.map_err(|why| {
                    format!("{why} (after {number} of {count} values of {bytes} bytes)")
                })?;
                context.note_revision(revision);
            }
            Ok(format!("put {count} values of {bytes} bytes"))
        }
        Action::Put { key, value } => {
            let (key, value) =
                (&format!("{}{key}", context.key_prefix), value.clone().into_bytes());
            let revision = member_api::put(channel, key, value, FILL_TIMEOUT).await?;
            context.note_revision(revision);
            Ok(format!("put {key} at revision {revision}"))
        }
        Action::DeleteAll => {
            Ok(format!("deleted {}", counted(member_api::delete_all(channel).await?, "key")))
        }
        Action::Compact => {
            Ok(format!("compacted at revision {}", member_api::compact(channel).await?))
        }
        Action::Disarm => {
            Ok(format!("disarmed {}", counted(member_api::disarm(channel).await?, "alarm")))
        }
        Action::Defragment => defragment(context, view).await,
        other => Err(format!("{other} is not a request to members")),
    }
}

async fn defragment(context: &Context, view: &ClusterView) -> Result<String, String> {
    // The leader last: a member answers no requests while it is defragmented.
    let mut nodes: Vec<&NodeView> = view.nodes.iter().collect();
    nodes.order_by_key(|node| node.role == Role::Leader);
    for node in nodes {
        if let Some(plan) =
            context.client.guarded(MemberCall::Defragment, node.member_id.unwrap_or(0))
        {
            plan.await?;
            continue;
        }
        let channel = context.target(node)?.channel;
        member_api::defragment(channel).await.map_err(|why| format!("{}: {why}", node.name))?;
    }
    Ok("defragmented every member".into())
}

/// Waits for a leader and returns the state of the cluster then, or after a time limit. On a busy
/// machine the reports of nodes may be late.
async fn led(context: &Context, view: &ClusterView) -> Result<ClusterView, String> {
    let deadline = Instant::now() + LEADER_TIMEOUT;
    let mut view = view.clone();
    while view.running_leader().is_none() && Instant::now() < deadline {
        tokio::time::sleep(PAUSE).await;
        view = context.view().await?;
    }
    Ok(view)
}

/// Puts one value. An attempt without an answer is repeated, since writing it twice does no harm.
async fn fill(channel: &Wire, number: usize, bytes: usize) -> Result<i64, client::Failure> {
    let key = format!("{}fill/{number}", member_api::PREFIX);
    let mut attempts = 1;
    loop {
        let value = vec![b'x'; bytes];
        match member_api::put(channel.clone(), &key, value, FILL_TIMEOUT).await {
            Ok(revision) => return Ok(revision),
            Err(why) if attempts == FILL_ATTEMPTS || why.kind == client::FailureKind::NoSpace => {
                return Err(why);
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
        attempts += 1;
    }
}

/// A serving member that is not one of these.
fn another_member(
    context: &Context,
    view: &ClusterView,
    without: &[String],
) -> Result<Wire, String> {
    let serves = |node: &&NodeView| {
        matches!(node.role, Role::Leader | Role::Follower) && !without.contains(&node.name)
    };
    let node = view.nodes.iter().find(serves).ok_or("no other member responds")?;
    Ok(context.target(node)?.channel)
}

pub async fn requested(context: &Context, request: Request) -> Result<String, String> {
    let said = context.client.perform(request).await?;
    Ok(said.join("; "))
}

async fn wait(
    context: &Context,
    condition: &Condition,
    within: Duration,
) -> Result<String, String> {
    let started = Instant::now();
    loop {
        // The text of the last attempt says what is missing.
        match conditions::holds(context, condition).await {
            Ok(said) => {
                return Ok(format!("{said} (after {} ms)", started.elapsed().as_millis()));
            }
            Err(said) if context.clock.is_over(started.into_std(), within) => {
                return Err(format!("not within {} ms: {said}", within.as_millis()));
            }
            Err(_) => tokio::time::sleep(PAUSE).await,
        }
    }
}
