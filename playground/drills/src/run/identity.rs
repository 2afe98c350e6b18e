//! Evaluates conditions about the identity of a cluster: its id, its members' ids, its revisions.

use protocol::selector::Eligible;
use protocol::{ClusterView, NodeView};

use super::context::Context;
use super::member_api::{self, RevisionMeaning};
use crate::format::recovery::IdentityCondition;

/// Evaluates a condition; the text is the evidence.
pub async fn holds(
    condition: &IdentityCondition,
    context: &Context,
    view: &ClusterView,
) -> Result<String, String> {
    match condition {
        IdentityCondition::Revision { back } => revision(context, view, *back).await,
        IdentityCondition::ClusterId { same, at } => {
            let before = |_: &NodeView| context.beginning.cluster_id;
            ids(context, view, *same, at.as_deref(), &|node| node.cluster_id, &before)
        }
        IdentityCondition::MemberId { same, at } => {
            let before = |node: &NodeView| context.beginning.member_ids.get(&node.name).copied();
            ids(context, view, *same, at.as_deref(), &|node| node.member_id, &before)
        }
    }
}

type Id<'a> = &'a dyn Fn(&NodeView) -> Option<u64>;

/// Compares the current ids of the selected nodes with those at the beginning.
fn ids(
    context: &Context,
    view: &ClusterView,
    same: bool,
    at: Option<&str>,
    now: Id<'_>,
    before: Id<'_>,
) -> Result<String, String> {
    let names = context.names(at.unwrap_or("all"), view, Eligible::Any)?;
    let nodes = view.nodes.iter().filter(|node| names.contains(&node.name));
    let mut told = Vec::new();
    let mut holds = true;
    for node in nodes {
        let (Some(before), Some(now)) = (before(node), now(node)) else {
            return Err(format!("{} does not report its id", node.name));
        };
        holds &= (before == now) == same;
        told.push(match before == now {
            true => format!("{}: {now:x}", node.name),
            false => format!("{}: {before:x}, then {now:x}", node.name),
        });
    }
    let text = told.join("; ");
    if holds && !told.is_empty() { Ok(text) } else { Err(text) }
}

/// Looks up the highest revision that a step has received. The current revision is not enough, because
/// the load may have passed the old one since the restore.
async fn revision(context: &Context, view: &ClusterView, back: bool) -> Result<String, String> {
    let node = view.running_leader().ok_or("there is no leader")?;
    let told = *context.revision.lock();
    let meaning = member_api::meaning(context.target(node)?.channel, told).await?;
    let text = format!("a step received revision {told}, and {}", describe(meaning));
    let is_back = matches!(meaning, RevisionMeaning::Another | RevisionMeaning::Future);
    if is_back == back { Ok(text) } else { Err(text) }
}

fn describe(meaning: RevisionMeaning) -> &'static str {
    match meaning {
        RevisionMeaning::Step => "its write still exists",
        RevisionMeaning::Another => "the same revision was used again for another write",
        RevisionMeaning::Compacted => "it is now reported as compacted",
        RevisionMeaning::Future => "the cluster has not reached this revision yet",
    }
}
