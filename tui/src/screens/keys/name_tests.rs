//! Tests of long names, chains of directories, and a value on the whole screen.

use crate::messages::msg::{Change, Child, Msg, Reply};
use crate::testing::*;

const POD: &str = "/services/shop/checkout-worker-7d9f8c6b54-with-a-long-name-";

/// The cursor is on the first of three keys, whose value has a hundred lines.
pub fn pods() -> Scene {
    let mut scene = Scene::context(false);
    let listing = |children| Ok(Reply::Listing { children, next: None, revision: 1_200 });
    scene.press(&["2"]);
    for directory in ["/", "/services/", "/services/shop/"] {
        scene.answer(list, listing(vec![Child::Directory(directory.into())]));
    }
    let keys = ["b7xk2", "m4qzw", "t9hvd"].map(|end| key(&format!("{POD}{end}"), 5));
    scene.answer(list, listing(keys.clone().map(Child::Key).into())).press(&["down"]);
    let value: String = (0..100).map(|line| format!("row {line} of the text\n")).collect();
    scene.answer(
        get,
        Ok(Reply::Value { revision: 1_200, found: Some((keys[0].clone(), value.into())) }),
    );
    scene
}

fn change(scene: &mut Scene, name: &str, deleted: bool) {
    let generation = scene.model.screens.keys.tree.generation;
    scene.send(Msg::Changes {
        generation,
        revision: 1_201,
        changes: vec![Change { meta: key(name, 1_201), deleted }],
    });
}

#[test]
fn names_keep_their_ends_and_a_chain_is_one_row_until_it_forks() {
    let mut scene = pods();
    let text = scene.text();
    assert!(
        ["▾ /services/shop/", "m4qzw", "t9hvd"].iter().all(|part| text.contains(part)),
        "{text}"
    );
    let pane: String = text
        .lines()
        .filter_map(|line| Some(line.split_once("││")?.1.trim_matches([' ', '│'])))
        .collect();
    assert!(pane.starts_with(&format!("{POD}b7xk2")), "{text}");
    change(&mut scene, "/services/a", false);
    assert!(
        scene.text().contains("▾ /services/ ") && scene.text().contains("▾ shop/"),
        "{}",
        scene.text()
    );
    assert!(scene.model.screens.keys.tree.current_key().unwrap().key.ends_with(b"b7xk2"));
}

#[test]
fn a_value_is_searched_on_the_whole_screen() {
    let mut scene = pods();
    assert!(!scene.press(&["enter"]).text().contains("m4qzw"));
    scene.press(&["/"]).write("row 7").press(&["enter"]);
    assert!(scene.effects.is_empty() && !scene.text().contains("row 70"));
    assert!(scene.press(&["enter"]).text().contains("row 70"));
    assert!(scene.press(&["esc"]).text().contains("m4qzw"));
}

#[test]
fn the_cursor_stays_on_its_row_after_a_saved_key_was_deleted() {
    let mut scene = pods();
    scene.model.screens.keys.tree.reveal(format!("{POD}b7xk2").as_bytes());
    change(&mut scene, &format!("{POD}b7xk2"), true);
    change(&mut scene, &format!("{POD}a"), false);
    assert!(scene.model.screens.keys.tree.current_key().unwrap().key.ends_with(b"m4qzw"));
}
