//! Judges what a survey has found. Pure.

use super::{CHECKS, Finding, Survey, Verdict};
use crate::certificates::{CertificateRole, days, urgent};
use crate::cluster::Cluster;
use crate::diagnosis::Cause;
use crate::plans::Sameness;
use crate::readings::finding;
use client::FailureKind;
use client::members::{Member, MemberStatus};
use health::State;
use health::rules::{LAG_HIGH, Level, Metric};
use std::collections::BTreeSet;

type Found = Vec<(Verdict, String)>;

/// At least one finding of every check for which `wants` is true. Of a cluster that does not answer,
/// only that.
pub fn findings(survey: &Survey, wants: impl Fn(&str) -> bool) -> Vec<Finding> {
    let cluster = &survey.cluster;
    if let Some(failure) = cluster.unreachable() {
        let is_ours = failure.kind.is_about_rights()
            || matches!(failure.kind, FailureKind::Address | FailureKind::Route | FailureKind::Tls);
        let status = if is_ours { Verdict::Unknown } else { Verdict::Critical };
        let text = match failure.kind {
            FailureKind::NoLeader => failure.text.clone(),
            kind if kind.is_about_rights() => format!("the members refuse this user: {failure}"),
            _ => format!("no member responds: {failure}"),
        };
        // An expired certificate may be the reason.
        let urgent =
            certificates(survey).into_iter().filter(|(status, _)| *status > Verdict::Unknown);
        let urgent = urgent.map(|(status, text)| Finding { check: "certificates", status, text });
        return std::iter::once(Finding { check: CHECKS[0], status, text }).chain(urgent).collect();
    }
    let found = [
        quorum(cluster),
        alarms(cluster),
        quota(survey, wants("metrics")),
        lag(cluster),
        hashes(survey),
        members(survey),
        versions(cluster),
        certificates(survey),
        metrics(survey),
        hosts(survey),
    ];
    let wanted = CHECKS.into_iter().zip(found).filter(|(check, _)| wants(check));
    wanted
        .flat_map(|(check, found)| {
            found.into_iter().map(move |(status, text)| Finding { check, status, text })
        })
        .collect()
}

/// The problems, or else that all is well.
fn or_fine(mut problems: Found, text: impl Into<String>) -> Found {
    if problems.iter().all(|(verdict, _)| *verdict == Verdict::Ok) {
        problems.insert(0, (Verdict::Ok, text.into()));
    }
    problems
}

fn quorum(cluster: &Cluster) -> Found {
    let health = cluster.health();
    let verdict = match health.state {
        State::Healthy => Verdict::Ok,
        State::Working if cluster.members.is_empty() => Verdict::Unknown,
        State::Working | State::Degraded | State::AtRisk => Verdict::Warning,
        State::Unknown if cluster.has_only_learners() || cluster.is_connecting() => {
            Verdict::Unknown
        }
        // Members answer, and no read through them does.
        State::WritesRefused
        | State::NoLeader
        | State::NoQuorum
        | State::Split
        | State::Unknown => Verdict::Critical,
    };
    vec![(verdict, health.reason)]
}

fn alarms(cluster: &Cluster) -> Found {
    let raised = cluster
        .alarms
        .iter()
        .map(|it| format!("{} on {}", it.kind, cluster.member_name(it.member)));
    let raised: Found = raised.map(|text| (Verdict::Critical, text)).collect();
    let why = match &cluster.alarms_asked {
        Some(Ok(())) => return or_fine(raised, "none"),
        Some(Err(failure)) => &failure.text,
        None => "that needs a leader",
    };
    // A member's status has the alarms that it knows, too.
    match cluster.answers().find(|it| it.leader != 0 && !it.errors.is_empty()) {
        Some(it) => vec![(
            Verdict::Critical,
            format!("{} reports: {}", cluster.member_name(it.member_id), it.errors.join(", ")),
        )],
        None => vec![(Verdict::Unknown, format!("not listed: {why}"))],
    }
}

