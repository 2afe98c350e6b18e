//! The program in a pseudo terminal: it draws, reacts to keys, and restores the terminal however it
//! ends.

use crate::support::cluster::Cluster;
use crate::support::machine::Machine;
use crate::support::terminal::Terminal;
use crate::support::tools::{Engine, are_there, has_etcd37};
use proto::etcdserverpb::{self as pb, kv_client::KvClient};

#[test]
fn an_unreachable_cluster_is_reported_and_the_ui_continues() {
    let mut terminal = Terminal::start(30, 100, &[]);
    terminal.wait("alternate screen", vt100::Screen::alternate_screen);
    terminal.shows("127.0.0.1:9");
    terminal.press("?");
    terminal.shows("show every key");
    terminal.press("\u{1b}");
    // Escape followed at once by a letter would be read as another key.
    terminal.wait("closed help", |screen| !screen.contents().contains("show every key"));
    terminal.press("q");
    assert_eq!(terminal.ends(), 0);
}

#[test]
fn settings_without_a_command_apply_to_the_list_of_clusters() {
    let home = tempfile::tempdir().unwrap();
    let path = home.path().to_str().unwrap();
    let variables = [("HOME", path), ("ETCD_TUI_HOME", path), ("XDG_CONFIG_HOME", path)];
    let keymap = home.path().join("keys.toml");
    std::fs::write(&keymap, "[global]\n\"Z\" = \"quit\"\n").unwrap();
    let arguments = ["--theme", "light", "--keymap", keymap.to_str().unwrap()];
    let mut terminal = Terminal::run(30, 100, &variables, &arguments);
    terminal.shows("Z quit");
    terminal.press("Z");
    assert_eq!(terminal.ends(), 0);
}

#[test]
fn sigterm_restores_the_terminal() {
    let mut terminal = Terminal::start(20, 60, &[("NO_COLOR", "1")]);
    terminal.shows("127.0.0.1:9");
    terminal.signal(nix::sys::signal::Signal::SIGTERM);
    terminal.ends();
}

/// Answers of the terminal to queries are not keys, wherever a read splits them: they contain `q`
/// and enter.
#[test]
fn answers_of_the_terminal_are_not_keys() {
    let mut terminal = Terminal::start(30, 100, &[]);
    terminal.shows("127.0.0.1:9");
    for answer in
        ["\u{1b}]10;rgb:ffff/?q\r/ffff\u{1b}\\", "\u{1b}P>|?q\r\u{1b}\\", "\u{1b}_?q\r\u{1b}\\"]
    {
        for part in answer.split_inclusive(['?', ';']) {
            terminal.press(part);
        }
    }
    terminal.press("2");
    terminal.shows("all keys");
    terminal.press("?");
    terminal.shows("Help");
    terminal.press("\u{1b}");
    terminal.wait("closed help", |screen| !screen.contents().contains("Help"));
    terminal.press("q");
    assert_eq!(terminal.ends(), 0);
}

/// What a new user does: connects to a cluster without the command line, and comes back to it by name.
#[test]
fn a_cluster_is_saved_tested_and_switched_to() {
    let cluster = Cluster::start(Engine::Ours, 1, &Cluster::QUICK);
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("text");
    let home = [("HOME", path), ("ETCD_TUI_HOME", path), ("XDG_CONFIG_HOME", path)];
    let mut terminal = Terminal::home(&[&home[..], &[("ETCDCTL_ENDPOINTS", "")]].concat());
    terminal.shows("There are no clusters yet");
    terminal.press("c");
    terminal.shows("Letters, digits");
    terminal.press("mine\r");
    terminal.press(&cluster.endpoints()[0]);
    terminal.press("\u{13}");
    terminal.shows("It works");
    terminal.press("\r");
    terminal.shows("mine REMOTE READ-ONLY ● healthy");
    terminal.press("~");
    terminal.shows("Clusters 1/1");
    terminal.shows("1 of 1 voters serves");
    terminal.press(":");
    // The last key is for the cluster that opens.
    terminal.press("ctx mine\r2");
    terminal.shows("all keys");
    terminal.press("q");
    assert_eq!(terminal.ends(), 0);
}

