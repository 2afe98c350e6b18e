//! A plan is resumed only on the cluster on which it has begun, and a cluster that begins again is noticed.

use std::fs;
use std::process::Stdio;

use proto::etcdserverpb::{CompactionRequest, kv_client::KvClient};

use super::Twins;
use crate::support::eventually;

/// Leaves a rolling restart of `prod` that waits for a restart by hand.
fn interrupt_plan(twins: &Twins) {
    let mut command = twins.command("rolling-restart prod --write --force");
    let mut plan = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn().unwrap();
    let plans = hosts::Memory::new(twins.machine.home.path(), "plans", "prod").with_format(2);
    eventually("the saved plan", || {
        let saved: Vec<serde_json::Value> = plans.read().unwrap();
        if saved.is_empty() { Err("no plan".into()) } else { Ok(()) }
    });
    plan.kill().unwrap();
    plan.wait().unwrap();
    assert!(resumes(twins));
}

fn resumes(twins: &Twins) -> bool {
    let output = twins.command("rolling-restart prod --dry-run --force").output().unwrap();
    String::from_utf8_lossy(&output.stdout).contains("resuming at step")
}

#[test]
fn a_name_that_is_given_to_a_twin_does_not_bring_its_plan_along() {
    let twins = Twins::start();
    interrupt_plan(&twins);
    // Release 0.3.0 kept no such list.
    fs::remove_dir_all(twins.machine.home.path().join("names")).unwrap();
    twins.says(0, &format!("context add prod {}", twins.staging.client_url()), "are not used");
    assert!(!resumes(&twins));
    twins.ok(&format!("context add prod {}", twins.prod.client_url()));
    assert!(resumes(&twins));
    fs::copy(twins.context_file("staging"), twins.context_file("prod")).unwrap();
    assert!(!resumes(&twins));
}

#[test]
fn the_port_of_a_removed_context_is_its_cluster_only_if_the_user_says_so() {
    let twins = Twins::start();
    interrupt_plan(&twins);
    twins.ok("context remove prod");
    let add = format!("context add prod {}", twins.prod.client_url());
    twins.says(0, &add, "--same-cluster");
    assert!(!resumes(&twins));
    twins.ok(&format!("{add} --same-cluster"));
    assert!(resumes(&twins));
}

#[test]
fn a_compacted_cluster_that_starts_empty_is_doubted_at_any_revision() {
    let mut twins = Twins::start();
    let client = twins.prod.client();
    let revision = client.put("key", "old").unwrap();
    let compaction = CompactionRequest { revision, physical: true };
    client.wait(KvClient::new(client.channel()).compact(compaction)).unwrap();
    twins.ok("check prod --skip metrics");
    twins.prod.kill();
    fs::remove_dir_all(&twins.prod.directory).unwrap();
    twins.prod.start(&[]);
    twins.prod.wait_healthy();
    while twins.prod.client().put("key", "new").unwrap() <= revision {}
    twins.says(2, "check prod --skip metrics", "it was never compacted");
}
