//! What each release has stored opens whole. `record.py` makes the fixtures.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;

use playground::spec::ClusterSpec;
use serde_json::{Value, json};

use crate::support::client::Client;
use crate::support::machine::Machine;
use crate::support::node::Node;
use crate::support::terminal::Terminal;
use crate::support::tools::Engine;
use crate::support::{http, ports};

const MEMBERS: [&str; 4] = ["stopped", "killed", "snapshot-made", "snapshot-received"];
/// The values of `record.py`.
const ADVERTISED: &str = "--advertise-client-urls=http://member.invalid:2379";
const BASE_PORT: u16 = 12700;
const PASSWORD: &str = "secret";
/// `root:secret`.
const BASIC: &str = "Basic cm9vdDpzZWNyZXQ=";

/// The directory of each release's fixtures.
pub fn releases() -> Vec<PathBuf> {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/upgrades/releases");
    let mut releases: Vec<_> = fs::read_dir(all).unwrap().map(|it| it.unwrap().path()).collect();
    releases.sort();
    assert!(releases.len() >= 2, "{releases:?}");
    releases
}

pub fn read_json(file: &Path) -> Value {
    serde_json::from_slice(&fs::read(file).unwrap()).unwrap()
}

pub fn unpack(release: &Path, name: &str) -> tempfile::TempDir {
    let archive = release.join(format!("{name}.tar.gz"));
    // Shown if the test fails.
    println!("opening {}", archive.display());
    let root = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xzf"]).arg(archive).arg("-C").arg(root.path());
    assert!(tar.status().unwrap().success());
    root
}

/// A member that runs on the data directory of a fixture.
struct Opened {
    member: Node,
    /// The data has the peer URLs of absent members. Connections to them go here and are refused.
    nowhere: ports::Port,
    root: tempfile::TempDir,
}

impl Opened {
    fn new(release: &Path, name: &str) -> Self {
        let root = unpack(release, name);
        let mut member = Node::new(Engine::Ours, root.path(), "data");
        member.name = "member".to_owned();
        let mut opened = Self { member, nowhere: ports::reserve(), root };
        opened.start();
        opened
    }

    fn start(&mut self) {
        let proxy = format!("--peer-proxy=http://127.0.0.1:{}", self.nowhere.number);
        self.member.start(&[ADVERTISED, &proxy]);
        self.member.wait_healthy();
    }
}

/// Whether `now` has all that `then` has. Objects may have gained fields.
pub fn contains(now: &Value, then: &Value) -> bool {
    match (now, then) {
        (Value::Object(now), Value::Object(then)) => {
            then.iter().all(|(name, then)| now.get(name).is_some_and(|now| contains(now, then)))
        }
        (Value::Array(now), Value::Array(then)) => {
            now.len() == then.len() && now.iter().zip(then).all(|(now, then)| contains(now, then))
        }
        _ => now == then,
    }
}

/// Removes these fields at any depth.
fn without(mut value: Value, names: &[&str]) -> Value {
    let children: Vec<&mut Value> = match &mut value {
        Value::Object(fields) => {
            fields.retain(|name, _| !names.contains(&name.as_str()));
            fields.values_mut().collect()
        }
        Value::Array(items) => items.iter_mut().collect(),
        _ => Vec::new(),
    };
    children.into_iter().for_each(|child| *child = without(child.take(), names));
    value
}

/// Asserts that the member at `url` gives the answers that the release gave, but for what depends
/// on the time and for the fields `ignored`.
fn assert_same_answers(url: &str, fixture: &Path, ignored: &[&str]) {
    let ignored = [&["raft_term", "TTL", "ttl"], ignored].concat();
    let login = json!({"name": "root", "password": PASSWORD}).to_string();
    let login = http::send(url, "POST", "/v3/auth/authenticate", &[], &login).json();
    let token = login["token"].as_str();
    let answers = fs::read_to_string(fixture.join("answers.jsonl")).unwrap();
    assert!(answers.lines().count() > 20);
    for line in answers.lines() {
        let mut asked: Value = serde_json::from_str(line).unwrap();
        let then = asked["answer"].take();
        let path = asked["path"].as_str().unwrap();
        let (method, body, credential) = match path.starts_with("/v2") {
            true => ("GET", String::new(), token.and(Some(BASIC))),
            false => ("POST", asked["body"].to_string(), token),
        };
        let header = credential.map(|credential| ("Authorization", credential));
        let now = http::send(url, method, path, header.as_slice(), &body).json();
        assert_eq!(without(now, &ignored), without(then, &ignored), "{asked}");
    }
}

#[test]
fn data_directories_of_every_release_open_whole() {
    for release in releases() {
        for name in MEMBERS {
            let mut opened = Opened::new(&release, name);
            assert_same_answers(&opened.member.client_url(), opened.root.path(), &[]);
            // What the first start has migrated must survive a crash.
            opened.member.kill();
            opened.start();
            assert_same_answers(&opened.member.client_url(), opened.root.path(), &[]);
        }
    }
}

