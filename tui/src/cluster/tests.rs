//! Tests of the shared state: members, leader, health and events.

use crate::messages::effect::{Effect, Outcome};
use crate::messages::msg::Msg;
use crate::messages::supervisor::SupervisorUpdate;
use crate::testing::*;
use client::members::{Alarm, Member, MemberStatus};
use client::{Failure, FailureKind};
use health::State;
use operations::cluster::samples::Sample;
use operations::cluster::{Cluster, PollResult};
use protocol::view::Measurement;
use protocol::{NodeState, NodeView, Role};

fn cluster(scene: &Scene) -> &Cluster {
    &scene.model.shared.cluster
}

#[test]
fn the_loss_of_the_leader_and_the_election_are_in_the_feed() {
    let mut scene = Scene::local(3);
    scene.nodes(&[NodeState::Exited, NodeState::Running, NodeState::Running]);
    scene.report(1, Err(refused())).up(2, 0, 4).up(3, 2, 4).up(2, 2, 4);
    let feed = scene.feed();
    let last: Vec<&str> = feed.iter().rev().take(3).rev().copied().collect();
    assert_eq!(
        last,
        [
            "no leader: 2 of 3 voters respond; requests wait for an election",
            "leader n1 → n2, term 4",
            "at risk: 2 of 3 voters serve, quorum is 2: one more loss stops writes",
        ]
    );
    assert!(!feed.iter().any(|text| text.contains("stopped responding")), "the exit was reported");
}

#[test]
fn a_single_timeout_is_slow_and_two_are_silence() {
    let mut scene = Scene::remote(3, true);
    scene.report(3, Err(timeout()));
    assert_eq!(cluster(&scene).health().state, State::Working);
    assert_eq!(cluster(&scene).rows()[2].state_label(), "slow");
    scene.report(3, Err(timeout()));
    assert_eq!(cluster(&scene).health().state, State::Working, "it may serve others");
    assert!(scene.feed().iter().any(|text| text.starts_with("n3 stopped responding")));
    scene.up(3, 1, 3);
    assert!(scene.feed().contains(&"n3 responds again"));
}

#[test]
fn a_new_member_has_the_name_of_its_node_before_the_list_has_it() {
    let mut scene = Scene::local(3);
    scene.nodes(&[NodeState::Starting, NodeState::Running, NodeState::Running]);
    scene.report(1, Err(refused())).report(1, Err(refused()));
    let mut members: Vec<Member> = cluster(&scene).members.clone();
    members[0] = Member { id: 0x77, learner: true, ..Member::default() };
    scene.send(Msg::Poll(PollResult::Members { from: id(2), members }));
    scene.report(1, Ok(MemberStatus { member_id: 0x77, learner: true, ..status(1, 2, 4) }));
    assert!(scene.feed().contains(&"n1 responds again"), "{:?}", scene.feed());
    let names: Vec<String> = cluster(&scene).rows().into_iter().map(|row| row.name).collect();
    assert_eq!(names, ["n1", "n2", "n3"]);
}

#[test]
fn a_member_that_is_cut_off_does_not_count_towards_the_quorum() {
    let mut scene = Scene::remote(3, true);
    let healthy = |scene: &Scene| cluster(scene).voters().healthy;
    scene.up(3, 0, 3);
    assert_eq!(healthy(&scene), 3, "it may learn of the next leader in a moment");
    scene.round().up(3, 0, 3).round().up(3, 0, 3);
    assert_eq!((healthy(&scene), cluster(&scene).health().state), (2, State::AtRisk));
    assert_eq!(scene.feed().last().unwrap().split(':').next(), Some("at risk"));
    // No member reports a leader: all that answer can vote.
    scene.up(1, 0, 3).up(2, 0, 3);
    assert_eq!((healthy(&scene), cluster(&scene).health().state), (3, State::NoLeader));
    scene.up(1, 1, 4).up(2, 1, 4).up(3, 1, 4);
    assert_eq!(cluster(&scene).health().state, State::Healthy);
    // It receives heartbeats but cannot reach the leader.
    let read = |answered| Msg::Poll(PollResult::LinearizableRead { endpoint: url(3), answered });
    scene.send(read(false));
    assert_eq!(healthy(&scene), 3, "one answer may be late");
    scene.send(read(false));
    assert_eq!(healthy(&scene), 2);
    scene.send(read(true));
    assert_eq!(cluster(&scene).health().state, State::Healthy);
}

