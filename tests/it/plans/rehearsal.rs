//! The diagnosis and the restore on a local cluster. `tests/incidents` has them on real hosts.

use serde_json::Value;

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
    assert!(status == 1 && said.contains("are discarded; "), "{said}");
    assert!(ok("get key").contains("new"));
    ok(&format!("restore {backup} --write --force"));
    assert!(ok("get key").contains("old"));
}
