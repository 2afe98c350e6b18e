//! The step of a recovery that makes an old member a member of the new cluster, with empty data.

use hosts::Member;

use super::{Shared, is_controlled};
use crate::cluster::quorum::Severity;
use crate::cluster::saved_plan::{Recovery, Replacement};
use crate::plans::members::rebuild;
use crate::plans::rules::Intent;
use crate::plans::sequence::Sequence;
use crate::plans::step::{Check, Context, Event, Next, Situation, Step, StepId};

#[derive(Debug)]
pub struct Rejoin {
    shared: Shared,
    name: String,
    sequence: Sequence,
}

impl Rejoin {
    pub fn new(shared: Shared, name: String) -> Self {
        Self { shared, name, sequence: Sequence::new(Vec::new()) }
    }

    /// etcd accepts one learner at a time. A run whose progress was not saved may have left out this
    /// member, and begun to add a later one.
    fn later_learner(&self, seen: &Situation<'_>) -> Option<String> {
        let successor = |old: &Member| {
            seen.cluster
                .members
                .iter()
                .find(|new| new.peer_urls == old.peer_urls && new.id != old.id)
        };
        let members = self.shared.get().members;
        let mut rest = members.iter().skip_while(|(name, _)| *name != self.name);
        if successor(&rest.next()?.1).is_some() {
            return None;
        }
        let (name, _) = rest.find(|(_, old)| successor(old).is_some_and(|new| new.learner))?;
        Some(format!("{name} is being added first"))
    }

    fn steps(&self, seen: &Situation<'_>) -> Sequence {
        let Recovery { members, cluster, work, .. } = self.shared.get();
        // In a plan of release 0.2.0 a voter may follow a learner, which would block it.
        let stays_learner =
            members.iter().skip_while(|it| it.0 != self.name).all(|it| it.1.is_learner);
        let old: Option<Member> = members.into_iter().find(|it| it.0 == self.name).map(|it| it.1);
        let replacement = Replacement {
            name: self.name.clone(),
            old: old.unwrap_or_default(),
            cluster,
            work,
            stays_learner,
            is_by_hand: !is_controlled(seen, &self.name),
            ..Replacement::default()
        };
        Sequence::new(rebuild(&replacement, false))
    }
}

impl Step for Rejoin {
    fn id(&self) -> StepId {
        StepId::Rejoin(self.name.clone())
    }

    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        self.shared.intents(seen, |_, source| {
            if source == self.name { Vec::new() } else { self.steps(seen).intents(seen) }
        })
    }

    fn is_repeated(&self) -> bool {
        !self.shared.get().has_begun
    }

    fn needs_user(&self, seen: &Situation<'_>) -> bool {
        !is_controlled(seen, &self.name)
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("add {} to it", self.name)
    }

    fn label(&self, _seen: &Situation<'_>) -> String {
        format!("add {} to the new cluster", self.name)
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        let Recovery { source, has_begun, left_out, .. } = self.shared.get();
        let has_hosts = source.as_ref().is_some_and(|source| is_controlled(seen, source));
        let unfit = left_out.into_iter().find(|(name, _)| *name == self.name).map(|(_, why)| why);
        let obstacle = seen
            .cluster
            .site(&self.name)
            .and_then(hosts::Site::rebuild_refusal)
            .or(unfit)
            .or_else(|| self.later_learner(seen));
        match obstacle {
            _ if !self.shared.is_needed(seen) => self.shared.check(seen, Severity::Harmless, ""),
            _ if source.as_ref() == Some(&self.name) => {
                Check::Done("the new cluster was created on it".to_owned())
            }
            // Without a route, every host seems to be gone.
            Some(why) if has_begun && has_hosts && !seen.cluster.has_quorum() => {
                Check::Blocked(why)
            }
            // Only a context can be named by its title.
            Some(why) if has_hosts && seen.title.contains(':') => Check::LeftOut(format!(
                "{why}; keep it off, and `replace` it when its host is ready"
            )),
            Some(why) if has_hosts => Check::LeftOut(format!(
                "{why}; keep it off, and when its host is ready: {}",
                advice::replace_remote(&self.name, seen.title)
            )),
            _ => {
                let effect = match has_hosts {
                    _ if source.is_none() => {
                        "it gets all data again, unless the new cluster is created on it"
                    }
                    true => "its old data is moved aside; it gets all data again",
                    false => "start it yourself, with these flags and an empty data directory",
                };
                self.shared.check(seen, Severity::Harmless, effect)
            }
        }
    }

    fn etcdctl(&self, seen: &Situation<'_>) -> Vec<String> {
        match self.check(seen) {
            Check::Ready(_) => self.steps(seen).commands(seen),
            _ => Vec::new(),
        }
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        if event == Event::Started {
            let Recovery { cluster: old, source, .. } = self.shared.get();
            if !context.seen.cluster.answers().any(|status| status.cluster_id != old) {
                return Next::Failed(format!(
                    "the new cluster does not respond: start {}, or begin again with --anew",
                    source.as_deref().unwrap_or("its first member")
                ));
            }
            self.sequence = self.steps(context.seen);
        }
        self.sequence.next(context, event)
    }
}