#[test]
fn members_found_later_do_not_raise_a_false_alarm() {
    let mut scene = Scene::new(false, true);
    scene.up(1, 1, 3).members(3).round();
    assert_eq!(cluster(&scene).health().state, State::Unknown, "two were not asked yet");
    scene.up(2, 1, 3).up(3, 1, 3);
    assert!(
        !scene.feed().iter().any(|text| text.contains("quorum") && !text.starts_with("healthy"))
    );
}

#[test]
fn members_that_cannot_be_resolved_here_are_not_lost() {
    let mut scene = Scene::new(false, false);
    let unknown = || Failure::new(FailureKind::Address, "no such host");
    scene.up(1, 1, 3).members(3).report(2, Err(unknown())).report(3, Err(unknown()));
    scene.round().up(1, 1, 3).round();
    let health = cluster(&scene).health();
    assert_eq!(health.state, State::Working, "{health:?}");
    assert!(health.reason.contains("n2 and n3 cannot be seen from here (no such host)"));
    // Reads fail from now on: one member that answers proves nothing.
    for _ in 0..4 {
        let outcome = Err(timeout());
        scene.send(Msg::Poll(PollResult::ReadLatency { linearizable: true, outcome }));
        scene.send(Msg::Poll(PollResult::RoundEnded));
    }
    assert_eq!(cluster(&scene).health().state, State::Unknown);
}

#[test]
fn an_alarm_is_seen_on_every_screen() {
    let mut scene = Scene::remote(3, true);
    let alarm = Alarm { member: id(1), kind: "NOSPACE".to_owned() };
    scene.send(Msg::Poll(PollResult::Alarms(vec![alarm])));
    assert_eq!(cluster(&scene).health_label(), "writes refused");
}

#[test]
fn a_status_that_this_user_may_not_read_comes_from_the_supervisor() {
    let mut scene = Scene::new(true, false);
    let node = |number| NodeView {
        name: format!("n{number}"),
        state: NodeState::Running,
        client_url: url(number),
        member_id: Some(id(number)),
        role: if number == 1 { Role::Leader } else { Role::Follower },
        term: Some(3),
        revision: Some(1_200),
        commit_index: Some(1_234),
        applied_index: Some(1_234),
        db_size: Some(1),
        db_size_in_use: Some(1),
        ..NodeView::default()
    };
    scene.view(|view| view.nodes = (1..=3).map(node).collect());
    for number in 1..=3 {
        scene.report(number, Err(Failure::new(FailureKind::Anonymous, "authentication is on")));
    }
    scene.round();
    let rows = cluster(&scene).rows();
    assert!(rows.iter().all(|row| row.healthy()), "{rows:?}");
    assert_eq!(rows[0].role, Role::Leader);
}

#[test]
fn a_supervisor_that_has_ended_leaves_nothing_running() {
    let mut scene = Scene::local(3);
    scene.send(Msg::SupervisorGone);
    let ended = scene.feed().iter().filter(|text| text.contains("supervisor has exited")).count();
    assert_eq!((ended, cluster(&scene).health().state), (1, State::NoQuorum));
    assert!(cluster(&scene).nodes().iter().all(|node| node.pid.is_none()));
    scene.press(&["q"]);
    assert_eq!(
        scene.effects,
        [Effect::Quit(Outcome::Detached)],
        "there is nothing to leave running"
    );
}

