//! Decides when the cluster is assessed.
//!
//! Invariant: an assessment that has read much data is repeated only after a change, or on request.

use client::Failure;
use operations::assessment::{Severity, assess};
use operations::cluster::Cluster;
use operations::inventory::Inventory;

use super::model::Model;
use crate::cluster::assessed::Assessed;
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};

/// In rounds of polling: how long an election may take, and how often a cluster is examined again.
const SETTLES_WITHIN: u64 = 3;
const IMPAIRED_EVERY: u64 = 10;
const HEALTHY_EVERY: u64 = 60;
/// While the screen Metrics is shown.
const SPEED_EVERY_MS: u64 = 5_000;

#[derive(Debug, Default)]
pub struct Assessing {
    /// As it was when the last inventory was asked for.
    outline: Option<Outline>,
    pub asked: Option<RequestId>,
    due_in_round: Option<u64>,
    is_requested: bool,
}

/// What outdates an assessment when it changes.
#[derive(Debug, PartialEq, Eq)]
struct Outline {
    state: health::State,
    serving_voters: usize,
    members: usize,
    alarms: usize,
    hosts_with_data: usize,
}

impl Outline {
    fn of(cluster: &Cluster) -> Self {
        Self {
            state: cluster.health().state,
            serving_voters: cluster.voters().healthy,
            members: cluster.members.len(),
            alarms: cluster.alarms.len(),
            hosts_with_data: cluster
                .sites
                .iter()
                .filter(|site| site.is_listed && site.known().is_ok() && site.ids().is_some())
                .count(),
        }
    }
}

impl Model {
    /// Forgets the inventory that is under way, and asks for another one after the next poll.
    pub(super) fn assess_again(&mut self) {
        self.assessing = Assessing { is_requested: true, ..Assessing::default() };
        if let Some(assessed) = &mut self.shared.assessed {
            assessed.is_outdated = true;
        }
    }

    /// After each round of polls.
    pub(super) fn assess_if_due(&mut self) {
        let shows_speed = self.screen().title() == "Metrics";
        let is_looked_at = shows_speed || self.screen().title() == "Checks";
        let Self { shared, assessing, out, .. } = self;
        let cluster = &shared.cluster;
        // These cause the faults, or repair them.
        let is_attended =
            shared.plan.as_ref().is_some_and(|plan| plan.is_running || plan.is_asking)
                || shared.drills.running.is_some()
                || cluster.view.operation.is_some()
                || cluster.view.autopilot.is_some() && !is_looked_at;
        if is_attended
            || cluster.supervisor_gone
            || shared.session.file.is_some()
            || !shared.session.has_cluster()
        {
            // It would remember a cluster in the middle of a change.
            if std::mem::take(assessing).asked.is_some() {
                out.send(Effect::StopGathering);
            }
            shared.assessed = None;
            return;
        }
        let outline = Some(Outline::of(cluster));
        if assessing.outline != outline {
            assessing.due_in_round = Some(
                assessing.due_in_round.unwrap_or(u64::MAX).min(cluster.rounds + SETTLES_WITHIN),
            );
            shared.assessed.iter_mut().for_each(|assessed| assessed.is_outdated = true);
        }
        let is_stale = shared
            .assessed
            .as_ref()
            .is_none_or(|assessed| shared.now.since(assessed.at) >= SPEED_EVERY_MS);
        let is_due = assessing.is_requested
            || shows_speed && is_stale && assessing.due_in_round.is_some()
            || assessing.due_in_round.is_some_and(|round| round <= cluster.rounds);
        if !is_due || assessing.asked.is_some() || shared.is_reconnecting {
            return;
        }
        let polled = Inventory::of_polls(cluster, shared.now.unix_ms);
        // A local cluster that looks well is left to its load.
        if !shared.session.local
            || is_looked_at
            || shared.fault().is_some()
            || cluster.is_suspect()
            || assess(&polled).status() >= Severity::Warning
        {
            let id = out.next_id();
            *assessing = Assessing { outline, asked: Some(id), ..Assessing::default() };
            out.send(Effect::Gather(id, Box::new(polled)));
        }
    }

    pub(super) fn on_inventory(&mut self, outcome: Result<Reply, Failure>) {
        self.assessing.asked = None;
        let Ok(Reply::Inventory(mut inventory)) = outcome else { return self.assess_again() };
        let is_planning = self.screen().title() == "Plan" || self.screens.plan.is_running();
        let shared = &mut self.shared;
        inventory.backup_store.clone_from(&shared.session.backup_store);
        let is_outdated = self.assessing.outline != Some(Outline::of(&shared.cluster));
        shared.assessed =
            Some(Assessed { assessment: assess(&inventory), at: shared.now, is_outdated });
        let every = if shared.fault().is_some() || shared.cluster.is_suspect() {
            IMPAIRED_EVERY
        } else {
            HEALTHY_EVERY
        };
        self.assessing.due_in_round =
            (is_outdated || !inventory.was_costly()).then_some(shared.cluster.rounds + every);
        if !is_planning {
            // A command may have begun or finished one.
            shared.cluster.saved_plans = inventory.saved_plans;
        }
    }
}
