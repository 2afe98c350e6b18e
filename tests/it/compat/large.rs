//! Large responses and streams, which the server must not process in one turn of its client thread.

use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request as Op;
use proto::etcdserverpb::response_op::Response as Done;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::mvccpb::KeyValue;

use crate::compat::against_every_server;
use crate::support::client::Client;
use crate::support::cluster::Cluster;
use crate::support::eventually;
use crate::support::tools::Engine;

against_every_server!(
    large_answers_are_whole,
    many_leases_are_listed,
    many_watchers_end_with_their_stream,
);

const KEYS: usize = 3000;
const KEYS_PER_TXN: usize = 100;

fn name(number: usize) -> String {
    format!("k{number:05}")
}

fn op(request: Op) -> pb::RequestOp {
    pb::RequestOp { request: Some(request) }
}

fn all() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

fn txn(client: &Client, success: Vec<pb::RequestOp>) -> pb::TxnResponse {
    let request = pb::TxnRequest { success, ..Default::default() };
    let mut kv = KvClient::new(client.channel()).max_decoding_message_size(64 << 20);
    client.wait(kv.txn(request)).unwrap()
}

#[track_caller]
fn assert_all(kvs: &[KeyValue]) {
    assert_eq!(kvs.len(), KEYS);
    for (number, kv) in kvs.iter().enumerate() {
        assert_eq!(kv.key, name(number).as_bytes());
        assert_eq!(kv.value.len(), 200);
    }
}

fn large_answers_are_whole(engine: Engine) {
    let cluster = Cluster::start(engine, 1, &[]);
    let client = cluster.client(0);
    for first in (0..KEYS).step_by(KEYS_PER_TXN) {
        let put = |number| pb::PutRequest {
            key: name(number).into(),
            value: vec![b'v'; 200].into(),
            ..Default::default()
        };
        txn(&client, (first..first + KEYS_PER_TXN).map(|n| op(Op::RequestPut(put(n)))).collect());
    }
    let read = client.range(all()).unwrap();
    assert_all(&read.kvs);
    let revision = read.header.unwrap().revision;
    assert_eq!((read.count, read.more, revision), (KEYS as i64, false, 31));
    let old = client.range(pb::RangeRequest { revision, ..all() }).unwrap();
    assert_all(&old.kvs);
    let mut answer = txn(&client, vec![op(Op::RequestRange(all()))]);
    let Some(Done::ResponseRange(read)) = answer.responses.remove(0).response else {
        panic!("an unexpected response");
    };
    assert_all(&read.kvs);
    let delete = pb::DeleteRangeRequest { key: "k".into(), range_end: "l".into(), prev_kv: true };
    let mut kv = KvClient::new(client.channel()).max_decoding_message_size(64 << 20);
    let deleted = client.wait(kv.delete_range(delete)).unwrap();
    assert_eq!(deleted.deleted, KEYS as i64);
    assert_all(&deleted.prev_kvs);
}

fn many_leases_are_listed(engine: Engine) {
    let cluster = Cluster::start(engine, 1, &[]);
    let client = cluster.client(0);
    let grants = (1..=500).map(|id| {
        let mut leases = LeaseClient::new(client.channel());
        async move { leases.lease_grant(pb::LeaseGrantRequest { ttl: 5000 + 100 * id, id }).await }
    });
    let granted = client.block_on(async {
        let mut running = tokio::task::JoinSet::new();
        grants.for_each(|grant| _ = running.spawn(grant));
        running.join_all().await
    });
    assert!(granted.iter().all(Result::is_ok));
    let mut leases = LeaseClient::new(client.channel());
    let listed = client.wait(leases.lease_leases(pb::LeaseLeasesRequest {})).unwrap();
    let mut ids: Vec<i64> = listed.leases.iter().map(|lease| lease.id).collect();
    if engine == Engine::Ours {
        assert!(ids.is_sorted(), "the lease that expires first comes first");
    }
    ids.sort_unstable();
    assert_eq!(ids, (1..=500).collect::<Vec<_>>());
}

fn many_watchers_end_with_their_stream(engine: Engine) {
    const WATCHERS: usize = 2000;
    let cluster = Cluster::start(engine, 1, &[]);
    let watchers = || cluster.nodes[0].watchers();
    let client = cluster.client(0);
    let create = |number: usize| {
        let key = name(number).into();
        let create = pb::WatchCreateRequest { key, ..Default::default() };
        pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) }
    };
    let requests = tokio_stream::iter((0..WATCHERS).map(create).collect::<Vec<_>>());
    let requests = tokio_stream::StreamExt::chain(requests, tokio_stream::pending());
    let mut watches = WatchClient::new(client.channel());
    let mut responses = client.wait(watches.watch(requests)).unwrap();
    for _ in 0..WATCHERS {
        let created = client.block_on(responses.message()).unwrap().unwrap();
        assert!(created.created && !created.canceled);
    }
    assert_eq!(watchers().unwrap(), WATCHERS);
    drop((responses, watches, client));
    eventually("the end of all watchers", || match watchers()? {
        0 => Ok(()),
        left => Err(format!("{left} are left")),
    });
}
