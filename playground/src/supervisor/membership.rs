//! Runs the changes that clients and the autopilot ask for, on the engine for plans.
//!
//! Invariant: one change runs at a time, and goes on when its client disconnects.

use protocol::selector::{Eligible, Selector};
use protocol::{EventKind, Operation, Refusal, Reply};
use tokio::sync::watch;
use tokio::task::JoinSet;

use super::requests::refuse;
use super::{Answered, Input, Supervisor};
use crate::autopilot::Autopilot;
use crate::membership::{Change, is_isolated, repair};
use crate::ports;
use crate::spec::{ClusterSpec, NODES_MAX, NodeSpec};

/// The change in progress.
pub(super) struct ActiveChange {
    change: Change,
    title: String,
    step: watch::Receiver<String>,
    /// The changes after this one, the next one last.
    queue: Vec<Change>,
    said: Vec<String>,
    answered: Option<Answered>,
    _task: JoinSet<()>,
}

impl ActiveChange {
    pub fn operation(&self) -> Operation {
        Operation { title: self.title.clone(), step: self.step.borrow().clone() }
    }

    /// Whether it gives this node another membership.
    pub fn concerns(&self, node: &String) -> bool {
        match &self.change {
            Change::Replace(name) => name == node,
            Change::Grow(names) | Change::Shrink(names) => names.contains(node),
            Change::Start(_) | Change::Recover => false,
        }
    }
}

impl Supervisor {
    pub(super) fn replacements(&self, selector: &str) -> Result<Vec<Change>, Refusal> {
        let view = self.view();
        let mut nodes = selector.parse::<Selector>()?.resolve(&view, Eligible::Any)?;
        // Nodes that are down first: each replacement makes the next one safer.
        nodes.sort_by_key(|name| view.node(name).is_some_and(|node| node.state.is_live()));
        for node in &nodes {
            self.refuse_unless_startable(self.spec.node(node))?;
            if is_isolated(&view, node) {
                let heal = advice::heal(&view.cluster);
                return Err(refuse(format!(
                    "{node} is cut off, and its new member would be, too: {heal} first"
                )));
            }
        }
        Ok(nodes.into_iter().rev().map(Change::Replace).collect())
    }

    pub(super) fn growth(&self, nodes: Option<usize>) -> Result<Vec<Change>, Refusal> {
        let present = self.spec.nodes.len();
        let total = nodes.unwrap_or(present + 1 + present % 2);
        ClusterSpec::check_count(total).map_err(Refusal::from)?;
        if total <= present {
            return Err(refuse(format!(
                "the cluster has {} already: --nodes is the new size, {} to {NODES_MAX}",
                ClusterSpec::count(present),
                present + 1
            )));
        }
        let mut planned = self.spec.clone();
        let mut names = Vec::new();
        for _ in present..total {
            let node = planned.plan_joining().map_err(Refusal::from)?;
            self.refuse_unless_startable(Some(&node))?;
            if let Some(why) = node.ports().into_iter().find_map(ports::busy) {
                return Err(refuse(format!("{} cannot be added: {why}", node.name)));
            }
            names.push(node.name.clone());
            planned.enroll(node);
        }
        Ok(vec![Change::Grow(names)])
    }

    pub(super) fn shrinkage(&self, nodes: Option<usize>) -> Result<Vec<Change>, Refusal> {
        let present = self.spec.nodes.len();
        let total = nodes.unwrap_or(present.saturating_sub(1 + present % 2));
        if total >= present || total == 0 {
            return Err(refuse(format!(
                "the cluster has {}: --nodes is the new size, 1 to {}",
                ClusterSpec::count(present),
                present.saturating_sub(1).max(1)
            )));
        }
        Ok(vec![Change::Shrink(self.nodes.names().into_iter().skip(total).rev().collect())])
    }

    /// Checks that the node can join as a new member, before the old member is removed.
    fn refuse_unless_startable(&self, node: Option<&NodeSpec>) -> Result<(), Refusal> {
        let Some(node) = node else { return Ok(()) };
        if let Some(why) = self.spec.too_old_to_join(node) {
            return Err(refuse(why));
        }
        let program = self.spec.binary_of(node).map_or(&self.programs.node, |binary| &binary.path);
        match program.is_file() {
            true => Ok(()),
            false => Err(refuse(format!(
                "{} could not be started again: its binary {} does not exist",
                node.name,
                program.display()
            ))),
        }
    }

