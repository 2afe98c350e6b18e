//! The one judge of a cluster: [`assess`] turns an inventory into findings. The headline and exit code of `check`,
//! `ps`, `report`, the advice after a refusal and the terminal UI all show its result. Pure.
//!
//! # Invariants
//! - What could not be found out is [`Severity::Unknown`], never good.
//! - A finding that is not OK has a fault, and so a next step.

#[cfg(test)]
mod check_tests;
mod checks;
mod data;
mod diagnosis;
mod fault;
mod finding;
mod histories;
mod hosts;
mod leftovers;
mod members;
mod performance;
mod pods;
mod quorum;
#[cfg(test)]
mod recorded_tests;
mod serving;
mod state;
#[cfg(test)]
mod tests;
mod unfinished;

use health::Health;

use crate::cluster::Cluster;
use crate::inventory::{Check, Depth, Inventory, gather};
use crate::session::ClusterSession;
pub use fault::{Cause, Choice, Fault, Remedy};
pub use finding::{Finding, Severity};
pub use performance::Speed;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Assessment {
    /// What clients can do.
    pub health: Health,
    /// In the order of their checks.
    pub findings: Vec<Finding>,
    /// In the order in which they are to be repaired. The polls alone give none.
    pub faults: Vec<Fault>,
    /// What may cause an incident later. It changes no status.
    pub notes: Vec<String>,
    /// Its faults and notes are among those above.
    pub speed: Option<Speed>,
}

impl Assessment {
    pub fn status(&self) -> Severity {
        self.findings.iter().map(|finding| finding.severity).max().unwrap_or(Severity::Unknown)
    }

    /// The first of the worst findings.
    pub fn headline(&self) -> &str {
        self.findings
            .iter()
            .find(|finding| finding.severity == self.status())
            .map_or("", |finding| &finding.text)
    }

    /// Its fault comes last, unless the same step is advised already.
    pub fn add(&mut self, finding: Finding) {
        let is_new = |fault: &Fault| self.faults.iter().all(|known| known.remedy != fault.remedy);
        self.faults.extend(finding.fault.clone().filter(is_new));
        self.findings.push(finding);
    }
}

pub fn assess(inventory: &Inventory) -> Assessment {
    let mut faults =
        if inventory.depth > Depth::Polls { diagnosis::diagnose(inventory) } else { Vec::new() };
    let speed = performance::judge(inventory, &faults);
    if let Some(speed) = &speed {
        speed.explain(inventory, &mut faults);
    }
    let health = serving::health(inventory, &faults);
    let diagnosed: Vec<Finding> =
        faults.iter().map(|fault| Finding::of(fault, inventory)).collect();
    let mut findings = vec![serving::finding(inventory, &health)];
    findings
        .extend(Check::SKIPPABLE.into_iter().flat_map(|check| checks::evaluate(check, inventory)));
    findings.iter_mut().for_each(|finding| finding.attribute(&diagnosed));
    if let Some(speed) = &speed {
        findings.splice(1..1, speed.findings());
    }
    for finding in diagnosed {
        merge(&mut findings, finding);
    }
    findings.retain(|finding| inventory.wants(finding.check));
    findings.sort_by_key(|finding| std::cmp::Reverse(finding.severity));
    let mut notes = [data::notes(inventory), leftovers::notes(inventory, &faults)].concat();
    notes.extend(speed.iter().flat_map(|speed| speed.notes.clone()));
    let mut assessment = Assessment { health, faults, findings: Vec::new(), notes, speed };
    findings.into_iter().for_each(|finding| assessment.add(finding));
    assessment.findings.sort_by_key(|finding| finding.check);
    if inventory.depth == Depth::Polls {
        assessment.faults.clear();
        assessment.notes.clear();
    } else if inventory.depth == Depth::Quick {
        // These steps are about the flags of `check`.
        assessment.faults.retain(|fault| fault.cause != Cause::NotChecked);
    }
    assessment
}

/// Adds the finding of a fault, unless its check has shown it already. That check is not OK then.
fn merge(findings: &mut Vec<Finding>, new: Finding) {
    let shows_it = |known: &Finding| {
        known.check == new.check && known.fault == new.fault && known.severity >= new.severity
    };
    if new.severity > Severity::Ok && !findings.iter().any(shows_it) {
        findings.retain(|known| known.check != new.check || known.severity > Severity::Ok);
        findings.push(new);
    }
}

/// For a command that has polled the cluster already.
pub async fn quick_look(session: &ClusterSession, cluster: &Cluster) -> Assessment {
    assess(
        &gather(session, Inventory::of_polls(cluster, crate::time::unix_ms()), Depth::Quick).await,
    )
}
