//! The steps that change members. Each asks the member list what has happened, because an answer can
//! be lost.

use super::{Newcomer, listed, name, start_command};
use crate::cluster::quorum::{self, Consequence, Severity};
use crate::maintenance::{Maintenance, MemberChange};
use crate::plans::Situation;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Step, StepId};
use client::members::Member;
use client::{Failure, FailureKind};

/// Time after which a request without an answer is sent again, if it had no effect.
const REPEAT_MS: u64 = 3_000;
/// How long etcd may refuse a change because a voter has connected only a moment ago.
const SETTLES_WITHIN_MS: u64 = 30_000;

/// Each attempt inspects all hosts.
const RETRY_MS: u64 = 1_000;
const SHOWS_WITHIN_MS: u64 = 120_000;
const CATCHES_UP_WITHIN_MS: u64 = 30 * 60_000;
const TOO_EARLY: &str = "etcd requires all voters to have been connected for 5 s";

/// An error of etcd, with what to do about it.
fn advise(failure: &Failure) -> String {
    let advice = match failure.kind {
        FailureKind::Unhealthy => {
            "a voter is down or was connected less than 5 s ago: wait, or remove it first"
        }
        FailureKind::NotStarted => {
            "a member that was added has not started yet: start it, or remove it"
        }
        FailureKind::TooManyLearners => {
            "only one learner at a time: promote or remove the other first"
        }
        FailureKind::PeerUrlTaken => {
            "another member has this URL: remove it, or choose another URL"
        }
        FailureKind::Denied => "only root may do this: connect with --user root",
        _ => return failure.text.clone(),
    };
    format!("{}; {advice}", failure.text)
}

/// The state of a step that is one request.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Asked {
    /// Its outcome is not known.
    #[default]
    Open,
    /// Refused for a moment, at this time on the clock of the step.
    TooEarly(u64),
    Accepted,
}

impl Asked {
    /// The next move after an event. `is_done` tells from the member list whether the request has been
    /// carried out, and the result.
    fn next(
        &mut self,
        context: &Context<'_>,
        event: Event,
        request: Maintenance,
        is_done: impl Fn(&Situation<'_>) -> Option<String>,
    ) -> Next {
        if let Some(result) = is_done(context.seen) {
            return Next::Done(result);
        }
        let ask = |text: &str| (Self::Open, Next::Ask(request, text.to_owned()));
        // The next member list shows it, also if the answer was lost.
        let wait = |state| (state, Next::Wait("waiting for the member list".to_owned()));
        let may_settle = context.running_ms < SETTLES_WITHIN_MS;
        let next;
        (*self, next) = match (event, *self) {
            (Event::Started, _) => ask("querying the leader"),
            (Event::Answered(Ok(_)), _) => wait(Self::Accepted),
            // An earlier attempt has taken effect, and its response was lost.
            (Event::Answered(Err(failure)), _)
                if may_settle
                    && matches!(failure.kind, FailureKind::NoSuchMember | FailureKind::Unclear) =>
            {
                wait(Self::Open)
            }
            (Event::Polled, _) if !context.awaiting && context.running_ms > SHOWS_WITHIN_MS => {
                (Self::Open, Next::Failed("the member list does not show the change".to_owned()))
            }
            (Event::Answered(Err(failure)), _)
                if failure.kind == FailureKind::Unhealthy && may_settle =>
            {
                (Self::TooEarly(context.running_ms), Next::Wait(TOO_EARLY.to_owned()))
            }
            (Event::Answered(Err(failure)), _) if !failure.kind.is_temporary() => {
                (Self::Open, Next::Failed(advise(&failure)))
            }
            (Event::Polled, state @ Self::TooEarly(at)) if context.running_ms < at + RETRY_MS => {
                (state, Next::Wait(TOO_EARLY.to_owned()))
            }
            (Event::Polled, Self::TooEarly(_)) => ask(TOO_EARLY),
            (Event::Polled, Self::Open) if !context.awaiting && context.running_ms > REPEAT_MS => {
                ask("retrying")
            }
            (_, state) => wait(state),
        };
        next
    }
}

/// Removes a member.
#[derive(Debug)]
pub struct Remove(pub Member, pub Asked);

impl Remove {
    fn request(&self) -> Maintenance {
        Maintenance::Members(MemberChange::Remove { member: self.0.id })
    }
}

impl Step for Remove {
    fn id(&self) -> StepId {
        StepId::Remove
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Remove(self.0.id)]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("remove {}", name(&self.0))
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match listed(seen, self.0.id) {
            None if seen.cluster.members.is_empty() => {
                Check::Blocked("no member has returned the member list".to_owned())
            }
            None => Check::Done(format!("{} is no longer a member", name(&self.0))),
            Some(_) => {
                Check::Ready(quorum::removal(seen.cluster.voters(), seen.cluster.target(self.0.id)))
            }
        }
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        vec![self.request().etcdctl()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let request = self.request();
        self.1.next(context, event, request, |seen| {
            listed(seen, self.0.id).is_none().then(|| "removed".to_owned())
        })
    }
}

/// Adds the new member, which does not vote yet.
#[derive(Debug)]
pub struct AddLearner {
    pub new: Newcomer,
    /// See [`Intent::Add`].
    pub follows_healthy: bool,
    pub asked: Asked,
}

impl AddLearner {
    pub fn new(new: Newcomer) -> Self {
        Self { new, follows_healthy: false, asked: Asked::Open }
    }

