//! What the supervisor needs of the engine for plans, and advice about nodes that do not serve.
//!
//! The crate `operations` has that engine, for local and remote clusters alike. This crate does not import
//! it: the program passes a [`RunChange`] to the supervisor, and the engine comes back as a client.
//!
//! Invariant: no step and no quorum rule is decided here.

use std::pin::Pin;

use protocol::{ClusterView, LinkFault, NodeState, Refusal};

/// A plan that the supervisor runs, with the names of its nodes.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Change {
    /// A new member with the same name and ports takes the place of this one.
    Replace(String),
    /// These nodes are created, and join.
    Grow(Vec<String>),
    /// These nodes leave, in this order.
    Shrink(Vec<String>),
    /// This node is started, if it has its data.
    Start(String),
    /// The cluster gets its quorum back.
    Recover,
}

/// Hears what a plan is doing.
pub type Progress = Box<dyn Fn(&str) + Send + Sync>;

/// Runs a change of the cluster with this name. It ends with the result of its last step.
pub type RunChange =
    fn(String, Change, Progress) -> Pin<Box<dyn Future<Output = Result<String, Refusal>> + Send>>;

/// Whether faults of links leave a node no other that it can both call and hear.
pub fn is_isolated(view: &ClusterView, name: &str) -> bool {
    let is_cut = |other: &str| {
        let mut cut =
            view.links.iter().filter(|it| matches!(it.fault, LinkFault::Freeze | LinkFault::Reset));
        cut.any(|it| [(name, other), (other, name)].contains(&(it.from.as_str(), it.to.as_str())))
    };
    let mut others = view.nodes.iter().filter(|node| node.name != name).peekable();
    others.peek().is_some() && others.all(|node| is_cut(&node.name))
}

/// The commands that make more voters serve.
pub fn repair(view: &ClusterView) -> String {
    let named = |is: fn(NodeState) -> bool| {
        let nodes = view.nodes.iter().filter(|node| is(node.state)).map(|node| node.name.as_str());
        Some(nodes.collect::<Vec<_>>().join(",")).filter(|names| !names.is_empty())
    };
    let down = named(|state| matches!(state, NodeState::Stopped | NodeState::Exited));
    let paused = named(|state| state == NodeState::Paused);
    let cut = view.links.iter().any(|link| link.fault != LinkFault::Ok);
    let commands: Vec<String> = [
        down.map(|names| advice::start(&names, &view.cluster)),
        paused.map(|names| advice::resume(&names, &view.cluster)),
        cut.then(|| advice::heal(&view.cluster)),
    ]
    .into_iter()
    .flatten()
    .collect();
    if commands.is_empty() {
        return format!("wait until more voters serve ({} shows them)", advice::ps(&view.cluster));
    }
    format!("{} first", commands.join(" and "))
}

#[cfg(test)]
mod tests {
    use protocol::{LinkView, NodeView, Role};

    use super::*;

    fn view(states: [NodeState; 3]) -> ClusterView {
        let nodes = (1..)
            .zip(states)
            .map(|(n, state)| NodeView::new(&format!("n{n}"), state, Role::Unknown))
            .collect();
        ClusterView { cluster: "c".into(), nodes, ..ClusterView::default() }
    }

    #[test]
    fn a_node_is_isolated_when_all_its_links_are_cut() {
        let mut view = view([NodeState::Running; 3]);
        for (to, is_cut_off) in [("n1", false), ("n2", true)] {
            view.links.push(LinkView {
                from: "n3".into(),
                to: to.into(),
                fault: LinkFault::Freeze,
                ..Default::default()
            });
            assert_eq!(is_isolated(&view, "n3"), is_cut_off);
        }
        assert!(repair(&view).contains("etcd-tui heal c"));
    }

    #[test]
    fn the_remedy_matches_the_reason() {
        use NodeState::{Exited, Paused, Running};
        assert_eq!(
            repair(&view([Running, Paused, Paused])),
            "`etcd-tui resume n2,n3 --cluster c` first"
        );
        assert!(
            repair(&view([Running, Paused, Exited]))
                .contains("start n3 --cluster c` and `etcd-tui resume n2")
        );
        assert!(repair(&view([Running; 3])).starts_with("wait until more voters serve"));
    }
}
