//! Tests of the course: no explanation before the answer, the action and its effect.

use super::live_requests::Service;
use super::{LearnScreen, Stage, course};
use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::messages::supervisor::{SupervisorCommand, SupervisorUpdate};
use crate::screens::drills::Pane;
use crate::screens::drills::tests::card;
use crate::testing::*;
use crate::widgets::table::Row;
use protocol::drill::Verdict;
use protocol::{LinkFault, LinkView, NodeAction, NodeState, Request};

const UP: NodeState = NodeState::Running;
const DEAD: NodeState = NodeState::Exited;

fn learn(scene: &Scene) -> &LearnScreen {
    &scene.model.screens.learn
}

#[test]
fn live_requests_run_only_in_a_session_of_the_course() {
    let starts = |scene: Scene| scene.effects.contains(&Effect::StartLiveRequests);
    assert!(starts(Scene::new_course(false)));
    assert!(!starts(Scene::new(true, false)));
    assert!(!starts(Scene::new_course(true)), "they write");
}

#[test]
fn nothing_is_done_or_explained_before_the_answer() {
    let mut scene = Scene::course();
    assert_eq!(learn(&scene).stage, Stage::Question);
    scene.press(&["n"]);
    assert!(scene.commands().is_empty());
    scene.nodes(&[UP, DEAD, UP]).report(2, Err(refused()));
    scene.served(60, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Question, "the answer is still missing");
}

#[test]
fn a_step_goes_from_question_to_action_to_explanation() {
    let mut scene = Scene::course();
    scene.press(&["enter", "n"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "follower")]);
    scene.press(&["n"]);
    assert!(scene.commands().is_empty(), "once is enough");
    scene.served(10, [true; 3]);
    assert_eq!(learn(&scene).holding, [false, true, true, true]);
    scene.nodes(&[UP, UP, DEAD]).report(3, Err(refused())).served(10, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Action, "the conditions have not held long enough");
    scene.served(15, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Explanation);
    assert!(learn(&scene).explanation.contains("puts was 100 ms"), "{}", learn(&scene).explanation);
    scene.press(&["n"]);
    assert_eq!((learn(&scene).step, learn(&scene).stage), (1, Stage::Action));
    scene.press(&["n"]);
    assert_eq!(scene.requests(), [act(NodeAction::Start, "all")]);
    scene.nodes(&[UP; 3]).up(3, 1, 3).served(30, [true; 3]);
    scene.press(&["n"]);
    assert_eq!(scene.commands(), [SupervisorCommand::SaveCourse(vec!["one-of-three".into()])]);
    assert_eq!(learn(&scene).current_page().expect("a page").id, "the-leader");
}

#[test]
fn conditions_that_hold_for_a_moment_are_not_enough() {
    let mut scene = Scene::course();
    scene.press(&["enter"]);
    for _ in 0..4 {
        scene.nodes(&[UP, UP, DEAD]).report(3, Err(refused())).served(15, [true; 3]);
        scene.nodes(&[UP, UP, UP]).up(3, 1, 3).served(5, [true; 3]);
    }
    assert_eq!(learn(&scene).stage, Stage::Action);
}

#[test]
fn a_lost_majority_stops_all_but_serializable_reads() {
    let mut scene = Scene::course();
    scene.press(&["right", "right", "down", "down", "enter", "n"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "majority")]);
    scene.nodes(&[DEAD, DEAD, UP]).report(1, Err(refused())).report(2, Err(refused()));
    scene.up(3, 0, 3).served(14, [false, false, true]);
    assert_eq!(learn(&scene).holding, [true, true, false, false, true]);
    scene.served(30, [false, false, true]);
    assert_eq!(learn(&scene).stage, Stage::Explanation);
    assert_eq!(learn(&scene).requests.service(2), Service::Serving);
}

#[test]
fn a_page_begins_on_a_healthy_cluster_of_three() {
    let mut scene = Scene::course();
    scene.nodes(&[UP, UP, DEAD]).report(3, Err(refused()));
    scene.press(&["enter", "n"]);
    assert_eq!(scene.requests(), [act(NodeAction::Start, "all")]);
    assert!(!learn(&scene).acted, "the action itself is still to come");
    let mut scene = Scene::course();
    scene.nodes(&[UP; 5]).members(5);
    for node in 1..=5 {
        scene.up(node, 1, 3);
    }
    scene.press(&["enter", "n"]);
    assert_eq!(scene.requests(), [Request::Shrink { nodes: Some(3) }]);
}

