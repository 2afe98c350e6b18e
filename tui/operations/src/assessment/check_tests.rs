//! Tests of the findings, with inventories that are made by hand.

use super::*;
use crate::certificates::{Certificate, CertificateRole};
use crate::cluster::PollResult;
use crate::inventory::{Comparison, Fact};
use crate::maintenance::Contact;
use crate::time::Now;
use client::members::{Member, MemberStatus};
use client::{Failure, FailureKind};

fn url(id: u64) -> String {
    format!("http://n{id}:2379")
}

fn status(id: u64) -> MemberStatus {
    let version = "3.7.0".into();
    MemberStatus {
        member_id: id,
        leader: 1,
        term: 2,
        version,
        db_size: 10,
        quota: Some(100),
        ..Default::default()
    }
}

/// Three members, of which the last answers like this.
fn inventory(third: Result<MemberStatus, Failure>) -> Inventory {
    let member = |id| Member {
        id,
        name: format!("n{id}"),
        client_urls: vec![url(id)],
        ..Default::default()
    };
    let members: Vec<Member> = (1..=3).map(member).collect();
    let member_lists = [("n1".into(), Fact::Known(members.clone()))].into();
    let mut cluster = Cluster::default();
    cluster.given = (1..=3).map(url).collect();
    cluster.sync_endpoints();
    let answer = |id, outcome| PollResult::Status { endpoint: url(id), rtt_us: 1, outcome };
    let polled = [
        answer(1, Ok(status(1))),
        answer(2, Ok(status(2))),
        answer(3, third),
        PollResult::Members { from: 1, members },
        PollResult::Alarms(Vec::new()),
    ];
    for result in polled {
        cluster.on_poll(Now::default(), result);
    }
    let comparison =
        Fact::Known(Comparison { members: vec!["n1".into(), "n2".into()], ..Default::default() });
    let mut inventory = Inventory {
        depth: Depth::Full,
        member_lists,
        comparison,
        ..Inventory::of_polls(&cluster, 0)
    };
    for (witness, status) in inventory.evidence.witnesses.iter_mut().zip(cluster.answers()) {
        witness.contact = Contact::Serves;
        witness.status = Some(status.clone());
    }
    inventory
}

fn problems(inventory: &Inventory) -> Vec<(&'static str, Severity)> {
    let assessment = assess(inventory);
    assert_eq!(assessment.faults.is_empty(), assessment.status() == Severity::Ok);
    let found = assessment.findings.iter().filter(|finding| finding.severity != Severity::Ok);
    found.map(|finding| (finding.check.name(), finding.severity)).collect()
}

#[test]
fn each_fault_is_found_by_its_check() {
    let with = |status| problems(&inventory(Ok(status)));
    assert_eq!(with(status(3)), []);
    assert_eq!(with(MemberStatus { db_size: 85, ..status(3) }), [("quota", Severity::Warning)]);
    assert_eq!(with(MemberStatus { db_size: 96, ..status(3) }), [("quota", Severity::Critical)]);
    assert_eq!(with(MemberStatus { quota: None, ..status(3) }), [("quota", Severity::Unknown)]);
    assert_eq!(
        with(MemberStatus { version: "3.6.1".into(), ..status(3) }),
        [("versions", Severity::Warning)]
    );
    let ahead = MemberStatus { commit_index: 5_000, applied_index: Some(5_000), ..status(3) };
    assert_eq!(with(ahead), [("lag", Severity::Warning); 2]);
    let other = problems(&inventory(Err(Failure::new(FailureKind::OtherCluster, "another"))));
    assert!(other.contains(&("members", Severity::Critical)), "{other:?}");
    let mut split = inventory(Ok(status(3)));
    let shorter = split.member_lists["n1"].known().unwrap()[..2].to_vec();
    split.member_lists.insert("n2".into(), Fact::Known(shorter));
    let side =
        |name: &str| health::sides::Side { members: vec![name.into()], ..Default::default() };
    split.comparison =
        Fact::Known(Comparison { sides: vec![side("n1"), side("n2")], ..Default::default() });
    assert_eq!(
        problems(&split),
        ["quorum", "hashes", "members"].map(|check| (check, Severity::Critical))
    );
}

#[test]
fn what_was_not_found_out_is_not_good() {
    let mut inventory = inventory(Ok(status(3)));
    let denied = Failure::new(FailureKind::Denied, "denied");
    inventory.polls.alarms_asked = Fact::Failed(denied.clone());
    inventory.metrics.insert("n1".into(), Fact::Failed(denied.clone()));
    inventory.comparison = Fact::Failed(denied);
    assert_eq!(
        problems(&inventory),
        ["alarms", "hashes", "metrics"].map(|it| (it, Severity::Unknown))
    );
}

#[test]
fn a_certificate_warns_before_it_expires() {
    for (days, expected) in
        [(31, None), (5, Some(Severity::Warning)), (-1, Some(Severity::Critical))]
    {
        let mut inventory = inventory(Ok(status(3)));
        inventory.certificates.push(Certificate {
            role: CertificateRole::Server,
            place: url(1),
            member: None,
            subject: None,
            not_before: Some(i64::from(i32::MIN)),
            not_after: Some(days * 86_400),
            unread: None,
        });
        assert_eq!(problems(&inventory), Vec::from_iter(expected.map(|it| ("certificates", it))));
    }
}
