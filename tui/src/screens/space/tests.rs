//! Tests of the page Space.

use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::testing::*;
use operations::space::{DatabaseSize, Entry, EntryKind, History, Resource, Space, Usage};

const MIB: u64 = 1 << 20;

fn entry(name: &str, [keys, bytes, old_versions, history_bytes]: [u64; 4]) -> Entry {
    let kind =
        if name.is_empty() || name.ends_with('/') { EntryKind::Prefix } else { EntryKind::Key };
    let usage = Usage { keys, bytes, old_versions, history_bytes };
    Entry { name: name.into(), kind, usage, children: Vec::new() }
}

fn space() -> Space {
    let hot = entry("/registry/leases/web", [1, 900, 91_000, 80 * MIB]);
    let leases = Entry {
        children: vec![hot.clone()],
        ..entry("/registry/leases/", [1, 900, 91_000, 80 * MIB])
    };
    let pods = entry("/registry/pods/", [7_300, 38 * MIB, 410, 2 * MIB]);
    let resource = |name: &str, it: &Entry| Resource {
        name: name.into(),
        prefix: it.name.clone(),
        usage: it.usage,
    };
    let resources = vec![resource("leases", &leases), resource("pods", &pods)];
    let all = [7_340, 39 * MIB, 91_410, 82 * MIB];
    let registry = Entry { children: vec![leases, pods], ..entry("/registry/", all) };
    let (size, in_use, quota) = (129 << 20, Some(127 << 20), Some(128 << 20));
    Space {
        revision: 1_200,
        history: History::Measured,
        root: Entry { children: vec![registry], ..entry("", all) },
        resources,
        largest: vec![hot.clone()],
        hottest: vec![hot],
        database: Some(DatabaseSize { endpoint: None, size, in_use, quota }),
        ..Space::default()
    }
}

fn measuring(scene: &Scene) -> Option<(RequestId, &[u8])> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::MeasureSpace(id, prefix) => Some((*id, &prefix[..])),
        _ => None,
    })
}

fn answer(scene: &mut Scene, space: Space) {
    let (id, prefix) = measuring(scene).expect("a measurement");
    assert_eq!(prefix, space.root.name);
    scene.send(Msg::Reply(id, Ok(Reply::Space(Box::new(space)))));
}

/// `:du` on a cluster that is full of the history of one lease.
pub fn hot_lease() -> Scene {
    let mut scene = Scene::remote(3, true);
    scene.press(&[":"]).write("du").press(&["enter"]);
    answer(&mut scene, space());
    scene
}

#[test]
fn enter_descends_to_a_key_and_opens_it_and_the_measurement_is_kept() {
    let mut scene = hot_lease();
    assert!(scene.press(&["enter"]).text().contains("/registry/leases/ 1/1"), "{}", scene.text());
    assert_eq!(scene.press(&["enter"]).screen(), "Keys");
    scene.press(&["1", "z"]);
    assert_eq!((scene.screen(), measuring(&scene)), ("Space", None));
    scene.now = scene.now.plus_ms(600_000);
    assert!(measuring(scene.press(&["esc", "z"])).is_some());
    assert_eq!(scene.press(&["esc"]).effects, [Effect::StopMeasuring]);
}

#[test]
fn a_directory_whose_entries_were_dropped_is_measured_alone() {
    let mut scene = hot_lease();
    scene.press(&["down", "enter"]);
    let children = vec![entry("/registry/pods/gone", [0, 0, 2, 500])];
    let root = Entry { children, ..entry("/registry/pods/", [0, 0, 2, 500]) };
    answer(&mut scene, Space { root, history: History::Estimated, ..Space::default() });
    let text = scene.text();
    assert!(text.contains("gone (deleted)") && text.contains("~500 B"), "{text}");
    assert!(scene.press(&["left"]).text().contains("/registry/ 2/3"), "{}", scene.text());
    assert_eq!(measuring(&scene), None);
}

#[test]
fn a_resource_leads_to_its_prefix() {
    let mut scene = hot_lease();
    assert!(scene.press(&["tab", "enter"]).text().contains("/registry/leases/ 1/1"));
    assert!(scene.press(&["backtab"]).text().contains("Hottest keys 1/1"));
}

#[test]
fn keys_and_the_plan_lead_here() {
    let mut scene = Scene::remote(3, true);
    assert!(scene.press(&["A"]).text().contains("z sizes"), "{}", scene.text());
    assert_eq!(scene.press(&["z"]).screen(), "Space");
    assert_eq!(scene.press(&["esc"]).screen(), "Plan");
    scene.keys().press(&["down", "z"]);
    answer(&mut scene, space());
    assert_eq!(measuring(&scene).map(|it| it.1), Some(&b"/app/"[..]));
}
