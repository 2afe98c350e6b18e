//! Tests of the order of repairs, and of what is not advised. `tests/incidents` follows them on real etcd.

use ::hosts::{
    Condition, Disk, Exit, ExitKind, Hazard, Ids, Launch, PodPhase, PodState, Process, Runs, Site,
};
use client::members::{Alarm, Member, MemberStatus};
use health::sides::Side;

use super::*;
use crate::cluster::on_host;
use crate::inventory::{Basis, Comparison, Fact};
use crate::maintenance::{Contact, Witness};

/// One member for each word, named n1, n2, …
pub(super) fn inventory(states: &str) -> Inventory {
    let mut found = Inventory { depth: Depth::Full, ..Inventory::default() };
    for (id, state) in (1..).zip(states.split(' ')) {
        let name = format!("n{id}");
        let member =
            Member { id, name: name.clone(), learner: state == "learner", ..Member::default() };
        let contact = match state {
            "serves" => Contact::Serves,
            "learner" => Contact::Learner,
            "runs" | "moved" => Contact::Leaderless,
            "silent" => Contact::Silent,
            _ => Contact::Closed,
        };
        let launch = Launch { program: "etcd".into(), ..Launch::default() };
        let process = (contact != Contact::Closed).then(Process::default);
        let mut site = Site::new(
            on_host(&member),
            Runs::Commands { start: None, stop: None },
            launch,
            process,
        );
        site.data = Some(Ids { member: id, cluster: 7, is_ours: false });
        let mut condition = Condition::default();
        let exit = |kind| Some(Exit { kind, ..Exit::default() });
        match state {
            "wiped" => site.data = None,
            "restored" => site.data = Some(Ids { member: 99, cluster: 8, is_ours: false }),
            "gone" => (site.seen, site.is_unreachable) = (Some(Err(String::new())), true),
            "hidden" => site.seen = Some(Err("that needs root".into())),
            "damaged" => condition.exit = exit(ExitKind::DamagedData),
            "misconfigured" => condition.exit = exit(ExitKind::Fatal),
            "freed" => condition.exit = exit(ExitKind::NoSpace),
            "full" => condition.disks.push(Disk { path: "/data".into(), free_kib: Some(0) }),
            _ => {}
        }
        found.conditions.insert(name.clone(), Fact::Known(condition));
        let (site, has_moved) = (Some(site), state == "moved");
        found.evidence.witnesses.push(Witness {
            name,
            member,
            is_listed: true,
            site,
            contact,
            has_moved,
            ..Witness::default()
        });
    }
    found
}

fn advice(found: &Inventory) -> String {
    let step = |fault: &Fault| match &fault.remedy {
        Remedy::Run(repair) => repair.words().join(" "),
        Remedy::Manual(..) => format!("{:?}", fault.cause),
    };
    Vec::from_iter(diagnosis::diagnose(found).iter().map(step)).join("; ")
}

#[test]
fn what_loses_nothing_comes_first() {
    for (states, expected) in [
        ("serves serves serves", ""),
        ("serves serves full", "DiskFull; start n3"),
        ("serves serves freed", "start n3"),
        ("serves serves gone", "HostDown"),
        ("serves serves damaged learner", "grow --promote n4; replace n3"),
        ("serves serves serves wiped damaged", "shrink --remove n4; replace n5"),
        ("serves serves", "TooFewVoters"),
        ("runs stopped wiped", "start n2"),
        ("runs misconfigured wiped", "DoesNotStart"),
        ("runs gone wiped", "recover"),
        ("moved moved moved", "recover"),
        ("runs runs runs", "Unknown"),
        ("runs hidden hidden", "Unknown"),
        ("restored restored restored", "OtherData"),
        ("wiped damaged gone", "AllDataLost"),
    ] {
        assert_eq!(advice(&inventory(states)), expected, "{states}");
    }
}

#[test]
fn a_quorum_is_not_denied_while_enough_voters_cannot_be_seen() {
    for (states, verdict) in [
        ("silent silent gone", "no quorum can be seen from here:"),
        ("runs gone gone", "no quorum can be seen from here:"),
        ("runs runs silent", "there is no quorum:"),
        ("silent wiped damaged", "there is no quorum:"),
    ] {
        let why = &diagnosis::diagnose(&inventory(states))[0].why;
        assert!(why.starts_with(verdict), "{states}: {why}");
    }
}

#[test]
fn a_late_handshake_without_hosts_is_unknown_and_no_refusal() {
    let mut found = Inventory { depth: Depth::Full, ..Inventory::default() };
    found.polls.unreachable = Some(client::Failure::new(client::FailureKind::LateHandshake, ""));
    let assessment = assess(&found);
    assert_eq!(assessment.status(), Severity::Unknown);
    assert!(assessment.faults.iter().all(|fault| fault.cause != Cause::NoAccess));
}

