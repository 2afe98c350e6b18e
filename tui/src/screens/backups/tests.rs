//! Tests of the screen Backups.

use operations::inventory::Check;

use super::*;
use crate::messages::effect::Outcome;
use crate::testing::Scene;

fn store(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Store(id, _) => Some(*id),
        _ => None,
    }
}

pub fn stored() -> Scene {
    let points =
        crate::screens::time::tests::axis().model.shared.session.store().unwrap().points.clone();
    let mut scene = Scene::context(true);
    scene
        .press(&["8", "e"])
        .write("store")
        .press(&["enter"])
        .answer(store, Ok(Reply::StoreKept("/store".into())));
    let finding = Check::Backup.fine("/store: its latest state, revision 99, is 2s old");
    scene.answer(store, Ok(Reply::Store(Box::new(StoreState { finding, points: Ok(points) }))));
    scene
}

#[test]
fn the_moment_before_a_deletion_is_put_back_or_restored() {
    let mut scene = stored();
    assert!(scene.press(&["d", "u"]).offers_write_access());
    let next = AfterRestore::PutBack("shop".into());
    assert_eq!(
        scene.press(&["y"]).effects,
        [Effect::Quit(Outcome::ShowTime { at: "52@1".into(), next })]
    );
    let [Effect::Prepare(_, request, _)] = &scene.press(&["R"]).effects[..] else { panic!() };
    assert_eq!(request.words(), ["restore", "/store", "--at", "52@1"]);
}

#[test]
fn a_backup_holds_the_session_and_its_failure_is_shown() {
    assert!(stored().press(&["B", "q"]).asks());
    assert!(
        stored()
            .press(&["B"])
            .answer(store, Err(Failure::local("the disk is full")))
            .text()
            .contains("✗ the disk is full")
    );
}

#[test]
fn only_the_tabs_that_work_are_shown() {
    let text = stored().text();
    assert!(
        ["Links", "Drills", "Learn", "Clients", "Logs"].iter().all(|tab| !text.contains(tab)),
        "{text}"
    );
}
