//! Keeps the progress of plans on this machine.
//!
//! Invariant: a plan that is older than a day is not resumed.

use client::Failure;

use super::EditContext;
use crate::cluster::saved_plan::{self, KEPT_FOR_MS, SavedPlan};
use crate::time::unix_ms;

impl EditContext {
    /// The plans of this cluster that have begun lately, and not ended.
    pub fn saved_plans(&self) -> Vec<SavedPlan> {
        let mut plans: Vec<SavedPlan> =
            self.memory("plans").and_then(|it| it.load().ok()).unwrap_or_default();
        plans.retain(|plan| unix_ms().saturating_sub(plan.unix_ms) < KEPT_FOR_MS);
        plans
    }

    /// Saves a plan's progress. The error says why it could not go on after a crash.
    pub fn save_plan(&self, plan: SavedPlan) -> Result<(), Failure> {
        let mut plans = self.saved_plans();
        saved_plan::keep(&mut plans, plan);
        let saved = self.memory("plans").map_or(Ok(()), |memory| memory.save(&plans));
        saved.map_err(|why| Failure::local(format!("the progress of the plan is not saved: {why}")))
    }
}
