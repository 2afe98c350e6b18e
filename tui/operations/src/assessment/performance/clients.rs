//! A client that reads or writes far more than the rest. Pure.
//!
//! Invariant: it is a cause only if its member shows the load. Requests are ranked by their size, and never by their
//! time, because most slow requests are victims.

use std::collections::HashMap;
use std::slice::from_ref;

use client::kubernetes;
use etcd_facts::event::EventKind;
use hosts::Traffic;

use super::super::Cause;
use super::{Scene, Suspect};
use crate::inventory::{
    Activity, HEAVY_READ_BYTES, HEAVY_REQUESTS, HEAVY_WRITE_BYTES, MemberPerformance, prefix_of,
};

/// The logged requests of this time before the period count too, because few are logged.
const LOGGED_BEFORE_MS: u64 = 30_000;

#[derive(Clone, Copy, PartialEq, Eq)]
enum Load {
    Reads,
    Writes,
    Requests,
}

impl Load {
    fn heavy_from(self) -> u64 {
        match self {
            Self::Reads => HEAVY_READ_BYTES,
            Self::Writes => HEAVY_WRITE_BYTES,
            Self::Requests => HEAVY_REQUESTS,
        }
    }

    /// In a second.
    fn of_member(self, activity: &Activity) -> u64 {
        activity.per_second(match self {
            Self::Reads => activity.sent,
            Self::Writes => activity.received,
            Self::Requests => activity.requests,
        })
    }

    fn of_client(self, traffic: &Traffic) -> u64 {
        match self {
            Self::Reads => traffic.sent,
            Self::Writes => traffic.received,
            Self::Requests => traffic.segments_received,
        }
    }
}

/// The name that has more than half of the weight.
fn main_one(weighted: impl Iterator<Item = (String, u64)>) -> Option<String> {
    let mut weights: HashMap<String, u64> = HashMap::new();
    for (name, weight) in weighted {
        *weights.entry(name).or_default() += weight;
    }
    let total: u64 = weights.values().sum();
    weights.into_iter().find(|(_, weight)| weight * 2 > total).map(|(name, _)| name)
}

fn logged<'a>(
    scene: &'a Scene<'_>,
    member: &'a MemberPerformance,
) -> impl Iterator<Item = &'a EventKind> {
    let recent =
        member.events().filter(|event| scene.is_in_period(event.unix_ms + LOGGED_BEFORE_MS));
    recent.map(|event| &event.kind)
}

fn read_prefix(scene: &Scene<'_>, member: &MemberPerformance) -> Option<String> {
    main_one(logged(scene, member).filter_map(|kind| match kind {
        EventKind::SlowRequest(request) if request.response_count.is_some() => {
            let prefix = prefix_of(request.key.as_ref()?.as_bytes());
            Some((text::printable(&String::from_utf8_lossy(prefix)), request.response_bytes?))
        }
        _ => None,
    }))
}

fn logged_address(scene: &Scene<'_>, member: &MemberPerformance, load: Load) -> Option<String> {
    main_one(logged(scene, member).filter_map(|kind| {
        let EventKind::RequestStats(stats) = kind else { return None };
        let bytes = match load {
            Load::Reads => stats.response_bytes,
            Load::Writes => stats.request_bytes,
            Load::Requests => None,
        };
        let (address, _) = stats.remote.rsplit_once(':')?;
        Some((
            text::printable(address.trim_matches(['[', ']'])),
            bytes.filter(|bytes| *bytes > 10_000)?,
        ))
    }))
}

/// Its address if that is known, and its rate.
fn heaviest(
    scene: &Scene<'_>,
    member: &MemberPerformance,
    load: Load,
) -> Option<(Option<String>, u64)> {
    let total = member.activity.known().map(|activity| load.of_member(activity));
    if let Some(usage) = member.usage.known()
        && let Some(clients) = &usage.clients
    {
        let rate = |traffic: &Traffic| load.of_client(traffic) * 1_000 / usage.period_ms.max(1);
        let seen: u64 = clients.iter().map(rate).sum();
        // The sockets of a client that connects for each request are gone.
        if load == Load::Requests || seen * 2 >= total.unwrap_or(0) {
            let first = clients.iter().max_by_key(|traffic| rate(traffic))?;
            let own = if load == Load::Requests {
                total? * rate(first) / seen.max(1)
            } else {
                rate(first)
            };
            let is_heavy = own >= load.heavy_from() && rate(first) * 4 >= seen * 3;
            return is_heavy.then(|| (Some(first.address.clone()), own));
        }
    }
    let total = total.filter(|total| *total >= load.heavy_from())?;
    let others = scene.members.iter().filter(|other| other.name != member.name);
    let most_elsewhere =
        others.filter_map(|other| Some(load.of_member(other.activity.known()?))).max();
    let address = logged_address(scene, member, load);
    (address.is_some() || most_elsewhere.is_some_and(|most| total >= most * 4))
        .then_some((address, total))
}

/// Whether the member works hard, or is kept from it.
fn shows_load(scene: &Scene<'_>, member: &MemberPerformance, load: Load) -> bool {
    let is_busy = member.activity.known().is_some_and(|activity| {
        activity.cpu_ms.is_some_and(|ms| ms * 5 >= activity.period_ms)
            || load == Load::Writes && activity.commits.mean_us().is_some_and(|us| us >= 25_000)
    });
    let is_held = member
        .usage
        .known()
        .is_some_and(|usage| usage.waiting_ms.is_some_and(|ms| ms * 2 >= usage.period_ms));
    is_busy || is_held || read_prefix(scene, member).is_some()
}

pub fn heavy(scene: &Scene<'_>, member: &MemberPerformance) -> Option<Suspect> {
    let name = &member.name;
    let (load, (address, rate)) = [Load::Reads, Load::Writes, Load::Requests]
        .into_iter()
        .filter_map(|load| Some((load, heaviest(scene, member, load)?)))
        .max_by_key(|(load, (_, rate))| rate * 10 / load.heavy_from())?;
    let client = match &address {
        Some(address) if hosts::is_loopback(address) => {
            format!("a client on the host of {name} ({address})")
        }
        Some(address) => format!("the client at {address}"),
        None => "a client with an unknown address".to_owned(),
    };
    let (work, prefix, remedy) = match load {
        Load::Reads => (
            format!("reads {} from {name}", text::rate(rate)),
            read_prefix(scene, member),
            "read less: in pages, once and then by a watch, or with fewer watches",
        ),
        Load::Writes => (
            format!("writes {} to {name}", text::rate(rate)),
            scene.performance.written_prefix.clone(),
            "write less often, or smaller values",
        ),
        Load::Requests => (
            format!("sends {} requests a second to {name}", text::number(rate)),
            None,
            "send fewer requests",
        ),
    };
    let mut step = format!("make {client} {remedy}");
    let keys = match prefix {
        Some(prefix) if kubernetes::is_of_kubernetes(prefix.as_bytes()) => {
            step += ". If it is an API server, its audit log names the controller or the user behind it";
            format!(", mostly {} of Kubernetes ({prefix})", kubernetes::name(prefix.as_bytes()))
        }
        Some(prefix) => format!(", mostly under {prefix}"),
        None => String::new(),
    };
    let why = format!("{client} {work}{keys}");
    let explains_us = if shows_load(scene, member, load) { u64::MAX } else { 0 };
    let suspect =
        Suspect::new(Cause::HeavyClient, from_ref(name), why, &step).explaining(explains_us);
    // Writes that harm others harm the member that takes them, too.
    let reaches_all = load == Load::Writes && scene.delay_us(name).is_some();
    Some(Suspect { reaches_all, ..suspect })
}
