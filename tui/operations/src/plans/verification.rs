//! The last step of a plan, which the runner appends: it checks that the cluster is what the plan has
//! promised. The promise is a [`Goal`], and follows from the intents of the other steps.
//!
//! Invariant: it ends as done only if the members are the expected ones, no alarm of a removed member
//! stands, the revision has not fallen, a write is accepted, and the serving voters have equal hashes.

use client::members::{Alarm, Member, MemberStatus};
use client::{Failure, FailureKind};
use protocol::NodeAction;

use super::rules::{Intent, Rule};
use super::space::hashes::{MemberHash, Sameness, sameness};
use super::step::{Check, Context, Event, Next, Situation, Step, StepId};
use crate::cluster::Cluster;
use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Contact, Evidence, Maintenance, Witness};

/// How long it is repeated after its first failure.
const HOLDS_WITHIN_MS: u64 = 20_000;

#[derive(Clone, Debug, Default)]
pub struct Goal {
    /// The peer URLs of each member, and whether it is a learner. Empty if the members were not known.
    seats: Vec<(Vec<String>, bool)>,
    /// The members before the plan.
    before: Vec<Member>,
    gone: Vec<u64>,
    /// The members that must serve, because the plan has worked on them.
    subjects: Vec<String>,
    revision: i64,
    frees_space: bool,
    /// Whether the plan moves or removes a member.
    makes_way: bool,
    /// Whether a member gets data or a vote.
    spreads_data: bool,
    /// Whether a step was left out, so that the members may differ.
    pub is_partial: bool,
}

impl Goal {
    /// The goal of a plan that changes nothing.
    pub fn of(cluster: &Cluster) -> Self {
        let seats = cluster.members.iter().map(|it| (it.peer_urls.clone(), it.learner)).collect();
        Self {
            seats,
            before: cluster.members.clone(),
            revision: cluster.revision().unwrap_or(0),
            ..Self::default()
        }
    }

    #[deny(clippy::wildcard_enum_match_arm)]
    pub fn amend(&mut self, intent: &Intent) {
        self.makes_way |= matches!(intent, Intent::Relocate(..) | Intent::Remove(_));
        self.spreads_data |= matches!(
            intent,
            Intent::Add { .. } | Intent::Join(_) | Intent::Promote(_) | Intent::Found(_)
        );
        let member = |id: &u64| self.before.iter().find(|it| it.id == *id);
        let mut seat = |urls: &Vec<String>, is_learner: Option<bool>| {
            self.seats.retain(|(own, _)| own != urls);
            self.seats.extend(is_learner.map(|it| (urls.clone(), it)));
        };
        match intent {
            Intent::Remove(id) => {
                member(id).inspect(|it| seat(&it.peer_urls, None));
                self.gone.push(*id);
            }
            Intent::Relocate(id, urls) => {
                let old = member(id).inspect(|it| seat(&it.peer_urls, None));
                seat(urls, old.map(|it| it.learner));
                // It may move again, after another member has taken its first address.
                if let Some(moved) = self.before.iter_mut().find(|member| member.id == *id) {
                    moved.peer_urls.clone_from(urls);
                }
            }
            Intent::Add { peer_urls, .. } => seat(peer_urls, Some(true)),
            Intent::Promote(urls) => seat(urls, Some(false)),
            Intent::Found(recovery) => {
                let source =
                    recovery.members.iter().filter(|it| recovery.source.as_ref() == Some(&it.0));
                self.seats = source.map(|it| (it.1.peer_urls.clone(), false)).collect();
                self.gone.extend(recovery.members.iter().map(|it| it.1.id));
                self.subjects.extend(recovery.source.clone());
                self.revision = recovery.revision + 1;
            }
            Intent::Act(names, NodeAction::Restart) => self.subjects.extend(names.clone()),
            Intent::Upgrade { name, .. } | Intent::Join(name) => self.subjects.push(name.clone()),
            Intent::Compact(_) => self.frees_space = true,
            Intent::Act(..)
            | Intent::RestartByHand(_)
            | Intent::Pod(..)
            | Intent::MoveLeader
            | Intent::MakeLeader(_)
            | Intent::Defragment(_)
            | Intent::Forget(_)
            | Intent::ClearHost(_)
            | Intent::MoveAside(_)
            | Intent::Prepare(_)
            | Intent::Dissolve(_) => {}
        }
    }

