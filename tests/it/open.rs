//! `open`: snapshot files and data directories of every engine in the terminal UI, without their
//! cluster.

use std::path::Path;

use crate::support::cluster::Cluster;
use crate::support::etcdctl::{Etcdctl, Outcome};
use crate::support::machine::Machine;
use crate::support::tools::{self, Ctl, Engine};

/// One frame of the keys in a file.
fn keys(machine: &Machine, file: &Path) -> String {
    let frame = machine.ok(&["open", file.to_str().unwrap(), "--frame", "120x30", "keys"]);
    let left = std::fs::read_dir(machine.home.path().join("opened")).unwrap().count();
    assert_eq!(left, 0, "the temporary directory is deleted");
    frame
}

fn assert_shows_the_keys(frame: &str) {
    for text in ["SNAPSHOT FILE", "greeting", "hello", "leased"] {
        assert!(frame.contains(text), "no {text}:\n{frame}");
    }
}

fn start(engine: Engine) -> (Cluster, Etcdctl) {
    let cluster = Cluster::start(engine, 1, &Cluster::QUICK);
    let ctl = if engine == Engine::Etcd34 { Ctl::V34 } else { Ctl::V35 };
    let ctl = Etcdctl::new(ctl, &cluster.endpoints());
    ctl.ok(&["put", "greeting", "hello"]);
    (cluster, ctl)
}

/// Writes the key `leased`. That fails if its lease expires first.
fn put_leased(ctl: &Etcdctl, flags: &[&str], seconds: &str) -> Outcome {
    let granted = ctl.ok(&[flags, &["lease", "grant", seconds]].concat());
    let lease = format!("--lease={}", granted.split_whitespace().nth(1).unwrap());
    ctl.run(&[flags, &["put", "leased", "x", &lease]].concat())
}

fn enable_authentication(ctl: &Etcdctl) {
    ctl.ok(&["user", "add", "root:secret"]);
    ctl.run(&["role", "add", "root"]);
    ctl.ok(&["user", "grant-role", "root", "root"]);
    ctl.ok(&["auth", "enable"]);
}

fn its_snapshot_is_shown(engine: Engine) {
    if !tools::are_there([engine.program(), Ctl::V34.program(), Ctl::V35.program()]) {
        return;
    }
    let machine = Machine::new();
    let (_cluster, ctl) = start(engine);
    enable_authentication(&ctl);
    let file = machine.home.path().join("monday.db");
    let root = "--user=root:secret";
    crate::support::eventually("a snapshot before the end of a short lease", || {
        let put = put_leased(&ctl, &[root], "2");
        ctl.ok(&[root, "snapshot", "save", file.to_str().unwrap()]);
        if ctl.ok(&[root, "get", "leased"]).is_empty() { Err(put.err) } else { Ok(()) }
    });
    // Left behind by a killed process.
    let left = machine.home.path().join("opened/999999999");
    std::fs::create_dir_all(left.join("nodes")).unwrap();

    assert_shows_the_keys(&keys(&machine, &file));
    // The lease in the snapshot has expired long ago.
    assert_shows_the_keys(&keys(&machine, &file));

    let mut bytes = std::fs::read(&file).unwrap();
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    std::fs::write(&file, &bytes).unwrap();
    let path = file.to_str().unwrap();
    let why = machine.fails(1, &["open", path, "--frame", "120x30", "keys"]);
    assert!(why.contains("damaged"), "{why}");
    bytes[middle] ^= 1;
    std::fs::write(&file, &bytes[..bytes.len() - 7]).unwrap();
    let why = machine.fails(1, &["open", path, "--frame", "120x30", "keys"]);
    assert!(why.contains("truncated"), "{why}");
}

#[test]
fn a_snapshot_of_ours_is_shown() {
    its_snapshot_is_shown(Engine::Ours);
}

#[test]
fn a_snapshot_of_etcd_3_4_is_shown() {
    its_snapshot_is_shown(Engine::Etcd34);
}

#[test]
fn a_snapshot_of_etcd_3_5_is_shown() {
    its_snapshot_is_shown(Engine::Etcd35);
}