#[test]
fn a_leader_without_a_process_is_no_leader() {
    let mut scene = Scene::local(3);
    // The followers have not noticed yet, but its process is gone.
    scene.nodes(&[NodeState::Exited, NodeState::Running, NodeState::Running]);
    assert_eq!(cluster(&scene).leader(), None);
    assert_eq!(cluster(&scene).rows()[0].role, Role::Unknown);
}

#[test]
fn each_member_is_polled_at_one_address() {
    let mut scene = Scene::new(false, true);
    assert_eq!(scene.effects, [Effect::Poll(vec![url(1)])]);
    scene.up(1, 1, 3).members(3);
    assert_eq!(scene.effects, [Effect::Poll(vec![url(1), url(2), url(3)])]);
    scene.members(3);
    assert_eq!(scene.effects, []);
}

#[test]
fn a_cluster_that_is_starting_is_not_called_broken() {
    let mut scene = Scene::new(true, false);
    scene.nodes(&[NodeState::Starting, NodeState::Starting, NodeState::Starting]);
    for node in 1..=3 {
        scene.report(node, Err(refused()));
    }
    scene.round();
    assert_eq!(cluster(&scene).health().state, State::Unknown);
    scene.nodes(&[NodeState::Exited, NodeState::Exited, NodeState::Exited]);
    assert_eq!(cluster(&scene).health().state, State::NoQuorum, "no process is left");
}

#[test]
fn the_write_rate_is_revisions_per_second_or_a_gap() {
    let mut scene = Scene::remote(1, true);
    let mut later = status(1, 1, 3);
    later.revision += 500;
    scene.report(1, Ok(later)).round();
    assert_eq!(cluster(&scene).writes.last(), Some(Sample::Value(500.0)));
    scene.report(1, Err(refused())).round();
    assert_eq!(cluster(&scene).writes.last(), Some(Sample::Gap));
    scene.up(1, 1, 3).round();
    assert_eq!(cluster(&scene).writes.last(), Some(Sample::Gap), "no rate from one reading");
}

#[test]
fn neither_a_catch_up_nor_a_late_round_is_a_burst_of_writes() {
    let mut scene = Scene::remote(1, true);
    let at = |revision| Ok(client::members::MemberStatus { revision, ..status(1, 1, 3) });
    for revision in [50_000, 49_000, 50_200] {
        scene.report(1, at(revision)).round();
    }
    assert_eq!(cluster(&scene).writes.last(), Some(Sample::Value(100.0)));
    scene.report(1, at(50_300)).send(Msg::Poll(PollResult::RoundEnded));
    assert_eq!(cluster(&scene).writes.last(), Some(Sample::Value(100.0)));
}

#[test]
fn the_member_list_of_a_follower_does_not_replace_the_leaders() {
    let mut scene = Scene::remote(3, true);
    scene.send(Msg::Poll(PollResult::Members { from: id(2), members: Vec::new() }));
    assert_eq!(cluster(&scene).members.len(), 3);
}

#[test]
fn events_from_before_the_session_are_in_the_feed_at_their_times() {
    let mut scene = Scene::local(3);
    for (text, age_ms) in [("long ago", 90_000_000), ("a minute ago", 60_000)] {
        scene.event(protocol::EventKind::Plain, text, age_ms);
    }
    assert_eq!(scene.feed()[..2], ["n1 long ago", "n1 a minute ago"]);
}

#[test]
fn the_supervisor_decides_whether_a_local_member_is_cut_off() {
    let mut scene = Scene::local(3);
    let read = |answered| Msg::Poll(PollResult::LinearizableRead { endpoint: url(3), answered });
    scene.send(read(false)).send(read(false));
    assert_eq!(cluster(&scene).health().state, State::Healthy, "the same as in `ps`");
    scene.view(|view| view.nodes[2].cut_off = true);
    scene.send(read(true));
    assert_eq!(cluster(&scene).health().state, State::AtRisk);
}

