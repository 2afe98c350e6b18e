//! Tests of the plan page, with the plan that frees space.

use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::testing::{Scene, id, refused, status, timeout, url};
use client::members::{Alarm, MemberStatus};
use client::{Failure, FailureKind};
use operations::cluster::PollResult;
use operations::maintenance::{Answer, Maintenance};
use proptest::prelude::*;

const MIB: i64 = 1024 * 1024;

/// The maintenance requests among the last effects.
fn asked(scene: &Scene) -> Vec<(RequestId, Maintenance)> {
    let request = |effect: &Effect| match effect {
        Effect::Maintain(id, request) => Some((*id, request.clone())),
        _ => None,
    };
    scene.effects.iter().filter_map(request).collect()
}

fn requests(scene: &Scene) -> Vec<Maintenance> {
    asked(scene).into_iter().map(|(_, request)| request).collect()
}

/// Answers the only request.
fn answer(scene: &mut Scene, answer: Result<Answer, Failure>) {
    let asked = asked(scene);
    assert_eq!(asked.len(), 1, "{asked:?}");
    scene.send(Msg::Reply(asked[0].0, answer.map(Reply::Maintenance)));
}

/// A member has reached its quota.
fn full(scene: &mut Scene) {
    let alarm = Alarm { member: id(3), kind: "NOSPACE".into() };
    scene.send(Msg::Poll(PollResult::Alarms(vec![alarm])));
}

/// Opens the plan, and leaves time to read it.
fn opened(scene: &mut Scene) {
    scene.press(&["A"]);
    assert_eq!(scene.screen(), "Plan");
    scene.now = scene.now.plus_ms(500);
}

/// The plan with the compaction done, where `enter` defragments n2.
fn compacted() -> Scene {
    let mut scene = Scene::remote(3, false);
    full(&mut scene);
    opened(&mut scene);
    scene.press(&["enter"]).confirm();
    assert_eq!(
        requests(&scene),
        [Maintenance::Compact { revision: 1_200 }],
        "a full cluster keeps none"
    );
    answer(&mut scene, Ok(Answer::Done));
    removed(&mut scene);
    assert_eq!(requests(&scene), [], "one key runs one step");
    scene.now = scene.now.plus_ms(500);
    scene
}

/// The members have removed the history, and free nothing more.
fn removed(scene: &mut Scene) {
    for _ in 0..2 {
        scene.round();
        answer(scene, Err(Failure::new(FailureKind::Compacted, "revision compacted")));
    }
    scene.round();
}

fn defragment(node: usize) -> Maintenance {
    Maintenance::Defragment { endpoint: url(node) }
}

fn small(node: usize, leader: usize) -> MemberStatus {
    MemberStatus { db_size: MIB, ..status(node, leader, 3) }
}

#[test]
fn the_leader_hands_over_and_is_defragmented_last() {
    let mut scene = compacted();
    scene.press(&["a"]);
    for node in [2, 3] {
        assert_eq!(requests(&scene), [defragment(node)]);
        answer(&mut scene, Ok(Answer::Done));
        assert_eq!(requests(&scene), [Maintenance::Status { endpoint: url(node) }]);
        answer(&mut scene, Ok(Answer::Status(small(node, 1))));
    }
    // n3 has applied less than n2.
    assert_eq!(requests(&scene), [Maintenance::MoveLeader { endpoint: url(1), target: id(2) }]);
    answer(&mut scene, Ok(Answer::Done));
    answer(&mut scene, Ok(Answer::Status(status(1, 2, 4))));
    assert_eq!(requests(&scene), [defragment(1)]);
    answer(&mut scene, Ok(Answer::Done));
    answer(&mut scene, Ok(Answer::Status(small(1, 2))));
    assert_eq!(requests(&scene), [Maintenance::Alarms]);
    let alarm = Alarm { member: id(3), kind: "NOSPACE".into() };
    answer(&mut scene, Ok(Answer::Alarms(vec![alarm.clone()])));
    assert_eq!(requests(&scene), [Maintenance::Disarm(alarm)]);
    answer(&mut scene, Ok(Answer::Done));
    answer(&mut scene, Ok(Answer::Alarms(Vec::new())));
    for node in 1..=3 {
        assert_eq!(requests(&scene), [Maintenance::TestWrite { endpoint: url(node) }]);
        answer(&mut scene, Ok(Answer::Done));
    }
    assert!(scene.text().contains("n1, n2, n3 accept writes"));
    answer(&mut scene, Ok(Answer::Done));
    (1..=3).for_each(|_| answer(&mut scene, Ok(Answer::Hash { hash: 7, compacted: 1 })));
    assert_eq!(requests(&scene), []);
    assert!(
        scene.text().contains("all members have the same data; writes work"),
        "{}",
        scene.text()
    );
}

