//! The faults that alarms and quotas show in a cluster that has a quorum. Pure.
//!
//! Invariant: the alarm CORRUPT condemns no member before the data was compared. etcd raises it for those that differ
//! from the leader or from the majority, whose data may be the wrong one.

use client::members::{Alarm, MemberStatus};
use health::rules::QUOTA_HIGH;
use text::listed;

use super::{Cause, Fault, members};
use crate::inventory::{Basis, Fact, Inventory, PolledMember};
use crate::maintenance::Witness;
use crate::request::{History, PlanRequest};

/// A cluster with fewer revisions may be too young for its first compaction.
const COMPACTED_BY_REVISION: i64 = 10_000;

fn alarms<'a>(inventory: &'a Inventory, kind: &'a str) -> impl Iterator<Item = &'a Alarm> {
    inventory.alarms().iter().filter(move |alarm| alarm.kind == kind)
}

/// How much of its quota a member uses, in percent.
pub fn quota_used(inventory: &Inventory, member: &PolledMember) -> Option<i64> {
    let status = member.status.known()?;
    let quota = inventory.quotas.get(&member.name).and_then(Fact::known).copied().or(status.quota);
    MemberStatus { quota, ..status.clone() }.quota_percent()
}

/// The member that uses most of its quota, with that percentage.
fn fullest(inventory: &Inventory) -> Option<(&Witness, i64)> {
    let share = |member: &PolledMember| {
        Some((inventory.evidence.member(member.id?)?, quota_used(inventory, member)?))
    };
    inventory.polls.members.iter().filter_map(share).max_by_key(|(_, percent)| *percent)
}

fn free_space(inventory: &Inventory, members: &[String], mut why: String) -> Fault {
    let is_all_live = |(member, percent): (&Witness, i64)| {
        let is_dense = member
            .status
            .as_ref()
            .is_some_and(|status| status.in_use_at_most() > status.db_size / 20 * 19);
        percent >= QUOTA_HIGH && is_dense && inventory.has_history == Fact::Known(false)
    };
    let is_forced = !inventory.evidence.voters().all(Witness::serves);
    if fullest(inventory).is_some_and(is_all_live) {
        let step = "delete keys (`du` shows the largest), or raise quota-backend-bytes on each member and run `rolling-restart`";
        why += "; the history is compacted already";
        return Cause::QuotaTooSmall.by_hand(
            members,
            why,
            step,
            Some(PlanRequest::FreeSpace { history: History::default(), force: is_forced }),
        );
    }
    if is_forced {
        why += "; --force goes on without the members that are down";
    }
    Cause::NoSpace.repaired_by(
        members,
        why,
        PlanRequest::FreeSpace { history: History::default(), force: is_forced },
    )
}

/// A learner that raises the alarm again after the voters have freed their space.
fn full_learner(inventory: &Inventory) -> Option<&Witness> {
    let size = |member: &Witness| member.status.as_ref().map(|status| status.db_size);
    let largest_voter = inventory.evidence.voters().filter_map(size).max()?;
    let alarmed =
        || alarms(inventory, "NOSPACE").filter_map(|alarm| inventory.evidence.member(alarm.member));
    if alarmed().any(Witness::is_voter) {
        return None;
    }
    alarmed().find(|learner| size(learner).is_none_or(|size| size > largest_voter))
}

pub fn no_space(inventory: &Inventory) -> Option<Fault> {
    let names: Vec<String> =
        alarms(inventory, "NOSPACE").map(|alarm| inventory.member_name(alarm.member)).collect();
    // etcd refuses a compaction under the alarm CORRUPT.
    if names.is_empty() || alarms(inventory, "CORRUPT").next().is_some() {
        return None;
    }
    let why = format!(
        "the database of {} has reached its quota, so the cluster refuses writes",
        listed(&names)
    );
    if let Some(learner) = full_learner(inventory) {
        let why = format!(
            "{why}; etcd defragments no learner, so it has to leave, and `grow` can add it again"
        );
        return Some(Cause::NoSpace.repaired_by(&names, why, members::removal(learner)));
    }
    Some(free_space(inventory, &names, why))
}

