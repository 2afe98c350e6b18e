//! Golden screens: frames that are compared with files in `testscripts/`.
//!
//! A file has the text of the frame and below it a map with one letter for the tone of each cell.
//! `UPDATE_GOLDENS=1` writes the files again; check the differences before committing them.

mod drills;
mod keys;
mod repairs;

use crate::app::runtime::plain_text;
use crate::app::{draw as draw_frame, draw_opening};
use crate::cluster::shared::SnapshotFile;
use crate::messages::clusters::Place;
use crate::messages::effect::Effect;
use crate::messages::msg::{Msg, Reply, RequestId};
use crate::messages::snapshot::{SaveProgress, SaveStep};
use crate::screens::access::tests::{alone, team};
use crate::screens::backup::tests::saved;
use crate::screens::certificates::tests::expiring;
use crate::screens::clients::tests::traced;
use crate::screens::cluster::tests::first_run;
use crate::screens::compare::tests::compared;
use crate::screens::connection::tests::{tested, typing};
use crate::screens::deleted::tests::deleted;
use crate::screens::drills::tests::drilled;
use crate::screens::edit::tests::{deleting, stopped};
use crate::screens::file::tests::opening as opening_file;
use crate::screens::history::tests::shown;
use crate::screens::home::tests::listed;
use crate::screens::journal::tests::journal;
use crate::screens::keys::past_tests::past;
use crate::screens::links::tests::{linked, links, with_clients};
use crate::screens::metrics::tests::measured;
use crate::screens::plan::member_tests::with_a_dead_member;
use crate::screens::space::tests::hot_lease;
use crate::testing::*;
use crate::widgets::theme::{TONES, Theme, Tone};
use client::members::{Alarm, Member, MemberStatus};
use drills::{applied, drilling};
use keys::{changing, keys_scene};
use operations::cluster::PollResult;
use protocol::{LinkFault, NodeState};
use ratatui::Terminal;
use ratatui::backend::TestBackend;
use ratatui::buffer::Buffer;
use ratatui::style::Color;
use std::path::PathBuf;

const SIZES: [(u16, u16); 3] = [(120, 36), (80, 24), (60, 20)];

fn draw(scene: &Scene, theme: &Theme) -> Buffer {
    let (width, height) = scene.model.shared.size;
    let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a backend");
    terminal
        .draw(|frame| {
            draw_frame(&scene.model, theme, frame);
        })
        .expect("a frame");
    terminal.backend().buffer().clone()
}

/// The characters of the scene's frame.
pub fn text(scene: &Scene) -> String {
    plain_text(&draw(scene, &Theme::distinct()))
}

/// What the scene's frame has in the colours of health.
pub fn green(scene: &Scene) -> String {
    let theme = Theme::distinct();
    let greens = [Tone::Good, Tone::Chart].map(|tone| theme.style(tone).fg);
    let buffer = draw(scene, &theme);
    let cells = buffer.content.iter().filter(|cell| greens.contains(&Some(cell.fg)));
    cells.map(|cell| cell.symbol().trim()).collect()
}

fn style_map(buffer: &Buffer) -> String {
    let letter = |x: u16, y: u16| match buffer[(x, y)].fg {
        Color::Indexed(n) if n >= 16 => TONES.get(usize::from(n) - 16).map_or('?', |role| role.2),
        _ => ' ',
    };
    let area = buffer.area;
    let rows = (0..area.height).map(|y| (0..area.width).map(|x| letter(x, y)).collect::<String>());
    rows.map(|row| row.trim_end_matches('.').to_owned() + "\n").collect()
}

/// Compares the scene, drawn at every size, with its golden files.
fn check(name: &str, scene: &mut Scene) {
    for (width, height) in SIZES {
        scene.send(Msg::Resize(width, height));
        compare(name, (width, height), &draw(scene, &Theme::distinct()));
    }
}

