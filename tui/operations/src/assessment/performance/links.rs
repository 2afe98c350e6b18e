//! Flaws of the links between members. Pure.
//!
//! Invariant: the kernel's counters come before etcd's round-trip time, which includes waits for a processor. One
//! member is named only if its links to two others have a flaw; otherwise both ends are.

use hosts::Traffic;
use text::{latency, listed};

use super::super::Cause;
use super::{Scene, Suspect};
use crate::inventory::MemberPerformance;

/// Above the 40 ms by which Linux may delay an acknowledgement.
const SLOW_ROUND_TRIP_US: u64 = 45_000;
/// A write at a follower goes to the leader and back, to a majority and back, and may wait for the one before.
const ROUND_TRIPS_OF_A_WRITE: u64 = 5;
const LOSSY_PERCENT: u64 = 3;
/// Two members keep four streams open, and close a spare connection now and then.
const MANY_CLOSED: u64 = 3;

/// The most telling comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Flaw {
    LargePackets,
    Lossy { resent: u64, sent: u64 },
    Blocked,
    OneWay,
    Slow { round_trip_us: u64 },
    Interrupted,
}

struct Link<'a> {
    from: &'a String,
    to: &'a String,
    flaw: Flaw,
}

/// The connections of `from` with the host of `to`, unless other members have that address too.
fn traffic<'a>(
    scene: &Scene<'_>,
    from: &'a MemberPerformance,
    to: &MemberPerformance,
) -> Option<&'a Traffic> {
    let has_address = |member: &MemberPerformance, address: &String| {
        scene.witness(member).is_some_and(|witness| {
            witness.member.peer_urls.iter().any(|url| hosts::host_of(url).as_ref() == Some(address))
                || witness.site.as_ref().is_some_and(|site| site.addresses.contains(address))
        })
    };
    let is_its = |traffic: &&Traffic| {
        let mut owners =
            scene.performance.members.iter().filter(|member| has_address(member, &traffic.address));
        owners.next().is_some_and(|owner| owner.name == to.name) && owners.next().is_none()
    };
    let peers = from.usage.known()?.peers.as_ref()?;
    peers.iter().filter(is_its).max_by_key(|traffic| traffic.segments_sent)
}

fn flaw_of(traffic: &Traffic) -> Option<Flaw> {
    let (resent, sent) = (traffic.segments_resent, traffic.segments_sent);
    let is_lossy = resent >= 3 && resent * 100 >= sent * LOSSY_PERCENT;
    if traffic.stuck_on_large > 0 && traffic.flawless > 0 && traffic.recovered == 0 {
        Some(Flaw::LargePackets)
    } else if traffic.stuck + traffic.unanswered > 0 && traffic.flawless + traffic.recovered == 0 {
        Some(Flaw::Blocked)
    } else if is_lossy || traffic.stuck > 0 {
        Some(Flaw::Lossy { resent, sent })
    } else if traffic.unanswered > 0 {
        Some(Flaw::OneWay)
    } else if let Some(round_trip_us) = traffic.round_trip_us.filter(|us| *us >= SLOW_ROUND_TRIP_US)
    {
        Some(Flaw::Slow { round_trip_us })
    } else {
        (traffic.backing_off > 0).then_some(Flaw::Interrupted)
    }
}

/// What etcd has measured, if both processes have responded at once.
fn reported_round_trip(
    scene: &Scene<'_>,
    from: &MemberPerformance,
    to: &MemberPerformance,
) -> Option<u64> {
    let round_trip_us = *from.activity.known()?.round_trips_us.get(&to.id?)?;
    let late_us = scene.lateness_us(from)?.max(scene.lateness_us(to)?);
    (late_us * 4 <= round_trip_us).then_some(round_trip_us)
}

fn pairs<'a>(
    scene: &'a Scene<'_>,
) -> impl Iterator<Item = (&'a MemberPerformance, &'a MemberPerformance)> {
    // The connections of a member that starts or exits say nothing about the network.
    let steady = || {
        scene.members.iter().copied().filter(|member| {
            scene.witness(member).is_none_or(|witness| witness.runs() || witness.status.is_some())
                && member.usage.known().is_none_or(|usage| !usage.has_exited)
        })
    };
    steady()
        .flat_map(move |from| steady().filter(|to| to.name != from.name).map(move |to| (from, to)))
}

fn flawed<'a>(scene: &'a Scene<'_>) -> Vec<Link<'a>> {
    let mut links = Vec::new();
    for (from, to) in pairs(scene) {
        let flaw = match traffic(scene, from, to) {
            Some(traffic) => flaw_of(traffic),
            None => reported_round_trip(scene, from, to)
                .filter(|us| *us >= SLOW_ROUND_TRIP_US)
                .map(|round_trip_us| Flaw::Slow { round_trip_us }),
        };
        links.extend(flaw.map(|flaw| Link { from: &from.name, to: &to.name, flaw }));
    }
    links.sort_by_key(|link| link.flaw);
    links
}

/// Two members whose connections were closed, and how many. A connection that was reset leaves no other trace.
pub fn closed<'a>(scene: &'a Scene<'_>) -> Option<(&'a str, &'a str, u64)> {
    let counts = pairs(scene)
        .filter_map(|(from, to)| Some((&*from.name, &*to.name, traffic(scene, from, to)?.closed)));
    counts.filter(|(.., count)| *count >= MANY_CLOSED).max_by_key(|(.., count)| *count)
}

/// The longest round trip, if the kernel has measured the links and none has a flaw.
pub fn sound_round_trip_us(scene: &Scene<'_>) -> Option<u64> {
    let trips = pairs(scene).filter_map(|(from, to)| traffic(scene, from, to)?.round_trip_us);
    trips.max().filter(|_| flawed(scene).is_empty() && closed(scene).is_none())
}