#[test]
fn a_fault_from_an_earlier_page_does_not_count_for_the_next() {
    let mut scene = Scene::course();
    scene.press(&["right"]).nodes(&[UP, UP, DEAD]).report(3, Err(refused()));
    scene.press(&["left", "enter"]).served(60, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Action);
    assert!(scene.text().contains("This page begins with three healthy members"));
    scene.nodes(&[UP; 3]).up(3, 1, 3).served(5, [true; 3]);
    assert!(scene.text().contains("does it for you"));
    scene.nodes(&[UP, UP, DEAD]).report(3, Err(refused())).served(60, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Explanation);
}

#[test]
fn answers_below_the_screen_are_shown_before_one_is_chosen() {
    for key in ["down", "enter", "n"] {
        let mut scene = Scene::course();
        scene.send(Msg::Resize(80, 24));
        assert!(!scene.text().contains("until the follower is back"));
        scene.press(&[key]);
        assert!(scene.text().contains("until the follower is back"));
        assert_eq!((learn(&scene).stage, learn(&scene).cursor), (Stage::Question, 0));
    }
}

/// The course at this page, its question answered.
fn page(id: &str) -> Scene {
    let mut scene = Scene::course();
    while learn(&scene).current_page().expect("a page").id != id {
        scene.press(&["right"]);
    }
    scene.press(&["enter"]);
    scene
}

fn frozen(links: &[(&str, &str)]) -> Vec<Request> {
    links.iter().map(|(from, to)| link(from, to, LinkFault::Freeze)).collect()
}

#[test]
fn the_leader_is_cut_off_in_both_directions_or_in_one() {
    let mut scene = page("isolate-leader");
    scene.press(&["n"]);
    let both = [("n2", "n1"), ("n1", "n2"), ("n3", "n1"), ("n1", "n3")];
    assert_eq!(scene.requests(), frozen(&both));
    let mut scene = page("deaf-leader");
    scene.press(&["n"]);
    assert_eq!(scene.requests(), frozen(&[("n2", "n1"), ("n3", "n1")]));
}

#[test]
fn a_page_runs_a_drill_waits_for_its_end_and_shows_its_report() {
    let mut scene = page("lock");
    let id = "lock-without-fencing";
    scene.press(&["d"]);
    assert_eq!(scene.screen(), "Learn", "there is no catalogue yet");
    let cards = vec![card("kill-leader", None), card(id, None)];
    scene.supervisor(SupervisorUpdate::Drills(cards));
    scene.press(&["d"]);
    let current = scene.model.screens.drills.catalogue.current().map(Row::id);
    assert_eq!((scene.screen(), current.as_deref()), ("Drills", Some(id)));
    scene.press(&["0", "n"]);
    let started =
        SupervisorCommand::StartDrill { id: id.into(), application: None, own_cluster: false };
    assert_eq!(scene.commands(), [started]);
    assert_eq!(scene.screen(), "Learn", "the page stays");
    scene.served(40, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Action);
    scene.press(&["d"]);
    assert_eq!(scene.model.screens.drills.pane, Pane::Run);
    scene.supervisor(drill_ended(id, Verdict::Pass, "two believed", ""));
    scene.press(&["0"]);
    scene.served(40, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Explanation);
    assert!(learn(&scene).explanation.ends_with("The drill says: PASS, two believed"));
    scene.press(&["d"]);
    assert_eq!(scene.model.screens.drills.pane, Pane::Report);
    // The next step is about another drill, and has not seen it.
    scene.press(&["0", "n", "enter"]);
    scene.served(40, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Action);
}

#[test]
fn after_a_refused_drill_the_action_is_still_to_do() {
    let mut scene = page("lock");
    let cards = vec![card("lock-without-fencing", Some("it needs nodes"))];
    scene.supervisor(SupervisorUpdate::Drills(cards));
    scene.press(&["n"]);
    assert!(scene.commands().is_empty() && !learn(&scene).acted);
}