pub fn nearly_full(inventory: &Inventory) -> Option<Fault> {
    let (member, percent) = fullest(inventory).filter(|(_, percent)| *percent >= QUOTA_HIGH)?;
    if alarms(inventory, "NOSPACE").next().is_some()
        || !inventory.evidence.voters().all(Witness::serves)
    {
        return None;
    }
    Some(free_space(
        inventory,
        std::slice::from_ref(&member.name),
        format!("{} uses {percent} % of its quota", member.name),
    ))
}

/// The members with the alarm CORRUPT that cannot be compared, or whose data is that of the others.
pub fn condemned(inventory: &Inventory) -> Vec<String> {
    let evidence = &inventory.evidence;
    let is_compared = inventory
        .comparison
        .known()
        .is_some_and(|comparison| matches!(comparison.basis, Basis::Scan(_)));
    if !is_compared || evidence.voters().all(|voter| evidence.is_corrupt(voter.member.id)) {
        return Vec::new();
    }
    evidence
        .listed()
        .filter(|member| evidence.is_corrupt(member.member.id))
        .map(|member| member.name.clone())
        .collect()
}

/// The alarm CORRUPT without a member that is known to be wrong.
pub fn stale_alarm(inventory: &Inventory) -> Option<Fault> {
    if !super::histories::outvoted(inventory).is_empty() {
        return None;
    }
    let alarm = alarms(inventory, "CORRUPT").next()?;
    if alarm.member != 0 && inventory.evidence.member(alarm.member).is_none() {
        let why = format!(
            "the alarm CORRUPT of the former member {:x} still blocks the cluster",
            alarm.member
        );
        return Some(Cause::StaleAlarm.repaired_by(&[], why, PlanRequest::recover()));
    }
    let why =
        "the alarm CORRUPT blocks the cluster, and nothing shows which member is wrong".to_owned();
    let step = "if `check` finds equal hashes and you trust the data, run `etcdctl alarm disarm`; otherwise `restore` a backup";
    Some(Cause::StaleAlarm.by_hand(&[], why, step, None))
}

/// What may cause an incident later. It changes no verdict.
pub fn notes(inventory: &Inventory) -> Vec<String> {
    let mut notes = Vec::new();
    let quotas: Vec<(&String, i64)> = inventory
        .quotas
        .iter()
        .filter_map(|(name, quota)| Some((name, *quota.known().filter(|bytes| **bytes > 0)?)))
        .collect();
    if quotas.windows(2).any(|pair| pair[0].1 != pair[1].1) {
        let mut each: Vec<String> =
            quotas.iter().map(|(name, bytes)| format!("{name} {}", text::size(*bytes))).collect();
        each.sort();
        notes.push(format!(
            "the members have different quotas ({}), and the smallest stops all writes: set the same quota-backend-bytes",
            each.join(", ")
        ));
    }
    // Only the running process is seen, so the setting may have been removed since.
    for site in inventory.evidence.listed().filter_map(Witness::host) {
        if site.launch.is_set("force-new-cluster") {
            notes.push(format!("{} was started with force-new-cluster: make sure that its settings no longer have that, or its next start removes all other members", site.name));
        }
    }
    let compacts = |site: &hosts::Site| {
        site.launch.get("auto-compaction-retention").is_some_and(|value| value != "0")
    };
    if let Some(revision) = inventory
        .polls
        .statuses()
        .map(|status| status.revision)
        .max()
        .filter(|revision| *revision > COMPACTED_BY_REVISION)
        && inventory.has_all_history == Fact::Known(true)
        && !inventory.sites().any(compacts)
    {
        notes.push(format!(
            "none of the {} revisions was ever compacted, so the database grows until its quota: set auto-compaction-retention",
            text::number(revision as u64)
        ));
    }
    if inventory.sites().next().is_some()
        && !inventory.is_local()
        && inventory.conditions.values().all(|condition| condition.known().is_none())
    {
        notes.push("no host could be examined, so the state of their disks is unknown".to_owned());
    }
    notes
}
