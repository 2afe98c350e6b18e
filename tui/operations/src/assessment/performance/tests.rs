//! Tests of what is and is not blamed, with measurements that are made by hand. The recorded inventories have real ones.

use std::time::Duration;

use etcd_facts::event::{Event, EventKind};
use hosts::{Descriptors, Looks, MemoryUse, RecentLog, Throttling, Traffic, Usage};

use super::super::{assess, tests::inventory};
use super::*;
use crate::inventory::{Activity, DiskWrites, Fact, Performance, Timings};

const NOW_MS: u64 = 1_000_000;
const ALL: [usize; 3] = [0, 1, 2];

/// Three members that are well, of which n1 leads.
struct Lab(Inventory);

impl Lab {
    fn new() -> Self {
        Self::of("serves serves serves")
    }

    fn of(states: &str) -> Self {
        let mut inventory = inventory(states);
        let mut members = Vec::new();
        for witness in &mut inventory.evidence.witnesses {
            let id = witness.member.id;
            witness.member.peer_urls = vec![format!("http://10.0.0.{id}:2380")];
            witness.member.client_urls = vec![format!("http://10.0.0.{id}:2379")];
            let peer = |other: u64| Traffic {
                address: format!("10.0.0.{other}"),
                segments_sent: 100,
                round_trip_us: Some(300),
                flawless: 2,
                ..Traffic::default()
            };
            let quick = |us| vec![Some(us); 20];
            members.push(MemberPerformance {
                name: witness.name.clone(),
                id: Some(id),
                timings: Timings {
                    echoes: quick(1_000),
                    reads: quick(2_000),
                    writes: quick(3_000),
                },
                activity: Fact::Known(Activity {
                    period_ms: 10_000,
                    leads: id == 1,
                    syncs: DiskWrites { count: 100, total_us: 50_000, slow: 0, long: 0 },
                    cpu_ms: Some(100),
                    ..Activity::default()
                }),
                usage: Fact::Known(Usage {
                    period_ms: 10_000,
                    looks: Looks { all: 50, ..Looks::default() },
                    peers: Some((1..=3).filter(|other| *other != id).map(peer).collect()),
                    clients: Some(Vec::new()),
                    ..Usage::default()
                }),
                log: Fact::Known(RecentLog::default()),
            });
        }
        inventory.performance = Fact::Known(Performance {
            period_ms: 10_000,
            ended_unix_ms: NOW_MS,
            is_long: true,
            members,
            written_prefix: Some("/registry/events/".to_owned()),
        });
        Self(inventory)
    }

    fn member(&mut self, index: usize) -> &mut MemberPerformance {
        let Fact::Known(performance) = &mut self.0.performance else { panic!() };
        &mut performance.members[index]
    }

    fn activity(&mut self, index: usize) -> &mut Activity {
        let Fact::Known(activity) = &mut self.member(index).activity else { panic!() };
        activity
    }

    fn usage(&mut self, index: usize) -> &mut Usage {
        let Fact::Known(usage) = &mut self.member(index).usage else { panic!() };
        usage
    }

    fn link(&mut self, from: usize, to: usize) -> &mut Traffic {
        let mut peers = self.usage(from).peers.iter_mut().flatten();
        peers.find(|peer| peer.address == format!("10.0.0.{}", to + 1)).unwrap()
    }

    fn suffer(&mut self, members: &[usize], ms: u64) {
        for index in members {
            let timings = &mut self.member(*index).timings;
            timings.writes.fill(Some(ms * 1_000 + 1_000));
            timings.reads.fill(Some(ms * 500));
        }
    }

    fn log(&mut self, index: usize, seconds_ago: &[u64], kind: impl Fn(u64) -> EventKind) {
        let Fact::Known(log) = &mut self.member(index).log else { panic!() };
        log.events.extend(
            seconds_ago.iter().map(|ago| Event { unix_ms: NOW_MS - ago * 1_000, kind: kind(*ago) }),
        );
        log.events.sort_by_key(|event| event.unix_ms);
    }

    fn speed(&self) -> Speed {
        assess(&self.0).speed.unwrap()
    }

    /// Of the whole assessment, apart from the checks for which this inventory lacks facts.
    fn causes(&self) -> Vec<String> {
        let faults = assess(&self.0).faults.into_iter();
        let named = faults.filter(|fault| {
            fault.cause != Cause::NotChecked
                && !(fault.cause == Cause::Unknown && fault.members.is_empty())
        });
        named.map(|fault| format!("{:?} {}", fault.cause, fault.members.join(","))).collect()
    }
}