#[test]
fn keys_are_compared_with_and_copied_to_a_saved_cluster_unless_it_is_read_only() {
    let [here, there] = [(); 2].map(|()| Cluster::start(Engine::Ours, 1, &Cluster::QUICK));
    here.client(0).put("app/a", "1").unwrap();
    there.client(0).put("app/only-there", "2").unwrap();
    let directory = tempfile::tempdir().expect("a directory");
    let path = directory.path().to_str().expect("text");
    let home = [("HOME", path), ("ETCD_TUI_HOME", path), ("XDG_CONFIG_HOME", path)];
    for (name, cluster, write) in [("a", &here, true), ("b", &there, true), ("c", &there, false)] {
        let mut add = std::process::Command::new(env!("CARGO_BIN_EXE_etcd-tui"));
        add.args(["context", "add", name, &cluster.endpoints()[0]])
            .args(write.then_some("--write"));
        assert!(add.envs(home).output().unwrap().status.success());
    }
    let enter = |keys: &str| {
        let mut terminal = Terminal::home(&home);
        terminal.shows("Clusters 1/3");
        terminal.press(":ctx a\r2");
        terminal.shows("app/");
        terminal.press(keys);
        terminal
    };
    enter("=\u{15}c app/\r").shows("only-there");
    enter("Y\u{15}c app/\r").shows("c is saved as read-only");
    enter("Y\u{15}typo app/\r").shows("there is no cluster typo");
    enter("Y\u{15}b app/\r").press_until("y", "open b to undo it");
    let copied = pb::RangeRequest { key: "app/a".into(), ..Default::default() };
    assert_eq!(there.client(0).range(copied).unwrap().count, 1);
}

/// Only a watch finds a version that existed for one revision.
#[test]
fn the_history_on_a_compacted_etcd_3_7_has_short_lived_versions() {
    if !has_etcd37() {
        return;
    }
    let cluster = Cluster::start(Engine::Etcd37, 1, &Cluster::QUICK);
    let client = cluster.client(0);
    let others = || (0..20).for_each(|_| _ = client.put("b", "").unwrap());
    others();
    client.put("a", &"x".repeat(777)).unwrap();
    let delete = pb::DeleteRangeRequest { key: "a".into(), ..Default::default() };
    client.wait(KvClient::new(client.channel()).delete_range(delete)).unwrap();
    others();
    client.put("a", "present-value").unwrap();
    let compact = pb::CompactionRequest { revision: 5, physical: true };
    client.wait(KvClient::new(client.channel()).compact(compact)).unwrap();
    let mut terminal = Terminal::connect(&cluster.endpoints());
    terminal.shows("healthy");
    terminal.press("2");
    terminal.shows("present-value");
    terminal.press("H");
    terminal.shows("777 B");
}