pub fn are_measured(scene: &Scene<'_>) -> bool {
    pairs(scene).all(|(from, to)| traffic(scene, from, to).or(traffic(scene, to, from)).is_some())
}

fn step(scene: &Scene<'_>, members: &[String], advice: &str) -> String {
    if scene.inventory.is_local() {
        return "if you have injected that, remove it with `heal`".to_owned();
    }
    match members {
        [one] => format!("{advice} between {one} and the other members"),
        _ => format!("{advice} between {}", listed(members)),
    }
}

/// `links` have a member in common, and the most telling comes first.
fn suspect(scene: &Scene<'_>, members: &[String], links: &[Link<'_>]) -> Suspect {
    // Of equal flaws, the strongest.
    let is_same_kind = |link: &&Link<'_>| {
        std::mem::discriminant(&link.flaw) == std::mem::discriminant(&links[0].flaw)
    };
    let Link { from, to, flaw } = links.iter().rfind(is_same_kind).unwrap_or(&links[0]);
    let (state, evidence, advice) = match *flaw {
        Flaw::LargePackets => (
            "large packets are lost",
            format!("{from} cannot deliver them to {to}, while small ones arrive"),
            "compare the MTU of the interfaces and tunnels, and let ICMP pass,",
        ),
        Flaw::Lossy { resent, sent } => (
            "packets are lost",
            format!("{from} had to resend {resent} of {sent} segments to {to}"),
            "look for errors and drops in the network",
        ),
        Flaw::Blocked => (
            "nothing passes in at least one direction",
            format!("nothing that {from} sends to {to} is acknowledged"),
            "repair the routes or the firewall",
        ),
        Flaw::OneWay => (
            "connections open in only one direction",
            format!("the attempts of {from} to connect to {to} get no response"),
            "open the peer port in both directions",
        ),
        Flaw::Slow { round_trip_us } => (
            "packets are slow",
            format!("a round trip from {from} to {to} takes {}", latency(round_trip_us)),
            "look for congestion or a detour in the network",
        ),
        Flaw::Interrupted => (
            "connections are still stuck after an interruption",
            format!(
                "{from} waits before it sends to {to} again, which TCP does for up to two minutes"
            ),
            "check again in two minutes. If it recurs, look for interruptions in the network",
        ),
    };
    let place = match members {
        [one] if scene.is_leader_alone(members) => format!("{one} is the leader, and on its links"),
        [one] => format!("on the links of {one},"),
        _ => format!("on the link between {},", listed(members)),
    };
    let explains_us = match *flaw {
        Flaw::Slow { round_trip_us } => round_trip_us * ROUND_TRIPS_OF_A_WRITE,
        _ => u64::MAX,
    };
    let why = format!("{place} {state}: {evidence}");
    Suspect::new(Cause::SlowLink, members, why, &step(scene, members, advice))
        .explaining(explains_us)
}

pub fn flaws(scene: &Scene<'_>) -> Vec<Suspect> {
    let (mut links, mut suspects) = (flawed(scene), Vec::new());
    while let Some(first) = links.first() {
        let partners = |name: &String| {
            let is_joined = |other: &&&MemberPerformance| {
                links.iter().any(|link| {
                    [link.from, link.to] == [name, &other.name]
                        || [link.to, link.from] == [name, &other.name]
                })
            };
            scene.members.iter().filter(is_joined).count()
        };
        let most = scene.members.iter().map(|member| partners(&member.name)).max().unwrap_or(0);
        let mut members = Vec::from_iter(scene.members.iter().map(|member| member.name.clone()));
        if most > 1 {
            members.retain(|name| partners(name) == most);
        } else {
            members.retain(|name| name == first.from || name == first.to);
        }
        let (own, others): (Vec<_>, Vec<_>) = links
            .into_iter()
            .partition(|link| members.contains(link.from) || members.contains(link.to));
        suspects.push(suspect(scene, &members, &own));
        links = others;
    }
    suspects
}

/// Where the kernel's counters are missing: a member waits although all processes and disks are quick and idle.
pub fn by_elimination(scene: &Scene<'_>) -> Option<Suspect> {
    let leader = scene.leader().filter(|_| !are_measured(scene))?;
    let delay_us = scene.sufferers.iter().map(|(_, delay_us)| *delay_us).min()?;
    let is_idle = |member: &&MemberPerformance| {
        let Some(activity) = member.activity.known() else { return false };
        let is_short = |time_us: Option<u64>| time_us.is_some_and(|us| us * 10 <= delay_us);
        is_short(scene.lateness_us(member))
            && is_short(activity.syncs.mean_us())
            && is_short(activity.commits.mean_us().or(Some(0)))
            && activity.unapplied < 100
            && activity.cpu_ms.is_some_and(|ms| ms * 2 < activity.period_ms)
    };
    let first = scene.members.iter().find(|member| scene.delay_us(&member.name).is_some())?;
    let read_us = scene.performance.read_delay(first)?.mean_us;
    if !scene.members.iter().all(is_idle) || read_us * 4 < delay_us {
        return None;
    }
    let (members, links) = match scene.sufferers[..] {
        _ if scene.delay_us(&leader.name).is_some() => {
            (vec![leader.name.clone()], format!("the links of the leader {}", leader.name))
        }
        [(name, _)] => (
            vec![name.to_owned(), leader.name.clone()],
            format!("the link between {name} and the leader {}", leader.name),
        ),
        _ => return None,
    };
    let why = format!(
        "a read at {} waits {} for the other members, while all processes respond at once. That leaves {links}",
        first.name,
        latency(read_us)
    );
    let step = step(scene, &members, "look for delays and losses in the network");
    Some(Suspect::new(Cause::SlowLink, &members, why, &step))
}
