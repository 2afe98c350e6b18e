//! Catch-up, restart and repair of real processes. They need no more than the failure has left.

use std::collections::HashMap;
use std::fs;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::process::Command;

use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::load::{self, Load};
use crate::support::tools::Engine;
use crate::support::{TIMEOUT, eventually};

const SHORT_LOG: [&str; 2] = ["--snapshot-count=20", "--snapshot-catchup-entries=10"];
const MIB: u64 = 1 << 20;

/// A test build takes seconds to hash many megabytes.
fn patient(cluster: &Cluster, index: usize) -> Client {
    Client::with_timeout(&cluster.nodes[index].client_url(), TIMEOUT)
}

fn put_many(client: &Client, count: usize, bytes: u64) -> i64 {
    let value = "v".repeat(bytes as usize);
    (0..count).map(|_| client.put("k", &value).unwrap()).max().unwrap()
}

fn member(cluster: &Cluster, index: usize) -> PathBuf {
    cluster.nodes[index].directory.join("member")
}

/// Files may disappear while they are listed.
fn files(dir: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    paths.flat_map(|path| if path.is_dir() { files(&path) } else { vec![path] }).collect()
}

/// Size of the snapshots and the applied state. Hard links count once.
fn bytes_beside_the_log(member: &Path) -> u64 {
    let files = files(member).into_iter().filter(|path| !path.starts_with(member.join("wal")));
    let sizes = files.filter_map(|path| path.metadata().ok()).map(|it| (it.ino(), it.len()));
    sizes.collect::<HashMap<_, _>>().values().sum()
}

/// Changes a byte in a file that snapshot and applied state share; returns its contents before.
fn damage_a_shared_file(member: &Path) -> (PathBuf, Vec<u8>) {
    let path = files(&member.join("snap/records")).pop().expect("a record file");
    let good = fs::read(&path).unwrap();
    fs::write(&path, [&[good[0] ^ 1], &good[1..]].concat()).unwrap();
    (path, good)
}

fn snapshots_installed(cluster: &Cluster, index: usize) -> usize {
    cluster.nodes[index].log().matches("applying snapshot").count()
}

fn assert_same_data(cluster: &Cluster, one: usize, other: usize) {
    let revision = patient(cluster, one).put("last", "write").unwrap();
    patient(cluster, other).catch_up();
    let hash = |index| patient(cluster, index).hash_kv(revision).unwrap().0;
    assert_eq!(hash(one), hash(other));
}

#[test]
fn a_follower_gets_entries_that_have_left_the_memory_from_the_log() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &[]);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.nodes[follower].stop();
    put_many(&patient(&cluster, leader), 20, MIB);
    cluster.restart(follower);
    assert_same_data(&cluster, leader, follower);
    assert_eq!(snapshots_installed(&cluster, follower), 0);
}

#[test]
fn under_steady_writes_one_snapshot_is_enough() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &SHORT_LOG);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    let load = Load::start(&[cluster.nodes[leader].client_url()], 2);
    cluster.nodes[follower].stop();
    put_many(&patient(&cluster, leader), 40, MIB / 8);
    let before = snapshots_installed(&cluster, follower);
    cluster.restart(follower);
    assert_eq!(snapshots_installed(&cluster, follower), before + 1);
    let acks = load.stop();
    load::assert_kept(&patient(&cluster, follower), &acks);
}

#[test]
fn a_snapshot_that_cannot_be_sent_is_replaced() {
    let flags = ["--max-learners=2", "--strict-reconfig-check=false"];
    let mut cluster = Cluster::start(Engine::Ours, 1, &flags);
    cluster.client(0).put("k", "v").unwrap();
    let learners = [cluster.add_node(), cluster.add_node()];
    let members: Vec<_> = cluster.nodes.iter().map(|it| (it.name.clone(), it.peer_url())).collect();
    for learner in learners {
        cluster.client(0).add_member(&members[learner].1, true).unwrap();
    }
    // The second learner is offered the snapshot that was made for the first.
    for learner in learners {
        let snapshots = files(&member(&cluster, 0).join("snap"));
        let snapshots = snapshots.iter().filter(|it| it.extension().is_some_and(|it| it == "snap"));
        snapshots.for_each(|path| fs::write(path, "damaged").unwrap());
        cluster.join(learner, &members);
        let value = eventually("a read", || Ok(cluster.client(learner).get("k", true)?));
        assert_eq!(value.as_deref(), Some("v"));
    }
    assert!(cluster.nodes[0].log().contains("sending a snapshot failed"));
}

#[test]
fn a_member_whose_state_and_snapshot_are_damaged_fetches_a_snapshot() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &SHORT_LOG);
    let (leader, follower) = (cluster.leader(), cluster.follower());
    cluster.nodes[follower].stop();
    put_many(&patient(&cluster, leader), 40, MIB / 16);
    cluster.restart(follower);
    assert_same_data(&cluster, leader, follower);
    cluster.nodes[follower].stop();
    damage_a_shared_file(&member(&cluster, follower));
    cluster.restart(follower);
    assert!(cluster.nodes[follower].log().contains("fetches a snapshot from the others"));
    assert_same_data(&cluster, leader, follower);
}