/// etcd before 3.6 has its quota only among its metrics.
fn quota(survey: &Survey, has_metrics: bool) -> Found {
    let rule = Metric::Quota.rule();
    let of_metrics = |name: &str| {
        let (_, readings) = survey.metrics.iter().find(|(it, _)| it == name)?;
        readings.as_ref().ok()?.value(Metric::Quota)
    };
    let (mut found, mut most) = (Vec::new(), None);
    for row in survey.cluster.rows().into_iter().filter(|row| row.healthy()) {
        let quota = survey
            .examination
            .quotas
            .iter()
            .find(|(name, _)| *name == row.name)
            .map(|(_, bytes)| *bytes);
        let of_status = row.status.and_then(|status| {
            MemberStatus { quota: status.quota.or(quota), ..status }.quota_percent()
        });
        let Some(percent) = of_status.map(|it| it as f64).or_else(|| of_metrics(&row.name)) else {
            found.push(if has_metrics {
                (Verdict::Unknown, format!("{} reports no quota", row.name))
            } else {
                (
                    Verdict::Ok,
                    format!("skipped for {}, which has its quota only among its metrics", row.name),
                )
            });
            continue;
        };
        most = Some(percent.max(most.unwrap_or(0.0)));
        let verdict = match rule.level(percent) {
            Level::Fine => continue,
            Level::High => Verdict::Warning,
            Level::Alarm => Verdict::Critical,
        };
        found.push((verdict, format!("{} uses {percent:.0} % of its quota", row.name)));
    }
    match most {
        Some(most) => or_fine(found, format!("at most {most:.0} % used")),
        None => found,
    }
}

fn lag(cluster: &Cluster) -> Found {
    let lags: Vec<(String, u64)> =
        cluster.rows().into_iter().filter_map(|row| Some((row.name, row.lag?))).collect();
    let Some(most) = lags.iter().map(|(_, lag)| *lag).max() else {
        return vec![(Verdict::Unknown, "no member reports its index".to_owned())];
    };
    let is_old = cluster.answers().any(|it| it.applied_index.is_none());
    let basis = if is_old { " (committed ones; this etcd reports no applied index)" } else { "" };
    let behind = lags.iter().filter(|(_, lag)| *lag >= LAG_HIGH);
    let behind = behind.map(|(name, lag)| {
        (Verdict::Warning, format!("{name} is {} entries behind", text::number(*lag)))
    });
    or_fine(behind.collect(), format!("entries behind: at most {}{basis}", text::number(most)))
}

fn hashes(survey: &Survey) -> Found {
    vec![match survey.hashes.clone() {
        Some((Sameness::Same, text)) => (Verdict::Ok, text),
        Some((Sameness::Different, text)) => (Verdict::Critical, text),
        Some((Sameness::Unknown, text)) => (Verdict::Unknown, text),
        None if survey.cluster.members.iter().filter(|it| !it.learner).count() == 1 => {
            (Verdict::Ok, "one voter: nothing to compare".to_owned())
        }
        None => (Verdict::Unknown, "fewer than two voters respond".to_owned()),
    }]
}

fn members(survey: &Survey) -> Found {
    let cluster = &survey.cluster;
    let mut found = Vec::new();
    let rivals = &survey.examination.rivals;
    if !rivals.is_empty() {
        let names = Vec::from_iter(rivals.iter().map(|rival| rival.name.as_str())).join(" and ");
        found.push((Verdict::Critical, format!("two clusters serve: this one, and another with the former members {names}; stop the wrong one")));
    }
    found.extend(survey.doubt.iter().map(|doubt| {
        (Verdict::Critical, format!("{doubt}: if that is intended, `context add` accepts it"))
    }));
    for endpoint in cluster.endpoints.iter().filter(|it| cluster.given.contains(&it.url)) {
        if let Some(failure) =
            endpoint.failure.as_ref().filter(|it| it.kind == FailureKind::OtherCluster)
        {
            found.push((Verdict::Critical, format!("{}: {failure}", endpoint.url)));
        }
    }
    let Some((first, list)) = survey.member_lists.first().filter(|_| !cluster.members.is_empty())
    else {
        found.push((Verdict::Unknown, "no member lists them".to_owned()));
        return found;
    };
    let seats = |list: &[Member]| -> Vec<_> {
        list.iter().map(|it| (it.id, it.learner, it.peer_urls.clone())).collect()
    };
    for (name, _) in survey.member_lists.iter().filter(|(_, other)| seats(other) != seats(list)) {
        found.push((Verdict::Critical, format!("{first} and {name} list different members")));
    }
    for row in cluster.rows().into_iter().filter(|row| row.id.is_some() && !row.healthy()) {
        if row.named && row.endpoint.is_none() && row.node.is_none() {
            found.push((
                Verdict::Unknown,
                format!("{} was not queried: it has no address of its own", row.name),
            ));
            continue;
        }
        let why =
            row.failure.as_ref().map_or_else(|| row.state_label().to_owned(), |it| it.text.clone());
        found.push((Verdict::Warning, format!("{} does not respond: {why}", row.name)));
    }
    or_fine(found, format!("{}, the same in every list", text::count(list.len(), "member")))
}

