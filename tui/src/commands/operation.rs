//! Operations: changes of the cluster that the user can ask for, from a screen or the palette.
//!
//! An operation knows why it is refused now, what it would do to clients, and which requests carry
//! it out. All of that is derived from the shared state. The refusal is checked again when the user
//! has confirmed, because the cluster may have changed meanwhile.

use super::dialog::{Confirm, Question, Subject};
use super::links::{self, LinkChange};
use super::{Command, Outbox, call_faults, drills, node_faults, nodes};
use crate::cluster::shared::Shared;
use crate::messages::effect::Effect;
use crate::messages::supervisor::SupervisorCommand;
use crate::widgets::theme::Tone;
use operations::cluster::quorum::{MemberAction, Severity};
use operations::plans::PlanKind;
use protocol::call_fault::CallRule;
use protocol::{ApplicationKind, NodeAction, NodeFault, Request};

/// The largest cluster that the supervisor creates.
const NODES_MAX: usize = 9;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Member(MemberAction, String),
    /// The same action on several nodes at once.
    Nodes(NodeAction, Vec<String>),
    /// Add nodes until there are this many.
    Grow(usize),
    /// Remove nodes until there are this many.
    Shrink(usize),
    /// Turn the autopilot on or off.
    Autopilot(bool),
    Backup,
    /// Create the cluster again from the last backup.
    Restore,
    /// Remove the faults of all links and calls.
    Heal,
    Links(LinkChange),
    CallFault(CallRule),
    Fault {
        node: String,
        fault: NodeFault,
    },
    Drill {
        id: String,
        application: Option<ApplicationKind>,
        /// Whether it runs on a cluster created for it, and not on this one.
        own_cluster: bool,
    },
}

impl Operation {
    /// Why it cannot be done now; `None` if it can.
    pub fn refusal(&self, shared: &Shared) -> Option<String> {
        match self {
            Self::Member(action, name) => return nodes::refusal(shared, *action, name),
            Self::Links(_) | Self::Heal => return links::refusal(shared),
            Self::CallFault(_) => return call_faults::refusal(shared),
            Self::Fault { fault, .. } => return node_faults::refusal(shared, *fault),
            Self::Drill { id, own_cluster, .. } => {
                return drills::refusal_as_confirmed(shared, id, *own_cluster);
            }
            _ => {}
        }
        if let Some(reason) = shared.supervisor_refusal() {
            return Some(reason);
        }
        match self {
            Self::Nodes(action, names) if names.is_empty() => {
                Some(format!("there is no node to {}", action.as_str()))
            }
            Self::Nodes(action, names) => {
                let nodes = shared.cluster.nodes().iter().filter(|node| names.contains(&node.name));
                nodes.filter_map(|node| node.refusal(action.as_str())).next().cloned()
            }
            Self::Grow(nodes) if *nodes > NODES_MAX => {
                Some(format!("a cluster has at most {NODES_MAX} nodes"))
            }
            Self::Shrink(0) => Some("a cluster has at least one node".to_owned()),
            Self::Restore if shared.cluster.nodes().iter().any(|node| node.state.is_live()) => {
                Some("all nodes must be stopped first: `stop all`".to_owned())
            }
            _ => None,
        }
    }

    /// Whether it is carried out without a question, because it takes nothing away from clients.
    fn is_harmless(&self) -> bool {
        match self {
            Self::Member(MemberAction::Node(action), _) | Self::Nodes(action, _) => {
                matches!(action, NodeAction::Start | NodeAction::Resume)
            }
            Self::Member(..) => false,
            Self::Backup | Self::Heal | Self::Autopilot(_) => true,
            Self::Links(change) => change.is_harmless(),
            Self::Fault { fault, .. } => *fault == NodeFault::None,
            Self::CallFault(_) => false,
            Self::Grow(_) | Self::Shrink(_) | Self::Restore | Self::Drill { .. } => false,
        }
    }

    /// An action on pods that may have risks besides an outage. Only a plan can ask about those.
    fn as_plan_on_pods(&self, shared: &Shared) -> Option<PlanKind> {
        let (action, names) = match self.clone() {
            Self::Member(MemberAction::Node(action), name) => (action, vec![name]),
            Self::Nodes(action, names) => (action, names),
            _ => return None,
        };
        let mut pods = shared.cluster.sites.iter().filter_map(|site| site.pod.as_ref());
        let may_have_risks = pods.any(|pod| match action {
            NodeAction::Wipe => true,
            NodeAction::Start => !pod.is_ready && !pod.is_held(),
            _ => !pod.is_ready || !pod.hazards.is_empty(),
        });
        if may_have_risks { Some(PlanKind::Act(action, names)) } else { None }
    }

    /// Carries it out, or opens the question whether to do so, or shows why not.
    pub fn start(self, shared: &mut Shared, out: &mut Outbox) {
        if let Some(plan) = self.as_plan_on_pods(shared).filter(|_| self.refusal(shared).is_none())
        {
            return out.run(Command::OpenPlan(plan));
        }
        if self.is_harmless() || self.refusal(shared).is_some() {
            return self.perform(shared, out);
        }
        let label = self.button();
        let subject = Subject::Operation(self.clone());
        out.run(Command::Ask(Confirm::cancel_or(subject, label, Command::Perform(self))));
    }

