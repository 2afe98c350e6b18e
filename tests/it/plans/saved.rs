//! A saved plan holds only while its facts hold, and a plan that cannot be saved says so.

use std::fs;
use std::process::Command;

use crate::support::eventually;
use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::tools::{self, Engine};

#[test]
fn an_interrupted_recovery_is_given_up_after_a_restore_by_hand() {
    if !tools::has_etcd37() {
        return;
    }
    let mut staging = Staging::of(Machine::new(), Engine::Etcd37, 1, &[]);
    let file = staging.machine.home.path().join("monday.db").display().to_string();
    (0..30).for_each(|_| drop(staging.cluster.client(0).put("old", "")));
    staging.says(0, &format!("snapshot save {file}"), "saved");
    staging.cluster.nodes[0].kill();
    let data = staging.cluster.nodes[0].directory.clone();
    fs::write(data.join("member/snap/db"), [0; 32_768]).unwrap();
    assert!(staging.crash(&format!("recover --write --force --snapshot {file}"), |line| {
        line.starts_with("✓ stop all")
    }));

    let mut restore = Command::new(tools::etcdutl37().unwrap());
    restore.args(["snapshot", "restore", &file]).args(staging.cluster.restore_flags(0));
    assert!(
        restore.arg("--data-dir").arg(data.join("restored")).output().unwrap().status.success()
    );
    fs::remove_dir_all(data.join("member")).unwrap();
    fs::rename(data.join("restored/member"), data.join("member")).unwrap();
    staging.cluster.restart(0);
    staging.cluster.client(0).put("newer", "1").unwrap();
    staging.cluster.nodes[0].kill();

    staging.says(1, "recover --write --force", "the data of n1 was restored or repaired");
    staging.says(0, "recover --write", "the quorum is back");
    assert_eq!(staging.cluster.client(0).get("newer", false), Ok(Some("1".into())));
}

/// A cluster whose hosts are not controlled, and whose n3 is lost.
fn without_n3() -> Option<Staging> {
    let mut staging =
        tools::has_etcd37().then(|| Staging::start(Machine::new(), Engine::Etcd37, &[]))?;
    let urls = staging.cluster.endpoints().join(",");
    staging.machine.ok(&["context", "add", "staging", &urls, "--write"]);
    staging.cluster.nodes[2].kill();
    fs::remove_dir_all(&staging.cluster.nodes[2].directory).unwrap();
    eventually("a write", || Ok(staging.cluster.client(0).put("key", "")?));
    Some(staging)
}

/// Kills `replace` when it has added the learner, and returns the id of that.
fn add_learner(staging: &Staging) -> u64 {
    assert!(staging.crash("replace n3 --write", |line| line.starts_with("✓ add n3 as a learner")));
    let client = staging.cluster.client(0);
    client.catch_up();
    client.members().unwrap().iter().find(|member| member.is_learner).unwrap().id
}

#[test]
fn a_successor_that_was_added_by_hand_at_another_address_is_not_replaced_again() {
    let Some(mut staging) = without_n3() else { return };
    let client = staging.cluster.client(0);
    client.remove_member(add_learner(&staging)).unwrap();
    let cluster = &mut staging.cluster;
    let moved = cluster.add_node();
    cluster.nodes[moved].name = "n3".into();
    eventually("a voter", || Ok(client.add_member(&cluster.nodes[moved].peer_url(), false)?));
    let peers =
        [0, 1, moved].map(|at| (cluster.nodes[at].name.clone(), cluster.nodes[at].peer_url()));
    cluster.join(moved, &peers);
    cluster.nodes[moved].wait_healthy();
    assert!(!staging.crash("replace n3 --write", |line| line.contains("remove n3: removed")));
}

#[test]
fn a_replacement_without_hosts_resumes_to_a_voter_whatever_was_done_by_hand() {
    let Some(mut staging) = without_n3() else { return };
    let client = staging.cluster.client(0);
    client.remove_member(add_learner(&staging)).unwrap();
    let learner = add_learner(&staging);

    let peers: Vec<_> =
        staging.cluster.nodes.iter().map(|node| (node.name.clone(), node.peer_url())).collect();
    staging.cluster.join(2, &peers);
    staging.cluster.nodes[2].wait_log("ready to serve client requests");
    staging.says(0, "replace n3 --write", "resuming at step");
    assert!(
        client.members().unwrap().iter().any(|member| member.id == learner && !member.is_learner)
    );
}

#[test]
fn a_plan_that_cannot_be_saved_needs_consent_and_then_goes_on() {
    let staging = Staging::start(Machine::new(), Engine::Ours, &[]);
    std::os::unix::fs::symlink("nowhere", staging.machine.home.path().join("plans")).unwrap();
    let before = staging.column("pid");
    staging.says(
        1,
        "rolling-restart --write",
        "cannot be resumed after an interruption. To accept this",
    );
    assert_eq!(staging.column("pid"), before);
    staging.says(
        0,
        "rolling-restart --write --force",
        "! the progress of the plan cannot be saved",
    );
}

#[test]
fn ps_shows_the_autopilot_and_a_plan_that_was_interrupted() {
    use std::io::BufRead as _;
    let machine = Machine::new();
    machine.ok(&["up", "--detach", "--autopilot"]);
    let mut plan =
        machine.command(&["rolling-restart"]).stdout(std::process::Stdio::piped()).spawn().unwrap();
    let mut lines = std::io::BufReader::new(plan.stdout.take().unwrap()).lines();
    assert!(lines.any(|line| line.unwrap().starts_with("✓ restart")));
    plan.kill().unwrap();
    plan.wait().unwrap();
    let title = "Restart the members of default in turn";
    assert!(machine.ok(&["ps"]).contains(&format!("unfinished plan: {title}")));
    let ps: serde_json::Value = serde_json::from_str(&machine.ok(&["ps", "--json"])).unwrap();
    assert!(ps["autopilot"].is_string() && ps["unfinished_plans"][0] == title, "{ps}");
}
