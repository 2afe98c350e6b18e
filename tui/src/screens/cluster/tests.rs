//! Keys, picture and timeline of the screen Cluster.

use super::Offers;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::messages::offer::Offer;
use crate::messages::supervisor::{SupervisorCommand, SupervisorUpdate};
use crate::screens::links::tests::{linked, links};
use crate::testing::{Scene, act, id, refused, status, write};
use client::members::{Member, MemberStatus};
use client::metrics::MetricsPage;
use operations::cluster::PollResult;
use protocol::{LinkFault, NodeAction, NodeState};

#[test]
fn an_action_applies_to_the_member_that_is_shown_under_the_cursor() {
    let mut scene = Scene::local(3);
    scene.press(&["O", "home", "X", "y"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n3")]);
    scene.press(&["/"]).write("role=leader").press(&["enter", "X", "y"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n1")]);
}

#[test]
fn marked_members_are_killed_together_and_not_replaced_together() {
    let mut scene = Scene::local(5);
    scene.press(&["down", "space", "space", "R"]);
    assert!(scene.toast().contains("one member at a time") && !scene.asks());
    scene.press(&["X", "y"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n2,n3")]);
}

#[test]
fn one_key_starts_and_stops_the_load_of_a_local_cluster() {
    let mut scene = Scene::local(3);
    assert_eq!(scene.press(&["b"]).commands(), [SupervisorCommand::StartLoad]);
    scene.supervisor(SupervisorUpdate::Load(Some("998 calls/s".into())));
    assert!(scene.text().contains("998 calls/s"));
    assert!(scene.round().text().contains("load ▲"), "{}", scene.text());
    assert_eq!(scene.press(&["b"]).commands(), [SupervisorCommand::StopLoad]);
    assert!(!scene.supervisor(SupervisorUpdate::Load(None)).text().contains("calls/s"));
    assert_eq!(Scene::remote(3, false).press(&["b"]).effects, []);
}

fn small(mut scene: Scene) -> Scene {
    scene.press(&["1"]).send(Msg::Resize(80, 24));
    scene
}

#[test]
fn a_killed_leader_is_seen_to_go_and_its_outage_stands_above_its_cause() {
    let mut scene = small(Scene::local(3));
    assert!(scene.text().contains("needed ██ ██    spare ██    ● writes work"), "{}", scene.text());
    scene.press(&["X", "y"]).nodes(&[NodeState::Exited, NodeState::Running, NodeState::Running]);
    let text = scene.report(1, Err(refused())).up(2, 0, 3).up(3, 0, 3).round().text();
    assert!(
        text.contains("spare ░░") && text.contains("try to elect") && !text.contains('★'),
        "{text}"
    );
    let text = scene.up(2, 2, 4).up(3, 2, 4).round().text();
    assert!(text.contains("★ leader") && text.contains("Quorum term 4"), "{text}");
    let column = |row: &str, mark: char| {
        let line = text.lines().find(|line| line.starts_with(row)).expect(row);
        line.chars().position(|it| it == mark).expect(row)
    };
    assert_eq!(column("│ Leader", '×'), column("│ You", '▲'));
    assert!(text.contains("kill n1 ▲"), "{text}");
}

#[test]
fn a_member_that_was_never_seen_is_neither_a_filled_seat_nor_an_empty_one() {
    let mut scene = Scene::new(false, false);
    scene.up(1, 1, 3).members(3).up(2, 1, 3).report(3, Err(refused())).round();
    let text = small(scene).text();
    assert!(text.contains("spare ??") && text.contains("log ?"), "{text}");
}

#[test]
fn cards_show_faults_of_links_and_how_far_a_log_is_behind() {
    let mut scene = small(linked(3));
    links(&mut scene, 3, &[(2, 1, LinkFault::Freeze)]);
    let text =
        scene.report(3, Ok(MemberStatus { applied_index: Some(34), ..status(3, 1, 3) })).text();
    assert!(text.contains("✗ frozen ↔ n1") && text.contains("┄  -1,200"), "{text}");
}

#[test]
fn the_table_is_one_key_away_and_takes_the_place_of_cards_that_do_not_fit() {
    let mut scene = small(Scene::local(3));
    assert!(!scene.text().contains("APPLIED"));
    assert_eq!(scene.press(&["right", "X", "y"]).requests(), [act(NodeAction::Kill, "n2")]);
    assert!(scene.press(&["t"]).text().contains("APPLIED"));
    assert!(small(Scene::local(7)).text().contains("APPLIED"));
}

#[test]
fn writes_are_not_said_to_work_under_a_leader_that_has_stopped_answering() {
    let text = small(Scene::remote(3, false)).report(1, Err(refused())).text();
    assert!(text.contains("writes may wait") && !text.contains('▼'), "{text}");
}

#[test]
fn a_replaced_node_has_one_card_from_its_removal_to_its_return() {
    let mut scene = small(Scene::local(3));
    scene.view(|view| {
        (view.nodes[2].member_id, view.nodes[2].state) = (Some(id(3)), NodeState::Starting);
        view.operation = Some("replacing n3: add n3 as a learner".to_owned().into());
    });
    let text = scene.report(3, Err(refused())).members(2).text();
    assert!(text.contains("no member") && text.contains("log ?"), "{text}");
    assert!(!scene.press(&["end"]).text().contains("it is a learner"), "{}", scene.text());
    let mut members = scene.model.shared.cluster.members.clone();
    members.push(Member { id: id(4), learner: true, ..Member::default() });
    let text = scene.send(Msg::Poll(PollResult::Members { from: id(1), members })).text();
    assert!(text.contains("no vote yet") && !text.contains("not start"), "{text}");
}

fn reads_page(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::ReadMetrics(id, _) => Some(*id),
        _ => None,
    }
}

fn far_behind(scene: &mut Scene) -> &mut Scene {
    scene.report(3, Ok(MemberStatus { applied_index: Some(0), ..status(3, 1, 3) }))
}

#[test]
fn a_snapshot_is_shown_while_the_leader_reports_it() {
    let page = |snapshots_to| {
        let page = MetricsPage { member: Some(id(1)), snapshots_to, ..MetricsPage::default() };
        Ok(Reply::Metrics(Box::new(page)))
    };
    for scene in [Scene::local(3), Scene::remote(3, true)] {
        let mut scene = small(scene);
        assert!(!far_behind(&mut scene).round().text().contains('⇊'), "a lag is no snapshot");
        let text = scene.answer(reads_page, page(vec![id(3)])).text();
        assert_eq!(text.matches("⇊ gets a snapshot").count(), 1, "{text}");
        assert!(!scene.round().round().answer(reads_page, page(vec![])).text().contains('⇊'));
        scene.round().round().answer(reads_page, page(vec![id(3)]));
        assert!(!scene.round().round().round().round().round().text().contains('⇊'), "too old");
    }
}

#[test]
fn the_leader_is_not_asked_about_snapshots_without_a_reason() {
    let asks = |scene: &mut Scene| scene.round().effects.iter().any(|it| reads_page(it).is_some());
    let mut scene = Scene::remote(3, true);
    assert!(!asks(&mut scene), "all are up to date");
    assert!(!asks(scene.report(3, Err(refused()))), "a dead member gets none");
    assert!(!asks(far_behind(&mut scene).press(&["4"])), "another screen is shown");
    assert!(asks(scene.press(&["1"])));
    assert!(!asks(scene.answer(reads_page, Err(refused())).round().round()), "it has no page");
}

pub fn first_run(nodes: usize) -> Scene {
    let mut scene = small(Scene::local(nodes));
    scene.model.screens.cluster.offers =
        Offers::new(Offer::ALL.into_iter(), &scene.model.shared.keymap);
    scene
}

#[test]
fn each_offer_works_with_its_key_and_goes_when_it_was_done() {
    let mut scene = first_run(3);
    let is_done = |scene: &Scene, offer, line| {
        let is_remembered = scene.effects.contains(&Effect::Tried(offer));
        assert_eq!(scene.text().contains(line), !is_remembered, "{}", scene.text());
        is_remembered
    };
    assert!(scene.press(&["S"]).edits().iter().all(|edit| edit.expect == 0), "none is replaced");
    assert!(!is_done(scene.answer(write, Err(refused())), Offer::SampleKeys, "Press S"));
    scene.press(&["S"]).answer(write, Ok(Reply::Written { revision: 2 }));
    assert!(is_done(&scene, Offer::SampleKeys, "Press S"));
    assert!(is_done(scene.press(&["b"]), Offer::Load, "Press b"));
    scene.model.toast = None;
    assert!(!is_done(scene.press(&["down", "K", "esc"]), Offer::KillLeader, "Press K"));
    assert!(is_done(scene.press(&["K", "y"]), Offer::KillLeader, "Press K"));
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n1")], "not the selected member");
}

#[test]
fn a_leader_without_a_successor_is_not_offered_and_a_remote_cluster_gets_no_sample_keys() {
    let text = first_run(1).text();
    assert!(text.contains("Press b") && !text.contains("Press K"), "{text}");
    assert_eq!(Scene::remote(3, false).press(&["S"]).effects, []);
}

#[test]
fn writes_are_not_said_to_work_under_a_leader_whose_links_are_cut() {
    let mut scene = small(linked(3));
    links(&mut scene, 3, &[(1, 2, LinkFault::Freeze)]);
    assert!(scene.text().contains("writes work"));
    links(&mut scene, 3, &[(1, 2, LinkFault::Freeze), (3, 1, LinkFault::Reset)]);
    assert!(scene.text().contains("writes may wait"), "{}", scene.text());
}

#[test]
fn a_step_that_is_tried_again_is_one_event() {
    let mut scene = Scene::local(3);
    for _ in 0..3 {
        scene.event(protocol::EventKind::Plain, "cannot be promoted yet", 0).round();
    }
    assert_eq!(scene.text().matches("cannot be promoted yet").count(), 1);
}

#[test]
fn a_narrow_header_names_a_cluster_of_many_endpoints_by_the_first() {
    let mut scene = small(Scene::remote(3, true));
    let session = &mut scene.model.shared.session;
    session.endpoints = (1..=3).map(crate::testing::url).collect();
    session.title = session.endpoints.join(",");
    assert!(scene.text().contains(" 127.0.0.1:23790 +2 REMOTE"), "{}", scene.text());
}

#[test]
fn the_footer_fits_the_selected_member() {
    let mut scene = Scene::local(3);
    scene.model.shared.size = (130, 36);
    let footer = |scene: &Scene| scene.text().lines().last().unwrap().to_owned();
    let running = footer(&scene);
    assert!(running.contains("R replace") && !running.contains("s start"), "{running}");
    scene.model.shared.cluster.view.nodes[0].state = NodeState::Exited;
    let dead = footer(scene.round());
    assert!(dead.contains("s start") && !dead.contains("X kill"), "{dead}");
}

#[test]
fn a_tab_asks_before_it_leads_to_another_cluster() {
    for (keys, place) in
        [(&["0"][..], crate::Place::Learn), (&["#", "enter"], crate::Place::WithProxies)]
    {
        let mut scene = Scene::local(3);
        scene.model.shared.session.knows_clusters = true;
        let visit = Effect::Quit(crate::Outcome::Visit(place));
        assert!(!scene.press(keys).effects.contains(&visit));
        assert!(scene.text().contains("press ~ and choose default"), "{}", scene.text());
        assert!(scene.round().press(&["y"]).effects.contains(&visit));
    }
}