/// Each side is its members, and after `<` those that have all its keys.
fn sides(text: &str) -> Vec<Side> {
    let names = |list: &str| list.split_terminator(',').map(String::from).collect();
    let side = |word: &str| {
        let (members, containers) = word.split_once('<').unwrap_or((word, ""));
        Side {
            members: names(members),
            contained_in: names(containers),
            keys: Some(5),
            ..Side::default()
        }
    };
    text.split_whitespace().map(side).collect()
}

fn compared(found: &Inventory, text: &str) -> Inventory {
    let comparison = Fact::Known(Comparison {
        basis: Basis::Scan(9),
        sides: sides(text),
        ..Comparison::default()
    });
    Inventory { comparison, ..found.clone() }
}

#[test]
fn a_majority_of_hashes_outweighs_the_alarm() {
    let mut found = inventory("serves serves serves");
    assert_eq!(advice(&compared(&found, "n1<n2,n3 n2<n1,n3 n3<n1,n2")), "DataDiffers");
    found.evidence.alarms = Some(vec![Alarm { member: 2, kind: "CORRUPT".into() }]);
    assert_eq!(advice(&compared(&found, "")), "replace n2");
    assert_eq!(advice(&compared(&found, "n2,n3<n1 n1<n2,n3")), "replace n1");
    assert_eq!(advice(&Inventory { skipped: vec![Check::Hashes], ..found }), "DataDiffers");
}

#[test]
fn a_stopped_voter_is_started_before_other_data_is_given_up() {
    let found = compared(&inventory("serves stopped serves serves serves"), "n3,n4,n5 n1");
    let Choice::Run(_, requests) = &diagnosis::diagnose(&found)[0].choices[0] else { panic!() };
    assert_eq!(
        Vec::from_iter(requests.iter().map(ToString::to_string)),
        ["start n2", "replace n1"]
    );
}

#[test]
fn different_quotas_are_only_a_note() {
    let quotas =
        [("n1".to_owned(), Fact::Known(1 << 31)), ("n2".to_owned(), Fact::Known(1 << 33))].into();
    let found = Inventory { quotas, ..inventory("serves serves serves") };
    assert_eq!(advice(&found), "");
    assert!(assess(&found).notes[0].contains("different quotas"));
}

#[test]
fn a_learner_that_alone_is_full_leaves() {
    let mut found = inventory("serves learner");
    for (member, db_size) in found.evidence.witnesses.iter_mut().zip([1 << 20, 9 << 20]) {
        member.status = Some(MemberStatus {
            member_id: member.member.id,
            db_size,
            leader: 1,
            ..MemberStatus::default()
        });
    }
    for (member, first) in [(1, "free-space;"), (2, "shrink --remove n2;")] {
        found.evidence.alarms = Some(vec![Alarm { member, kind: "NOSPACE".into() }]);
        assert!(advice(&found).starts_with(first), "{first}");
    }
}

#[test]
fn a_forgotten_force_new_cluster_is_noted() {
    let mut found = inventory("serves");
    let site = found.evidence.witnesses[0].site.as_mut().unwrap();
    site.launch.arguments.push("--force-new-cluster".into());
    assert!(assess(&found).notes[0].contains("force-new-cluster"));
}

#[test]
fn refused_tokens_get_a_restart_only_where_that_helps() {
    let mut found =
        Inventory { refusing_tokens: vec!["n3".into()], ..inventory("serves serves serves") };
    for (version, expected) in [("3.5.1", "restart n3"), ("3.5.21", "RefusesTokens")] {
        found.evidence.witnesses[2].status =
            Some(MemberStatus { member_id: 3, version: version.into(), ..MemberStatus::default() });
        assert_eq!(advice(&found), expected);
    }
}

/// The same members in pods. Those that do not respond are as `change` leaves them.
fn in_pods(states: &str, change: impl Fn(&mut PodState)) -> Inventory {
    let mut found = inventory(states);
    for member in &mut found.evidence.witnesses {
        let (name, bootstrap_ids) =
            (member.name.clone(), Some(Ids { member: 77, cluster: 9, is_ours: false }));
        let mut pod = PodState::default();
        (pod.name, pod.phase, pod.is_ready, pod.bootstrap_ids) =
            (name, PodPhase::Running, member.responds(), bootstrap_ids);
        if !member.responds() {
            change(&mut pod);
        }
        member.site.as_mut().unwrap().pod = Some(pod);
    }
    found
}

#[test]
fn the_advice_for_a_pod_follows_from_its_phase_and_its_log() {
    let bootstrapped = |pod: &mut PodState| pod.logged_member = Some(77);
    assert_eq!(advice(&in_pods("serves serves down", bootstrapped)), "replace n3");
    assert_eq!(advice(&in_pods("runs down down", bootstrapped)), "wipe n2,n3");
    for (is_emptied, expected) in [(false, "start n2,n3"), (true, "recover")] {
        let found = in_pods("runs down down", |pod| {
            (pod.phase, pod.is_emptied) = (PodPhase::Stopped, is_emptied)
        });
        assert_eq!(advice(&found), expected);
    }
    let waiting = in_pods("runs down down", |pod| {
        (pod.phase, pod.hazards) = (PodPhase::Absent, vec![Hazard::WaitsFor("n1".into())])
    });
    let faults = diagnosis::diagnose(&waiting);
    assert!(
        matches!(&faults[0].remedy, Remedy::Manual(step, None) if step.contains("Parallel")),
        "{faults:?}"
    );
}

