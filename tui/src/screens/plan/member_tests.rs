//! Tests of the plans that change members.

use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::testing::{Scene, id, refused, status, timeout, url};
use client::members::{Member, MemberStatus};
use client::{Failure, FailureKind};
use operations::cluster::PollResult;
use operations::maintenance::{Answer, Maintenance, MemberChange};
use operations::plans::members::{Newcomer, start_command};

fn peer(node: usize) -> String {
    format!("http://10.0.0.{node}:2380")
}

fn member(node: usize) -> Member {
    Member {
        id: id(node),
        name: format!("n{node}"),
        peer_urls: vec![peer(node)],
        client_urls: vec![url(node)],
        learner: false,
    }
}

fn members(scene: &mut Scene, members: Vec<Member>) {
    scene.send(Msg::Poll(PollResult::Members { from: id(1), members }));
}

/// A remote cluster of three with peer URLs; n3 is dead.
pub fn with_a_dead_member() -> Scene {
    let mut scene = Scene::remote(3, false);
    members(&mut scene, (1..=3).map(member).collect());
    scene.report(3, Err(refused())).round();
    scene
}

fn asked(scene: &Scene) -> Option<(RequestId, MemberChange)> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::Maintain(id, Maintenance::Members(change)) => Some((*id, change.clone())),
        _ => None,
    })
}

/// The request under way is answered.
fn answer(scene: &mut Scene, expected: &MemberChange, answer: Result<Answer, Failure>) {
    let (id, request) = asked(scene).expect("a request");
    assert_eq!(request, *expected);
    scene.send(Msg::Reply(id, answer.map(Reply::Maintenance)));
}

/// Presses a key after the step was on the screen.
fn press(scene: &mut Scene, key: &str) {
    scene.now = scene.now.plus_ms(500);
    scene.press(&[key]);
}

fn server_error(text: &str) -> Failure {
    Failure::new(FailureKind::of_message(text).unwrap_or(FailureKind::Server), text)
}

#[test]
fn a_dead_member_is_replaced_as_the_procedure_says() {
    let mut scene = with_a_dead_member();
    scene.press(&["down", "down", "R"]);
    assert_eq!(scene.screen(), "Plan");
    let text = scene.text();
    assert!(text.contains("Replace n3") && text.contains("2 voters, 2 healthy"), "{text}");
    press(&mut scene, "a");
    answer(&mut scene, &MemberChange::Remove { member: id(3) }, Ok(Answer::Done));
    members(&mut scene, vec![member(1), member(2)]);
    scene.round();
    let add = MemberChange::AddLearner { name: "n3".into(), peer_urls: vec![peer(3)] };
    answer(&mut scene, &add, Ok(Answer::Done));
    let learner = |name: &str| Member {
        id: id(4),
        name: name.into(),
        client_urls: Vec::new(),
        learner: true,
        ..member(3)
    };
    members(&mut scene, vec![member(1), member(2), learner("")]);
    scene.round();
    let text = scene.text();
    assert!(text.contains("--initial-cluster-state"), "{text}");
    assert_eq!(asked(&scene), None);
    members(&mut scene, vec![member(1), member(2), learner("n3")]);
    scene.round();
    let promote = MemberChange::Promote { member: id(4) };
    let behind = "can only promote a learner member which is in sync with leader";
    answer(&mut scene, &promote, Err(server_error(behind)));
    assert_eq!(asked(&scene), None, "not before a second has passed");
    scene.round();
    answer(&mut scene, &promote, Ok(Answer::Done));
    assert!(!scene.text().contains("it votes"), "only the member list shows that");
    members(
        &mut scene,
        vec![
            member(1),
            member(2),
            Member { learner: false, client_urls: vec![crate::testing::url(4)], ..learner("n3") },
        ],
    );
    scene.round();
    assert!(scene.text().contains("it votes"), "{}", scene.text());
    let reads = |effect: &Effect| match effect {
        Effect::Maintain(id, Maintenance::TestRead { .. }) => Some(*id),
        _ => None,
    };
    scene.answer(reads, Err(server_error("etcdserver: user name is empty")));
    assert!(scene.text().contains("it refuses your credentials"), "{}", scene.text());
}

#[test]
fn a_member_whose_loss_would_cost_the_quorum_is_not_removed() {
    let mut scene = with_a_dead_member();
    scene.press(&["D"]);
    assert!(scene.text().contains("fewer than the quorum"), "{}", scene.text());
    press(&mut scene, "enter");
    assert_eq!(asked(&scene), None);
}

