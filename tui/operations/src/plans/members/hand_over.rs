//! Moves leadership away from a member that is about to stop, so that no election is needed.

use crate::cluster::quorum::{Consequence, Severity};
use crate::maintenance::Maintenance;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

const MOVED_WITHIN_MS: u64 = 30_000;

#[derive(Debug)]
pub struct HandOver {
    pub name: String,
    pub id: u64,
}

impl HandOver {
    fn leads(&self, seen: &Situation<'_>) -> bool {
        seen.cluster.leader().is_some_and(|(leader, _)| leader == self.id)
    }

    /// To the voter that is least behind.
    fn request(&self, seen: &Situation<'_>) -> Option<Maintenance> {
        let rows = seen.cluster.rows().into_iter();
        let others = rows.filter(|row| row.voter && row.serves(true) && row.id != Some(self.id));
        let target = others.min_by_key(|row| row.lag)?.id?;
        let endpoint = seen.cluster.leader_endpoint().filter(|_| self.leads(seen))?;
        Some(Maintenance::MoveLeader { endpoint, target })
    }
}

impl Step for HandOver {
    fn id(&self) -> StepId {
        StepId::HandOver
    }

    fn still_holds(&self, seen: &Situation<'_>) -> bool {
        matches!(self.check(seen), Check::Done(_))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::MoveLeader]
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("move leadership away from {}", self.name)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        match self.request(seen) {
            Some(_) => {
                Check::Ready(Consequence::new(Severity::Harmless, "writes pause for a moment"))
            }
            None if self.leads(seen) => Check::Done("no other voter can take over".to_owned()),
            None => Check::Done("it does not lead".to_owned()),
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        self.request(seen).iter().map(Maintenance::etcdctl).collect()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let seen = context.seen;
        match (seen.cluster.leader(), event) {
            (Some((leader, _)), _) if leader != self.id => {
                Next::Done(format!("{} leads", seen.cluster.member_name(leader)))
            }
            (_, Event::Answered(Err(failure))) if failure.kind.is_about_rights() => {
                Next::Failed(failure.text)
            }
            _ if context.running_ms > MOVED_WITHIN_MS => {
                Next::Failed(format!("{} has not handed over leadership", self.name))
            }
            (_, event) => match self.request(seen) {
                Some(request)
                    if event == Event::Started || event == Event::Polled && !context.awaiting =>
                {
                    Next::Ask(request, "moving leadership".to_owned())
                }
                _ => Next::Wait("waiting for the new leader".to_owned()),
            },
        }
    }
}