/// Compares a frame with its golden file.
fn compare(name: &str, (width, height): (u16, u16), buffer: &Buffer) {
    let drawn = format!("{}\n{}", plain_text(buffer), style_map(buffer));
    let file = format!("testscripts/{name}-{width}x{height}.txt");
    let path = PathBuf::from(env!("CARGO_MANIFEST_DIR")).join(file);
    if std::env::var_os("UPDATE_GOLDENS").is_some() {
        std::fs::create_dir_all(path.parent().expect("a parent")).expect("a directory");
        std::fs::write(&path, &drawn).expect("written");
        return;
    }
    let golden = std::fs::read_to_string(&path)
        .unwrap_or_else(|_| panic!("no golden {}: UPDATE_GOLDENS=1 writes it", path.display()));
    if drawn != golden {
        let line = drawn.lines().zip(golden.lines()).position(|(a, b)| a != b).unwrap_or(0);
        panic!(
            "{name} {width}x{height} differs at line {}:\n  drawn  {:?}\n  golden {:?}\n\n{drawn}",
            line + 1,
            drawn.lines().nth(line),
            golden.lines().nth(line),
        );
    }
}

/// What is seen between two sessions.
#[test]
fn opening() {
    for (width, height) in SIZES {
        let mut terminal = Terminal::new(TestBackend::new(width, height)).expect("a backend");
        let place = Place::Context("prod".to_owned());
        let drawn = terminal.draw(|frame| draw_opening(&place, &Theme::distinct(), frame));
        compare("opening", (width, height), drawn.expect("a frame").buffer);
    }
}

/// A few seconds of history, so that the charts have something to show.
fn with_history(mut scene: Scene) -> Scene {
    for second in 0..40i64 {
        for node in 1..=3 {
            let mut facts = status(node, 1, 3);
            facts.revision += second * second * 3;
            scene.report(node, Ok(facts));
        }
        scene.round();
    }
    scene
}

#[test]
fn cluster_healthy() {
    check("cluster-healthy", &mut with_history(Scene::local(3)));
}

#[test]
fn cluster_first_run() {
    check("cluster-first-run", &mut first_run(3));
}

#[test]
fn certificates() {
    check("cluster-certificate-expires", &mut expiring(5));
    check("certificates", expiring(5).press(&["C"]));
}

#[test]
fn space() {
    check("space", &mut hot_lease());
}

#[test]
fn cluster_leader_down() {
    let mut scene = with_history(Scene::local(3));
    scene.nodes(&[NodeState::Exited, NodeState::Running, NodeState::Running]);
    scene.report(1, Err(refused())).up(2, 0, 4).up(3, 2, 4).up(2, 2, 4).round();
    check("cluster-leader-down", &mut scene);
}

#[test]
fn cluster_no_quorum() {
    let mut scene = with_history(Scene::local(3));
    scene.nodes(&[NodeState::Exited, NodeState::Paused, NodeState::Running]);
    scene.report(1, Err(refused())).report(2, Err(timeout())).report(2, Err(timeout()));
    scene.up(3, 0, 4);
    scene.send(Msg::Poll(PollResult::ReadLatency { linearizable: true, outcome: Err(timeout()) }));
    scene.send(Msg::Poll(PollResult::RoundEnded));
    check("cluster-no-quorum", &mut scene);
}

#[test]
fn cluster_learner_and_alarm() {
    let mut scene = Scene::remote(3, false);
    let member = |node: usize| Member {
        id: id(node),
        name: if node == 4 { String::new() } else { format!("etcd-{node}") },
        client_urls: if node == 4 { Vec::new() } else { vec![url(node)] },
        learner: node == 3,
        ..Member::default()
    };
    let members = (1..=4).map(member).collect();
    scene.send(Msg::Poll(PollResult::Members { from: id(1), members }));
    let alarm = Alarm { member: id(2), kind: "NOSPACE".into() };
    scene.send(Msg::Poll(PollResult::Alarms(vec![alarm])));
    check("cluster-learner-and-alarm", &mut scene);
}

