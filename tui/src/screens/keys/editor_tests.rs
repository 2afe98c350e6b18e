//! Tests of the editor and of deleting keys.

use crate::messages::effect::Effect;
use crate::messages::msg::{Child, Msg, Reply, RequestId};
use crate::testing::*;
use client::keys::KeyMeta;
use operations::edits::{Content, KeyEdit, KeyNow};

fn is_editing(scene: &Scene) -> bool {
    scene.model.screens.keys.editor.is_some()
}

fn conflict(found: Option<(KeyMeta, Vec<u8>)>) -> Reply {
    Reply::Conflict(vec![KeyNow { key: b"/version".to_vec(), found }])
}

/// The editor on a key with this value.
fn editing(value: &str) -> Scene {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["end"]);
    let found = Some((key("/version", 1_100), value.as_bytes().to_vec()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    scene.press(&["e"]);
    scene
}

#[test]
fn an_edit_is_a_compare_and_swap_on_the_revision_that_was_seen() {
    let mut scene = editing("v1");
    scene.write("!").press(&["ctrl-s"]);
    let new = Some(Content { value: b"v1!".to_vec(), lease: 0 });
    assert_eq!(scene.edits(), [KeyEdit { key: b"/version".to_vec(), expect: 1_100, new }]);
}

#[test]
fn a_masked_secret_is_not_opened_in_the_editor() {
    let mut scene = Scene::remote(3, false);
    let secret = key("secrets/token", 1_100);
    let listing = |child| Ok(Reply::Listing { children: vec![child], next: None, revision: 1_200 });
    scene.press(&["2"]).answer(list, listing(Child::Directory(b"secrets/".to_vec())));
    scene.answer(list, listing(Child::Key(secret.clone()))).press(&["end"]);
    let found = Some((secret, b"hunter2".to_vec()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    assert!(!is_editing(scene.press(&["e"])) && !is_editing(scene.press(&["E"])));
    assert!(scene.toast().contains("press V"), "{}", scene.toast());
    assert!(scene.press(&["V", "e"]).text().contains("hunter2") && is_editing(&scene));
}

#[test]
fn a_conflict_keeps_the_text_and_shows_what_is_there() {
    let mut scene = editing("v1");
    scene.write("!").press(&["ctrl-s"]);
    let theirs = Some((KeyMeta { lease: 5, ..key("/version", 1_205) }, b"other".to_vec()));
    scene.answer(write, Ok(conflict(theirs)));
    let editor = scene.model.screens.keys.editor.as_ref().expect("still editing");
    assert_eq!(editor.value.text(), "v1!");
    assert_eq!(editor.theirs, Some(vec!["other".to_owned()]));
    scene.press(&["ctrl-s"]);
    let new = Some(Content { value: b"v1!".to_vec(), lease: 5 });
    let replaces = KeyEdit { key: b"/version".to_vec(), expect: 1_205, new };
    assert_eq!(scene.edits(), [replaces], "it replaces the other version, and keeps its lease");
}

#[test]
fn a_write_without_an_answer_is_called_unknown() {
    let mut scene = editing("v1");
    scene.press(&["!", "ctrl-s"]).answer(write, Err(timeout()));
    let editor = scene.model.screens.keys.editor.as_ref().expect("still editing");
    assert!(editor.problem.as_ref().is_some_and(|text| text.contains("may or may not")));
}

#[test]
fn typed_text_is_not_lost_to_one_escape() {
    let mut scene = editing("v1");
    scene.write("!").press(&["esc"]);
    assert!(is_editing(&scene));
    scene.press(&["esc"]);
    assert!(!is_editing(&scene));
}

#[test]
fn a_delete_that_came_too_late_deletes_nothing() {
    let mut scene = editing("v1");
    scene.press(&["esc", "d", "right", "enter"]);
    assert_eq!(scene.edits(), [KeyEdit { key: b"/version".to_vec(), expect: 1_100, new: None }]);
    scene.answer(write, Ok(conflict(Some((key("/version", 1_300), b"x".to_vec())))));
    assert!(scene.toast().starts_with("not done: delete /version"), "{}", scene.toast());
}

#[test]
fn keys_that_are_not_text_can_be_typed_and_mistakes_are_named() {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["n", "ctrl-u"]).write("/bin/\\xff\\x00").press(&["enter"]).write("v");
    scene.press(&["ctrl-s"]);
    let new = Some(Content { value: b"v".to_vec(), lease: 0 });
    assert_eq!(scene.edits(), [KeyEdit { key: b"/bin/\xff\0".to_vec(), expect: 0, new }]);
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["n", "ctrl-u"]).write("/bad\\q").press(&["ctrl-s"]);
    let editor = scene.model.screens.keys.editor.as_ref().expect("still editing");
    assert!(editor.problem.as_ref().is_some_and(|text| text.starts_with("key:")));
}

fn written(scene: &Scene) -> Option<Vec<u8>> {
    scene.edits().into_iter().find_map(|edit| edit.new.map(|new| new.value))
}

#[test]
fn saving_a_value_as_it_was_writes_nothing() {
    let mut scene = editing("a\u{200b}\\b\n");
    scene.press(&["ctrl-s"]);
    assert!(written(&scene).is_none() && !is_editing(&scene));
    let mut scene = editing("a");
    scene.press(&["b", "ctrl-s"]);
    assert_eq!(written(&scene), Some(b"ab".to_vec()));
}

#[test]
fn a_pasted_value_is_stored_as_it_was_copied() {
    let pasted = "{\"path\":\"C:\\\\new\",\r\n\t\"text\":\"a\\nb\"}";
    let mut scene = editing("");
    scene.send(Msg::Paste(pasted.into())).press(&["ctrl-s"]);
    assert_eq!(written(&scene), Some(pasted.replace("\r\n", "\n").into_bytes()));
}

/// The request for a text from the user's own editor: its id, the name of the file, the text.
fn outside(scene: &Scene) -> (RequestId, String, String) {
    match scene.effects.as_slice() {
        [Effect::EditText { id, name, text }] => (*id, name.clone(), text.clone()),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_text_from_the_users_own_editor_is_saved_as_it_was_stored() {
    let mut scene = editing(r#"{"a":1}"#);
    scene.press(&["esc", "E"]);
    let (id, name, text) = outside(&scene);
    assert_eq!((name.as_str(), text.as_str()), ("version.json", "{\n  \"a\": 1\n}"));
    let saved = "{\n  \"a\": 2\n}\n".to_owned();
    scene.send(Msg::TextEdited { id, outcome: Ok(saved) });
    assert_eq!(written(&scene), Some(br#"{"a":2}"#.to_vec()));
    scene.answer(write, Ok(Reply::Written { revision: 1_300 }));
    assert!(!is_editing(&scene));
}

#[test]
fn nothing_is_written_if_the_editor_fails_or_changes_nothing() {
    for outcome in [Err("vi ended with exit status: 1".to_owned()), Ok("v1\n".to_owned())] {
        let mut scene = editing("v1");
        scene.press(&["esc", "E"]);
        let (id, ..) = outside(&scene);
        scene.send(Msg::TextEdited { id, outcome });
        assert_eq!(written(&scene), None);
        assert!(!is_editing(&scene) && scene.toast().contains("nothing was written"));
    }
}

#[test]
fn a_mistake_in_json_is_named_before_it_is_saved() {
    let mut scene = editing("{\n\"a\": 1\n}");
    scene.press(&["end", "x", "ctrl-s"]);
    assert_eq!(written(&scene), None);
    let editor = scene.model.screens.keys.editor.as_ref().expect("still editing");
    assert!(editor.problem.as_ref().is_some_and(|text| text.contains("not valid JSON")));
    scene.press(&["ctrl-s"]);
    assert_eq!(written(&scene), Some(b"{x\n\"a\": 1\n}".to_vec()));
}

#[test]
fn bytes_are_edited_only_after_a_question() {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["end"]);
    let found = Some((key("/version", 1_100), b"\xff\\\0".to_vec()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    scene.press(&["e"]);
    assert!(scene.asks() && !is_editing(&scene));
    scene.press(&["right", "enter"]);
    let editor = scene.model.screens.keys.editor.as_ref().expect("an editor");
    assert_eq!(editor.value.text(), "\\xff\\\\\\x00");
    scene.write("!").press(&["ctrl-s"]);
    assert_eq!(written(&scene), Some(b"\xff\\\0!".to_vec()));
}
