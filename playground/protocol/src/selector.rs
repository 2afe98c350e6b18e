//! Selects nodes by name or role: `n2`, `leader`, `follower:2`, `followers`, `minority`, `majority`,
//! `all`. The command line, drills and the terminal UI all use this.
//!
//! A role is resolved among the nodes that the action can be applied to ([`Eligible`]): `start
//! majority` selects among nodes that are down, `kill majority` among running ones. A node that is
//! named is returned whatever its state, so that the error can say why the action does not fit.

use crate::NodeAction;
use std::str::FromStr;

use health::quorum;
use text::order::Order as _;

use crate::{ClusterView, NodeState, NodeView, Refusal, Role, UsageError};

/// The selectors that are not names, as lists offer them.
pub const ROLES: [&str; 6] = ["leader", "follower", "followers", "minority", "majority", "all"];

/// A parsed selector.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Selector {
    /// Nodes by name.
    Named(Vec<String>),
    /// The current leader.
    Leader,
    /// The k-th follower in the order of names, counted from 1.
    Follower(usize),
    /// Every follower.
    Followers,
    /// The largest minority; followers first.
    Minority,
    /// The smallest majority; followers first.
    Majority,
    /// Every node.
    All,
}

/// The nodes that an action can be applied to.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Eligible {
    /// With a process that is not ending.
    Live,
    /// Without a process.
    Dead,
    /// Paused.
    Paused,
    /// All.
    Any,
}

impl Eligible {
    /// The nodes that an action can be applied to.
    pub fn for_action(action: NodeAction) -> Self {
        match action {
            NodeAction::Kill | NodeAction::Stop | NodeAction::Pause => Self::Live,
            NodeAction::Start => Self::Dead,
            NodeAction::Resume => Self::Paused,
            NodeAction::Restart | NodeAction::Wipe => Self::Any,
        }
    }

    fn admits(self, node: &NodeView) -> bool {
        match self {
            Self::Live => node.state.is_live() && node.state != NodeState::Stopping,
            Self::Dead => !node.state.is_live(),
            Self::Paused => node.state == NodeState::Paused,
            Self::Any => true,
        }
    }

    fn as_str(self) -> &'static str {
        match self {
            Self::Live => "runs",
            Self::Dead => "is down",
            Self::Paused => "is paused",
            Self::Any => "exists",
        }
    }
}

impl FromStr for Selector {
    type Err = UsageError;

    fn from_str(text: &str) -> Result<Self, UsageError> {
        let wrong = || {
            UsageError(format!(
                "{text:?} selects no node: use a name like n2, or leader, follower, follower:2, \
                 followers, minority, majority, all"
            ))
        };
        match text {
            "leader" => return Ok(Self::Leader),
            "follower" => return Ok(Self::Follower(1)),
            "followers" => return Ok(Self::Followers),
            "minority" => return Ok(Self::Minority),
            "majority" => return Ok(Self::Majority),
            "all" => return Ok(Self::All),
            _ => {}
        }
        if let Some(number) = text.strip_prefix("follower:") {
            let number: usize = number.parse().map_err(|_| wrong())?;
            return if number == 0 { Err(wrong()) } else { Ok(Self::Follower(number)) };
        }
        let names: Vec<String> = text.split(',').map(str::to_owned).collect();
        let is_name = |name: &String| {
            name.strip_prefix('n').is_some_and(|number| {
                !number.starts_with('0') && number.parse::<usize>().is_ok_and(|number| number > 0)
            })
        };
        if names.iter().all(is_name) { Ok(Self::Named(names)) } else { Err(wrong()) }
    }
}

impl Selector {
    /// Reads a selector for these nodes. Remote members have any names, and a name beats a role.
    pub fn parse_for(text: &str, nodes: &[NodeView]) -> Result<Self, UsageError> {
        let names: Vec<String> = text.split(',').map(str::to_owned).collect();
        let is_known = |name: &String| nodes.iter().any(|node| node.name == *name);
        match text.parse() {
            _ if names.iter().all(is_known) => Ok(Self::Named(names)),
            Err(_) if nodes.iter().any(|node| node.host.is_some()) => Ok(Self::Named(names)),
            parsed => parsed,
        }
    }

    /// The selected nodes, in the order of the view; never empty.
    pub fn resolve(&self, view: &ClusterView, eligible: Eligible) -> Result<Vec<String>, Refusal> {
        self.among(&view.nodes, eligible).map_err(|why| Refusal {
            usage: false,
            text: format!("cluster {} {why}", view.cluster),
        })
    }

