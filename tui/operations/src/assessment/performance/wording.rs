//! The sentences about all members: how long requests take, what was ruled out, and what was not measured. Pure.
//!
//! Invariant: something is ruled out only if it was measured at every member.

use text::{latency, listed};

use super::super::Cause;
use super::resources::{SLOW_COMMIT_US, SLOW_SYNC_US};
use super::{Scene, links};
use crate::inventory::{Delay, Fact, MemberPerformance};

/// `35s ago`
pub fn ago(scene: &Scene<'_>, unix_ms: u64) -> String {
    match scene.performance.ended_unix_ms.saturating_sub(unix_ms) / 1_000 {
        0 => "just now".to_owned(),
        seconds => format!("{} ago", text::duration(seconds)),
    }
}

/// `under 2 ms`
fn under(micros: u64) -> String {
    format!("under {} ms", text::number(micros / 1_000 + 1))
}

fn range(mut times_us: Vec<u64>) -> String {
    times_us.sort_unstable();
    match times_us[..] {
        [least, .., most] if most > least * 3 / 2 && most >= 10_000 => {
            format!("{} to {}", latency(least), latency(most))
        }
        [.., most] if most < 10_000 => under(most),
        [.., most] => latency(most),
        [] => String::new(),
    }
}

pub fn times(scene: &Scene<'_>) -> String {
    let period = format!("(measured for {} s)", scene.performance.period_ms.div_ceil(1_000));
    let has_writes = scene.members.iter().any(|member| !member.timings.writes.is_empty());
    let requests = if has_writes { "writes" } else { "reads" };
    let (mut slow, mut quick, mut silent): (Vec<(String, Delay)>, Vec<u64>, Vec<String>) =
        Default::default();
    for member in &scene.members {
        match (scene.performance.delay(member), scene.delay_us(&member.name)) {
            (Some(delay), Some(_)) if delay.failed < delay.requests => {
                slow.push((member.name.clone(), delay))
            }
            (_, Some(_)) => silent.push(member.name.clone()),
            (Some(delay), None) if delay.failed < delay.requests => quick.push(delay.median_us),
            (_, None) => {}
        }
    }
    let place = |names: &[String]| {
        if names.len() > 1 && names.len() == scene.performance.members.len() {
            "all members".to_owned()
        } else {
            listed(names)
        }
    };
    let names = Vec::from_iter(slow.iter().map(|(name, _)| name.clone()));
    let mut parts = Vec::new();
    if !silent.is_empty() {
        parts.push(format!("{requests} get no response at {}", place(&silent)));
    }
    if slow.iter().any(|(_, delay)| !delay.is_always_slow() || delay.failed * 2 >= delay.requests) {
        let stalled: u64 = slow.iter().map(|(_, delay)| delay.stalled).sum();
        let all: u64 = slow.iter().map(|(_, delay)| delay.requests).sum();
        parts.push(format!(
            "{stalled} of {all} {requests} at {} take over 0.5 s or fail",
            place(&names)
        ));
    } else if !slow.is_empty() {
        let medians = slow.iter().map(|(_, delay)| delay.median_us).collect();
        parts.push(format!("{requests} take {} at {}", range(medians), place(&names)));
    }
    match (parts.is_empty(), quick.is_empty()) {
        (true, true) => "no request could be timed".to_owned(),
        (true, false) => format!("{requests} take {} {period}", range(quick)),
        (false, true) => format!("{} {period}", parts.join(", and ")),
        (false, false) => {
            format!("{}; elsewhere they take {} {period}", parts.join(", and "), range(quick))
        }
    }
}

fn slow_commit_us(member: &MemberPerformance) -> Option<u64> {
    member.activity.known()?.commits.mean_us().filter(|us| *us >= SLOW_COMMIT_US)
}

/// The longest mean time of a sync, if it is short and every member has reported one.
fn quick_sync_us(scene: &Scene<'_>) -> Option<u64> {
    let mean = |member: &&MemberPerformance| {
        let syncs = member.activity.known()?.syncs;
        let is_quick = syncs.long == 0 && slow_commit_us(member).is_none();
        syncs.mean_us().filter(|us| *us < 25_000 && is_quick)
    };
    scene.members.iter().map(mean).collect::<Option<Vec<u64>>>()?.into_iter().max()
}

