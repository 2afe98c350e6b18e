//! Tests of the palette: what it lists, in which order, and what can be typed.

use super::entries::{entries, keys};
use super::{matching, usage};
use crate::app::Overlay;
use crate::commands::{Command, Entry};
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::messages::msg::{Child, Msg, Reply};
use crate::testing::*;
use protocol::{Capability, LinkFault, NodeAction, NodeFault, NodeState, Request};

fn texts(scene: &Scene, typed: &str) -> Vec<String> {
    matching(&scene.model, typed).into_iter().map(|entry| entry.text).collect()
}

fn input(scene: &Scene) -> String {
    match &scene.model.overlay {
        Some(Overlay::Palette(palette)) => palette.input.text(),
        Some(Overlay::Prompt(prompt)) => prompt.input.text(),
        other => panic!("{other:?}"),
    }
}

/// A local cluster in which all faults can be made.
fn faulty() -> Scene {
    let mut scene = Scene::local(3);
    let capability =
        |name: &str| Capability { name: name.into(), available: true, ..Capability::default() };
    scene.view(|view| view.capabilities = ["link", "proc.pause"].map(capability).into());
    scene
}

#[test]
fn commands_take_the_selectors_and_arguments_of_the_command_line() {
    let kill = |selector: &str| act(NodeAction::Kill, selector);
    let delay = LinkFault::Delay { ms: 100, jitter_ms: 0 };
    for (typed, requests) in [
        ("kill n2,n3", vec![kill("n2,n3")]),
        ("kill follower:2", vec![kill("n3")]),
        ("kill followers", vec![kill("n2,n3")]),
        ("grow 7", vec![Request::Grow { nodes: Some(7) }]),
        (
            "fault leader slow 30",
            vec![Request::Fault { selector: "n1".into(), fault: NodeFault::Slow { percent: 30 } }],
        ),
        ("link leader>n2 delay 100", vec![link("n1", "n2", delay)]),
        ("link n1<>n3 delay 100", vec![link("n1", "n3", delay), link("n3", "n1", delay)]),
        (
            "partition leader,n2|rest",
            vec![
                link("n1", "n3", LinkFault::Freeze),
                link("n3", "n1", LinkFault::Freeze),
                link("n2", "n3", LinkFault::Freeze),
                link("n3", "n2", LinkFault::Freeze),
            ],
        ),
    ] {
        let mut scene = faulty();
        scene.press(&[":"]).write(typed).press(&["enter"]);
        if scene.asks() {
            scene.press(&["y"]);
        }
        assert_eq!(scene.requests(), requests, "{typed}: {}", scene.toast());
    }
}

#[test]
fn what_is_wrong_with_an_argument_is_said_before_enter() {
    let mut scene = faulty();
    scene.nodes(&[NodeState::Exited, NodeState::Running, NodeState::Running]);
    for (typed, part) in [
        ("kill n9", "has no node n9: its nodes are n1, n2, n3"),
        ("kill followerz", "selects no node"),
        ("resume all", "has no node that is paused"),
        ("fault n2 sleepy", "sleepy"),
        ("link n1>n2", "write a link and its fault"),
        ("partition n1,n2,n3|rest", "no node is left for `rest`"),
        ("grow many", "write the number of nodes"),
    ] {
        let first = matching(&scene.model, typed).swap_remove(0);
        let refused = first.refused.unwrap_or_default();
        assert!(refused.contains(part), "{typed}: {refused}");
    }
    let none = "no such command: an empty line lists all";
    assert_eq!(usage(&scene.model, "frob"), none);
    assert_eq!(usage(&scene.model, "logs n9"), "logs is used with: all, n1, n2, n3");
}

