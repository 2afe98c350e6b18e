//! gRPC requests that are compressed with gzip, and what a member or a proxy must answer.

use std::io::Write as _;

use bytes::Bytes;
use flate2::{Compression, write::GzEncoder};
use prost::Message as _;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::watch_request::RequestUnion;
use tokio_stream::StreamExt as _;
use tonic::body::Body;
use tonic::codec::Codec as _;
use tonic::codegen::{Body as HttpBody, Service as _, http};
use tonic::{Code, Status, Streaming};

use super::client::{Client, Refusal};

pub const PUT: &str = "/etcdserverpb.KV/Put";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

pub fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
    encoder.write_all(bytes).expect("memory");
    encoder.finish().expect("memory")
}

/// A compressed put of the key `k`.
pub fn put(value: &str) -> Vec<u8> {
    let value = value.to_owned().into();
    gzip(&pb::PutRequest { key: "k".into(), value, ..Default::default() }.encode_to_vec())
}

/// Sends messages that are marked as compressed, and waits for as many responses.
pub fn call(client: &Client, path: &str, messages: &[Vec<u8>]) -> Result<(), Refusal> {
    let framed = |bytes: &Vec<u8>| [&[1][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat();
    let body: Bytes = messages.iter().flat_map(framed).collect();
    let request = http::Request::post(path)
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .header("grpc-encoding", "gzip")
        .body(Body::new(http_body_util::Full::new(body)))
        .expect("a request");
    let mut channel = client.channel();
    client.block_on(async {
        std::future::poll_fn(|context| channel.poll_ready(context)).await.expect("a connection");
        let response = channel.call(request).await.expect("a response");
        if let Some(status) = Status::from_header_map(response.headers()) {
            return Err(status.into());
        }
        let mut responses = decode(response);
        for _ in messages {
            let next = tokio::time::timeout(super::TIMEOUT, responses.next()).await;
            next.expect("a response in time").expect("a response to each message")?;
        }
        Ok(())
    })
}

fn decode(
    response: http::Response<impl HttpBody<Error = Status> + Send + 'static>,
) -> Streaming<()> {
    let decoder = tonic_prost::ProstCodec::<(), ()>::default().decoder();
    Streaming::new_response(decoder, response.into_body(), http::StatusCode::OK, None, None)
}

/// Asserts etcd 3.7's answers of a server that takes messages of up to `limit` bytes.
pub fn check_requests(client: &Client, limit: usize) {
    for value in ["small".to_owned(), "large".repeat(200_000)] {
        assert_eq!(call(client, PUT, &[put(&value)]), Ok(()));
        assert!(client.get("k", false) == Ok(Some(value)));
    }
    let create = pb::WatchCreateRequest { key: "k".into(), ..Default::default() };
    let watch = pb::WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let renew = pb::LeaseKeepAliveRequest { id: 1 };
    for (path, message) in [(WATCH, watch.encode_to_vec()), (KEEP_ALIVE, renew.encode_to_vec())] {
        assert_eq!(call(client, path, &[gzip(&message), gzip(&message)]), Ok(()), "{path}");
    }
    let too_large = gzip(&vec![0; limit + 1]);
    for path in [PUT, WATCH, KEEP_ALIVE] {
        let text = format!("grpc: received message after decompression larger than max {limit}");
        let refused = call(client, path, std::slice::from_ref(&too_large));
        assert_eq!(refused, Err(Refusal { code: Code::ResourceExhausted, text }), "{path}");
        let refused = call(client, path, &[b"this is not gzip".to_vec()]);
        assert_eq!(refused.map_err(|refusal| refusal.code), Err(Code::Internal), "{path}");
    }
}