#[test]
fn a_cpu_limit_is_named_and_the_syncs_that_it_prolongs_are_not() {
    let mut lab = Lab::new();
    lab.suffer(&ALL, 800);
    lab.usage(0).throttling = Some(Throttling { periods: 100, throttled: 100 });
    let speed = lab.speed();
    assert_eq!(speed.summary, "writes take 800 ms at all members (measured for 10 s)");
    assert_eq!(
        speed.faults[0].why,
        "n1 is the leader, and its CPU limit stopped it in 100 of 100 periods. Disk syncs take under 1 ms, and links under 1 ms"
    );
    assert_eq!(speed.faults[0].choices, [Choice::MoveLeader("n2".to_owned())]);
    lab.activity(0).syncs.total_us = 20_000_000;
    assert_eq!(lab.causes(), ["CpuShortage n1"]);
}

#[test]
fn no_other_leader_is_offered_if_all_hosts_are_overloaded() {
    let mut lab = Lab::new();
    lab.suffer(&ALL, 300);
    for index in ALL {
        lab.usage(index).waiting_ms = Some(20_000);
        let echoes = lab.member(index).timings.echoes.iter_mut().skip(index).step_by(3);
        echoes.for_each(|echo| *echo = Some(250_000));
    }
    let speed = lab.speed();
    assert_eq!(speed.faults[0].cause, Cause::CpuShortage);
    assert!(speed.faults[0].choices.is_empty());
}

#[test]
fn what_harms_no_request_or_is_too_small_is_a_note() {
    let mut lab = Lab::new();
    lab.activity(1).syncs.total_us = 3_000_000;
    assert!(lab.causes().is_empty());
    assert_eq!(lab.speed().notes, ["at n2, its disk takes 30 ms for a sync"]);
    lab.suffer(&[1], 1_800);
    assert_eq!(lab.causes(), ["Slow n2"]);
    lab.suffer(&[1], 110);
    assert_eq!(lab.causes(), ["SlowDisk n2"]);
    assert!(lab.speed().faults[0].choices.is_empty(), "another leader would not help");
}

#[test]
fn a_follower_does_not_explain_the_delay_of_all() {
    let mut lab = Lab::new();
    lab.suffer(&ALL, 300);
    lab.activity(2).syncs.total_us = 30_000_000;
    assert_eq!(lab.causes(), ["SlowDisk n3", "Slow n1,n2"]);
    lab.activity(1).syncs.total_us = 30_000_000;
    assert!(lab.causes().iter().all(|cause| cause.starts_with("SlowDisk")));
}

#[test]
fn one_member_is_named_only_if_two_of_its_links_have_a_flaw() {
    let mut lab = Lab::new();
    lab.suffer(&[2], 300);
    lab.link(0, 2).segments_resent = 20;
    assert_eq!(lab.causes(), ["SlowLink n1,n3"]);
    lab.link(1, 2).segments_resent = 20;
    assert_eq!(lab.causes(), ["SlowLink n3"]);
}

#[test]
fn a_link_whose_connections_are_closed_is_not_ruled_out() {
    let mut lab = Lab::new();
    lab.suffer(&[2], 300);
    lab.link(0, 2).closed = 4;
    let why = lab.speed().faults.remove(0).why;
    assert!(why.contains("between n1 and n3 were closed") && !why.contains("links"), "{why}");
}

#[test]
fn without_hosts_syncs_that_are_as_late_as_the_process_prove_no_slow_disk() {
    let mut lab = Lab::new();
    ALL.into_iter().for_each(|index| lab.member(index).usage = Fact::NotAsked);
    lab.suffer(&[1], 900);
    lab.activity(1).syncs.total_us = 20_000_000;
    assert_eq!(lab.causes(), ["SlowDisk n2"]);
    lab.member(1).timings.echoes[1..].fill(Some(70_000));
    assert_eq!(lab.causes(), ["Slow n2"]);
}

#[test]
fn a_link_that_was_just_repaired_is_not_said_to_drop_large_packets() {
    let mut lab = Lab::new();
    lab.suffer(&[2], 3_000);
    (lab.link(2, 0).backing_off, lab.link(2, 0).flawless) = (1, 1);
    assert!(lab.speed().faults[0].why.contains("after an interruption"));
}

#[test]
fn without_hosts_a_late_process_is_blamed_on_neither_disk_nor_link() {
    let mut lab = Lab::new();
    ALL.into_iter().for_each(|index| lab.member(index).usage = Fact::NotAsked);
    lab.suffer(&ALL, 300);
    assert_eq!(lab.causes(), ["SlowLink n1"]);
    lab.member(0).timings.echoes[1..].fill(Some(250_000));
    lab.activity(0).syncs.total_us = 20_000_000;
    lab.activity(1).round_trips_us.insert(1, 233_000);
    assert_eq!(lab.causes(), ["Slow n1,n2,n3"]);
    assert!(lab.speed().gaps.unwrap().contains("CPU throttling"));
}

