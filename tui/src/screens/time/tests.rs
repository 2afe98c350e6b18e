//! Tests of the page Time.

use crate::cluster::shared::{SnapshotFile, StoreView};
use crate::messages::effect::{AfterRestore, Effect, Outcome};
use crate::testing::Scene;
use protocol::time_axis::{Point, PointKind, Removed};

pub fn axis() -> Scene {
    let mut scene = Scene::remote(1, true);
    let changes = |writes, deletions| PointKind::Changes { writes, deletions };
    let start = scene.now.unix_ms;
    let gap =
        PointKind::Gap { until_ms: start + 70_000, why: "missed changes were compacted".into() };
    let points = [
        (0, 1, 10, PointKind::Snapshot),
        (9, 1, 50, changes(40, 0)),
        (
            20,
            1,
            52,
            PointKind::BeforeDeletion { keys: 300, removed: Removed::Namespace("shop".into()) },
        ),
        (21, 1, 56, changes(5, 300)),
        (40, 1, 56, gap),
        (70, 2, 90, PointKind::Snapshot),
        (
            80,
            2,
            91,
            PointKind::BeforeDeletion { keys: 4, removed: Removed::Prefix("/app/".into()) },
        ),
        (81, 2, 99, changes(8, 4)),
    ];
    let points = points.map(|(second, timeline, revision, kind)| Point {
        unix_ms: start + second * 1000,
        timeline,
        revision,
        kind,
    });
    let store =
        Some(StoreView { points: points.into(), timeline: 2, revision: 99, ..Default::default() });
    scene.model.shared.session.file = Some(SnapshotFile {
        store,
        saved_unix_ms: Some(start + 81_000),
        takes_keys: true,
        cluster: Some("prod".into()),
        ..Default::default()
    });
    scene.press(&["2", "T"]);
    scene
}

#[test]
fn a_time_is_chosen_by_steps_or_by_the_size_of_a_deletion() {
    for (keys, at, next) in [
        (&["d", "enter"][..], "52@1", AfterRestore::Keys),
        (&["d", "u"], "52@1", AfterRestore::PutBack("shop".into())),
        (&["d", "d", "="], "91@2", AfterRestore::Compare),
        (&["d", "left", "enter"], "50@1", AfterRestore::Keys),
        (&["d", "+", "+", "+", "left", "left", "-", "enter"], "10@1", AfterRestore::Keys),
    ] {
        let mut scene = axis();
        scene.press(keys);
        assert_eq!(scene.effects, [Effect::Quit(Outcome::ShowTime { at: at.into(), next })]);
    }
}

#[test]
fn a_gap_is_refused_and_the_shown_time_is_not_restored_again() {
    let mut scene = axis();
    scene.press(&["down", "down", "down", "enter"]);
    assert!(scene.toast().contains("not covered") && scene.effects.is_empty());
    scene.press(&["g", "="]);
    assert_eq!(scene.screen(), "Compare");
}

#[test]
fn a_namespace_is_put_back_without_a_store_too() {
    let mut scene = Scene::remote(1, false);
    scene.press(&[":"]).write("put-back-namespace shop").press(&["enter"]);
    assert_eq!(scene.screen(), "Edit");
}
