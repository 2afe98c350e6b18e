//! Replaces, adds and removes the nodes of a local cluster, with the steps that remote members get.
//!
//! Invariant: a node is identified by its peer URL, so a plan needs no saved progress. A learner that an
//! interrupted plan has left is replaced like any member.

use client::members::Member;
use hosts::Task;

use super::{AddLearner, Join, Newcomer, Promote, TestRead, remove, replace};
use crate::cluster::quorum::{Consequence, Severity};
use crate::cluster::saved_plan::Replacement;
use crate::level::Level;
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Plan, Situation, Step, StepId};
use crate::plans::{NodePlan, on_host};

#[derive(Debug)]
pub struct ChangeNodes(pub NodePlan);

fn member_of(seen: &Situation<'_>, name: &str) -> Member {
    let member = seen.cluster.witnesses().named(name).map(|it| it.member.clone());
    Member { name: name.to_owned(), ..member.unwrap_or_default() }
}

impl Plan for ChangeNodes {
    fn title(&self, seen: &Situation<'_>) -> String {
        match &self.0 {
            NodePlan::Replace(name) => format!("Replace {name} of {}", seen.title),
            NodePlan::Add(names) => format!("Add {} to {}", names.join(", "), seen.title),
            NodePlan::Remove(names) => format!("Remove {} from {}", names.join(", "), seen.title),
        }
    }

    fn facts(&self, _seen: &Situation<'_>) -> Vec<(Level, String)> {
        Vec::new()
    }

    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let place = |name: &String| Replacement {
            name: name.clone(),
            old: crate::cluster::on_host(&member_of(seen, name)),
            ..Replacement::default()
        };
        let add = |name: &String| -> [Box<dyn Step>; 4] {
            let new = Newcomer {
                name: name.clone(),
                peer_urls: member_of(seen, name).peer_urls,
                replaces: None,
            };
            [
                Box::new(AddLearner::new(new.clone())),
                Box::new(Join::new(place(name), new.clone())),
                Box::new(Promote::new(new.clone())),
                Box::new(TestRead(new)),
            ]
        };
        let forget = |name: &String| {
            remove(name, member_of(seen, name))
                .into_iter()
                .chain([Box::new(Forget(name.clone())) as Box<dyn Step>])
        };
        match &self.0 {
            NodePlan::Replace(name) => replace(&place(name)),
            NodePlan::Add(names) => names.iter().flat_map(add).collect(),
            NodePlan::Remove(names) => names.iter().flat_map(forget).collect(),
        }
    }
}

#[derive(Debug)]
struct Forget(String);

impl Step for Forget {
    fn id(&self) -> StepId {
        StepId::Forget
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        format!("stop {} and move its data aside", self.0)
    }

    fn check(&self, _seen: &Situation<'_>) -> Check {
        Check::Ready(Consequence::new(Severity::Harmless, "its ports become free"))
    }

    fn intents(&self, _seen: &Situation<'_>) -> Vec<Intent> {
        vec![Intent::Forget(self.0.clone())]
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        Vec::new()
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let asked = on_host::ask(context, event, &self.0, Task::Forget, "stopping it");
        asked.map_or_else(|next| next, |_| Next::Done("it has left the cluster".to_owned()))
    }
}