#[test]
fn a_heavy_client_is_a_cause_only_if_its_member_shows_the_load() {
    let mut lab = Lab::new();
    let client = |address: &str, received| Traffic {
        address: address.to_owned(),
        received,
        ..Traffic::default()
    };
    lab.usage(1).clients = Some(vec![client("10.0.0.7", 7_000_000), client("10.0.0.8", 9_000)]);
    let statement = "the client at 10.0.0.7 writes 700 kB/s to n2, mostly events of Kubernetes (/registry/events/)";
    assert_eq!(lab.speed().notes, [statement]);
    lab.suffer(&ALL, 300);
    assert_eq!(lab.causes(), ["Slow n1,n2,n3"]);
    lab.activity(1).cpu_ms = Some(9_000);
    assert_eq!(lab.causes(), ["HeavyClient n2"]);
    lab.0.forget_key_names();
    assert!(!lab.speed().faults[0].why.contains("events"));
    lab.usage(1).clients = Some(vec![client("10.0.0.7", 7_000_000), client("10.0.0.8", 6_000_000)]);
    assert_eq!(lab.causes(), ["Slow n1,n2,n3"]);
}

#[test]
fn a_heavy_client_is_not_blamed_for_a_slow_disk() {
    let client = |sent, received| {
        Some(vec![Traffic { address: "10.0.0.7".into(), sent, received, ..Traffic::default() }])
    };
    let mut lab = Lab::new();
    lab.suffer(&[1], 500);
    lab.activity(1).syncs = DiskWrites { count: 50, total_us: 8_000_000, slow: 50, long: 0 };
    lab.activity(1).commits = DiskWrites { count: 20, total_us: 6_000_000, slow: 20, long: 0 };
    lab.usage(0).clients = client(0, 7_000_000);
    lab.activity(0).cpu_ms = Some(3_000);
    lab.usage(1).clients = client(30_000_000, 0);
    assert_eq!(lab.causes(), ["SlowDisk n2"]);
    assert_eq!(lab.speed().notes.len(), 2);
}

#[test]
fn quick_syncs_of_the_log_do_not_rule_out_the_disk_of_the_database() {
    let mut lab = Lab::new();
    lab.suffer(&[1], 200);
    lab.activity(1).commits = DiskWrites { count: 20, total_us: 6_000_000, slow: 20, long: 0 };
    let why = lab.speed().faults.remove(0).why;
    assert!(why.contains("of n2 takes 300 ms") && !why.contains("Disk syncs"), "{why}");
    lab.usage(1).looks.syncing = 30;
    assert_eq!(lab.causes(), ["SlowDisk n2"]);
}

#[test]
fn a_member_that_keeps_the_processors_busy_itself_is_not_told_to_move_other_load() {
    let mut lab = Lab::new();
    lab.suffer(&[1], 450);
    lab.member(1).timings.echoes[1..].fill(Some(200_000));
    lab.usage(1).waiting_ms = Some(7_000);
    let step = |lab: &Lab| format!("{:?}", lab.speed().faults[0].remedy);
    assert!(step(&lab).contains("move other load"));
    lab.activity(1).cpu_ms = Some(9_000);
    assert!(step(&lab).contains("expensive requests"));
}

#[test]
fn a_memory_limit_that_only_the_page_cache_reaches_is_no_shortage() {
    let mut lab = Lab::new();
    lab.suffer(&[1], 300);
    lab.usage(1).memory =
        Some(MemoryUse { limit: 1 << 30, hits: 900, kills: 0, kills_ever: 0, stalled_ms: Some(3) });
    assert_eq!(lab.causes(), ["Slow n2"]);
    lab.usage(1).major_faults = Some(4_000);
    assert_eq!(lab.causes(), ["MemoryShortage n2"]);
}

#[test]
fn a_member_without_descriptors_is_a_fault_although_old_connections_work() {
    let mut lab = Lab::new();
    lab.usage(1).descriptors = Some(Descriptors { open: 900, limit: 1_024 });
    assert_eq!((lab.causes().len(), lab.speed().notes.len()), (0, 1));
    lab.member(1).activity = Fact::Failed(client::Failure::local("no response"));
    assert_eq!(lab.causes(), ["FileDescriptors n2"]);
}