    fn request(&self) -> Maintenance {
        let Newcomer { name, peer_urls, .. } = self.new.clone();
        Maintenance::Members(MemberChange::AddLearner { name, peer_urls })
    }
}

impl Step for AddLearner {
    fn id(&self) -> StepId {
        StepId::AddLearner
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Add {
            peer_urls: self.new.peer_urls.clone(),
            follows_healthy: self.follows_healthy,
        }]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        match self.new.name.as_str() {
            "" => "add the new member as a learner".to_owned(),
            name => format!("add {name} as a learner"),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if self.new.name.is_empty() || self.new.peer_urls.is_empty() {
            return Check::Blocked("name the new member first (e)".to_owned());
        }
        match self.new.find(seen) {
            Some(_) => Check::Done(format!("{} is a member", self.new.name)),
            None => Check::Ready(quorum::addition(seen.cluster.voters())),
        }
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        if self.new.peer_urls.is_empty() { Vec::new() } else { vec![self.request().etcdctl()] }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let request = self.request();
        self.asked
            .next(context, event, request, |seen| self.new.find(seen).map(|_| "added".to_owned()))
    }
}

/// The user starts the process of the new member; this waits until it has joined.
#[derive(Debug)]
pub struct StartProcess(pub Newcomer);

impl Step for StartProcess {
    fn id(&self) -> StepId {
        StepId::Join
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    fn needs_user(&self, _seen: &Situation<'_>) -> bool {
        true
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("start {} on its machine", self.0.label())
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match self.0.find(seen) {
            Some(member) if !member.name.is_empty() => {
                Check::Done(format!("{} has joined", member.name))
            }
            _ => Check::Ready(Consequence::new(
                Severity::Harmless,
                "run this there, with any further flags of the other members; nodes of \
                 etcd-tui begin with `etcd-tui node`",
            )),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let withdrawal = self.0.find(seen).filter(|member| member.name.is_empty()).map(|member| {
            format!(
                "# If it will never start, make room for another: etcdctl member remove {:x}",
                member.id
            )
        });
        start_command::of(&self.0, seen).into_iter().chain(withdrawal).collect()
    }

    fn next(&mut self, context: &Context<'_>, _event: Event) -> Next {
        match self.0.find(context.seen) {
            Some(member) if !member.name.is_empty() => Next::Done("it has joined".to_owned()),
            None if !context.seen.cluster.members.is_empty() => {
                Next::Failed("it is no longer a member".to_owned())
            }
            _ => Next::Wait("waiting for it to join: run the command below".to_owned()),
        }
    }

    fn writes(&self) -> bool {
        false
    }
}

/// Makes the new member a voter as soon as it has the data.
#[derive(Debug)]
pub struct Promote {
    new: Newcomer,
    /// Whether the leader has agreed.
    is_accepted: bool,
}

impl Promote {
    pub fn new(new: Newcomer) -> Self {
        Self { new, is_accepted: false }
    }

    fn request(member: &Member) -> Maintenance {
        Maintenance::Members(MemberChange::Promote { member: member.id })
    }

    /// How far the member is behind, as far as it can be seen from here.
    fn lag(&self, seen: &Situation<'_>) -> String {
        let id = self.new.find(seen).map(|member| member.id);
        let row = seen.cluster.rows().into_iter().find(|row| id.is_some() && row.id == id);
        match row.and_then(|row| row.lag) {
            None => "it does not respond from here".to_owned(),
            Some(0) => "it has all data".to_owned(),
            Some(lag) => {
                let entries = text::number(lag);
                format!("it is {entries} log entries behind")
            }
        }
    }
}

impl Step for Promote {
    fn id(&self) -> StepId {
        StepId::Promote
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Promote(self.new.peer_urls.clone())]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("make {} a voter when it has caught up", self.new.label())
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match self.new.find(seen) {
            None => Check::Blocked("it is not a member yet".to_owned()),
            Some(member) if !member.learner => Check::Done("it votes".to_owned()),
            Some(member) if member.name.is_empty() => {
                Check::Blocked("it has not joined yet".to_owned())
            }
            Some(_) => {
                let effect = quorum::promotion(seen.cluster.voters());
                let sentence = format!("{}; {}", self.lag(seen), effect.sentence);
                Check::Ready(Consequence { sentence, ..effect })
            }
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        let member = self.new.find(seen).into_iter();
        member.map(|member| Self::request(member).etcdctl()).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let Some(member) = self.new.find(context.seen) else {
            return Next::Failed("it is no longer a member".to_owned());
        };
        let ask = |text: String| Next::Ask(Self::request(member), text);
        match event {
            _ if !member.learner => Next::Done("it votes".to_owned()),
            Event::Answered(Ok(_)) => {
                self.is_accepted = true;
                Next::Wait("waiting for the member list".to_owned())
            }
            _ if context.running_ms > CATCHES_UP_WITHIN_MS => {
                Next::Failed("it has not caught up in 30 minutes: see its log".to_owned())
            }
            Event::Polled if self.is_accepted => {
                Next::Wait("waiting for the member list".to_owned())
            }
            Event::Answered(Err(failure))
                if !failure.kind.is_temporary()
                    && failure.kind != FailureKind::LearnerBehind
                    && (failure.kind.is_about_rights()
                        || context.running_ms > SETTLES_WITHIN_MS) =>
            {
                Next::Failed(advise(&failure))
            }
            Event::Answered(Err(_)) => {
                Next::Wait(format!("catching up: {}", self.lag(context.seen)))
            }
            Event::Polled if context.awaiting => Next::Wait("querying the leader".to_owned()),
            Event::Started | Event::Polled => {
                ask(format!("catching up: {}", self.lag(context.seen)))
            }
        }
    }
}

/// Tells the others at which URLs they reach a member.
#[derive(Debug)]
pub struct UpdatePeerUrls {
    pub member: Member,
    pub urls: Vec<String>,
    pub asked: Asked,
}

impl UpdatePeerUrls {
    fn request(&self) -> Maintenance {
        let (member, peer_urls) = (self.member.id, self.urls.clone());
        Maintenance::Members(MemberChange::SetPeerUrls { member, peer_urls })
    }

    fn is_done(&self, seen: &Situation<'_>) -> bool {
        listed(seen, self.member.id).is_some_and(|member| member.peer_urls == self.urls)
    }
}

impl Step for UpdatePeerUrls {
    fn id(&self) -> StepId {
        StepId::UpdatePeerUrls
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Relocate(self.member.id, self.urls.clone())]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("reach {} at {}", name(&self.member), self.urls.join(", "))
    }

    fn label(&self, _seen: &Situation<'_>) -> String {
        format!("change the peer URLs of {} to {}", name(&self.member), self.urls.join(", "))
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if self.urls == self.member.peer_urls {
            return Check::Blocked("these are its URLs now: e changes them".to_owned());
        }
        if self.is_done(seen) {
            return Check::Done("the other members know the new URLs".to_owned());
        }
        let effect = quorum::relocation(seen.cluster.voters(), seen.cluster.target(self.member.id));
        Check::Ready(effect)
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        vec![self.request().etcdctl()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (request, is_done) = (self.request(), self.is_done(context.seen));
        self.asked.next(context, event, request, |_| {
            is_done.then(|| "the other members know the new URLs".to_owned())
        })
    }
}

impl Newcomer {
    pub(super) fn label(&self) -> &str {
        if self.name.is_empty() { "the new member" } else { &self.name }
    }
}