#[test]
fn cluster_unreachable() {
    let mut scene = Scene::new(false, true);
    scene.report(1, Err(refused())).send(Msg::Poll(PollResult::RoundEnded));
    check("cluster-unreachable", &mut scene);
}

#[test]
fn leases() {
    let mut scene = Scene::remote(3, false);
    scene.round().leases();
    check("leases", &mut scene);
    scene.press(&["x"]);
    check("leases-revoke", &mut scene);
    scene.press(&["esc", "enter"]);
    check("leases-detail", &mut scene);
}

#[test]
fn access() {
    let mut scene = Scene::remote(3, false);
    scene.access(team(true)).press(&["down"]);
    check("access", &mut scene);
    scene.press(&["a"]).write("/app/config/limits");
    check("access-who", &mut scene);
    scene.press(&["enter", "esc", "right", "right", "right", "space"]);
    check("access-grant", &mut scene);
    let mut scene = Scene::remote(3, true);
    scene.access(alone());
    check("access-own", &mut scene);
}

#[test]
fn access_enable() {
    let mut scene = Scene::remote(3, false);
    scene.access(team(false)).press(&["A"]).write("secret");
    check("access-password", &mut scene);
    scene.press(&["enter"]).write("secret").press(&["enter"]);
    check("access-enable", &mut scene);
    let mut scene = Scene::remote(3, false);
    scene.access(team(true)).press(&["A"]);
    check("access-disable", &mut scene);
}

#[test]
fn metrics() {
    let mut scene = measured(0.1);
    check("metrics", &mut scene);
    scene.press(&["enter"]);
    check("metrics-explained", &mut scene);
}

#[test]
fn history_of_a_key() {
    check("history", &mut shown(false));
}

#[test]
fn deleted_keys() {
    check("deleted", &mut deleted());
}

#[test]
fn keys_of_the_past() {
    check("keys-past", &mut past());
}

#[test]
fn edit_preview() {
    let (mut scene, _) = deleting(1_432);
    check("edit-preview", &mut scene);
    check("edit-preview-few", &mut deleting(3).0);
}

#[test]
fn edit_stopped() {
    check("edit-stopped", &mut stopped());
}

#[test]
fn compare_page() {
    check("compare", &mut compared());
}

#[test]
fn journal_page() {
    check("journal", &mut journal());
}

#[test]
fn home() {
    let mut scene = listed();
    scene.press(&["down", "down", "down", "down"]);
    check("home", &mut scene);
}

#[test]
fn connection() {
    check("connection", &mut typing());
    check("connection-tested", &mut tested());
}

#[test]
fn confirm() {
    let mut scene = with_history(Scene::local(3));
    scene.nodes(&[NodeState::Running, NodeState::Running, NodeState::Exited]);
    scene.report(3, Err(refused())).press(&["X"]);
    check("confirm", &mut scene);
}

#[test]
fn backup() {
    let mut scene = Scene::remote(3, false);
    scene.press(&["B"]);
    check("backup", &mut scene);
    scene.press(&["enter"]);
    let step = SaveStep::Receiving { bytes: 11_000_000, total: Some(26_345_504) };
    scene.now = scene.now.plus_ms(3_000);
    scene.send(Msg::Saving { generation: 1, progress: SaveProgress::Step(step) });
    check("backup-running", &mut scene);
    scene.send(Msg::Saving { generation: 1, progress: SaveProgress::Saved(saved()) });
    check("backup-saved", &mut scene);
}

#[test]
fn plan_replace_member() {
    let mut scene = with_a_dead_member();
    scene.press(&["down", "down", "R"]);
    check("plan-replace-member", &mut scene);
}

#[test]
fn quit() {
    let mut scene = Scene::local(3);
    scene.press(&["q"]);
    check("quit", &mut scene);
}

