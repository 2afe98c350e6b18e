//! The plan that puts a backup in the place of a cluster, on its own hosts or on new ones. It is a recovery
//! from a snapshot that needs no loss of the quorum, and resumes as one.
//!
//! Invariant: a cluster that serves is saved on this machine before any member is stopped.

use std::path::PathBuf;

use super::{Recover, Shared};
use crate::cluster::quorum::{Consequence, Severity};
use crate::cluster::saved_plan::{Choices, Restoration};
use crate::level::Level;
use crate::maintenance::lock::Scope;
use crate::maintenance::{Answer, Maintenance};
use crate::plans::PlanError;
use crate::plans::members::new_host::{CheckHost, ClearHost, hosts_in};
use crate::plans::rules::Intent;
use crate::plans::step::{Check, Context, Event, Next, Plan, Situation, Step, StepId};
use crate::plans::survey::Unsurveyed;
use crate::session::Backup;

#[derive(Debug)]
pub struct Restore {
    recover: Recover,
    backup: PathBuf,
    hosts: Vec<String>,
    is_resumed: bool,
    obstacle: Option<Unsurveyed>,
}

impl Restore {
    pub fn new(seen: &Situation<'_>, backup: &Backup, hosts: &[String]) -> Self {
        let recover = Recover::new(seen);
        let mut recovery = recover.shared.0.lock();
        let (is_resumed, mut obstacle) = (recovery.has_begun, None);
        let has_same_hosts = recovery.new_hosts().iter().map(|new| &new.host).eq(hosts);
        if !is_resumed {
            recovery.snapshot = Some(backup.file.clone());
            recovery.doubt.clone_from(&backup.doubt);
            (recovery.restoration, recovery.is_undoing) = (Some(Restoration::default()), false);
            obstacle = Some(Unsurveyed("reading the backup".to_owned()));
        } else if recovery.snapshot.as_ref() != Some(&backup.file) || !has_same_hosts {
            obstacle = Some(Unsurveyed(PlanError::Begun.to_string()));
        }
        drop(recovery);
        Self { recover, backup: backup.file.clone(), hosts: hosts.to_vec(), is_resumed, obstacle }
    }
}

impl Plan for Restore {
    fn title(&self, seen: &Situation<'_>) -> String {
        self.recover.title(seen)
    }

    fn facts(&self, seen: &Situation<'_>) -> Vec<(Level, String)> {
        self.recover.facts(seen).into_iter().take(1).collect()
    }

    fn survey(&self) -> Option<Maintenance> {
        let mut requests = vec![Maintenance::ReadBackup { backup: self.backup.clone() }];
        requests.extend(self.hosts.iter().cloned().map(Maintenance::AddHost));
        if self.is_resumed { None } else { Some(Maintenance::All(requests)) }
    }

    fn surveyed(&mut self, seen: &Situation<'_>, answer: Answer) {
        let Answer::All(answers) = answer else { return };
        let why = match (hosts_in(&answers), answers.into_iter().next()) {
            (Err(why), _) => Some(why),
            (Ok(new_hosts), _)
                if new_hosts.is_empty()
                    && !seen.cluster.sites.iter().any(|site| site.has_shell() || site.pod.is_some()) =>
            {
                Some(
                    "none of the members' hosts can be reached: connect with --ssh or --kube, or name new hosts with --on"
                        .to_owned(),
                )
            }
            (Ok(new_hosts), Some(Ok(Answer::SnapshotFile { file, revision, members: origin }))) => {
                let mut recovery = self.recover.shared.0.lock();
                recovery.members.retain(|(name, _)| new_hosts.iter().all(|new| new.site != *name));
                recovery
                    .members
                    .extend(new_hosts.iter().map(|new| (new.site.clone(), new.member.clone())));
                recovery.snapshot = Some(file);
                recovery.restoration = Some(Restoration { new_hosts, revision, origin });
                seen.cluster
                    .sites
                    .iter()
                    .find_map(hosts::Site::recovery_refusal)
                    .map(|why| why.to_string())
            }
            (Ok(_), _) => Some("the backup cannot be read".to_owned()),
        };
        self.obstacle = why.map(Unsurveyed);
    }