/// A further sentence, or nothing.
pub fn ruled_out(scene: &Scene<'_>, cause: Cause) -> String {
    if matches!(cause, Cause::Maintenance | Cause::Restarts | Cause::FileDescriptors) {
        return String::new();
    }
    let disks = quick_sync_us(scene).filter(|_| cause != Cause::SlowDisk);
    let links = links::sound_round_trip_us(scene).filter(|_| links::are_measured(scene));
    match (disks, links) {
        (Some(disks), Some(links)) => {
            format!(". Disk syncs take {}, and links {}", under(disks), under(links))
        }
        (Some(disks), None) => format!(". Disk syncs take {}", under(disks)),
        (None, Some(links)) => format!(". Links take {}", under(links)),
        (None, None) => String::new(),
    }
}

pub fn unexplained(scene: &Scene<'_>, names: &[String]) -> String {
    let mut why = format!("the delay at {} is unexplained", listed(names));
    why += &ruled_out(scene, Cause::Slow);
    let mut absent = Vec::new();
    if scene.members.iter().all(|member| member.activity.known().is_some()) {
        absent.extend(["maintenance", "elections"].map(str::to_owned));
    }
    if scene.members.iter().all(|member| member.usage.known().is_some()) {
        absent.extend(["CPU limits", "memory", "single clients"].map(str::to_owned));
    }
    if !absent.is_empty() {
        why += &format!(". Nothing that was measured of {} accounts for it", listed(&absent));
    }
    for member in scene.members.iter().filter(|member| names.contains(&member.name)) {
        if let Some(commit_us) = slow_commit_us(member) {
            why += &format!(
                ". A commit of the database of {} takes {}, which a slow disk or a lack of CPU can cause",
                member.name,
                latency(commit_us)
            );
        }
    }
    if let Some((one, other, count)) = links::closed(scene) {
        why += &format!(
            ". {count} connections between {one} and {other} were closed meanwhile, which a firewall or a proxy can cause"
        );
    }
    let is_late = |member: &&&MemberPerformance| {
        let delays = scene.delay_us(&member.name).zip(scene.lateness_us(member));
        names.contains(&member.name)
            && delays.is_some_and(|(delay_us, late_us)| {
                late_us * 3 > delay_us || late_us >= SLOW_SYNC_US
            })
    };
    if let Some(member) = scene.members.iter().find(is_late) {
        why += &format!(
            ". {} is late even with requests that need no disk and no peer: either its process does not get to run, or the route from here to it is uneven",
            member.name
        );
    }
    why
}

fn failure_of<T>(fact: &Fact<T>) -> Option<&str> {
    match fact {
        Fact::Failed(failure) => Some(&failure.text),
        Fact::NotAsked | Fact::Known(_) => None,
    }
}

pub fn gaps(scene: &Scene<'_>) -> Option<String> {
    let lacking = |lacks: &dyn Fn(&MemberPerformance) -> bool| {
        Vec::from_iter(
            scene.members.iter().filter(|member| lacks(member)).map(|member| member.name.clone()),
        )
    };
    let mut gaps = Vec::new();
    let names = lacking(&|member| member.activity.known().is_none());
    if !names.is_empty() {
        gaps.push(format!(
            "the disk times and the traffic of {}, whose metrics were not read",
            listed(&names)
        ));
    }
    let names = lacking(&|member| member.usage.known().is_none());
    if !names.is_empty() {
        let reason = match scene.members.iter().find_map(|member| failure_of(&member.usage)) {
            Some(failure) => format!(" ({failure})"),
            None if scene
                .members
                .iter()
                .any(|member| scene.site(member).is_some_and(|site| site.pod.is_none())) =>
            {
                String::new()
            }
            None => ", which need --ssh".to_owned(),
        };
        gaps.push(format!(
            "the CPU throttling, the memory, the links and the clients' addresses of {}{reason}",
            listed(&names)
        ));
    } else if !links::are_measured(scene) && !scene.inventory.is_local() {
        gaps.push("lost packets, which need `ss` and an address for each host".to_owned());
    }
    let names = lacking(&|member| member.log.known().is_none());
    if !names.is_empty() {
        gaps.push(format!(
            "earlier stalls, restarts and elections of {}, which are in the logs",
            listed(&names)
        ));
    }
    (scene.performance.is_long && !gaps.is_empty())
        .then(|| format!("not measured: {}", gaps.join("; ")))
}
