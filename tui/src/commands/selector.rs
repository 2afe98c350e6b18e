//! Selects nodes by name or role, with the words of the command line: `n2`, `n1,n3`, `leader`,
//! `follower:2`, `minority`.
//!
//! A selector is resolved here and not by the supervisor, so that the question before an operation
//! names the nodes.

use crate::cluster::shared::Shared;
use protocol::{NodeAction, NodeState, NodeView, Role};
use text::natural;

/// The selectors that are not names, as lists offer them.
pub const ROLES: [&str; 6] = ["leader", "follower", "followers", "minority", "majority", "all"];

/// The nodes that a selector stands for. A group consists of nodes that `action` can be applied to.
pub fn select(shared: &Shared, action: NodeAction, selector: &str) -> Result<Vec<String>, String> {
    let rows = shared.cluster.rows();
    let with_role = |role: Role| rows.iter().filter(move |row| row.role == role);
    let leader = with_role(Role::Leader).next().map(|row| row.name.clone());
    let mut fitting: Vec<&NodeView> =
        shared.cluster.nodes().iter().filter(|node| is_possible(action, node.state)).collect();
    // Followers first, as on the command line.
    fitting.sort_by_key(|node| leader.as_ref() == Some(&node.name));
    let group = |size: usize| -> Vec<String> {
        fitting.iter().take(size).map(|node| node.name.clone()).collect()
    };
    let nodes = shared.cluster.nodes().len();
    let mut names: Vec<String> = match selector {
        "leader" => vec![leader.ok_or("there is no leader now")?],
        "followers" => with_role(Role::Follower).map(|row| row.name.clone()).collect(),
        "minority" => group(nodes.saturating_sub(1) / 2),
        "majority" => group(nodes / 2 + 1),
        "all" => group(nodes),
        _ => match selector.strip_prefix("follower") {
            Some(rest) => {
                let number = rest.strip_prefix(':').unwrap_or("1").parse().unwrap_or(0_usize);
                let follower = with_role(Role::Follower).nth(number.wrapping_sub(1));
                vec![follower.ok_or_else(|| format!("there is no {selector} now"))?.name.clone()]
            }
            None => named(&shared.cluster.node_names(), selector)?,
        },
    };
    names.sort_by_key(|name| natural(name));
    names.dedup();
    match names.is_empty() {
        true => Err(format!("there is no node to {}", action.as_str())),
        false => Ok(names),
    }
}

fn named(known: &[String], selector: &str) -> Result<Vec<String>, String> {
    let names = selector.split(',').map(|name| name.trim().to_owned());
    let names: Vec<String> = names.filter(|name| !name.is_empty()).collect();
    match names.iter().find(|name| !known.contains(name)) {
        Some(unknown) => {
            let (known, roles) = (known.join(", "), ROLES.join(", "));
            Err(format!("there is no node {unknown}: write {known}, {roles}"))
        }
        None => Ok(names),
    }
}

/// Replaces the roles in `leader|rest` by names: `n1|n2,n3`. `rest` stands for all nodes that are
/// not named otherwise.
pub fn with_names(shared: &Shared, typed: &str) -> Result<String, String> {
    let is_word = |c: char| c.is_alphanumeric() || c == ':';
    let mut out = String::new();
    let mut rest = typed;
    while !rest.is_empty() {
        let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
        let (word, behind) = rest.split_at(end);
        let is_role = ROLES.contains(&word) || word.starts_with("follower:");
        match is_role {
            true => out.push_str(&select(shared, NodeAction::Kill, word)?.join(",")),
            false => out.push_str(word),
        }
        let next = behind.find(is_word).unwrap_or(behind.len());
        out.push_str(&behind[..next]);
        rest = &behind[next..];
    }
    let used: Vec<&str> = out.split(|c| !is_word(c)).collect();
    let names = shared.cluster.node_names();
    let others: Vec<&str> =
        names.iter().map(String::as_str).filter(|name| !used.contains(name)).collect();
    match used.contains(&"rest") {
        true if others.is_empty() => Err("no node is left for `rest`".to_owned()),
        true => Ok(out.replace("rest", &others.join(","))),
        false => Ok(out),
    }
}

pub fn is_possible(action: NodeAction, state: NodeState) -> bool {
    match action {
        NodeAction::Start | NodeAction::Wipe => {
            matches!(state, NodeState::Stopped | NodeState::Exited)
        }
        NodeAction::Resume => state == NodeState::Paused,
        _ => state.is_live() && state != NodeState::Stopping,
    }
}
