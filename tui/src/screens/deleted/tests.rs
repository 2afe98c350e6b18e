//! Tests of the page Deleted.

use crate::messages::effect::Effect;
use crate::messages::msg::{Change, Msg, Reply, RequestId};
use crate::testing::*;
use operations::edits::{EditRequest, EditSource, PastVersion};
use operations::history::{Deletion, Deletions, OlderDeletions};

fn deletions(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Deletions { id, .. } => Some(*id),
        _ => None,
    }
}

fn answer(scene: &mut Scene, found: &[(&str, i64)], next: Option<OlderDeletions>) {
    let deletion =
        |(key, revision): &(&str, i64)| Deletion { key: (*key).into(), revision: *revision };
    let found = found.iter().map(deletion).collect();
    let answer = Deletions { found, is_cut: false, next, first: 60 };
    scene.answer(deletions, Ok(Reply::Deletions(answer)));
}

fn older() -> Option<OlderDeletions> {
    Some(OlderDeletions { key: b"/".to_vec(), at: 60, later: 800, now: 1_200, first: 60 })
}

const FOUND: [(&str, i64); 4] =
    [("/app/a", 1_190), ("/app/b/c", 1_191), ("/app/b/d", 1_191), ("/old", 1_000)];

/// Deleted keys under `/`.
pub fn deleted() -> Scene {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["H"]);
    answer(&mut scene, &FOUND, older());
    scene
}

fn put_back(scene: &Scene) -> Vec<(String, i64)> {
    let versions = |effect: &Effect| match effect {
        Effect::Edit(_, EditRequest { source: EditSource::Versions { versions, .. }, .. }) => {
            Some(versions.clone())
        }
        _ => None,
    };
    let name = |it: PastVersion| (String::from_utf8_lossy(&it.key).into_owned(), it.revision);
    scene.effects.iter().filter_map(versions).flatten().map(name).collect()
}

fn names(scene: &Scene) -> Vec<String> {
    let rows = scene.model.screens.deleted.rows.iter();
    rows.map(|row| String::from_utf8_lossy(&row.name).into_owned()).collect()
}

#[test]
fn only_the_latest_deletion_of_a_directory_is_taken_back() {
    let mut scene = deleted();
    assert!(scene.press(&["u"]).text().contains("Earlier deletions stay (1 key)"));
    scene.press(&["right", "enter"]);
    assert_eq!(put_back(&scene), ["/app/b/c", "/app/b/d"].map(|key| (key.to_owned(), 1_190)));
    scene.answer(write, Ok(Reply::Written { revision: 1_201 }));
    assert_eq!(names(&scene), ["/app/", "/old"]);
}

#[test]
fn a_marked_directory_is_put_back_with_all_its_deletions() {
    let mut scene = deleted();
    assert_eq!(names(&scene), ["/app/", "/old"]);
    scene.press(&["space", "u", "right", "enter"]);
    let expected = [("/app/a", 1_189), ("/app/b/c", 1_190), ("/app/b/d", 1_190)];
    assert_eq!(put_back(&scene), expected.map(|(key, revision)| (key.to_owned(), revision)));
    scene.answer(write, Ok(Reply::Written { revision: 1_201 }));
    assert_eq!(names(&scene), ["/old"]);
}

#[test]
fn single_keys_are_marked_and_esc_goes_back_step_by_step() {
    let mut scene = deleted();
    scene.press(&["enter"]);
    assert_eq!(names(&scene), ["/app/b/", "/app/a"], "the latest deletion first");
    scene.press(&["enter", "space", "space", "u", "right", "enter"]);
    assert_eq!(put_back(&scene).len(), 2);
    scene.press(&["esc", "esc"]);
    assert_eq!(names(&scene), ["/app/b/", "/app/a"]);
    scene.press(&["esc"]);
    assert_eq!(names(&scene), ["/app/", "/old"]);
    scene.press(&["esc"]);
    assert_eq!(scene.screen(), "Keys");
}

#[test]
fn keys_that_are_written_again_leave_the_list() {
    let mut scene = deleted();
    let generation = scene.model.screens.keys.tree.generation;
    let change = |name, revision, deleted| Change { meta: key(name, revision), deleted };
    let changes = vec![change("/old", 1_201, false), change("/new", 1_202, true)];
    scene.send(Msg::Changes { generation, revision: 1_202, changes });
    assert_eq!(names(&scene), ["/new", "/app/"]);
}

#[test]
fn older_keys_are_compared_only_when_the_latest_changes_have_none_or_on_request() {
    let mut scene = deleted();
    assert!(scene.effects.iter().all(|effect| deletions(effect).is_none()));
    scene.press(&["G", "enter"]);
    answer(&mut scene, &[("/older", 70)], None);
    assert_eq!(names(&scene), ["/app/", "/old", "/older"]);
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["H"]);
    answer(&mut scene, &[], older());
    answer(&mut scene, &[("/older", 70)], None);
    assert_eq!(names(&scene), ["/older"]);
}
