//! Makes a chosen member the leader. It is a plan so that it takes the lock: another operator may be about
//! to stop that member.
//!
//! Invariant: it sends its request once.

use crate::cluster::quorum::{Consequence, Severity};
use crate::level::Level;
use crate::maintenance::Maintenance;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Plan, Situation, Step, StepId};

#[derive(Clone, Copy, Debug)]
pub struct MoveLeader(pub u64);

impl MoveLeader {
    fn request(self, seen: &Situation<'_>) -> Option<Maintenance> {
        Some(Maintenance::MoveLeader { endpoint: seen.cluster.leader_endpoint()?, target: self.0 })
    }
}

impl Plan for MoveLeader {
    fn title(&self, seen: &Situation<'_>) -> String {
        Step::title(self, seen)
    }

    fn facts(&self, _seen: &Situation<'_>) -> Vec<(Level, String)> {
        Vec::new()
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        vec![Box::new(*self)]
    }

    /// etcd responds when the member leads.
    fn is_verified(&self) -> bool {
        false
    }
}

impl Step for MoveLeader {
    fn id(&self) -> StepId {
        StepId::MoveLeader
    }

    fn title(&self, seen: &Situation<'_>) -> String {
        format!("make {} the leader", seen.cluster.member_name(self.0))
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if seen.cluster.target(self.0).leader {
            return Check::Done("it leads".to_owned());
        }
        Check::Ready(Consequence::new(Severity::Harmless, "writes pause for a moment"))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::MakeLeader(self.0)]
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        self.request(seen).iter().map(Maintenance::etcdctl).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let doing = "moving leadership".to_owned();
        match (event, self.request(context.seen)) {
            (Event::Started, Some(request)) => Next::Ask(request, doing),
            (Event::Started, None) => Next::Failed("no leader responds from here".to_owned()),
            (Event::Polled, _) => Next::Wait(doing),
            (Event::Answered(Ok(_)), _) => Next::Done("it leads".to_owned()),
            (Event::Answered(Err(failure)), _) => Next::Failed(failure.text),
        }
    }
}