#[test]
fn a_state_that_is_ahead_of_its_log_is_kept_and_can_be_saved() {
    let mut cluster = Cluster::start(Engine::Ours, 1, &[]);
    let (wal, old) = (member(&cluster, 0).join("wal"), member(&cluster, 0).join("../../old"));
    cluster.nodes[0].stop();
    assert!(Command::new("cp").arg("-a").args([&wal, &old]).status().unwrap().success());
    cluster.restart(0);
    cluster.client(0).put("paid", "yes").unwrap();
    cluster.nodes[0].stop();
    fs::remove_dir_all(&wal).unwrap();
    fs::rename(&old, &wal).unwrap();
    for _ in 0..2 {
        cluster.spawn(0);
        assert_eq!(cluster.nodes[0].wait_exit().code(), Some(1));
    }
    let backup = old.with_file_name("backup.db");
    let mut export = Command::new(Engine::Ours.program().unwrap());
    export.args(["snapshot", "export"]).arg(&backup).arg("--data-dir");
    assert!(export.arg(&cluster.nodes[0].directory).output().unwrap().status.success());
    assert!(fs::read(backup).unwrap().windows(4).any(|bytes| bytes == b"paid"));
    let mut forced = cluster.command(0);
    forced.arg("--force-new-cluster");
    cluster.nodes[0].spawn_as(forced);
    cluster.nodes[0].wait_healthy();
    cluster.nodes[0].kill();
    cluster.restart(0);
    assert_eq!(cluster.client(0).get("paid", false), Ok(Some("yes".into())));
}

#[test]
fn a_large_store_is_on_the_disk_once_through_snapshots_rebuilds_and_a_compaction() {
    let mut cluster = Cluster::start(Engine::Ours, 1, &[]);
    let member = member(&cluster, 0);
    let wait_for_size = |bytes_max: u64| {
        eventually("a small directory", || match bytes_beside_the_log(&member) {
            bytes if bytes <= bytes_max => Ok(()),
            bytes => Err(format!("{bytes} bytes")),
        });
    };
    let revision = put_many(&patient(&cluster, 0), 132, MIB);
    let before = patient(&cluster, 0).hash_kv(0).unwrap();
    let is_first_segment = |it: &PathBuf| it.to_string_lossy().contains("wal/0000000000000001-");
    eventually("a shorter log", || match files(&member).into_iter().find(is_first_segment) {
        Some(segment) => Err(format!("{} is there", segment.display())),
        None => Ok(()),
    });
    wait_for_size(140 * MIB);
    cluster.nodes[0].kill();

    // The only copy of a record is damaged: the member refuses, and works when the file is back.
    let (path, good) = damage_a_shared_file(&member);
    cluster.spawn(0);
    assert_eq!(cluster.nodes[0].wait_exit().code(), Some(1));
    assert!(cluster.nodes[0].log().contains("neither the applied state nor a snapshot"));
    fs::write(path, good).unwrap();
    cluster.restart(0);
    let client = patient(&cluster, 0);
    assert_eq!(client.hash_kv(0).unwrap(), before);

    // What was set aside holds no more than the records after the snapshot.
    let aside = member.join("state.bad-1");
    assert!(bytes_beside_the_log(&aside) < 70 * MIB);
    fs::remove_dir_all(aside).unwrap();
    wait_for_size(140 * MIB);
    let compact = pb::CompactionRequest { revision, physical: false };
    client.wait(KvClient::new(client.channel()).compact(compact)).unwrap();
    wait_for_size(24 * MIB);
}

#[test]
fn a_backup_that_nobody_reads_lets_a_compaction_run_and_keeps_its_history() {
    let cluster = Cluster::start(Engine::Ours, 1, &[]);
    let (client, reader) = (patient(&cluster, 0), patient(&cluster, 0));
    let revision = put_many(&client, 16, MIB);
    let backup = |after_first_chunk: &dyn Fn()| {
        let mut maintenance = MaintenanceClient::new(reader.channel());
        let mut chunks = reader.wait(maintenance.snapshot(pb::SnapshotRequest {})).unwrap();
        let mut blobs =
            std::iter::from_fn(|| Some(reader.block_on(chunks.message()).unwrap()?.blob));
        let first = blobs.next();
        after_first_chunk();
        first.into_iter().chain(blobs).collect::<Vec<_>>().concat()
    };
    let before = backup(&|| ());
    let during = backup(&|| {
        let compact = pb::CompactionRequest { revision, physical: true };
        client.wait(KvClient::new(client.channel()).compact(compact)).unwrap();
        assert!(client.status().unwrap().db_size_in_use < 2 * MIB as i64);
    });
    // The log position at the end of the file may differ.
    let history = ..16 * MIB as usize;
    assert!(during.len() == before.len() && during[history] == before[history]);
}
