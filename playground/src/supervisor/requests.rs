//! Handles the requests of clients.
//!
//! A request is answered when its effect is reached: when `etcd-tui start n2` returns, n2 serves.
//! Until then it is a [`Pending`] request, which is checked after every input.

use std::{cmp::Reverse, time::Duration};

use health::quorum;
use protocol::{ClusterView, NodeAction, NodeState, Refusal, Reply, Request, Role};

use super::{Answered, Deadline, Supervisor};
use crate::faults::wal_files;
use crate::membership::Change;
use crate::nodes::Order;
use crate::spec::ClusterSpec;
use crate::{exit_reason, logs};
use protocol::selector::{Eligible, Selector};

/// Time limit for a started node to serve.
const READY_TIMEOUT: Duration = Duration::from_secs(30);

/// The state of the nodes that a request waits for.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum AwaitedState {
    /// The nodes are down.
    Down,
    /// The nodes serve.
    Ready,
    /// The nodes were restarted and serve.
    Restarted,
    /// The whole cluster is down.
    Closed,
}

/// A request that is not answered yet.
pub(super) struct Pending {
    goal: AwaitedState,
    nodes: Vec<String>,
    done: Vec<String>,
    deadline: Duration,
    answered: Option<Answered>,
}

impl Supervisor {
    pub(super) async fn on_request(&mut self, request: Request, answered: Answered) {
        if request.needs_root()
            && let Some(advice) = self.view().login_advice()
        {
            return drop(answered.send(Err(refuse(advice))));
        }
        let answer = match request {
            Request::View => Ok(Reply::View(Box::new(self.view()))),
            Request::Measurements => Ok(Reply::Measurements(self.measurements.all())),
            // Connections answer this themselves.
            Request::Subscribe { .. } => Ok(Reply::Done(Vec::new())),
            Request::Act { action, selector } => match self.act(action, &selector).await {
                Ok((done, None)) => Ok(Reply::Done(done)),
                Ok((done, Some((goal, nodes)))) => {
                    return self.wait_for(goal, nodes, done, answered);
                }
                Err(refusal) => Err(refusal),
            },
            Request::Fault { selector, fault } => {
                return self.fault(&selector, fault, answered).await;
            }
            Request::Replace { selector } => {
                return self.request_changes(self.replacements(&selector), answered);
            }
            Request::Grow { nodes } => return self.request_changes(self.growth(nodes), answered),
            Request::Shrink { nodes } => {
                return self.request_changes(self.shrinkage(nodes), answered);
            }
            Request::Recover => return self.request_changes(Ok(vec![Change::Recover]), answered),
            Request::Autopilot(is_on) => Ok(self.set_autopilot(is_on)),
            Request::Host { node, task } => return self.host(node, task, answered).await,
            Request::Link { from, to, fault } => self.link(&from, &to, fault),
            Request::SetProgram { node, program } => self.set_program(&node, &program),
            Request::Heal => Ok(self.heal_links()),
            Request::Clients => self.client_proxies().map(|it| Reply::Clients(it.view())),
            Request::Calls { since } => {
                self.client_proxies().map(|it| Reply::Calls(it.calls(since)))
            }
            Request::CallFault(rule) => return self.call_fault(rule, answered),
            Request::Login { name, password } => {
                return self.log_in(client::User { name, password }, answered);
            }
            Request::Backup => return self.backup(answered),
            Request::Restore { file, bump_revision } => {
                return self.restore(file, bump_revision, answered);
            }
            Request::Bootstrap { selector, state, token } => {
                self.bootstrap(&selector, state, &token).await
            }
            Request::Down { now } => {
                let done = vec![format!("cluster {} is down", self.spec.name)];
                self.wait_for(AwaitedState::Closed, Vec::new(), done, answered);
                return self.close(now).await;
            }
        };
        // The client may have gone.
        let _ = answered.send(answer);
    }

    fn set_program(&mut self, node: &str, program: &std::path::Path) -> Result<Reply, Refusal> {
        let version = self.spec.set_program(node, program)?;
        self.spec.save(&self.dirs.spec())?;
        Ok(Reply::Done(vec![format!("{node} runs etcd {version} from its next start on")]))
    }

    pub(super) fn view(&self) -> ClusterView {
        let mut view = self.nodes.view(&self.spec, self.now());
        view.event_seq = self.events.seq();
        // Right after a login the latest reports may still be from before it.
        view.needs_login &= !self.session.has_login();
        for node in &mut view.nodes {
            node.faults = self.faults_of(&node.name);
        }
        self.show_links(&mut view);
        self.show_clients(&mut view);
        view.autopilot = self.autopilot.as_ref().map(|it| it.status.clone());
        view.operation = self.active.as_ref().map(|active| active.operation());
        view
    }

