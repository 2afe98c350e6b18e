//! Command lines and supervisors of different releases work together.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::net::{UnixListener, UnixStream};
use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use crate::support::client::Client;
use crate::support::machine::{Machine, is_alive};
use crate::upgrades::fixtures::{read_json, releases};

fn today() -> PathBuf {
    env!("CARGO_BIN_EXE_etcd-tui").into()
}

/// Starts a cluster with one program, uses and stops it with another, and starts it with today's.
fn use_cluster(supervisor: &Path, command_line: &Path) {
    let mut machine = Machine::new();
    machine.program = supervisor.into();
    machine.ok(&["up", "c", "-d", "-n", "1"]);
    machine.program = command_line.into();
    let view = machine.await_health("c", "healthy");
    assert!(view["reason"].as_str().unwrap().starts_with("1 of 1 voters"), "{view}");
    let url = view["nodes"][0]["client_url"].as_str().unwrap();
    Client::new(url).put("key", "value").unwrap();
    assert!(machine.ok(&["env", "c"]).contains(url));
    assert!(machine.ok(&["ls"]).contains("running"));
    assert!(machine.ok(&["logs", "c"]).contains("ready to serve client requests"));
    assert!(machine.ok(&["attach", "c", "--frame", "80x20", "cluster"]).contains("n1"));
    machine.ok(&["restart", "n1", "--cluster", "c"]);
    let pid = machine.node("c", "n1")["pid"].as_i64().unwrap();
    let signals = |machine: &Machine| machine.ok(&["logs", "c"]).matches("received signal").count();
    let before = signals(&machine);
    machine.ok(&["down", "c"]);
    assert!(!is_alive(pid));
    assert_eq!(signals(&machine), before + 1, "the node got SIGTERM");
    machine.program = today();
    machine.ok(&["up", "c", "-d"]);
    assert_eq!(Client::new(url).get("key", false), Ok(Some("value".into())));
}

#[test]
fn the_command_line_works_with_the_previous_supervisor() {
    let Some(previous) = crate::upgrades::previous_release() else { return };
    use_cluster(&previous, &today());
}

#[test]
fn the_previous_command_line_works_with_the_supervisor() {
    let Some(previous) = crate::upgrades::previous_release() else { return };
    use_cluster(&today(), &previous);
}

/// As after an installation in place of the program of a running supervisor.
#[test]
fn the_previous_supervisor_runs_nodes_of_this_release() {
    let Some(previous) = crate::upgrades::previous_release() else { return };
    let mut machine = Machine::new();
    machine.program = previous;
    let mut up = machine.command(&["up", "c", "-d", "-n", "1"]);
    let output = up.env("ETCD_TUI_NODE_BIN", today()).output().unwrap();
    assert!(output.status.success(), "{output:?}");
    let pid = &machine.await_health("c", "healthy")["nodes"][0]["pid"];
    assert_eq!(fs::read_link(format!("/proc/{pid}/exe")).unwrap(), today().canonicalize().unwrap());
}

/// Creates the cluster `old` with a supervisor that sends this hello and this view. Like those of
/// 57e3135c, it closes the connection at any request but `view` and `down`.
fn play_supervisor(machine: &Machine, hello: Value, view: Value) {
    let directory = machine.directory("old");
    fs::create_dir_all(&directory).unwrap();
    let plan = playground::spec::ClusterSpec::new("old", 3, 12700, 1, false);
    plan.save(&directory.join("cluster.toml")).unwrap();
    let socket = playground::Home::new(machine.home.path()).cluster("old").announce_socket();
    let socket = socket.unwrap();
    let listener = UnixListener::bind(&socket).unwrap();
    std::thread::spawn(move || {
        for mut stream in listener.incoming().map(Result::unwrap) {
            writeln!(stream, "{hello}").unwrap();
            for line in BufReader::new(stream.try_clone().unwrap()).lines().map_while(Result::ok) {
                let call: Value = serde_json::from_str(&line).unwrap();
                let reply = match &call["request"] {
                    request if request == "view" => json!({"view": view}),
                    request if request.get("down").is_some() => {
                        fs::remove_file(&socket).unwrap();
                        json!({"done": [format!("down with version {}", call["version"])]})
                    }
                    _ => break,
                };
                let answer = json!({"answer": {"id": call["id"], "result": {"Ok": reply}}});
                writeln!(stream, "{answer}").unwrap();
            }
        }
    });
}

#[test]
fn the_command_line_reads_what_the_supervisor_of_every_release_sent() {
    for release in releases() {
        let (machine, sent) = (Machine::new(), read_json(&release.join("supervisor.json")));
        let (hello, view) = (&sent[0], &sent[1]["answer"]["result"]["Ok"]["view"]);
        play_supervisor(&machine, hello.clone(), view.clone());
        let shown = machine.ps("old");
        assert!(shown["reason"].as_str().unwrap().starts_with("3 of 3 voters serve"), "{shown}");
        assert_eq!(shown["links"], view["links"]);
        for field in ["name", "state", "pid", "role", "member_id", "client_url"] {
            assert_eq!(shown["nodes"][2][field], view["nodes"][2][field]);
        }
        assert!(machine.ok(&["env", "old"]).contains("127.0.0.1:12720"));
        let versions = &hello["hello"];
        if versions["version"] == 2 {
            let refusal = machine.fails(1, &["login", "old", "--user", "root:secret"]);
            assert!(refusal.contains("of an earlier release"), "{refusal}");
        }
        let newest = versions.get("newest").unwrap_or(&versions["version"]);
        assert_eq!(machine.ok(&["down", "old"]), format!("down with version {newest}\n"));
    }
}

#[test]
fn a_supervisor_refuses_what_it_does_not_know_and_keeps_the_connection() {
    let machine = Machine::new();
    machine.ok(&["up", "c", "-d", "-n", "1"]);
    let socket = fs::read_link(machine.directory("c").join("socket")).unwrap();
    let mut stream = UnixStream::connect(socket).unwrap();
    let mut lines = BufReader::new(stream.try_clone().unwrap()).lines();
    let mut next = || serde_json::from_str::<Value>(&lines.next().unwrap().unwrap()).unwrap();
    let hello = next();
    assert_eq!(hello["hello"]["version"], 4, "clients of c834a619 accept no other");
    assert_eq!(hello["hello"]["newest"], protocol::request::VERSION);
    for (call, result) in [
        (json!({"id": 1, "request": {"of_a_later_release": {}}}), "Err"),
        (json!({"id": 2, "version": 99, "request": "view"}), "Err"),
        (json!({"id": 3, "request": "view"}), "Ok"),
    ] {
        writeln!(stream, "{call}").unwrap();
        let answer = next()["answer"].take();
        assert!(answer["id"] == call["id"] && answer["result"].get(result).is_some(), "{answer}");
    }
}
