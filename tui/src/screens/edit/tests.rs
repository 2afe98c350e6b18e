//! Tests of the page of an edit.

use crate::messages::effect::{Effect, Outcome};
use crate::messages::msg::{Msg, RequestId};
use crate::testing::*;
use client::key_range::{KeyRange, prefix_end};
use operations::edits::{EditOutcome, EditPreview, EditSource, EditUpdate, KeySample};

/// The edit that was last planned, and where its changes come from.
fn planned(scene: &Scene) -> Option<(RequestId, EditSource)> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::PlanEdit { id, edit, .. } => Some((*id, edit.source.clone())),
        _ => None,
    })
}

/// `d` on the directory /app/ with this many keys.
pub fn deleting(keys: u64) -> (Scene, RequestId) {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["down", "d"]);
    let (id, source) = planned(&scene).expect("a plan");
    let range = KeyRange { start: b"/app/".to_vec(), end: prefix_end(b"/app/") };
    assert_eq!(source, EditSource::Delete(vec![range]));
    let preview = EditPreview {
        title: "delete all keys under /app/".into(),
        deleted: keys,
        bytes: keys * 2_300,
        leased: 12,
        recent: Some(2),
        first: (0..keys.min(100)).map(|key| format!("/app/{key:05}")).collect(),
        ..EditPreview::default()
    };
    scene.send(Msg::Edit(id, EditUpdate::Planned(preview)));
    scene.now = scene.now.plus_ms(300);
    (scene, id)
}

#[test]
fn many_keys_are_deleted_only_after_their_prefix_was_typed() {
    let (mut scene, id) = deleting(1_432);
    scene.press(&["y", "enter"]);
    assert_eq!((scene.effects.len(), scene.screen()), (0, "Edit"));
    scene.press(&["backspace"]).write("/app/").press(&["enter"]);
    assert_eq!(scene.effects, [Effect::MakeEdit(id)]);
    let outcome = EditOutcome { done: 1_432, total: 1_432, ..EditOutcome::default() };
    scene.send(Msg::Edit(id, EditUpdate::Ended(outcome)));
    assert_eq!(scene.screen(), "Keys");
    let text = "done: delete all keys under /app/ (1,432 keys); press U to undo it";
    assert_eq!(scene.toast(), text);
}

#[test]
fn few_keys_need_one_key_that_was_not_typed_ahead() {
    let (mut scene, id) = deleting(3);
    scene.now.mono_ms -= 200;
    scene.press(&["y"]);
    assert_eq!(scene.effects, []);
    scene.now = scene.now.plus_ms(300);
    scene.press(&["y"]);
    assert_eq!(scene.effects, [Effect::MakeEdit(id)]);
}

#[test]
fn leaving_the_preview_discards_it_and_leaving_the_edit_does_not_stop_it() {
    let (mut scene, id) = deleting(3);
    scene.press(&["1"]);
    assert_eq!(scene.effects, [Effect::StopEdit(id)]);
    let (mut scene, id) = deleting(3);
    scene.press(&["esc"]);
    assert_eq!((scene.effects.as_slice(), scene.screen()), (&[Effect::StopEdit(id)][..], "Keys"));
    let (mut scene, id) = deleting(3);
    scene.press(&["y", "1"]);
    assert!(!scene.effects.contains(&Effect::StopEdit(id)));
    scene.press(&["U"]);
    assert!(scene.toast().starts_with("still in progress"), "{}", scene.toast());
    let outcome = EditOutcome { done: 3, total: 3, ..EditOutcome::default() };
    scene.send(Msg::Edit(id, EditUpdate::Ended(outcome)));
    assert_eq!(scene.screen(), "Cluster");
    assert!(scene.toast().starts_with("done"), "{}", scene.toast());
}

/// An edit that the user stopped.
pub fn stopped() -> Scene {
    let (mut scene, id) = deleting(30);
    scene.press(&["y", "esc"]);
    assert_eq!(scene.effects, [Effect::StopEdit(id)]);
    let changed = KeySample { count: 1, names: vec!["/app/00001".into()] };
    let stopped = true;
    let outcome = EditOutcome { done: 20, total: 30, changed, stopped, ..EditOutcome::default() };
    scene.send(Msg::Edit(id, EditUpdate::Ended(outcome)));
    scene
}

#[test]
fn leaving_the_program_in_the_middle_of_an_edit_takes_a_yes() {
    let (mut scene, id) = deleting(3);
    scene.press(&["y"]).effects.clear();
    scene.send(Msg::Edit(id, EditUpdate::Progress { done: 1, total: 3 }));
    scene.press(&["q"]);
    assert_eq!(scene.effects, []);
    assert!(scene.text().contains("This stops after 1 of 3 keys"), "{}", scene.text());
    scene.press(&["right", "enter"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::Detached)]);
}

#[test]
fn a_preview_says_that_it_leaves_out_what_may_not_be_read() {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["down", "d"]);
    let (id, _) = planned(&scene).expect("a plan");
    let preview = EditPreview { deleted: 3, partial: true, ..EditPreview::default() };
    scene.send(Msg::Edit(id, EditUpdate::Planned(preview)));
    assert!(scene.text().contains("Keys that you may not read are left out."));
}

#[test]
fn what_was_not_done_stays_on_the_page() {
    let mut scene = stopped();
    assert_eq!(scene.screen(), "Edit");
    scene.press(&["esc"]);
    assert_eq!(scene.screen(), "Keys");
}

#[test]
fn the_last_change_can_be_undone_from_everywhere() {
    let mut scene = Scene::remote(3, false);
    scene.press(&["U"]);
    assert_eq!(planned(&scene).map(|(_, source)| source), Some(EditSource::Undo(None)));
    assert_eq!(scene.screen(), "Edit");
    let mut scene = Scene::remote(3, true);
    scene.press(&["U"]);
    assert_eq!((scene.effects.len(), scene.screen()), (0, "Cluster"));
    assert!(scene.offers_write_access());
}
