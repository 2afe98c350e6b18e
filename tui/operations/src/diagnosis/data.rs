//! The faults of the data of a cluster that has a quorum: it is too large, or differs between members. Pure.
//!
//! Invariant: a member's data counts as wrong only if a majority of the hashes or etcd's alarm says so.

use client::members::Alarm;
use health::rules::QUOTA_HIGH;

use super::{Case, Cause, Fault, Repair, listed, members};
use crate::maintenance::Witness;
use crate::plans::{Sameness, sameness};

/// A cluster with fewer revisions may be too young for its first compaction.
const COMPACTED_BY_REVISION: i64 = 10_000;

fn alarms<'a>(case: Case<'a>, kind: &'a str) -> impl Iterator<Item = &'a Alarm> {
    let all = case.evidence().alarms.as_ref().unwrap_or(&case.cluster.alarms);
    all.iter().filter(move |alarm| alarm.kind == kind)
}

/// The member that uses most of its quota, with that percentage.
fn fullest(case: Case<'_>) -> Option<(&Witness, i64)> {
    let share = |(name, quota): &(String, i64)| {
        let member = case.evidence().named(name)?;
        Some((member, member.status.as_ref()?.db_size.saturating_mul(100) / quota))
    };
    case.found.quotas.iter().filter_map(share).max_by_key(|(_, percent)| *percent)
}

fn free_space(case: Case<'_>, members: &[String], mut why: String) -> Fault {
    let is_all_live = |(member, percent): (&Witness, i64)| {
        let is_dense = member
            .status
            .as_ref()
            .is_some_and(|status| status.in_use_at_most() > status.db_size / 20 * 19);
        percent >= QUOTA_HIGH && is_dense && case.found.has_history == Some(false)
    };
    let is_forced = !case.evidence().voters().all(Witness::serves);
    if fullest(case).is_some_and(is_all_live) {
        let step = "delete keys (`du` shows the largest), or raise quota-backend-bytes on each member and run `rolling-restart`";
        why += "; the history is compacted already";
        return Cause::QuotaTooSmall.by_hand(
            members,
            why,
            step,
            Some(Repair::FreeSpace { is_forced }),
        );
    }
    if is_forced {
        why += "; --force goes on without the members that are down";
    }
    Cause::NoSpace.repaired_by(members, why, Repair::FreeSpace { is_forced })
}

/// A learner that raises the alarm again after the voters have freed their space.
fn full_learner(case: Case<'_>) -> Option<&Witness> {
    let size = |member: &Witness| member.status.as_ref().map(|status| status.db_size);
    let largest_voter = case.evidence().voters().filter_map(size).max()?;
    let alarmed =
        || alarms(case, "NOSPACE").filter_map(|alarm| case.evidence().member(alarm.member));
    if alarmed().any(Witness::is_voter) {
        return None;
    }
    alarmed().find(|learner| size(learner).is_none_or(|size| size > largest_voter))
}

pub fn no_space(case: Case<'_>) -> Option<Fault> {
    let names: Vec<String> =
        alarms(case, "NOSPACE").map(|alarm| case.cluster.member_name(alarm.member)).collect();
    // etcd refuses a compaction under the alarm CORRUPT.
    if names.is_empty() || alarms(case, "CORRUPT").next().is_some() {
        return None;
    }
    let why = format!(
        "the database of {} has reached its quota, so the cluster refuses writes",
        listed(&names)
    );
    if let Some(learner) = full_learner(case) {
        let why = format!(
            "{why}; etcd defragments no learner, so it has to leave, and `grow` can add it again"
        );
        return Some(Cause::NoSpace.repaired_by(&names, why, members::removal(learner)));
    }
    Some(free_space(case, &names, why))
}

pub fn nearly_full(case: Case<'_>) -> Option<Fault> {
    let (member, percent) = fullest(case).filter(|(_, percent)| *percent >= QUOTA_HIGH)?;
    if alarms(case, "NOSPACE").next().is_some() || !case.evidence().voters().all(Witness::serves) {
        return None;
    }
    Some(free_space(
        case,
        std::slice::from_ref(&member.name),
        format!("{} uses {percent} % of its quota", member.name),
    ))
}

fn hashes_differ(case: Case<'_>) -> bool {
    sameness(case.hashes, 0).0 == Sameness::Different
}

/// The hashes come first: older versions of etcd raise the alarm for those that differ from the leader.
pub fn wrong_members(case: Case<'_>) -> Vec<String> {
    let hashes = || case.hashes.iter().filter(|member| member.hash.is_ok());
    let is_common =
        |hash| 2 * hashes().filter(|other| other.hash == hash).count() > hashes().count();
    if hashes_differ(case) && hashes().any(|member| is_common(member.hash.clone())) {
        return hashes()
            .filter(|member| !is_common(member.hash.clone()))
            .map(|member| member.name.clone())
            .collect();
    }
    let evidence = case.evidence();
    if evidence.voters().all(|voter| evidence.is_corrupt(voter.member.id)) {
        return Vec::new();
    }
    evidence
        .listed()
        .filter(|member| evidence.is_corrupt(member.member.id))
        .map(|member| member.name.clone())
        .collect()
}

/// Data that differs, or an alarm about that, without a member that is known to be wrong.
pub fn without_culprit(case: Case<'_>) -> Option<Fault> {
    if !wrong_members(case).is_empty() {
        return None;
    }
    if hashes_differ(case) {
        let names: Vec<String> = case.hashes.iter().map(|member| member.name.clone()).collect();
        let why =
            format!("the data of {} differs, and no majority shows which is right", listed(&names));
        let step =
            "compare their keys with `etcdctl get --consistency=s`, and `replace` the wrong one";
        return Some(Cause::DataDiffers.by_hand(&names, why, step, None));
    }
    let alarm = alarms(case, "CORRUPT").next()?;
    if alarm.member != 0 && case.evidence().member(alarm.member).is_none() {
        let why = format!(
            "the alarm CORRUPT of the former member {:x} still blocks the cluster",
            alarm.member
        );
        return Some(Cause::StaleAlarm.repaired_by(&[], why, Repair::Recover { is_anew: false }));
    }
    let why =
        "the alarm CORRUPT blocks the cluster, and nothing shows which member is wrong".to_owned();
    let step = "if `check` finds equal hashes and you trust the data, run `etcdctl alarm disarm`; otherwise `restore` a backup";
    Some(Cause::StaleAlarm.by_hand(&[], why, step, None))
}

/// What may cause an incident later. It changes no verdict.
pub fn notes(case: Case<'_>) -> Vec<String> {
    let (mut notes, quotas) = (Vec::new(), &case.found.quotas);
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
    for site in case.evidence().listed().filter_map(Witness::host) {
        if site.launch.is_set("force-new-cluster") {
            notes.push(format!("{} was started with force-new-cluster: make sure that its settings no longer have that, or its next start removes all other members", site.name));
        }
    }
    let compacts = |site: &hosts::Site| {
        site.launch.get("auto-compaction-retention").is_some_and(|value| value != "0")
    };
    if let Some(revision) =
        case.cluster.revision().filter(|revision| *revision > COMPACTED_BY_REVISION)
        && case.found.has_all_history == Some(true)
        && !case.cluster.sites.iter().any(compacts)
    {
        notes.push(format!(
            "none of the {} revisions was ever compacted, so the database grows until its quota: set auto-compaction-retention",
            text::number(revision as u64)
        ));
    }
    notes
}
