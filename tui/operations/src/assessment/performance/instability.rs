//! What keeps happening: restarts, stalls of a disk, and elections. Pure.
//!
//! Invariant: a series is a fault only while its next event would not be overdue. Afterwards it is a note.

use std::collections::BTreeMap;
use std::slice::from_ref;

use etcd_facts::event::EventKind;
use text::{count, latency};

use super::super::Cause;
use super::wording::ago;
use super::{Scene, Suspect, resources};
use crate::inventory::MemberPerformance;

/// So many events make a series.
const SERIES: usize = 3;
/// Slow syncs that are closer together are one stall.
const STALLS_APART_MS: u64 = 2_000;
/// An election this close to a start, a stop or a transfer belongs to that.
const PLANNED_WITHIN_MS: u64 = 10_000;

/// Whether the time since the last event is within twice the shortest recent gap. A repair causes a few starts and
/// elections too, but some of those in quick succession. `times` ascend.
fn goes_on(scene: &Scene<'_>, times: &[u64]) -> bool {
    let gaps = times.windows(2).rev().take(SERIES).map(|pair| pair[1].saturating_sub(pair[0]));
    match (times.last(), gaps.min()) {
        (Some(last), Some(gap)) if times.len() >= SERIES => {
            last + 2 * gap >= scene.performance.ended_unix_ms
        }
        _ => false,
    }
}

/// `3 times in 2m10s, most recently 35s ago`
fn how_often(scene: &Scene<'_>, times: &[u64]) -> String {
    match times {
        [first, .., last] => {
            let span =
                text::duration(scene.performance.ended_unix_ms.saturating_sub(*first) / 1_000);
            format!("{} times in {span}, most recently {}", times.len(), ago(scene, *last))
        }
        [only] => format!("once, {}", ago(scene, *only)),
        [] => "while it was measured".to_owned(),
    }
}

pub fn restarts(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let (name, usage) = (&member.name, member.usage.known());
    let pod = scene.witness(member).and_then(|witness| witness.pod());
    let starts = member.times_of(|kind| *kind == EventKind::Started);
    let has_ended = usage.is_some_and(|usage| usage.has_exited)
        || member.activity.known().is_some_and(|activity| activity.has_restarted)
        || starts.len() > 1 && starts.last().is_some_and(|last| scene.is_in_period(*last));
    // The first of them may be the one that has created the member.
    let is_series =
        starts.len() >= SERIES && has_ended || starts.len() > SERIES && goes_on(scene, &starts);
    let pod_start = pod
        .filter(|pod| pod.restarts as usize >= SERIES)
        .and_then(|pod| Some((pod, pod.started_at? as u64 * 1_000)));
    let mut why = match pod_start {
        _ if starts.len() >= SERIES => format!("{name} has started {}", how_often(scene, &starts)),
        Some((pod, at)) if at + crate::inventory::RECENT_MS > scene.performance.ended_unix_ms => {
            format!(
                "the pod of {name} has restarted {} times, most recently {}",
                pod.restarts,
                ago(scene, at)
            )
        }
        _ if has_ended => format!("the process of {name} has exited while it was measured"),
        _ => return None,
    };
    let is_out_of_memory = member.log.known().is_some_and(|log| log.was_killed_for_memory)
        || pod.is_some_and(hosts::PodState::is_out_of_memory)
        || usage.and_then(|usage| usage.memory).is_some_and(|memory| {
            has_ended && memory.kills > 0
                || is_series && memory.kills_ever as usize + 1 >= starts.len()
        });
    let last_end = member
        .events()
        .rev()
        .find(|event| matches!(event.kind, EventKind::Stopping | EventKind::Fatal { .. }));
    let last_end = last_end
        .filter(|event| starts.iter().rev().nth(1).is_some_and(|start| event.unix_ms > *start));
    let last_end = last_end.map(|event| &event.kind);
    let (cause, reason, step) = why_it_ends(scene, member, last_end, is_out_of_memory);
    why += &reason;
    let suspect = Suspect::new(cause, from_ref(name), why, &step).explaining(if has_ended {
        u64::MAX
    } else {
        0
    });
    Some(Suspect { urgency: is_series.then(|| format!("{name} keeps restarting")), ..suspect })
}