    fn mismatch(&self, evidence: &Evidence) -> Option<String> {
        let is_expected = |it: &&Witness| {
            !self.gone.contains(&it.member.id)
                && self.seats.contains(&(it.member.peer_urls.clone(), it.member.learner))
        };
        if !self.is_partial && !self.seats.is_empty() {
            if let Some(it) = evidence.listed().find(|it| !is_expected(it)) {
                let role = if it.member.learner { "learner" } else { "voter" };
                return Some(format!(
                    "{} ({:x}) is a {role}, which the plan does not expect",
                    it.name, it.member.id
                ));
            }
            if let Some((urls, _)) = self.seats.iter().find(|(urls, _)| evidence.at(urls).is_none())
            {
                return Some(format!("the member at {} is missing", urls.join(",")));
            }
        }
        // One that runs may serve at a URL that is not reached from here.
        let is_idle = |it: &&Witness| it.is_down() || it.contact == Contact::Leaderless;
        if let Some(it) =
            evidence.listed().filter(is_idle).find(|it| self.subjects.contains(&it.name))
        {
            return Some(format!("{}: see its log", it.absence()));
        }
        let revision = evidence.statuses().map(|it| it.revision).max()?;
        (revision < self.revision).then(|| {
            format!(
                "the revision has fallen from {} to {revision}: restart all clients",
                self.revision
            )
        })
    }

    fn clears(&self, alarm: &Alarm, evidence: &Evidence) -> bool {
        // The id 0 stands for a corrupt member that etcd could not identify.
        let is_orphan = alarm.member != 0
            && evidence.members.is_some()
            && evidence.member(alarm.member).is_none();
        is_orphan || self.frees_space && !self.is_partial && alarm.kind == "NOSPACE"
    }
}

#[derive(Debug, Default)]
pub struct Verification {
    goal: Goal,
    /// The requests of this attempt that have no response yet, each with the name of its member.
    left: Vec<(String, Maintenance)>,
    hashes: Vec<MemberHash>,
    revision: i64,
    result: String,
    cleared: Vec<String>,
    /// The alarms CORRUPT that name no member, as those of etcd 3.4, or a follower in the place of its corrupt leader.
    /// Equal hashes show that the plan has removed the right one.
    unattributed: Vec<Alarm>,
    /// Why it cannot be complete.
    gap: Option<String>,
    failed_ms: Option<u64>,
    is_conclusive: bool,
}

impl Verification {
    pub fn new(goal: Goal) -> Self {
        Self { goal, ..Self::default() }
    }

    fn retry(&mut self, context: &Context<'_>, why: String, is_conclusive: bool) -> Next {
        self.is_conclusive = is_conclusive;
        match context.running_ms - *self.failed_ms.get_or_insert(context.running_ms)
            < HOLDS_WITHIN_MS
        {
            true => Next::Wait(why),
            false => Next::Failed(why),
        }
    }

    /// A change of addresses or a removal copies no data, and may have to come before the repair of a member that differs.
    fn data_differs(&mut self, context: &Context<'_>, why: String, is_conclusive: bool) -> Next {
        match self.retry(context, why, is_conclusive) {
            Next::Failed(why) if self.goal.makes_way && !self.goal.spreads_data => {
                Next::LeftOut(format!("not verified: {why}"))
            }
            next => next,
        }
    }

    fn begin(&mut self, context: &Context<'_>, evidence: &Evidence) -> Next {
        let cluster = context.seen.cluster;
        let is_polled =
            |url: &String| cluster.endpoints.iter().any(|it| it.url == *url && it.answers());
        let endpoint =
            |it: &Witness| it.endpoint.clone().filter(|url| it.serves() && is_polled(url));
        let serving: Vec<(String, String)> =
            evidence.voters().filter_map(|it| Some((it.name.clone(), endpoint(it)?))).collect();
        // A gRPC proxy hides the members.
        let proxy =
            cluster.endpoints.iter().find(|it| it.answers() && evidence.witnesses.is_empty());
        let writer = serving.first().map(|it| it.1.clone()).or(proxy.map(|it| it.url.clone()));
        let is_complete = proxy.is_some()
            || evidence.members.is_some() && evidence.alarms.is_some() && !evidence.is_outdated();
        let Some(writer) = writer.filter(|_| is_complete) else {
            return match cluster.refusal().filter(|it| it.kind == FailureKind::Denied) {
                Some(refusal) => Next::LeftOut(format!("not verified: {refusal}")),
                None => self.retry(
                    context,
                    format!("no voter is proven to serve: {}", cluster.health().reason),
                    false,
                ),
            };
        };
        if let Some(why) = self.goal.mismatch(evidence) {
            return self.retry(context, why, true);
        }
        let unseen: Vec<&Witness> = evidence.voters().filter(|it| endpoint(it).is_none()).collect();
        let subject = unseen.iter().find(|it| self.goal.subjects.contains(&it.name));
        self.gap = subject.map(|it| format!("{} cannot be reached from here", it.name));
        if let Some(why) = self.gap.clone()
            && let wait @ Next::Wait(_) = self.retry(context, why, false)
        {
            return wait;
        }
        self.result = unseen.iter().map(|it| format!("; not compared: {}", it.absence())).collect();
        self.revision = evidence.statuses().map(|it| it.revision).max().unwrap_or(0);
        let alarms = evidence.alarms.iter().flatten().filter(|it| self.goal.clears(it, evidence));
        self.left = alarms.map(|it| (String::new(), Maintenance::Disarm(it.clone()))).collect();
        self.left.push((String::new(), Maintenance::TestWrite { endpoint: writer }));
        let hash = |(name, endpoint): &(String, String)| {
            (
                name.clone(),
                Maintenance::HashKv { endpoint: endpoint.clone(), revision: self.revision },
            )
        };
        self.left.extend(serving.iter().filter(|_| serving.len() > 1).map(hash));
        let is_unattributed = |alarm: &&Alarm| {
            // The new member has a copy of the leader's data, so it takes a third one to confirm that.
            let may_be_misplaced = evidence.member(alarm.member).is_some() && serving.len() > 2;
            (alarm.member == 0 || may_be_misplaced)
                && alarm.kind == "CORRUPT"
                && !self.goal.gone.is_empty()
        };
        self.unattributed =
            evidence.alarms.iter().flatten().filter(is_unattributed).cloned().collect();
        self.hashes.clear();
        self.go_on(context)
    }

