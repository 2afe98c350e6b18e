//! Tests of the page Backup.

use crate::messages::effect::Effect;
use crate::messages::msg::Msg;
use crate::messages::snapshot::{SaveProgress, SaveStep, SavedSnapshot};
use crate::testing::{Scene, url};
use std::path::PathBuf;

/// The number, endpoint and file of the request among the last effects.
fn asked(scene: &Scene) -> Option<(u64, String, PathBuf)> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::SaveSnapshot { generation, endpoint, file } => {
            Some((*generation, endpoint.clone(), file.clone()))
        }
        _ => None,
    })
}

pub fn saved() -> SavedSnapshot {
    let file = PathBuf::from("/home/me/default-2026-01-02T03-04-06Z.db");
    SavedSnapshot { file, bytes: 26_345_504, revision: 812_340, keys: 41_200 }
}

#[test]
fn a_follower_is_asked_and_the_result_can_be_opened() {
    // Saving changes nothing in the cluster.
    let mut scene = Scene::remote(3, true);
    scene.press(&["B"]);
    assert_eq!(scene.screen(), "Backup");
    scene.press(&["enter"]);
    let (generation, endpoint, file) = asked(&scene).expect("a request");
    assert_eq!(endpoint, url(2));
    assert_eq!(file, PathBuf::from("default-2026-01-02T03-04-06Z.db"));
    scene.press(&["enter"]);
    assert_eq!(asked(&scene), None, "one at a time");
    let progress = SaveProgress::Saved(saved());
    scene.send(Msg::Saving { generation, progress }).press(&["enter"]);
    assert_eq!(scene.effects, [Effect::OpenSnapshot { generation: 1, file: saved().file }]);
    assert_eq!(scene.screen(), "File");
}

#[test]
fn a_member_that_is_cut_off_is_not_asked() {
    let mut scene = Scene::remote(3, true);
    for _ in 0..10 {
        scene.up(1, 1, 2).up(2, 0, 2).up(3, 1, 2).round();
    }
    scene.press(&["B", "enter"]);
    assert_eq!(asked(&scene).expect("a request").1, url(3));
}

#[test]
fn what_a_cancelled_run_still_reports_is_ignored() {
    let mut scene = Scene::remote(3, false);
    scene.press(&["B", "up", "enter"]);
    let (generation, endpoint, _) = asked(&scene).expect("a request");
    assert_eq!(endpoint, url(1), "the leader was chosen");
    scene.press(&["esc"]);
    assert_eq!(scene.effects, [Effect::CancelSnapshot]);
    scene.press(&["enter"]);
    let (second, ..) = asked(&scene).expect("a request");
    scene.send(Msg::Saving { generation, progress: SaveProgress::Failed("old".into()) });
    scene.send(Msg::Saving { generation, progress: SaveProgress::Saved(saved()) });
    scene.press(&["esc"]);
    assert_eq!(scene.effects, [Effect::CancelSnapshot], "the second one was still running");
    let step = SaveProgress::Step(SaveStep::Asked);
    scene.send(Msg::Saving { generation: second, progress: step }).press(&["esc"]);
    assert_eq!(scene.screen(), "Cluster");
}

#[test]
fn the_result_is_announced_on_other_screens() {
    let mut scene = Scene::remote(3, false);
    scene.press(&["B", "enter"]);
    let (generation, ..) = asked(&scene).expect("a request");
    scene.press(&["2"]);
    scene.send(Msg::Saving { generation, progress: SaveProgress::Saved(saved()) });
    assert!(scene.toast().starts_with("saved and verified"), "{}", scene.toast());
}
