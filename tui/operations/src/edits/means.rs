//! What plans need besides etcd's API: the members' hosts, snapshots, and a place for their progress.
//!
//! Invariant: the journal has the commands for a host before they run.

use std::path::PathBuf;
use std::sync::Arc;

use client::{Failure, FailureKind, Wire};
use futures::future::BoxFuture;
use hosts::{Control, Memory, Outcome, Ran, Task};

use super::{EditContext, EditOutcome};
use crate::cluster::saved_plan::{self, KEPT_FOR_MS, SavedPlan};
use crate::journal::JournalEntry;
use crate::time::unix_ms;

/// Saves a snapshot of a member to a new file, and verifies it. Either text is a sentence for the user.
pub type SaveSnapshot =
    Arc<dyn Fn(Wire, PathBuf) -> BoxFuture<'static, Result<String, String>> + Send + Sync>;

#[derive(Clone, Default)]
pub struct Means {
    pub control: Option<Arc<dyn Control>>,
    pub save_snapshot: Option<SaveSnapshot>,
    /// Where snapshots and the progress of plans are kept.
    pub state_directory: Option<PathBuf>,
}

fn failure(error: hosts::Error) -> Failure {
    match error {
        hosts::Error::Route(why) => {
            Failure::new(FailureKind::Route, format!("the route is down: {why}"))
        }
        other => Failure::local(other.to_string()),
    }
}

impl EditContext {
    pub(super) async fn on_host(&self, name: String, task: Task) -> Result<Outcome, Failure> {
        let control = self.means.control.clone();
        let control =
            control.ok_or_else(|| Failure::local("the hosts of the members are not known"))?;
        let site = control.sites().into_iter().find(|site| site.name == name).unwrap_or_default();
        let cluster = Some(self.pool.cluster_id()).filter(|id| *id != 0);
        let cluster = cluster.or(site.data.map(|ids| ids.cluster)).unwrap_or(0);
        let mut entry = self.new_entry(&task.title(&name));
        // The disk of this machine must not stop the rescue of a cluster.
        let record = |entry: &JournalEntry| {
            let journal = self.journal.as_ref().filter(|_| task.writes());
            drop(journal.map(|it| it.prepare().and_then(|()| it.write(cluster, entry))));
        };
        entry.command = hosts::commands(&site, &task).join("\n");
        record(&entry);
        let Ran { commands, outcome } = control.perform(name, task.clone()).await;
        let failed = outcome.as_ref().err().map(ToString::to_string);
        entry.command = commands.join("\n");
        entry.outcome = Some(EditOutcome { failure: failed, ..EditOutcome::default() });
        record(&entry);
        outcome.map_err(failure)
    }

    pub(super) async fn snapshot(&self, endpoint: &str) -> Result<String, Failure> {
        let (Some(save), Some(state)) = (&self.means.save_snapshot, &self.means.state_directory)
        else {
            return Err(Failure::local("there is no directory for a snapshot: set ETCD_TUI_HOME"));
        };
        let directory = state.join("snapshots");
        let created = std::fs::create_dir_all(&directory);
        created
            .map_err(|it| Failure::local(format!("cannot create {}: {it}", directory.display())))?;
        let name = format!("{:x}-{}.db", self.pool.cluster_id(), unix_ms());
        save(self.pool.channel(endpoint)?, directory.join(name)).await.map_err(Failure::local)
    }

    fn plans(&self) -> Option<Memory> {
        Some(Memory::new(self.means.state_directory.as_ref()?, "plans", &self.cluster))
    }

    /// The plans of this cluster that have begun lately, and not ended.
    pub fn saved_plans(&self) -> Vec<SavedPlan> {
        let mut plans: Vec<SavedPlan> =
            self.plans().and_then(|it| it.load().ok()).unwrap_or_default();
        plans.retain(|plan| unix_ms().saturating_sub(plan.unix_ms) < KEPT_FOR_MS);
        plans
    }

    /// Saves a plan's progress. The error says why it could not go on after a crash.
    pub fn save_plan(&self, plan: SavedPlan) -> Result<(), Failure> {
        let mut plans = self.saved_plans();
        saved_plan::keep(&mut plans, plan);
        let saved = self.plans().map_or(Ok(()), |memory| memory.save(&plans));
        saved.map_err(|why| Failure::local(format!("the progress of the plan is not saved: {why}")))
    }
}
