//! The diagnosis and the restore on a local cluster. `tests/incidents` has them on real hosts.

use std::fs::File;
use std::os::unix::fs::FileExt as _;

use serde_json::Value;

use crate::support::eventually;
use crate::support::machine::Machine;

#[test]
fn the_next_step_of_check_runs_and_a_restore_rolls_back() {
    let machine = Machine::new();
    let ok = |line: &str| machine.ok(&line.split(' ').collect::<Vec<_>>());
    let next = || {
        let output = machine.command(&["check", "--json", "--skip=metrics"]).output().unwrap();
        serde_json::from_slice::<Value>(&output.stdout).unwrap()["next"].take()
    };
    let backup = machine.home.path().join("backup.db").display().to_string();
    ok("up -d --nodes 1");
    ok("put key old");
    ok(&format!("snapshot save {backup} --cluster default"));
    ok("put key new");
    ok("kill n1");

    let step = next();
    assert_eq!(step["cause"], "stopped", "{step}");
    machine
        .ok(&Vec::from_iter(step["command"].as_array().unwrap().iter().filter_map(Value::as_str)));
    assert_eq!(next(), Value::Null);

    let (status, said) = machine.run(&["restore", &backup, "--write"]);
    assert!(status == 1 && said.contains("are discarded: "), "{said}");
    assert!(ok("get key").contains("new"));
    ok(&format!("restore {backup} --write --force"));
    assert!(ok("get key").contains("old"));
}

#[test]
fn a_damaged_log_is_told_from_a_stopped_node() {
    let machine = Machine::new();
    machine.ok(&["up", "-d"]);
    machine.ok(&["kill", "n2"]);
    let wal = machine.directory("default").join("nodes/n2/data/member/wal");
    let mut files = wal.read_dir().unwrap().map(|entry| entry.unwrap().path());
    let segment = files.find(|path| path.extension().is_some_and(|end| end == "wal")).unwrap();
    let advises = |command: &str| {
        for asked in [&["ps"][..], &["check", "--skip=metrics"]] {
            eventually(command, || match machine.run(asked).1 {
                said if said.contains(&format!("Next:  etcd-tui {command} ")) => Ok(()),
                said => Err(said),
            });
        }
    };
    advises("start n2");
    File::options().write(true).open(segment).unwrap().write_all_at(&[0xa5; 30], 10).unwrap();
    machine.fails(1, &["start", "n2"]);
    advises("replace n2");
}
