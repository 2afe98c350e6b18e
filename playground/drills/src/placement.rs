//! Decides where a drill can run: on an existing cluster, on a temporary one, or not at all.
//!
//! # Invariants
//! - A drill is unavailable only if no cluster of this engine can run it. If this cluster is too
//!   small or unhealthy, the drill gets a temporary cluster.
//! - A cluster with injected faults is not used, because the rollback would remove them.
//!
//! This is for the terminal UI, which chooses the cluster itself. If the user names the cluster,
//! [`run`](crate::run) checks less.

use crate::format::action::Action;
use crate::format::condition::Condition;
use crate::format::recovery::RecoveryAction;
use protocol::drill::{DrillSummary, Placement};
use protocol::{ClusterView, LinkFault, NodeAction, NodeState};

use crate::format::Drill;

/// Where a drill can run while the cluster is in this state.
pub fn placement(drill: &Drill, view: &ClusterView) -> Placement {
    if let Some(why) = unsupported(drill, view) {
        return Placement::Unavailable(why);
    }
    match unsuitable(drill, view).or_else(|| not_ready(view)).or_else(|| in_use(view)) {
        Some(why) => Placement::OwnCluster(why),
        None => Placement::ThisCluster,
    }
}

/// The drill as an entry of the catalogue, with where it would run now.
pub fn summary(drill: &Drill, view: &ClusterView) -> DrillSummary {
    let requests =
        drill.expectations.iter().map(|it| (it.request.title().to_owned(), it.says.clone()));
    let checks = drill.steps.iter().filter_map(|step| step.says.clone());
    let checks = checks.map(|says| ("cluster".to_owned(), says));
    DrillSummary {
        id: drill.id.clone(),
        title: drill.title.clone(),
        level: drill.level,
        hypothesis: drill.hypothesis.clone(),
        steps: drill.steps.iter().map(|step| step.action.to_string()).collect(),
        expected: requests.chain(checks).collect(),
        teaches: drill.teaches.clone(),
        docs: drill.docs.clone(),
        nodes: drill.cluster.nodes,
        application: drill.application,
        placement: placement(drill, view),
    }
}

/// Why no cluster of this engine can run the drill.
pub(super) fn unsupported(drill: &Drill, view: &ClusterView) -> Option<String> {
    if drill.real_keys
        && is_remote(view)
        && drill.steps.iter().any(|it| matches!(it.action, Action::Put { .. }))
    {
        return Some("its `put` would change data of others".to_owned());
    }

    let engines = &drill.requires.engines;
    if !engines.is_empty() && !engines.contains(&view.engine) {
        return Some(format!(
            "it needs {}, and this cluster runs {}",
            engines.join(", "),
            view.engine
        ));
    }
    if let Some(why) = drill.steps.iter().find_map(|step| not_remotely(&step.action, view)) {
        return Some(why);
    }
    if let Err(refusal) = fits_this_system(drill) {
        return Some(refusal.to_string());
    }
    drill.capabilities().into_iter().find_map(|name| {
        match view.capabilities.iter().find(|it| it.name == name) {
            Some(it) if it.available => None,
            Some(it) => Some(format!("it needs {name}: {}", it.reason)),
            None if is_remote(view) => {
                Some(format!("it needs {name}, which only a local cluster has"))
            }
            None => Some(format!("this cluster does not support {name}")),
        }
    })
}

/// Only Linux shows which processes a command has started, and which of them has opened a connection.
pub(super) fn can_run_commands() -> Result<(), os::NeedsLinux> {
    os::require_linux("a drill that runs your program or command")
}

/// Checks that the operating system has what the steps need.
pub(super) fn fits_this_system(drill: &Drill) -> Result<(), os::NeedsLinux> {
    if drill.program {
        can_run_commands()?;
    }
    let steps = drill.steps.iter().map(|step| &step.action);
    steps.chain(drill.rollback.iter().map(|undo| &undo.action)).try_for_each(
        |action| match action {
            Action::Run(_) => can_run_commands(),
            Action::Recovery(RecoveryAction::Recover) => {
                os::require_linux("`recover` on a local cluster")
            }
            _ => Ok(()),
        },
    )
}