#[test]
fn links_are_healed_before_a_page_begins() {
    let mut scene = page("one-of-three");
    let frozen = LinkView {
        from: "n1".into(),
        to: "n2".into(),
        fault: LinkFault::Freeze,
        bytes_per_second: 0,
        connections: 0,
    };
    scene.view(|view| view.links = vec![frozen]);
    scene.press(&["n"]);
    assert_eq!(scene.requests(), [Request::Heal]);
}

#[test]
fn the_data_is_deleted_only_after_the_snapshot() {
    let mut scene = page("restore");
    scene.press(&["n"]);
    assert_eq!(scene.requests(), [Request::Backup]);
    scene.served(40, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Action);
    scene.event(protocol::EventKind::Backup, "saved a snapshot in /x.db", 0);
    scene.served(40, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Explanation);
    scene.press(&["n", "enter", "n"]);
    assert!(scene.commands().is_empty() && scene.toast().contains("do it yourself"));
    scene.model.shared.session.title = course::CLUSTER.to_owned();
    scene.press(&["n"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "all"), act(NodeAction::Wipe, "all")]);
    // The reader skips the restore, and the next page repairs the cluster.
    scene.nodes(&[DEAD; 3]);
    scene.report(1, Err(refused())).report(2, Err(refused())).report(3, Err(refused()));
    scene.press(&["right", "enter", "n"]);
    assert_eq!(scene.requests(), crate::commands::operation::restore());
}

#[test]
fn an_outage_before_the_page_is_not_its_gap() {
    let mut scene = Scene::course();
    scene.press(&["right"]).nodes(&[UP, UP, DEAD]).report(3, Err(refused()));
    scene.press(&["left", "enter"]).served(100, [false; 3]);
    scene.nodes(&[UP; 3]).up(3, 1, 3).served(20, [true; 3]);
    scene.nodes(&[UP, UP, DEAD]).report(3, Err(refused())).served(60, [true; 3]);
    assert!(learn(&scene).explanation.contains("puts was 100 ms"), "{}", learn(&scene).explanation);
}

#[test]
fn a_refused_action_can_be_repeated() {
    let mut scene = Scene::course();
    scene.press(&["enter", "n"]);
    scene.supervisor(SupervisorUpdate::CommandFailed("no".into()));
    scene.press(&["n"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "follower")]);
}

#[test]
fn the_dead_member_is_the_one_that_is_replaced() {
    let mut scene = Scene::course();
    scene.press(&["right", "right", "right", "n"]);
    scene.nodes(&[UP, DEAD, UP]).report(2, Err(refused())).served(30, [true; 3]);
    assert_eq!(learn(&scene).stage, Stage::Explanation);
    scene.press(&["n", "down", "enter", "n"]);
    assert_eq!(scene.requests(), [Request::Replace { selector: "n2".into() }]);
}

#[test]
fn without_a_course_the_screen_is_absent() {
    let mut scene = Scene::local(3);
    scene.press(&["0"]);
    assert_eq!(scene.screen(), "Cluster");
    assert!(scene.model.present().all(|(_, screen)| screen.title() != "Learn"));
}

#[test]
fn a_course_goes_on_where_it_was_left() {
    let done = vec!["one-of-three".to_owned(), "the-leader".to_owned()];
    let learn = LearnScreen::new(course::builtin(), done);
    assert_eq!(learn.current_page().map(|page| page.id.as_str()), Some("two-of-three"));
}

#[test]
fn faults_and_leaders_become_faults_of_the_picture() {
    let mut scene = Scene::course();
    scene.nodes(&[DEAD, UP, UP]).report(1, Err(refused())).up(2, 0, 4).up(3, 2, 4).up(2, 2, 4);
    scene.served(10, [true; 3]);
    scene.nodes(&[UP; 3]).up(1, 2, 4).served(10, [true; 3]);
    let timeline = learn(&scene).timeline();
    let fault = timeline.faults.first().expect("a fault");
    assert_eq!((fault.label.as_str(), fault.from_ms, fault.to_ms), ("n1 down", 3_000, Some(4_000)));
    let leaders: Vec<(Option<&str>, u64)> =
        timeline.leaders.iter().map(|it| (it.node.as_deref(), it.term)).collect();
    assert!(leaders.ends_with(&[(Some("n1"), 3), (None, 0), (Some("n2"), 4)]), "{leaders:?}");
}