    fn take(&mut self, context: &Context<'_>, answer: Result<Answer, Failure>) -> Next {
        let asked = (!self.left.is_empty()).then(|| self.left.remove(0));
        match (answer, asked) {
            (Ok(Answer::Hash { hash, compacted }), Some((name, _))) => {
                self.hashes.push(MemberHash { name, hash: Ok((hash, compacted)) })
            }
            (Ok(_), Some((_, Maintenance::Disarm(Alarm { member, kind })))) => {
                self.cleared.push(format!("; the alarm {kind} of member {member:x} is cleared"));
            }
            (Ok(_), _) => {}
            (Err(failure), Some((name, _))) if failure.kind == FailureKind::FutureRevision => {
                let why = format!(
                    "{name} has not reached revision {}: `check` shows whether its data differs",
                    self.revision
                );
                return self.data_differs(context, why, false);
            }
            (Err(failure), _) => match failure.kind {
                FailureKind::NoSpace | FailureKind::Corrupt => {
                    self.gap = Some(format!("an alarm blocks writes: {failure}"))
                }
                FailureKind::Denied | FailureKind::Anonymous => self.gap = Some(failure.text),
                FailureKind::TokenRefused
                    if context
                        .seen
                        .cluster
                        .answers()
                        .all(MemberStatus::needs_restart_for_tokens) =>
                {
                    self.gap = Some(
                        "a member refuses logins until its restart; `check` names it".to_owned(),
                    );
                }
                _ => return self.retry(context, failure.text, false),
            },
        }
        self.go_on(context)
    }

    fn go_on(&mut self, context: &Context<'_>) -> Next {
        if let Some((_, request)) = self.left.first() {
            return Next::Ask(request.clone(), "verifying".to_owned());
        }
        let compared = match sameness(&self.hashes, self.revision) {
            _ if self.hashes.len() < 2 => String::new(),
            (Sameness::Same, _) if self.hashes.len() == context.seen.cluster.members.len() => {
                if !self.unattributed.is_empty()
                    && let Some(endpoint) = context.seen.cluster.leader_endpoint()
                {
                    let disarms = self.unattributed.drain(..).map(Maintenance::Disarm);
                    let requests = disarms.chain([Maintenance::TestWrite { endpoint }]);
                    self.left = requests.map(|request| (String::new(), request)).collect();
                    self.gap = None;
                    return self.go_on(context);
                }
                "all members have the same data; ".to_owned()
            }
            (Sameness::Same, text) => format!("{text}; "),
            (Sameness::Different, text) => return self.data_differs(context, text, true),
            (Sameness::Unknown, text) => return self.retry(context, text, false),
        };
        let rest = format!("{}{}", self.result, self.cleared.concat());
        match &self.gap {
            Some(gap) => Next::LeftOut(format!("{compared}not verified: {gap}{rest}")),
            None => Next::Done(format!("{compared}writes work{rest}")),
        }
    }
}

impl Step for Verification {
    fn id(&self) -> StepId {
        StepId::Verification
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "verify the cluster".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        Check::Ready(Consequence::new(
            Severity::Harmless,
            "members, alarms, revision, writes and hashes",
        ))
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        ["member list", "alarm list", "endpoint hashkv --cluster"]
            .map(|it| format!("etcdctl {it}"))
            .into()
    }

    fn ends_plan(&self) -> bool {
        self.is_conclusive
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        match event {
            _ if Rule::Verification.is_sabotaged() => Next::Done(String::new()),
            Event::Answered(Ok(Answer::Evidence(evidence))) => self.begin(context, &evidence),
            Event::Answered(answer) => self.take(context, answer),
            Event::Polled if context.awaiting => Next::Wait("verifying".to_owned()),
            Event::Started | Event::Polled => {
                self.left.clear();
                Next::Ask(
                    Maintenance::Inspect(context.seen.cluster.witnesses()),
                    "verifying".to_owned(),
                )
            }
        }
    }
}
