//! Tests of the page History.

use crate::messages::effect::Effect;
use crate::messages::msg::{Change, Msg, Reply};
use crate::testing::*;
use client::keys::KeyMeta;
use client::{Failure, FailureKind};
use operations::edits::{Content, EditRequest, EditSource, KeyEdit};
use operations::history::{KeyHistory, KeyVersion, Older, Position};

fn version(revision: i64, number: i64, size: usize) -> KeyVersion {
    let meta = KeyMeta { version: number, ..key("/version", revision) };
    KeyVersion { meta, deleted: number == 0, size }
}

fn read(scene: &mut Scene, value: &str) {
    let found = Some((key("/version", 1), value.as_bytes().to_vec()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
}

/// The history of `/version`, which was changed, deleted, and written again.
pub fn shown(read_only: bool) -> Scene {
    let mut scene = Scene::remote(3, read_only);
    scene.keys().press(&["G", "H"]);
    let versions =
        vec![version(1_100, 2, 60), version(1_050, 1, 40), version(900, 0, 0), version(70, 3, 5)];
    let older = Older::Nothing { first: 60 };
    scene.answer(history, Ok(Reply::KeyHistory(KeyHistory { versions, older })));
    read(&mut scene, r#"{"image":"nginx:1.27","replicas":30,"env":["A=1","B=2"]}"#);
    read(&mut scene, r#"{"image":"nginx:1.27","replicas":3,"env":["A=1","B=2"]}"#);
    scene
}

fn lines(scene: &Scene) -> Vec<&str> {
    let lines = &scene.model.screens.history.comparison.lines;
    lines.iter().map(|(_, line)| line.as_str()).collect()
}

fn edits(scene: &Scene) -> Vec<KeyEdit> {
    let edit = |effect: &Effect| match effect {
        Effect::Edit(_, EditRequest { source: EditSource::Keys(edits), .. }) => Some(edits.clone()),
        _ => None,
    };
    scene.effects.iter().filter_map(edit).flatten().collect()
}

#[test]
fn one_changed_field_of_a_json_value_is_one_changed_line() {
    let scene = shown(false);
    assert_eq!(scene.screen(), "History");
    let changed: Vec<&str> =
        lines(&scene).into_iter().filter(|line| !line.starts_with("  ")).collect();
    assert_eq!(changed, ["-   \"replicas\": 3,", "+   \"replicas\": 30,"]);
}

#[test]
fn an_earlier_version_is_put_back_if_the_latest_one_is_still_the_latest() {
    let mut scene = shown(false);
    scene.press(&["u"]);
    assert!(edits(&scene).is_empty(), "it is the latest one");
    scene.press(&["down", "u"]);
    let value = br#"{"image":"nginx:1.27","replicas":3,"env":["A=1","B=2"]}"#.to_vec();
    let new = Some(Content { value, lease: 0 });
    assert_eq!(edits(&scene), [KeyEdit { key: b"/version".to_vec(), expect: 1_100, new }]);
}

#[test]
fn what_was_deleted_is_put_back_from_the_row_of_the_deletion() {
    let mut scene = shown(false);
    scene.press(&["down", "down"]);
    read(&mut scene, "older");
    assert_eq!(lines(&scene), ["  older"]);
    scene.press(&["enter"]);
    assert!(scene.asks());
    scene.press(&["right", "enter"]);
    assert_eq!(edits(&scene)[0].new, Some(Content { value: b"older".to_vec(), lease: 0 }));
}

#[test]
fn a_version_of_a_deleted_key_gets_a_preview_if_its_lease_has_expired() {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["G", "H"]);
    let mut old = version(70, 3, 5);
    old.meta.lease = 0x77;
    let versions = vec![version(900, 0, 0), old];
    let older = Older::Nothing { first: 1 };
    scene.answer(history, Ok(Reply::KeyHistory(KeyHistory { versions, older })));
    read(&mut scene, "old");
    scene.press(&["u"]);
    let lease = |effect: &Effect| match effect {
        Effect::Lease { id, lease: 0x77 } => Some(*id),
        _ => None,
    };
    scene.answer(lease, Ok(Reply::Lease { ttl_s: -1, granted_s: 0 }));
    assert_eq!(scene.screen(), "Edit");
}

#[test]
fn two_marked_versions_are_compared_whatever_is_under_the_cursor() {
    let mut scene = shown(false);
    scene.press(&["space", "G"]);
    read(&mut scene, "first");
    scene.press(&["space"]);
    assert!(lines(&scene).contains(&"- first"), "{:?}", lines(&scene));
    scene.press(&["esc"]);
    assert_eq!(scene.screen(), "History", "esc removes the marks first");
    scene.press(&["esc"]);
    assert_eq!(scene.screen(), "Keys");
}

#[test]
fn older_versions_are_read_when_the_end_is_near_and_all_again_when_the_key_changes() {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["G", "H"]);
    let generation = scene.model.screens.keys.tree.generation;
    let position = Position { at: 1_099, readable: 1_099, compacted: 0 };
    let page = KeyHistory { versions: vec![version(1_100, 2, 60)], older: Older::Unread(position) };
    scene.answer(history, Ok(Reply::KeyHistory(page)));
    let more = |effect: &Effect| match effect {
        Effect::History { id, from, .. } if *from == Some(position) => Some(*id),
        _ => None,
    };
    let older = Older::Nothing { first: 1 };
    let page = KeyHistory { versions: vec![version(1_050, 1, 60)], older };
    scene.answer(more, Ok(Reply::KeyHistory(page)));
    assert_eq!(scene.model.screens.history.versions.len(), 2);
    let changes = vec![Change { meta: key("/version", 1_201), deleted: false }];
    scene.send(Msg::Changes { generation, revision: 1_201, changes });
    assert!(scene.effects.iter().any(|effect| history(effect).is_some()));
}

#[test]
fn the_versions_are_read_again_when_one_turns_out_to_be_compacted() {
    let mut scene = shown(false);
    scene.press(&["G"]);
    assert!(scene.effects.iter().all(|effect| history(effect).is_none()));
    scene.answer(get, Err(Failure::new(FailureKind::Compacted, "revision compacted")));
    let (versions, older) = (vec![version(1_100, 2, 60)], Older::Nothing { first: 1_100 });
    scene.answer(history, Ok(Reply::KeyHistory(KeyHistory { versions, older })));
    let page = &scene.model.screens.history;
    assert_eq!((page.versions.len(), &page.comparison.failure), (1, &None));
}

#[test]
fn a_read_only_session_puts_nothing_back() {
    let mut scene = shown(true);
    scene.press(&["down", "u"]);
    assert!(edits(&scene).is_empty() && scene.offers_write_access());
}

#[test]
fn a_version_from_before_the_compaction_is_read_at_the_compacted_revision() {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["G", "H"]);
    let versions = vec![version(900, 2, 3), version(70, 1, 3)];
    let older = Older::Nothing { first: 500 };
    scene.answer(history, Ok(Reply::KeyHistory(KeyHistory { versions, older })));
    read(&mut scene, "new");
    assert!(scene.effects.iter().any(|it| matches!(it, Effect::Get { revision: 500, .. })));
    read(&mut scene, "old");
    assert_eq!(lines(&scene), ["- old", "+ new"]);
}
