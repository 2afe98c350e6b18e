//! Plans that this machine has begun and not finished. Pure.
//!
//! Invariant: finishing a plan is advised only while its hosts respond.

use client::FailureKind;

use super::state::{self, State};
use super::{Cause, Choice, Fault};
use crate::cluster::saved_plan::{Choices, SavedPlan};
use crate::inventory::Inventory;
use crate::maintenance::Witness;
use crate::request::{Beginning, PlanRequest, Recovery};

fn fault(plan: &SavedPlan, members: &[String], repair: PlanRequest) -> Fault {
    Cause::UnfinishedPlan.repaired_by(
        members,
        format!("the plan \"{}\" has not finished", plan.title),
        repair,
    )
}

/// A restore that has stopped because its new cluster has the passwords of the backup.
pub fn refused_login(inventory: &Inventory) -> Option<Fault> {
    let (plan, recovery) =
        inventory.saved_plans.iter().find_map(|plan| Some((plan, plan.choices.recovery()?)))?;
    let refusal =
        inventory.polls.refusal.as_ref().filter(|refusal| {
            matches!(refusal.kind, FailureKind::Login | FailureKind::Anonymous)
        })?;
    if recovery.snapshot.is_none() || recovery.expects_writes() {
        return None;
    }
    let why = format!(
        "the plan \"{}\" has not finished, because the restored cluster refuses this login ({refusal})",
        plan.title
    );
    let step = "log in with --user, and the password that was valid when the backup was taken";
    Some(
        Cause::NoAccess
            .by_hand(&[], why, step, Some(PlanRequest::recover()))
            .or(Choice::ChangeConnection),
    )
}

pub fn recovery(inventory: &Inventory) -> Option<Fault> {
    let (plan, recovery) =
        inventory.saved_plans.iter().find_map(|plan| Some((plan, plan.choices.recovery()?)))?;
    let again = PlanRequest::recover();
    if recovery.expects_writes() {
        let why = format!(
            "the plan \"{}\" has ended before it replaced any data: `recover` keeps the present data, and `restore` begins again",
            plan.title
        );
        return Some(Cause::UnfinishedPlan.repaired_by(&[], why, again));
    }
    // The plan can add no member beside a learner whose host has failed.
    if inventory.has_quorum()
        && inventory
            .evidence
            .listed()
            .any(|own| own.member.learner && own.site.is_some() && own.host().is_none())
    {
        return None;
    }
    let source = recovery.source.as_ref().and_then(|name| inventory.evidence.named(name));
    let is_anew = source.is_some_and(|source| {
        matches!(State::of(inventory, source), State::HostDown(_) | State::Damaged(_))
    });
    Some(fault(
        plan,
        &[],
        PlanRequest::Recover(Recovery {
            beginning: Beginning { anew: is_anew },
            ..Recovery::default()
        }),
    ))
}

/// A change of the members. The fault names those that the plan takes care of.
pub fn change(inventory: &Inventory) -> Option<Fault> {
    let (evidence, states) = (&inventory.evidence, state::all(inventory));
    // A successor that has failed is a fault of its own.
    let has_failed = |name: &String| {
        states.iter().any(|(member, state)| {
            member.name == *name
                && matches!(state, State::Damaged(_) | State::HostDown(_) | State::WithoutData)
        })
    };
    inventory.saved_plans.iter().find_map(|plan| match &plan.choices {
        Choices::Replace(goal) if evidence.cluster_id() == Some(goal.cluster) => {
            let is_reached = evidence
                .named(&goal.name)
                .is_none_or(|own| own.site.is_none() || own.host().is_some());
            if !is_reached || evidence.member(goal.old.id).is_none() && has_failed(&goal.name) {
                return None;
            }
            let mut names = plan.choices.names();
            names.extend(evidence.at(&goal.old.peer_urls).map(|new| new.name.clone()));
            Some(fault(plan, &names, PlanRequest::finishing(plan)?))
        }
        Choices::Resize(goal) if evidence.cluster_id() == Some(goal.cluster) => {
            let is_new = |member: &&Witness| {
                member.site.as_ref().is_some_and(|site| goal.hosts.contains(&site.host()))
            };
            let new: Vec<&Witness> = evidence.listed().filter(is_new).collect();
            if new.iter().any(|member| member.host().is_none() || has_failed(&member.name)) {
                return None;
            }
            let mut names = plan.choices.names();
            names.extend(new.iter().map(|member| member.name.clone()));
            Some(fault(plan, &names, PlanRequest::finishing(plan)?))
        }
        _ => None,
    })
}

pub fn restart(inventory: &Inventory) -> Option<Fault> {
    inventory.saved_plans.iter().find_map(|plan| match &plan.choices {
        Choices::Roll(_) => Some(fault(plan, &[], PlanRequest::finishing(plan)?)),
        _ => None,
    })
}
