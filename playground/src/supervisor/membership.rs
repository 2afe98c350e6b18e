//! Carries out membership changes: each [`Step`] here or by a request to the members.

use std::cmp::Reverse;

use protocol::{NodeState, Refusal, Reply};

use super::requests::refuse;
use super::{ActiveChange, Answered, Deadline, Input, Supervisor};
use crate::faults::wal_files;
use crate::membership::{MembershipChange, Next, Step, StepResult};
use crate::membership_client::{self, MemberRequest};
use crate::nodes::{Identity, Order};
use crate::ports;
use crate::spec::{ClusterSpec, NODES_MAX, NodeSpec};
use protocol::selector::{Eligible, Selector};

impl Supervisor {
    pub(super) async fn replace(&mut self, selector: &str, answered: Answered) {
        let planned = (|| {
            let selector: Selector = selector.parse().map_err(Refusal::from)?;
            let view = self.view();
            let mut nodes = selector.resolve(&view, Eligible::Any)?;
            // Nodes that are down first: each replacement makes the next one safer.
            nodes.sort_by_key(|name| view.node(name).is_some_and(|node| node.state.is_live()));
            nodes.reverse();
            let first = nodes.pop().ok_or_else(|| refuse("no node is selected"))?;
            for node in nodes.iter().chain([&first]) {
                self.refuse_unless_startable(self.spec.node(node))?;
            }
            let procedure = MembershipChange::replace(&view, &first).map_err(refuse)?;
            Ok((procedure, nodes))
        })();
        match planned {
            Ok((procedure, queue)) => self.begin(procedure, queue, answered).await,
            Err(refusal) => drop(answered.send(Err(refusal))),
        }
    }

    pub(super) async fn grow(&mut self, nodes: Option<usize>, answered: Answered) {
        let planned = (|| {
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
            MembershipChange::grow(&self.view(), &names).map_err(refuse)
        })();
        match planned {
            Ok(procedure) => self.begin(procedure, Vec::new(), answered).await,
            Err(refusal) => drop(answered.send(Err(refusal))),
        }
    }