pub(super) fn is_remote(view: &ClusterView) -> bool {
    view.nodes.iter().any(|node| node.host.is_some())
}

/// Why a step is not done to a remote cluster.
fn not_remotely(action: &Action, view: &ClusterView) -> Option<String> {
    let refusal = |name: &str| {
        let why = view.nodes.iter().find_map(|node| node.refusal(name))?;
        Some(format!("it needs `{name}`: {why}"))
    };
    match action {
        _ if !is_remote(view) => None,
        // The rollback replaces a member whose data is gone.
        Action::Act { action: NodeAction::Wipe, .. }
        | Action::Replace(_)
        | Action::MemberRemove(_) => refusal("replace"),
        Action::Act { action, .. } => refusal(action.as_str()),
        Action::Grow(_) | Action::Shrink(_) | Action::MemberAdd(_) => {
            Some(format!("`{action}` needs other machines"))
        }
        Action::Recovery(RecoveryAction::Autopilot(_)) | Action::Run(_) => {
            Some(format!("`{action}` needs a local cluster"))
        }
        Action::Compact | Action::Recovery(_) => {
            Some(format!("`{action}` would destroy data of others"))
        }
        Action::Check(Condition::Voters(count))
        | Action::Await { condition: Condition::Voters(count), .. }
            if count + 1 < view.nodes.len() =>
        {
            Some(format!("it counts on {count} voters"))
        }
        _ => None,
    }
}

/// Why this cluster cannot run the drill, although another one could.
pub(super) fn unsuitable(drill: &Drill, view: &ClusterView) -> Option<String> {
    if !drill.cluster.settings.is_empty() || drill.cluster.login {
        return Some("it needs nodes with different flags".to_owned());
    }
    if let Some(why) = &drill.requires.own_cluster {
        return Some(why.clone());
    }
    if view.autopilot.is_some() {
        return Some("the autopilot would undo its faults".to_owned());
    }
    let (wanted, there) = (drill.cluster.nodes, view.nodes.len());
    (there < wanted)
        .then(|| format!("it needs {wanted} nodes, and cluster {} has {there}", view.cluster))
}

/// Why this cluster is not healthy enough for a drill.
pub(super) fn not_ready(view: &ClusterView) -> Option<String> {
    if let Some(advice) = view.login_advice() {
        return Some(advice);
    }
    if view.all_running() && view.voters == view.nodes.len() && view.running_leader().is_some() {
        return None;
    }
    let odd = view.nodes.iter().filter(|node| node.state != NodeState::Running);
    let odd: String =
        odd.map(|node| format!(", {} is {}", node.name, node.state.as_str())).collect();
    Some(format!("{}{odd}", unhealthy(view)))
}

fn unhealthy(view: &ClusterView) -> String {
    format!("cluster {} is not healthy: {}", view.cluster, view.reason)
}

/// Injected faults of this cluster, or a membership change in progress.
fn in_use(view: &ClusterView) -> Option<String> {
    if !view.is_whole() {
        return Some(unhealthy(view));
    }
    if let Some(operation) = &view.operation {
        return Some(format!("a membership change is in progress: {}", operation.title));
    }
    let nodes = view.nodes.iter().flat_map(|node| {
        node.faults.iter().map(|fault| format!("{} has the fault {fault}", node.name))
    });
    let links = view.links.iter().filter(|link| link.fault != LinkFault::Ok);
    let links = links.map(|it| format!("the link {}>{} is {}", it.from, it.to, it.fault.state()));
    let all: Vec<String> = nodes.chain(links).collect();
    let more = match all.len() {
        0 => return None,
        1 => String::new(),
        more => format!(", and {} more", more - 1),
    };
    Some(format!("in cluster {} {}{more}", view.cluster, all[0]))
}

#[cfg(test)]
mod tests {
    use health::State;
    use playground::Engine;
    use playground::engine::capabilities;
    use playground::spec::ClusterSpec;
    use protocol::{LinkView, NodeFault, NodeView, Role};

