//! Tests of the findings, with surveys that are made by hand.

use super::*;
use crate::certificates::{Certificate, CertificateRole};
use crate::cluster::PollResult;
use crate::plans::Sameness;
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
fn survey(third: Result<MemberStatus, Failure>) -> Survey {
    let member = |id| Member {
        id,
        name: format!("n{id}"),
        client_urls: vec![url(id)],
        ..Default::default()
    };
    let members: Vec<Member> = (1..=3).map(member).collect();
    let mut survey =
        Survey { member_lists: vec![("n1".into(), members.clone())], ..Default::default() };
    survey.hashes = Some((Sameness::Same, String::new()));
    survey.cluster.given = (1..=3).map(url).collect();
    survey.cluster.sync_endpoints();
    let answer = |id, outcome| PollResult::Status { endpoint: url(id), rtt_us: 1, outcome };
    let polled = [
        answer(1, Ok(status(1))),
        answer(2, Ok(status(2))),
        answer(3, third),
        PollResult::Members { from: 1, members },
        PollResult::Alarms(Vec::new()),
    ];
    for result in polled {
        survey.cluster.on_poll(Now::default(), result);
    }
    survey
}

fn problems(survey: &Survey) -> Vec<(&'static str, Verdict)> {
    let found = findings(survey, |_| true).into_iter().filter(|it| it.status != Verdict::Ok);
    found.map(|it| (it.check, it.status)).collect()
}

#[test]
fn each_fault_is_found_by_its_check() {
    let with = |status| problems(&survey(Ok(status)));
    assert_eq!(with(status(3)), []);
    assert_eq!(with(MemberStatus { db_size: 85, ..status(3) }), [("quota", Verdict::Warning)]);
    assert_eq!(with(MemberStatus { db_size: 96, ..status(3) }), [("quota", Verdict::Critical)]);
    assert_eq!(with(MemberStatus { quota: None, ..status(3) }), [("quota", Verdict::Unknown)]);
    assert_eq!(
        with(MemberStatus { version: "3.6.1".into(), ..status(3) }),
        [("versions", Verdict::Warning)]
    );
    let ahead = MemberStatus { commit_index: 5_000, applied_index: Some(5_000), ..status(3) };
    assert_eq!(with(ahead), [("lag", Verdict::Warning); 2]);
    let other = problems(&survey(Err(Failure::new(FailureKind::OtherCluster, "another"))));
    assert!(other.contains(&("members", Verdict::Critical)), "{other:?}");
    let mut split = survey(Ok(status(3)));
    split.member_lists.push(("n2".into(), split.member_lists[0].1[..2].to_vec()));
    split.hashes = Some((Sameness::Different, String::new()));
    assert_eq!(problems(&split), [("hashes", Verdict::Critical), ("members", Verdict::Critical)]);
}

#[test]
fn what_was_not_found_out_is_not_good() {
    let mut survey = survey(Ok(status(3)));
    let denied = Failure::new(FailureKind::Denied, "denied");
    survey.cluster.on_poll(Now::default(), PollResult::NoAlarms(denied.clone()));
    survey.metrics = vec![("n1".into(), Err(denied))];
    survey.hashes = None;
    assert_eq!(problems(&survey), ["alarms", "hashes", "metrics"].map(|it| (it, Verdict::Unknown)));
}

#[test]
fn a_certificate_warns_before_it_expires() {
    for (days, expected) in [(31, None), (5, Some(Verdict::Warning)), (-1, Some(Verdict::Critical))]
    {
        let mut survey = survey(Ok(status(3)));
        survey.certificates.push(Certificate {
            role: CertificateRole::Server,
            place: url(1),
            member: None,
            subject: None,
            not_before: Some(i64::from(i32::MIN)),
            not_after: Some(days * 86_400),
            unread: None,
        });
        assert_eq!(problems(&survey), Vec::from_iter(expected.map(|it| ("certificates", it))));
    }
}