#[test]
fn printing_a_frame_without_a_cluster_fails() {
    let output = std::process::Command::new(env!("CARGO_BIN_EXE_etcd-tui"))
        .args(["connect", "--endpoints", "http://127.0.0.1:9", "--snapshot", "80x24", "cluster"])
        .output()
        .expect("the program runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(1), "{error}");
    assert!(error.contains("TCP: connection refused"), "{error}");
}

/// Fills a cluster up to its quota, and frees the space with the plan of the terminal UI, while one
/// member is down at first.
fn a_full_cluster_accepts_writes_again(engine: Engine) {
    if !are_there([engine.program()]) {
        return;
    }
    let mut cluster = Cluster::start(engine, 3, &["--quota-backend-bytes=33554432"]);
    let value = "x".repeat(500_000);
    let put = |cluster: &Cluster, number: usize| {
        cluster.client(0).put(&format!("key-{}", number % 4), &value)
    };
    let refusal = (0..200).find_map(|number| put(&cluster, number).err()).expect("a full database");
    assert!(refusal.text.contains("database space exceeded"), "{refusal:?}");

    let mut terminal = Terminal::connect(&cluster.endpoints());
    terminal.shows("press A to free space");
    terminal.press("A");
    terminal.shows("revisions of 4 keys");
    let follower = cluster.follower();
    cluster.nodes[follower].kill();
    terminal.press_until("a", "and press enter to do it");
    // Ctrl-U removes an `a` that came after the question.
    let name = cluster.endpoints()[0].replace("http://", "");
    terminal.press(&format!("\x15{name}\r"));
    terminal.shows("✓ 1  compact");
    terminal.shows("it does not respond from here");
    // It is not healthy before the alarm is cleared.
    cluster.spawn(follower);
    terminal.press_until("a", "accept writes");
    put(&cluster, 0).expect("space for a write");
    terminal.shows("· done");
    terminal.press("q");
    assert_eq!(terminal.ends(), 0);
}

#[test]
fn a_full_cluster_of_ours_accepts_writes_again() {
    a_full_cluster_accepts_writes_again(Engine::Ours);
}

#[test]
fn a_full_cluster_of_etcd_3_5_accepts_writes_again() {
    a_full_cluster_accepts_writes_again(Engine::Etcd35);
}

/// Enables authentication on a cluster without users, lets a user read keys, and asks who can read one.
fn authentication_is_enabled_without_locking_oneself_out(engine: Engine) {
    if !are_there([engine.program()]) {
        return;
    }
    let cluster = Cluster::start(engine, 3, &[]);
    let mut terminal = Terminal::connect(&cluster.endpoints());
    terminal.shows("healthy  rev ");
    terminal.press("5");
    terminal.shows("Press A to enable it");
    terminal.press("A");
    terminal.shows("password of root:");
    terminal.press("pa55\r");
    terminal.shows("root, again:");
    terminal.press("pa55\r");
    terminal.shows("Enable authentication?");
    terminal.press_until("y", "You are root");
    let refusal =
        cluster.client(0).get("/app/config", false).expect_err("a request without a user");
    assert!(refusal.text.contains("user name is empty"), "{refusal:?}");

    let mut change = |key: &str, asks: &[(&str, &str)], done: &str| {
        terminal.press(key);
        for (question, answer) in asks {
            terminal.shows(question);
            terminal.press(answer);
        }
        terminal.press_until("y", done);
    };
    change("r", &[("new role:", "app\r")], "done: add the role app");
    change("p", &[("the role app may:", "/app/*\r")], "done: permit the role app");
    let password = ("password of alice:", "secret\r");
    change("n", &[("new user:", "alice\r"), password, ("alice, again:", "secret\r")], "done: add");
    change(
        " ",
        &[("alice can then read and write /app/*", "")],
        "done: grant the role app to alice",
    );
    terminal.press("a");
    terminal.shows("who can read or write:");
    terminal.press("/app/config\r");
    terminal.shows("role app: /app/*");

    terminal.press("A");
    terminal.shows("Disable authentication?");
    terminal.press_until("y", "Press A to enable it");
    terminal.shows("healthy  rev ");
    cluster.client(0).get("/app/config", false).expect("a request without a user");
    terminal.press("q");
    assert_eq!(terminal.ends(), 0);
}

/// The screen Metrics says how long writes take, and names the member that does not serve.
fn metrics_explain_slow_writes_and_a_dead_member(engine: Engine) {
    if !are_there([engine.program()]) {
        return;
    }
    let mut cluster = Cluster::start(engine, 3, &[]);
    let mut terminal = Terminal::connect(&cluster.endpoints());
    terminal.shows("healthy");
    terminal.press("6");
    terminal.wait("memory of all members", |screen| {
        let text = screen.contents();
        let memory = text.lines().find(|line| line.contains("Memory"));
        memory.is_some_and(|line| line.matches("MiB").count() == 3)
    });
    for number in 0..50 {
        cluster.client(0).put(&format!("key-{number}"), "value").expect("a write");
    }
    terminal.shows("(measured for");
    let follower = cluster.follower();
    let name = cluster.nodes[follower].name.clone();
    cluster.nodes[follower].kill();
    terminal.shows("its metrics are unknown");
    terminal.press(":");
    terminal.shows("command");
    terminal.press(&format!("explain {name}"));
    terminal.shows(&format!("say what is wrong with {name}"));
    terminal.press("\r");
    terminal.shows("It does not respond any more");
    terminal.shows("one more loss stops writes");
    terminal.press("q");
    assert_eq!(terminal.ends(), 0);
}

#[test]
fn authentication_of_our_cluster_is_enabled_safely() {
    authentication_is_enabled_without_locking_oneself_out(Engine::Ours);
}

#[test]
fn authentication_of_etcd_3_5_is_enabled_safely() {
    authentication_is_enabled_without_locking_oneself_out(Engine::Etcd35);
}

#[test]
fn authentication_of_etcd_3_7_is_enabled_safely() {
    if has_etcd37() {
        authentication_is_enabled_without_locking_oneself_out(Engine::Etcd37);
    }
}

#[test]
fn metrics_of_ours_explain_slow_writes_and_a_dead_member() {
    metrics_explain_slow_writes_and_a_dead_member(Engine::Ours);
}

#[test]
fn metrics_of_etcd_3_5_explain_slow_writes_and_a_dead_member() {
    metrics_explain_slow_writes_and_a_dead_member(Engine::Etcd35);
}

#[test]
fn metrics_of_etcd_3_7_explain_slow_writes_and_a_dead_member() {
    if has_etcd37() {
        metrics_explain_slow_writes_and_a_dead_member(Engine::Etcd37);
    }
}

#[test(Timed)]
fn the_first_demonstration_shows_fault_tolerance() {
    let machine = Machine::new();
    machine.ok(&["up", "c", "-d"]);
    let home = machine.home.path().to_str().unwrap();
    let variables = ["ETCD_TUI_HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"].map(|it| (it, home));
    let mut terminal = Terminal::run(50, 160, &variables, &["attach", "c"]);
    terminal.shows("Press K");
    terminal.press("b");
    terminal.shows("calls/s");
    terminal.press("K");
    terminal.press_until("y", "Press s to restart");
    terminal.wait("result", |screen| {
        ["killed: n", "leads after", "writes are there", " 0 failed"]
            .iter()
            .all(|it| screen.contents().contains(it))
    });
    terminal.press("s");
    terminal.shows("Press R");
    machine.ok(&["kill", "majority", "--cluster", "c"]);
    terminal.shows("writes have stopped");
    terminal.shows("next: start n");
    machine.ok(&["start", "all", "--cluster", "c"]);
    terminal.press("b");
    crate::support::eventually("no keys", || {
        match machine.run(&["get", "", "--prefix", "--count-only", "--cluster", "c"]) {
            (0, count) if count == "0\n" => Ok(()),
            (_, said) => Err(said),
        }
    });
}

#[test]
fn the_clients_screen_leads_to_a_cluster_with_proxies() {
    let machine = Machine::new();
    machine.ok(&["up", "c", "-d", "--nodes", "1"]);
    let home = machine.home.path().to_str().unwrap();
    let variables = ["ETCD_TUI_HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"].map(|it| (it, home));
    let mut terminal = Terminal::run(40, 140, &variables, &["attach", "c"]);
    terminal.shows("healthy");
    terminal.press("#\r");
    terminal.shows("To come back, press ~ and choose c.");
    terminal.press_until("y", "with-proxies");
    terminal.shows("No client");
}

/// Saves `cluster` as the context `prod` of `machine`, and opens it with write access.
fn open_as_prod(machine: &Machine, cluster: &Cluster) -> Terminal {
    machine.ok(&["context", "add", "prod", &cluster.endpoints().join(","), "--write"]);
    let home = machine.home.path().to_str().unwrap();
    let variables = ["ETCD_TUI_HOME", "XDG_RUNTIME_DIR", "XDG_CONFIG_HOME"].map(|it| (it, home));
    let mut terminal = Terminal::run(36, 200, &variables, &["connect", "prod"]);
    terminal.shows("healthy");
    terminal
}

#[test]
fn a_backup_store_is_named_filled_and_remembered() {
    let (machine, cluster) = (Machine::new(), Cluster::start(Engine::Ours, 1, &Cluster::QUICK));
    cluster.client(0).put("saved-key", "1").unwrap();
    let store = machine.home.path().join("store").display().to_string();
    let mut terminal = open_as_prod(&machine, &cluster);
    terminal.press("8");
    terminal.shows("No backup store is known");
    terminal.press(&format!("B{store}\r"));
    terminal.shows("its latest state, revision 2");
    cluster.client(0).put("later-key", "1").unwrap();
    terminal.press("B");
    terminal.shows("its latest state, revision 3");
    terminal.press(":read-only\rG\r");
    terminal.shows("saved-key");
    terminal.press("q");
    terminal.shows("prod REMOTE READ-ONLY");
    terminal.wait("the cursor on the oldest point", |screen| {
        ["Points in time 2/2", "Points in time 3/3"]
            .iter()
            .any(|title| screen.contents().contains(title))
    });
    assert!(machine.ok(&["context", "list", "--json"]).contains(&store));
}

#[test]
fn quitting_and_a_signal_name_the_unfinished_plan() {
    let (machine, mut cluster) = (Machine::new(), Cluster::start(Engine::Ours, 3, &[]));
    let mut terminal = open_as_prod(&machine, &cluster);
    let follower = cluster.follower();
    cluster.nodes[follower].kill();
    terminal.shows("at risk");
    terminal.press(&format!(":replace {}\r", cluster.nodes[follower].name));
    terminal.shows("as a learner");
    // Without a route to its host, the plan waits for the operator to start the new member.
    terminal.press_until("a", "waiting for it to join");
    terminal.press("2q");
    terminal.shows("Leave prod?");
    terminal.shows("is not finished");
    terminal.signal(nix::sys::signal::Signal::SIGTERM);
    terminal.wait("the way to resume", |screen| {
        !screen.alternate_screen() && screen.contents().contains("To resume, open prod")
    });
}