#[test]
fn an_exit_for_lack_of_descriptors_is_named_as_that() {
    let mut lab = Lab::new();
    let message = "failed to purge wal file: open /data/member/wal: too many open files";
    lab.log(1, &[110, 80, 50, 20], |_| EventKind::Started);
    lab.log(1, &[21], |_| EventKind::Fatal { message: message.into() });
    assert_eq!(lab.causes(), ["FileDescriptors n2"]);
}

#[test]
fn a_member_that_finds_the_same_leader_again_has_seen_no_election() {
    let mut lab = Lab::new();
    lab.activity(2).leader_changes = 3;
    assert_eq!((lab.causes().len(), lab.speed().notes.len()), (0, 0));
    lab.activity(1).leader_changes = 3;
    assert_eq!(lab.causes(), ["Elections "]);
}

#[test]
fn a_series_is_a_fault_until_its_next_event_is_overdue() {
    let elected = |ago| EventKind::LeaderElected { term: 1_000 - ago, leader: 1, previous: None };
    let stalled = |_| EventKind::SlowSync { took: Duration::from_secs(2) };
    let kinds: [(&dyn Fn(u64) -> EventKind, &str); 3] = [
        (&|_| EventKind::Started, "Restarts n2"),
        (&elected, "Elections "),
        (&stalled, "SlowDisk n2"),
    ];
    for (kind, cause) in kinds {
        let mut lab = Lab::new();
        lab.log(1, &[110, 80, 50, 20], kind);
        assert_eq!(lab.causes(), [cause]);
        let mut lab = Lab::new();
        lab.log(1, &[190, 160, 130, 100], kind);
        assert_eq!((lab.causes().len(), lab.speed().notes.len()), (0, 1), "{cause}");
    }
}

#[test]
fn the_elections_of_a_rolling_restart_are_no_instability() {
    let mut lab = Lab::new();
    for (index, ago) in [(0, 40), (1, 28), (2, 16)] {
        lab.log(index, &[ago + 1], |_| EventKind::LeaderTransfer { to: 1 });
        lab.log(index, &[ago], |ago| EventKind::LeaderElected {
            term: 1_000 - ago,
            leader: 1,
            previous: None,
        });
        lab.log(index, &[300, ago - 3], |_| EventKind::Started);
    }
    assert_eq!((lab.causes(), lab.speed().notes), (vec![], vec![]));
}

#[test]
fn the_starts_of_a_replacement_are_no_series() {
    let mut lab = Lab::new();
    lab.log(0, &[200, 100, 98, 30], |_| EventKind::Started);
    assert!(lab.causes().is_empty());
}

#[test]
fn a_silent_member_may_be_starting_only_if_it_has_just_started() {
    let mut lab = Lab::of("serves serves runs");
    lab.0.evidence.witnesses[2].contact = crate::maintenance::Contact::Silent;
    lab.member(2).timings = Timings::default();
    for (age_s, may_be_starting) in [(Some(5), true), (Some(600), false), (None, false)] {
        let condition = hosts::Condition { running_for_s: age_s, ..Default::default() };
        lab.0.conditions.insert("n3".to_owned(), Fact::Known(condition));
        let Remedy::Manual(step, _) = &assess(&lab.0).faults[0].remedy else { panic!() };
        assert_eq!(step.contains("may still be starting"), may_be_starting, "{step}");
    }
    lab.activity(2).is_defragmenting = true;
    assert_eq!(lab.causes(), ["Maintenance n3"]);
}

#[test]
fn a_member_that_is_down_keeps_its_own_advice() {
    let mut lab = Lab::of("serves serves stopped");
    lab.member(2).timings = Timings::default();
    lab.log(2, &[50, 40, 30, 20], |_| EventKind::Started);
    lab.link(0, 2).stuck = 2;
    assert_eq!(lab.causes(), ["Stopped n3"]);
    lab.log(2, &[5], |_| EventKind::Started);
    assert_eq!(lab.causes(), ["Restarts n3"]);
}

#[test]
fn the_cpu_limit_of_a_pod_is_a_cause_only_if_it_holds_the_process() {
    for (limit, is_blamed) in [(500, false), (100, true), (30, false)] {
        let mut lab = Lab::new();
        let site = lab.0.evidence.witnesses[0].site.as_mut().unwrap();
        site.pod.insert(hosts::PodState::default()).cpu_limit_millis = Some(limit);
        lab.member(0).usage = Fact::default();
        lab.member(0).timings.echoes[10..].fill(Some(200_000));
        lab.activity(0).cpu_ms = Some(1_000);
        lab.suffer(&ALL, 400);
        assert_eq!(lab.causes() == ["CpuShortage n1"], is_blamed, "{limit}: {:?}", lab.causes());
    }
}
