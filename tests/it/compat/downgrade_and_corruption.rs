//! Downgrades, alarms raised by a client, and members with different data.

use node::state::mvcc::{Fields, RecordKind};
use node::storage::store::{Batch, Store, StoreOptions};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::downgrade_request::DowngradeAction::{self, Cancel, Enable, Validate};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::Code;

use crate::compat::run_on_wire;
use crate::support::client::{Client, Refusal};
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::Engine;

/// Scenarios for our node and etcd 3.5; etcd 3.4 has no downgrades.
mod ours {
    use super::*;

    #[test]
    fn downgrade_refusals() {
        run_on_wire(Engine::Ours, super::downgrade_refusals);
    }

    #[test]
    fn a_downgrade_and_its_end() {
        run_on_wire(Engine::Ours, super::a_downgrade_and_its_end);
    }

    #[test]
    fn a_corrupt_cluster() {
        run_on_wire(Engine::Ours, super::a_corrupt_cluster);
    }

    #[test]
    fn a_member_that_differs_is_named() {
        run_on_wire(Engine::Ours, super::a_member_that_differs_is_named);
    }

    #[test]
    fn a_member_that_differs_does_not_start_with_the_initial_check() {
        run_on_wire(
            Engine::Ours,
            super::a_member_that_differs_does_not_start_with_the_initial_check,
        );
    }

    #[test]
    fn the_hash_of_a_revision_stays_when_it_is_compacted() {
        run_on_wire(Engine::Ours, super::the_hash_of_a_revision_stays_when_it_is_compacted);
    }

    #[test]
    fn a_member_with_a_damaged_value_never_serves_it_and_recovers() {
        run_on_wire(
            Engine::Ours,
            super::a_member_with_a_damaged_value_never_serves_it_and_recovers,
        );
    }
}

mod etcd35 {
    use super::*;

    #[test(Reference)]
    fn downgrade_refusals() {
        run_on_wire(Engine::Etcd35, super::downgrade_refusals);
    }

    #[test(Reference)]
    fn a_corrupt_cluster() {
        run_on_wire(Engine::Etcd35, super::a_corrupt_cluster);
    }
}

/// The server's minor version, the one below, and the one below that.
fn minors(engine: Engine) -> (&'static str, &'static str, &'static str) {
    if engine == Engine::Ours { ("3.7", "3.6", "3.5") } else { ("3.5", "3.4", "3.3") }
}

/// A Downgrade call; `Ok` is the cluster version.
fn downgrade(client: &Client, action: DowngradeAction, version: &str) -> Result<String, Refusal> {
    let version = version.to_owned();
    let request = pb::DowngradeRequest { action: action as i32, version };
    let mut maintenance = MaintenanceClient::new(client.channel());
    client.wait(maintenance.downgrade(request)).map(|response| response.version)
}

fn refusal(code: Code, text: &str) -> Refusal {
    Refusal { code, text: text.to_owned() }
}

fn downgrade_refusals(engine: Engine) {
    let cluster = Cluster::start(engine, 1, &[]);
    let client = cluster.client(0);
    let (own, below, too_far) = minors(engine);
    eventually("a cluster version", || downgrade(&client, Validate, below).map_err(String::from));
    // etcd 3.5.1 returns the version with its patch number.
    let told = if engine == Engine::Ours { own.to_owned() } else { format!("{own}.0") };
    assert_eq!(downgrade(&client, Validate, below), Ok(told.clone()));
    assert_eq!(downgrade(&client, Validate, &format!("{below}.9")), Ok(told));
    let text = "etcdserver: invalid downgrade target version";
    for wrong in [own, too_far, "3.8", "4.5"] {
        for action in [Validate, Enable] {
            let refused = downgrade(&client, action, wrong);
            assert_eq!(refused, Err(refusal(Code::InvalidArgument, text)), "{wrong}");
        }
    }
    let text = "etcdserver: wrong downgrade target version format";
    for wrong in ["", "x", "3", "3.x"] {
        let refused = downgrade(&client, Validate, wrong);
        assert_eq!(refused, Err(refusal(Code::InvalidArgument, text)), "{wrong}");
    }
}

