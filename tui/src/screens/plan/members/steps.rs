//! The steps that change members. Each asks the member list what has happened, because an answer can
//! be lost.

use super::{Newcomer, name, start_command};
use crate::cluster::quorum::{self, Consequence, Severity, Target};
use crate::cluster::shared::Shared;
use crate::messages::effect::Effect;
use crate::messages::maintenance::{Maintenance, MemberChange};
use crate::messages::msg::{Failure, Member};
use crate::screens::plan::step::{Check, Context, Event, Next, Step};
use crate::text;

/// Time after which a request without an answer is sent again, if it had no effect.
const REPEAT_MS: u64 = 10_000;

/// An error of etcd, with what to do about it.
fn advise(failure: &Failure) -> String {
    let advice = [
        (
            "unhealthy cluster",
            "a voter is down or was connected less than 5 s ago: wait, or remove it first (D)",
        ),
        (
            "not enough started members",
            "a member that was added has not started yet: start it, or remove it (D)",
        ),
        (
            "too many learner members",
            "only one learner at a time: promote (P) or remove (D) the other first",
        ),
        (
            "Peer URLs already exists",
            "another member has this URL: remove it (D), or choose another URL (e)",
        ),
        ("permission denied", "only root may do this: connect with --user root"),
    ];
    let known = advice.iter().find(|(pattern, _)| failure.text.contains(pattern));
    match known {
        Some((_, advice)) => format!("{}; {advice}", failure.text),
        None => failure.text.clone(),
    }
}

/// The next move after an event of a step that is one request. `is_done` tells from the member list
/// whether it has been carried out, and the result.
fn one_request(
    context: &Context<'_>,
    event: Event,
    request: Maintenance,
    is_done: impl Fn(&Shared) -> Option<String>,
) -> Next {
    if let Some(result) = is_done(context.shared) {
        return Next::Done(result);
    }
    let ask = |text: &str| Next::Ask(Effect::Maintain(context.id, request), text.to_owned());
    match event {
        Event::Started => ask("asking the leader"),
        Event::Answered(Err(failure)) if !failure.kind.leaves_open() => {
            Next::Failed(advise(&failure))
        }
        Event::Polled if !context.awaiting && context.running_ms > REPEAT_MS => ask("asking again"),
        // The next member list shows it, also if the answer was lost.
        Event::Answered(_) | Event::Polled => Next::Wait("waiting for the member list".to_owned()),
    }
}

fn listed(shared: &Shared, id: u64) -> Option<&Member> {
    shared.cluster.members.iter().find(|member| member.id == id)
}

fn target(shared: &Shared, id: u64) -> Target {
    let leader = shared.cluster.leader().map(|(leader, _)| leader);
    let row = shared.cluster.rows().into_iter().find(|row| row.id == Some(id));
    Target {
        voter: row.as_ref().is_some_and(|row| row.voter),
        healthy: row.is_some_and(|row| row.serves(leader.is_some())),
        leader: leader == Some(id),
    }
}

fn check(effect: Consequence) -> Check {
    match effect.severity {
        Severity::Refused => Check::Blocked(effect.sentence),
        _ => Check::Ready(effect),
    }
}

/// Removes a member.
#[derive(Debug)]
pub struct Remove(pub Member);

impl Remove {
    fn request(&self) -> Maintenance {
        Maintenance::Members(MemberChange::Remove { member: self.0.id })
    }
}

impl Step for Remove {
    fn title(&self, _shared: &Shared) -> String {
        format!("remove {}", name(&self.0))
    }

    fn check(&self, shared: &Shared) -> Check {
        match listed(shared, self.0.id) {
            None => Check::Done(format!("{} is no longer a member", name(&self.0))),
            Some(_) => check(quorum::removal(shared.cluster.voters(), target(shared, self.0.id))),
        }
    }

    fn warning(&self, shared: &Shared) -> Option<String> {
        let name = name(&self.0);
        target(shared, self.0.id).healthy.then(|| {
            format!("{name} is healthy, and cannot come back with its data: again to remove it")
        })
    }

    fn etcdctl(&self, _shared: &Shared) -> Vec<String> {
        vec![self.request().etcdctl()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let request = self.request();
        one_request(context, event, request, |shared| {
            listed(shared, self.0.id).is_none().then(|| "removed".to_owned())
        })
    }
}

/// Adds the new member, which does not vote yet.
#[derive(Debug)]
pub struct AddLearner(pub Newcomer);

impl AddLearner {
    fn request(&self) -> Maintenance {
        let Newcomer { name, peer_urls, .. } = self.0.clone();
        Maintenance::Members(MemberChange::AddLearner { name, peer_urls })
    }
}

impl Step for AddLearner {
    fn title(&self, _shared: &Shared) -> String {
        match self.0.name.as_str() {
            "" => "add the new member as a learner".to_owned(),
            name => format!("add {name} as a learner"),
        }
    }

    fn check(&self, shared: &Shared) -> Check {
        if self.0.name.is_empty() || self.0.peer_urls.is_empty() {
            return Check::Blocked("name the new member first (e)".to_owned());
        }
        match self.0.find(shared) {
            Some(_) => Check::Done(format!("{} is a member", self.0.name)),
            None => check(quorum::addition(shared.cluster.voters())),
        }
    }

