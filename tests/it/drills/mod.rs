//! Drills on the command line, with real clusters: reports, cleanup after a stop or a kill, and the
//! detection of clusters that break etcd's guarantees.
//!
//! Proxies of this test, between the clients and a node, break the guarantees: production code has
//! no switch for that.

pub mod catalogue;
mod faulty_proxy;

use std::collections::BTreeMap;
use std::fs;
use std::io::{BufRead as _, BufReader};
use std::path::Path;
use std::process::Stdio;

use crate::support::{eventually, machine::Machine};
use drills::{Drill, Report, run};
use faulty_proxy::{BrokenGuarantee, FaultyProxy};
use playground::Home;
use protocol::application::ApplicationKind;
use protocol::drill::{DrillProgress, Verdict};
use serde_json::Value;
use tokio::sync::watch;

/// Options for a drill on a temporary cluster.
fn options(machine: &Machine) -> run::RunOptions {
    run::RunOptions {
        home: Home::new(machine.home.path()),
        program: Path::new(env!("CARGO_BIN_EXE_etcd-tui")).to_path_buf(),
        version: "test".into(),
        cluster: None,
        remote: None,
        engine: Default::default(),
        seed: 1,
        application: None,
        detours: BTreeMap::new(),
        extras: Default::default(),
    }
}

fn clusters(machine: &Machine) -> Vec<String> {
    let listed: Value = serde_json::from_str(&machine.ok(&["ls", "--json"])).unwrap();
    let names = listed.as_array().unwrap().iter();
    names.map(|it| it["cluster"].as_str().unwrap().to_string()).collect()
}

#[test(Timed)]
fn a_drill_that_kills_the_leader_passes_and_is_reported_in_every_format() {
    let machine = Machine::new();
    let out = machine.home.path().join("out");
    let arguments = ["drill", "run", "kill-leader", "--ci", "--seed", "7", "--out"];
    let said = machine.ok(&[&arguments[..], &[out.to_str().unwrap()]].concat());
    assert!(said.starts_with("PASS"), "{said}");
    let read = |name: &str| fs::read_to_string(out.join(name)).unwrap();
    let report: Value = serde_json::from_str(&read("kill-leader.json")).unwrap();
    assert_eq!(report["schema_version"], 2);
    assert_eq!(report["drill"], "kill-leader");
    assert_eq!(report["engine"], "builtin");
    assert_eq!(report["verdict"], "PASS");
    assert_eq!(report["repeat"], "etcd-tui drill run kill-leader --seed 7");
    assert_eq!(report["consistency"]["equal_hashes"], 3);
    assert!(report["consistency"]["acknowledged_writes"].as_u64().unwrap() > 100);
    let outage = &report["table"].as_array().unwrap().iter().find(|row| row["what"] == "put");
    // The other members replace a dead leader so fast that there may be no outage.
    assert!(outage.unwrap()["outage_ms"].is_u64());
    assert!(read("kill-leader.md").contains("## Expected and observed"));
    assert!(read("kill-leader.html").contains("<svg"));
    assert!(read("kill-leader.junit.xml").contains("failures=\"0\""));
    let json = out.join("kill-leader.json");
    let both = [json.to_str().unwrap(), json.to_str().unwrap()];
    let compared = machine.ok(&["drill", "compare", both[0], both[1]]);
    assert!(compared.contains("| verdict | PASS | PASS |") && compared.contains("+0 ms"));
    assert!(clusters(&machine).is_empty(), "its own cluster is gone");
}

