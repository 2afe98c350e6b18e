//! Tests of the assessment on the screens.

use client::members::Alarm;
use operations::assessment::{Assessment, Cause, Severity};
use operations::inventory::{Check, Depth, Inventory};
use operations::maintenance::Contact;
use operations::request::PlanRequest;

use crate::cluster::assessed::Assessed;
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::testing::{Scene, id, refused};

fn examination(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Gather(id, _) => Some(*id),
        _ => None,
    }
}

/// Whether the screen asks for an examination while n3 is down.
fn examines(scene: &mut Scene) -> bool {
    (0..20).any(|_| {
        scene.up(1, 1, 3).up(2, 1, 3).report(3, Err(refused())).round();
        scene.effects.iter().any(|effect| examination(effect).is_some())
    })
}

#[test]
fn one_key_opens_the_plan_of_the_first_fault_and_changes_nothing() {
    for mut scene in [Scene::local(3), Scene::remote(3, false)] {
        assert!(scene.press(&["1", "n"]).toast().contains("no fault is known"));
        assert!(examines(&mut scene));
        let mut evidence = scene.model.shared.cluster.witnesses();
        evidence.witnesses[..2].iter_mut().for_each(|member| member.contact = Contact::Serves);
        evidence.alarms = Some(vec![Alarm { member: id(1), kind: "NOSPACE".into() }]);
        let found = Box::new(Inventory { evidence, depth: Depth::Quick, ..Inventory::default() });
        let text = scene.answer(examination, Ok(Reply::Inventory(found))).text();
        assert!(text.contains("next: free-space"), "{text}");
        assert_eq!(scene.press(&["n"]).screen(), "Plan");
        let writes =
            |effect: &Effect| matches!(effect, Effect::Maintain(_, request) if request.writes());
        assert!(!scene.effects.iter().any(writes));
    }
}

#[test]
fn the_faults_of_a_running_drill_get_no_advice() {
    let mut scene = Scene::local(3);
    scene.press(&["1"]).model.shared.drills.start("kill-follower");
    assert!(!examines(&mut scene));
}

/// A cluster with this fault of n1.
pub fn advised(why: &str, step: &str) -> Scene {
    let mut scene = Scene::context(false);
    scene.up(2, 2, 4).up(3, 2, 4).report(1, Err(refused())).round();
    let fault = Cause::HostDown.by_hand(
        &["n1".into()],
        why.into(),
        step,
        Some(PlanRequest::replace_elsewhere("n1".into())),
    );
    let mut assessment =
        Assessment { health: scene.model.shared.cluster.health(), ..Assessment::default() };
    assessment.add(Check::Members.with_fault(Severity::Warning, fault));
    scene.model.shared.assessed = Some(Assessed { assessment, at: scene.now, is_outdated: false });
    scene
}

#[test]
fn advice_is_whole_and_alone_and_stays_until_the_next_assessment() {
    let [why, step] = ["a long cause ", "a long step "].map(|text| text.repeat(30) + "ends");
    let mut scene = advised(&why, &step);
    let words = scene.words();
    assert!(
        words.contains(&why) && words.contains(&step) && !words.contains("R replace"),
        "{words}"
    );
    assert!(scene.press(&["i"]).words().contains(&why));
    assert!(scene.press(&["esc", "enter", "enter", "enter"]).text().contains("new hosts:"));
    let words = scene.press(&["esc"]).up(1, 2, 4).round().words();
    assert!(words.contains(&why) && words.contains("checking again"), "{words}");
}
