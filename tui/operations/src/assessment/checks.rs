//! What each check sees in an inventory, apart from the causes that the diagnosis finds. Pure.
//!
//! Invariant: a check that is OK says what it has looked at.

use std::collections::BTreeSet;

use client::members::Member;
use health::rules::{LAG_HIGH, Level, Metric};

use super::Severity::{self, Critical, Warning};
use super::state::{self, State};
use super::{Cause, Finding, data};
use crate::certificates::{CertificateRole, days, urgent};
use crate::inventory::{Basis, Check, Depth, Fact, Inventory};

const AS_ROOT: &str = "check again as a user with the role root";
const NAME_METRICS: &str = "name the members' --listen-metrics-urls with --metrics-urls";

pub fn evaluate(check: Check, inventory: &Inventory) -> Vec<Finding> {
    let mut findings = match check {
        Check::Certificates => certificates(inventory),
        _ if inventory.polls.unreachable.is_some() => Vec::new(),
        Check::Alarms => alarms(inventory),
        Check::Quota => quota(inventory),
        Check::Lag => lag(inventory),
        Check::Hashes => Vec::from_iter(hashes(inventory)),
        Check::Members => members(inventory),
        Check::Versions => Vec::from_iter(versions(inventory)),
        Check::Metrics => metrics(inventory),
        Check::Hosts => hosts(inventory),
        Check::Quorum | Check::Backup => Vec::new(),
    };
    // An expired certificate may be the reason.
    if inventory.polls.unreachable.is_some() {
        findings.retain(|finding| finding.severity >= Warning);
    }
    findings
}

/// The problems, or else that all is well.
fn or_fine(mut problems: Vec<Finding>, fine: Finding) -> Vec<Finding> {
    if problems.iter().all(|finding| finding.severity == Severity::Ok) {
        problems.insert(0, fine);
    }
    problems
}

fn alarms(inventory: &Inventory) -> Vec<Finding> {
    let raised =
        |cause, text| Check::Alarms.problem(Critical, cause, text, "read the log of that member");
    let mut found = Vec::new();
    for alarm in inventory.alarms() {
        let cause = if alarm.kind == "NOSPACE" { Cause::NoSpace } else { Cause::DataDiffers };
        found.push(raised(
            cause,
            format!("{} on {}", alarm.kind, inventory.member_name(alarm.member)),
        ));
    }
    let why = match &inventory.polls.alarms_asked {
        Fact::Failed(failure) if found.is_empty() && inventory.evidence.alarms.is_none() => {
            &failure.text
        }
        Fact::NotAsked if found.is_empty() && inventory.evidence.alarms.is_none() => {
            "that needs a leader"
        }
        _ => return or_fine(found, Check::Alarms.fine("none")),
    };
    // A member's status has the alarms that it knows, too.
    vec![match inventory
        .polls
        .statuses()
        .find(|status| status.leader != 0 && !status.errors.is_empty())
    {
        Some(status) => raised(
            Cause::Unknown,
            format!(
                "{} reports: {}",
                inventory.member_name(status.member_id),
                status.errors.join(", ")
            ),
        ),
        None => Check::Alarms.unknown(format!("the alarms were not listed: {why}"), AS_ROOT),
    }]
}

fn quota(inventory: &Inventory) -> Vec<Finding> {
    let (mut found, mut most) = (Vec::new(), None);
    for member in inventory.polls.members.iter().filter(|member| member.status.known().is_some()) {
        let name = &member.name;
        let Some(percent) = data::quota_used(inventory, member) else {
            found.push(if inventory.wants(Check::Metrics) {
                match inventory.quotas.get(name) {
                    Some(Fact::Failed(failure)) if failure.kind == client::FailureKind::Timeout => {
                        Check::Quota.unknown(
                            format!("the quota of {name} was not read: {failure}"),
                            "check again",
                        )
                    }
                    _ => Check::Quota.unknown(format!("{name} reports no quota"), NAME_METRICS),
                }
            } else {
                Check::Quota
                    .fine(format!("skipped for {name}, which has its quota only among its metrics"))
            });
            continue;
        };
        most = most.max(Some(percent));
        let severity = match Metric::Quota.rule().level(percent as f64) {
            Level::Fine => continue,
            Level::High => Warning,
            Level::Alarm => Critical,
        };
        found.push(Check::Quota.problem(
            severity,
            Cause::NoSpace,
            format!("{name} uses {percent} % of its quota"),
            "run `free-space` on the members themselves",
        ));
    }
    match most {
        Some(most) => or_fine(found, Check::Quota.fine(format!("at most {most} % used"))),
        None => found,
    }
}