    use super::*;
    use crate::catalogue;

    fn drill(id: &str) -> Drill {
        catalogue::all().unwrap().into_iter().find(|drill| drill.id == id).unwrap()
    }

    fn cluster(nodes: usize, engine: Engine) -> ClusterView {
        let spec = ClusterSpec::new("c", nodes, 23790, 7, false).run_by(engine, None);
        let mut view = playground::nodes::Nodes::default().view(&spec, std::time::Duration::ZERO);
        view.capabilities = capabilities(&spec);
        let role = |number| if number == 1 { Role::Leader } else { Role::Follower };
        let node = |number| NodeView::new(&format!("n{number}"), NodeState::Running, role(number));
        view.nodes = (1..=nodes).map(node).collect();
        (view.voters, view.serving, view.health) = (nodes, nodes, State::Healthy);
        view
    }

    fn why(place: Placement) -> String {
        match place {
            Placement::OwnCluster(why) => why,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn a_cluster_that_is_too_small_is_spared_and_one_that_is_large_enough_taken() {
        let bridge = drill("bridge-of-five");
        let small = why(placement(&bridge, &cluster(3, Engine::Builtin)));
        assert_eq!(small, "it needs 5 nodes, and cluster c has 3");
        assert_eq!(placement(&bridge, &cluster(5, Engine::Builtin)), Placement::ThisCluster);
        assert_eq!(
            placement(&drill("kill-leader"), &cluster(5, Engine::Etcd)),
            Placement::ThisCluster
        );
    }

    #[test]
    fn a_drill_that_destroys_or_needs_other_flags_never_runs_here() {
        let destroys = placement(&drill("quota"), &cluster(3, Engine::Builtin));
        assert_eq!(why(destroys), "it needs nodes with different flags");
        let mut restore = drill("restore");
        restore.requires.capabilities.clear();
        assert!(restore.requires.own_cluster.is_some());
        let place = placement(&restore, &cluster(3, Engine::Builtin));
        assert!(why(place).contains("loses all data"));
    }

    #[test]
    fn a_drill_that_the_engine_cannot_run_is_unavailable() {
        for nodes in [1, 3] {
            let place = placement(&drill("clock-jump"), &cluster(nodes, Engine::Etcd));
            assert!(
                matches!(&place, Placement::Unavailable(why) if why.contains("clock")),
                "{place:?}"
            );
        }
    }

    #[test]
    fn unhealthy_clusters_and_those_with_faults_are_not_used() {
        let kill = drill("kill-leader");
        let mut down = cluster(3, Engine::Builtin);
        down.nodes[1].state = NodeState::Exited;
        (down.serving, down.health) = (2, State::AtRisk);
        assert!(why(placement(&kill, &down)).ends_with("n2 is exited"));
        let mut mute = cluster(3, Engine::Builtin);
        (mute.serving, mute.health) = (2, State::AtRisk);
        mute.reason = "2 of 3 voters serve".to_owned();
        assert!(why(placement(&kill, &mute)).contains("2 of 3 voters serve"));
        assert_eq!(
            not_ready(&mute),
            None,
            "a short outage does not matter on a cluster that the user named"
        );
        let mut changing = cluster(3, Engine::Builtin);
        changing.operation = Some("replacing n2: adds the member".to_owned().into());
        let place = why(placement(&kill, &changing));
        assert_eq!(place, "a membership change is in progress: replacing n2");
        let mut slow = cluster(3, Engine::Builtin);
        slow.nodes[2].faults = vec![NodeFault::Slow { percent: 50 }];
        slow.links = vec![LinkView {
            from: "n1".into(),
            to: "n2".into(),
            fault: LinkFault::Freeze,
            bytes_per_second: 0,
            connections: 0,
        }];
        let place = why(placement(&kill, &slow));
        assert_eq!(place, "in cluster c n3 has the fault slow 50, and 1 more");
        slow.nodes[2].faults.clear();
        assert!(why(placement(&kill, &slow)).ends_with("n1>n2 is frozen"));
    }
}