    fn steps(&self, seen: &Situation<'_>) -> Vec<Box<dyn Step>> {
        if let Some(obstacle) = &self.obstacle {
            return vec![Box::new(obstacle.clone())];
        }
        if self.is_resumed {
            return self.recover.steps(seen);
        }
        let (recovery, mut steps) = (self.recover.shared.get(), Vec::<Box<dyn Step>>::new());
        for new in recovery.new_hosts().iter().cloned() {
            let first = recovery.new_hosts().first().map(|first| first.site.clone());
            steps.push(Box::new(CheckHost { new, first, leaving: Vec::new(), peer: None }));
        }
        for new in recovery.new_hosts().iter().cloned() {
            steps.push(Box::new(ClearHost { new, work: format!("{}-before", recovery.work) }));
        }
        for step in self.recover.steps(seen) {
            match step.id() {
                StepId::StartStopped | StepId::Copy => {}
                StepId::StopAll => {
                    steps.extend([Box::new(SavePresent(self.recover.shared.clone())), step])
                }
                _ => steps.push(step),
            }
        }
        steps
    }

    /// A plan that cannot be made must not take the place of one that has begun.
    fn choices(&self) -> Option<Choices> {
        self.recover.choices().filter(|_| self.obstacle.is_none())
    }

    fn scope(&self) -> Scope {
        Scope::Recovery
    }
}

#[derive(Debug)]
struct SavePresent(Shared);

impl Step for SavePresent {
    fn id(&self) -> StepId {
        StepId::Snapshot
    }

    fn title(&self, _seen: &Situation<'_>) -> String {
        "save the present state".to_owned()
    }

    fn label(&self, _seen: &Situation<'_>) -> String {
        "save a snapshot of the present data".to_owned()
    }

    fn check(&self, seen: &Situation<'_>) -> Check {
        if !self.0.get().expects_writes() {
            return Check::Done("the old cluster has been stopped".to_owned());
        }
        if !seen.cluster.has_quorum() {
            return Check::Done(
                "no quorum is known to serve, so no snapshot is saved; any old data stays on the hosts"
                    .to_owned(),
            );
        }
        Check::Ready(Consequence::new(
            Severity::Harmless,
            "you can undo this restore by restoring that snapshot",
        ))
    }

    /// After a failure, the cluster may have taken more writes.
    fn is_repeated(&self) -> bool {
        self.0.get().expects_writes()
    }

    /// So the prompt comes first, and the snapshot has the writes that arrive during it.
    fn intents(&self, seen: &Situation<'_>) -> Vec<Intent> {
        self.0.intents(seen, |recovery, _| vec![Intent::Dissolve(recovery)])
    }

    fn etcdctl(&self, _seen: &Situation<'_>) -> Vec<String> {
        vec!["etcdctl snapshot save before-restore.db".to_owned()]
    }

    fn next(&mut self, context: &Context<'_>, event: Event) -> Next {
        let (cluster, doing) = (context.seen.cluster, "saving a snapshot".to_owned());
        let mut voters = cluster.rows().into_iter().filter(|row| row.voter && row.healthy());
        let why = match (
            event,
            cluster.leader_endpoint().or_else(|| voters.find_map(|row| row.endpoint)),
        ) {
            (Event::Answered(Ok(Answer::Saved(result))), _) => return Next::Done(result),
            (Event::Started, Some(endpoint)) => {
                return Next::Ask(Maintenance::Snapshot { endpoint }, doing);
            }
            (Event::Polled, _) => return Next::Wait(doing),
            (Event::Answered(Err(failure)), _) => failure.text,
            _ => "no voter responds to this client".to_owned(),
        };
        Next::Failed(format!(
            "{why}; after `stop all`, a restore keeps the old data only on the hosts"
        ))
    }
}