    /// The button that confirms it.
    fn button(&self) -> String {
        match self {
            Self::Member(MemberAction::MoveLeader, name) => format!("Make {name} leader"),
            Self::CallFault(rule) => format!("Inject {}", rule.fault),
            Self::Drill { .. } => "Run the drill".to_owned(),
            _ => text::capitalized(&self.to_string()),
        }
    }

    pub fn question(&self, shared: &Shared) -> Question {
        let (title, line, severity) = match self {
            Self::Member(action, name) => return nodes::question(shared, *action, name),
            Self::Nodes(action, names) => {
                return nodes::question_about_several(shared, *action, names);
            }
            Self::Links(change) => return links::question(shared, change),
            Self::CallFault(rule) => return call_faults::question(rule),
            Self::Fault { node, fault } => return node_faults::question(shared, node, *fault),
            Self::Drill { id, application, own_cluster } => {
                return drills::question(shared, id, *application, *own_cluster);
            }
            Self::Grow(nodes) => (
                format!("Grow to {}?", text::count(*nodes, "node")),
                "New members join as learners and are promoted when they have caught up.",
                Severity::Harmless,
            ),
            Self::Shrink(nodes) => (
                format!("Shrink to {}?", text::count(*nodes, "node")),
                "The members that were added last are removed, and their data is deleted.",
                Severity::Harmless,
            ),
            Self::Restore => (
                "Restore the last backup?".to_owned(),
                "A new cluster is created from the backup. Later writes are lost.",
                Severity::Outage,
            ),
            Self::Backup => ("Save a backup?".to_owned(), "", Severity::Harmless),
            Self::Autopilot(_) => (format!("Turn the {self}?"), "", Severity::Harmless),
            Self::Heal => ("Heal all links?".to_owned(), "", Severity::Harmless),
        };
        Question { title, lines: vec![line.to_owned()], severity }
    }

    /// Carries it out, or shows why not.
    pub fn perform(self, shared: &mut Shared, out: &mut Outbox) {
        if let Some(reason) = self.refusal(shared) {
            out.notify(Tone::Warn, reason);
            return;
        }
        shared.cluster.history.note_action(self.to_string());
        if let Self::Member(MemberAction::MoveLeader, name) = &self {
            return nodes::move_leader(shared, out, name);
        }
        if let Self::Drill { id, application, own_cluster } = self {
            shared.drills.start(&id);
            let command = SupervisorCommand::StartDrill { id, application, own_cluster };
            return out.send(Effect::Supervisor(command));
        }
        out.notify(Tone::Text, format!("requested: {self}"));
        out.request(self.requests());
    }

    /// The same on a remote cluster, where an outage needs consent.
    pub fn perform_with_outage(self, shared: &mut Shared, out: &mut Outbox, absent: Vec<String>) {
        if self.refusal(shared).is_none() {
            out.send(Effect::Supervisor(SupervisorCommand::AcceptOutage(absent)));
        }
        self.perform(shared, out);
    }

    /// The requests that carry it out.
    fn requests(self) -> Vec<Request> {
        vec![match self {
            Self::Member(action, name) => act(action, name),
            Self::Nodes(action, names) => Request::Act { action, selector: names.join(",") },
            Self::Grow(nodes) => Request::Grow { nodes: Some(nodes) },
            Self::Shrink(nodes) => Request::Shrink { nodes: Some(nodes) },
            Self::Backup => Request::Backup,
            Self::Restore => return restore(),
            Self::Autopilot(is_on) => Request::Autopilot(is_on),
            Self::Heal => Request::Heal,
            Self::CallFault(rule) => Request::CallFault(rule),
            Self::Links(change) => return change.requests(),
            Self::Fault { node, fault } => Request::Fault { selector: node, fault },
            Self::Drill { .. } => return Vec::new(),
        }]
    }
}

/// What the message and the button call it.
impl std::fmt::Display for Operation {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Member(action, name) => write!(f, "{} {name}", action.as_str()),
            Self::Nodes(action, names) => write!(f, "{} {}", action.as_str(), names.join(", ")),
            Self::Grow(nodes) => write!(f, "grow to {}", text::count(*nodes, "node")),
            Self::Shrink(nodes) => write!(f, "shrink to {}", text::count(*nodes, "node")),
            Self::Backup => f.write_str("backup"),
            Self::Restore => f.write_str("restore the last backup"),
            Self::Autopilot(is_on) => write!(f, "autopilot {}", if *is_on { "on" } else { "off" }),
            Self::Heal => f.write_str("heal all links"),
            Self::CallFault(rule) => write!(f, "client {rule}"),
            Self::Links(change) => f.write_str(&change.title),
            Self::Fault { node, fault } => write!(f, "fault {node} {fault}"),
            Self::Drill { id, .. } => write!(f, "drill {id}"),
        }
    }
}

/// The request for an action on the nodes that `selector` names. Leadership moves without the
/// supervisor.
fn act(action: MemberAction, selector: String) -> Request {
    match action {
        MemberAction::Node(action) => Request::Act { action, selector },
        MemberAction::Replace | MemberAction::MoveLeader => Request::Replace { selector },
    }
}

/// Restores the last backup and starts the new cluster.
pub fn restore() -> Vec<Request> {
    let restore = Request::Restore { file: None, bump_revision: 0 };
    vec![restore, Request::Act { action: NodeAction::Start, selector: "all".to_owned() }]
}
