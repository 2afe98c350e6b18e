//! What one member may lack or be busy with: disk, processors, memory, descriptors, and maintenance. Pure.
//!
//! Invariant: a slow sync is blamed on the disk only if the process was not paused, because etcd measures a sync
//! in wall-clock time.

use std::slice::from_ref;

use etcd_facts::event::EventKind;
use text::latency;

use super::super::Cause;
use super::{Scene, Suspect};
use crate::inventory::{MemberPerformance, STALL_US};

/// etcd's documentation advises 10 ms for 99 of 100 syncs. A mean of this is worth a note.
pub const SLOW_SYNC_US: u64 = 25_000;
/// Four times what etcd's documentation advises for 99 of 100 commits.
pub const SLOW_COMMIT_US: u64 = 100_000;
/// From here on a busy member falls behind, so its delay has no bound.
const SATURATING_SYNC_US: u64 = 200_000;
/// A write waits for the sync that is under way and for its own, at the leader and at its member, and for a commit.
const SYNCS_OF_A_WRITE: u64 = 6;
/// etcd accepts only this many connections less than its limit: `reservedInternalFDNum` in `embed/etcd.go`.
const RESERVED_DESCRIPTORS: u64 = 150;
/// Of one processor. The threads of a member that uses so much may wait for each other.
const BUSY_PERCENT: u64 = 40;
/// In a second.
const MANY_MAJOR_FAULTS: u64 = 20;

pub fn defragmentation(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let (name, activity) = (&member.name, member.activity.known());
    let last = member.events().rev().find(|event| {
        use EventKind::{DefragmentationBegun, DefragmentationFinished, Fatal, Started};
        matches!(
            event.kind,
            DefragmentationBegun | DefragmentationFinished { .. } | Started | Fatal { .. }
        )
    });
    let has_begun = last.is_some_and(|event| event.kind == EventKind::DefragmentationBegun);
    let ended_ms = activity.map_or(0, |activity| activity.defragmented_ms);
    let (why, step) = if activity.is_some_and(|activity| activity.is_defragmenting)
        || has_begun && scene.delay_us(name).is_some()
    {
        (
            format!("{name} is being defragmented, and serves no request until that ends"),
            "wait until it ends, and do not restart that member. Defragment only one member at a time, and the leader last, as `free-space` does",
        )
    } else if ended_ms * 1_000 >= STALL_US {
        (
            format!(
                "{name} was defragmented for {}, and served no request meanwhile",
                latency(ended_ms * 1_000)
            ),
            "check again, because it has ended. Defragment only one member at a time, and the leader last, as `free-space` does",
        )
    } else if let Some(event) = last
        && let EventKind::DefragmentationFinished { took: Some(took) } = event.kind
        && took.as_secs() > 0
    {
        let (took, ago) =
            (latency(took.as_micros() as u64), super::wording::ago(scene, event.unix_ms));
        let why = format!("a defragmentation held up {name} for {took}, {ago}");
        return Some(
            Suspect::new(Cause::Maintenance, from_ref(name), why, "check again").explaining(0),
        );
    } else {
        return None;
    };
    Some(Suspect::new(Cause::Maintenance, from_ref(name), why, step))
}

/// A compaction or a hash. They come after the disk, because a slow disk makes them long.
pub fn scan(_scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let (name, activity) = (&member.name, member.activity.known()?);
    let (busy_ms, work, step) = if activity.hashed_ms > activity.compacted_ms {
        (
            activity.hashed_ms,
            "hashing its database",
            "find what asks for the hashes: `etcdctl endpoint hashkv`, `check --hashes`, or etcd's periodic corruption check, and run it less often",
        )
    } else {
        (
            activity.compacted_ms,
            "a compaction",
            "wait until it ends. If it recurs, compact more often, so that each compaction has less to do",
        )
    };
    let why = format!(
        "{work} has held up {name} for {} of {}",
        latency(busy_ms.min(activity.period_ms) * 1_000),
        latency(activity.period_ms * 1_000)
    );
    (busy_ms * 10 >= activity.period_ms && busy_ms * 1_000 >= STALL_US)
        .then(|| Suspect::new(Cause::Maintenance, from_ref(name), why, step))
}

