//! Tests of the tree and of the value pane.

use super::tree::{Live, RowKind};
use crate::messages::effect::Effect;
use crate::messages::msg::{Change, Child, Msg, Reply, ScanProgress};
use crate::messages::totals::{Glimpse, Size, Subject, Total};
use crate::testing::*;
use client::keys::KeyMeta;
use client::{Failure, FailureKind};

fn shown(scene: &Scene) -> Vec<String> {
    let name = |kind: &RowKind| match kind {
        RowKind::Directory { prefix, .. } => text::escape(prefix),
        RowKind::Key(meta) => text::escape(&meta.key),
        RowKind::More { .. } => "more".to_owned(),
        RowKind::Failed { text, .. } => format!("failed: {text}"),
    };
    scene.model.screens.keys.tree.rows.iter().map(|row| name(&row.kind)).collect()
}

/// All rows of the value in the pane.
fn value_rows(scene: &Scene) -> Vec<String> {
    let mut document = scene.model.screens.keys.pane.document.clone();
    document.load(usize::MAX);
    let text = |row: &Vec<(_, String)>| row.iter().map(|(_, text)| text.as_str()).collect();
    document.rows().iter().map(text).collect()
}

fn change(name: &str, revision: i64, deleted: bool) -> Change {
    Change { meta: key(name, revision), deleted }
}

fn changes(scene: &mut Scene, revision: i64, list: Vec<Change>) {
    let generation = scene.model.screens.keys.tree.generation;
    scene.send(Msg::Changes { generation, revision, changes: list });
}

#[test]
fn the_tree_unfolds_what_is_alone_and_reads_what_is_opened() {
    let mut scene = Scene::remote(3, true);
    scene.keys();
    assert_eq!(shown(&scene), ["/", "/app/", "/registry/", "/version"]);
    scene.press(&["down", "enter"]);
    let Some(Effect::List(_, query)) = scene.effects.first() else { panic!("a listing") };
    assert_eq!((query.prefix.as_slice(), query.revision), (&b"/app/"[..], 1_200), "pinned");
    let children = vec![Child::Key(key("/app/a", 5)), Child::Key(key("/app/b", 6))];
    scene.answer(list, Ok(Reply::Listing { children, next: None, revision: 1_300 }));
    assert_eq!(shown(&scene), ["/", "/app/", "/app/a", "/app/b", "/registry/", "/version"]);
    scene.press(&["left"]);
    assert_eq!(shown(&scene).len(), 4);
}

#[test]
fn changes_show_where_they_belong_and_late_ones_of_an_old_view_nowhere() {
    let mut scene = Scene::remote(3, true);
    scene.keys();
    changes(&mut scene, 1_201, vec![change("/new", 1_201, false), change("/app/x", 1_201, false)]);
    assert_eq!(shown(&scene), ["/", "/app/", "/new", "/registry/", "/version"]);
    changes(&mut scene, 1_202, vec![change("/version", 1_202, true)]);
    assert_eq!(shown(&scene), ["/", "/app/", "/new", "/registry/"]);
    let generation = scene.model.screens.keys.tree.generation;
    scene.press(&["ctrl-r"]);
    let late = vec![change("/late", 1_203, false)];
    scene.send(Msg::Changes { generation, revision: 1_203, changes: late });
    assert!(!shown(&scene).contains(&"/late".to_owned()));
}

#[test]
fn a_directory_goes_when_its_last_key_does_and_only_then() {
    let mut scene = Scene::remote(3, true);
    scene.keys();
    changes(&mut scene, 1_201, vec![change("/app/x", 1_201, true)]);
    scene.answer(count, Ok(Reply::Count { count: 1 }));
    assert!(shown(&scene).contains(&"/app/".to_owned()));
    changes(&mut scene, 1_202, vec![change("/app/y", 1_202, true)]);
    scene.answer(count, Ok(Reply::Count { count: 0 }));
    assert_eq!(shown(&scene), ["/", "/registry/", "/version"]);
}