fn versions(cluster: &Cluster) -> Found {
    let versions: BTreeSet<&str> =
        cluster.answers().map(|status| status.version.as_str()).collect();
    let text = versions.iter().copied().collect::<Vec<_>>().join(", ");
    vec![match versions.len() {
        1 => (Verdict::Ok, text),
        _ => (Verdict::Warning, format!("the members run different versions: {text}")),
    }]
}

/// Peer ports, and members that are not seen from here, are checked where they can be reached.
fn certificates(survey: &Survey) -> Found {
    let (all, now) = (&survey.certificates, survey.now.unix_ms);
    let verdict = |(level, text)| {
        (if level == crate::level::Level::Bad { Verdict::Critical } else { Verdict::Warning }, text)
    };
    let mut found: Found = urgent(all, now).into_iter().map(|it| verdict(it.judge(now))).collect();
    for unread in all.iter().filter(|it| it.unread.is_some()) {
        let is_used =
            survey.cluster.endpoints.iter().any(|it| it.url == unread.place && it.answers());
        let is_needed =
            is_used || matches!(unread.role, CertificateRole::Client | CertificateRole::Authority);
        found.push((if is_needed { Verdict::Unknown } else { Verdict::Ok }, unread.judge(now).1));
    }
    match all.iter().filter_map(|it| it.seconds_left(now)).min() {
        Some(left) => or_fine(found, format!("the first expires in {}", days(left))),
        None => or_fine(found, "none was seen"),
    }
}

/// What only the hosts show. Nothing if none was examined.
fn hosts(survey: &Survey) -> Found {
    let causes = [
        Cause::DiskFull,
        Cause::AddressChanged,
        Cause::ClaimDeleted,
        Cause::CertificateUnusable,
        Cause::CertificateLacksName,
    ];
    let faults = survey.faults.iter().filter(|fault| causes.contains(&fault.cause));
    let found: Found = faults.map(|fault| (Verdict::Warning, fault.why.clone())).collect();
    let members = || survey.examination.evidence.listed();
    if members().any(|member| member.pod().is_some()) {
        return pods(survey, found);
    }
    match members().filter(|member| survey.examination.condition(&member.name).is_some()).count() {
        0 => found,
        examined => or_fine(
            found,
            format!(
                "{examined} of {} examined: disks, addresses and certificate files",
                members().count()
            ),
        ),
    }
}

fn pods(survey: &Survey, mut found: Found) -> Found {
    let (mut count, mut ready, mut restarts) = (0, 0, 0);
    for member in &survey.examination.evidence.witnesses {
        let Some(pod) =
            member.pod().filter(|pod| member.is_listed || pod.phase != hosts::PodPhase::Absent)
        else {
            continue;
        };
        (count, ready, restarts) =
            (count + 1, ready + usize::from(pod.is_ready), restarts + pod.restarts as usize);
        found.extend(
            pod.trouble()
                .map(|trouble| (Verdict::Warning, format!("the pod {} {trouble}", pod.name))),
        );
    }
    if ready == 0 {
        found.push((
            Verdict::Critical,
            "no pod is ready, so clients of the Service reach no member".to_owned(),
        ));
    }
    or_fine(
        found,
        format!(
            "{ready} of {count} pods are ready, after {}; their disks are not examined",
            text::count(restarts, "restart")
        ),
    )
}

/// A few seconds are a small sample. So only the limits of etcd's own alerts warn.
fn metrics(survey: &Survey) -> Found {
    let mut found = Vec::new();
    for (name, readings) in &survey.metrics {
        let readings = match readings {
            Ok(readings) => readings,
            Err(failure) => {
                found.push((
                    Verdict::Unknown,
                    format!("{name}: not read ({failure}); --metrics-urls names another place"),
                ));
                continue;
            }
        };
        let others = readings
            .findings()
            .into_iter()
            .filter(|(rule, _)| !matches!(rule.metric, Metric::Quota | Metric::Lag));
        found.extend(others.map(|(rule, value)| {
            let verdict =
                if rule.level(value) == Level::Alarm { Verdict::Warning } else { Verdict::Ok };
            (verdict, format!("{name}: {}", finding(rule, value)))
        }));
    }
    or_fine(found, "below the limits of etcd's alerts")
}
