//! Replacing, adding and removing members, as a pure state machine.
//!
//! A [`MembershipChange`] is a list of [`Step`]s. The supervisor carries out one at a time and returns
//! its result ([`StepResult`]), which decides whether to continue, to retry later or to give up. Time is
//! an argument.
//!
//! The order of the steps keeps the quorum:
//! - *Replace* removes the old member before it adds the new one. Otherwise a cluster of three with
//!   one member down would become a cluster of four with two members that do not run.
//! - Steps that the cluster may refuse come before irreversible ones: a node is stopped only after
//!   its member was removed.
//! - New members join as learners and are promoted when they have caught up, so a new member that is
//!   slow or does not start never counts towards the quorum.
//! - *Shrink* removes the members that were added last, after moving leadership away from them.
//!
//! Some refusals are temporary and are retried: `unhealthy cluster`, until all peers have been
//! connected for 5 s, and `can only promote a learner member which is in sync with leader`.

use client::{Failure, FailureKind};
use std::collections::VecDeque;
use std::time::Duration;

use health::quorum;
use protocol::{ClusterView, LinkFault, NodeState, Operation, Role};

use crate::spec::ClusterSpec;

/// How long a step is retried while the cluster is unhealthy.
const HEALTH_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a learner may take to catch up.
const CATCH_UP_TIMEOUT: Duration = Duration::from_secs(300);
/// How long a step is retried while there is no leader or no answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(20);
/// How long a promoted node may take to serve. An etcd serves clients only after it has published its
/// client URLs, which it retries every 7 s.
const SERVE_TIMEOUT: Duration = Duration::from_secs(60);
/// Between two attempts.
const PAUSE: Duration = Duration::from_millis(250);

/// One step of a membership change.
#[derive(Clone, Debug, Eq, PartialEq)]
#[allow(missing_docs, reason = "all fields are the node's name")]
pub enum Step {
    /// Transfer leadership to another voter, if this node is the leader.
    MoveAway { node: String },
    /// Stop the process, if there is one.
    Stop { node: String },
    /// Remove the member with this node's peer URL, if there is one.
    Remove { node: String },
    /// Add a learner with this node's peer URL, unless there is such a member.
    Add { node: String },
    /// Move the data aside and let the node join the existing cluster at its next start.
    Renew { node: String },
    /// Start the process.
    Start { node: String },
    /// Promote the learner, unless it is a voter already.
    Promote { node: String },
    /// Wait until the node serves as a voter.
    Serve { node: String },
    /// Remove the node from the plan and move its data aside.
    Forget { node: String },
    /// Compare the HashKV of all members at one revision.
    Verify,
}

/// Result of a step.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum StepResult {
    /// Done, or nothing had to be done.
    Done,
    /// etcd refused, with this error.
    Refused(Failure),
    /// The hashes of members differ, perhaps only for now.
    Unequal(String),
    /// No answer, or no leader.
    Unreachable(String),
    /// It failed, and a retry would not help.
    Failed(String),
}

/// What to do next.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Next {
    /// Carry out this step and return its [`StepResult`].
    Do(Step),
    /// Call [`MembershipChange::resume`] at this time.
    Wait {
        /// The time of the next attempt.
        until: Duration,
        /// A message for the user, once a second.
        note: Option<String>,
    },
    /// The change has ended, with this result in one sentence.
    Finished(Result<String, String>),
}

/// A membership change in progress.
#[derive(Debug)]
pub struct MembershipChange {
    title: String,
    done: String,
    steps: VecDeque<Step>,
    /// When the current step was first attempted.
    since: Option<Duration>,
    noted: Option<u64>,
    /// What to do about voters that did not serve at the start.
    repair: Option<String>,
}

impl MembershipChange {
    /// Replaces a node: removes its member and adds a new one with the same name and ports.
    pub fn replace(view: &ClusterView, node: &str) -> Result<Self, String> {
        let target = view.node(node).ok_or_else(|| format!("there is no node {node}"))?;
        // The node itself does not count: it is removed.
        let others = view.serving - usize::from(serves(view, node) && target.role != Role::Learner);
        if view.voters <= 1 {
            return Err(format!(
                "{node} holds the only copy of the data: {} first, then replace it",
                advice::grow(&view.cluster)
            ));
        }
        if others < quorum(view.voters) {
            // Adding a member needs a quorum, too.
            let fix = match view.serving >= quorum(view.voters) && others + 1 == view.voters {
                true => format!("{} first", advice::grow(&view.cluster)),
                false => repair(view),
            };
            return Err(format!(
                "replacing {node} needs {} other serving voters, and there are {others}: {fix}",
                quorum(view.voters)
            ));
        }
        if is_isolated(view, node) {
            return Err(format!(
                "{node} is cut off, and its new member would be, too: {} first",
                advice::heal(&view.cluster)
            ));
        }
        let node = || node.to_owned();
        let steps = [
            Step::MoveAway { node: node() },
            Step::Remove { node: node() },
            Step::Stop { node: node() },
            Step::Add { node: node() },
            Step::Renew { node: node() },
            Step::Start { node: node() },
            Step::Promote { node: node() },
            Step::Serve { node: node() },
            Step::Verify,
        ];
        Ok(Self::new(
            format!("replacing {}", node()),
            format!("{} is replaced, all members have the same data", node()),
            steps,
        ))
    }

