//! Tests of the tree at an earlier revision.

use crate::messages::effect::Effect;
use crate::messages::msg::{Child, Reply, RequestId};
use crate::testing::*;
use client::{Failure, FailureKind};
use operations::edits::{EditRequest, EditSource, PastVersion};
use operations::history::{RecentChanges, RevisionChange};

fn changes(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::RecentChanges { id, .. } => Some(*id),
        _ => None,
    }
}

/// The revision of the listing that was requested.
fn listed(scene: &Scene) -> Option<i64> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::List(_, query) => Some(query.revision),
        _ => None,
    })
}

fn answer_listing(scene: &mut Scene, revision: i64) {
    let children = vec![Child::Key(key("/old", 900)), Child::Key(key("/version", 1_100))];
    scene.answer(list, Ok(Reply::Listing { children, next: None, revision }));
}

/// The keys under `/` before `/old` was deleted at revision 1150.
pub fn past() -> Scene {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["b"]).write("").press(&["backspace", "/", "enter"]);
    answer_listing(&mut scene, 1_200);
    scene.press(&["["]);
    let change = |revision, name: &str, deleted| RevisionChange {
        revision,
        key: name.into(),
        deleted,
        keys: 1,
    };
    let latest = vec![change(1_100, "/version", false), change(1_150, "/old", true)];
    scene.answer(changes, Ok(Reply::RecentChanges(RecentChanges { from: 800, changes: latest })));
    assert_eq!(listed(&scene), Some(1_100));
    answer_listing(&mut scene, 1_100);
    scene
}

#[test]
fn stepping_back_shows_the_key_that_was_deleted() {
    let mut scene = past();
    let keys = &scene.model.screens.keys;
    assert_eq!(keys.tree.current_key().map(|meta| meta.key.as_slice()), Some(&b"/old"[..]));
    assert_eq!(keys.pane.revision, 1_100, "its value is of that revision as well");
    scene.press(&["["]);
    assert_eq!(listed(&scene), Some(800));
    scene.press(&["]"]);
    assert_eq!(listed(&scene), Some(1_100));
    scene.press(&["]"]);
    assert_eq!(listed(&scene), Some(1_150));
    scene.press(&["]"]);
    assert_eq!(listed(&scene), Some(0), "then the present");
}

#[test]
fn the_past_is_not_changed_but_put_back() {
    let mut scene = past();
    for key in ["n", "e", "d"] {
        scene.press(&[key]);
        assert!(!scene.asks() && scene.model.screens.keys.editor.is_none());
        assert!(scene.toast().contains("esc"), "{}", scene.toast());
    }
    scene.press(&["u", "right", "enter"]);
    let versions = vec![PastVersion { key: b"/old".to_vec(), revision: 1_100 }];
    let expected = EditSource::Versions { versions, replace: true };
    let edit = scene.effects.iter().find_map(|effect| match effect {
        Effect::Edit(_, EditRequest { source, .. }) => Some(source.clone()),
        _ => None,
    });
    assert_eq!(edit, Some(expected));
    scene.press(&["esc"]);
    assert_eq!(listed(&scene), Some(0));
}

#[test]
fn a_revision_that_is_compacted_meanwhile_leads_back_to_the_present() {
    let mut scene = past();
    scene
        .press(&["@"])
        .press(&["backspace", "backspace", "backspace"])
        .write("50")
        .press(&["enter"]);
    assert_eq!(listed(&scene), Some(50));
    scene.answer(list, Err(Failure::new(FailureKind::Compacted, "revision compacted")));
    assert_eq!(listed(&scene), Some(0));
    assert!(scene.toast().contains("compacted"), "{}", scene.toast());
}