#[test]
fn a_change_during_a_read_is_applied_to_the_page_that_missed_it() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["down", "enter"]);
    let request = scene.effects.iter().find_map(list).expect("a listing");
    changes(&mut scene, 1_201, vec![change("/app/b", 1_201, false), change("/app/a", 1_201, true)]);
    let children = vec![Child::Key(key("/app/a", 5))];
    scene.send(Msg::Reply(request, Ok(Reply::Listing { children, next: None, revision: 1_200 })));
    assert_eq!(shown(&scene), ["/", "/app/", "/app/b", "/registry/", "/version"]);
}

#[test]
fn pages_are_read_ahead_of_the_cursor_but_not_behind_it() {
    let mut scene = Scene::remote(3, true);
    scene.press(&["2"]);
    let page: Vec<Child> = (0..200).map(|i| Child::Key(key(&format!("k{i:03}"), 5))).collect();
    let next = Some(b"k199\0".to_vec());
    scene.answer(list, Ok(Reply::Listing { children: page, next, revision: 1_200 }));
    assert!(scene.effects.iter().find_map(list).is_none(), "the end is far away");
    scene.press(&["end"]);
    let Some(Effect::List(_, query)) = scene.effects.iter().find(|effect| list(effect).is_some())
    else {
        panic!("the next page")
    };
    assert_eq!((query.from.as_slice(), query.revision), (&b"k199\0"[..], 1_200));
    let page = vec![Child::Key(key("k200", 5)), Child::Key(key("k201", 5))];
    scene.answer(list, Ok(Reply::Listing { children: page, next: None, revision: 1_200 }));
    let current = scene.model.screens.keys.tree.current_key().map(|meta| meta.key.clone());
    assert_eq!(current, Some(b"k200".to_vec()), "the cursor is on the first of the new rows");
}

#[test]
fn a_compacted_view_is_read_anew() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["down", "enter"]);
    scene.answer(list, Err(Failure::new(FailureKind::Compacted, "compacted")));
    let fresh = scene.effects.iter().any(|effect| {
        matches!(effect, Effect::List(_, query) if query.revision == 0 && query.prefix.is_empty())
    });
    assert!(fresh, "{:?}", scene.effects);
}

#[test]
fn a_broken_watch_goes_on_from_where_it_was() {
    let mut scene = Scene::remote(3, true);
    scene.keys();
    changes(&mut scene, 1_250, vec![change("/new", 1_250, false)]);
    let generation = scene.model.screens.keys.tree.generation;
    scene.send(Msg::WatchLost { generation, compacted: false });
    assert_eq!(scene.model.screens.keys.tree.live, Live::Lost);
    scene.round();
    let again = scene.effects.iter().find_map(|effect| match effect {
        Effect::Watch { revision, .. } => Some(*revision),
        _ => None,
    });
    assert_eq!(again, Some(1_251));
}

#[test]
fn only_the_newest_read_of_the_value_counts() {
    let mut scene = Scene::remote(3, true);
    scene.keys();
    scene.press(&["end"]);
    let reading = scene.effects.iter().find_map(get).expect("a read");
    let found = Some((key("/version", 1_100), b"v1".to_vec()));
    scene.send(Msg::Reply(reading, Ok(Reply::Value { revision: 1_200, found })));
    assert_eq!(value_rows(&scene), ["v1"]);
    // An answer to no pending request changes nothing.
    scene.send(Msg::Reply(9_999, Ok(Reply::Value { revision: 1, found: None })));
    assert!(!scene.model.screens.keys.pane.gone);
}

