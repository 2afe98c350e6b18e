//! The latest assessment, from which every screen takes its advice.
//!
//! Invariant: one that the cluster has outlived is marked, and stays until a newer one replaces it.

use health::{Health, State};
use operations::assessment::{Assessment, Cause, Fault};
use operations::time::Now;

use super::shared::Shared;

#[derive(Clone, Debug, Default)]
pub struct Assessed {
    pub assessment: Assessment,
    pub at: Now,
    /// Whether the cluster has changed since, or the user has asked for a newer one.
    pub is_outdated: bool,
}

impl Shared {
    /// The fault to repair next. A check that could not be made is none.
    pub fn fault(&self) -> Option<&Fault> {
        self.assessed
            .as_ref()?
            .assessment
            .faults
            .iter()
            .find(|fault| fault.cause != Cause::NotChecked)
    }

    /// With its label. The polls follow an election sooner, but cannot see that the data is in doubt.
    pub fn health(&self) -> (Health, &'static str) {
        if let Some(Assessed { assessment, is_outdated, .. }) = &self.assessed
            && let Some(fault) = self.fault()
            && (!is_outdated
                || assessment.health.state == State::Split
                || fault.cause == Cause::OtherCluster)
        {
            return (assessment.health.clone(), assessment.health.state.label());
        }
        (self.cluster.health(), self.cluster.health_label())
    }
}