#[test]
fn after_a_lost_connection_the_size_shows_whether_the_member_was_defragmented() {
    for (size, done) in [(MIB, true), (26 * MIB, false)] {
        let mut scene = compacted();
        scene.press(&["enter"]);
        answer(&mut scene, Err(refused()));
        assert_eq!(requests(&scene), [], "nothing is repeated blindly");
        scene.round();
        answer(&mut scene, Err(refused()));
        scene.round();
        answer(&mut scene, Ok(Answer::Status(MemberStatus { db_size: size, ..status(2, 1, 3) })));
        let text = scene.text();
        assert_eq!(text.contains("the connection broke, and"), !done, "{text}");
    }
}

#[test]
fn a_full_member_is_defragmented_even_if_it_reports_no_free_pages() {
    let mut scene = compacted();
    let stale = MemberStatus { db_size: 26 * MIB, db_in_use: Some(26 * MIB), ..status(2, 1, 3) };
    scene.report(2, Ok(stale)).press(&["enter"]);
    assert_eq!(requests(&scene), [defragment(2)]);
}

#[test]
fn all_steps_go_on_after_a_member_was_silent_during_its_defragmentation() {
    let mut scene = compacted();
    let sent = asked(scene.press(&["a"]));
    scene.report(2, Err(timeout())).report(2, Err(timeout()));
    scene.send(Msg::Reply(sent[0].0, Ok(Reply::Maintenance(Answer::Done))));
    answer(&mut scene, Ok(Answer::Status(small(2, 1))));
    scene.up(2, 1, 3).round();
    answer(&mut scene, Ok(Answer::Status(small(2, 1))));
    assert_eq!(requests(&scene), [defragment(3)]);
}

#[test]
fn a_lost_answer_to_a_compaction_is_found_out() {
    let mut scene = Scene::remote(3, false);
    opened(&mut scene);
    scene.press(&["enter"]).confirm();
    let request = requests(&scene);
    answer(&mut scene, Err(timeout()));
    scene.round();
    assert_eq!(requests(&scene), request, "the same revision again");
    answer(&mut scene, Err(Failure::new(FailureKind::Compacted, "revision compacted")));
    removed(&mut scene);
    assert!(scene.text().contains("✓ 1  compact"), "{}", scene.text());
}

#[test]
fn a_step_that_would_stop_writes_is_confirmed_again_if_the_facts_change() {
    let mut scene = compacted();
    scene.report(3, Err(refused())).press(&["a"]);
    assert_eq!(requests(&scene), []);
    assert!(scene.text().contains("only 1 of 3 voters serve (n3 does not"), "{}", scene.text());
    scene.up(3, 1, 3).report(1, Err(refused())).confirm();
    assert_eq!(requests(&scene), []);
    assert!(scene.text().contains("(n1 does not"), "{}", scene.text());
    assert_eq!(requests(scene.confirm()), [defragment(2)]);
}

#[test]
fn a_stop_ends_after_the_step_and_asked_again_does_not_wait_for_it() {
    let mut scene = compacted();
    scene.press(&["a"]);
    let sent = asked(&scene);
    scene.press(&["esc", "right", "enter"]);
    scene.send(Msg::Reply(sent[0].0, Ok(Reply::Maintenance(Answer::Done))));
    answer(&mut scene, Ok(Answer::Status(small(2, 1))));
    assert_eq!(requests(&scene), [], "n3 is not begun");
    scene.press(&["esc"]);
    assert_eq!(scene.screen(), "Cluster");
    opened(&mut scene);
    assert!(scene.text().contains("✓ 2  defragment n2"), "it goes on where it was");
    scene.press(&["enter"]);
    let sent = asked(&scene);
    scene.press(&["x", "x"]);
    assert!(scene.text().contains("did not wait for the result"));
    scene.send(Msg::Reply(sent[0].0, Ok(Reply::Maintenance(Answer::Done))));
    assert_eq!(requests(&scene), [], "the late answer is for nobody");
}

pub fn running() -> Scene {
    let mut scene = compacted();
    scene.press(&["y"]);
    scene
}