#[test]
fn a_search_shows_its_progress_and_drops_that_of_the_one_before() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["/"]).write("nginx").press(&["enter"]);
    let Some(Effect::Scan { generation, needle, .. }) = scene.effects.first().cloned() else {
        panic!("a scan")
    };
    assert_eq!(needle, "nginx");
    let progress = |name: &str| ScanProgress {
        scanned: 10,
        total: 20,
        matches: vec![key(name, 3)],
        ..ScanProgress::default()
    };
    scene.send(Msg::ScanProgress { generation, progress: progress("/a/nginx") });
    scene.send(Msg::ScanProgress { generation: 1, progress: progress("/old") });
    assert_eq!(shown(&scene), ["/a/nginx"]);
    scene.press(&["esc"]);
    assert!(scene.effects.contains(&Effect::CancelScan));
    assert_eq!(shown(&scene).len(), 4);
}

#[test]
fn without_a_leader_keys_are_read_from_one_member_and_again_when_there_is_one() {
    let mut scene = Scene::remote(3, true);
    scene.report(2, Err(refused())).report(3, Err(refused())).up(1, 0, 4).press(&["2"]);
    let Some(Effect::List(_, query)) = scene.effects.iter().find(|e| list(e).is_some()) else {
        panic!("a listing")
    };
    assert!(query.serializable);
    scene.answer(list, Ok(Reply::Listing { children: Vec::new(), next: None, revision: 9 }));
    assert!(scene.model.screens.keys.tree.serializable);
    scene.up(2, 1, 5).up(1, 1, 5).round();
    let again = scene.effects.iter().find(|effect| list(effect).is_some());
    assert!(matches!(again, Some(Effect::List(_, query)) if !query.serializable));
}

#[test]
fn replies_to_an_abandoned_view_are_dropped() {
    let mut scene = Scene::remote(3, true);
    scene.press(&["2"]);
    let first = scene.effects.iter().find_map(list).expect("a listing");
    scene.press(&["ctrl-r"]);
    let children = vec![Child::Key(key("/stale", 1))];
    scene.send(Msg::Reply(first, Ok(Reply::Listing { children, next: None, revision: 1 })));
    assert_eq!(shown(&scene), [] as [&str; 0]);
}

#[test]
fn search_results_follow_changes() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["/"]).write("app").press(&["enter"]);
    let generation = scene.model.screens.keys.tree.scan.as_ref().expect("a search").generation;
    let watch = scene.model.screens.keys.tree.generation;
    let found = |scene: &Scene| -> Vec<(String, i64)> {
        let matches = &scene.model.screens.keys.tree.scan.as_ref().expect("a search").matches;
        let name = |meta: &KeyMeta| String::from_utf8_lossy(&meta.key).into_owned();
        matches.iter().map(|meta| (name(meta), meta.mod_revision)).collect()
    };
    let page = |names: &[(&str, i64)], done: bool| ScanProgress {
        matches: names.iter().map(|(name, revision)| key(name, *revision)).collect(),
        done,
        ..ScanProgress::default()
    };
    let change = |name: &str, revision: i64, deleted: bool| Msg::Changes {
        generation: watch,
        revision,
        changes: vec![Change { meta: key(name, revision), deleted }],
    };
    scene.send(Msg::ScanProgress { generation, progress: page(&[("/app/a", 5)], false) });
    // Changed and deleted before their pages come, which show them as they were.
    scene.send(change("/app/b", 1_201, false)).send(change("/app/c", 1_202, true));
    let rest = page(&[("/app/b", 6), ("/app/c", 7), ("/app/e", 8)], true);
    scene.send(Msg::ScanProgress { generation, progress: rest });
    scene.send(change("/app/d", 1_203, false)).send(change("/other", 1_204, false));
    scene.send(change("/app/a", 1_205, true));
    let expected = [("/app/b", 1_201), ("/app/d", 1_203), ("/app/e", 8)];
    assert_eq!(found(&scene), expected.map(|(name, revision)| (name.to_owned(), revision)));
    assert_eq!(scene.model.screens.keys.tree.rows.len(), 3);
}

