//! The plan for a cluster that has lost its quorum: start what is only stopped, or else make a new
//! cluster from the best survivor or from a snapshot, and add the others to it.
//!
//! # Invariants
//! - Nothing is stopped before all that can fail harmlessly has been tried.
//! - The new cluster is made only when no old member runs. It has another id, so one that comes back
//!   later is refused.
//! - An interrupted recovery is given up if the data of the old members has changed since. So is a
//!   restore that has not stopped them all, because nothing would show such a change.
//! - Every member's old data stays on its host.

mod compare;
mod login;
mod logs;
mod new_cluster;
mod rejoin;
mod restore;
mod revive;
mod stop_all;
mod survivors;

use std::sync::Arc;

use hosts::Site;
use parking_lot::Mutex;

use super::members::former::{Retire, UpdateContext};
use super::on_host::{by_hand, work_directory};
use super::pods::{self, Release, StartUtilities};
use super::rules::Intent;
use super::step::{Check, Plan, Situation, Step};
use super::{Argument, PlanError};
use crate::cluster::on_host;
use crate::cluster::quorum::{Consequence, Severity};
use crate::cluster::saved_plan::{Choices, Recovery};
use crate::level::Level;
use crate::maintenance::lock::Scope;
use crate::session::Backup;
use compare::Compare;
use new_cluster::{OnSource, Phase};
use rejoin::Rejoin;
pub use restore::Restore;
use revive::StartStopped;
use stop_all::StopAll;
use text::order::Order as _;

/// What the steps of one plan share.
#[derive(Clone, Debug)]
pub struct Shared(Arc<Mutex<Recovery>>);

impl Shared {
    fn get(&self) -> Recovery {
        self.0.lock().clone()
    }

    /// A step with this effect is ready, unless the cluster has its quorum back.
    pub fn check(
        &self,
        seen: &Situation<'_>,
        severity: Severity,
        effect: impl Into<String>,
    ) -> Check {
        match self.is_needed(seen) {
            true => Check::Ready(Consequence::new(severity, effect)),
            false if self.0.lock().snapshot.is_some() => Check::LeftOut(
                "the cluster has a quorum, so the snapshot is not used; `restore` rolls it back"
                    .to_owned(),
            ),
            false => Check::Done("not needed: the cluster has a quorum".to_owned()),
        }
    }

    /// Whether it first starts the members that an earlier attempt has stopped.
    pub fn is_undoing(&self) -> bool {
        self.0.lock().is_undoing
    }

    fn is_needed(&self, seen: &Situation<'_>) -> bool {
        let recovery = self.0.lock();
        recovery.has_begun || recovery.restoration.is_some() || !seen.cluster.has_quorum()
    }

    /// The intents of a step that needs a source.
    fn intents(
        &self,
        seen: &Situation<'_>,
        of: impl FnOnce(Recovery, String) -> Vec<Intent>,
    ) -> Vec<Intent> {
        let recovery = self.get();
        recovery
            .source
            .clone()
            .filter(|_| self.is_needed(seen))
            .map(|source| of(recovery, source))
            .unwrap_or_default()
    }
}

/// The cluster whose data a member has, as far as its host or the member itself shows.
fn cluster_of(seen: &Situation<'_>, name: &str) -> Option<u64> {
    let stored = seen.cluster.site(name).and_then(|site| site.data).map(|ids| ids.cluster);
    stored.or_else(|| Some(seen.cluster.row(name)?.status?.cluster_id))
}

fn has_new_data(seen: &Situation<'_>, recovery: &Recovery, name: &str) -> bool {
    cluster_of(seen, name).is_some_and(|cluster| cluster != recovery.cluster)
}

/// Whether the source is known to have the data of the new cluster.
fn is_founded(seen: &Situation<'_>, recovery: &Recovery) -> bool {
    recovery.has_begun
        && recovery.source.as_ref().is_some_and(|name| has_new_data(seen, recovery, name))
}

/// Whether the new cluster has lost the data of so many voters that it needs a recovery of its own.
fn is_lost_again(seen: &Situation<'_>, recovery: &Recovery) -> bool {
    let cluster = seen.cluster;
    let is_new = cluster.answers().map(|it| it.cluster_id != recovery.cluster).min() == Some(true);
    let voters = || cluster.members.iter().filter(|it| !it.learner);
    let is_lost = |site: &Site| site.process.is_none() && site.start_refusal().is_some();
    let lost = voters().filter(|it| cluster.site(&it.name).is_some_and(is_lost)).count();
    is_new && lost > 0 && voters().count() - lost < health::quorum(voters().count())
}

const NOT_COMPARED: &str = "the survivors must be compared first";

/// Whether this program does the work on a member's host.
fn is_controlled(seen: &Situation<'_>, name: &str) -> bool {
    by_hand(seen, name, Site::rebuild_refusal).is_none()
}

#[derive(Debug)]
pub struct Recover {
    shared: Shared,
}