#[test]
fn a_running_plan_goes_on_behind_other_screens_and_quitting_asks() {
    let mut scene = running();
    let sent = asked(&scene);
    assert!(scene.text().contains("★ leader"), "the members stand above the steps");
    assert_eq!(scene.press(&["esc", "enter", "2"]).screen(), "Keys");
    assert!(scene.text().lines().next().unwrap().contains(" defragment n2"));
    for key in ["q", "ctrl-c"] {
        let words = scene.press(&[key]).words();
        assert!(
            scene.effects.is_empty()
                && words.contains("is not finished")
                && words.contains("To resume"),
            "{words}"
        );
        scene.press(&["esc"]);
    }
    assert_eq!(scene.press(&["ctrl-z"]).effects, []);
    scene.press(&[":"]).write("read-only").press(&["enter"]);
    assert!(!scene.model.shared.session.read_only, "the plan would hang");
    scene.send(Msg::Reply(sent[0].0, Ok(Reply::Maintenance(Answer::Done))));
    answer(&mut scene, Ok(Answer::Status(small(2, 1))));
    assert_eq!(requests(&scene), [Maintenance::Defragment { endpoint: url(3) }]);
    assert_eq!(scene.press(&[">"]).screen(), "Plan");
}

#[test]
fn the_question_to_leave_follows_the_plan() {
    let mut scene = running();
    let sent = asked(&scene);
    scene.press(&["q"]);
    scene.send(Msg::Reply(sent[0].0, Ok(Reply::Maintenance(Answer::Done))));
    answer(&mut scene, Ok(Answer::Status(small(2, 1))));
    let Some(crate::app::Overlay::Confirm(confirm)) = &scene.model.overlay else { panic!() };
    assert!(confirm.subject.question(&scene.model.shared).lines[0].contains("defragment n3"));
}

/// It may also be raised while the plan is open.
#[test]
fn an_alarm_is_cleared_only_if_there_is_one() {
    let mut scene = Scene::remote(3, false);
    opened(&mut scene);
    assert!(!scene.text().contains("clear the NOSPACE alarm"), "{}", scene.text());
    full(&mut scene);
    scene.round();
    assert!(scene.text().contains("clear the NOSPACE alarm"), "{}", scene.text());
}

#[test]
fn history_is_removed_only_after_the_name_was_typed() {
    let mut scene = Scene::remote(3, false);
    opened(&mut scene);
    for key in ["a", "y", "enter"] {
        assert_eq!(requests(scene.press(&[key])), []);
    }
    scene.press(&["ctrl-u"]).write("default").press(&["enter"]);
    assert_eq!(requests(&scene), [Maintenance::Compact { revision: 1_080 }]);
}

#[test]
fn a_follower_that_reports_no_free_pages_is_defragmented_and_a_refusing_learner_left_out() {
    let mut scene = Scene::remote(3, false);
    let stale = MemberStatus { db_size: 26 * MIB, db_in_use: Some(26 * MIB), ..status(2, 1, 3) };
    opened(scene.report(2, Ok(stale)));
    scene.press(&["s"]).now = scene.now.plus_ms(1_000);
    assert_eq!(requests(scene.press(&["a"])), [defragment(2)]);
    answer(&mut scene, Err(Failure::new(FailureKind::Learner, "not supported for learner")));
    assert_eq!(requests(&scene), [defragment(3)]);
    assert!(scene.text().contains("– 2  defragment n2"), "{}", scene.text());
}

#[test]
fn a_cluster_that_stays_nearly_full_is_not_done() {
    let mut scene = Scene::remote(1, false);
    opened(scene.report(1, Ok(MemberStatus { quota: Some(30 * MIB), ..status(1, 1, 3) })));
    scene.press(&["down", "down"]).now = scene.now.plus_ms(1_000);
    scene.press(&["enter"]).round();
    assert!(scene.text().contains("n1 still uses 83 % of its quota"), "{}", scene.text());
}

#[test]
fn keys_typed_ahead_start_nothing() {
    let mut scene = Scene::remote(3, false);
    scene.press(&["A", "enter", "a", "enter"]);
    assert_eq!(requests(&scene), []);
}

#[test]
fn a_read_only_session_shows_the_plan_and_runs_nothing() {
    let mut scene = Scene::remote(3, true);
    opened(&mut scene);
    assert!(scene.text().contains("defragment n3"));
    for key in ["enter", "a"] {
        scene.press(&[key]);
        assert_eq!(requests(&scene), []);
        assert!(scene.offers_write_access());
        scene.press(&["esc"]);
        scene.now = scene.now.plus_ms(500);
    }
}

/// Presses `a`, unless a prompt is open already, and confirms.
fn run_all(scene: &mut Scene) {
    if !scene.asks() {
        scene.press(&["a"]);
    }
    scene.confirm();
}

/// A cluster of three that carries out what it is asked, and may lose any answer.
struct World {
    up: [bool; 3],
    small: [bool; 3],
    leader: usize,
    term: u64,
    compacted: bool,
    alarm: bool,
}