#[test]
fn of_two_clusters_one_is_wiped_only_if_the_other_has_its_keys() {
    for (clusters, expected) in [("n1 n2,n3<n1", Some("wipe n2,n3")), ("n1 n2,n3", None)] {
        let found =
            Inventory { clusters: sides(clusters), ..in_pods("runs serves serves", |_| ()) };
        let Remedy::Manual(_, then) = assess(&found).faults.remove(0).remedy else { panic!() };
        assert_eq!(then.map(|repair| repair.words().join(" ")).as_deref(), expected);
    }
}

#[test]
fn pods_that_have_started_empty_do_not_outvote_the_one_with_the_data() {
    for found in [in_pods("serves serves serves", |_| ()), inventory("serves serves serves")] {
        for (sides, expected) in [
            ("n2,n3 n1", "DataDiffers"),
            ("n2,n3<n1 n1", "DataDiffers"),
            ("n2,n3 n1<n2,n3", "replace n1"),
        ] {
            assert_eq!(advice(&compared(&found, sides)), expected);
        }
    }
}

#[test]
fn a_certificate_file_that_is_empty_is_a_fault_and_one_that_was_not_read_is_not() {
    for (has_no_certificate, expected) in [(true, "CertificateUnusable"), (false, "")] {
        let mut found = inventory("serves serves serves");
        let Some(Fact::Known(condition)) = found.conditions.get_mut("n1") else { panic!() };
        condition.files.push(::hosts::CertificateFile {
            role: ::hosts::FileRole::Server,
            path: "/server.crt".into(),
            certificates: Vec::new(),
            has_other_key: false,
            has_no_certificate,
        });
        assert_eq!(advice(&found), expected);
    }
}

#[test]
fn a_start_script_that_hides_etcd_leads_to_a_repair_only_beside_a_member_that_responds() {
    for (states, runs, expected) in [
        ("serves serves down", 2, Some("replace n3")),
        ("serves serves down", 1, None),
        ("runs down down", 2, Some("recover")),
        ("down down down", 2, None),
    ] {
        let found = in_pods(states, |pod| pod.runs_without_etcd = runs);
        let Remedy::Manual(_, then) = assess(&found).faults.remove(0).remedy else { panic!() };
        assert_eq!(then.map(|repair| repair.words().join(" ")).as_deref(), expected, "{states}");
    }
}

#[test]
fn a_container_without_data_or_without_etcd_is_no_running_member() {
    for (state, runs_without_etcd, runs) in
        [("wiped", 0, false), ("down", 2, false), ("down", 1, true)]
    {
        let found = in_pods(state, |pod| pod.runs_without_etcd = runs_without_etcd);
        let mut member = found.evidence.witnesses[0].clone();
        member.site.as_mut().unwrap().process = Some(Process::default());
        assert_eq!(member.runs_etcd(), runs, "{state}");
    }
}

#[test]
fn no_start_is_advised_that_would_delete_the_data() {
    let stopped = |pod: &mut PodState| {
        (pod.phase, pod.hazards) = (PodPhase::Stopped, vec![Hazard::RestoresSnapshot])
    };
    assert_eq!(advice(&in_pods("serves serves down", stopped)), "start n3");
    assert_eq!(advice(&in_pods("runs down down", stopped)), "recover");
}

#[test]
fn old_data_is_offered_for_deletion_only_while_all_voters_serve() {
    for (states, is_offered) in [("serves serves serves", true), ("serves serves wiped", false)] {
        let mut found = inventory(states);
        let Some(Fact::Known(condition)) = found.conditions.get_mut("n1") else { panic!() };
        condition
            .leftovers
            .push(::hosts::Leftover { path: "/my data/etcd-tui-1".into(), kib: 2048 });
        let note = assess(&found).notes.remove(0);
        assert!(note.contains("MiB"), "{note}");
        assert_eq!(note.contains("rm -r '/my data/etcd-tui-1'"), is_offered, "{note}");
    }
}

#[test]
fn a_client_whose_certificate_may_be_revoked_has_seen_no_loss_of_the_quorum() {
    let mut inventory = inventory("runs runs runs");
    inventory.polls.unreachable = Some(client::Failure::new(client::FailureKind::Broken, "closed"));
    for witness in &mut inventory.evidence.witnesses {
        witness.contact = Contact::Closed;
        witness.site.as_mut().unwrap().launch.arguments.push("--client-crl-file=/crl".into());
    }
    let assessment = assess(&inventory);
    assert_eq!(assessment.status(), Severity::Unknown);
    assert_eq!(assessment.faults[0].cause, Cause::NoAccess);
}