/// Behaviour of etcd 3.6 and later; 3.5.1 does not lower its cluster version.
fn a_downgrade_and_its_end(engine: Engine) {
    let mut cluster = Cluster::start(engine, 1, &[]);
    let versions = |cluster: &Cluster| cluster.nodes[0].http("/version").unwrap().1;
    let becomes = |cluster: &Cluster, version: &str| {
        eventually(version, || {
            let now = versions(cluster);
            now.contains(&format!("\"etcdcluster\":\"{version}\"")).then_some(()).ok_or(now)
        });
    };
    becomes(&cluster, "3.7.0");
    let client = cluster.client(0);
    assert_eq!(downgrade(&client, Enable, "3.6"), Ok("3.7".to_owned()));
    let running =
        refusal(Code::FailedPrecondition, "etcdserver: cluster has a downgrade job in progress");
    // If the leader has just lowered the cluster version, 3.6 is not below it.
    let lowered = refusal(Code::InvalidArgument, "etcdserver: invalid downgrade target version");
    let again = downgrade(&client, Enable, "3.6").unwrap_err();
    assert!(again == running || again == lowered, "{again:?}");
    assert!(downgrade(&client, Validate, "3.6").is_err());
    becomes(&cluster, "3.6.0");
    assert!(versions(&cluster).contains("\"storage\":\"3.6.0\""));
    // The downgrade in progress is part of the replicated state.
    cluster.nodes[0].kill();
    cluster.restart(0);
    let client = cluster.client(0);
    // A member answers before it has read its whole log again.
    becomes(&cluster, "3.6.0");
    let status = client.status().unwrap();
    let info = status.downgrade_info.unwrap();
    assert_eq!((info.enabled, info.target_version.as_str()), (true, "3.6.0"));
    assert_eq!(status.storage_version, "3.6.0");
    assert!(status.version.starts_with("3.7."));
    client.put("k", "v").unwrap();
    assert_eq!(downgrade(&client, Cancel, ""), Ok("3.6".to_owned()));
    becomes(&cluster, "3.7.0");
    // Cancelling without a downgrade succeeds, as in etcd.
    assert_eq!(downgrade(&client, Cancel, ""), Ok("3.7".to_owned()));
    assert!(!client.status().unwrap().downgrade_info.unwrap().enabled);
}

fn alarm(
    client: &Client,
    action: pb::alarm_request::AlarmAction,
    member_id: u64,
) -> Vec<(u64, pb::AlarmType)> {
    let kind = match action {
        pb::alarm_request::AlarmAction::Activate => pb::AlarmType::Corrupt,
        _ => pb::AlarmType::None,
    };
    let request = pb::AlarmRequest { action: action as i32, member_id, alarm: kind as i32 };
    let response = client.wait(MaintenanceClient::new(client.channel()).alarm(request)).unwrap();
    response.alarms.iter().map(|alarm| (alarm.member_id, alarm.alarm())).collect()
}

fn alarms(client: &Client) -> Vec<(u64, pb::AlarmType)> {
    alarm(client, pb::alarm_request::AlarmAction::Get, 0)
}

