//! The steps after members have changed their hosts: former members are stopped, and the context follows.
//!
//! Invariant: a host that cannot be reached or controlled does not fail the plan, and is named.

use hosts::Task;

use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::{Answer, Maintenance};
use crate::plans::on_host;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

/// Stops a former member, and keeps it from starting again.
#[derive(Debug)]
pub struct Retire {
    pub name: String,
    /// Its id, and that of its cluster.
    pub member: u64,
    pub cluster: u64,
    pub work: String,
}

impl Retire {
    fn task(&self) -> Task {
        Task::MoveAside { work: self.work.clone(), cluster: self.cluster, member: self.member }
    }
}

impl Step for Retire {
    fn id(&self) -> StepId {
        StepId::Retire(self.name.clone())
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("stop the former {}", self.name)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let Some(site) = seen.cluster.site(&self.name) else {
            return Check::Done("its host is not known; if etcd runs there, disable it".to_owned());
        };
        if site.member.id != self.member {
            return Check::Done("another member now runs on its host".to_owned());
        }
        match hosts::refusal(site, &self.task(), &[]) {
            Some(_) if site.is_unreachable => Check::Done(
                "its host does not respond; if the host comes back, disable etcd there".to_owned(),
            ),
            Some(why) => Check::Done(format!("disable etcd on its host yourself ({why})")),
            None => Check::Ready(Consequence::new(Severity::Harmless, "its data is moved aside")),
        }
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Forget(self.name.clone())]
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        match self.check(seen) {
            Check::Ready(_) => on_host::commands(seen, &self.name, &self.task()),
            _ => Vec::new(),
        }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let site = context.seen.cluster.site(&self.name).cloned().unwrap_or_default();
        let (host, data) = (site.host(), site.launch.data_dir().unwrap_or_default());
        match on_host::ask(context, event, &self.name, self.task(), "stopping it") {
            Ok(_) => {
                Next::Done(format!("its data is in {data}/{}; disable etcd on {host}", self.work))
            }
            Err(Next::Failed(why)) => {
                Next::LeftOut(format!("disable etcd on {host} yourself ({why})"))
            }
            Err(next) => next,
        }
    }
}

#[derive(Debug)]
pub struct UpdateContext {
    /// Whether the number of voters is what the user wants from now on.
    pub accepts_size: bool,
}

impl Step for UpdateContext {
    fn id(&self) -> StepId {
        StepId::UpdateContext
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "update the endpoints".to_owned()
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        Check::Ready(Consequence::new(
            Severity::Harmless,
            "a saved context is updated; you must update your clients yourself",
        ))
    }

    fn is_repeated(&self) -> bool {
        true
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let voters = context.seen.cluster.members.iter().filter(|member| !member.learner);
        let mut urls: Vec<&str> =
            voters.filter_map(|member| member.client_urls.first()).map(String::as_str).collect();
        urls.sort();
        let (clients, doing) =
            (format!("give your clients {}", urls.join(",")), "saving".to_owned());
        match event {
            Event::Started => {
                Next::Ask(Maintenance::UpdateContext { accepts_size: self.accepts_size }, doing)
            }
            Event::Polled => Next::Wait(doing),
            Event::Answered(Ok(Answer::Context(true))) => {
                Next::Done(format!("the context is updated; {clients}"))
            }
            Event::Answered(Ok(_)) => Next::Done(clients),
            Event::Answered(Err(failure)) => {
                Next::LeftOut(format!("the context is not updated ({failure}); {clients}"))
            }
        }
    }
}
