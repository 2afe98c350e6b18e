//! Tests of the application: questions, palette, help, leaving.

use super::palette::{CLUSTER_COMMANDS, matching};
use crate::app::Overlay;
use crate::cluster::shared::SnapshotFile;
use crate::commands::Command;
use crate::commands::operation::Operation;
use crate::keymap::Mode;
use crate::keymap::action::Action;
use crate::keymap::key::Key;
use crate::messages::access::{AccessRequest, Secret};
use crate::messages::effect::{Effect, Outcome};
use crate::messages::msg::{Msg, Reply};
use crate::messages::supervisor::{SupervisorCommand, SupervisorUpdate};
use crate::testing::*;
use crate::widgets::hit::Hit;
use operations::cluster::quorum::MemberAction;
use operations::edits::{EditRequest, KeyEdit, KeyNow};
use protocol::{NodeAction, NodeState, Request};

#[test]
fn killing_a_node_needs_a_deliberate_answer() {
    let mut scene = Scene::local(3);
    scene.press(&["X"]);
    assert_eq!(scene.effects, []);
    scene.press(&["enter"]);
    assert_eq!(scene.effects, [], "enter alone does no harm");
    scene.press(&["X", "right", "enter"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n1")]);
}

#[test]
fn p_pauses_with_a_question_and_resumes_without_one() {
    let mut scene = Scene::local(3);
    scene.press(&["p", "tab", "enter"]);
    assert_eq!(scene.requests(), [act(NodeAction::Pause, "n1")]);
    scene.nodes(&[NodeState::Paused, NodeState::Running, NodeState::Running]).press(&["p"]);
    assert_eq!(scene.requests(), [act(NodeAction::Resume, "n1")]);
}

#[test]
fn the_answer_is_checked_against_what_happened_meanwhile() {
    let mut scene = Scene::local(3);
    scene.press(&["X", "right"]);
    scene.nodes(&[NodeState::Exited, NodeState::Running, NodeState::Running]).press(&["enter"]);
    assert_eq!(scene.effects, []);
    assert_eq!(scene.toast(), "n1 is not running: it is exited");
}

#[test]
fn leadership_moves_through_the_leaders_endpoint() {
    let mut scene = Scene::remote(3, false);
    scene.press(&["down", "m", "right", "enter"]);
    let name = "n2".to_owned();
    let expected = Effect::MoveLeader { name: name.clone(), target: id(2) };
    assert_eq!(scene.effects, [expected]);
    scene.send(Msg::LeaderMoved { name, outcome: Ok(()) });
    assert_eq!(scene.toast(), "moved leadership to n2");
    scene.press(&["up", "m"]);
    assert_eq!(scene.toast(), "n1 is the leader already");
}

fn delete() -> EditRequest {
    let delete = |key: &str| KeyEdit { key: key.into(), expect: 7, new: None };
    EditRequest::keys("delete two keys", vec![delete("/a"), delete("/b")])
}

#[test]
fn an_edit_names_the_keys_that_prevented_it() {
    let mut scene = Scene::remote(3, false);
    let mut outcome = |outcome| {
        scene.model.out.run(Command::Edit(delete()));
        scene.send(Msg::Tick).answer(write, outcome);
        scene.toast().to_owned()
    };
    assert_eq!(
        outcome(Ok(Reply::Written { revision: 9 })),
        "done: delete two keys; press U to undo it"
    );
    let now = |name: &str, found| KeyNow { key: name.into(), found };
    let keys = vec![now("/a", None), now("/b", Some((key("/b", 8), Vec::new())))];
    assert_eq!(
        outcome(Ok(Reply::Conflict(keys))),
        "not done: delete two keys: /a does not exist any more, /b was changed meanwhile \
         (revision 8); look and try again"
    );
    assert!(outcome(Err(timeout())).contains("may or may not"));
}

#[test]
fn a_read_only_session_never_writes() {
    let writes = [
        Effect::Edit(1, delete()),
        Effect::MoveLeader { name: "n1".into(), target: 1 },
        Effect::Supervisor(SupervisorCommand::Perform(vec![act(NodeAction::Kill, "n1")])),
        Effect::Supervisor(SupervisorCommand::StopDrill),
        Effect::Supervisor(SupervisorCommand::StartLoad),
        Effect::Access(1, AccessRequest::Enable(Secret::default())),
        Effect::Access(1, AccessRequest::Disable),
        Effect::Access(1, AccessRequest::Change { title: "x".into(), changes: Vec::new() }),
    ];
    let mut scene = Scene::remote(3, true);
    for write in writes {
        scene.model.out.send(write);
        assert_eq!(scene.send(Msg::Tick).effects, []);
    }
    // All commands of the palette, and operations as if they had been confirmed.
    scene.keys();
    let mut commands: Vec<Command> =
        matching(&scene.model, "").into_iter().map(|entry| entry.command).collect();
    let node = |action| Command::Perform(Operation::Member(action, "n2".into()));
    commands.extend(MemberAction::all().map(node));
    commands.extend([Command::Edit(delete()), Command::Access(AccessRequest::Disable)]);
    for command in commands {
        scene.model.out.run(command.clone());
        scene.send(Msg::Tick);
        assert!(!scene.effects.iter().any(Effect::writes), "{command:?}");
        scene.model.overlay = None;
    }
}

#[test]
fn what_needs_a_process_is_refused_on_a_remote_cluster_with_the_reason() {
    let mut scene = Scene::remote(3, false);
    for key in ["X", "x", "s", "r", "p"] {
        scene.press(&[key]);
        assert!(scene.toast().contains("connect with --ssh or --kube"), "{key}");
        assert_eq!((&scene.model.overlay, scene.effects.len()), (&None, 0), "{key}");
    }
}

#[test]
fn quitting_leaves_a_local_cluster_running_by_default() {
    let mut scene = Scene::local(3);
    scene.press(&["q", "enter"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::LeftRunning)]);
    let mut scene = Scene::local(3);
    scene.press(&["q", "right", "enter"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::StopAll { purge: false })]);
    let mut scene = Scene::local(3);
    scene.press(&["q", "right", "right", "enter", "enter"]);
    assert_eq!(scene.effects, [], "deleting data takes the name of the cluster");
    scene.confirm();
    assert_eq!(scene.effects, [Effect::Quit(Outcome::StopAll { purge: true })]);
    let mut scene = Scene::remote(3, true);
    scene.press(&["q"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::Detached)]);
}

