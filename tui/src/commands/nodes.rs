//! Actions on members and their processes (start, stop, kill, pause, move the leader …): why one is
//! refused, the question before it, and its effect on writes.
//!
//! [`Operation`] makes the request to the supervisor from an action.

use super::dialog::Question;
use super::operation::Operation;
use super::selector::select;
use super::typed::on_nodes;
use super::{Command, Entry, Outbox, node_faults};
use crate::cluster::shared::Shared;
use crate::messages::effect::Effect;
use crate::widgets::theme::Tone;
use operations::cluster::member_row::MemberRow;
use operations::cluster::quorum::{Consequence, MemberAction, Severity, Target, consequence};
use protocol::selector::ROLES;
use protocol::{NodeAction, NodeState, NodeView, Role};

/// Why the action cannot be done now; `None` if it can.
pub fn refusal(shared: &Shared, action: MemberAction, name: &str) -> Option<String> {
    if action.needs_supervisor() && !shared.session.has_processes() {
        return Some(format!(
            "{} needs the member's process: connect with --ssh or --kube",
            action.as_str()
        ));
    }
    if let Some(refusal) = shared.session.write_refusal() {
        return Some(refusal.to_owned());
    }
    let Some(row) = shared.cluster.row(name) else {
        return Some(format!("there is no member called {name}"));
    };
    if action == MemberAction::MoveLeader {
        return move_leader_refusal(shared, &row);
    }
    let Some(node) = &row.process else {
        return Some(format!("{name} is not run by this cluster's supervisor"));
    };
    shared.supervisor_refusal().or_else(|| process_refusal(shared, action, &row, node))
}

fn process_refusal(
    shared: &Shared,
    action: MemberAction,
    row: &MemberRow,
    node: &NodeView,
) -> Option<String> {
    let (name, state) = (&row.name, node.state);
    if let Some(why) = node.refusal(action.as_str()) {
        return Some(why.clone());
    }
    match action {
        MemberAction::Node(NodeAction::Stop)
            if node.pod().is_some() && state != NodeState::Stopped =>
        {
            None
        }
        MemberAction::Node(NodeAction::Wipe) if node.pod().is_some() => None,
        MemberAction::Node(NodeAction::Start) if state.is_live() => {
            Some(format!("{name} is {} already", state.as_str()))
        }
        MemberAction::Node(NodeAction::Kill)
        | MemberAction::Node(NodeAction::Stop)
        | MemberAction::Node(NodeAction::Pause)
            if !state.is_live() =>
        {
            Some(format!("{name} is not running: it is {}", state.as_str()))
        }
        MemberAction::Node(NodeAction::Pause) if state == NodeState::Paused => {
            Some(format!("{name} is paused already"))
        }
        MemberAction::Node(NodeAction::Resume) if state != NodeState::Paused => {
            Some(format!("{name} is not paused"))
        }
        MemberAction::Node(NodeAction::Wipe) if state.is_live() => {
            Some(format!("{name} is running: stop it first (x)"))
        }
        MemberAction::Replace => {
            let effect = effect_on(shared, action, row);
            let is_refused = effect.severity == Severity::Refused;
            is_refused.then(|| format!("{name} cannot be replaced now: {}", effect.sentence))
        }
        _ => None,
    }
}

fn move_leader_refusal(shared: &Shared, row: &MemberRow) -> Option<String> {
    let name = &row.name;
    if shared.cluster.leader().is_none() {
        return Some("there is no leader that could hand over".to_owned());
    }
    match row.role {
        Role::Leader => Some(format!("{name} is the leader already")),
        Role::Learner => Some(format!("{name} is a learner and cannot lead")),
        _ if !row.healthy() => Some(format!("{name} does not respond and cannot lead")),
        _ if !row.voter => Some(format!("{name} is not a voter")),
        _ if !row.serves(true) => Some(format!("{name} is cut off and cannot lead")),
        _ => None,
    }
}

/// What the action does to writes.
pub fn effect_on(shared: &Shared, action: MemberAction, row: &MemberRow) -> Consequence {
    let healthy = row.serves(shared.cluster.leader().is_some());
    let target = Target { voter: row.voter, healthy, leader: row.role == Role::Leader };
    consequence(shared.cluster.voters(), target, action)
}

