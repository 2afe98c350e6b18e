//! The JSON fields and exit codes that scripts rely on.

use std::collections::BTreeSet;
use std::path::Path;

use serde_json::Value;

use crate::support::machine::Machine;
use crate::support::tools::{Engine, are_there};
use crate::upgrades::fixtures::{read_json, releases};
use crate::upgrades::recorded::assert_recorded;

const SHORT_LOAD: &str = "--duration 1s --clients 1 --connections 1 --keys 1 --rate 20 --json";

/// Adds the path of each field, in the notation of jq.
fn add_fields(path: &str, value: &Value, found: &mut BTreeSet<String>) {
    match value {
        // Its keys are the texts of errors.
        Value::Object(_) if path.ends_with(".errors") => {}
        // A busy machine makes a healthy cluster slow, which has a step too. So steps are listed once, wherever they are.
        Value::Object(_) if path.ends_with(".next") || path.ends_with(".later[]") => {
            add_fields("a next or later step: ", value, found);
        }
        Value::Object(fields) => {
            for (name, value) in fields {
                let path = format!("{path}.{name}");
                add_fields(&path, value, found);
                found.insert(path);
            }
        }
        Value::Array(items) => {
            items.iter().for_each(|item| add_fields(&format!("{path}[]"), item, found));
        }
        _ => {}
    }
}

fn run(machine: &Machine, line: &str) -> String {
    machine.ok(&line.split(' ').collect::<Vec<_>>())
}

#[test]
fn no_json_field_is_lost() {
    let machine = Machine::new();
    run(&machine, "up c -d -n 3");
    let url = machine.node("c", "n1")["client_url"].as_str().unwrap().to_owned();
    let file = machine.home.path().join("snapshot.db").display().to_string();
    run(&machine, &format!("snapshot save {file} --endpoints {url}"));
    let mut found = BTreeSet::new();
    let mut add = |name: &str, arguments: &str| {
        // Some commands have their result in the exit code.
        let line = format!("{name} {arguments}");
        let output = machine.command(&line.split(' ').collect::<Vec<_>>()).output().unwrap();
        let document =
            serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
        add_fields(&format!("{name}: "), &document, &mut found);
    };
    add("ls", "--json");
    add("env", "c --json");
    add("drill list", "--json");
    add("snapshot status", &format!("{file} -w json"));
    add("bench put", &format!("--cluster c {SHORT_LOAD}"));
    let keys = machine.home.path().join("keys.json");
    std::fs::write(&keys, r#"[{"key":"a","value":"1"}]"#).unwrap();
    add("import", &format!("{} --cluster c --json", keys.display()));
    add("export", &format!("{}.yaml --cluster c --json", keys.display()));
    add("diff", "--revision 1 --cluster c --json");
    add("undo", "--cluster c --json");
    add("undo --list", "--cluster c --json");
    add("put-back", "a --revision 2 --cluster c --json");
    std::fs::write(&keys, r#"[{"key":"/registry/pods/a/b","value":"1"}]"#).unwrap();
    run(&machine, &format!("import {} --cluster c", keys.display()));
    add("du", "c --json");
    add("free-space", "c --dry-run --json");
    add("check", "c --json");
    add("report", "c --json");
    for fault in ["delay 5", "rate 10000", "flap 900/100"] {
        run(&machine, &format!("link --cluster c leader>rest {fault}"));
        add("ps", "c --json");
    }
    for line in [
        "heal",
        "wait healthy",
        "up",
        "backup",
        "put k v",
        "get k",
        "del k",
        "replace n1 --dry-run",
        "kill n1",
    ] {
        add(line, "--cluster c --json");
    }
    // These have a step with a command, and a manual one.
    add("check", "c --json");
    add("check", "missing --json");
    let logs = concat!(env!("CARGO_MANIFEST_DIR"), "/tui/operations/recorded-logs/3.7");
    add("check --logs", &format!("{logs}/cp1.log.gz {logs}/cp2.log.gz {logs}/cp3.log.gz --json"));
    add("check --since", "1h missing --json");
    add("snapshot save", &format!("{file} --cluster c --json"));
    add("backup --to", &format!("{file}.store --cluster c --json"));
    add("snapshot status --json", &format!("{file}.store"));
    add("context add", &format!("p {url} --json"));
    for line in ["context list", "context test p", "config", "app list", "drill rollback"] {
        add(line, "--json");
    }
    let data = |node| format!("{}/nodes/{node}/data", machine.directory("c").display());
    add("doctor", &format!("{} {} --json", data("n1"), data("n2")));
    let side = health::sides::Side {
        prefixes: vec![health::sides::Prefix { prefix: "a/".into(), keys: 1 }],
        ..Default::default()
    };
    add_fields("a next or later step: ", &serde_json::json!({ "sides": [side] }), &mut found);
    // These reports have outages and an application, which a short drill would lack.
    for release in releases() {
        let report = serde_json::from_value(read_json(&release.join("report.json")));
        let report: drills::Report = report.unwrap();
        add_fields("drill run: ", &serde_json::from_str(&report.json()).unwrap(), &mut found);
    }
    assert_recorded("json.txt", &found);
}

#[test]
fn no_json_field_of_a_comparison_is_lost() {
    if !are_there([Engine::Etcd35.program()]) {
        return;
    }
    let etcd = Engine::Etcd35.program().unwrap();
    let line =
        format!("bench compare put -n 1 --pairs 1 --etcd-bin {} {SHORT_LOAD}", etcd.display());
    let comparison = serde_json::from_str(&run(&Machine::new(), &line)).unwrap();
    let mut found = BTreeSet::new();
    add_fields("bench compare: ", &comparison, &mut found);
    assert_recorded("json-with-etcd.txt", &found);
}

/// Each line of the list is an exit code and the arguments that give it, in this order.
#[test]
fn no_exit_code_changes() {
    let list =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/upgrades/interface/exit-codes.txt");
    let machine = Machine::new();
    for line in std::fs::read_to_string(list).unwrap().lines() {
        let words: Vec<&str> = line.split(' ').collect();
        let output = machine.command(&words[1..]).current_dir(machine.home.path()).output();
        let output = output.unwrap();
        assert_eq!(output.status.code(), words[0].parse().ok(), "{line}: {output:?}");
    }
}