fn lag(inventory: &Inventory) -> Vec<Finding> {
    let lags =
        || inventory.polls.members.iter().filter_map(|member| Some((&member.name, member.lag?)));
    let Some(most) = lags().map(|(_, lag)| lag).max() else {
        return vec![Check::Lag.unknown("no member reports its index", AS_ROOT)];
    };
    let is_old = inventory.polls.statuses().any(|status| status.applied_index.is_none());
    let basis = if is_old { " (committed ones; this etcd reports no applied index)" } else { "" };
    let behind = lags().filter(|(_, lag)| *lag >= LAG_HIGH).map(|(name, lag)| {
        Check::Lag
            .problem(
                Warning,
                Cause::Lag,
                format!("{name} is {} entries behind", text::number(lag)),
                Metric::Lag.rule().advice,
            )
            .about(name)
    });
    or_fine(
        behind.collect(),
        Check::Lag.fine(format!("entries behind: at most {}{basis}", text::number(most))),
    )
}

fn hashes(inventory: &Inventory) -> Option<Finding> {
    let comparison = match &inventory.comparison {
        Fact::NotAsked => return None,
        Fact::Failed(failure) => {
            return Some(
                Check::Hashes.unknown(format!("the data was not compared: {failure}"), AS_ROOT),
            );
        }
        Fact::Known(comparison) => comparison,
    };
    let names = comparison.members.join(", ");
    let number = |revision: i64| text::number(revision.max(0) as u64);
    Some(match comparison.basis {
        _ if !comparison.sides.is_empty() => {
            let sides = Vec::from_iter(comparison.sides.iter().rev().map(|side| side.members.join(", ")));
            Check::Hashes.problem(Critical, Cause::DataDiffers, format!("the data of {}", sides.join(" differs from ")), "compare their keys with `etcdctl get --consistency=s`")
        }
        _ if let Some(gap) = &comparison.gap => Check::Hashes.unknown(gap, "check again, as a user with the role root if a permission is missing"),
        _ if inventory.evidence.voters().count() == 1 => Check::Hashes.fine("one voter: nothing to compare"),
        _ if comparison.members.len() < 2 => Check::Hashes.unknown("fewer than two voters could be compared", "name the members themselves"),
        Basis::Scan(revision) => Check::Hashes.fine(format!("{names} have the same data at revision {}", number(revision))),
        Basis::Compaction(revision) => Check::Hashes.fine(format!("{names} had the same data at their last compaction, revision {}; --hashes compares all of it", number(revision))),
        Basis::Revisions => Check::Hashes.fine(format!("only the revisions of {names} were compared; --hashes compares their data, and holds up writes")),
    })
}

fn members(inventory: &Inventory) -> Vec<Finding> {
    let mut found = Vec::new();
    for (url, failure) in &inventory.polls.foreign_urls {
        found.push(Check::Members.problem(
            Critical,
            Cause::OtherCluster,
            format!("{url} belongs to another cluster, and is not used: {failure}"),
            "name only the members of one cluster, here and in your clients",
        ));
    }
    if inventory.depth == Depth::Polls {
        return found;
    }
    for (member, state) in
        state::all(inventory).into_iter().filter(|(_, state)| *state != State::Serves)
    {
        let name = &member.name;
        let polled = inventory.polls.member(member.member.id);
        let text = match polled.map(|polled| &polled.status) {
            Some(Fact::Failed(failure)) if state == State::Unknown && !member.responds() => {
                format!("{name} does not respond: {failure}")
            }
            Some(Fact::NotAsked)
                if state == State::Unknown
                    && member.endpoint.is_none()
                    && member.site.is_none() =>
            {
                format!("{name} was not queried: it has no address of its own")
            }
            _ => state.describe(member),
        };
        found.push(
            Check::Members
                .problem(Warning, Cause::Unknown, text, super::members::NEEDS_HOSTS)
                .about(name),
        );
    }
    let mut lists =
        inventory.member_lists.iter().filter_map(|(name, list)| Some((name, list.known()?)));
    let Some((first, list)) = lists.next().filter(|_| inventory.polls.has_member_list) else {
        found.push(Check::Members.unknown("no member lists the members", AS_ROOT));
        return found;
    };
    let seats = |list: &[Member]| {
        Vec::from_iter(
            list.iter().map(|member| (member.id, member.learner, member.peer_urls.clone())),
        )
    };
    for (name, _) in lists.filter(|(_, other)| seats(other) != seats(list)) {
        let step =
            "run `etcdctl member list` at each, and `replace` the one whose list stays wrong";
        found.push(Check::Members.problem(
            Critical,
            Cause::MemberListsDiffer,
            format!("{first} and {name} list different members"),
            step,
        ));
    }
    or_fine(
        found,
        Check::Members
            .fine(format!("{}, the same in every list", text::count(list.len(), "member"))),
    )
}