#[test(Timed)]
fn the_cluster_is_restored_after_a_drill_was_stopped_or_killed() {
    let machine = Machine::new();
    machine.ok(&["up", "x", "--nodes", "3", "--detach"]);
    let broken = || machine.nodes("x").iter().any(|node| node["state"] != "running");
    let begin = || {
        let arguments = ["drill", "run", "kill-majority", "--cluster", "x", "--ci"];
        let child = machine.command(&arguments).stdout(Stdio::null()).spawn().unwrap();
        eventually("the drill kills", || match broken() {
            true => Ok(()),
            false => Err("every node runs".into()),
        });
        child
    };
    let signal = |child: &std::process::Child, signal| {
        let pid = nix::unistd::Pid::from_raw(i32::try_from(child.id()).unwrap());
        nix::sys::signal::kill(pid, signal).unwrap();
    };
    let mut stopped = begin();
    signal(&stopped, nix::sys::signal::Signal::SIGINT);
    assert_eq!(stopped.wait().unwrap().code(), Some(130));
    assert!(!broken(), "it was rolled back");
    let mut killed = begin();
    signal(&killed, nix::sys::signal::Signal::SIGKILL);
    killed.wait().unwrap();
    let (status, said) = machine.run(&["drill", "run", "kill-leader", "--cluster", "x", "--ci"]);
    assert!(status == 3 && said.contains("drill rollback"), "{status}: {said}");
    let said = machine.ok(&["drill", "rollback"]);
    assert!(said.contains("kill-majority on cluster x is rolled back"), "{said}");
    assert!(!broken());
    assert!(machine.ok(&["drill", "rollback"]).contains("no drill was interrupted"));
}

#[test(Timed)]
fn time_in_which_a_drill_did_not_run_does_not_count_against_its_limits() {
    use nix::sys::signal::{Signal, kill};
    let machine = Machine::new();
    machine.ok(&["up", "x", "--nodes", "3", "--detach"]);
    let steps = r#"
abort_after = "7s"
[[step]]
do = "kill n3"
[[step]]
do = "await node n3 running within 6s"
[[expect]]
lane = "watch"
at = "n1"
outage_at_most = "6s"
says = "events continue"
"#;
    let file = machine.home.path().join("suspended.toml");
    fs::write(&file, faulty_drill("machine", steps)).unwrap();
    let mut command = machine.command(&["drill", "run", file.to_str().unwrap(), "--cluster", "x"]);
    let mut drill = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(drill.stderr.take().unwrap()).lines().map(Result::unwrap);
    assert!(progress.any(|line| line.contains("kill n3:")));
    let pid = nix::unistd::Pid::from_raw(i32::try_from(drill.id()).unwrap());
    kill(pid, Signal::SIGSTOP).unwrap();
    let (started, said) = machine.run(&["start", "n3", "--cluster", "x"]);
    // This is the fault: a suspension that is longer than every limit of the drill.
    std::thread::sleep(std::time::Duration::from_secs(8));
    kill(pid, Signal::SIGCONT).unwrap();
    assert_eq!(started, 0, "{said}");
    let said = String::from_utf8(drill.wait_with_output().unwrap().stdout).unwrap();
    assert!(said.contains("\nPASS: ") && said.contains("while the machine ran"), "{said}");
}

#[test]
fn an_invalid_drill_is_refused_at_once() {
    let machine = Machine::new();
    let (status, said) = machine.run(&["drill", "run", "nonsense"]);
    assert!(status == 2 && said.contains("drill list"), "{said}");
    let file = machine.home.path().join("wrong.toml");
    let text = drills::catalogue::text("kill-leader").unwrap().replace("kill leader", "hug leader");
    fs::write(&file, text).unwrap();
    let (status, said) = machine.run(&["drill", "run", file.to_str().unwrap()]);
    assert!(status == 2 && said.contains("wrong.toml:") && said.contains("steps are"), "{said}");
    let listed: Value = serde_json::from_str(&machine.ok(&["drill", "list", "--json"])).unwrap();
    assert!(listed.as_array().unwrap().len() > 20);
    assert!(machine.ok(&["drill", "show", "kill-majority"]).contains("possibly with old data"));
    let (status, said) = machine.run(&["drill", "run", "quota", "--cluster", "absent", "--ci"]);
    assert!(status == 3 && said.contains("absent"), "{status}: {said}");
}

#[test(Timed)]
fn drills_restore_lost_data_and_keep_foreign_members_out() {
    let machine = Machine::new();
    let said = machine.ok(&["drill", "run", "restore", "wrong-token", "--ci"]);
    assert_eq!(said.matches("PASS ").count(), 2, "{said}");
    // A drill that loses data never runs on a user's cluster.
    machine.ok(&["up", "x", "--nodes", "1", "--detach"]);
    let (status, said) = machine.run(&["drill", "run", "restore", "--cluster", "x", "--ci"]);
    assert!(status == 4 && said.contains("loses all data on purpose"), "{status}: {said}");
    let (status, said) = machine.run(&["restore", "--cluster", "x"]);
    assert!(status == 1 && said.contains("stop all --cluster x"), "{status}: {said}");
}