    /// Like [`Self::resolve`]. The subject of the error, the cluster, is left to the caller.
    pub fn among(&self, nodes: &[NodeView], eligible: Eligible) -> Result<Vec<String>, String> {
        let with = |role: Role| nodes.iter().filter(move |node| node.role == role);
        let mut fitting: Vec<&NodeView> = nodes.iter().filter(|it| eligible.admits(it)).collect();
        fitting.order_by_key(|node| node.role == Role::Leader);
        let some = |count: usize| fitting.iter().copied().take(count).collect();
        let selected: Vec<&NodeView> = match self {
            Self::Named(names) => {
                let find = |name: &String| {
                    nodes.iter().find(|node| node.name == *name).ok_or_else(|| {
                        let known: Vec<&str> = nodes.iter().map(|it| it.name.as_str()).collect();
                        format!("has no node {name}: its nodes are {}", known.join(", "))
                    })
                };
                names.iter().map(find).collect::<Result<_, _>>()?
            }
            // A leader that is cut off does not know its successor.
            Self::Leader => with(Role::Leader).max_by_key(|node| node.term).into_iter().collect(),
            Self::Follower(number) => with(Role::Follower).nth(number - 1).into_iter().collect(),
            Self::Followers => with(Role::Follower).collect(),
            Self::Minority => some(nodes.len().saturating_sub(quorum(nodes.len()))),
            Self::Majority => some(quorum(nodes.len())),
            Self::All => some(nodes.len()),
        };
        if !selected.is_empty() {
            let is_selected = |node: &&NodeView| selected.iter().any(|it| it.name == node.name);
            return Ok(nodes.iter().filter(is_selected).map(|node| node.name.clone()).collect());
        }
        let first = nodes.first().map_or("n1", |node| &node.name);
        Err(match self {
            Self::Leader => format!("has no leader now: name a node instead, like {first}"),
            Self::Follower(number) => {
                let followers = text::count(with(Role::Follower).count(), "follower");
                format!("has {followers} now, so there is no follower:{number}")
            }
            Self::Followers => format!("has no followers now: name a node instead, like {first}"),
            Self::Minority if nodes.len() < 3 => "has no minority that may fail".to_owned(),
            _ => format!("has no node that {}", eligible.as_str()),
        })
    }
}

#[cfg(test)]
mod tests {

    use super::*;

    fn view(nodes: &[(&str, NodeState, Role)]) -> ClusterView {
        let nodes = nodes.iter().map(|(name, state, role)| NodeView::new(name, *state, *role));
        ClusterView { nodes: nodes.collect(), ..ClusterView::default() }
    }

    fn five() -> ClusterView {
        use NodeState::{Exited, Paused, Running};
        use Role::*;
        view(&[
            ("n1", Running, Leader),
            ("n2", Running, Follower),
            ("n3", Exited, Unknown),
            ("n4", Running, Follower),
            ("n5", Paused, Unknown),
        ])
    }

    fn names(selector: &str, eligible: Eligible) -> Vec<String> {
        selector.parse::<Selector>().unwrap().resolve(&five(), eligible).unwrap()
    }

    #[test]
    fn roles_select_among_nodes_that_answer() {
        assert_eq!(names("leader", Eligible::Live), ["n1"]);
        assert_eq!(names("follower", Eligible::Live), ["n2"]);
        assert_eq!(names("followers", Eligible::Live), ["n2", "n4"]);
        assert_eq!(names("follower:2", Eligible::Live), ["n4"]);
    }

    #[test]
    fn sets_spare_the_leader_and_fit_the_verb() {
        assert_eq!(names("minority", Eligible::Live), ["n2", "n4"]);
        assert_eq!(names("majority", Eligible::Live), ["n2", "n4", "n5"]);
        assert_eq!(names("all", Eligible::Live), ["n1", "n2", "n4", "n5"]);
        assert_eq!(names("all", Eligible::Dead), ["n3"]);
        assert_eq!(names("all", Eligible::Paused), ["n5"]);
        assert_eq!(names("majority", Eligible::Dead), ["n3"]);
    }

    #[test]
    fn names_are_taken_whatever_their_state_and_each_once() {
        assert_eq!(names("n3,n1,n3", Eligible::Live), ["n1", "n3"]);
    }

    #[test]
    fn an_impossible_selection_is_refused_with_a_sentence() {
        let refused = |selector: &str, view: &ClusterView| {
            let selector: Selector = selector.parse().unwrap();
            selector.resolve(view, Eligible::Live).unwrap_err().to_string()
        };
        assert!(refused("n9", &five()).contains("its nodes are n1, n2, n3, n4, n5"));
        assert!(refused("follower:3", &five()).contains("no follower:3"));
        let leaderless = view(&[("n1", NodeState::Running, Role::Unknown)]);
        assert!(refused("leader", &leaderless).contains("no leader now"));
        assert!(refused("minority", &leaderless).contains("no minority"));
    }

    #[test]
    fn an_invalid_selector_is_refused() {
        for text in ["", "x", "n0", "n01", "n-1", "follower:0", "follower:x", "n1,", "followerz"] {
            assert!(text.parse::<Selector>().is_err(), "{text:?}");
        }
    }
}