    /// Adds nodes that are not in the plan yet, one after the other.
    pub fn grow(view: &ClusterView, nodes: &[String]) -> Result<Self, String> {
        if view.serving < quorum(view.voters) {
            return Err(format!(
                "cannot add members without a quorum ({} of {} voters serve): {}",
                view.serving,
                view.voters,
                repair(view)
            ));
        }
        let mut steps = Vec::new();
        for node in nodes {
            let node = || node.clone();
            steps.extend([
                Step::Add { node: node() },
                Step::Renew { node: node() },
                Step::Start { node: node() },
                Step::Promote { node: node() },
                Step::Serve { node: node() },
            ]);
        }
        steps.push(Step::Verify);
        let total = view.nodes.len() + nodes.len();
        let growing = Self::new(
            format!("growing to {}", ClusterSpec::count(total)),
            format!(
                "the cluster has {}, all members have the same data",
                ClusterSpec::count(total)
            ),
            steps,
        );
        // Not refused: the member may be on its way back, and etcd's check can be turned off.
        Ok(Self { repair: (view.serving < view.voters).then(|| repair(view)), ..growing })
    }

    /// Removes nodes, the last one first, until `total` are left.
    pub fn shrink(view: &ClusterView, total: usize) -> Result<Self, String> {
        let leaving: Vec<String> =
            view.nodes.iter().skip(total).rev().map(|node| node.name.clone()).collect();
        let (mut voters, mut serving) = (view.voters, view.serving);
        let mut steps = Vec::new();
        for node in &leaving {
            // A removal needs a quorum of the old configuration and must leave one of the new.
            let remaining = serving - usize::from(serves(view, node));
            if serving < quorum(voters) || remaining < quorum(voters - 1) {
                return Err(format!(
                    "removing {node} would leave {remaining} of {} voters serving, fewer than a \
                     quorum: {}",
                    voters - 1,
                    repair(view)
                ));
            }
            (voters, serving) = (voters - 1, remaining);
            let node = || node.clone();
            steps.extend([
                Step::MoveAway { node: node() },
                Step::Remove { node: node() },
                Step::Stop { node: node() },
                Step::Forget { node: node() },
            ]);
        }
        steps.push(Step::Verify);
        Ok(Self::new(
            format!("shrinking to {}", ClusterSpec::count(total)),
            format!("the cluster has {}", ClusterSpec::count(total)),
            steps,
        ))
    }

    fn new(title: String, done: String, steps: impl IntoIterator<Item = Step>) -> Self {
        let steps = steps.into_iter().collect();
        Self { title, done, steps, since: None, noted: None, repair: None }
    }

    /// The change and its current step, for clients.
    pub fn operation(&self) -> Operation {
        let step = self.steps.front().map(describe).unwrap_or_default();
        Operation { title: self.title.clone(), step }
    }

    /// Whether one of the remaining steps is about this node.
    pub fn concerns(&self, name: &str) -> bool {
        self.steps.iter().any(|step| match step {
            Step::MoveAway { node }
            | Step::Stop { node }
            | Step::Remove { node }
            | Step::Add { node }
            | Step::Renew { node }
            | Step::Start { node }
            | Step::Promote { node }
            | Step::Serve { node }
            | Step::Forget { node } => node == name,
            Step::Verify => false,
        })
    }

    /// The current step, at the beginning or after a wait.
    pub fn resume(&mut self, now: Duration) -> Next {
        match self.steps.front() {
            Some(step) => {
                self.since.get_or_insert(now);
                Next::Do(step.clone())
            }
            None => Next::Finished(Ok(self.done.clone())),
        }
    }

