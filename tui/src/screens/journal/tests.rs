//! Tests of the page Journal.

use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::testing::*;
use operations::edits::{EditOutcome, EditSource};
use operations::journal::JournalEntry;

/// The journal after a deletion, which was undone, and an interrupted import.
pub fn journal() -> Scene {
    let mut scene = Scene::remote(3, false);
    scene.press(&[":"]).write("journal").press(&["enter"]);
    let entry = |minutes: u64, text: &str, command: &str, keys| JournalEntry {
        id: format!("{}", 99 - minutes),
        unix_ms: scene.now.unix_ms - minutes * 60_000,
        cluster: "prod".into(),
        text: text.into(),
        command: command.into(),
        keys,
        outcome: Some(EditOutcome { done: keys, total: keys, ..EditOutcome::default() }),
        saved: true,
        ..JournalEntry::default()
    };
    let delete = "etcdctl del --prefix -- /team-7/";
    let entries = vec![
        JournalEntry { undone: true, ..entry(9, "delete all keys under /team-7/", delete, 1_432) },
        entry(8, "undo: delete all keys under /team-7/", "etcdctl put …", 1_432),
        JournalEntry { outcome: None, ..entry(7, "import /tmp/app.yaml", "etcdctl put …", 312) },
        entry(5, "put /app/config", "etcdctl put -- /app/config 'it'\\''s'", 1),
    ];
    scene.answer(read, Ok(Reply::Journal(entries)));
    scene
}

fn read(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::ReadJournal(id) => Some(*id),
        _ => None,
    }
}

#[test]
fn a_command_with_a_secret_is_masked() {
    let mut scene = Scene::remote(3, false);
    scene.press(&[":"]).write("journal").press(&["enter"]);
    let command = "etcdctl put -- secrets/token hunter2".into();
    let entry = JournalEntry { id: "1".into(), command, ..JournalEntry::default() };
    assert!(!scene.answer(read, Ok(Reply::Journal(vec![entry]))).text().contains("hunter2"));
    assert!(scene.press(&["V"]).text().contains("hunter2"));
}

#[test]
fn the_selected_entry_is_undone_if_it_can_be() {
    let mut scene = journal();
    scene.press(&["down", "U"]);
    let planned = scene.effects.iter().find_map(|effect| match effect {
        Effect::PlanEdit { edit, .. } => Some(edit.source.clone()),
        _ => None,
    });
    assert_eq!(planned, Some(EditSource::Undo(Some("92".into()))));
    let mut scene = journal();
    scene.press(&["end", "U"]);
    assert_eq!((scene.effects.len(), scene.toast()), (0, "this is undone already"));
}