#[test]
fn palette() {
    let mut scene = Scene::remote(3, true);
    scene.press(&[":"]).write("n2");
    check("palette", &mut scene);
}

#[test]
fn help() {
    let mut scene = Scene::local(3);
    scene.press(&["?"]);
    check("help", &mut scene);
}

#[test]
fn logs() {
    let mut scene = Scene::local(2);
    scene.press(&["7"]).answer_logs(&[]);
    for (node, second) in [("n1", 1), ("n2", 3), ("n1", 2)] {
        let line = format!(
            r#"{{"level":"{}","ts":"2026-01-02T03:04:0{second}.500Z","msg":"message {second}","peer":"n9"}}"#,
            if second == 3 { "warn" } else { "info" }
        );
        scene.send(Msg::Log { node: node.into(), lines: vec![line] });
    }
    check("logs", &mut scene);
}

#[test]
fn logs_of_an_episode() {
    let mut scene = Scene::local(2);
    scene.press(&["7"]).answer_logs(&troubled_night());
    scene.press(&["e", "e"]).answer_logs(&troubled_night());
    check("logs-episode", &mut scene);
}

/// The course after two of three members were killed.
fn learnt() -> Scene {
    let mut scene = Scene::course();
    scene.press(&["right", "right", "down", "enter"]);
    scene.served(5, [true; 3]);
    scene.nodes(&[NodeState::Exited, NodeState::Exited, NodeState::Running]);
    scene.report(1, Err(refused())).report(2, Err(refused())).up(3, 0, 3);
    scene.served(40, [false, false, true]);
    scene
}

#[test]
fn learn_question() {
    check("learn-question", &mut Scene::course());
}

#[test]
fn learn_explained() {
    check("learn-explained", &mut learnt());
}

#[test]
fn links_faulty() {
    let mut scene = linked(3);
    let delay = LinkFault::Delay { ms: 50, jitter_ms: 10 };
    links(&mut scene, 3, &[(1, 2, LinkFault::Freeze), (3, 1, delay)]);
    scene.press(&["right"]);
    check("links-faulty", &mut scene);
}

#[test]
fn links_confirm() {
    let mut scene = linked(3);
    scene.press(&["i"]);
    check("links-confirm", &mut scene);
}

#[test]
fn links_of_clients() {
    let mut scene = with_clients(&["api", "worker"]);
    scene.view(|view| view.client_links[1].fault = LinkFault::Freeze);
    check("links-clients", scene.press(&["down", "down", "down", "down"]));
}

#[test]
fn clients() {
    check("clients", &mut traced());
    check("clients-fault", traced().press(&["f"]));
}

/// Three members whose database is nearly full, and the page that frees space.
fn full() -> Scene {
    const MIB: i64 = 1024 * 1024;
    let mut scene = Scene::remote(3, false);
    for node in 1..=3 {
        let (db_size, db_in_use) = ((1_900 + 50 * node as i64) * MIB, Some(1_800 * MIB));
        let quota = Some(2_048 * MIB);
        scene.report(node, Ok(MemberStatus { db_size, db_in_use, quota, ..status(node, 1, 3) }));
    }
    let alarm = Alarm { member: id(3), kind: "NOSPACE".into() };
    scene.send(Msg::Poll(PollResult::Alarms(vec![alarm])));
    scene
}

fn maintain(effect: &Effect) -> Option<RequestId> {
    match effect {
        Effect::Maintain(id, _) => Some(*id),
        _ => None,
    }
}

#[test]
fn cluster_full() {
    check("cluster-full", &mut full());
}

#[test]
fn plan_free_space() {
    let mut scene = full();
    scene.press(&["A"]);
    let history = operations::maintenance::Answer::History { compacted: 100, keys: 40 };
    scene.answer(maintain, Ok(Reply::Maintenance(history)));
    check("plan-free-space", &mut scene);
}

#[test]
fn file_opening() {
    check("file-opening", &mut opening_file());
}

