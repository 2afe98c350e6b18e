//! The plan for a cluster that has lost its quorum: start what is only stopped, or else make a new
//! cluster from the best survivor or from a snapshot, and add the others to it.
//!
//! # Invariants
//! - Nothing is stopped before all that can fail harmlessly has been tried.
//! - The new cluster is made only when no old member runs. It has another id, so one that comes back
//!   later is refused.
//! - An interrupted recovery is given up if the old cluster has got writes since.
//! - Every member's old data stays on its host.

mod new_cluster;
mod rejoin;
mod survey;

use std::sync::Arc;

use hosts::Site;
use parking_lot::Mutex;

use super::on_host::{by_hand, work_directory};
use super::step::{Check, Plan, Situation, Step};
use crate::cluster::on_host;
use crate::cluster::quorum::{Consequence, Severity};
use crate::cluster::saved_plan::{Choices, Recovery};
use crate::level::Level;
use new_cluster::{OnSource, Phase, StopAll};
use rejoin::Rejoin;
use survey::{Compare, StartStopped};

/// What the steps of one plan share.
#[derive(Clone, Debug)]
struct Shared(Arc<Mutex<Recovery>>);

impl Shared {
    fn get(&self) -> Recovery {
        self.0.lock().clone()
    }

    /// A step with this effect is ready, unless the cluster has its quorum back.
    fn check(&self, seen: &Situation<'_>, severity: Severity, effect: impl Into<String>) -> Check {
        match !self.0.lock().has_begun && seen.cluster.has_quorum() {
            true => Check::Done("not needed: the cluster has a quorum".to_owned()),
            false => Check::Ready(Consequence::new(severity, effect)),
        }
    }
}

/// Whether this program does the work on a member's host.
fn is_controlled(seen: &Situation<'_>, name: &str) -> bool {
    by_hand(seen, name, Site::rebuild_refusal).is_none()
}

#[derive(Debug)]
pub struct Recover {
    shared: Shared,
    /// Whether an earlier session has begun it.
    is_resumed: bool,
}

impl Recover {
    pub fn new(seen: &Situation<'_>) -> Self {
        let cluster = seen.cluster;
        let saved = cluster.saved_plans.iter().find_map(|plan| match &plan.choices {
            Choices::Recover(recovery) if recovery.has_begun => Some(recovery.clone()),
            _ => None,
        });
        let sites = cluster.sites.iter().filter(|site| site.is_listed);
        let mut members: Vec<_> =
            sites.map(|site| (site.name.clone(), site.member.clone())).collect();
        if members.is_empty() {
            members
                .extend(cluster.members.iter().map(|it| (cluster.member_name(it.id), on_host(it))));
        }
        let new = || Recovery { members, work: work_directory(seen.now), ..Recovery::default() };
        let is_resumed = saved.is_some();
        Self { shared: Shared(Arc::new(Mutex::new(saved.unwrap_or_else(new)))), is_resumed }
    }
}

impl Plan for Recover {
    fn title(&self, seen: &Situation<'_>) -> String {
        format!("Recover the quorum of {}", seen.title)
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        let level = if seen.cluster.has_quorum() { Level::Good } else { Level::Bad };
        let now = format!("Now: {}.", seen.cluster.health().reason);
        let findings = self.shared.get().findings.into_iter().map(|text| (Level::Text, text));
        [(level, now)].into_iter().chain(findings).collect()
    }

    fn steps(&self, _seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let shared = || self.shared.clone();
        let mut steps: Vec<Box<dyn Step>> = vec![
            Box::new(StartStopped::new(shared())),
            Box::new(Compare::new(shared())),
            Box::new(OnSource::new(shared(), Phase::Prepare)),
            Box::new(StopAll::new(shared())),
            Box::new(OnSource::new(shared(), Phase::Copy)),
            Box::new(OnSource::new(shared(), Phase::Start)),
        ];
        let members = self.shared.get().members.into_iter();
        steps.extend(
            members.map(|(name, _)| Box::new(Rejoin::new(shared(), name)) as Box<dyn Step>),
        );
        steps
    }

    fn choices(&self) -> Option<Choices> {
        Some(self.shared.get()).filter(|it| it.has_begun || self.is_resumed).map(Choices::Recover)
    }

    fn setting(&self, _seen: &Situation<'_>) -> Option<(&'static str, String)> {
        let Recovery { wanted, snapshot, has_begun, .. } = self.shared.get();
        let value = match (snapshot, wanted) {
            (Some(file), Some(name)) => format!("{} on {name}", file.display()),
            (Some(file), None) => file.display().to_string(),
            (None, name) => name.unwrap_or_else(|| "newest".to_owned()),
        };
        (!has_begun)
            .then_some(("data from (newest, MEMBER, /SNAPSHOT, /SNAPSHOT on MEMBER)", value))
    }

    fn set(&mut self, seen: &Situation<'_>, text: &str) -> Result<(), String> {
        let mut recovery = self.shared.0.lock();
        let is_member = |name: &str| recovery.members.iter().any(|(known, _)| known == name);
        let (file, name) = match (text.trim(), text.trim().rsplit_once(" on ")) {
            (name, _) if is_member(name) => (None, Some(name)),
            ("newest", _) => (None, None),
            (_, Some((file, name))) if is_member(name) => (Some(file), Some(name)),
            (file, None) if file.contains('/') => (Some(file), None),
            (_, unknown) => {
                let names: Vec<&str> =
                    recovery.members.iter().map(|(name, _)| name.as_str()).collect();
                let name = unknown.map_or(text, |(_, name)| name);
                return Err(format!("there is no member {name}, but {}", names.join(", ")));
            }
        };
        let chosen = (file.map(Into::into), name.map(str::to_owned));
        if !recovery.has_begun {
            (recovery.snapshot, recovery.wanted) = chosen;
            (recovery.source, recovery.findings) = (None, Vec::new());
            // What was prepared for another choice is not used.
            recovery.work = work_directory(seen.now);
        } else if chosen != (recovery.snapshot.clone(), recovery.wanted.clone()) {
            return Err("a recovery with other data has begun".to_owned());
        }
        Ok(())
    }
}