    fn etcdctl(&self, _shared: &Shared) -> Vec<String> {
        if self.0.peer_urls.is_empty() { Vec::new() } else { vec![self.request().etcdctl()] }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        one_request(context, event, self.request(), |shared| {
            self.0.find(shared).map(|_| "added".to_owned())
        })
    }
}

/// The user starts the process of the new member; this waits until it has joined.
#[derive(Debug)]
pub struct StartProcess(pub Newcomer);

impl Step for StartProcess {
    fn title(&self, _shared: &Shared) -> String {
        format!("start {} on its machine", self.0.label())
    }

    fn check(&self, shared: &Shared) -> Check {
        match self.0.find(shared) {
            Some(member) if !member.name.is_empty() => {
                Check::Done(format!("{} has joined", member.name))
            }
            _ => Check::Ready(Consequence::new(
                Severity::Harmless,
                "run this there (c copies it), with any further flags of the other members; nodes of \
                 etcd-tui begin with `etcd-tui node`",
            )),
        }
    }

    fn etcdctl(&self, shared: &Shared) -> Vec<String> {
        start_command::of(&self.0, shared).into_iter().collect()
    }

    fn next(&mut self, context: &Context<'_>, _event: Event) -> Next {
        match self.0.find(context.shared) {
            Some(member) if !member.name.is_empty() => Next::Done("it has joined".to_owned()),
            _ => Next::Wait("waiting for it to join: run the command below".to_owned()),
        }
    }

    fn writes(&self) -> bool {
        false
    }
}

/// Makes the new member a voter as soon as it has the data.
#[derive(Debug)]
pub struct Promote(pub Newcomer);

impl Promote {
    fn request(member: &Member) -> Maintenance {
        Maintenance::Members(MemberChange::Promote { member: member.id })
    }

    /// How far the member is behind, as far as it can be seen from here.
    fn lag(&self, shared: &Shared) -> String {
        let id = self.0.find(shared).map(|member| member.id);
        let row = shared.cluster.rows().into_iter().find(|row| id.is_some() && row.id == id);
        match row.and_then(|row| row.lag) {
            None => "it does not answer from here".to_owned(),
            Some(0) => "it has all data".to_owned(),
            Some(lag) => {
                let entries = text::number(lag);
                format!("it is {entries} log entries behind")
            }
        }
    }
}

impl Step for Promote {
    fn title(&self, _shared: &Shared) -> String {
        format!("make {} a voter when it has caught up", self.0.label())
    }

    fn check(&self, shared: &Shared) -> Check {
        match self.0.find(shared) {
            None => Check::Blocked("it is not a member yet".to_owned()),
            Some(member) if !member.learner => Check::Done("it votes".to_owned()),
            Some(member) if member.name.is_empty() => {
                Check::Blocked("it has not joined yet".to_owned())
            }
            Some(_) => {
                let effect = quorum::promotion(shared.cluster.voters());
                let sentence = format!("{}; {}", self.lag(shared), effect.sentence);
                check(Consequence { sentence, ..effect })
            }
        }
    }

    fn etcdctl(&self, shared: &Shared) -> Vec<String> {
        let member = self.0.find(shared).into_iter();
        member.map(|member| Self::request(member).etcdctl()).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let Some(member) = self.0.find(context.shared) else {
            return Next::Failed("it is no longer a member".to_owned());
        };
        let ask =
            |text: String| Next::Ask(Effect::Maintain(context.id, Self::request(member)), text);
        match event {
            _ if !member.learner => Next::Done("it votes".to_owned()),
            Event::Answered(Ok(_)) => Next::Done("it votes".to_owned()),
            Event::Answered(Err(failure))
                if !failure.kind.leaves_open() && !failure.text.contains("in sync with leader") =>
            {
                Next::Failed(advise(&failure))
            }
            Event::Answered(Err(_)) => {
                Next::Wait(format!("catching up: {}", self.lag(context.shared)))
            }
            Event::Polled if context.awaiting => Next::Wait("asking the leader".to_owned()),
            Event::Started | Event::Polled => {
                ask(format!("catching up: {}", self.lag(context.shared)))
            }
        }
    }
}

/// Tells the others at which URLs they reach a member.
#[derive(Debug)]
pub struct UpdatePeerUrls {
    pub member: Member,
    pub urls: Vec<String>,
}

impl UpdatePeerUrls {
    fn request(&self) -> Maintenance {
        let (member, peer_urls) = (self.member.id, self.urls.clone());
        Maintenance::Members(MemberChange::SetPeerUrls { member, peer_urls })
    }

    fn is_done(&self, shared: &Shared) -> bool {
        listed(shared, self.member.id).is_some_and(|member| member.peer_urls == self.urls)
    }
}

impl Step for UpdatePeerUrls {
    fn title(&self, _shared: &Shared) -> String {
        format!("reach {} at {}", name(&self.member), self.urls.join(", "))
    }

    fn check(&self, shared: &Shared) -> Check {
        if self.urls == self.member.peer_urls {
            return Check::Blocked("these are its URLs now: e changes them".to_owned());
        }
        if self.is_done(shared) {
            return Check::Done("the others know them".to_owned());
        }
        let effect = quorum::relocation(shared.cluster.voters(), target(shared, self.member.id));
        Check::Ready(effect)
    }

    fn etcdctl(&self, _shared: &Shared) -> Vec<String> {
        vec![self.request().etcdctl()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        one_request(context, event, self.request(), |shared| {
            self.is_done(shared).then(|| "the others know them".to_owned())
        })
    }
}

impl Newcomer {
    fn label(&self) -> &str {
        if self.name.is_empty() { "the new member" } else { &self.name }
    }
}