    async fn act(
        &mut self,
        action: NodeAction,
        selector: &str,
    ) -> Result<(Vec<String>, Option<(AwaitedState, Vec<String>)>), Refusal> {
        let (order, eligible) = match action {
            NodeAction::Kill => (Order::Kill, Eligible::Live),
            NodeAction::Stop => (Order::Stop, Eligible::Live),
            NodeAction::Start => (Order::Start, Eligible::Dead),
            NodeAction::Restart => (Order::Restart, Eligible::Any),
            NodeAction::Pause => (Order::Pause, Eligible::Live),
            NodeAction::Resume => (Order::Resume, Eligible::Paused),
            NodeAction::Wipe => return self.wipe(selector).map(|done| (done, None)),
        };
        let selector: Selector = selector.parse().map_err(Refusal::from)?;
        let view = self.view();
        if selector == Selector::All && order == Order::Start && view.all_running() {
            return Ok((vec!["every node is running already".to_owned()], None));
        }
        let nodes = selector.resolve(&view, eligible)?;
        self.refuse_during_change(&nodes)?;
        let effects = self.nodes.order(order, &nodes, self.now()).map_err(refuse)?;
        self.execute(effects).await;
        let was = |name: &String| {
            view.node(name).map_or("", |node| match node.role {
                Role::Leader => " (it was the leader)",
                _ => "",
            })
        };
        let sentence = |name: &String| match action {
            NodeAction::Kill => format!("{name} is killed{}", was(name)),
            NodeAction::Stop => format!("{name} is stopped{}", was(name)),
            NodeAction::Start => format!("{name} is ready"),
            NodeAction::Restart => format!("{name} is ready again"),
            NodeAction::Pause => format!("{name} is paused{}", was(name)),
            NodeAction::Resume => format!("{name} is resumed"),
            NodeAction::Wipe => format!("{name} is wiped"),
        };
        let done = nodes.iter().map(sentence).collect();
        let goal = match action {
            NodeAction::Kill | NodeAction::Stop => Some((AwaitedState::Down, nodes)),
            NodeAction::Start => Some((AwaitedState::Ready, nodes)),
            NodeAction::Restart => Some((AwaitedState::Restarted, nodes)),
            NodeAction::Pause | NodeAction::Resume | NodeAction::Wipe => None,
        };
        Ok((done, goal))
    }

    fn wipe(&mut self, selector: &str) -> Result<Vec<String>, Refusal> {
        let selector: Selector = selector.parse().map_err(Refusal::from)?;
        let nodes = selector.resolve(&self.view(), Eligible::Any)?;
        self.refuse_during_change(&nodes)?;
        if let Some(live) = nodes.iter().find(|name| self.nodes.is_live(name)) {
            let stop = advice::stop(live, &self.spec.name);
            return Err(refuse(format!("{live} is running: {stop} first, then wipe it")));
        }
        let mut done = Vec::new();
        for node in &nodes {
            done.push(match self.dirs.trash_data(node).map_err(Refusal::from)? {
                Some(trash) => format!("{node} is wiped; its data is in {}", trash.display()),
                None => format!("{node} had no data"),
            });
            wal_files::flip_back(&self.dirs.bit_flip(node)).map_err(Refusal::from)?;
            self.events.note(Some(node.clone()), "wiped".to_owned());
        }
        Ok(done)
    }

    /// Refuses an order about a node that a membership change is working on.
    pub(super) fn refuse_during_change(&self, nodes: &[String]) -> Result<(), Refusal> {
        match &self.active {
            Some(active) if nodes.iter().any(|node| active.concerns(node)) => {
                Err(refuse(format!("a membership change is in progress: {}", active.operation())))
            }
            _ => Ok(()),
        }
    }

    pub(super) fn wait_for(
        &mut self,
        goal: AwaitedState,
        nodes: Vec<String>,
        done: Vec<String>,
        answered: Answered,
    ) {
        let timeout = READY_TIMEOUT * u32::try_from(nodes.len().max(1)).unwrap_or(1);
        let deadline = self.now() + timeout;
        self.due.push(Reverse((deadline, Deadline::Pending)));
        self.pending.push(Pending { goal, nodes, done, deadline, answered: Some(answered) });
        self.settle_pending();
    }

