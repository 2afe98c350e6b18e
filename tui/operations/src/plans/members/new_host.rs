//! The steps before a member starts on a new host: the check of that host, and the removal of what the
//! installation of etcd has left there.
//!
//! Invariant: all hosts of a plan are checked before any of them is changed.

use client::Failure;
use hosts::{Condition, Need, NewHost, Outcome, Site, Task, host_of};

use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host;
use crate::plans::rules::Intent;
use crate::plans::rules::new_hosts::{Host, certificate_flaw, misfit, version_misfit};
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

/// The hosts among the answers to a survey.
pub fn hosts_in(answers: &[Result<Answer, Failure>]) -> Result<Vec<NewHost>, String> {
    let mut hosts: Vec<NewHost> = Vec::new();
    for answer in answers {
        let Answer::NewHost(new) = answer.clone().map_err(|failure| failure.text)? else {
            continue;
        };
        if let Some(twin) = hosts
            .iter()
            .find(|other| other.site == new.site || other.member.name == new.member.name)
        {
            return Err(format!(
                "{} and {} both have the member {}: each needs its own name and address",
                twin.host, new.host, new.member.name
            ));
        }
        hosts.push(new);
    }
    Ok(hosts)
}

#[derive(Debug)]
pub struct CheckHost {
    pub new: NewHost,
    /// In a restore, the site of the first new host. Otherwise it must fit the present members.
    pub first: Option<String>,
    /// The members that give up their names.
    pub leaving: Vec<u64>,
    /// The site with which it is being compared.
    pub peer: Option<String>,
}

impl CheckHost {
    fn flaw(&self, seen: &Situation<'_>, new: Host<'_>, peer: Option<Host<'_>>) -> Option<String> {
        let member = &self.new.member;
        let is_local = |url: &String| host_of(url).is_some_and(|host| hosts::is_loopback(&host));
        if member.peer_urls.iter().any(is_local)
            && peer.is_some_and(|peer| peer.site.addresses != new.site.addresses)
        {
            return Some("its initial-advertise-peer-urls lead to localhost: set an address that the others reach".to_owned());
        }
        for flag in ["listen-peer-urls", "advertise-client-urls"] {
            if new.site.launch.get(flag).is_none() {
                return Some(format!("it lacks the setting {flag}: set it"));
            }
        }
        let mut versions = Vec::from_iter(peer.and_then(|peer| peer.condition.version.clone()));
        if self.first.is_none() {
            versions = seen.cluster.answers().map(|status| status.version.clone()).collect();
            let mut staying =
                seen.cluster.members.iter().filter(|other| !self.leaving.contains(&other.id));
            if staying.any(|other| other.name == member.name && other.peer_urls != member.peer_urls)
            {
                return Some(format!(
                    "another member has the name {}: give it its own",
                    member.name
                ));
            }
        }
        certificate_flaw(new)
            .or_else(|| version_misfit(new.condition.version.as_ref()?, &versions))
            .or_else(|| misfit(new, peer?))
    }

    fn judge(&self, seen: &Situation<'_>, answers: Vec<Result<Answer, Failure>>) -> Next {
        let mut conditions: Vec<Condition> = Vec::new();
        for answer in answers {
            match answer {
                Ok(Answer::Host(Outcome::Condition(condition))) => conditions.push(condition),
                Ok(_) => {}
                Err(failure) => return Next::Failed(failure.text),
            }
        }
        let host = |name: &str, at: usize| {
            Some(Host { site: seen.cluster.site(name)?, condition: conditions.get(at)? })
        };
        let Some(new) = host(&self.new.site, 0) else {
            return Next::Failed("its response cannot be read".to_owned());
        };
        let peer = self.peer.as_ref().and_then(|name| host(name, 1));
        if let Some(why) = self.flaw(seen, new, peer) {
            return Next::Failed(why);
        }
        let version = new.condition.version.as_deref().unwrap_or("of an unknown version");
        let gap = if peer.is_none() {
            "; its settings are not compared, because no member's host responds"
        } else {
            ""
        };
        let member = &self.new.member;
        Next::Done(format!(
            "etcd {version} is set up as {} at {}{gap}",
            member.name,
            member.peer_urls.join(",")
        ))
    }
}

impl Step for CheckHost {
    fn id(&self) -> StepId {
        StepId::CheckHost(self.new.site.clone())
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("check {}", self.new.host)
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        Check::Ready(Consequence::new(
            Severity::Harmless,
            "its version, certificates, limits and free space",
        ))
    }

    fn is_check(&self) -> bool {
        true
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (cluster, doing) = (context.seen.cluster, "looking at the host".to_owned());
        match event {
            Event::Answered(Ok(Answer::All(answers))) => return self.judge(context.seen, answers),
            Event::Polled if context.awaiting => return Next::Wait(doing),
            _ => {}
        }
        let serves = |site: &&Site| {
            site.name != self.new.site && site.has_shell() && cluster.target(site.member.id).healthy
        };
        self.peer =
            self.first.clone().or_else(|| Some(cluster.sites.iter().find(serves)?.name.clone()));
        let read = |name: &String| {
            Maintenance::Host(name.clone(), Task::ReadCondition { with_log: false })
        };
        let mut requests: Vec<_> =
            [&self.new.site].into_iter().chain(&self.peer).map(read).collect();
        if !cluster.site(&self.new.site).is_some_and(has_own_data) {
            let bytes =
                cluster.answers().map(|status| status.db_size).max().unwrap_or(0).max(0) as u64;
            requests.push(Maintenance::Host(
                self.new.site.clone(),
                Task::Check(Need::Rebuild { bytes }),
            ));
        }
        Next::Ask(Maintenance::All(requests), doing)
    }

    fn writes(&self) -> bool {
        false
    }
}

fn has_own_data(site: &Site) -> bool {
    site.is_listed && site.ids().is_some_and(|ids| ids.member == site.member.id)
}

#[derive(Debug)]
pub struct ClearHost {
    pub new: NewHost,
    pub work: String,
}

impl ClearHost {
    fn task(&self) -> Task {
        let member = self.new.occupant.as_ref().map_or(0, |occupant| occupant.ids.member);
        Task::MoveAside { work: self.work.clone(), cluster: 0, member }
    }
}

impl Step for ClearHost {
    fn id(&self) -> StepId {
        StepId::ClearHost(self.new.site.clone())
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("prepare {} for its first start", self.new.host)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if seen.cluster.site(&self.new.site).is_some_and(has_own_data) {
            return Check::Done("it has a member of this cluster".to_owned());
        }
        Check::Ready(Consequence::new(
            Severity::Harmless,
            "its etcd is stopped, and any data is moved aside",
        ))
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::ClearHost(self.new.clone())]
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        on_host::commands(seen, &self.new.site, &self.task())
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let data =
            context.seen.cluster.site(&self.new.site).and_then(|site| site.launch.data_dir());
        match on_host::ask(context, event, &self.new.site, self.task(), "stopping its etcd") {
            Err(next) => next,
            Ok(_) if self.new.occupant.is_none() => Next::Done("it has no data".to_owned()),
            Ok(_) => {
                Next::Done(format!("its old data is in {}/{}", data.unwrap_or_default(), self.work))
            }
        }
    }
}