#[test]
fn file_shown_beside_a_cluster() {
    let mut scene = Scene::remote(1, true);
    let beside = Some("prod".to_owned());
    let session = &mut scene.model.shared.session;
    session.title = "monday.db".to_owned();
    session.file = Some(SnapshotFile {
        saved_unix_ms: Some(START.unix_ms),
        beside,
        ..SnapshotFile::default()
    });
    scene.keys();
    check("file-shown", &mut scene);
}

#[test]
fn time_axis() {
    check("time", &mut crate::screens::time::tests::axis());
}

/// The user of a cluster that was saved as read-only wants to change it.
#[test]
fn write_prompt() {
    let mut scene = Scene::remote(3, true);
    scene.model.shared.session.guarded = true;
    scene.press(&[":"]).write("write").press(&["enter"]).write("def");
    check("write-prompt", &mut scene);
}

#[test]
fn write_question() {
    let mut scene = Scene::remote(3, true);
    scene.press(&[":"]).write("write").press(&["enter"]);
    check("write-question", &mut scene);
}

/// A member dies while it is defragmented.
#[test]
fn plan_failed() {
    let mut scene = full();
    scene.press(&["A", "down"]);
    scene.now = scene.now.plus_ms(500);
    scene.press(&["enter"]);
    scene.answer(maintain, Err(refused())).report(2, Err(refused()));
    for _ in 0..70 {
        scene.round();
        if scene.effects.iter().any(|effect| maintain(effect).is_some()) {
            scene.answer(maintain, Err(refused()));
        }
    }
    check("plan-failed", &mut scene);
}

#[test]
fn every_screen_can_be_drawn_at_any_size() {
    let mut plan = full();
    plan.press(&["A"]);
    let mut scenes = vec![with_history(Scene::local(7)), keys_scene(), learnt(), plan];
    scenes.extend([shown(false), deleted(), past(), changing()]);
    let mut access = Scene::remote(3, false);
    access.access(team(true)).press(&["end", "right", "right"]);
    scenes.push(access);
    let mut choosing = traced();
    choosing.press(&["tab", "f"]);
    scenes.extend([traced(), choosing, with_clients(&["a", "b"])]);
    scenes.extend([linked(9), linked(2), drilled(), drilling(), applied()]);
    for overlay in ["X", "?", ":", "q"] {
        let mut scene = Scene::local(3);
        scene.press(&[overlay]);
        scenes.push(scene);
    }
    let mut editing = keys_scene();
    editing.press(&["e"]);
    scenes.push(editing);
    let theme = Theme::named("ansi").expect("a theme");
    for scene in &mut scenes {
        for width in (0..=130).step_by(9) {
            for height in (0..=45).step_by(5) {
                scene.send(Msg::Resize(width, height));
                draw(scene, &theme);
            }
        }
    }
}

#[test]
fn nothing_is_green_of_a_cluster_whose_state_is_not_known() {
    let mut unreachable = Scene::new(false, false);
    unreachable.report(1, Err(timeout())).round();
    let (mut links, mut clients) = (linked(3), traced());
    for scene in [&mut links, &mut clients] {
        scene.send(Msg::SupervisorGone);
    }
    for (mut scene, screens) in [
        (Scene::new(false, false), "123456"),
        (unreachable, "123456"),
        (links, "8"),
        (clients, "#"),
    ] {
        for screen in screens.chars() {
            scene.write(&screen.to_string());
            assert_eq!(green(&scene), "", "{}", scene.text());
        }
    }
}

#[test]
fn a_member_whose_answer_is_overdue_has_no_green_card() {
    let mut scene = Scene::remote(3, false);
    let cards = |scene: &Scene| green(scene).matches('╰').count();
    assert_eq!(cards(&scene), 2);
    scene.send(Msg::Poll(PollResult::Overdue { endpoint: url(3), is_read: false }));
    assert_eq!(cards(&scene), 1);
}