pub fn question(shared: &Shared, action: MemberAction, name: &str) -> Question {
    let title = match action {
        MemberAction::Node(NodeAction::Wipe) => format!("Wipe the data of {name}?"),
        MemberAction::MoveLeader => format!("Move leadership to {name}?"),
        _ => format!("{} {name}?", text::capitalized(action.as_str())),
    };
    let is_pod = shared.cluster.site(name).is_some_and(|site| site.pod.is_some());
    let what = match action {
        MemberAction::Node(NodeAction::Kill | NodeAction::Restart) if is_pod => {
            "Its pod is deleted, and Kubernetes creates it again. Its data stays."
        }
        MemberAction::Node(NodeAction::Kill) => {
            "The process dies at once (SIGKILL), as in a crash. Its data stays."
        }
        MemberAction::Node(NodeAction::Stop) => "The process shuts down (SIGTERM). Its data stays.",
        MemberAction::Node(NodeAction::Start) => "The process starts.",
        MemberAction::Node(NodeAction::Restart) => {
            "The process shuts down and starts again on the same data."
        }
        MemberAction::Node(NodeAction::Pause) => {
            "The process is frozen (SIGSTOP): it exists, but does not respond."
        }
        MemberAction::Node(NodeAction::Resume) => "The process continues (SIGCONT).",
        MemberAction::Replace => {
            "The member is removed, and a new one with an empty data directory takes its place."
        }
        MemberAction::Node(NodeAction::Wipe) if !shared.session.local => {
            "Its data is moved aside on its host."
        }
        MemberAction::Node(NodeAction::Wipe) => "All data of this member is deleted.",
        MemberAction::MoveLeader => "The leader transfers leadership to it.",
    };
    let mut question =
        Question { title, lines: vec![what.to_owned()], severity: Severity::Harmless };
    if let Some(row) = shared.cluster.row(name) {
        let effect = effect_on(shared, action, &row);
        let host = row
            .process
            .as_ref()
            .and_then(|node| node.host.as_ref())
            .filter(|_| action.needs_supervisor());
        question.lines.extend(host.map(|host| format!("On {}: {}.", host.name, host.runs)));
        question.lines.push(effect.sentence);
        question.severity = effect.severity;
    }
    question
}

pub fn question_about_several(shared: &Shared, action: NodeAction, names: &[String]) -> Question {
    let title = format!("{} {}?", text::capitalized(action.as_str()), names.join(", "));
    let leader_known = shared.cluster.leader().is_some();
    let rows = shared.cluster.rows();
    let lost = rows.iter().filter(|row| names.contains(&row.name) && row.voter);
    let mut voters = shared.cluster.voters();
    voters.healthy =
        voters.healthy.saturating_sub(lost.filter(|row| row.serves(leader_known)).count());
    let (effect, severity) = match voters.has_quorum() {
        true => ("The others keep the quorum: writes continue.", Severity::Narrow),
        false => ("The others have no quorum: writes stop.", Severity::Outage),
    };
    let what = format!("{} at the same time.", text::count(names.len(), "node"));
    Question { title, lines: vec![what, effect.to_owned()], severity }
}

pub fn move_leader(shared: &Shared, out: &mut Outbox, name: &str) {
    let target = shared.cluster.row(name).and_then(|row| row.id);
    match (target, shared.cluster.leader_endpoint()) {
        (Some(target), Some(_)) => {
            out.send(Effect::MoveLeader { name: name.to_owned(), target });
        }
        _ => out.notify(Tone::Warn, "the leader's own endpoint does not respond from here"),
    }
}

