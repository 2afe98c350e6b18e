//! Runs `tests/upgrades/scripts.txt` with the previous release and with this one, and compares the results.
//!
//! Invariant: both releases meet the same clusters, with the same addresses, ids and revisions. The file states
//! each exit code, so a line cannot pass because it fails with both.

use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::Value;

use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::machine::Machine;
use crate::support::tools::{self, Ctl, Engine};

/// Fields for people, whose wording may change.
const SENTENCES: [&str; 5] = ["text", "why", "reason", "manual", "title"];

/// In the order of the columns.
#[derive(Clone, Copy, Debug)]
enum Caller {
    Root,
    Restricted,
    WithVariables,
}

struct Line {
    codes: Vec<String>,
    comparison: String,
    command: String,
}

fn read(file: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file)).unwrap()
}

fn lines() -> Vec<Line> {
    let parse = |line: &str| {
        let (columns, command) = line.split_once(" $ ").unwrap();
        let mut codes: Vec<String> = columns.split_whitespace().map(str::to_owned).collect();
        Line { comparison: codes.pop().unwrap(), codes, command: command.to_owned() }
    };
    let text = read("tests/upgrades/scripts.txt");
    text.lines().filter(|line| !line.is_empty() && !line.starts_with('#')).map(parse).collect()
}

/// The standard output of each line. Like cron, it gives them no terminal and few variables.
fn run(program: &Path, caller: Caller, lines: &[Line], clusters: &[Cluster; 2]) -> Vec<String> {
    let machine = Machine::new();
    let home = machine.home.path().to_str().unwrap();
    fs::create_dir(format!("{home}/bin")).unwrap();
    for (name, file) in [("etcd-tui", program), ("etcdctl", &Ctl::V35.program().unwrap())] {
        std::os::unix::fs::symlink(file.canonicalize().unwrap(), format!("{home}/bin/{name}"))
            .unwrap();
    }
    let shell = |script: &str| {
        let mut command = Command::new("sh");
        command.args(["-ec", script]).current_dir(home).env_clear();
        command.envs(["HOME", "ETCD_TUI_HOME", "XDG_RUNTIME_DIR"].map(|name| (name, home)));
        command.env("PATH", format!("{home}/bin:/usr/bin:/bin"));
        command
            .env("PROD", &clusters[0].endpoints()[0])
            .env("STAGING", &clusters[1].endpoints()[0]);
        command.env("CALLER", format!("{caller:?}")).output().unwrap()
    };
    let prepared = shell(&read("tests/upgrades/scripts-setup.sh"));
    assert!(prepared.status.success(), "{prepared:?}");
    let run_line = |line: &Line| {
        let attempt = || {
            let output = shell(&format!(". ./profile; {}", line.command));
            if output.status.code() != Some(line.codes[caller as usize].parse().unwrap()) {
                return Err(format!("{} with {}: {output:?}", line.command, program.display()));
            }
            Ok(String::from_utf8(output.stdout).unwrap().replace(home, "~"))
        };
        if line.comparison == "await" {
            eventually("the exit code", attempt)
        } else {
            attempt().unwrap()
        }
    };
    lines.iter().map(run_line).collect()
}

/// What a reader of the old document misses in the new one. The fields in `varying` keep only their type, unless
/// they were null.
fn differences(path: &str, then: &Value, now: &Value, varying: &[&str]) -> Vec<String> {
    let mut found = Vec::new();
    let varies = varying.iter().chain(&SENTENCES).any(|name| path.ends_with(&format!(".{name}")));
    match (then, now) {
        (Value::Null, _) if varies => {}
        _ if varies && std::mem::discriminant(then) == std::mem::discriminant(now) => {}
        (Value::Object(then), Value::Object(now)) => {
            for (name, then) in then {
                let path = format!("{path}.{name}");
                match now.get(name) {
                    Some(now) => found.extend(differences(&path, then, now, varying)),
                    None => found.push(format!("{path} is missing")),
                }
            }
        }
        (Value::Array(then), Value::Array(now)) if then.len() == now.len() => {
            for (then, now) in then.iter().zip(now) {
                found.extend(differences(path, then, now, varying));
            }
        }
        _ if then == now => {}
        _ => found.push(format!("{path} was {then}, and is {now}")),
    }
    found
}

/// Without hosts, all contexts of one name share a lock on this machine, and other tests have a `prod` too.
fn without_waits_for_the_lock(mut document: Value) -> Value {
    if let Some(checks) = document.get_mut("checks").and_then(Value::as_array_mut) {
        checks.retain(|check| {
            check["rule"] != "lock" || !check["text"].as_str().unwrap().starts_with("waiting: ")
        });
    }
    document
}

fn compare(caller: Caller) {
    let Some(previous) = tools::previous_release() else { return };
    if !tools::are_there([Engine::Etcd35.program(), Ctl::V35.program()]) {
        return;
    }
    let mut lines = lines();
    lines.retain(|line| line.codes[caller as usize] != "-");
    let flags = [Cluster::QUICK, ["--unsafe-no-fsync", "--bcrypt-cost=4"]].concat();
    // Later versions write their storage version after some seconds, and snapshots would differ by that.
    let mut clusters = [(); 2].map(|()| Cluster::start(Engine::Etcd35, 1, &flags));
    clusters.iter().for_each(Cluster::wait_for_version);
    let then = run(&previous, caller, &lines, &clusters);
    for cluster in &mut clusters {
        cluster.nodes[0].kill();
        fs::remove_dir_all(&cluster.nodes[0].directory).unwrap();
        cluster.restart(0);
        cluster.wait_for_version();
    }
    let now = run(env!("CARGO_BIN_EXE_etcd-tui").as_ref(), caller, &lines, &clusters);
    let mut report = String::new();
    for (line, (then, now)) in lines.iter().zip(then.into_iter().zip(now)) {
        let documents = |text: &str| -> Value {
            let all = serde_json::Deserializer::from_str(text).into_iter::<Value>();
            let all = all.map(|document| document.map(without_waits_for_the_lock));
            all.collect::<Result<_, _>>().unwrap_or_else(|_| panic!("{}: {text}", line.command))
        };
        let found = match &line.comparison.split([':', ',']).collect::<Vec<_>>()[..] {
            ["code" | "await"] => Vec::new(),
            ["bytes"] => differences("the output", &then.into(), &now.into(), &[]),
            ["json", varying @ ..] => differences("", &documents(&then), &documents(&now), varying),
            other => panic!("{other:?} is no comparison"),
        };
        if !found.is_empty() {
            report += &format!("\n{}\n  {}", line.command, found.join("\n  "));
        }
    }
    assert!(report.is_empty(), "{report}");
}

#[test]
fn scripts_of_root_get_the_same_results() {
    compare(Caller::Root);
}

#[test]
fn scripts_of_a_restricted_user_get_the_same_results() {
    compare(Caller::Restricted);
}

#[test]
fn scripts_with_the_variables_of_etcdctl_get_the_same_results() {
    compare(Caller::WithVariables);
}

#[test]
fn the_scripts_have_the_lines_of_the_manual() {
    let scripts = read("tests/upgrades/scripts.txt");
    for page in ["scripts", "get-and-put", "space", "continuous-backup"] {
        for line in read(&format!("docs/how-to/{page}.md")).lines() {
            if line.starts_with("    ")
                && let Some(start) = line.find("etcd-tui ")
            {
                let command = line[start..].split(" #").next().unwrap().trim();
                assert!(
                    scripts.contains(command),
                    "scripts.txt lacks this of {page}.md: {command}"
                );
            }
        }
    }
}