#[test]
fn a_lost_answer_is_found_out_from_the_member_list() {
    let mut scene = with_a_dead_member();
    scene.press(&["down", "down", "D"]);
    press(&mut scene, "enter");
    answer(&mut scene, &MemberChange::Remove { member: id(3) }, Err(timeout()));
    assert_eq!(asked(&scene), None, "it is not repeated at once");
    members(&mut scene, vec![member(1), member(2)]);
    scene.round();
    assert!(scene.text().contains("removed"), "{}", scene.text());
}

#[test]
fn the_new_member_is_named_first_and_errors_say_what_to_do() {
    let mut scene = Scene::remote(3, false);
    members(&mut scene, (1..=3).map(member).collect());
    scene.press(&["a"]).write("n3=http://10.0.0.9:2380").press(&["enter"]);
    assert!(scene.text().contains("n3 has this name"), "{}", scene.text());
    for _ in 0..30 {
        scene.press(&["backspace"]);
    }
    scene.write("n4=http://10.0.0.4:2380").press(&["enter"]);
    press(&mut scene, "enter");
    let add = MemberChange::AddLearner { name: "n4".into(), peer_urls: vec![peer(4)] };
    answer(&mut scene, &add, Err(server_error("etcdserver: unhealthy cluster")));
    assert!(scene.text().contains("connected for 5 s"), "{}", scene.text());
    // It is asked again, until that cannot be the reason any more.
    while scene.text().contains("connected for 5 s") {
        scene.round();
        answer(&mut scene, &add, Err(server_error("etcdserver: unhealthy cluster")));
    }
    assert!(scene.text().contains("remove it first"), "{}", scene.text());
}

#[test]
fn the_start_command_names_every_member_and_no_old_one() {
    let new = Newcomer {
        name: "d".into(),
        peer_urls: vec!["https://db-4:2380".into()],
        replaces: Some(member(3)),
    };
    let tls = |node| Member { client_urls: vec![format!("https://h{node}:2379")], ..member(node) };
    let mut scene = Scene::remote(3, false);
    members(&mut scene, vec![tls(1), tls(2), tls(3)]);
    let mut of = |with_certificate| {
        scene.model.shared.session.with_certificate = with_certificate;
        start_command::of(&new, &scene.model.shared.situation()).expect("a command")
    };
    assert!(of(true).contains(" --trusted-ca-file CA.crt --client-cert-auth"));
    let command = of(false);
    assert!(!command.contains(" --trusted-ca-file"), "clients without certificates: {command}");
    for part in [
        "--listen-peer-urls https://0.0.0.0:2380",
        "--initial-advertise-peer-urls https://db-4:2380",
        "--advertise-client-urls https://db-4:2379",
        "--initial-cluster n1=http://10.0.0.1:2380,n2=http://10.0.0.2:2380,d=https://db-4:2380 ",
        "--peer-cert-file",
    ] {
        assert!(command.contains(part), "{part}: {command}");
    }
    assert!(!command.contains("quota"), "etcd before 3.6 does not report it: {command}");
    let quota = Some(8 << 30);
    scene.report(1, Ok(MemberStatus { quota, ..status(1, 1, 3) }));
    let command = start_command::of(&new, &scene.model.shared.situation()).expect("a command");
    assert!(command.contains(" --quota-backend-bytes 8589934592"), "{command}");
}

#[test]
fn members_of_one_name_are_told_apart_in_the_start_command() {
    let mut scene = Scene::remote(3, false);
    members(
        &mut scene,
        (1..=3).map(|node| Member { name: "default".into(), ..member(node) }).collect(),
    );
    let new = Newcomer { name: "default".into(), peer_urls: vec![peer(4)], replaces: None };
    let command = start_command::of(&new, &scene.model.shared.situation()).expect("a command");
    assert_eq!(command.matches("default=").count(), 1, "{command}");
    assert_eq!(command.matches("=http://").count(), 4, "{command}");
}

#[test]
fn the_text_of_a_step_is_wrapped_where_there_is_room() {
    let mut scene = with_a_dead_member();
    let text = scene.press(&["end", "R"]).text();
    assert!(text.contains("begin with `etcd-tui node`") && !text.contains('…'), "{text}");
}