pub fn descriptors(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let (name, usage) = (&member.name, member.usage.known());
    let counted = usage.and_then(|usage| usage.descriptors);
    let hosts::Descriptors { open, limit } =
        counted.or(member.activity.known().and_then(|activity| activity.descriptors))?;
    let is_refusing = member.activity.is_failed() && open + RESERVED_DESCRIPTORS >= limit;
    let has_failed = member
        .times_of(|kind| *kind == EventKind::TooManyOpenFiles)
        .into_iter()
        .any(|at| scene.is_in_period(at));
    let is_out = open + 1 >= limit || is_refusing || has_failed;
    if !is_out && open < limit / 5 * 4 {
        return None;
    }
    let mut why = format!(
        "{name} uses {} of its {} file descriptors",
        text::number(open),
        text::number(limit)
    );
    if is_out {
        why += ", and accepts no further connection";
    }
    let clients = usage.and_then(|usage| usage.clients.as_ref()).into_iter().flatten();
    let mut step = format!("raise the limit of open files of {}", scene.owner(member));
    if let Some(client) = clients
        .max_by_key(|client| client.connections)
        .filter(|client| client.connections * 2 > open)
    {
        why += &format!(
            "; {} has opened {} connections",
            client.address,
            text::number(client.connections)
        );
        step = format!("find out why {} keeps so many connections open, or {step}", client.address);
    }
    let suspect = Suspect::new(Cause::FileDescriptors, from_ref(name), why, &step).explaining(0);
    Some(Suspect {
        urgency: is_out.then(|| format!("{name} accepts no further connection")),
        ..suspect
    })
}

pub fn memory(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let usage = member.usage.known()?;
    let faults = usage.major_faults.unwrap_or(0);
    // The page cache of any busy member reaches the limit, which does no harm until its own pages are dropped.
    let is_paging = faults * 1_000 >= MANY_MAJOR_FAULTS * usage.period_ms;
    let stalled_ms =
        usage.memory.and_then(|memory| memory.stalled_ms).filter(|ms| ms * 5 >= usage.period_ms);
    let effect = match stalled_ms {
        Some(ms) => format!("it has waited {} for memory", latency(ms * 1_000)),
        None if is_paging => {
            format!("it has read {} of its pages from disk again", text::number(faults))
        }
        None => return None,
    };
    let (shortage, step) = match usage.memory.filter(|memory| memory.hits > 0) {
        Some(memory) => (
            format!("its memory is at its limit of {}", text::size(memory.limit as i64)),
            format!("raise the memory limit of {}", scene.owner(member)),
        ),
        None => (
            format!(
                "its host has {} % of its memory left",
                usage.available_memory_percent.filter(|percent| *percent <= 5)?
            ),
            format!("free memory on {}, or add some", scene.site(member)?.host()),
        ),
    };
    let why = format!("{} {shortage}: {effect}", scene.subject(member));
    Some(Suspect::new(Cause::MemoryShortage, from_ref(&member.name), why, &step))
}

/// A limit, or a signal.
pub fn cpu_withheld(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let (names, subject) = (from_ref(&member.name), scene.subject(member));
    let raise = format!("raise the CPU limit of {}", scene.owner(member));
    // A write needs the process several times.
    let explains_us = scene.lateness_us(member).map_or(u64::MAX, |late_us| late_us * 20);
    let Some(usage) = member.usage.known() else {
        let limit = scene.witness(member)?.pod()?.cpu_limit_millis?;
        let activity = member.activity.known()?;
        let used = activity.per_second(activity.cpu_ms?);
        let why = format!("{subject} its process uses {used}m of its CPU limit of {limit}m");
        // A process far above its limit shows that the kubelet does not enforce it.
        return (used * 10 >= limit * 8 && used * 2 <= limit * 3)
            .then(|| Suspect::new(Cause::CpuShortage, names, why, &raise).explaining(explains_us));
    };
    if usage.looks.stopped > 0 && usage.looks.stopped * 20 >= usage.looks.all {
        let percent = usage.looks.stopped * 100 / usage.looks.all;
        let why =
            format!("{subject} its process was stopped by a signal for {percent} % of the time");
        let step = format!(
            "find what sends SIGSTOP to {}, such as cpulimit or a debugger",
            scene.owner(member)
        );
        return Some(Suspect::new(
            Cause::CpuShortage,
            names,
            why,
            &scene.or_injected(member, step),
        ));
    }
    let hosts::Throttling { periods, throttled } = usage.throttling?;
    let why = format!("{subject} its CPU limit stopped it in {throttled} of {periods} periods");
    let explains_us = if throttled * 10 >= periods * 8 { u64::MAX } else { explains_us };
    (throttled >= 2 && throttled * 5 >= periods)
        .then(|| Suspect::new(Cause::CpuShortage, names, why, &raise).explaining(explains_us))
}