/// Runs a drill on cluster `x` whose nodes are reached through faulty proxies.
fn run_with_faulty_member(machine: &Machine, broken: BrokenGuarantee, drill: &str) -> Report {
    machine.ok(&["up", "x", "--nodes", "3", "--detach"]);
    let view: Value = serde_json::from_str(&machine.ok(&["ps", "x", "--json"])).unwrap();
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(async {
        let mut detours = BTreeMap::new();
        for node in view["nodes"].as_array().unwrap() {
            let url = node["client_url"].as_str().unwrap();
            let proxy = FaultyProxy::start(url, broken).await;
            detours.insert(node["name"].as_str().unwrap().to_string(), proxy);
        }
        let options = run::RunOptions { cluster: Some("x".into()), detours, ..options(machine) };
        carried_out(options, Drill::parse("faulty.toml", drill).unwrap()).await
    })
}

async fn carried_out(options: run::RunOptions, drill: Drill) -> Report {
    let (_go_on, stop) = watch::channel(false);
    let (tell, heard) = watch::channel(DrillProgress::default());
    let report = run::run(options, drill, stop, &tell).await;
    let shown = heard.borrow().timeline.series.len();
    assert_eq!(shown, report.series.len(), "the last picture has all that was measured");
    report
}

#[test]
fn drills_with_another_application_are_skipped_with_a_reason() {
    let machine = Machine::new();
    let drill = Drill::parse("election", drills::catalogue::text("election").unwrap()).unwrap();
    let options = run::RunOptions { application: Some(ApplicationKind::Lock), ..options(&machine) };
    let report = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap()
        .block_on(carried_out(options, drill));
    assert_eq!(report.verdict, Verdict::Skipped);
    assert_eq!(report.why, "it has its own application: election");
    assert!(clusters(&machine).is_empty());
}

/// A drill in which a member breaks a guarantee.
fn faulty_drill(id: &str, steps: &str) -> String {
    format!(
        r#"
id = "faulty-{id}"
title = "A follower breaks a guarantee"
level = "advanced"
hypothesis = "The drill detects it."
teaches = "The history checker compares every read with what had finished before it began."
{steps}"#
    )
}

#[test(Timed)]
fn a_member_that_answers_linearizable_reads_from_its_own_data_is_unsafe() {
    let machine = Machine::new();
    let steps = r#"
[[step]]
do = "isolate follower"
[[step]]
do = "wait 3s"
"#;
    let report = run_with_faulty_member(
        &machine,
        BrokenGuarantee::StaleReads,
        &faulty_drill("stale-read", steps),
    );
    assert_eq!(report.verdict, Verdict::Unsafe, "{}: {:?}", report.why, report.steps);
    assert!(
        report.consistency.violations.iter().any(|it| it.contains("StaleRead")),
        "{}",
        report.why
    );
}

/// The link is healthy but slow, and writes are rare, so the follower's data is old only for a
/// moment after each write. The delay is long because answers on a busy machine take as long as a
/// short one.
#[test(Timed)]
fn a_member_that_answers_from_its_own_data_behind_a_slow_link_is_unsafe() {
    let machine = Machine::new();
    let steps = r#"
[workload]
pace = "1s"
[[step]]
do = "pick follower"
as = "far"
[[step]]
do = "link leader>{far} delay 900"
[[step]]
do = "wait 5s"
"#;
    let report = run_with_faulty_member(
        &machine,
        BrokenGuarantee::StaleReads,
        &faulty_drill("stale-read-behind-a-delay", steps),
    );
    assert_eq!(report.verdict, Verdict::Unsafe, "{}: {:?}", report.why, report.steps);
    let shown = &report.consistency.violations;
    assert!(shown.iter().any(|it| it.contains("StaleRead")), "{shown:?}");
}

#[test(Timed)]
fn a_write_that_is_acknowledged_before_it_is_committed_is_unsafe() {
    let machine = Machine::new();
    let report = run_with_faulty_member(
        &machine,
        BrokenGuarantee::EarlyAcks,
        drills::catalogue::text("kill-leader").unwrap(),
    );
    assert_eq!(report.verdict, Verdict::Unsafe, "{}", report.why);
    let shown = &report.consistency.violations;
    assert!(shown.iter().any(|it| it.contains("LostWrite")), "{shown:?}");
}

