//! Tests of the page File.

use crate::messages::effect::{Effect, Outcome};
use crate::messages::msg::Msg;
use crate::messages::snapshot::{OpenProgress, OpenStep};
use crate::testing::Scene;
use std::path::Path;

const FILE: &str = "/backups/monday.db";

/// A file is being opened.
pub fn opening() -> Scene {
    let mut scene = Scene::remote(3, true);
    scene.press(&[":"]).write(&format!("open {FILE}")).press(&["enter"]);
    let generation = asked(&scene).expect("a request");
    let progress = OpenProgress::Step(OpenStep::Reading { percent: 43 });
    scene.now = scene.now.plus_ms(12_000);
    scene.send(Msg::OpeningFile { generation, progress });
    scene
}

fn asked(scene: &Scene) -> Option<u64> {
    scene.effects.iter().find_map(|effect| match effect {
        Effect::OpenSnapshot { generation, file } if file == Path::new(FILE) => Some(*generation),
        _ => None,
    })
}

fn finish(scene: &mut Scene, progress: OpenProgress) {
    scene.send(Msg::OpeningFile { generation: 1, progress });
}

#[test]
fn a_file_is_shown_as_soon_as_it_is_open() {
    let mut scene = opening();
    assert_eq!(scene.screen(), "File");
    finish(&mut scene, OpenProgress::Ready);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::OpenFile(FILE.into()))]);
}

#[test]
fn opening_can_be_cancelled_and_what_it_still_reports_is_ignored() {
    let mut scene = opening();
    scene.press(&["esc"]);
    assert_eq!(
        (scene.effects.as_slice(), scene.screen()),
        (&[Effect::CancelOpening][..], "Cluster")
    );
    finish(&mut scene, OpenProgress::Ready);
    assert!(scene.effects.is_empty());
}

#[test]
fn the_user_is_not_interrupted_when_a_file_is_open() {
    let mut scene = opening();
    scene.press(&["2"]);
    finish(&mut scene, OpenProgress::Ready);
    assert!(scene.toast().contains("monday.db is open"), "{}", scene.toast());
    scene.press(&[":"]).write("show file").press(&["enter"]);
    assert_eq!(scene.screen(), "File");
    scene.press(&["enter"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::OpenFile(FILE.into()))]);
}

#[test]
fn a_file_that_cannot_be_opened_says_why_and_another_can_be_chosen() {
    let mut scene = opening();
    finish(&mut scene, OpenProgress::Failed("the snapshot file is damaged".into()));
    assert!(scene.text().contains("✗ the snapshot file is damaged"), "{}", scene.text());
    scene.press(&["e", "ctrl-u"]).write("/b").press(&["tab"]);
    assert_eq!(scene.effects, [Effect::CompleteFile("/b".into())]);
    let (typed, path) = ("/b".to_owned(), "/backups/".to_owned());
    scene.send(Msg::Files { typed, names: vec![path.clone()], path });
    assert!(scene.text().contains("snapshot file: /backups/"), "{}", scene.text());
}
