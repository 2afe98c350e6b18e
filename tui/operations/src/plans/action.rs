//! One action on the processes of members, as a plan, so that the runner's rules hold for it too.
//!
//! Invariant: restarts happen one after the other, and all other actions at the same time.

use hosts::Task;
use protocol::NodeAction;

use super::on_host;
use super::rules::Intent;
use super::step::{Check, Context, Event, Next, Plan, Situation, Step, StepId};
use crate::cluster::quorum;
use crate::level::Level;
use crate::maintenance::Maintenance;
use crate::maintenance::lock::Scope;

#[derive(Clone, Debug)]
pub struct Act {
    pub action: NodeAction,
    pub names: Vec<String>,
}

impl Plan for Act {
    fn title(&self, seen: &Situation<'_>) -> String {
        Step::title(self, seen)
    }

    fn facts(&self, _seen: &Situation<'_>) -> Vec<(Level, String)> {
        Vec::new()
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let at_once = if self.action == NodeAction::Restart { 1 } else { usize::MAX };
        let step = |names: &[String]| {
            Box::new(Self { action: self.action, names: names.to_vec() }) as Box<dyn Step>
        };
        self.names.chunks(at_once).map(step).collect()
    }

    fn scope(&self) -> Scope {
        match self.action {
            NodeAction::Start | NodeAction::Resume => Scope::Start(self.names.clone()),
            _ => Scope::Disruption,
        }
    }

    /// Its script waits for the process, and the cluster may be meant to stay impaired.
    fn is_verified(&self) -> bool {
        false
    }
}

impl Step for Act {
    fn id(&self) -> StepId {
        StepId::Act
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("{} {}", self.action.as_str(), self.names.join(", "))
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let sites = self.names.iter().filter_map(|name| seen.cluster.site(name));
        let targets: Vec<_> = sites.map(|site| seen.cluster.target(site.member.id)).collect();
        Check::Ready(quorum::of_several(seen.cluster.voters(), &targets, self.action))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Act(self.names.clone(), self.action)]
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        self.names
            .iter()
            .flat_map(|name| on_host::commands(seen, name, &Task::Act(self.action)))
            .collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let doing = "on the host".to_owned();
        match event {
            Event::Answered(Ok(_)) => Next::Done(String::new()),
            // Another operator has tried the lock at this moment, so the script has not run.
            Event::Answered(Err(failure)) if failure.kind == client::FailureKind::Busy => {
                Next::Wait(failure.text)
            }
            Event::Answered(Err(failure)) => Next::Failed(failure.text),
            Event::Polled if context.awaiting => Next::Wait(doing),
            Event::Started | Event::Polled => {
                Next::Ask(Maintenance::Act(self.names.clone(), self.action), doing)
            }
        }
    }
}