/// The cause, a clause to append, and the step. `last_end` is what it has logged before its last exit.
fn why_it_ends(
    scene: &Scene<'_>,
    member: &MemberPerformance,
    last_end: Option<&EventKind>,
    is_out_of_memory: bool,
) -> (Cause, String, String) {
    let owner = scene.owner(member);
    match last_end {
        _ if is_out_of_memory => (
            Cause::MemoryShortage,
            ", because the kernel kills it for lack of memory".to_owned(),
            format!("raise the memory limit of {owner}"),
        ),
        Some(kind) if kind.is_exit_for_files() => (
            Cause::FileDescriptors,
            ", because it has run out of file descriptors".to_owned(),
            format!(
                "find the client that keeps many connections open, or raise the limit of open files of {owner}"
            ),
        ),
        Some(EventKind::Fatal { message }) => (
            Cause::Restarts,
            format!("; it has exited with \"{}\"", text::printable(message)),
            format!("correct what that message names; `logs {}` shows more", member.name),
        ),
        Some(_) => (
            Cause::Restarts,
            "; a signal has told it to stop".to_owned(),
            format!(
                "find what restarts {owner}, such as a liveness probe, a watchdog or a deployment"
            ),
        ),
        None => (
            Cause::Restarts,
            String::new(),
            format!(
                "find what ends {owner}: read its log, and look for the OOM killer in the kernel's log"
            ),
        ),
    }
}

/// Stalls that the period may have missed.
pub fn disk_stalls(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let (mut stalls, mut longest, mut last_end) = (Vec::new(), 0, 0);
    for event in member.events() {
        let EventKind::SlowSync { took } = event.kind else { continue };
        if event.unix_ms.saturating_sub(took.as_millis() as u64) > last_end + STALLS_APART_MS {
            stalls.push(event.unix_ms);
        }
        last_end = event.unix_ms;
        longest = longest.max(took.as_micros() as u64);
    }
    if stalls.is_empty() || resources::disk(scene, member).is_some_and(|now| now.is_cause(scene)) {
        return None;
    }
    let name = &member.name;
    let why = format!(
        "disk syncs of {name} have stalled {}, for up to {}",
        how_often(scene, &stalls),
        latency(longest)
    );
    let suspect =
        Suspect::new(Cause::SlowDisk, from_ref(name), why, &resources::disk_step(scene, member));
    let is_running = scene.performance.echo_delay(member).is_some_and(|echoes| echoes.stalled == 0);
    let urgency = (is_running && goes_on(scene, &stalls))
        .then(|| format!("the disk of {name} keeps stalling"));
    let explains_us = if is_running && scene.is_in_period(last_end) { u64::MAX } else { 0 };
    Some(Suspect { urgency, ..suspect.explaining(explains_us) })
}

/// When a leader was elected, other than after a start, a stop or a transfer.
fn unplanned_elections(scene: &Scene<'_>) -> Vec<u64> {
    let (mut by_term, mut planned) = (BTreeMap::new(), Vec::new());
    for event in scene.performance.members.iter().flat_map(MemberPerformance::events) {
        let at = event.unix_ms;
        match event.kind {
            EventKind::LeaderElected { term, .. } => {
                let first = by_term.entry(term).or_insert(at);
                *first = at.min(*first);
            }
            EventKind::LeaderTransfer { .. } => planned.push(at.saturating_sub(1_000)..at + 2_000),
            EventKind::Started | EventKind::Stopping => {
                planned.push(at.saturating_sub(PLANNED_WITHIN_MS / 2)..at + PLANNED_WITHIN_MS);
            }
            _ => {}
        }
    }
    let mut times = Vec::from_iter(
        by_term.into_values().filter(|at| !planned.iter().any(|span| span.contains(at))),
    );
    times.sort_unstable();
    times
}

/// Those that most members have seen. One that loses the leader and finds it again counts a change too.
fn leader_changes(scene: &Scene<'_>) -> usize {
    let activities = scene.members.iter().filter_map(|member| member.activity.known());
    let mut counts = Vec::from_iter(activities.map(|activity| activity.leader_changes as usize));
    counts.sort_unstable();
    counts.get(counts.len().saturating_sub(1) / 2).copied().unwrap_or(0)
}

pub fn elections(scene: &Scene<'_>) -> Option<Suspect> {
    let changes = leader_changes(scene);
    let logged = unplanned_elections(scene);
    let why = if logged.len() > changes.max(1) {
        format!("a new leader was elected {}", how_often(scene, &logged))
    } else if changes > 0 {
        format!("the members have seen {} while they were measured", count(changes, "new leader"))
    } else {
        return None;
    };
    let step = "see with `check --since 1h` what precedes the elections. If no member or link stalls, raise --election-timeout on all members";
    let is_series = scene.performance.is_long && changes >= 2 || goes_on(scene, &logged);
    Some(Suspect {
        reaches_all: true,
        urgency: is_series.then(|| "the leader keeps changing".to_owned()),
        // An election stalls some requests, and slows no others.
        ..Suspect::new(Cause::Elections, &[], why, step).explaining(changes as u64 * 1_500_000)
    })
}
