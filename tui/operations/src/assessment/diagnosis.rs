//! Finds the faults of a cluster, and orders them. Pure.
//!
//! # Invariants
//! - The first fault is the one to repair next. A repair that loses nothing comes before one that may, and
//!   what a repair needs comes before it.
//! - A member that does not serve always has a fault, if only one with an unknown cause.

use super::{Cause, Fault, data, histories, hosts, members, pods, quorum, unfinished};
use crate::inventory::Inventory;

/// The faults in the order in which they are to be repaired.
pub fn diagnose(inventory: &Inventory) -> Vec<Fault> {
    // Everything else depends on which cluster is the right one.
    if let Some(fault) = histories::question(inventory) {
        return vec![fault];
    }
    let mut faults = hosts::disks(inventory);
    faults.extend(hosts::certificates(inventory));
    // What the members seem to lack may be a symptom of those.
    if faults.iter().all(|fault| fault.cause == Cause::DiskFull) {
        faults.extend(of_members(inventory));
    }
    faults.extend(hosts::expiring_certificate(inventory));
    faults
}

fn of_members(inventory: &Inventory) -> Vec<Fault> {
    if let Some(fault) = members::refusing_tokens(inventory)
        .or_else(|| unfinished::refused_login(inventory))
        .or_else(|| quorum::no_access(inventory))
        .or_else(|| unfinished::recovery(inventory))
    {
        return vec![fault];
    }
    let mut faults = members::stopped(inventory);
    if !inventory.has_quorum() {
        if faults.is_empty() {
            faults.push(pods::bootstrapped(inventory).unwrap_or_else(|| quorum::lost(inventory)));
        }
        return faults;
    }
    // The plan starts a pod that it has stopped.
    if let Some(plan) = unfinished::change(inventory) {
        let is_held = |name: &String| {
            plan.members.contains(name)
                && inventory.evidence.named(name).is_some_and(|member| member.pod().is_some())
        };
        faults.retain(|fault| !fault.members.iter().all(is_held));
    }
    faults.extend(members::moved(inventory));
    faults.extend(data::no_space(inventory));
    faults.extend(members::to_change(inventory));
    if faults.iter().all(|fault| fault.cause != Cause::UnfinishedPlan) {
        faults.extend(pods::of_serving(inventory));
    }
    // Peers call a member that has moved at its old address, which is no fault of the network.
    let has_moved = |name: &String| inventory.evidence.named(name).is_some_and(|it| it.has_moved);
    faults.extend(members::broken_link(inventory).filter(|it| !it.members.iter().any(has_moved)));
    faults.extend(data::stale_alarm(inventory));
    faults.extend(unfinished::restart(inventory));
    faults.extend(data::nearly_full(inventory));
    if faults.is_empty() {
        faults.extend(members::too_few(inventory).or_else(|| pods::not_ready(inventory)));
    }
    faults
}