/// The processors are busy. Threads wait on any busy host, so this is no note.
pub fn cpu_contended(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let (usage, delay_us) = (member.usage.known()?, scene.delay_us(&member.name)?);
    let waiting_ms = usage.waiting_ms.filter(|ms| ms * 2 >= usage.period_ms)?;
    let late_us = scene.lateness_us(member).filter(|late_us| late_us * 6 >= delay_us)?;
    let mut why = format!(
        "{} its threads have waited {} for a processor, and it takes {} to respond at all",
        scene.subject(member),
        latency(waiting_ms * 1_000),
        latency(late_us)
    );
    let host = scene.site(member)?.host();
    let own_percent = member
        .activity
        .known()
        .and_then(|activity| Some(activity.per_second(activity.cpu_ms?) / 10))
        .filter(|percent| *percent >= BUSY_PERCENT);
    let step = match own_percent {
        Some(percent) => {
            why += &format!(", while it uses {percent} % of a processor itself");
            format!(
                "look for expensive requests with `logs {}`, or give etcd on {host} more processors",
                member.name
            )
        }
        None => format!("move other load off {host}, or give etcd processors of its own"),
    };
    Some(Suspect::new(Cause::CpuShortage, from_ref(&member.name), why, &step))
}

pub fn disk_step(scene: &Scene<'_>, member: &MemberPerformance) -> String {
    let place = match scene.site(member) {
        Some(site) if site.pod.is_none() => format!("on {}", site.host()),
        _ => format!("of {}", member.name),
    };
    let step = format!(
        "find what else uses the disk {place}, or move etcd's data to a faster disk of its own"
    );
    scene.or_injected(member, step)
}

pub fn disk(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let activity = member.activity.known();
    let (syncs, commits) =
        activity.map(|activity| (activity.syncs, activity.commits)).unwrap_or_default();
    let looks = member.usage.known().map(|usage| usage.looks).unwrap_or_default();
    let mean_us = syncs.mean_us().unwrap_or(0);
    let (evidence, explains_us) = if syncs.long > 0 && syncs.slow * 2 < syncs.count {
        (
            format!("its disk stalls: {} of {} syncs took over 0.5 s", syncs.long, syncs.count),
            u64::MAX,
        )
    } else if mean_us >= SATURATING_SYNC_US {
        (format!("its disk takes {} for a sync", latency(mean_us)), u64::MAX)
    } else if mean_us >= SLOW_SYNC_US {
        (format!("its disk takes {} for a sync", latency(mean_us)), mean_us * SYNCS_OF_A_WRITE)
    } else if syncs.count == 0 && looks.all > 2 && looks.syncing * 10 >= looks.all * 7 {
        (
            format!(
                "its process has waited for its disk for {} % of the time",
                looks.syncing * 100 / looks.all
            ),
            u64::MAX,
        )
    } else if commits.long > 0 && looks.syncing > 0 {
        (
            format!(
                "its disk stalls: {} of {} commits of its database took over 0.5 s",
                commits.long, commits.count
            ),
            u64::MAX,
        )
    } else if let Some(commit_us) = commits.mean_us().filter(|us| *us >= SLOW_COMMIT_US)
        && looks.syncing > 0
        && looks.syncing * 3 >= looks.all
    {
        // The log may be on another disk.
        (format!("its disk takes {} for a commit of its database", latency(commit_us)), u64::MAX)
    } else {
        return None;
    };
    let delays = scene.delay_us(&member.name).zip(scene.lateness_us(member));
    if delays.is_some_and(|(delay_us, late_us)| late_us * 3 > delay_us) {
        return None;
    }
    // Without its host, nothing tells a slow sync from one that a CPU limit has interrupted.
    let is_late = |late_us: u64| late_us >= SLOW_SYNC_US && late_us * 5 >= mean_us;
    if member.usage.known().is_none() && scene.lateness_us(member).is_some_and(is_late) {
        return None;
    }
    let why = format!("{} {evidence}", scene.subject(member));
    Some(
        Suspect::new(Cause::SlowDisk, from_ref(&member.name), why, &disk_step(scene, member))
            .explaining(explains_us),
    )
}