    pub(super) async fn shrink(&mut self, nodes: Option<usize>, answered: Answered) {
        let planned = (|| {
            let present = self.spec.nodes.len();
            let total = nodes.unwrap_or(present.saturating_sub(1 + present % 2));
            if total >= present || total == 0 {
                return Err(refuse(format!(
                    "the cluster has {}: --nodes is the new size, 1 to {}",
                    ClusterSpec::count(present),
                    present.saturating_sub(1).max(1)
                )));
            }
            MembershipChange::shrink(&self.view(), total).map_err(refuse)
        })();
        match planned {
            Ok(procedure) => self.begin(procedure, Vec::new(), answered).await,
            Err(refusal) => drop(answered.send(Err(refusal))),
        }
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
                "{} could not be started again: its program {} does not exist",
                node.name,
                program.display()
            ))),
        }
    }

    async fn begin(
        &mut self,
        mut procedure: MembershipChange,
        queue: Vec<String>,
        answered: Answered,
    ) {
        if let Some(active) = &self.active {
            let text = format!(
                "another membership change is in progress: {}",
                active.procedure.operation()
            );
            return drop(answered.send(Err(refuse(text))));
        }
        let next = procedure.resume(self.now());
        self.procedures += 1;
        self.active = Some(ActiveChange {
            number: self.procedures,
            procedure,
            queue,
            said: Vec::new(),
            answered: Some(answered),
        });
        self.advance(next).await;
    }

    /// Retries the current step.
    pub(super) async fn resume_procedure(&mut self, number: u64) {
        let now = self.now();
        let Some(active) = self.active.as_mut().filter(|active| active.number == number) else {
            return;
        };
        let next = active.procedure.resume(now);
        self.advance(next).await;
    }

    pub(super) async fn on_answer(&mut self, number: u64, answer: StepResult) {
        let now = self.now();
        let Some(active) = self.active.as_mut().filter(|active| active.number == number) else {
            return;
        };
        let next = active.procedure.answer(answer, now);
        self.advance(next).await;
    }

    /// Ends the membership change because the cluster is going down.
    pub(super) async fn abandon_procedure(&mut self, why: &str) {
        if self.active.is_some() {
            self.advance(Next::Finished(Err(format!("abandoned: {why}")))).await;
        }
    }

    async fn advance(&mut self, mut next: Next) {
        loop {
            let Some(number) = self.active.as_ref().map(|active| active.number) else { return };
            match next {
                Next::Wait { until, note } => {
                    if let Some(note) = note {
                        self.events.note(None, note);
                    }
                    return self.due.push(Reverse((until, Deadline::MembershipChange(number))));
                }
                Next::Do(step) => {
                    let Some(answer) = self.perform(number, step).await else { return };
                    let now = self.now();
                    let Some(active) = self.active.as_mut() else { return };
                    next = active.procedure.answer(answer, now);
                }
                Next::Finished(result) => match self.finish(result) {
                    Some(following) => next = following,
                    None => return,
                },
            }
        }
    }

    /// Ends the current change, and begins the next one if more nodes are to be replaced.
    fn finish(&mut self, result: Result<String, String>) -> Option<Next> {
        let mut active = self.active.take()?;
        let (kind, text) = match &result {
            Ok(text) => (protocol::EventKind::Plain, text.clone()),
            Err(text) => (protocol::EventKind::Failure, text.clone()),
        };
        self.events.record(kind, None, text.clone());
        active.said.push(text);
        if result.is_ok()
            && let Some(node) = active.queue.pop()
        {
            match MembershipChange::replace(&self.view(), &node) {
                Ok(mut procedure) => {
                    let next = procedure.resume(self.now());
                    self.procedures += 1;
                    self.active =
                        Some(ActiveChange { number: self.procedures, procedure, ..active });
                    return Some(next);
                }
                Err(why) => active.said.push(why.clone()),
            }
            active.queue.push(node);
        }
        let answer = match result {
            Ok(_) if active.queue.is_empty() => Ok(Reply::Done(active.said)),
            _ => Err(refuse(active.said.join("; "))),
        };
        if let Some(answered) = active.answered.take() {
            // The client may have gone.
            let _ = answered.send(answer);
        }
        None
    }

    /// Carries out a step. Returns `None` if the result arrives later as an input.
    async fn perform(&mut self, number: u64, step: Step) -> Option<StepResult> {
        tracing::debug!(?step, "membership change");
        match step {
            Step::Stop { node } => Some(self.stop_step(&node).await),
            Step::Renew { node } => Some(self.renew(&node)),
            Step::Start { node } => Some(self.start_step(&node).await),
            Step::Forget { node } => Some(self.forget(&node)),
            Step::Promote { ref node } | Step::Serve { ref node } if self.has_ended(node) => {
                let (state, why) = self.nodes.state(node)?;
                Some(StepResult::Failed(format!(
                    "{node} {}: {}",
                    state.as_str(),
                    why.unwrap_or("?")
                )))
            }
            Step::Serve { node } => Some(match self.nodes.serves_as_voter(&node) {
                true => StepResult::Done,
                false => StepResult::Unreachable(format!("{node} does not serve yet")),
            }),
            Step::MoveAway { node } => {
                self.ask(number, &node, |peer_url| MemberRequest::MoveAway { peer_url })
            }
            Step::Remove { node } => {
                self.ask(number, &node, |peer_url| MemberRequest::Remove { peer_url })
            }
            Step::Add { node } => {
                self.ask(number, &node, |peer_url| MemberRequest::Add { peer_url })
            }
            Step::Promote { node } => {
                self.ask(number, &node, |peer_url| MemberRequest::Promote { peer_url })
            }
            Step::Verify => {
                let running =
                    self.nodes.names().into_iter().filter(|name| {
                        matches!(self.nodes.state(name), Some((NodeState::Running, _)))
                    });
                let clients = running
                    .filter_map(|name| Some((name.clone(), self.channels.get(&name)?.clone())))
                    .collect();
                self.ask_leader(number, MemberRequest::Verify { clients })
            }
        }
    }

    fn has_ended(&self, node: &str) -> bool {
        !self.nodes.is_live(node)
    }

    fn ask(
        &self,
        number: u64,
        node: &str,
        request: impl FnOnce(String) -> MemberRequest,
    ) -> Option<StepResult> {
        match self.plan_of(node) {
            Ok(spec) => self.ask_leader(number, request(spec.peer_url())),
            Err(why) => Some(StepResult::Failed(why)),
        }
    }

    fn ask_leader(&self, number: u64, request: MemberRequest) -> Option<StepResult> {
        let leader = self.nodes.leader_name().and_then(|name| self.channels.get(&name));
        let Some(leader) = leader.cloned() else {
            return Some(StepResult::Unreachable("there is no leader".to_owned()));
        };
        let inbox = self.inbox.clone();
        tokio::spawn(async move {
            let answer = membership_client::request(leader, request).await;
            // The supervisor may have ended.
            let _ = inbox.send(Input::Stepped(number, answer)).await;
        });
        None
    }

    /// The plan of the node; a new one if it is not in the plan yet.
    fn plan_of(&self, node: &str) -> Result<NodeSpec, String> {
        if let Some(spec) = self.spec.node(node) {
            return Ok(spec.clone());
        }
        let spec = self.spec.plan_joining().map_err(|error| error.to_string())?;
        for port in spec.ports() {
            if let Some(why) = ports::busy(port) {
                return Err(why);
            }
        }
        if spec.name == node { Ok(spec) } else { Err(format!("there is no node {node}")) }
    }

    /// `Unreachable` makes the change repeat this step until the process has ended.
    async fn stop_step(&mut self, node: &str) -> StepResult {
        if self.has_ended(node) {
            return StepResult::Done;
        }
        if !self.nodes.has_turn(node) {
            match self.nodes.order(Order::Stop, &[node.to_owned()], self.now()) {
                Ok(effects) => self.execute(effects).await,
                Err(why) => return StepResult::Failed(why),
            }
        }
        StepResult::Unreachable(format!("{node} is still stopping"))
    }

    fn renew(&mut self, node: &str) -> StepResult {
        let renewed = (|| {
            let spec = self.plan_of(node)?;
            let text = |error: crate::PlaygroundError| error.to_string();
            self.dirs.create_node(node).map_err(text)?;
            self.dirs.trash_data(node).map_err(text)?;
            wal_files::flip_back(&self.dirs.bit_flip(node)).map_err(text)?;
            if self.spec.node(node).is_none() {
                self.spec.enroll(spec.clone());
                self.nodes.enroll(Identity {
                    name: node.to_owned(),
                    client_url: spec.client_url(),
                    peer_url: spec.peer_url(),
                    log_path: self.dirs.log(node).display().to_string(),
                    member_id: None,
                });
            }
            self.spec.rejoin(node);
            self.nodes.forget_member_id(node);
            self.spec.save(&self.dirs.spec()).map_err(text)
        })();
        renewed.map_or_else(StepResult::Failed, |()| StepResult::Done)
    }

    async fn start_step(&mut self, node: &str) -> StepResult {
        match self.nodes.order(Order::Start, &[node.to_owned()], self.now()) {
            Ok(effects) => self.execute(effects).await,
            Err(why) => return StepResult::Failed(why),
        }
        StepResult::Done
    }

    fn forget(&mut self, node: &str) -> StepResult {
        if self.nodes.is_listed(node) {
            return StepResult::Unreachable(format!("{node} is still in the member list"));
        }
        if !self.nodes.forget(node) {
            return StepResult::Failed(format!("{node} is still running"));
        }
        self.close_proxy(node);
        self.spec.nodes.retain(|spec| spec.name != node);
        let kept = self.dirs.trash_data(node).and_then(|_| self.spec.save(&self.dirs.spec()));
        self.events.note(Some(node.to_owned()), "left the cluster".to_owned());
        self.save_state();
        kept.map_or_else(|error| StepResult::Failed(error.to_string()), |()| StepResult::Done)
    }
}
