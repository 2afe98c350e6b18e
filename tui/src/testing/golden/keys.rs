//! Golden screens of keys and their changes.

use super::check;
use crate::messages::change_feed::FeedUpdate;
use crate::messages::msg::{Change, Child, Msg, Reply, ScanProgress};
use crate::screens::changes::tests::change;
use crate::screens::keys::tests::{counted, totals};
use crate::testing::*;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use client::key_range::KeyRange;
use client::keys::KeyMeta;
use operations::edits::KeyNow;

pub fn keys_scene() -> Scene {
    let mut scene = Scene::remote(3, false);
    scene.keys().press(&["down", "enter"]);
    let raw = KeyMeta { key: b"/app/\xff\x01".to_vec(), ..key("", 7) };
    let config = KeyMeta { lease: 0x77, ..key("/app/config", 1_150) };
    let children = vec![Child::Key(config.clone()), Child::Key(raw)];
    scene.answer(list, Ok(Reply::Listing { children, next: None, revision: 1_200 }));
    scene.press(&["down"]);
    let value = br#"{"replicas":3,"image":"nginx:1.27","env":["A=1","B=2"]}"#.to_vec();
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found: Some((config, value)) }));
    let lease = scene.model.screens.keys.pane.reading_lease.expect("a lease read");
    scene.send(Msg::Reply(lease, Ok(Reply::Lease { ttl_s: 42, granted_s: 300 })));
    scene
}

#[test]
fn keys_tree() {
    let mut scene = keys_scene();
    let generation = scene.model.screens.keys.tree.generation;
    let changes = vec![Change { meta: key("/fresh", 1_201), deleted: false }];
    scene.send(Msg::Changes { generation, revision: 1_201, changes });
    counted(&mut scene, totals);
    check("keys-tree", &mut scene);
    check("keys-directory", scene.press(&["up"]));
}

#[test]
fn keys_value_search() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["/"]).write("v:shop/web").press(&["enter"]);
    let Some(Effect::Scan { generation, .. }) = scene.effects.first().cloned() else {
        panic!("a search: {:?}", scene.effects)
    };
    let pod = key("/registry/pods/shop/web-7f9c", 1_150);
    let (scanned, total) = (31_200, 412_000);
    let matches = vec![pod.clone(), key("/registry/replicasets/shop/web-7f9c", 1_149)];
    let progress = ScanProgress { scanned, total, matches, ..ScanProgress::default() };
    scene.send(Msg::ScanProgress { generation, progress });
    let stored = include_str!("../../../testdata/pod.txt").trim();
    let found = Some((pod, STANDARD.decode(stored).expect("base64")));
    scene.answer(get, Ok(Reply::Value { revision: 1_200, found }));
    check("keys-value-search", &mut scene);
}

#[test]
fn keys_conflict() {
    let mut scene = keys_scene();
    scene.press(&["e", "down", "end", "left", "9", "ctrl-s"]);
    let found = Some((key("/app/config", 1_300), b"theirs".to_vec()));
    let now = KeyNow { key: b"/app/config".to_vec(), found };
    scene.answer(write, Ok(Reply::Conflict(vec![now])));
    check("keys-conflict", &mut scene);
}

/// Ten seconds of writes, most of them to pods.
pub fn changing() -> Scene {
    let mut scene = Scene::remote(3, false);
    scene.press(&["3"]);
    let ranges = vec![KeyRange { start: vec![0], end: vec![0] }];
    scene.feed_update(FeedUpdate::Began { ranges, old_values: true });
    for second in 0..10 {
        let at = 812_000 + second * 10;
        let pod = r#"{"status":{"phase":"Pending"},"revision":1}"#;
        let running = r#"{"status":{"phase":"Running"},"revision":2}"#;
        let web = format!("/registry/pods/shop/web-{second}");
        scene.changed(vec![
            change(&web, at, pod, running),
            change("/registry/pods/shop/db", at + 1, pod, running),
            change("/registry/leases/node/n7", at + 2, "31.1", "31.2"),
            change("/app/config", at + 3, "", "rate: 200"),
        ]);
        scene.round();
    }
    scene.changed(vec![change("/app/config", 812_200, "rate: 200", "")]);
    scene
}

#[test]
fn changes() {
    let mut scene = changing();
    check("changes", &mut scene);
    scene.press(&["down", "enter"]);
    check("changes-detail", &mut scene);
    scene.press(&["esc"]).feed_update(FeedUpdate::Compacted { from: 812_201, to: 812_300 });
    scene.press(&["p"]).feed_update(FeedUpdate::Lost("connection refused".into()));
    check("changes-interrupted", &mut scene);
}