impl Recover {
    pub fn new(seen: &Situation<'_>) -> Self {
        let cluster = seen.cluster;
        let interrupted = cluster.saved_plans.iter().find_map(|plan| plan.choices.recovery());
        let saved = interrupted
            .filter(|saved| {
                saved.has_begun && !saved.expects_writes() && !is_lost_again(seen, saved)
            })
            .cloned();
        // The comparison replaces this list by the one of the cluster or its data.
        let sites = cluster.sites.iter().filter(|site| site.is_listed);
        let mut members: Vec<_> =
            sites.map(|site| (site.name.clone(), site.member.clone())).collect();
        if members.is_empty() {
            members
                .extend(cluster.members.iter().map(|it| (cluster.member_name(it.id), on_host(it))));
        }
        // etcd accepts no further member beside a learner.
        members.order_by_key(|(_, member)| member.is_learner);
        let is_undoing =
            interrupted.is_some_and(|saved| saved.is_undoing || saved.expects_writes());
        let new = || Recovery {
            members,
            work: work_directory(seen.now),
            is_undoing,
            ..Recovery::default()
        };
        Self { shared: Shared(Arc::new(Mutex::new(saved.unwrap_or_else(new)))) }
    }
}

impl Plan for Recover {
    fn title(&self, seen: &Situation<'_>) -> String {
        match self.shared.get().restoration {
            Some(_) => format!("Restore {} from a backup", seen.title),
            None => format!("Recover the quorum of {}", seen.title),
        }
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        let level = if seen.cluster.has_quorum() { Level::Good } else { Level::Bad };
        let now = format!("Now: {}.", seen.cluster.health().reason);
        // They describe the old cluster.
        let findings =
            self.shared.get().findings.into_iter().filter(|_| !seen.cluster.has_quorum());
        let findings = findings.map(|text| (Level::Text, text));
        [(level, now)].into_iter().chain(findings).collect()
    }

    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        let shared = || self.shared.clone();
        let mut steps: Vec<Box<dyn Step>> = vec![
            Box::new(StartStopped::new(shared())),
            Box::new(Compare::new(shared())),
            Box::new(OnSource::new(shared(), Phase::Prepare)),
            Box::new(StopAll::new(shared())),
            Box::new(OnSource::new(shared(), Phase::Copy)),
            Box::new(OnSource::new(shared(), Phase::Start)),
        ];
        // A member that has never started has neither flags nor a known host.
        let recovery = self.shared.get();
        let members =
            || recovery.members.iter().filter(|(_, member)| !member.name.is_empty()).cloned();
        for (name, old) in members().filter(|(name, _)| !recovery.keeps(name)) {
            steps.push(Box::new(Retire {
                name,
                member: old.id,
                cluster: recovery.cluster,
                work: recovery.work.clone(),
            }));
        }
        for (name, _) in members().filter(|(name, _)| recovery.keeps(name)) {
            steps.push(Box::new(Rejoin::new(shared(), name)));
        }
        // A StatefulSet may create its pods only in ascending order.
        let mut names: Vec<String> = members()
            .map(|(name, _)| name)
            .filter(|name| pods::pod(seen, name).is_some())
            .collect();
        names.order_by_key(|name| text::natural(name));
        for name in &names {
            let mut release = Release::new(name.clone(), Some(name) == names.last());
            release.recovery = Some(shared());
            steps.push(Box::new(release));
        }
        if !names.is_empty() {
            steps.insert(0, Box::new(StartUtilities { names, recovery: Some(shared()) }));
        }
        let has_new_hosts = !recovery.new_hosts().is_empty();
        if has_new_hosts || seen.cluster.sites.iter().any(Site::is_configured_elsewhere) {
            steps.push(Box::new(UpdateContext { accepts_size: has_new_hosts }));
        }
        steps
    }

    fn is_needless(&self, seen: &Situation<'_>) -> bool {
        !self.shared.is_needed(seen)
    }

    fn choices(&self) -> Option<Choices> {
        Some(Choices::Recover(self.shared.get()))
    }

    fn scope(&self) -> Scope {
        Scope::Recovery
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

    fn parse(&self, text: &str) -> Result<Argument, PlanError> {
        let is_member =
            |name: &str| self.shared.get().members.iter().any(|(known, _)| known == name);
        let (file, name) = match (text.trim(), text.trim().rsplit_once(" on ")) {
            (name, _) if is_member(name) => (None, Some(name)),
            ("newest", _) => (None, None),
            (_, Some((file, name))) if is_member(name) => (Some(file), Some(name)),
            (file, _) if file.contains('/') => (Some(file), None),
            (name, _) => (None, Some(name)),
        };
        let backup = file.map(|file| Backup { file: file.into(), ..Backup::default() });
        Ok(Argument::Source { backup, member: name.map(str::to_owned) })
    }

    fn set(&mut self, seen: &Situation<'_>, argument: Argument) -> Result<(), PlanError> {
        let Argument::Source { backup, member } = argument else {
            return Err(PlanError::Unexpected);
        };
        let mut recovery = self.shared.0.lock();
        let members: Vec<String> = recovery.members.iter().map(|(name, _)| name.clone()).collect();
        if let Some(name) = member.clone().filter(|name| !members.contains(name))
            && !seen.cluster.members.is_empty()
        {
            return Err(PlanError::UnknownMember { name, members });
        }
        let snapshot = backup.as_ref().map(|backup| backup.file.clone());
        if !recovery.has_begun {
            recovery.doubt = backup.and_then(|backup| backup.doubt);
            (recovery.snapshot, recovery.wanted) = (snapshot, member);
            (recovery.source, recovery.findings) = (None, Vec::new());
        } else if snapshot != recovery.snapshot || member.is_some() && member != recovery.source {
            return Err(PlanError::Begun);
        }
        Ok(())
    }
}