impl World {
    fn status(&self, node: usize) -> MemberStatus {
        let size = if self.small[node] { MIB } else { 26 * MIB };
        MemberStatus { db_size: size, ..status(node + 1, self.leader + 1, self.term) }
    }

    fn elect(&mut self, node: usize) {
        if self.up[node] && node != self.leader {
            (self.leader, self.term) = (node, self.term + 1);
        }
    }

    fn carry_out(&mut self, request: &Maintenance) -> Result<Answer, Failure> {
        let node = |endpoint: &String| (0..3).find(|node| *endpoint == url(node + 1)).expect("one");
        match request {
            Maintenance::Status { endpoint } if self.up[node(endpoint)] => {
                return Ok(Answer::Status(self.status(node(endpoint))));
            }
            Maintenance::Defragment { endpoint } if self.up[node(endpoint)] => {
                self.small[node(endpoint)] = self.compacted;
            }
            Maintenance::MoveLeader { endpoint, target } if node(endpoint) == self.leader => {
                self.elect((*target - id(1)) as usize);
            }
            Maintenance::TestWrite { endpoint } if self.up[node(endpoint)] && !self.alarm => {}
            Maintenance::Compact { .. } => {
                if std::mem::replace(&mut self.compacted, true) {
                    return Err(Failure::new(FailureKind::Compacted, "revision compacted"));
                }
            }
            Maintenance::Alarms => {
                let alarm = Alarm { member: id(1), kind: "NOSPACE".into() };
                return Ok(Answer::Alarms(self.alarm.then_some(alarm).into_iter().collect()));
            }
            Maintenance::Disarm(_) => self.alarm = false,
            _ => return Err(refused()),
        }
        Ok(Answer::Done)
    }

    /// A second passes, and all members are polled.
    fn poll(&self, scene: &mut Scene, waiting: &mut Vec<(RequestId, Maintenance)>) {
        for node in 0..3 {
            let outcome = if self.up[node] { Ok(self.status(node)) } else { Err(refused()) };
            scene.report(node + 1, outcome);
            waiting.extend(asked(scene));
        }
        scene.now = scene.now.plus_ms(1_000);
        scene.send(Msg::Poll(PollResult::RoundEnded));
        waiting.extend(asked(scene));
    }

    /// Carries out the requests under way; the answers of some are lost.
    fn serve(
        &mut self,
        scene: &mut Scene,
        waiting: &mut Vec<(RequestId, Maintenance)>,
        loses: bool,
    ) {
        for (request_id, request) in std::mem::take(waiting) {
            let outcome = self.carry_out(&request);
            let outcome = if loses { Err(timeout()) } else { outcome };
            scene.send(Msg::Reply(request_id, outcome.map(Reply::Maintenance)));
            waiting.extend(asked(scene));
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 24, ..ProptestConfig::default() })]

    /// Members die and return, leaders change and answers are lost; then all is well, and the same
    /// key pressed again ends the plan.
    #[test]
    fn it_gets_to_its_end_whatever_happens_in_the_middle(events in prop::collection::vec(0..12u8, 0..60)) {
        let mut world = World {
            up: [true; 3],
            small: [false; 3],
            leader: 0,
            term: 3,
            compacted: false,
            alarm: true,
        };
        let mut scene = Scene::remote(3, false);
        full(&mut scene);
        opened(&mut scene);
        let mut waiting = Vec::new();
        for event in events {
            match event {
                node @ 0..3 => {
                    let others = (0..3).filter(|it| *it != usize::from(node) && world.up[*it]);
                    if others.count() == 2 {
                        world.up[usize::from(node)] = false;
                    }
                    let next = (0..3).find(|it| world.up[*it]).expect("two are up");
                    if !world.up[world.leader] {
                        world.elect(next);
                    }
                }
                3 => world.up = [true; 3],
                4 => world.elect((world.leader + 1) % 3),
                5 => world.serve(&mut scene, &mut waiting, true),
                6..9 => world.serve(&mut scene, &mut waiting, false),
                9 => {
                    run_all(&mut scene);
                    waiting.extend(asked(&scene));
                }
                _ => world.poll(&mut scene, &mut waiting),
            }
        }
        world.up = [true; 3];
        for round in 0..120 {
            if round % 10 == 0 {
                run_all(&mut scene);
                waiting.extend(asked(&scene));
            }
            world.serve(&mut scene, &mut waiting, false);
            world.poll(&mut scene, &mut waiting);
        }
        prop_assert!(scene.text().contains("accept writes"), "{}", scene.text());
        prop_assert!(!world.alarm && world.compacted);
        prop_assert_eq!(world.small, [true; 3]);
    }
}