/// The rows whose totals are being read.
fn counting(scene: &Scene) -> Vec<String> {
    let name = |(Subject::Key(name) | Subject::Directory(name)): &Subject| text::escape(name);
    scene.model.screens.keys.totals.reading.values().map(name).collect()
}

/// Answers the questions for totals until there is none.
pub fn counted(scene: &mut Scene, total: impl Fn(&Subject) -> Result<Total, Failure>) {
    while let Some((id, subject)) = scene.model.screens.keys.totals.reading.first_key_value() {
        scene.send(Msg::Reply(*id, total(subject).map(Reply::Total)));
    }
}

fn total(keys: u64, size: Size) -> Result<Total, Failure> {
    Ok(Total { keys, size, first: Vec::new() })
}

/// A small directory with a secret, and a very large one.
pub fn totals(subject: &Subject) -> Result<Total, Failure> {
    let glimpse =
        |key: &str, text: Option<&str>| Glimpse { key: key.into(), text: text.map(Into::into) };
    match subject {
        Subject::Key(_) => total(1, Size::Exact(55)),
        Subject::Directory(prefix) if prefix == b"/app/" => {
            let first = vec![
                glimpse("/app/config", Some(r#"{"replicas":3,"image":"nginx:1.27"}"#)),
                glimpse("/app/logo", None),
                glimpse("/app/secrets/token", Some("hunter2")),
            ];
            Ok(Total { keys: 3, size: Size::Exact(2_300), first })
        }
        Subject::Directory(_) => total(1_000_000, Size::Unknown),
    }
}

fn cursor(scene: &Scene) -> usize {
    scene.model.screens.keys.tree.list.cursor
}

#[test]
fn a_directory_is_counted_again_only_after_a_change_and_a_large_one_seldom() {
    let mut scene = Scene::remote(3, true);
    assert_eq!(counting(scene.keys()), ["/", "/version"], "one directory at a time");
    counted(&mut scene, totals);
    assert!(counting(scene.round().round()).is_empty(), "nothing has changed");
    changes(&mut scene, 1_201, vec![change("/app/new", 1_201, false)]);
    assert_eq!(counting(&scene), ["/app/"]);
    counted(&mut scene, totals);
    changes(&mut scene, 1_202, vec![change("/app/newer", 1_202, false)]);
    assert!(counting(&scene).is_empty(), "once a round at most");
    assert_eq!(counting(scene.round()), ["/app/"]);
    counted(&mut scene, totals);
    let rounds = (1..60).find(|_| counting(scene.round()) == ["/"]);
    assert_eq!(rounds, Some(18), "a million keys");
}

#[test]
fn only_visible_rows_are_counted() {
    let mut scene = Scene::remote(3, true);
    let children = (0..200).map(|i| Child::Key(key(&format!("k{i:03}"), 5))).collect();
    scene.press(&["2"]).answer(list, Ok(Reply::Listing { children, next: None, revision: 9 }));
    counted(&mut scene, |subject| {
        assert!(*subject < Subject::Key(b"k030".to_vec()), "{subject:?}");
        totals(subject)
    });
    assert_eq!(scene.text().matches("55 B").count(), 30);
}

#[test]
fn a_count_that_failed_is_unknown_and_is_asked_for_again() {
    let mut scene = Scene::remote(3, true);
    counted(scene.keys(), |_| Err(timeout()));
    assert!(scene.text().contains("?         ? ") && scene.text().contains("no response within"));
    counted(scene.round().round().round().round().round(), |_| total(3, Size::MoreThan(2_000_000)));
    assert!(scene.text().contains("3 keys, > 1 MiB of values"), "{}", scene.text());
}

#[test]
fn a_key_with_the_name_of_its_directory_has_a_name() {
    let mut scene = Scene::remote(3, true);
    let listing = |child| Ok(Reply::Listing { children: vec![child], next: None, revision: 1_200 });
    scene.press(&["2"]).answer(list, listing(Child::Directory(b"own/".to_vec())));
    let rows = |scene: &Scene| {
        let text = scene.text();
        text.lines()
            .filter(|line| line.chars().take(20).collect::<String>().contains("own/"))
            .count()
    };
    let before = rows(&scene);
    assert_eq!(rows(scene.answer(list, listing(Child::Key(key("own/", 1_100))))), before + 1);
}

#[test]
fn the_pane_of_a_directory_masks_secrets() {
    let mut scene = Scene::remote(3, true);
    counted(scene.keys().press(&["down"]), totals);
    assert!(scene.text().contains("nginx") && !scene.text().contains("hunter2"));
    assert!(scene.press(&["V"]).text().contains("hunter2"));
}

#[test]
fn a_value_is_as_wide_as_the_pane_and_is_laid_out_again_when_that_changes() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["end"]);
    let value = "x".repeat(1_000);
    let found = Some((key("/version", 1_100), value.clone().into_bytes()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    for width in [120, 80, 60, 200] {
        scene.send(Msg::Resize(width, 30));
        let columns = scene.model.screens.keys.pane.columns;
        let rows = value_rows(&scene);
        assert_eq!(rows.concat(), value);
        assert!(rows.iter().all(|row| row.len() <= columns), "{width}");
    }
    // The end of it can be seen, also after there is more room.
    scene.press(&["tab", "end"]);
    assert!(scene.model.screens.keys.pane.scroll > 0 || value_rows(&scene).len() < 20);
    scene.send(Msg::Resize(60, 20)).press(&["end"]);
    assert!(scene.model.screens.keys.pane.scroll > 0);
    scene.send(Msg::Resize(200, 60));
    assert_eq!(scene.model.screens.keys.pane.scroll, 0, "all of it is in sight");
}

#[test]
fn to_the_right_is_into_a_directory_and_never_folds_it() {
    let mut scene = Scene::remote(3, true);
    scene.keys();
    let first = &scene.model.screens.keys.tree.rows[0].kind;
    assert!(matches!(first, RowKind::Directory { open: true, .. }), "{first:?}");
    scene.press(&["right"]);
    assert_eq!(cursor(&scene), 1);
    scene.press(&["right"]);
    let child = Child::Key(key("/app/a", 1_000));
    let listing = Reply::Listing { children: vec![child], next: None, revision: 1_200 };
    scene.answer(list, Ok(listing)).press(&["right"]);
    assert_eq!(cursor(&scene), 2);
    // Back out the same way.
    scene.press(&["left"]);
    assert_eq!(cursor(&scene), 1);
    scene.press(&["left", "right", "enter"]);
    let folded = &scene.model.screens.keys.tree.rows[1].kind;
    assert!(matches!(folded, RowKind::Directory { open: false, .. }), "enter folds: {folded:?}");
}

#[test]
fn who_is_told_nothing_of_the_members_reads_keys_from_the_cluster() {
    let mut scene = Scene::new(false, true);
    let denied = || Failure::new(FailureKind::Denied, "this user may not do that");
    scene.report(1, Err(denied())).press(&["2"]);
    let asks_the_cluster =
        |effect: &Effect| matches!(effect, Effect::List(_, wish) if !wish.serializable);
    assert!(scene.effects.iter().any(asks_the_cluster), "{:?}", scene.effects);
    scene.answer(list, Err(denied())).round();
    assert!(scene.effects.iter().any(asks_the_cluster), "and again: {:?}", scene.effects);
}

/// The cursor is on a key with this value.
fn showing(value: &[u8]) -> Scene {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["end"]);
    let found = Some((key("/version", 1_100), value.to_vec()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    scene
}

#[test]
fn keys_and_values_are_copied_unless_they_are_too_long_for_a_terminal() {
    let mut scene = showing(br#"{"a":1}"#);
    scene.press(&["c"]);
    assert_eq!(scene.effects, [Effect::Copy(b"/version".to_vec())]);
    scene.press(&["C"]);
    assert_eq!(scene.effects, [Effect::Copy(br#"{"a":1}"#.to_vec())]);
    assert_eq!(scene.toast(), "copied the value (JSON), 7 B");
    scene.press(&["y", "y", "C"]);
    assert_eq!(scene.effects, [Effect::Copy(b"7b2261223a317d".to_vec())], "a hex dump as digits");
    let mut scene = showing(&[b'x'; 80_000]);
    scene.press(&["C"]);
    assert_eq!(scene.effects, []);
    assert!(scene.toast().starts_with("not copied: 78.1 KiB"), "{}", scene.toast());
}

#[test]
fn the_form_of_values_is_chosen_on_a_value() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["y", "end"]);
    let found = Some((key("/version", 1_100), b"v1".to_vec()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    assert_eq!(value_rows(&scene), ["v1"]);
    scene.press(&["y"]);
    assert!(value_rows(&scene)[0].starts_with("00000000"));
}

#[test]
fn a_file_is_replaced_only_after_a_question() {
    let saved = |scene: &Scene| match scene.effects.as_slice() {
        [Effect::SaveFile { id, path, bytes, replace }] => {
            (*id, path.clone(), bytes.clone(), *replace)
        }
        other => panic!("{other:?}"),
    };
    let mut scene = showing(b"text");
    scene.press(&["S", "enter"]);
    let (id, path, bytes, replace) = saved(&scene);
    assert_eq!((path.as_str(), bytes.as_slice(), replace), ("version.txt", &b"text"[..], false));
    scene.send(Msg::Reply(id, Ok(Reply::FileExists)));
    assert!(scene.asks());
    scene.press(&["right", "enter"]);
    let (id, _, bytes, replace) = saved(&scene);
    assert!(replace && bytes == b"text");
    scene.send(Msg::Reply(id, Ok(Reply::FileSaved)));
    assert_eq!(scene.toast(), "saved 4 B to version.txt");
}

#[test]
fn a_text_that_was_found_in_a_value_is_in_sight() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["/"]).write("v:Needle").press(&["enter"]);
    let Some(Effect::Scan { generation, needle, .. }) = scene.effects.first().cloned() else {
        panic!("a search: {:?}", scene.effects)
    };
    assert_eq!(needle, "v:Needle");
    let matches = vec![key("/version", 1_100)];
    let progress = ScanProgress { scanned: 5, total: 9, matches, ..ScanProgress::default() };
    scene.send(Msg::ScanProgress { generation, progress });
    let value = format!("{}\nthe Needle\n{}", "x\n".repeat(500), "y\n".repeat(500));
    let found = Some((key("/version", 1_100), value.into_bytes()));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    assert_eq!(scene.model.screens.keys.pane.scroll, 498);
    // Values of later changes are not known, so they are not added.
    assert!(!scene.text().contains("later writes are not searched"));
    changes(&mut scene, 1_201, vec![change("/other", 1_201, false)]);
    assert_eq!(shown(&scene), ["/version"]);
    assert!(scene.text().contains("later writes are not searched"));
    changes(&mut scene, 1_202, vec![change("/version", 1_202, true)]);
    assert_eq!(shown(&scene), [""; 0]);
}

#[test]
fn pages_down_end_where_the_rest_of_a_directory_is_being_loaded() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["down", "enter"]);
    let child = |i| Child::Key(key(&format!("/app/k{i:03}"), 5));
    let next = Some(b"/app/k199\0".to_vec());
    let children = (0..200).map(child).collect();
    scene.answer(list, Ok(Reply::Listing { children, next, revision: 1_200 }));
    for _ in 0..30 {
        scene.press(&["pagedown"]);
    }
    let tree = &scene.model.screens.keys.tree;
    let current = tree.current().map(|row| row.kind.clone());
    assert!(matches!(current, Some(RowKind::More { .. })), "{}", scene.text());
    assert!(tree.list.cursor + 1 < tree.rows.len(), "rows of other directories follow");
}
