//! The steps that make a new member on the host of an old one, with the same flags.

use hosts::Task;

use super::{Newcomer, start_command};
use crate::cluster::quorum::{Consequence, Severity};
use crate::cluster::saved_plan::Replacement;
use crate::plans::on_host::{self, answered_since, has_ended};
use crate::plans::rules::{Intent, has_other_data};
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};
use crate::time::Now;

/// After this time, a process that runs is enough. Its client URL may not be reached from here.
const ANSWERS_WITHIN_MS: u64 = 60_000;

const JOINS_WITHIN_MS: u64 = 20 * 60_000;

fn harmless(sentence: impl Into<String>) -> Check {
    Check::Ready(Consequence::new(Severity::Harmless, sentence))
}

/// Finds out how the member runs, and that its process and its data are its own.
#[derive(Debug)]
pub struct Verify(pub Replacement);

impl Step for Verify {
    fn id(&self) -> StepId {
        StepId::ReadHost
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("read how {} runs", self.0.name)
    }

    fn label(&self, _seen: &Situation<'_>) -> String {
        format!("inspect the host of {}", self.0.name)
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        harmless("checks that the process and the data directory on its host belong to this member")
    }

    fn is_check(&self) -> bool {
        true
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (name, task) = (&self.0.name, Task::Verify { cluster: self.0.cluster });
        let site = context.seen.cluster.site(name);
        let found = site.and_then(|it| Some(format!("{} on {}", it.runs.as_ref()?, it.host())));
        on_host::ask(context, event, name, task, "looking at its host")
            .map_or_else(|next| next, |_| Next::Done(found.unwrap_or_default()))
    }

    fn writes(&self) -> bool {
        false
    }
}

/// Stops the old member, and moves its data aside.
#[derive(Debug)]
pub struct MoveAside {
    replacement: Replacement,
    new: Newcomer,
    had_data: bool,
    /// Any data that is seen afterwards is on a new volume.
    loses_claim: bool,
}

impl MoveAside {
    pub fn new(replacement: Replacement, new: Newcomer) -> Self {
        Self { replacement, new, had_data: false, loses_claim: false }
    }

    fn task(&self) -> Task {
        let Replacement { work, cluster, old, .. } = self.replacement.clone();
        Task::MoveAside { work, cluster, member: old.id }
    }

    fn has_deleted_claim(&self, seen: &Situation<'_>) -> bool {
        let pod = seen.cluster.site(&self.replacement.name).and_then(|site| site.pod.as_ref());
        pod.is_some_and(|pod| pod.deleted_claim().is_some())
    }

    fn place(&self, seen: &Situation<'_>) -> String {
        let site = seen.cluster.site(&self.replacement.name);
        let data = site.and_then(|site| site.launch.data_dir()).unwrap_or_default();
        match site.is_some_and(hosts::Site::is_local) {
            true => format!("{data}.trash-TIME"),
            false => site.map(|site| site.work_path(&self.replacement.work)).unwrap_or_default(),
        }
    }
}

impl Step for MoveAside {
    fn id(&self) -> StepId {
        StepId::MoveAside
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::MoveAside(self.replacement.clone())]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("stop {} and move its data aside", self.replacement.name)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match self.new.find(seen) {
            Some(new) if !has_other_data(new, seen.cluster.site(&self.replacement.name)) => {
                Check::Done("the new member already runs there".to_owned())
            }
            None if seen.cluster.members.iter().any(|it| it.id == self.replacement.old.id) => {
                Check::Blocked("it must be removed first".to_owned())
            }
            _ if self.has_deleted_claim(seen) => {
                harmless("its data is deleted with its claim".to_owned())
            }
            _ => harmless(format!("its data is kept in {}", self.place(seen))),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        on_host::commands(seen, &self.replacement.name, &self.task())
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        self.had_data |= context
            .seen
            .cluster
            .site(&self.replacement.name)
            .is_some_and(|site| site.data.is_some());
        self.loses_claim |= self.has_deleted_claim(context.seen);
        let done = Next::Done(if self.loses_claim {
            "its old data was deleted with its claim".to_owned()
        } else if self.had_data {
            format!("its old data is in {}", self.place(context.seen))
        } else {
            "no data was left to move".to_owned()
        });
        on_host::ask(context, event, &self.replacement.name, self.task(), "stopping it")
            .map_or_else(|next| next, |_| done)
    }
}

/// Starts the new member, and waits until it has the data.
#[derive(Debug)]
pub struct Join {
    replacement: Replacement,
    new: Newcomer,
    started: Option<Now>,
}

impl Join {
    pub fn new(replacement: Replacement, new: Newcomer) -> Self {
        Self { replacement, new, started: None }
    }

    fn task(&self, seen: &Situation<'_>) -> Task {
        let Replacement { name, work, .. } = self.replacement.clone();
        // The process goes by the name in its own flags.
        let own = seen.cluster.site(&name).map_or(name, |site| site.launch.name());
        let new = Newcomer { name: own, ..self.new.clone() };
        let member = new.find(seen).map_or(0, |member| member.id);
        Task::Join { work, member, initial_cluster: start_command::initial_cluster(&new, seen) }
    }

    /// A start script may have added a voter just before its pod was stopped.
    fn is_stopped_pod(&self, seen: &Situation<'_>) -> bool {
        let pod = crate::plans::pods::pod(seen, &self.replacement.name);
        pod.is_some_and(|pod| pod.phase == hosts::PodPhase::Stopped)
    }
}

impl Step for Join {
    fn id(&self) -> StepId {
        StepId::Join
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        let runs =
            seen.cluster.site(&self.replacement.name).is_some_and(|site| site.process.is_some());
        !self.is_stopped_pod(seen)
            && self
                .new
                .find(seen)
                .is_some_and(|member| !member.learner || runs && !member.name.is_empty())
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Join(self.replacement.name.clone())]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        match self.new.replaces {
            Some(_) => format!("start {} with the flags of the old one", self.replacement.name),
            None => format!("start {}", self.replacement.name),
        }
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match self.new.find(seen) {
            Some(member) if !member.learner && !self.is_stopped_pod(seen) => {
                Check::Done("it has joined".to_owned())
            }
            _ => harmless("it gets all data from the leader"),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        on_host::commands(seen, &self.replacement.name, &self.task(seen))
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (seen, name) = (context.seen, &self.replacement.name);
        let Some(member) = self.new.find(seen) else {
            return Next::Failed("it must be added first".to_owned());
        };
        let started = match self.started.filter(|_| event != Event::Started) {
            Some(started) => started,
            None => {
                self.started = None;
                match on_host::ask(context, event, name, self.task(seen), "it gets the data") {
                    Ok(_) => *self.started.insert(seen.now),
                    Err(next) => return next,
                }
            }
        };
        let runs = seen.cluster.site(name).is_some_and(|site| site.process.is_some());
        let is_back = answered_since(seen, member.id, started).is_some()
            || runs && seen.now.since(started) > ANSWERS_WITHIN_MS;
        match is_back && !member.name.is_empty() {
            true => Next::Done("it has joined".to_owned()),
            false if seen.now.since(started) > JOINS_WITHIN_MS => {
                Next::Failed(format!("{name} has not joined in 20 minutes: see its log"))
            }
            false => has_ended(seen, name, started)
                .unwrap_or(Next::Wait("waiting for its response".to_owned())),
        }
    }
}