#[test]
fn charts_begin_with_what_was_measured_before_this_session() {
    let mut scene = Scene::local(3);
    let second = |revision, read_us| Measurement { revision, read_us };
    let earlier = [
        second(Some(10), None),
        second(Some(14), Some(800)),
        second(None, None),
        second(Some(20), Some(900)),
    ];
    let measured_here = cluster(&scene).writes.newest(usize::MAX).count();
    scene.supervisor(SupervisorUpdate::Measurements(earlier.to_vec()));
    let writes: Vec<Sample> = cluster(&scene).writes.newest(usize::MAX).take(3).collect();
    assert_eq!(writes, [Sample::Value(4.0), Sample::Gap, Sample::Gap]);
    assert_eq!(cluster(&scene).writes.newest(usize::MAX).count(), measured_here + 3);
    let reads: Vec<Sample> = cluster(&scene).reads.newest(usize::MAX).take(4).collect();
    let expected = [Sample::Gap, Sample::Value(800.0), Sample::Gap, Sample::Value(900.0)];
    assert_eq!(reads, expected);
}

#[test]
fn writes_are_said_to_fail_only_after_a_member_has_shown_it() {
    let mut scene = Scene::remote(3, true);
    let overdue = |node| Msg::Poll(PollResult::Overdue { endpoint: url(node), is_read: true });
    scene.send(overdue(1)).send(overdue(2)).send(overdue(3));
    assert_eq!(cluster(&scene).health().state, State::Working, "a read was just answered");
    for _ in 0..4 {
        scene.send(Msg::Poll(PollResult::RoundEnded));
    }
    assert_eq!(cluster(&scene).health().state, State::Unknown, "that read is not the present");
    for node in 1..=3 {
        scene.report(node, Err(refused()));
    }
    assert_eq!(cluster(&scene).health().state, State::Unknown, "a tunnel may have ended");
    scene.up(1, 0, 4);
    assert_eq!(cluster(&scene).health().state, State::NoQuorum);
}

#[test]
fn another_cluster_is_announced_and_inherits_nothing() {
    let mut scene = Scene::remote(3, false);
    let other = || Err(Failure::new(FailureKind::OtherCluster, "another cluster responds"));
    scene.report(1, other());
    assert!(!scene.effects.contains(&Effect::ForgetCluster), "n2 and n3 are still there");
    assert!(scene.text().contains("belongs to another cluster"), "{}", scene.text());
    scene.report(2, Err(refused())).report(3, Err(refused()));
    assert_eq!(scene.effects[..2], [Effect::ForgetCluster, Effect::Poll(vec![url(1)])]);
    assert!(cluster(&scene).members.is_empty() && scene.model.shared.session.read_only);
    assert!(scene.text().contains("restored or replaced"), "{}", scene.text());
}

#[test]
fn a_proxy_is_no_member() {
    let mut scene = Scene::new(false, true);
    let proxy = Member { name: "host".into(), client_urls: vec![url(1)], ..Member::default() };
    scene
        .up(1, 1, 3)
        .send(Msg::Poll(PollResult::Members { from: id(1), members: vec![proxy] }))
        .round();
    let text = scene.text();
    assert!(text.contains("through a gRPC proxy") && !text.contains("not started"), "{text}");
    assert_eq!(cluster(&scene).rows()[0].id, Some(id(1)));
}

#[test]
fn the_kind_of_an_event_decides_its_level_and_not_its_words() {
    let mut scene = Scene::local(3);
    scene.event(protocol::EventKind::Failure, "ended: out of memory", 2_000);
    scene.event(protocol::EventKind::Backup, "saved a snapshot in /crash.db", 1_000);
    let levels = cluster(&scene).events.iter().take(2).map(|event| event.level);
    assert!(levels.eq([operations::level::Level::Bad, operations::level::Level::Text]));
}