#[test]
fn the_data_of_an_etcd_is_shown_and_not_touched() {
    let engine = Engine::Etcd35;
    if !tools::are_there([engine.program(), Ctl::V35.program()]) {
        return;
    }
    let machine = Machine::new();
    let (mut cluster, ctl) = start(engine);
    put_leased(&ctl, &[], "600").ok();
    let directory = cluster.nodes[0].directory.clone();
    let database = directory.join("member/snap/db");
    // etcd writes the database within 0.1 s after a change.
    crate::support::eventually("the keys of a running member", || {
        let frame = keys(&machine, &directory);
        if frame.contains("leased") { Ok(()) } else { Err(frame) }
    });
    cluster.nodes[0].stop();
    let before = std::fs::read(&database).unwrap();
    let frame = keys(&machine, &database);
    assert!(frame.contains("greeting") && frame.contains("hello"), "{frame}");
    assert_eq!(std::fs::read(&database).unwrap(), before);
    cluster.restart(0);
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut packer = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    std::io::Write::write_all(&mut packer, bytes).unwrap();
    packer.finish().unwrap()
}

/// Saves a snapshot of a new member, and returns two packed files: with its SHA-256, and without.
fn packed_snapshots(machine: &Machine) -> [String; 2] {
    let cluster = Cluster::start(Engine::Ours, 1, &Cluster::QUICK);
    let path = |name: &str| machine.home.path().join(name).to_str().unwrap().to_owned();
    machine.ok(&[
        "snapshot",
        "save",
        &path("plain"),
        "--endpoints",
        &cluster.nodes[0].client_url(),
    ]);
    let bytes = std::fs::read(path("plain")).unwrap();
    std::fs::write(path("hashed"), gzip(&bytes)).unwrap();
    std::fs::write(path("copied"), gzip(&bytes[..bytes.len() - 32])).unwrap();
    [path("hashed"), path("copied")]
}

#[test]
fn every_command_reads_a_packed_snapshot_with_and_without_its_hash() {
    let machine = Machine::new();
    let [hashed, copied] = packed_snapshots(&machine);
    let status = |file: &str| machine.ok(&["snapshot", "status", file]);
    assert_eq!(status(&hashed), status(&hashed.replace("hashed", "plain")));
    let why = machine
        .fails(1, &["snapshot", "restore", &copied, "--data-dir", &format!("{copied}.etcd")]);
    assert!(why.contains("add --skip-hash-check"), "{why}");
    for (name, file) in [("a", &hashed), ("b", &copied)] {
        assert!(keys(&machine, Path::new(file)).contains("SNAPSHOT FILE"));
        let data_dir = format!("--data-dir={file}.etcd");
        let said = machine.ok(&["snapshot", "restore", file, &data_dir, "--allow-missing-hash"]);
        assert!(said.contains("etcd cannot start on it"), "{said}");
        machine.ok(&["up", name, "-d", "-n", "1", "--from-snapshot", file]);
        machine.ok(&["stop", "all", "--cluster", name]);
        machine.ok(&["restore", file, "--cluster", name]);
    }
}

#[test]
fn a_directory_for_etcd_is_made_by_its_own_tool_only() {
    if !tools::are_there([tools::etcdutl()]) {
        return;
    }
    let machine = Machine::new();
    let etcdutl = format!("--etcdutl={}", tools::etcdutl().unwrap().display());
    let files = packed_snapshots(&machine);
    for file in &files {
        let data_dir = format!("--data-dir={file}.etcd");
        let said =
            machine.ok(&["snapshot", "restore", file, &data_dir, &etcdutl, "--allow-missing-hash"]);
        assert!(said.contains("the directory is for etcd;"), "{said}");
        assert!(Path::new(&format!("{file}.etcd/member/snap/db")).is_file());
    }
    std::os::unix::fs::symlink(&machine.program, machine.home.path().join("etcdutl")).unwrap();
    let mut restore = machine.command(&["snapshot", "restore", &files[0], "--engine=etcd"]);
    let output =
        restore.env("PATH", machine.home.path()).current_dir(machine.home.path()).output().unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("not on the path"), "{output:?}");
}

#[test]
fn a_file_that_is_still_loading_leaves_no_copy() {
    use nix::sys::signal::{Signal, kill};
    let machine = Machine::new();
    // Nobody writes to it, so the loading never ends.
    let pipe = machine.home.path().join("pipe");
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    for signal in [Signal::SIGINT, Signal::SIGHUP, Signal::SIGKILL] {
        let mut open =
            machine.command(&["open", pipe.to_str().unwrap(), "--frame", "80x24", "keys"]);
        let mut child = open.stderr(std::process::Stdio::null()).spawn().unwrap();
        let directory = machine.home.path().join(format!("opened/{}", child.id()));
        crate::support::eventually("the directory", || {
            std::fs::metadata(directory.join("lock")).map_err(|it| it.to_string())
        });
        kill(nix::unistd::Pid::from_raw(child.id() as i32), signal).unwrap();
        child.wait().unwrap();
        if signal == Signal::SIGKILL {
            machine.ok(&["ls"]);
        }
        assert!(!directory.exists(), "{signal}");
    }
}