fn a_corrupt_cluster(engine: Engine) {
    use pb::alarm_request::AlarmAction::{Activate, Deactivate};
    let mut cluster = Cluster::start(engine, 1, &[]);
    let client = cluster.client(0);
    client.put("k", "v").unwrap();
    let corrupt = Refusal { code: Code::DataLoss, text: "etcdserver: corrupt cluster".to_string() };
    assert_eq!(alarm(&client, Activate, 7), [(7, pb::AlarmType::Corrupt)]);
    // The alarm survives a restart, and may name a member that does not exist.
    cluster.nodes[0].kill();
    cluster.spawn(0);
    let client = cluster.client(0);
    eventually("an answer", || {
        client.status().map_err(|refusal| refusal.text).and_then(|status| {
            let raised = status.errors.iter().any(|error| error.contains("CORRUPT"));
            raised.then_some(()).ok_or(format!("{:?}", status.errors))
        })
    });
    assert_eq!(alarms(&client), [(7, pb::AlarmType::Corrupt)]);
    assert_eq!(client.put("k", "w").unwrap_err(), corrupt);
    let kv = || KvClient::new(client.channel());
    let delete = pb::DeleteRangeRequest { key: "k".into(), ..Default::default() };
    assert_eq!(client.wait(kv().delete_range(delete)).unwrap_err(), corrupt);
    let compact = pb::CompactionRequest { revision: 1, physical: false };
    assert_eq!(client.wait(kv().compact(compact)).unwrap_err(), corrupt);
    let put = pb::PutRequest { key: "k".into(), ..Default::default() };
    let request = Some(pb::request_op::Request::RequestPut(put));
    let txn = pb::TxnRequest { success: vec![pb::RequestOp { request }], ..Default::default() };
    assert_eq!(client.wait(kv().txn(txn)).unwrap_err(), corrupt);
    let grant = pb::LeaseGrantRequest { id: 0, ttl: 10 };
    let granted = client.wait(LeaseClient::new(client.channel()).lease_grant(grant));
    assert_eq!(granted.unwrap_err(), corrupt);
    let (status, body) = cluster.nodes[0].http("/health").unwrap();
    assert!(status == 503 && body.contains("ALARM CORRUPT"), "{status} {body}");
    // Our node refuses reads of data that may be corrupt; etcd answers them.
    if engine == Engine::Ours {
        assert_eq!(client.get("k", false).unwrap_err(), corrupt);
    }
    // An alarm without a type is not disarmed, even if the client means all alarms.
    assert_eq!(alarm(&client, Deactivate, 7), []);
    assert_eq!(alarm(&client, Deactivate, 0), []);
    assert_eq!(alarms(&client), [(7, pb::AlarmType::Corrupt)]);
    let lower = pb::AlarmRequest {
        action: Deactivate as i32,
        member_id: 7,
        alarm: pb::AlarmType::Corrupt as i32,
    };
    client.wait(MaintenanceClient::new(client.channel()).alarm(lower)).unwrap();
    assert_eq!(alarms(&client), []);
    client.put("k", "w").unwrap();
}

/// The contents of a stopped node's disk.
struct OnDisk {
    store: Store,
    batch: Batch,
}

impl OnDisk {
    fn read(cluster: &Cluster, index: usize) -> OnDisk {
        let directory = cluster.nodes[index].directory.join("member/state");
        let (store, loaded) = Store::open(&directory, StoreOptions::default()).unwrap();
        let loaded = loaded.expect("a store with something in it");
        let mut records = Vec::new();
        store.load_records(&mut |record| records.push(record)).unwrap();
        OnDisk {
            store,
            batch: Batch {
                mark: loaded.mark,
                records,
                meta_rows: loaded.meta_rows,
                compaction: None,
            },
        }
    }

    /// Replaces the value of the key and its checksum, so that the damage is visible only in
    /// comparison with other members.
    fn change(mut self, key: &str, value: &'static str) {
        for record in &mut self.batch.records {
            if let RecordKind::Put(kv) = &record.kind
                && kv.key() == key.as_bytes()
            {
                let value = value.as_bytes();
                record.kind = RecordKind::Put(Fields { value, ..kv.fields() }.pack());
            }
        }
        self.store.reset().unwrap();
        self.store.enqueue(self.batch).unwrap();
        self.store.flush().unwrap();
    }
}

fn with_keys(count: usize, flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(Engine::Ours, count, flags);
    let client = cluster.client(0);
    for key in ["a", "b", "c"] {
        client.put(key, "right").unwrap();
    }
    cluster
}

fn a_member_that_differs_is_named(_: Engine) {
    let mut cluster = with_keys(3, &["--corrupt-check-time=300ms"]);
    let corrupt = cluster.follower();
    let id = cluster.client(corrupt).status().unwrap().header.unwrap().member_id;
    cluster.nodes[corrupt].stop();
    OnDisk::read(&cluster, corrupt).change("b", "wrong");
    cluster.spawn(corrupt);
    let others: Vec<usize> = (0..3).filter(|index| *index != corrupt).collect();
    for index in others {
        let client = cluster.client(index);
        eventually("the alarm", || {
            let raised = alarms(&client);
            (raised == [(id, pb::AlarmType::Corrupt)]).then_some(()).ok_or(format!("{raised:?}"))
        });
        assert_eq!(client.put("d", "v").unwrap_err().code, Code::DataLoss);
    }
}

