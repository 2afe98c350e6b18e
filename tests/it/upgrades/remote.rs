//! What releases from 0.3.0 on have stored of remote clusters: backups, hosts, identities and plans.

use std::fs;
use std::path::{Path, PathBuf};

use hosts::{Memory, Site};
use operations::cluster::remembered::Remembered;
use operations::cluster::saved_plan::SavedPlan;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::Value;

use super::fixtures::{contains, read_json, releases, unpack};
use crate::support::cluster::Cluster;
use crate::support::etcdctl::Running;
use crate::support::load::{self, Load};
use crate::support::machine::Machine;
use crate::support::staging::Staging;
use crate::support::tools::{self, Engine};

fn releases_with(fixture: &str) -> Vec<PathBuf> {
    let mut found = releases();
    found.retain(|release| release.join(fixture).exists());
    assert!(!found.is_empty(), "no release has {fixture}");
    found
}

#[test]
fn backup_stores_of_every_release_are_read_whole() {
    for release in releases_with("stores.tar.gz") {
        let (root, machine) = (unpack(&release, "stores"), Machine::new());
        let answers = fs::read_to_string(root.path().join("answers.jsonl")).unwrap();
        assert!(answers.lines().count() > 10);
        for line in answers.lines() {
            let (words, then): (Vec<&str>, Value) = serde_json::from_str(line).unwrap();
            let output = machine.command(&words).current_dir(root.path()).output().unwrap();
            assert!(output.status.success(), "{words:?}: {output:?}");
            let now = serde_json::from_slice(&output.stdout).unwrap();
            assert!(contains(&now, &then), "{words:?}:\n{now}\n{then}");
        }
    }
}

#[test]
fn a_store_of_the_previous_release_is_continued_without_a_gap() {
    let Some(previous) = tools::previous_release() else { return };
    let (mut machine, cluster) = (Machine::new(), Cluster::start(Engine::Ours, 1, &[]));
    let (url, store) = (cluster.endpoints().remove(0), machine.home.path().join("store"));
    let (today, store) = (machine.program.clone(), store.to_str().unwrap());
    for program in [previous.clone(), today, previous] {
        machine.program = program;
        cluster.client(0).put("key", "value").unwrap();
        let mut backup = Running::start(machine.command(&[
            "backup",
            &url,
            "--to",
            store,
            "--follow",
            "--snapshot-every=1s",
        ]));
        backup.until("saved and verified");
        backup.interrupt();
        assert_eq!(backup.wait(), 0);
        let status: Value =
            serde_json::from_str(&machine.ok(&["snapshot", "status", store, "--json"])).unwrap();
        assert_eq!(status["snapshots"].as_array().unwrap().last().unwrap()["timeline"], 1);
    }
}

/// `saved` gives what would be written back.
fn assert_memory_is_whole<T: DeserializeOwned + Default, S: Serialize>(
    release: &Path,
    what: &str,
    saved: fn(T) -> S,
) {
    let file = fs::read_dir(release.join(what)).unwrap().next().unwrap().unwrap().path();
    let now = saved(Memory::new(release, what, "prod").read().unwrap());
    let now = serde_json::to_value(now).unwrap();
    assert!(contains(&now, &read_json(&file)["content"]), "{}: {now}", file.display());
}

#[test]
fn hosts_and_identities_of_every_release_are_found_and_read_whole() {
    for release in releases_with("hosts") {
        assert_memory_is_whole(&release, "hosts", |sites: Vec<Site>| hosts::as_remembered(&sites));
        assert_memory_is_whole(&release, "identities", |cluster: Remembered| cluster);
    }
}

#[test]
fn interrupted_plans_of_every_release_are_read_whole() {
    for release in releases_with("plans") {
        for (name, last_done) in [
            ("replace", "Remove"),
            ("rolling-restart", "Turn"),
            ("upgrade", "Turn"),
            ("recover", "Copy"),
        ] {
            let then = read_json(&release.join(format!("plans/{name}.json")))["content"].take();
            let plans: Vec<SavedPlan> = serde_json::from_value(then.clone()).unwrap();
            assert_eq!(plans.len(), 1);
            let last = plans[0].steps.iter().rfind(|step| step.ending.is_some()).unwrap();
            assert!(format!("{:?}", last.id).starts_with(last_done), "{name}: {last:?}");
            let mut now = serde_json::to_value(&plans).unwrap();
            if then[0]["steps"][0]["id"].is_null() {
                let by_position: Vec<_> = plans[0].steps.iter().map(|step| &step.ending).collect();
                now[0]["steps"] = serde_json::to_value(by_position).unwrap();
            }
            assert!(contains(&now, &then), "{name}");
        }
    }
}

/// `plans::crashes` does the same with `replace` and `recover`.
#[test]
fn a_restart_and_an_upgrade_that_the_previous_release_has_begun_are_finished() {
    let Some(previous) = tools::previous_release() else { return };
    if !tools::are_there([Engine::Etcd34, Engine::Etcd35].map(Engine::program)) {
        return;
    }
    let mut machine = Machine::new();
    let today = std::mem::replace(&mut machine.program, previous.clone());
    let new_etcd = Engine::Etcd35.program().unwrap();
    let mut staging = Staging::start(machine, Engine::Etcd34, &[]);
    let load = Load::steady(&staging.cluster.endpoints());
    let upgrade = format!("upgrade --write --to {}", new_etcd.display());
    for (words, step) in [("rolling-restart --write", "✓ restart n"), (&upgrade, "✓ upgrade n")]
    {
        staging.machine.program = previous.clone();
        let before = staging.column("pid");
        assert!(staging.crash(words, |line| line.starts_with(step)));
        staging.machine.program = today.clone();
        staging.says(0, words, "resuming at step");
        assert!(staging.column("pid").iter().all(|pid| !before.contains(pid)));
    }
    load.wait_for(5);
    let acknowledged = load.stop();
    (0..3).for_each(|index| load::assert_kept(&staging.cluster.client(index), &acknowledged));
}