    /// Takes the result of the current step.
    pub fn answer(&mut self, answer: StepResult, now: Duration) -> Next {
        match answer {
            StepResult::Done => {
                self.steps.pop_front();
                (self.since, self.noted) = (None, None);
                self.resume(now)
            }
            StepResult::Failed(why) => self.fail(&why),
            StepResult::Refused(it)
                if it.kind == FailureKind::Unhealthy && self.repair.is_some() =>
            {
                let why =
                    format!("not all voters serve: {}", self.repair.as_deref().unwrap_or_default());
                self.wait(&why, HEALTH_TIMEOUT, now)
            }
            StepResult::Refused(failure) => match retry_limit(failure.kind) {
                Some(retry_limit) if self.waited(now) < retry_limit => {
                    self.wait(cause(&failure), retry_limit, now)
                }
                // The last word is etcd's own.
                Some(retry_limit) => self.wait(&failure.text, retry_limit, now),
                None => self.fail(&failure.text),
            },
            StepResult::Unequal(why) => self.wait(&why, HEALTH_TIMEOUT, now),
            StepResult::Unreachable(why) => {
                let retry_limit = match self.steps.front() {
                    Some(Step::Serve { .. }) => SERVE_TIMEOUT,
                    _ => ANSWER_TIMEOUT,
                };
                match self.wait(&why, retry_limit, now) {
                    // A short wait, such as for an election, is not reported.
                    Next::Wait { until, .. } if self.is_fresh(now) => {
                        self.noted = None;
                        Next::Wait { until, note: None }
                    }
                    next => next,
                }
            }
        }
    }

    fn waited(&mut self, now: Duration) -> Duration {
        now.saturating_sub(*self.since.get_or_insert(now))
    }

    fn wait(&mut self, why: &str, retry_limit: Duration, now: Duration) -> Next {
        let waited = self.waited(now);
        let Some(left) = retry_limit.checked_sub(waited).filter(|left| !left.is_zero()) else {
            return self.fail(&format!("{why} (waited {} s)", waited.as_secs()));
        };
        // One message in ten seconds.
        let period = Some(waited.as_secs() / 10);
        let note = (self.noted != period).then(|| {
            let what = self.steps.front().map(describe).unwrap_or_default();
            format!("{what}: {why}; retrying for up to {} s", left.as_secs_f64().ceil())
        });
        self.noted = period;
        Next::Wait { until: now + PAUSE, note }
    }

    fn is_fresh(&self, now: Duration) -> bool {
        self.since.is_none_or(|since| now.saturating_sub(since) < Duration::from_secs(1))
    }

    fn fail(&self, why: &str) -> Next {
        let at = self.steps.front().map(describe).unwrap_or_default();
        Next::Finished(Err(format!("{} stopped at {at}: {why}", self.title)))
    }
}

/// Two refusals belong to every change, and must not read like faults.
fn cause(failure: &Failure) -> &str {
    match failure.kind {
        FailureKind::LearnerBehind => "it has not caught up with the leader",
        FailureKind::Unhealthy => "not all members have been connected for 5 s",
        _ => &failure.text,
    }
}

/// How long to retry after this error of etcd; `None` if a retry would not help.
fn retry_limit(kind: FailureKind) -> Option<Duration> {
    use FailureKind::*;
    match kind {
        LearnerBehind => Some(CATCH_UP_TIMEOUT),
        Unhealthy | NotStarted | TooManyLearners | NotLeader | FutureRevision => {
            Some(HEALTH_TIMEOUT)
        }
        _ => kind.is_temporary().then_some(HEALTH_TIMEOUT),
    }
}

fn serves(view: &ClusterView, name: &str) -> bool {
    view.node(name).is_some_and(|node| {
        node.state == NodeState::Running && matches!(node.role, Role::Leader | Role::Follower)
    })
}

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