fn versions(inventory: &Inventory) -> Option<Finding> {
    let versions: BTreeSet<&str> =
        inventory.polls.statuses().map(|status| status.version.as_str()).collect();
    let text = Vec::from_iter(versions.iter().copied()).join(", ");
    match versions.len() {
        0 => None,
        1 => Some(Check::Versions.fine(text)),
        _ => Some(Check::Versions.problem(
            Warning,
            Cause::MixedVersions,
            format!("the members run different versions: {text}"),
            "bring the older members to the newest of these with `upgrade`",
        )),
    }
}

/// Peer ports, and members that are not seen from here, are checked where they can be reached.
fn certificates(inventory: &Inventory) -> Vec<Finding> {
    let (all, now) = (&inventory.certificates, inventory.unix_ms);
    let mut found = Vec::new();
    for certificate in urgent(all, now) {
        let (level, text) = certificate.judge(now);
        let (severity, cause) = if level == crate::level::Level::Bad {
            (Critical, Cause::CertificateExpired)
        } else {
            (Warning, Cause::CertificateExpiring)
        };
        found.push(Check::Certificates.problem(severity, cause, text, "renew it with your CA"));
    }
    for unread in all.iter().filter(|certificate| certificate.unread.is_some()) {
        let is_needed = inventory.polls.responding_urls.contains(&unread.place)
            || matches!(unread.role, CertificateRole::Client | CertificateRole::Authority);
        let text = unread.judge(now).1;
        found.push(if is_needed {
            Check::Certificates.unknown(text, "look at that certificate with openssl")
        } else {
            Check::Certificates.remark(text)
        });
    }
    match all.iter().filter_map(|certificate| certificate.seconds_left(now)).min() {
        Some(left) => {
            or_fine(found, Check::Certificates.fine(format!("the first expires in {}", days(left))))
        }
        None => or_fine(found, Check::Certificates.fine("none was seen")),
    }
}

/// Nothing if no host was examined.
fn hosts(inventory: &Inventory) -> Vec<Finding> {
    let members = || inventory.evidence.listed();
    if members().any(|member| member.pod().is_some()) {
        return pods(inventory);
    }
    match members().filter(|member| inventory.condition(&member.name).is_some()).count() {
        0 => Vec::new(),
        examined => vec![Check::Hosts.fine(format!(
            "{examined} of {} examined: disks, addresses and certificate files",
            members().count()
        ))],
    }
}

fn pods(inventory: &Inventory) -> Vec<Finding> {
    let problem = |severity, text| {
        Check::Hosts.problem(
            severity,
            Cause::PodNotRunning,
            text,
            "check again in a minute; if it stays so, `kubectl describe pod` says why",
        )
    };
    let members = inventory.evidence.witnesses.iter();
    let pods = Vec::from_iter(members.filter_map(|member| {
        member.pod().filter(|pod| member.is_listed || pod.phase != hosts::PodPhase::Absent)
    }));
    let mut found = Vec::from_iter(pods.iter().filter_map(|pod| {
        Some(problem(Warning, format!("the pod {} {}", pod.name, pod.trouble()?)))
    }));
    let ready = pods.iter().filter(|pod| pod.is_ready).count();
    if ready == 0 {
        found.push(problem(
            Critical,
            "no pod is ready, so clients of the Service reach no member".to_owned(),
        ));
    }
    let restarts = text::count(pods.iter().map(|pod| pod.restarts as usize).sum(), "restart");
    or_fine(
        found,
        Check::Hosts.fine(format!(
            "{ready} of {} pods are ready, after {restarts}; their disks are not examined",
            pods.len()
        )),
    )
}

/// A few seconds are a small sample. So only the limits of etcd's own alerts warn. Times are judged with the speed.
fn metrics(inventory: &Inventory) -> Vec<Finding> {
    let mut found = Vec::new();
    for (name, metrics) in &inventory.metrics {
        if let Fact::Failed(failure) = metrics {
            found.push(Check::Metrics.unknown(
                format!("{name}: not read ({failure}); --metrics-urls names another place"),
                if failure.kind == client::FailureKind::Timeout {
                    "check again"
                } else {
                    NAME_METRICS
                },
            ));
        }
        let values = metrics.known().into_iter().flat_map(|metrics| &metrics.values);
        for measured in values.filter(|measured| {
            matches!(measured.metric, Metric::Failed | Metric::FailedRequests | Metric::Unused)
        }) {
            found.extend(measured.excess.as_ref().map(|(level, text)| {
                match level {
                    Level::Alarm => Check::Metrics
                        .problem(
                            Warning,
                            Cause::Slow,
                            format!("{name}: {text}"),
                            measured.metric.rule().advice,
                        )
                        .about(name),
                    Level::High | Level::Fine => Check::Metrics.remark(format!("{name}: {text}")),
                }
            }));
        }
    }
    found
}