/// Files and directories below `directory` that were set aside.
fn copies(directory: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(directory).unwrap().map(Result::unwrap) {
        if entry.file_name().to_string_lossy().contains(".bad-") {
            found.push(entry.path());
        } else if entry.path().is_dir() {
            found.extend(copies(&entry.path()));
        }
    }
    found
}

#[test]
fn a_migration_leaves_no_copy_and_calls_nothing_damaged() {
    let mut findings = Vec::new();
    for release in releases() {
        for name in MEMBERS {
            let mut opened = Opened::new(&release, name);
            opened.member.stop();
            let log = opened.member.log();
            let messages = log.lines().filter_map(|line| serde_json::from_str::<Value>(line).ok());
            // Lines of the level `info` name the flags of the corruption check.
            let complaints = messages.filter(|line| {
                let text = if line["level"] == "info" { &line["msg"] } else { line };
                let text = text.to_string().to_lowercase();
                ["damage", "set aside", "unusable"].iter().any(|word| text.contains(word))
            });
            let copies = copies(&opened.member.directory);
            let found = copies.iter().map(|copy| copy.display().to_string());
            let found = found.chain(complaints.map(|line| line.to_string()));
            findings.extend(found.map(|found| format!("{}/{name}: {found}", release.display())));
        }
    }
    assert!(findings.is_empty(), "\n{}", findings.join("\n"));
}

#[test]
fn local_clusters_of_every_release_start_with_their_plan_data_and_journal() {
    // The plan names its ports, so only one checkout at a time can run this.
    let ports = File::create(std::env::temp_dir().join("etcd-tui-test-fixture-ports")).unwrap();
    ports.lock().unwrap();
    let mut journals = 0;
    for release in releases() {
        let (root, machine) = (unpack(&release, "local"), Machine::new());
        fs::rename(root.path().join("home"), machine.home.path()).unwrap();
        let plan = machine.directory("old").join("cluster.toml");
        let then: Value = toml::from_str(&fs::read_to_string(&plan).unwrap()).unwrap();
        let now = serde_json::to_value(ClusterSpec::load(&plan).unwrap()).unwrap();
        assert!(contains(&now, &then), "{now}\n{then}");

        machine.ok(&["up", "old", "-d"]);
        let changing = ["pid", "role", "term", "applied_index", "db_size", "version", "links"];
        let then = without(read_json(&root.path().join("ps.json")), &changing);
        let now = machine.await_health("old", "healthy");
        assert!(contains(&now, &then), "{now}\n{then}");
        for node in machine.nodes("old") {
            assert_same_answers(node["client_url"].as_str().unwrap(), root.path(), &["member_id"]);
        }
        if machine.home.path().join("journal").exists() {
            undo_the_deletion(&machine);
            journals += 1;
        }
    }
    assert!(journals > 0);
}

fn undo_the_deletion(machine: &Machine) {
    let client = Client::new(&format!("http://127.0.0.1:{BASE_PORT}"));
    assert_eq!(client.get("/undo/key", false), Ok(None));
    let home = machine.home.path().to_str().unwrap();
    let variables = [("ETCD_TUI_HOME", home), ("XDG_CONFIG_HOME", home)];
    let mut terminal = Terminal::run(36, 120, &variables, &["attach", "old"]);
    terminal.shows("3 of 3 voters serve");
    terminal.press(":journal\r");
    terminal.shows("etcdctl del -- /undo/key");
    terminal.press("U");
    terminal.shows("Brings back 1 key");
    terminal.press_until("y", "undo: delete /undo/key: done");
    assert_eq!(client.get("/undo/key", false), Ok(Some("deleted in the terminal UI".into())));
}

#[test]
fn the_previous_release_reads_a_context_of_this_one() {
    let Some(previous) = crate::upgrades::previous_release() else { return };
    let mut machine = Machine::new();
    machine.ok(&["context", "add", "prod", "a.invalid:2379", "--user", "alice", "--write"]);
    machine.program = previous;
    let listed = machine.ok(&["context", "list"]);
    assert!(listed.contains("a.invalid:2379") && listed.contains("alice"), "{listed}");
}

#[test]
fn drill_reports_of_every_release_are_read_whole_and_compared() {
    let reports: Vec<PathBuf> = releases().iter().map(|it| it.join("report.json")).collect();
    for file in &reports {
        let then = read_json(file);
        let report: drills::Report = serde_json::from_value(then.clone()).unwrap();
        assert!(contains(&serde_json::to_value(report).unwrap(), &then), "{}", file.display());
        let (first, this) = (reports[0].to_str().unwrap(), file.to_str().unwrap());
        let table = Machine::new().ok(&["drill", "compare", first, this]);
        assert!(table.contains(then["table"][0]["observed"].as_str().unwrap()), "{table}");
    }
}