#[test(Timed)]
fn a_version_that_a_consumer_does_not_receive_is_unsafe() {
    let machine = Machine::new();
    let drill = r#"
id = "faulty-silence"
title = "Some versions are withheld"
level = "advanced"
hypothesis = "The drill detects it."
teaches = "A consumer counts the versions of its key, and so knows by itself that it missed one."
application = "configuration"
[workload]
pace = "500ms"
[[step]]
do = "await application versions at-least 8 within 30s"
"#;
    let report = run_with_faulty_member(&machine, BrokenGuarantee::WithheldVersions, drill);
    assert_eq!(report.verdict, Verdict::Unsafe, "{}: {:?}", report.why, report.steps);
    assert!(report.consistency.violations.is_empty(), "the workload received everything");
    assert!(report.why.contains("missed 1 versions"), "{}", report.why);
    let found = report.application.expect("the application is reported");
    assert!(!found.held() && found.facts.iter().any(|it| it.name == "missed" && it.count > 0));
}

#[test(Timed)]
fn a_lock_protects_a_resource_only_if_old_fencing_tokens_are_refused() {
    let machine = Machine::new();
    let out = machine.home.path().join("out");
    let arguments = ["drill", "run", "lock-without-fencing", "lock-with-fencing", "--ci", "--out"];
    machine.ok(&[&arguments[..], &[out.to_str().unwrap()]].concat());
    let count = |drill: &str, fact: &str| {
        let text = fs::read_to_string(out.join(format!("{drill}.json"))).unwrap();
        let report: Value = serde_json::from_str(&text).unwrap();
        let facts = report["application"]["facts"].as_array().unwrap().clone();
        let found = facts.iter().find(|it| it["name"] == fact).unwrap();
        found["count"].as_u64().unwrap()
    };
    assert!(count("lock-without-fencing", "lost-updates") > 0);
    assert_eq!(count("lock-with-fencing", "lost-updates"), 0);
    assert!(count("lock-with-fencing", "refused-writes") > 0);
    for ending in ["md", "html"] {
        let text = fs::read_to_string(out.join(format!("lock-with-fencing.{ending}"))).unwrap();
        assert!(text.contains("Application: fenced-lock") && text.contains("was rejected"));
    }
    let junit = fs::read_to_string(out.join("lock-with-fencing.junit.xml")).unwrap();
    assert!(junit.contains("failures=\"0\"") && junit.contains("application fenced-lock"));
}

#[test(Timed)]
fn an_application_uses_the_cluster_of_any_drill_or_of_none() {
    let machine = Machine::new();
    let (status, said) =
        machine.run(&["drill", "run", "election", "--application", "lock", "--ci"]);
    assert!(status == 2 && said.contains("its own application"), "{status}: {said}");
    machine.ok(&["up", "x", "--nodes", "3", "--detach"]);
    let arguments = ["drill", "run", "move-leader", "--application", "discovery"];
    let said = machine.ok(&[&arguments[..], &["--cluster", "x"]].concat());
    assert!(said.contains("application discovery: guarantee kept"), "{said}");
    assert!(said.contains("--cluster x --application discovery"), "the command to repeat it");
    let mut running = machine
        .command(&["app", "run", "election", "--cluster", "x"])
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(running.stdout.take().unwrap()).lines();
    let elected = lines.by_ref().map(Result::unwrap).any(|line| line.contains("is elected"));
    assert!(elected, "there was no leader");
    let pid = nix::unistd::Pid::from_raw(i32::try_from(running.id()).unwrap());
    nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGINT).unwrap();
    let rest: Vec<String> = lines.map(Result::unwrap).collect();
    assert_eq!(running.wait().unwrap().code(), Some(0), "{rest:?}");
    assert!(rest.iter().any(|line| line == "election: guarantee kept"), "{rest:?}");
}

#[test(Timed)]
fn a_recovery_and_the_autopilot_are_rehearsed() {
    let said = Machine::new().ok(&["drill", "run", "recover", "autopilot", "--ci"]);
    assert!(said.contains("2 PASS"), "{said}");
}