/// The palette's entries for nodes and for the cluster as a whole.
pub fn entries(shared: &Shared) -> Vec<Entry> {
    let local = shared.session.local;
    // A remote member is replaced by a plan.
    let is_offered = move |action: &MemberAction| match action {
        MemberAction::Node(_) => shared.session.has_processes(),
        MemberAction::Replace => local,
        MemberAction::MoveLeader => true,
    };
    let actions = || MemberAction::all().filter(is_offered);
    let rows = shared.cluster.rows();
    let mut list = Vec::new();
    for action in actions() {
        for row in rows.iter().filter(|row| row.id.is_some() || row.node.is_some()) {
            let text = format!("{} {}", action.as_str(), row.name);
            list.push(entry(
                shared,
                text,
                about(action),
                Operation::Member(action, row.name.clone()),
            ));
        }
    }
    for action in actions() {
        list.extend(ROLES.iter().filter_map(|role| by_role(shared, action, role)));
    }
    if local {
        list.extend(whole_cluster(shared));
        list.extend(node_faults::entries(shared));
    }
    list
}

/// An entry for an operation, with the reason why it is refused now.
pub fn entry(
    shared: &Shared,
    text: impl Into<String>,
    about: impl Into<String>,
    operation: Operation,
) -> Entry {
    // Write access is offered when it is chosen.
    let refused = operation.refusal(shared).filter(|_| !shared.session.can_allow_writes());
    Entry::new(text, about, Command::Operate(operation)).refused(refused)
}

fn about(action: MemberAction) -> &'static str {
    match action {
        MemberAction::Node(NodeAction::Kill) => "SIGKILL",
        MemberAction::Node(NodeAction::Stop) => "SIGTERM",
        MemberAction::Node(NodeAction::Start) => "start the process",
        MemberAction::Node(NodeAction::Restart) => "stop, then start",
        MemberAction::Node(NodeAction::Pause) => "freeze the process (SIGSTOP)",
        MemberAction::Node(NodeAction::Resume) => "let it continue (SIGCONT)",
        MemberAction::Replace => "remove it and add a new member",
        MemberAction::Node(NodeAction::Wipe) => "delete its data",
        MemberAction::MoveLeader => "make it the leader",
    }
}

/// `kill leader`, `start all`: the role is resolved now, and the question names the nodes.
fn by_role(shared: &Shared, action: MemberAction, role: &str) -> Option<Entry> {
    let text = format!("{} {role}", action.as_str());
    let names = match action {
        MemberAction::Node(node_action) => select(shared, node_action, role),
        // They take one member, which has to run.
        _ if role == "leader" || role == "follower" => select(shared, NodeAction::Kill, role),
        _ => return None,
    };
    // A process that is down or frozen neither leads nor follows.
    let is_down = matches!(
        action,
        MemberAction::Node(NodeAction::Start | NodeAction::Resume | NodeAction::Wipe)
    );
    if is_down && (role.starts_with("follower") || role == "leader") {
        return None;
    }
    Some(match (names, action) {
        (Ok(names), MemberAction::Node(action)) => {
            entry(shared, text, names.join(", "), on_nodes(action, names))
        }
        (Ok(names), _) => {
            entry(shared, text, names.join(", "), Operation::Member(action, names.join(", ")))
        }
        (Err(problem), _) => Entry::new(text, "", Command::Nothing).refused(Some(problem)),
    })
}

/// `grow`, `backup` and the like.
fn whole_cluster(shared: &Shared) -> Vec<Entry> {
    let nodes = shared.cluster.nodes().iter().filter(|it| it.state != NodeState::Removed).count();
    // To the next odd size, which tolerates more failures than the even one before it.
    let more = nodes + 1 + nodes % 2;
    let fewer = nodes.saturating_sub(1 + nodes % 2);
    let entries = [
        ("grow", format!("add nodes: {nodes} → {more}"), Operation::Grow(more)),
        (
            "shrink",
            format!("remove the nodes added last: {nodes} → {fewer}"),
            Operation::Shrink(fewer),
        ),
        ("backup", "save a snapshot next to the cluster's data".to_owned(), Operation::Backup),
        ("restore", "create a new cluster from the last backup".to_owned(), Operation::Restore),
        ("heal", "remove the faults of all links".to_owned(), Operation::Heal),
        (
            "autopilot on",
            "restart or replace nodes that fail".to_owned(),
            Operation::Autopilot(true),
        ),
        ("autopilot off", "leave failed nodes to you".to_owned(), Operation::Autopilot(false)),
    ];
    entries.map(|(text, about, operation)| entry(shared, text, about, operation)).into()
}
