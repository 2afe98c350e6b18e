//! A member near its memory limit, under real resource limits. Only on our node: etcd keeps values
//! in a mapped file. Control groups need privileges; `util::memory_limit` tests their files.

use std::process::Command;

use proto::etcdserverpb as pb;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;

use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::Engine;

const NO_SPACE: &str = "etcdserver: mvcc: database space exceeded";
const SENTENCE: &str = "near its memory limit";
const VALUE_BYTES: usize = 500_000;

/// Starts a node with a limit of `ulimit`, in MiB.
fn spawn_limited(cluster: &mut Cluster, index: usize, option: &str, mebibytes: u64) {
    let node = cluster.command(index);
    let script = format!("ulimit -c 0; ulimit {option} {}; exec \"$@\"", mebibytes << 10);
    let mut shell = Command::new("sh");
    shell.args(["-c", &script, "sh"]).arg(node.get_program()).args(node.get_args());
    cluster.nodes[index].spawn_as(shell);
}

/// Puts new keys from several clients until all are refused; returns how many were written.
fn fill(url: &str) -> i64 {
    let write = |writer: usize| {
        let (client, value) = (Client::new(url), "v".repeat(VALUE_BYTES));
        let mut puts = (0..400).map(|at| (at, client.put(&format!("k/{writer}/{at}"), &value)));
        let (count, refusal) =
            puts.find_map(|(at, put)| Some((at, put.err()?))).expect("a refusal");
        assert_eq!(refusal.text, NO_SPACE);
        count
    };
    std::thread::scope(|scope| {
        let writers: Vec<_> = (0..4).map(|writer| scope.spawn(move || write(writer))).collect();
        writers.into_iter().map(|writer| writer.join().unwrap()).sum()
    })
}

fn await_alarm_for_memory(client: &Client) {
    eventually("the alarm and its cause", || {
        let status = client.status()?;
        let alarm = format!("memberID:{} alarm:NOSPACE ", status.header.unwrap().member_id);
        match &status.errors[..] {
            [first, second] if *first == alarm && second.contains(SENTENCE) => Ok(()),
            errors => Err(format!("{errors:?}")),
        }
    });
}

#[test]
fn a_full_member_refuses_writes_restarts_and_recovers_under_the_same_limit() {
    let mut cluster = Cluster::prepare(Engine::Ours, 1, &["--unsafe-no-fsync"]);
    spawn_limited(&mut cluster, 0, "-d", 360);
    cluster.nodes[0].wait_healthy();
    let written = fill(&cluster.nodes[0].client_url());
    assert!(written > 60, "only {written} values fit");
    await_alarm_for_memory(&cluster.client(0));
    assert!(cluster.nodes[0].log().contains(SENTENCE));
    cluster.nodes[0].kill();

    spawn_limited(&mut cluster, 0, "-d", 110);
    assert_eq!(cluster.nodes[0].wait_exit().code(), Some(1));
    assert!(cluster.nodes[0].log().contains("does not fit its memory limit"));

    spawn_limited(&mut cluster, 0, "-d", 360);
    cluster.client(0).catch_up();
    let client = cluster.client(0);
    await_alarm_for_memory(&client);
    let mut keys = KvClient::new(client.channel());
    let all = pb::DeleteRangeRequest { key: "k/".into(), range_end: "k0".into(), prev_kv: false };
    let deleted = client.wait(keys.delete_range(all)).unwrap();
    assert_eq!(deleted.deleted, written);
    let header = deleted.header.unwrap();
    let compaction = pb::CompactionRequest { revision: header.revision, physical: true };
    client.wait(keys.compact(compaction)).unwrap();
    let disarm = pb::AlarmRequest {
        action: AlarmAction::Deactivate as i32,
        member_id: header.member_id,
        alarm: pb::AlarmType::Nospace as i32,
    };
    eventually("a write after the alarm is disarmed", || {
        client.wait(MaintenanceClient::new(client.channel()).alarm(disarm))?;
        Ok(client.put("k", "v")?)
    });
    assert_eq!(client.status().unwrap().errors, [""; 0]);
}

#[test]
fn a_follower_with_a_lower_limit_stops_the_writes_of_the_cluster() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &["--unsafe-no-fsync"]);
    let follower = cluster.follower();
    cluster.nodes[follower].kill();
    spawn_limited(&mut cluster, follower, "-v", 480);
    cluster.nodes[follower].wait_healthy();
    // With the third member down, no write commits before the follower has it.
    let leader = cluster.leader();
    let third = (0..3).find(|index| ![leader, follower].contains(index)).unwrap();
    cluster.nodes[third].kill();
    fill(&cluster.nodes[leader].client_url());
    await_alarm_for_memory(&cluster.client(follower));
    let url = cluster.nodes[leader].client_url();
    let body = crate::support::http::send(&url, "PUT", "/v2/keys/k?value=v", &[], "").text();
    assert!(body.contains(NO_SPACE), "v2 keys are refused too: {body}");
}