#[test]
fn ctrl_c_twice_leaves_from_anywhere() {
    let mut scene = Scene::local(3);
    scene.press(&["ctrl-c", "ctrl-c"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::Detached)]);
}

#[test]
fn the_palette_runs_node_actions_or_shows_the_refusal() {
    let mut scene = Scene::local(3);
    scene.press(&[":"]).write("kill n2").press(&["enter"]);
    assert!(matches!(scene.model.overlay, Some(Overlay::Confirm(_))));
    scene.press(&["right", "enter"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n2")]);
    scene.press(&[":"]).write("kill n2").press(&["enter", "n"]);
    assert_eq!((&scene.model.overlay, &scene.effects[..]), (&None, &[][..]));
    scene.press(&[":"]).write("kill n2").press(&["enter", "y"]);
    assert_eq!(scene.requests(), [act(NodeAction::Kill, "n2")]);
    scene.press(&[":"]).write("start n2").press(&["enter"]);
    assert_eq!(scene.toast(), "n2 is running already");
}

#[test]
fn the_palette_takes_arguments() {
    let mut scene = Scene::remote(3, true);
    scene.press(&[":"]).write("keys /app/").press(&["enter"]);
    assert_eq!(scene.model.screens.keys.tree.root, b"/app/");
    let asked = scene.effects.iter().find(|effect| list(effect).is_some());
    assert!(matches!(asked, Some(Effect::List(_, query)) if query.prefix == b"/app/"));
}

#[test]
fn a_command_that_the_supervisor_refuses_is_reported() {
    let mut scene = Scene::local(3);
    scene.supervisor(SupervisorUpdate::CommandFailed("n2 is being replaced".into()));
    assert_eq!(scene.toast(), "n2 is being replaced");
}

#[test]
fn no_key_causes_a_panic_in_any_session() {
    for (local, loaded) in [(true, false), (true, true), (false, false), (false, true)] {
        for screen in ["1", "2", "5", "7"] {
            for mode in ["Cluster", "Keys", "Access", "Logs"]
                .map(Mode::Screen)
                .into_iter()
                .chain([Mode::Global])
            {
                let mut scene = match (local, loaded) {
                    (true, true) => Scene::local(3),
                    (false, true) => Scene::remote(3, false),
                    _ => Scene::new(local, false),
                };
                let keys = scene.model.shared.keymap.listing(mode);
                for (names, action) in keys {
                    if matches!(action, Action::Quit | Action::Interrupt) {
                        continue;
                    }
                    scene.model.overlay = None;
                    scene.press(&[screen]);
                    scene.send(Msg::Key(names[0]));
                    scene.press(&["down", "up", "tab", "enter"]);
                }
            }
        }
    }
}

fn key_press(name: &str) -> Msg {
    Msg::Key(Key::parse(name).expect(name))
}

#[test]
fn input_from_before_a_question_was_readable_does_not_answer_it() {
    for answer in ["y", "enter"] {
        let mut scene = Scene::local(3);
        scene.send(key_press("X"));
        // The rest of the burst, before the first frame with the question and right after it.
        for _ in 0..3 {
            scene.send(key_press("right")).send(key_press(answer));
            assert!(scene.asks() && scene.effects.is_empty(), "{answer}");
            scene.send(Msg::Drawn);
            scene.now = scene.now.plus_ms(50);
        }
        scene.now = scene.now.plus_ms(1_000);
        scene.send(key_press("y"));
        assert_eq!(scene.requests(), [act(NodeAction::Kill, "n1")]);
    }
}

#[test]
fn a_question_can_be_cancelled_at_once() {
    let mut scene = Scene::local(3);
    scene.send(key_press("X")).send(key_press("esc"));
    assert!(!scene.asks());
}

#[test]
fn pasted_text_is_never_taken_for_keys() {
    let mut scene = Scene::local(3);
    for screen in ["1", "2", "7"] {
        scene.press(&[screen]);
        scene.send(Msg::Paste("X\ry\nqd:kill n1\r".into()));
        assert!(scene.model.overlay.is_none() && scene.effects.is_empty(), "screen {screen}");
    }
    scene.press(&["1", "X"]);
    scene.send(Msg::Drawn);
    scene.now = scene.now.plus_ms(1_000);
    scene.send(Msg::Paste("y\r".into()));
    assert!(scene.asks() && scene.effects.is_empty());
    scene.press(&["esc", "7", "/"]);
    scene.send(Msg::Paste("raft".into()));
    assert_eq!(scene.model.screens.logs.filter, "raft", "as if it was typed");
}

#[test]
fn ctrl_z_suspends_from_everywhere_but_not_during_a_drill() {
    let mut scene = Scene::local(3);
    for keys in [&["1"][..], &["2"], &["?"], &["esc", ":"]] {
        scene.press(keys).press(&["ctrl-z"]);
        assert_eq!(scene.effects, [Effect::Suspend], "{keys:?}");
    }
    scene.model.shared.drills.running = Some("kill-leader".into());
    scene.press(&["ctrl-z"]);
    assert!(scene.effects.is_empty());
}

#[test]
fn the_help_can_be_searched_and_has_an_end() {
    let mut scene = Scene::local(3);
    scene.model.shared.size = (80, 24);
    let scroll = |scene: &Scene| match &scene.model.overlay {
        Some(Overlay::Help(help)) => help.cursor,
        other => panic!("{other:?}"),
    };
    scene.press(&["?", "G"]);
    let last = scroll(&scene);
    scene.press(&["down"]);
    assert_eq!(scroll(&scene), last, "the last line is in sight");
    scene.press(&["g"]);
    assert!(last > 0 && scroll(&scene) == 0);
    scene.press(&["/"]).write("SIGKILL");
    scene.send(Msg::Wheel(Hit::Nothing, 9));
    assert_eq!(scroll(&scene), 0, "one line is left");
    scene.press(&["enter", "esc"]);
    assert!(scene.model.overlay.is_some(), "the first esc shows all keys again");
    scene.press(&["esc"]);
    assert!(scene.model.overlay.is_none());
}

#[test]
fn the_palette_knows_roles_and_groups_of_nodes() {
    let mut scene = Scene::local(3);
    for (typed, expected) in [
        ("kill leader", act(NodeAction::Kill, "n1")),
        ("stop follower", act(NodeAction::Stop, "n2")),
        ("kill all", act(NodeAction::Kill, "n1,n2,n3")),
        ("pause minority", act(NodeAction::Pause, "n2")),
        ("grow", Request::Grow { nodes: Some(5) }),
        ("shrink", Request::Shrink { nodes: Some(1) }),
        ("backup", Request::Backup),
    ] {
        scene.press(&[":"]).write(typed);
        assert_eq!(matching(&scene.model, typed)[0].text, typed);
        scene.press(&["enter"]);
        if scene.asks() {
            scene.press(&["y"]);
        }
        assert_eq!(scene.requests(), [expected], "{typed}");
    }
}

#[test]
fn the_palette_has_the_commands_of_the_command_line() {
    let mut scene = Scene::local(3);
    let capability = |name: &str| protocol::Capability {
        name: name.into(),
        available: true,
        ..Default::default()
    };
    scene.view(|view| view.capabilities = vec![capability("link")]);
    let listed = matching(&scene.model, "");
    for verb in CLUSTER_COMMANDS {
        let is_it = |text: &str| text.split(' ').next() == Some(verb);
        assert!(listed.iter().any(|entry| is_it(&entry.text)), "{verb}");
    }
    for (typed, links) in [("partition n1|n2,n3", 4), ("bridge n1 n2 via n3", 2)] {
        scene.press(&[":"]).write(typed).press(&["enter", "y"]);
        assert_eq!(scene.requests().len(), links, "{typed}");
    }
}

#[test]
fn a_terminal_that_is_too_small_accepts_only_ctrl_c() {
    let mut scene = Scene::local(3);
    scene.send(Msg::Resize(30, 8)).press(&["X", "y", "?"]);
    assert!(scene.model.overlay.is_none());
    assert!(!scene.effects.iter().any(|effect| matches!(effect, Effect::Supervisor(..))));
    scene.press(&["ctrl-c", "ctrl-c"]);
    assert!(scene.effects.iter().any(|effect| matches!(effect, Effect::Quit(_))));
}

#[test]
fn the_mouse_can_be_left_to_the_terminal() {
    let mut scene = Scene::remote(3, true);
    scene.press(&["%"]);
    assert_eq!(scene.effects, [Effect::CaptureMouse(false)]);
    scene.press(&["2", "%"]);
    assert!(scene.effects.contains(&Effect::CaptureMouse(true)));
}

#[test]
fn a_read_only_session_can_be_made_writable_and_back() {
    let mut scene = Scene::remote(3, true);
    scene.keys().press(&["n"]);
    assert!(scene.offers_write_access());
    assert!(scene.press(&["y"]).model.screens.keys.editor.is_some(), "the key goes on");
    scene.press(&["esc"]).command("read-only");
    scene.press(&[":"]).write("write").press(&["enter"]);
    assert!(scene.text().contains("Allow changes of default?"), "{}", scene.text());
    scene.press(&["y"]);
    assert!(scene.text().contains("REMOTE WRITABLE"), "{}", scene.text());
    scene.press(&[":"]).write("read-only").press(&["enter"]);
    assert!(scene.text().contains("REMOTE READ-ONLY"), "{}", scene.text());
}

#[test]
fn a_cluster_that_was_saved_as_read_only_is_changed_only_after_its_name_was_typed() {
    let mut scene = Scene::remote(3, true);
    scene.model.shared.session.guarded = true;
    scene.press(&[":"]).write("write").press(&["enter"]).write("yes").press(&["enter"]);
    assert!(scene.model.shared.session.read_only);
    assert!(scene.text().contains("does not match"), "{}", scene.text());
    scene.press(&["ctrl-u"]).write("default").press(&["enter"]);
    assert!(!scene.model.shared.session.read_only);
}

#[test]
fn a_file_leads_back_to_the_cluster_beside_it() {
    let mut scene = Scene::remote(1, true);
    let beside = Some("prod".to_owned());
    scene.model.shared.session.file = Some(SnapshotFile { beside, ..SnapshotFile::default() });
    scene.press(&["q"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::CloseFile)]);
    scene.press(&[":"]).write("back").press(&["enter"]);
    assert_eq!(scene.effects, [Effect::Quit(Outcome::CloseFile)]);
    scene.press(&[":"]).write("write").press(&["enter"]);
    assert!(scene.model.shared.session.read_only);
}

#[test]
fn a_secret_is_masked_and_is_deleted_only_by_its_name() {
    let secret = crate::testing::key("/registry/secrets/db", 5);
    let mut scene = Scene::remote(3, false);
    scene.press(&["2"]);
    let list = |effect: &Effect| if let Effect::List(id, _) = effect { Some(*id) } else { None };
    let get = |effect: &Effect| if let Effect::Get { id, .. } = effect { Some(*id) } else { None };
    let children = vec![crate::messages::msg::Child::Key(secret.clone())];
    scene.answer(list, Ok(Reply::Listing { children, next: None, revision: 9 }));
    scene.answer(get, Ok(Reply::Value { revision: 9, found: Some((secret, b"hunter2".to_vec())) }));
    assert!(!scene.text().contains("hunter2"), "{}", scene.text());
    assert!(scene.press(&["V"]).text().contains("hunter2"), "{}", scene.text());
    let edits = |scene: &Scene| scene.effects.iter().any(|it| matches!(it, Effect::Edit(..)));
    for key in ["d", "y", "enter"] {
        assert!(!edits(scene.press(&[key])), "{key}");
    }
    assert!(scene.press(&["esc"]).text().contains("not confirmed"), "{}", scene.text());
    assert!(edits(scene.press(&["d"]).write("db").press(&["enter"])));
}

#[test]
fn the_help_has_the_keys_of_this_screen_and_finds_those_of_others() {
    let mut scene = Scene::local(3);
    let text = scene.press(&["?", "end"]).text();
    assert!(text.contains("undo the last change"), "{text}");
    assert!(scene.press(&["/"]).write("revoke").text().contains("Leases (4)"));
}
