//! The plan that restarts one member after the other, for an upgrade with another program.
//!
//! Invariant: a member is stopped only when the one before it has answered a linearizable read.

mod checks;
mod restart;

use std::sync::Arc;

use parking_lot::Mutex;

use super::step::{Plan, Situation, Step};
use super::{Argument, PlanError};
use crate::cluster::saved_plan::{Choices, Rolling};
use crate::level::Level;
use checks::{CheckProgram, Snapshot};
use restart::Turn;
use text::order::Order as _;

/// What the steps of one plan share.
type Shared = Arc<Mutex<Rolling>>;

#[derive(Debug)]
pub struct Roll(Shared);

fn anew(seen: &Situation<'_>, program: Option<String>) -> Rolling {
    let leader = seen.cluster.leader().map(|(id, _)| id);
    let rows = seen.cluster.rows().into_iter().filter(|row| row.named);
    let members = rows.filter(|row| seen.cluster.members.iter().any(|it| Some(it.id) == row.id));
    let mut order: Vec<(String, u64)> =
        members.filter_map(|row| Some((row.name, row.id?))).collect();
    // Those that are down come first: each one that is back makes the next restart safer.
    let is_ready = |name: &str| super::pods::pod(seen, name).is_none_or(|pod| pod.is_ready);
    order.order_by_key(|(name, id)| {
        (seen.cluster.target(*id).healthy, is_ready(name), Some(*id) == leader)
    });
    Rolling { order, program, version: None }
}

impl Roll {
    pub fn new(seen: &Situation<'_>, is_upgrade: bool) -> Self {
        let present = anew(seen, is_upgrade.then(String::new));
        for saved in &seen.cluster.saved_plans {
            if let Choices::Roll(rolling) = &saved.choices
                && rolling.program.is_some() == is_upgrade
            {
                // A member that was added or replaced since then gets its turn too.
                let is_new = |(name, id): &(String, u64)| {
                    let is_pod = super::pods::pod(seen, name).is_some();
                    !rolling.order.iter().any(|(known, old)| old == id || is_pod && known == name)
                };
                let mut resumed = rolling.clone();
                resumed.order.extend(present.order.into_iter().filter(is_new));
                return Self(Arc::new(Mutex::new(resumed)));
            }
        }
        Self(Arc::new(Mutex::new(present)))
    }
}

impl Plan for Roll {
    fn title(&self, seen: &Situation<'_>) -> String {
        match self.0.lock().program {
            Some(_) => format!("Upgrade {}", seen.title),
            None => format!("Restart the members of {} in turn", seen.title),
        }
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        let mut versions: Vec<&str> =
            seen.cluster.answers().map(|it| it.version.as_str()).collect();
        versions.order();
        versions.dedup();
        let voters = seen.cluster.voters();
        let level = if voters.spare() > 0 { Level::Good } else { Level::Warn };
        if versions.is_empty() {
            return vec![(level, format!("Now {}.", voters.summary()))];
        }
        let versions = text::printable(&versions.join(" and "));
        vec![(level, format!("Now {}, with etcd {versions}.", voters.summary()))]
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let Rolling { order, program, .. } = self.0.lock().clone();
        let mut steps: Vec<Box<dyn Step>> = Vec::new();
        if program.is_some() {
            steps.push(Box::new(CheckProgram::new(self.0.clone())));
            steps.push(Box::new(Snapshot));
        }
        let turn = |(name, id)| Box::new(Turn::new(name, id, self.0.clone())) as Box<dyn Step>;
        steps.extend(order.into_iter().map(turn));
        steps
    }

    fn choices(&self) -> Option<Choices> {
        Some(Choices::Roll(self.0.lock().clone()))
    }

    fn resumes(&self, saved: &Choices) -> bool {
        let own = self.0.lock();
        matches!(saved, Choices::Roll(saved) if saved.program == own.program && own.order.starts_with(&saved.order))
    }

    fn setting(&self, seen: &Situation<'_>) -> Option<(&'static str, String)> {
        let name = match seen.cluster.sites.iter().find_map(|site| site.runs.as_ref()) {
            None | Some(hosts::Runs::Pod { .. }) => "new version",
            Some(hosts::Runs::StaticPod { .. }) => "new image",
            Some(_) => "new etcd (its path on the hosts)",
        };
        Some((name, self.0.lock().program.clone()?))
    }

    fn parse(&self, text: &str) -> Result<Argument, PlanError> {
        Ok(Argument::Program(text.trim().to_owned()))
    }

    fn set(&mut self, seen: &Situation<'_>, argument: Argument) -> Result<(), PlanError> {
        let Argument::Program(program) = argument else { return Err(PlanError::Unexpected) };
        if program.is_empty() {
            return Err(PlanError::Invalid("name the new binary, image or version".to_owned()));
        }
        let mut rolling = self.0.lock();
        if rolling.program.as_ref() != Some(&program) {
            *rolling = anew(seen, Some(program));
        }
        Ok(())
    }
}
