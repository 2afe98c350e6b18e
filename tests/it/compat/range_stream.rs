//! `KV.RangeStream`: its chunks together equal the response of `Range`, also during writes.

use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::request_op::Request as Operation;
use tonic::{Code, Streaming};

use crate::compat::run_on_wire;
use crate::support::client::{Client, Refusal};
use crate::support::cluster::Cluster;
use crate::support::tools::Engine;

/// A small limit, so that little data makes many chunks.
const CHUNK_BYTES: usize = 200_000;
const SMALL_CHUNKS: &str = "--max-request-bytes=200000";
/// Together more than a connection buffers for a slow client.
const KEYS: usize = 3000;
const VALUE_BYTES: usize = 1500;

#[test]
fn chunks_are_the_answer_of_range() {
    run_on_wire(Engine::Ours, |engine| {
        let cluster = Cluster::start(engine, 1, &[SMALL_CHUNKS]);
        let client = cluster.client(0);
        fill(&client, "old");
        let whole = client.range(everything()).unwrap();
        for request in [
            everything(),
            pb::RangeRequest { limit: 1234, ..everything() },
            pb::RangeRequest { limit: 10, ..everything() },
            pb::RangeRequest { keys_only: true, revision: 3, ..everything() },
            pb::RangeRequest { count_only: true, ..everything() },
            pb::RangeRequest { serializable: true, key: "none".into(), ..Default::default() },
        ] {
            let chunks = read_all(&client, open(&client, request.clone()).unwrap());
            assert_eq!(merged(&chunks), client.range(request).unwrap());
        }
        let chunks = read_all(&client, open(&client, everything()).unwrap());
        assert_eq!(chunks[0].kvs.len(), 10);
        let (last, others) = chunks.split_last().unwrap();
        assert_eq!(last.header, whole.header);
        let sorted = pb::RangeRequest { sort_target: 3, limit: 5, ..everything() };
        let chunks = read_all(&client, open(&client, sorted.clone()).unwrap());
        assert_eq!(chunks, [client.range(sorted).unwrap()]);
        for chunk in others {
            assert_eq!((&chunk.header, chunk.more, chunk.count), (&None, false, 0));
        }
        for chunk in &others[1..] {
            let size = prost::Message::encoded_len(chunk);
            assert!((CHUNK_BYTES..2 * CHUNK_BYTES).contains(&size), "{size}");
        }
    });
}

#[test]
fn writes_and_compactions_do_not_change_a_running_read() {
    run_on_wire(Engine::Ours, |engine| {
        let cluster = Cluster::start(engine, 1, &[SMALL_CHUNKS]);
        let client = cluster.client(0);
        fill(&client, "old");
        let before = client.range(everything()).unwrap();
        let mut stream = open(&client, everything()).unwrap();
        let first = client.block_on(stream.message()).unwrap().unwrap();
        fill(&client, "new");
        let kv = || KvClient::new(client.channel());
        let delete = pb::DeleteRangeRequest {
            key: "k001".into(),
            range_end: "k002".into(),
            ..Default::default()
        };
        let deleted = client.wait(kv().delete_range(delete)).unwrap();
        let revision = deleted.header.unwrap().revision;
        client.wait(kv().compact(pb::CompactionRequest { revision, physical: true })).unwrap();
        let mut chunks = vec![first.range_response.unwrap()];
        chunks.extend(read_all(&client, stream));
        assert_eq!(merged(&chunks), before);
        let old = pb::RangeRequest { revision: revision - 1, ..everything() };
        let refused = Refusal {
            code: Code::OutOfRange,
            text: "etcdserver: mvcc: required revision has been compacted".into(),
        };
        assert_eq!(open(&client, old).err(), Some(refused));
    });
}

#[test]
fn unsupported_options_are_refused_with_etcds_texts() {
    run_on_wire(Engine::Ours, |engine| {
        let cluster = Cluster::start(engine, 1, &[]);
        let client = cluster.client(0);
        let sorts = "RangeStream does not support custom sort orders";
        let filters = "RangeStream does not support revision filters";
        for (request, code, text) in [
            (pb::RangeRequest { sort_order: 2, ..everything() }, Code::Unimplemented, sorts),
            (
                pb::RangeRequest { sort_order: 1, sort_target: 3, ..everything() },
                Code::Unimplemented,
                sorts,
            ),
            (
                pb::RangeRequest { min_mod_revision: 1, ..everything() },
                Code::Unimplemented,
                filters,
            ),
            (
                pb::RangeRequest { max_create_revision: 1, ..everything() },
                Code::Unimplemented,
                filters,
            ),
            (pb::RangeRequest::default(), Code::InvalidArgument, "etcdserver: key is not provided"),
            (
                pb::RangeRequest { revision: 99, ..everything() },
                Code::OutOfRange,
                "etcdserver: mvcc: required revision is a future revision",
            ),
        ] {
            let refused = open(&client, request).err();
            assert_eq!(refused, Some(Refusal { code, text: text.into() }));
        }
    });
}

fn everything() -> pb::RangeRequest {
    pb::RangeRequest { key: "k".into(), range_end: "l".into(), ..Default::default() }
}

/// Writes every key once, a hundred per transaction.
fn fill(client: &Client, value: &str) {
    let numbers: Vec<usize> = (0..KEYS).collect();
    for numbers in numbers.chunks(100) {
        let put = |number: &usize| pb::RequestOp {
            request: Some(Operation::RequestPut(pb::PutRequest {
                key: format!("k{number:05}").into(),
                value: format!("{value}{}", "v".repeat(VALUE_BYTES)).into(),
                ..Default::default()
            })),
        };
        let success = numbers.iter().map(put).collect();
        let txn = pb::TxnRequest { success, ..Default::default() };
        client.wait(KvClient::new(client.channel()).txn(txn)).unwrap();
    }
}

fn open(
    client: &Client,
    request: pb::RangeRequest,
) -> Result<Streaming<pb::RangeStreamResponse>, Refusal> {
    client.wait(KvClient::new(client.channel()).range_stream(request))
}

fn read_all(
    client: &Client,
    mut stream: Streaming<pb::RangeStreamResponse>,
) -> Vec<pb::RangeResponse> {
    let next = || client.block_on(stream.message()).unwrap();
    std::iter::from_fn(next).map(|chunk| chunk.range_response.unwrap()).collect()
}

/// Merges the chunks as protobuf does.
fn merged(chunks: &[pb::RangeResponse]) -> pb::RangeResponse {
    let mut whole = chunks.last().unwrap().clone();
    whole.kvs = chunks.iter().flat_map(|chunk| chunk.kvs.iter().cloned()).collect();
    whole
}