    /// Begins the changes of a request, the last one first.
    pub(super) fn request_changes(
        &mut self,
        changes: Result<Vec<Change>, Refusal>,
        answered: Answered,
    ) {
        let refusal = match (&self.active, changes) {
            (Some(active), _) => {
                refuse(format!("another membership change is in progress: {}", active.operation()))
            }
            (None, Err(refusal)) => refusal,
            (None, Ok(queue)) => return self.begin(queue, Vec::new(), Some(answered)),
        };
        // The client may have gone.
        let _ = answered.send(Err(refusal));
    }

    fn begin(&mut self, mut queue: Vec<Change>, said: Vec<String>, answered: Option<Answered>) {
        let Some(change) = queue.pop() else {
            return drop(answered.map(|it| it.send(Ok(Reply::Done(said)))));
        };
        let present = self.spec.nodes.len();
        let title = match &change {
            Change::Replace(node) => format!("replacing {node}"),
            Change::Grow(nodes) => {
                format!("growing to {}", ClusterSpec::count(present + nodes.len()))
            }
            Change::Shrink(nodes) => {
                format!("shrinking to {}", ClusterSpec::count(present - nodes.len()))
            }
            Change::Start(node) => format!("restarting {node}"),
            Change::Recover => "recovering the quorum".to_owned(),
        };
        let (progress, step) = watch::channel(String::new());
        let progress = Box::new(move |text: &str| drop(progress.send_replace(text.to_owned())));
        let (run, inbox) = (
            (self.programs.run_change)(self.spec.name.clone(), change.clone(), progress),
            self.inbox.clone(),
        );
        let mut task = JoinSet::new();
        // Sending fails only when the supervisor has ended.
        task.spawn(async move { drop(inbox.send(Input::Changed(run.await)).await) });
        self.active =
            Some(ActiveChange { change, title, step, queue, said, answered, _task: task });
    }

    /// Ends the change in progress, and begins the next one.
    pub(super) fn on_changed(&mut self, result: Result<String, Refusal>) {
        let Some(ActiveChange { change, title, queue, mut said, answered, .. }) =
            self.active.take()
        else {
            return;
        };
        let text = match (&result, &change) {
            (Ok(verified), Change::Replace(node)) => format!("{node} is replaced, {verified}"),
            (Ok(verified), Change::Grow(_) | Change::Shrink(_)) => {
                format!("the cluster has {}, {verified}", ClusterSpec::count(self.spec.nodes.len()))
            }
            (Ok(_), Change::Start(node)) => format!("{node} is started"),
            (Ok(verified), Change::Recover) => format!("the cluster has a quorum, {verified}"),
            (Err(why), _) => format!("{title} stopped: {why}{}", self.remedy(&change)),
        };
        self.events.record(
            if result.is_ok() { EventKind::Plain } else { EventKind::Failure },
            None,
            text.clone(),
        );
        if let Some(autopilot) = &mut self.autopilot {
            autopilot.ended(result.is_err().then_some(&text));
        }
        said.push(text);
        match result {
            Ok(_) => self.begin(queue, said, answered),
            Err(_) => drop(answered.map(|it| it.send(Err(refuse(said.join("; ")))))),
        }
    }

    /// The commands that bring back the other nodes that do not serve, in parentheses.
    fn remedy(&self, change: &Change) -> String {
        let mut view = self.view();
        view.nodes.retain(
            |it| !matches!(change, Change::Replace(node) | Change::Start(node) if *node == it.name),
        );
        match view.nodes.iter().all(|it| it.state == protocol::NodeState::Running && !it.cut_off) {
            _ if view.nodes.is_empty() => format!(" ({})", advice::grow(&view.cluster)),
            true => String::new(),
            false => format!(" ({})", repair(&view)),
        }
    }

    pub(super) fn set_autopilot(&mut self, is_on: bool) -> Reply {
        self.autopilot = is_on.then(Autopilot::default);
        let text = format!("the autopilot is {}", if is_on { "on" } else { "off" });
        self.events.note(None, text.clone());
        self.steer();
        Reply::Done(vec![text])
    }

    /// Lets the autopilot decide.
    pub(super) fn steer(&mut self) {
        let Some(mut autopilot) = self.autopilot.take() else { return };
        if let Some(change) = autopilot.tick(&self.view(), self.now()) {
            self.events.note(None, format!("autopilot: {}", autopilot.status));
            let changes = match change {
                Change::Replace(node) => self.replacements(&node),
                other => Ok(vec![other]),
            };
            match changes {
                Ok(queue) => self.begin(queue, Vec::new(), None),
                Err(refusal) => autopilot.ended(Some(&refusal.text)),
            }
        }
        self.autopilot = Some(autopilot);
    }
}
