//! Plans that this machine has begun and not finished. Pure.
//!
//! Invariant: finishing a plan is advised only while its hosts respond.

use client::FailureKind;

use super::fault::Subject;
use super::state::{self, State};
use super::{Cause, Fault, Repair};
use crate::cluster::saved_plan::{Choices, SavedPlan};
use crate::inventory::Inventory;
use crate::maintenance::Witness;

fn fault(plan: &SavedPlan, members: &[String], repair: Repair) -> Fault {
    Cause::UnfinishedPlan.repaired_by(
        members,
        format!("the plan \"{}\" has not finished", plan.title),
        repair,
    )
}

pub fn recovery(inventory: &Inventory) -> Option<Fault> {
    let (plan, recovery) =
        inventory.saved_plans.iter().find_map(|plan| Some((plan, plan.choices.recovery()?)))?;
    let again = Repair::Recover { is_anew: false };
    if recovery.expects_writes() {
        let why = format!(
            "the plan \"{}\" has ended before it replaced any data: `recover` keeps the present data, and `restore` begins again",
            plan.title
        );
        return Some(Cause::UnfinishedPlan.repaired_by(&[], why, again));
    }
    if recovery.snapshot.is_some()
        && inventory
            .polls
            .refusal
            .as_ref()
            .is_some_and(|refusal| refusal.kind == FailureKind::Login)
    {
        let why = "the restored cluster refuses this login".to_owned();
        let step = "use the password that was valid when the backup was taken";
        return Some(Cause::NoAccess.by_hand(&[], why, step, Some(again)));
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
    Some(fault(plan, &[], Repair::Recover { is_anew }))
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
            Some(fault(plan, &names, Repair::Replace(Subject::new(&goal.name, goal.old.id))))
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
            let leaving =
                goal.leaving.iter().map(|(name, old)| Subject::new(name, old.id)).collect();
            Some(fault(plan, &names, Repair::Resize { hosts: goal.hosts.clone(), leaving }))
        }
        _ => None,
    })
}

pub fn restart(inventory: &Inventory) -> Option<Fault> {
    inventory.saved_plans.iter().find_map(|plan| match &plan.choices {
        Choices::Roll(rolling) => Some(fault(
            plan,
            &[],
            rolling.program.clone().map_or(Repair::RollingRestart, Repair::Upgrade),
        )),
        _ => None,
    })
}