    /// Answers every pending request whose effect is reached or can no longer be reached.
    pub(super) fn settle_pending(&mut self) {
        let mut pending = std::mem::take(&mut self.pending);
        pending.retain_mut(|request| match self.settle(request) {
            None => true,
            Some(result) => {
                if let Some(answered) = request.answered.take() {
                    // The client may have gone.
                    let _ = answered.send(result.map(Reply::Done).map_err(refuse));
                }
                false
            }
        });
        self.pending = pending;
    }

    fn settle(&self, request: &Pending) -> Option<Result<Vec<String>, String>> {
        let nodes = || request.nodes.iter();
        let done = match request.goal {
            AwaitedState::Closed => self.nodes.is_closed(),
            AwaitedState::Down => nodes().all(|node| !self.nodes.is_live(node)),
            AwaitedState::Restarted if nodes().any(|node| self.nodes.has_turn(node)) => false,
            AwaitedState::Ready | AwaitedState::Restarted => {
                let failed: Vec<String> = nodes().filter_map(|node| self.failed(node)).collect();
                if !failed.is_empty() {
                    return Some(Err(failed.join("; ")));
                }
                if let Some(quorum) = self.missing_quorum() {
                    let waits = |node: &String| {
                        let quorum = ClusterSpec::count(quorum);
                        format!("{node} is started and will serve when {quorum} are running")
                    };
                    return Some(Ok(nodes().map(waits).collect()));
                }
                if let Some(lines) = self.started_but_cut_off(request) {
                    return Some(Ok(lines));
                }
                nodes().all(|node| self.is_running(node))
            }
        };
        if done {
            return Some(Ok(request.done.clone()));
        }
        // There is no time limit for stopping a cluster.
        if request.goal == AwaitedState::Closed || self.now() < request.deadline {
            return None;
        }
        let late: Vec<String> = nodes()
            .filter(|node| !self.is_running(node))
            .map(|node| self.not_ready(node))
            .collect();
        Some(Err(late.join("; ")))
    }

    /// The answer to a start whose nodes all serve, except isolated ones: they cannot become ready.
    fn started_but_cut_off(&self, request: &Pending) -> Option<Vec<String>> {
        let mut waiting = request.nodes.iter().filter(|node| !self.is_running(node)).peekable();
        if request.goal != AwaitedState::Ready || waiting.peek().is_none() {
            return None;
        }
        let view = self.view();
        let heal = advice::heal(&view.cluster);
        let line = |node: &String| match self.is_running(node) {
            true => format!("{node} is ready"),
            false => format!("{node} is started, but cut off: it will serve after {heal}"),
        };
        let are_cut_off = waiting.all(|node| crate::membership::is_isolated(&view, node));
        are_cut_off.then(|| request.nodes.iter().map(line).collect())
    }

    /// The size of a quorum, if fewer nodes are running: then none can become ready.
    fn missing_quorum(&self) -> Option<usize> {
        let names = self.nodes.names();
        let awake = |name: &&String| {
            matches!(self.nodes.state(name), Some((NodeState::Starting | NodeState::Running, _)))
        };
        let quorum = quorum(names.len());
        (names.iter().filter(awake).count() < quorum).then_some(quorum)
    }

    pub(super) fn is_running(&self, node: &str) -> bool {
        matches!(self.nodes.state(node), Some((NodeState::Running, _)))
    }

    /// Why a node that should become ready has ended.
    fn failed(&self, node: &str) -> Option<String> {
        let (state, why) = self.nodes.state(node)?;
        let ended = match state {
            NodeState::Removed => "it was removed",
            NodeState::Unknown => "its state is not known",
            NodeState::Stopped => "it was stopped",
            _ => "it has exited",
        };
        let why = why.map_or_else(String::new, |why| format!(": {why}"));
        (!state.is_live()).then(|| format!("{node} cannot serve, {ended}{why}"))
    }

    fn not_ready(&self, node: &str) -> String {
        let view = self.view();
        if crate::membership::is_isolated(&view, node) {
            return format!(
                "{node} runs, but is cut off: {} reconnects it",
                advice::heal(&view.cluster)
            );
        }
        let tail = logs::tail(&self.dirs.log(node), 0, 20).unwrap_or_default();
        let last =
            exit_reason::last_message(&tail).unwrap_or_else(|| "its log is empty".to_owned());
        let serving = self.nodes.facts().serving();
        format!("{node} does not serve yet ({serving} serving); its last log line: {last}")
    }
}

pub(super) fn refuse(text: impl Into<String>) -> Refusal {
    Refusal { usage: false, text: text.into() }
}