/// Who knows a command by name finds its key, and who knows the key finds the name.
#[test]
fn every_action_of_every_screen_is_listed_with_its_key() {
    let scene = faulty();
    let listed = entries(&scene.model);
    for (_, screen) in scene.model.present() {
        let listing = scene.model.shared.keymap.listing(Mode::Screen(screen.title())).into_iter();
        for (_, action) in listing.filter(|(_, it)| screen.offers(&scene.model.shared, *it)) {
            let command = Command::ActOn(screen.title(), action);
            let name = action.describe().expect("a description").name.replace('-', " ");
            let is_it = |entry: &&Entry| entry.command == command || entry.text == name;
            let entry = listed.iter().find(is_it);
            let moves = matches!(
                action,
                Action::Up
                    | Action::Open
                    | Action::Unfold
                    | Action::Close
                    | Action::Left
                    | Action::Right
                    | Action::NextPane
                    | Action::PreviousPane
            );
            assert!(moves || entry.is_some(), "{} {action:?}", screen.title());
            assert!(entry.is_none() || keys(&scene.model, &command).is_some(), "{action:?}");
        }
    }
    let keys_of = |text: &str| {
        let entry = listed.iter().find(|entry| entry.text == text).expect(text);
        keys(&scene.model, &entry.command).unwrap_or_default()
    };
    assert_eq!(["keys", "kill n2", "heal", "quit"].map(keys_of), ["2", "X", "8 h", "q"]);
}

#[test]
fn recent_commands_come_first() {
    let mut scene = Scene::local(3);
    for typed in ["logs n2", "keys /app/", "logs n2"] {
        scene.press(&[":"]).write(typed).press(&["enter"]);
    }
    assert_eq!(texts(&scene, "")[..3], ["logs n2", "keys /app/", "cluster"]);
    assert_eq!(texts(&scene, "").iter().filter(|text| *text == "logs n2").count(), 1);
}

#[test]
fn words_of_a_description_find_a_command_behind_those_with_the_name() {
    let scene = Scene::remote(3, false);
    let first = |typed: &str| texts(&scene, typed).swap_remove(0);
    assert_eq!(first("free space"), "free space");
    assert_eq!(first("free-space"), "free space");
    assert!(texts(&scene, "snapshot").contains(&"backup to file".to_owned()));
    assert_eq!(first("old revisions"), "compact");
    assert!(texts(&scene, "last change").contains(&"undo".to_owned()));
    let found = texts(&scene, "deleted");
    assert_eq!(found[0], "deleted");
    // Abbreviations of names still work.
    assert_eq!(first("cmh"), "compare hashes");
}

#[test]
fn tab_completes_paths_up_to_where_the_keys_differ() {
    let mut scene = Scene::remote(3, true);
    let children = vec![Child::Directory(b"/app/".to_vec()), Child::Key(key("/apple", 3))];
    let names = |children, next| Ok(Reply::Listing { children, next, revision: 1_200 });
    scene.press(&[":"]).write("keys /a").press(&["tab"]);
    scene.answer(list, names(children.clone(), None));
    assert_eq!((input(&scene).as_str(), scene.toast()), ("keys /app", "/app/  /apple"));
    scene.press(&["esc"]).keys().press(&["b"]).write("a").press(&["tab"]);
    // In a large cluster, an answer may come before all names are found.
    scene.answer(list, names(vec![Child::Directory(b"/app/".to_vec())], Some(b"/app0".to_vec())));
    scene.answer(list, names(Vec::new(), None));
    assert_eq!(input(&scene), "/app/");
    scene.press(&["tab"]);
    let id = scene.effects.iter().find_map(list).expect("a request");
    scene.write("x").send(Msg::Reply(id, names(children, None)));
    assert_eq!(input(&scene), "/app/x", "what is typed meanwhile stays");
}

#[test]
fn scattered_letters_never_find_what_can_do_harm() {
    let mut scene = faulty();
    scene.press(&["7"]);
    for typed in ["du", "dr", "kn2", "wp", "data"] {
        let harms =
            |text: &&String| ["delete ", "kill", "wipe"].iter().any(|it| text.starts_with(it));
        assert_eq!(texts(&scene, typed).iter().find(harms), None, "{typed}");
    }
    assert_eq!(texts(&scene, "ki n2")[0], "kill n2");
    assert_eq!(texts(&scene, "lgn2")[0], "logs n2");
}
