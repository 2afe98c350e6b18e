//! Keeps the progress of plans on this machine.
//!
//! Invariant: a plan that is older than a day is not resumed.

use hosts::{Memory, MemoryError};

use super::ClusterSession;
use crate::cluster::saved_plan::{self, KEPT_FOR_MS, SavedPlan};
use crate::time::unix_ms;

/// Format 1 has the steps by position, and format 2 by id.
const FORMAT: u32 = 2;

#[derive(Debug, thiserror::Error)]
pub enum PlanStoreError {
    #[error(
        "there is no directory for the progress of the plan (ETCD_TUI_HOME names one), so it cannot be resumed after an interruption"
    )]
    NoDirectory,
    #[error("an interrupted plan may be unfinished, and cannot be resumed ({0})")]
    Unreadable(#[from] MemoryError),
    #[error(
        "the progress of the plan cannot be saved on this machine ({0}), so it cannot be resumed after an interruption"
    )]
    Unwritable(#[from] std::io::Error),
}

fn recent_plans(file: &Memory) -> Result<Vec<SavedPlan>, PlanStoreError> {
    let mut plans: Vec<SavedPlan> = file.read()?;
    plans.retain(|plan| unix_ms().saturating_sub(plan.unix_ms) < KEPT_FOR_MS);
    Ok(plans)
}

impl ClusterSession {
    fn plan_file(&self) -> Result<Memory, PlanStoreError> {
        Ok(self.memory("plans").ok_or(PlanStoreError::NoDirectory)?.with_format(FORMAT))
    }

    fn read_plans(&self) -> Result<Vec<SavedPlan>, PlanStoreError> {
        recent_plans(&self.plan_file()?)
    }

    /// [`Self::saved_plans`] for the local cluster in this directory, without a connection to it.
    pub fn plans_of_local(directory: &std::path::Path, cluster: &str) -> Vec<SavedPlan> {
        recent_plans(&Memory::new(directory, "plans", cluster).with_format(FORMAT))
            .unwrap_or_default()
    }

    /// The plans of this cluster that have begun lately, and not ended. If their file cannot be read, the
    /// preflight of the next plan says so.
    pub fn saved_plans(&self) -> Vec<SavedPlan> {
        self.read_plans().unwrap_or_default()
    }

    /// Leaves the file as it is, because another command may be saving its progress there.
    pub(super) fn test_saving(&self) -> Result<(), PlanStoreError> {
        Ok(self.plan_file()?.test_saving(&self.read_plans()?)?)
    }

    pub fn save_plan(&self, plan: SavedPlan) -> Result<(), PlanStoreError> {
        let mut plans = self.saved_plans();
        saved_plan::keep(&mut plans, plan);
        self.write_plans(&plans)
    }

    fn write_plans(&self, plans: &[SavedPlan]) -> Result<(), PlanStoreError> {
        let file = self.plan_file()?;
        file.save(&plans)?;
        if plans.is_empty() {
            // An earlier release could not save its own plans beside this format. An empty list that
            // stays does no other harm.
            let _ = file.remove();
        }
        Ok(())
    }
}
