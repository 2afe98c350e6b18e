//! Random writes under faults: etcd on a restored revision serves what the cluster has served at it.

use std::collections::BTreeMap;

use proto::etcdserverpb::{
    self as pb, kv_client::KvClient, lease_client::LeaseClient, request_op::Request,
};
use proto::mvccpb::KeyValue;
use rand::{Rng as _, SeedableRng as _, rngs::StdRng, seq::IteratorRandom as _};

use super::{Lab, SAVED, stop};
use crate::support::{self, client::Client, cluster::Cluster, tools::Engine};

fn all_keys(client: &Client) -> (i64, Vec<KeyValue>) {
    let all = pb::RangeRequest { key: "\0".into(), range_end: "\0".into(), ..Default::default() };
    let read =
        support::eventually("a read", || client.range(all.clone()).map_err(|it| format!("{it:?}")));
    (read.header.unwrap().revision, read.kvs)
}

/// A call may fail: only what is read afterwards counts.
fn write(client: &Client, random: &mut StdRng) {
    let (mut leases, id) = (LeaseClient::new(client.channel()), random.random_range(1..20));
    if random.random_ratio(1, 8) {
        return drop(client.wait(leases.lease_revoke(pb::LeaseRevokeRequest { id })));
    }
    let _ = client.wait(leases.lease_grant(pb::LeaseGrantRequest { id, ttl: 900 }));
    let mut success = Vec::new();
    for directory in 0..random.random_range(1..4) {
        let key = format!("/{directory}/{}", random.random_range(0..9)).into();
        let value =
            vec![random.random::<u8>(); [0, 9, 300, 5000][random.random_range(0..4)]].into();
        let request = match random.random_range(0..6) {
            0 => Request::RequestDeleteRange(pb::DeleteRangeRequest {
                key,
                range_end: format!("/{directory}0").into(),
                ..Default::default()
            }),
            kind => Request::RequestPut(pb::PutRequest {
                key,
                value,
                lease: id * (kind % 2),
                ..Default::default()
            }),
        };
        success.push(pb::RequestOp { request: Some(request) });
    }
    let _ = client.wait(
        KvClient::new(client.channel()).txn(pb::TxnRequest { success, ..Default::default() }),
    );
}

fn restores_equal_what_was_served(engine: Engine, restores: usize) {
    let Some(mut lab) = Lab::start(engine, 3, &[]) else { return };
    let mut random = StdRng::seed_from_u64(support::seed("BACKUP_SEED").unwrap_or(1));
    let (mut served, flags) = (BTreeMap::new(), "--snapshot-every 5s");
    lab.follow(flags).until(SAVED);
    for round in 0..4 {
        let mut backup = lab.follow(flags);
        let line = backup.until("following");
        let watched = lab.cluster.endpoints().iter().position(|it| line.contains(it)).unwrap();
        let client = lab.cluster.client((watched + 1) % 3);
        let mut write_some = |compacts: bool| {
            for _ in 0..15 {
                served.extend([all_keys(&client)]);
                write(&client, &mut random);
            }
            let compaction =
                pb::CompactionRequest { revision: all_keys(&client).0, physical: true };
            compacts.then(|| client.wait(KvClient::new(client.channel()).compact(compaction)));
        };
        lab.covered();
        write_some(true);
        if round % 2 == 0 {
            lab.cluster.nodes[watched].kill()
        } else {
            lab.cluster.nodes[watched].pause()
        }
        write_some(false);
        lab.covered();
        if round % 2 == 0 {
            lab.cluster.restart(watched)
        } else {
            lab.cluster.nodes[watched].resume()
        }
        write_some(false);
        drop(backup);
        write_some(round == 1);
    }
    let mut backup = lab.follow("--snapshot-every 1s");
    backup.until("equals the previous one");
    stop(backup);
    lab.cluster.nodes.iter_mut().for_each(|it| it.kill());

    let (status, mut timelines) = (lab.status(), BTreeMap::new());
    for span in status["covered"].as_array().unwrap() {
        let [from, until] = ["from", "until"].map(|it| span[it]["revision"].as_i64().unwrap());
        timelines.entry(span["timeline"].to_string()).or_insert((from, until)).1 = until;
    }
    let covered = timelines.iter().flat_map(|(timeline, (from, until))| {
        served.range(from..=until).map(move |it| (timeline, it))
    });
    let chosen = covered.choose_multiple(&mut random, restores);
    assert!(chosen.len() == restores && timelines.len() > 1, "{status}");
    let mut copy = Cluster::start(engine, 1, &Cluster::QUICK);
    for (timeline, (revision, keys)) in chosen {
        copy.nodes[0].kill();
        lab.restore(&mut copy, &format!("{revision}@{timeline}"));
        let client = copy.client(0);
        assert_eq!(all_keys(&client), (*revision, keys.clone()));
        for pair in keys.iter().filter(|it| it.lease != 0) {
            let lease = client.wait(
                LeaseClient::new(client.channel())
                    .lease_time_to_live(pb::LeaseTimeToLiveRequest { id: pair.lease, keys: true }),
            );
            assert!(lease.unwrap().keys.contains(&pair.key), "{pair:?}");
        }
    }
}

#[test]
fn restores_of_etcd_3_4_equal_what_was_served() {
    restores_equal_what_was_served(Engine::Etcd34, 10);
}

#[test]
fn restores_of_etcd_3_7_equal_what_was_served() {
    restores_equal_what_was_served(Engine::Etcd37, 50);
}