/// A step as a phrase for users.
pub fn describe(step: &Step) -> String {
    match step {
        Step::MoveAway { node } => format!("move leadership away from {node}"),
        Step::Stop { node } => format!("stop {node}"),
        Step::Remove { node } => format!("remove member {node}"),
        Step::Add { node } => format!("add {node} as a learner"),
        Step::Renew { node } => format!("give {node} an empty data directory"),
        Step::Start { node } => format!("start {node}"),
        Step::Promote { node } => format!("promote {node} to voter"),
        Step::Serve { node } => format!("wait until {node} serves"),
        Step::Forget { node } => format!("remove {node} from the plan"),
        Step::Verify => "compare the data of all members".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use protocol::NodeView;

    use super::*;

    fn view(total: usize, serving: usize) -> ClusterView {
        let nodes = (1..=total)
            .map(|number| {
                let (state, role) = match number {
                    1 => (NodeState::Running, Role::Leader),
                    _ if number <= serving => (NodeState::Running, Role::Follower),
                    _ => (NodeState::Exited, Role::Unknown),
                };
                NodeView::new(&format!("n{number}"), state, role)
            })
            .collect();
        ClusterView {
            cluster: "c".into(),
            engine: "builtin".into(),
            health: health::State::Healthy,
            reason: format!("{serving} of {total} voters serve"),
            voters: total,
            serving,
            operation: None,
            ephemeral: false,
            event_seq: 0,
            needs_login: false,
            nodes,
            capabilities: Vec::new(),
            links: Vec::new(),
            clients: None,
            client_links: Vec::new(),
        }
    }

    fn refused_with(message: &str) -> StepResult {
        StepResult::Refused(tonic::Status::failed_precondition(message).into())
    }

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    #[test]
    fn an_isolated_node_is_not_replaced() {
        let mut view = view(3, 3);
        let frozen = |to: &str| protocol::LinkView {
            from: "n3".into(),
            to: to.into(),
            fault: LinkFault::Freeze,
            ..Default::default()
        };
        view.links.push(frozen("n1"));
        assert!(MembershipChange::replace(&view, "n3").is_ok());
        view.links.push(frozen("n2"));
        assert!(MembershipChange::replace(&view, "n3").unwrap_err().contains("etcd-tui heal c"));
    }

    #[test]
    fn growing_names_the_node_that_is_down() {
        let mut growing = MembershipChange::grow(&view(3, 2), &["n4".into()]).unwrap();
        let next = growing.answer(refused_with("etcdserver: unhealthy cluster"), seconds(0));
        assert!(format!("{next:?}").contains("etcd-tui start n3"), "{next:?}");
    }

    /// Answers every step with `Done` and lists the steps.
    fn steps(mut procedure: MembershipChange) -> Vec<String> {
        let mut seen = Vec::new();
        let mut next = procedure.resume(seconds(0));
        while let Next::Do(step) = next {
            seen.push(describe(&step));
            next = procedure.answer(StepResult::Done, seconds(0));
        }
        assert!(matches!(next, Next::Finished(Ok(_))));
        seen
    }

    #[test]
    fn replace_removes_before_it_adds_and_promotes_last() {
        assert_eq!(
            steps(MembershipChange::replace(&view(3, 2), "n3").unwrap()),
            [
                "move leadership away from n3",
                "remove member n3",
                "stop n3",
                "add n3 as a learner",
                "give n3 an empty data directory",
                "start n3",
                "promote n3 to voter",
                "wait until n3 serves",
                "compare the data of all members",
            ]
        );
    }

    #[test]
    fn replace_never_costs_the_quorum() {
        assert!(MembershipChange::replace(&view(3, 3), "n1").is_ok());
        assert!(
            MembershipChange::replace(&view(3, 2), "n2")
                .unwrap_err()
                .contains("2 other serving voters")
        );
        assert!(MembershipChange::replace(&view(3, 1), "n3").is_err());
        assert!(
            MembershipChange::replace(&view(2, 2), "n2").unwrap_err().contains("etcd-tui grow")
        );
        let why = MembershipChange::replace(&view(2, 1), "n2").unwrap_err();
        assert!(why.ends_with("`etcd-tui start n2 --cluster c` first"), "{why}");
        let why = MembershipChange::replace(&view(5, 2), "n5").unwrap_err();
        assert!(why.ends_with("`etcd-tui start n3,n4,n5 --cluster c` first"), "{why}");
        assert!(MembershipChange::replace(&view(1, 1), "n1").unwrap_err().contains("only copy"));
        assert!(MembershipChange::replace(&view(5, 3), "n5").is_ok());
        assert!(MembershipChange::replace(&view(5, 3), "n3").is_err());
    }

    #[test]
    fn the_remedy_matches_the_reason() {
        let mut frozen = view(3, 1);
        frozen.nodes[1].state = NodeState::Paused;
        frozen.nodes[2].state = NodeState::Paused;
        let why = MembershipChange::grow(&frozen, &["n4".into()]).unwrap_err();
        assert!(why.ends_with(": `etcd-tui resume n2,n3 --cluster c` first"), "{why}");
        frozen.nodes[2].state = NodeState::Exited;
        let why = MembershipChange::grow(&frozen, &["n4".into()]).unwrap_err();
        assert!(
            why.contains("start n3 --cluster c` and `etcd-tui resume n2 --cluster c`"),
            "{why}"
        );
        frozen.nodes.iter_mut().for_each(|node| node.state = NodeState::Running);
        let why = MembershipChange::grow(&frozen, &["n4".into()]).unwrap_err();
        assert!(
            why.ends_with("wait until more voters serve (`etcd-tui ps c` shows them)"),
            "{why}"
        );
    }

    #[test]
    fn shrink_takes_the_last_first_and_keeps_a_quorum_after_each_removal() {
        let removed: Vec<String> = steps(MembershipChange::shrink(&view(5, 5), 3).unwrap())
            .into_iter()
            .filter(|step| step.starts_with("remove member"))
            .collect();
        assert_eq!(removed, ["remove member n5", "remove member n4"]);
        // Nodes that do not run are removed first, so the remaining cluster is complete.
        assert!(MembershipChange::shrink(&view(5, 3), 3).is_ok());
        assert!(MembershipChange::shrink(&view(5, 2), 3).is_err());
        // There are three voters, and n1 and n2 serve. With n3 in the list both are needed; without
        // it, n2 may fail.
        assert!(MembershipChange::shrink(&view(3, 2), 1).is_ok());
    }

    #[test]
    fn the_five_second_rule_is_waited_out_with_one_message() {
        let mut procedure = MembershipChange::grow(&view(3, 3), &["n4".into()]).unwrap();
        assert!(matches!(procedure.resume(seconds(0)), Next::Do(Step::Add { .. })));
        let refused = || refused_with("etcdserver: unhealthy cluster");
        let Next::Wait { until, note } = procedure.answer(refused(), seconds(0)) else { panic!() };
        assert_eq!(until, PAUSE);
        assert!(note.unwrap().ends_with("connected for 5 s; retrying for up to 30 s"));
        procedure.resume(until);
        let again = procedure.answer(refused(), seconds(4));
        assert!(matches!(again, Next::Wait { note: None, .. }), "{again:?}");
        assert!(matches!(
            procedure.answer(StepResult::Done, seconds(5)),
            Next::Do(Step::Renew { .. })
        ));
    }

    #[test]
    fn patience_ends() {
        let mut procedure = MembershipChange::grow(&view(3, 3), &["n4".into()]).unwrap();
        procedure.resume(seconds(0));
        let refused = || refused_with("etcdserver: unhealthy cluster");
        assert!(matches!(procedure.answer(refused(), seconds(29)), Next::Wait { .. }));
        let Next::Finished(Err(why)) = procedure.answer(refused(), seconds(30)) else { panic!() };
        assert!(
            why.contains("add n4 as a learner") && why.contains("unhealthy cluster (waited 30 s)"),
            "{why}"
        );
    }

    #[test]
    fn each_step_has_its_own_patience() {
        let mut procedure = MembershipChange::grow(&view(3, 3), &["n4".into()]).unwrap();
        procedure.resume(seconds(0));
        for now in [29, 29, 29] {
            procedure.answer(StepResult::Done, seconds(now));
        }
        let behind = "etcdserver: can only promote a learner member which is in sync with leader";
        let next = procedure.answer(refused_with(behind), seconds(200));
        assert!(matches!(next, Next::Wait { .. }), "{next:?}");
        let next = procedure.answer(refused_with(behind), seconds(329));
        assert!(matches!(next, Next::Finished(Err(_))), "{next:?}");
    }

    #[test]
    fn a_refusal_that_will_not_change_ends_it_at_once() {
        let mut procedure = MembershipChange::replace(&view(3, 3), "n2").unwrap();
        procedure.resume(seconds(0));
        let next =
            procedure.answer(refused_with("etcdserver: Peer URLs already exists"), seconds(0));
        assert!(matches!(next, Next::Finished(Err(_))), "{next:?}");
    }

    #[test]
    fn a_cluster_that_refuses_a_replacement_keeps_its_node() {
        let mut procedure = MembershipChange::replace(&view(3, 3), "n2").unwrap();
        assert!(matches!(procedure.resume(seconds(0)), Next::Do(Step::MoveAway { .. })));
        let next = procedure.answer(StepResult::Done, seconds(0));
        assert!(matches!(next, Next::Do(Step::Remove { .. })), "{next:?}");
        let refused = refused_with("etcdserver: permission denied");
        assert!(matches!(procedure.answer(refused, seconds(0)), Next::Finished(Err(_))));
    }

    #[test]
    fn silence_is_waited_out_for_an_election_and_then_some() {
        let mut procedure = MembershipChange::replace(&view(3, 3), "n2").unwrap();
        procedure.resume(seconds(0));
        let silent = || StepResult::Unreachable("no answer from n1".into());
        assert!(matches!(procedure.answer(silent(), seconds(3)), Next::Wait { .. }));
        assert!(matches!(procedure.answer(silent(), seconds(21)), Next::Finished(Err(_))));
    }
}