fn a_member_that_differs_does_not_start_with_the_initial_check(_: Engine) {
    let mut cluster = with_keys(3, &["--feature-gates=InitialCorruptCheck=true"]);
    // A member without a difference starts.
    let corrupt = cluster.follower();
    cluster.nodes[corrupt].stop();
    cluster.restart(corrupt);
    assert!(cluster.nodes[corrupt].log().contains("initial corruption checking passed"));
    cluster.nodes[corrupt].stop();
    OnDisk::read(&cluster, corrupt).change("b", "wrong");
    cluster.spawn(corrupt);
    assert_ne!(cluster.nodes[corrupt].wait_exit().code(), Some(0));
    let log = cluster.nodes[corrupt].log();
    assert!(log.contains("found data inconsistency with peers"), "{log}");
    let client = cluster.client((corrupt + 1) % 3);
    assert_eq!(alarms(&client), []);
    client.put("d", "v").unwrap();
}

/// Flips a bit of a value on the disk of a stopped member.
fn flip(cluster: &Cluster, index: usize, text: &[u8]) {
    let state = cluster.nodes[index].directory.join("member/state");
    let mut flipped = 0;
    for generation in std::fs::read_dir(state).unwrap().flatten() {
        let path = generation.path().join("db");
        let Ok(mut bytes) = std::fs::read(&path) else { continue };
        let windows = bytes.windows(text.len()).enumerate();
        let places: Vec<usize> =
            windows.filter(|(_, window)| *window == text).map(|(at, _)| at).collect();
        flipped += places.len();
        for at in places {
            bytes[at] ^= 1;
        }
        std::fs::write(&path, bytes).unwrap();
    }
    assert!(flipped > 0, "the value is not on the disk");
}

/// As in etcd 3.7; also with the previous compaction, while the member runs.
fn the_hash_of_a_revision_stays_when_it_is_compacted(engine: Engine) {
    let mut cluster = Cluster::start(engine, 1, &[]);
    let client = cluster.client(0);
    let delete = pb::DeleteRangeRequest { key: "b".into(), ..Default::default() };
    let mut last = (0, 0);
    for (round, before) in [(1, -1), (2, 5)] {
        for key in ["a", "b", "a"] {
            client.put(key, &round.to_string()).unwrap();
        }
        let deleted = client.wait(KvClient::new(client.channel()).delete_range(delete.clone()));
        let revision = deleted.unwrap().header.unwrap().revision;
        last = (revision, client.hash_kv(revision).unwrap().0);
        assert_eq!(client.hash_kv(revision).unwrap(), (last.1, before));
        let compaction = pb::CompactionRequest { revision, physical: true };
        client.wait(KvClient::new(client.channel()).compact(compaction)).unwrap();
        assert_eq!(client.hash_kv(revision).unwrap(), (last.1, before));
        let defragment = pb::DefragmentRequest {};
        client.wait(MaintenanceClient::new(client.channel()).defragment(defragment)).unwrap();
        assert_eq!(client.hash_kv(revision).unwrap(), (last.1, before));
        assert_eq!(revision, before.max(1) + 4);
    }
    cluster.nodes[0].stop();
    cluster.restart(0);
    assert_eq!(cluster.client(0).hash_kv(last.0).unwrap().0, last.1);
}

fn a_member_with_a_damaged_value_never_serves_it_and_recovers(_: Engine) {
    let mut cluster = with_keys(3, &[]);
    let corrupt = cluster.follower();
    let text = "a value that is easy to find";
    let revision = cluster.client(corrupt).put("old", text).unwrap();
    cluster.client(corrupt).put("old", "newer").unwrap();
    cluster.nodes[corrupt].stop();
    flip(&cluster, corrupt, text.as_bytes());
    cluster.restart(corrupt);
    let client = cluster.client(corrupt);
    let old = pb::RangeRequest { key: "old".into(), revision, ..Default::default() };
    assert_eq!(client.range(old).unwrap().kvs[0].value, text.as_bytes());
    assert_eq!(alarms(&client), [], "it could mend that alone");
    let other = cluster.client((corrupt + 1) % 3);
    let now = client.put("k", "v").unwrap();
    other.catch_up();
    assert_eq!(client.hash_kv(now).unwrap(), other.hash_kv(now).unwrap());
}
