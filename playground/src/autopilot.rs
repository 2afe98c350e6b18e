//! The autopilot of a local cluster: it restarts a node that has crashed or was killed, and replaces one
//! that cannot return.
//!
//! Pure: it gets the view and the time, and proposes one [`Change`], which the engine for plans checks and
//! carries out.
//!
//! # Invariants
//! - It acts only while the cluster has a quorum, a leader, no alarm and no other change.
//! - It leaves a node alone that was stopped, paused, removed or cut off on purpose.
//! - After a failed replacement it does nothing until it is turned on again.

use std::collections::BTreeMap;
use std::time::Duration;

use protocol::{ClusterView, NodeState, NodeView};

use crate::membership::{Change, is_isolated};

/// The countdown before each action, in which the user sees the failure.
const DELAY: Duration = Duration::from_secs(5);
/// After this many restarts, a node is replaced.
const RESTARTS_MAX: u32 = 2;
/// A restart has succeeded when the node has served for this long, as in Consul.
const STABLE_AFTER_SECONDS: u64 = 10;

#[derive(Debug, Default)]
pub struct Autopilot {
    restarts: BTreeMap<String, u32>,
    /// The next action, and when it is due.
    countdown: Option<(Change, Duration)>,
    /// The action that is being carried out.
    acting: Option<Change>,
    is_halted: bool,
    /// What it does or waits for.
    pub status: String,
}

/// Why a node that does not serve is left alone.
fn purpose(view: &ClusterView, node: &NodeView) -> Option<String> {
    let how = match node.state {
        NodeState::Stopped | NodeState::Stopping | NodeState::Paused | NodeState::Removed => {
            node.state.as_str()
        }
        _ if is_isolated(view, &node.name) => "cut off",

        _ => return None,
    };
    Some(format!("{} is {how} on purpose, and is left alone", node.name))
}

fn obstacle(view: &ClusterView) -> Option<&'static str> {
    match view.health {
        _ if view.operation.is_some() => Some("waiting for the change in progress"),
        _ if !view.has_quorum() => Some("there is no quorum, so it does nothing"),
        _ if view.running_leader().is_none() => Some("waiting for a leader"),
        _ if view.needs_login => Some("the supervisor has no login, so it does nothing"),
        health::State::WritesRefused => Some("an alarm is raised, so it does nothing"),
        _ => None,
    }
}

impl Autopilot {
    /// The change that is to begin now.
    pub fn tick(&mut self, view: &ClusterView, now: Duration) -> Option<Change> {
        if self.is_halted || self.acting.is_some() {
            return None;
        }
        let is_stable = |it: &NodeView| {
            it.state == NodeState::Running && it.uptime_seconds >= Some(STABLE_AFTER_SECONDS)
        };
        self.restarts.retain(|name, _| view.node(name).is_some_and(|node| !is_stable(node)));
        let restarts = |node: &NodeView| self.restarts.get(&node.name).copied().unwrap_or(0);
        let failed = view
            .nodes
            .iter()
            .filter(|it| it.state == NodeState::Exited && purpose(view, it).is_none());
        let before = self.countdown.take();
        // Restarts come before any replacement.
        let Some(node) =
            failed.min_by_key(|node| restarts(node)).filter(|_| obstacle(view).is_none())
        else {
            let idle = obstacle(view)
                .map(str::to_owned)
                .or_else(|| view.nodes.iter().find_map(|it| purpose(view, it)));
            self.status = idle.unwrap_or_else(|| "watching all members".to_owned());
            return None;
        };
        let name = node.name.clone();
        let (change, action, reason) = match restarts(node) < RESTARTS_MAX {
            true => (
                Change::Start(name.clone()),
                "restarting",
                node.why.clone().unwrap_or_else(|| "it has exited".to_owned()),
            ),
            false => (
                Change::Replace(name.clone()),
                "replacing",
                format!("{RESTARTS_MAX} restarts have failed"),
            ),
        };
        let due =
            before.filter(|(planned, _)| *planned == change).map_or(now + DELAY, |(_, due)| due);
        if now < due {
            self.status =
                format!("{action} {name} in {} s: {reason}", (due - now).as_secs_f32().ceil());
            self.countdown = Some((change, due));
            return None;
        }
        self.status = format!("{action} {name}: {reason}");
        *self.restarts.entry(name).or_default() += 1;
        Some(self.acting.insert(change).clone())
    }

    /// Takes the end of a change, with the cause if it has failed.
    pub fn ended(&mut self, failure: Option<&str>) {
        match (self.acting.take(), failure) {
            (Some(Change::Replace(_)), Some(why)) => {
                self.is_halted = true;
                self.status = format!("halted until it is turned on again: {why}");
            }
            (Some(Change::Replace(name)), None) => drop(self.restarts.remove(&name)),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::{LinkFault, LinkView, Role};

    use super::*;

    fn view(third: NodeState) -> ClusterView {
        let nodes = vec![
            NodeView::new("n1", NodeState::Running, Role::Leader),
            NodeView::new("n2", NodeState::Running, Role::Follower),
            NodeView::new("n3", third, Role::Unknown),
        ];
        ClusterView { nodes, voters: 3, serving: 2, ..ClusterView::default() }
    }

    /// The changes of a minute in which the view stays the same and each change fails.
    fn changes(view: &ClusterView) -> Vec<(u64, Change)> {
        let mut autopilot = Autopilot::default();
        let second = |second| {
            let change = autopilot.tick(view, Duration::from_secs(second))?;
            autopilot.ended(Some("it fails"));
            Some((second, change))
        };
        (0..60).filter_map(second).collect()
    }

    #[test]
    fn it_restarts_twice_replaces_once_and_halts() {
        let (start, replace) = (Change::Start("n3".into()), Change::Replace("n3".into()));
        assert_eq!(
            changes(&view(NodeState::Exited)),
            [(5, start.clone()), (11, start), (17, replace)]
        );
    }

    #[test]
    fn it_respects_purpose_quorum_alarms_and_other_changes() {
        let exited = || view(NodeState::Exited);
        let cut = |to: &str| LinkView {
            from: "n3".into(),
            to: to.into(),
            fault: LinkFault::Reset,
            ..Default::default()
        };
        for view in [
            view(NodeState::Stopped),
            view(NodeState::Paused),
            view(NodeState::Removed),
            ClusterView { links: vec![cut("n1"), cut("n2")], ..exited() },
            ClusterView { serving: 1, ..exited() },
            ClusterView { health: health::State::WritesRefused, ..exited() },
            ClusterView { operation: Some(Default::default()), ..exited() },
        ] {
            assert_eq!(changes(&view), [], "{view:?}");
        }
    }

    #[test]
    fn a_node_that_has_served_again_is_restarted_and_never_replaced() {
        let (mut autopilot, mut stable) = (Autopilot::default(), view(NodeState::Running));
        stable.nodes[2].uptime_seconds = Some(STABLE_AFTER_SECONDS);
        for now in (0..5).map(|minute| Duration::from_secs(60 * minute)) {
            assert_eq!(autopilot.tick(&view(NodeState::Exited), now), None);
            assert_eq!(autopilot.status, "restarting n3 in 5 s: it has exited");
            assert_eq!(
                autopilot.tick(&view(NodeState::Exited), now + DELAY),
                Some(Change::Start("n3".into()))
            );
            autopilot.ended(None);
            assert_eq!(autopilot.tick(&stable, now + 4 * DELAY), None);
        }
    }
}
