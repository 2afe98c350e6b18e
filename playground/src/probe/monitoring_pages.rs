//! Reads the status of a member from `/metrics` and `/health`, which need no authentication.
//!
//! This is for an etcd with authentication before `etcd-tui login`. The pages contain neither the
//! term nor the member list, so such a cluster can be watched but its members not changed.

use client::Connector;
use client::metrics::exposition::samples;

use super::{DEADLINE, LEADER_UNNAMED, Report};

/// The status of the member at `url`; `None` if its pages cannot be read.
pub async fn report(url: &str) -> Option<Report> {
    let connector = Connector::default();
    let page = |path| connector.page(url, path, DEADLINE);
    let (metrics, health) = tokio::join!(page("/metrics"), page("/health"));
    let mut report = parse(&String::from_utf8_lossy(&metrics.ok()?))?;
    report.alarms = alarms(&String::from_utf8_lossy(&health.unwrap_or_default()));
    Some(report)
}

/// The alarms in the reason that `/health` gives. That text is all that etcd tells without a user. It
/// does not name the member.
fn alarms(health: &str) -> Vec<(u64, String)> {
    let raised = |kind: &&str| health.contains(&format!("ALARM {kind}"));
    ["NOSPACE", "CORRUPT"].iter().filter(|kind| raised(kind)).map(|it| (0, (*it).into())).collect()
}

fn parse(metrics: &str) -> Option<Report> {
    let all: Vec<_> = samples(metrics).collect();
    let sample = |name: &str| all.iter().find(|sample| sample.name == name);
    // Prometheus prints large numbers as floats; those here are exact up to 2^53.
    let number = |name: &str| Some(sample(name)?.value);
    let count = |name: &str| number(name).unwrap_or(0.0) as u64;
    let label = |name: &str| sample(&format!("etcd_{name}"))?.label(name);
    let member_id = u64::from_str_radix(&label("server_id")?, 16).ok()?;
    let leader = match (number("etcd_server_is_leader"), number("etcd_server_has_leader")?) {
        (Some(1.0), _) => member_id,
        (_, 1.0) => LEADER_UNNAMED,
        _ => 0,
    };
    Some(Report {
        member_id,
        leader,
        applied: count("etcd_server_proposals_applied_total"),
        commit: count("etcd_server_proposals_committed_total"),
        revision: count("etcd_debugging_mvcc_current_revision").cast_signed(),
        db_size: count("etcd_mvcc_db_total_size_in_bytes").cast_signed(),
        db_size_in_use: count("etcd_mvcc_db_total_size_in_use_in_bytes").cast_signed(),
        learner: number("etcd_server_is_learner") == Some(1.0),
        version: label("server_version").unwrap_or_default().into_owned(),
        restricted: true,
        ..Report::default()
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    const METRICS: &str = "\
# HELP etcd_server_id Server or member ID in hexadecimal format.
etcd_server_id{server_id=\"8e9e05c52164694d\"} 1
etcd_server_version{server_version=\"3.5.1\"} 1
etcd_server_has_leader 1
etcd_server_is_leader 0
etcd_server_is_learner 0
etcd_server_proposals_applied_total 1.234567e+06
etcd_mvcc_db_total_size_in_bytes 20480
go_goroutines 12
";

    #[test]
    fn the_pages_say_whether_a_member_serves() {
        let report = parse(METRICS).unwrap();
        assert_eq!((report.member_id, report.leader), (0x8e9e_05c5_2164_694d, LEADER_UNNAMED));
        assert_eq!((report.applied, report.db_size), (1_234_567, 20_480));
        assert_eq!((report.version.as_str(), report.restricted), ("3.5.1", true));
        let leads = METRICS.replace("is_leader 0", "is_leader 1");
        assert_eq!(parse(&leads).unwrap().leader, report.member_id);
        let alone = METRICS.replace("has_leader 1", "has_leader 0");
        assert_eq!(parse(&alone).unwrap().leader, 0);
        assert_eq!(parse("404 page not found"), None);
    }

    #[test]
    fn health_gives_alarms_as_its_reason() {
        let text = r#"{"health":"false","reason":"ALARM NOSPACE"}"#;
        assert_eq!(alarms(text), [(0, "NOSPACE".to_owned())]);
        assert!(alarms(r#"{"health":"true","reason":""}"#).is_empty());
    }
}
