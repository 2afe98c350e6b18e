//! Tests of the page Compare.

use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::testing::*;
use operations::edits::{Compared, Comparison, Difference, DifferentKey};

/// `=` on the directory /app/, compared with another cluster.
pub fn compared() -> Scene {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["down", "=", "ctrl-u"]).write("http://b:2379 /old").press(&["enter"]);
    let comparison = Comparison {
        revision: 0,
        here: b"/app/".to_vec(),
        there: b"/old/".to_vec(),
        cluster: Some("http://b:2379".into()),
    };
    let id = scene.effects.iter().find_map(|effect| match effect {
        Effect::Compare(id, it) if *it == comparison => Some(*id),
        _ => None,
    });
    let id = id.expect("a comparison");
    let key = |name: &str, difference, here: &str, there: &str| DifferentKey {
        values: None,
        name: name.into(),
        difference,
        here: here.into(),
        there: there.into(),
    };
    let found = vec![
        key("config", Difference::Changed, "…replicas: 3", "…replicas: 5"),
        key("fresh", Difference::OnlyHere, "new", ""),
    ];
    let found = Compared { same: 1_430, changed: 1, only_here: 1, found, ..Compared::default() };
    scene.send(Msg::Compared(id, Compared { done: true, ..found }));
    scene
}

#[test]
fn a_comparison_ends_when_the_page_is_left() {
    let mut scene = compared();
    assert_eq!(scene.screen(), "Compare");
    scene.press(&["esc"]);
    assert_eq!((scene.effects.as_slice(), scene.screen()), (&[Effect::StopComparing][..], "Keys"));
}

#[test]
fn an_edit_makes_it_compare_again() {
    let mut scene = compared();
    scene.send(Msg::Edit(
        Default::default(),
        operations::edits::EditUpdate::Ended(Default::default()),
    ));
    assert!(matches!(scene.effects[..], [Effect::Compare(..)]));
}

#[test]
fn long_keys_show_their_ends() {
    let mut scene = compared();
    let mut key = scene.model.screens.compare.found[0].clone();
    key.name = "long/".repeat(60) + "its-end";
    let id = scene.model.screens.compare.id;
    scene.send(Msg::Compared(id, Compared { found: vec![key], ..Compared::default() }));
    assert!(scene.text().contains("its-end"));
}
