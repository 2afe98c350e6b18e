//! Resolves the selectors of the command line with the roles that the UI has seen last.
//!
//! A selector is resolved here and not by the supervisor, so that the question before an operation
//! names the nodes.

use crate::cluster::shared::Shared;
use protocol::selector::{Eligible, Selector};
use protocol::{NodeAction, NodeState, NodeView, Role};

/// The nodes that a selector stands for. A group consists of nodes that `action` can be applied to.
pub fn select(shared: &Shared, action: NodeAction, selector: &str) -> Result<Vec<String>, String> {
    let rows = shared.cluster.rows();
    let role =
        |name: &str| rows.iter().find(|it| it.name == name).map_or(Role::Unknown, |it| it.role);
    let seen = |node: &NodeView| NodeView {
        host: node.host.clone(),
        ..NodeView::new(&node.name, node.state, role(&node.name))
    };
    let nodes: Vec<NodeView> = match shared.cluster.nodes() {
        [] => rows.iter().map(|it| NodeView::new(&it.name, NodeState::Running, it.role)).collect(),
        nodes => nodes.iter().map(seen).collect(),
    };
    let eligible = match action {
        NodeAction::Start | NodeAction::Wipe => Eligible::Dead,
        NodeAction::Resume => Eligible::Paused,
        _ => Eligible::Live,
    };
    // A list may be half typed.
    let words: Vec<&str> = selector.split(',').map(str::trim).filter(|it| !it.is_empty()).collect();
    let selector = Selector::parse_for(&words.join(","), &nodes).map_err(|error| error.0)?;
    selector.among(&nodes, eligible).map_err(|why| format!("the cluster {why}"))
}

/// Replaces the roles in `leader|rest` by names: `n1|n2,n3`. `rest` stands for all nodes that are
/// not named otherwise.
pub fn with_names(shared: &Shared, typed: &str) -> Result<String, String> {
    let is_word = |c: char| !c.is_whitespace() && c != ',' && c != '|';
    let names = shared.cluster.node_names();
    let mut out: Vec<String> = Vec::new();
    let mut rest = typed;
    while !rest.is_empty() {
        let end = rest.find(|c| !is_word(c)).unwrap_or(rest.len());
        let (word, behind) = rest.split_at(end);
        let is_role = word.parse().is_ok_and(|it| !matches!(it, Selector::Named(_)));
        match is_role {
            // A link can be changed while its node is down.
            true if word == "all" => out.push(names.join(",")),
            true => out.push(select(shared, NodeAction::Kill, word)?.join(",")),
            false => out.push(word.to_owned()),
        }
        let next = behind.find(is_word).unwrap_or(behind.len());
        out.push(behind[..next].to_owned());
        rest = &behind[next..];
    }
    let mut others = names;
    others.retain(|name| !out.iter().flat_map(|part| part.split(',')).any(|used| used == name));
    for part in out.iter_mut().filter(|part| *part == "rest") {
        if others.is_empty() {
            return Err("no node is left for `rest`".to_owned());
        }
        *part = others.join(",");
    }
    Ok(out.concat())
}
