//! What clients see when a member gets SIGTERM. Only on our node: etcd keeps streams open until its
//! time limit. `proxies.rs` shows that no write fails.

use std::io::{Read as _, Write as _};
use std::net::TcpStream;

use nix::sys::signal::Signal;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::watch_client::WatchClient;
use proto::health::HealthCheckRequest;
use proto::health::health_client::HealthClient;
use proto::v3electionpb::LeaderRequest;
use proto::v3electionpb::election_client::ElectionClient;
use proto::v3lockpb::LockRequest;
use proto::v3lockpb::lock_client::LockClient;
use tonic::{Code, Status, Streaming};

use crate::support::cluster::Cluster;
use crate::support::tools::Engine;
use crate::support::{TIMEOUT, eventually};

const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const CUT_OFF: &str = "calls of clients are still open";

fn connect(cluster: &Cluster, index: usize) -> std::io::Result<TcpStream> {
    let stream = TcpStream::connect(&cluster.nodes[index].client_url()["http://".len()..])?;
    stream.set_read_timeout(Some(TIMEOUT))?;
    Ok(stream)
}

/// Reads HTTP/2 frames up to one of this type, and returns its payload.
fn await_frame(stream: &mut TcpStream, kind: u8) -> Vec<u8> {
    loop {
        let mut head = [0; 9];
        stream.read_exact(&mut head).expect("the frame comes before the connection ends");
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        stream.read_exact(&mut payload).unwrap();
        if head[3] == kind {
            return payload;
        }
    }
}

/// A put through the JSON gateway that the member has begun to read; its body is missing.
fn begin_put(cluster: &Cluster, index: usize) -> TcpStream {
    let mut stream = connect(cluster, index).unwrap();
    let head = "POST /v3/kv/put HTTP/1.1\r\nHost: localhost\r\nExpect: 100-continue\r\n";
    write!(stream, "{head}Content-Length: 29\r\n\r\n").unwrap();
    let mut answer = [0; 25];
    stream.read_exact(&mut answer).unwrap();
    assert_eq!(&answer, b"HTTP/1.1 100 Continue\r\n\r\n");
    stream
}

#[test]
fn follower_and_leader_send_goaway_and_answer_the_open_calls() {
    let mut cluster = Cluster::start(Engine::Ours, 3, &[]);
    for pick in [Cluster::follower, Cluster::leader] {
        let index = pick(&cluster);
        let mut http2 = connect(&cluster, index).unwrap();
        http2.write_all(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0").unwrap();
        await_frame(&mut http2, SETTINGS);
        let mut put = begin_put(&cluster, index);
        cluster.nodes[index].signal(Signal::SIGTERM);
        assert_eq!(await_frame(&mut http2, GOAWAY)[4..8], [0; 4], "NO_ERROR");
        put.write_all(br#"{"key":"aw==","value":"dg=="}"#).unwrap();
        let mut answer = String::new();
        put.read_to_string(&mut answer).unwrap();
        assert!(answer.starts_with("HTTP/1.1 200") && answer.contains("revision"), "{answer}");
        assert!(connect(&cluster, index).is_err(), "the listener is closed");
        assert!(cluster.nodes[index].wait_exit().success());
        cluster.restart(index);
    }
}

#[test]
fn a_call_that_never_ends_does_not_prevent_the_stop() {
    let mut cluster = Cluster::start(Engine::Ours, 1, &[]);
    let _put = begin_put(&cluster, 0);
    assert!(cluster.nodes[0].stop().success());
    assert!(cluster.nodes[0].log().contains(CUT_OFF));
}

async fn end_of<T>(mut stream: Streaming<T>) -> Status {
    loop {
        match stream.message().await {
            Ok(message) => assert!(message.is_some(), "the stream ends with an error"),
            Err(status) => return status,
        }
    }
}

#[test]
fn streams_and_waits_end_with_an_error_that_sends_clients_elsewhere() {
    let mut cluster = Cluster::start(Engine::Ours, 1, &[]);
    let client = cluster.client(0);
    let channel = || client.channel();
    let watch = client.wait(WatchClient::new(channel()).watch(tokio_stream::pending())).unwrap();
    let renew = client.wait(LeaseClient::new(channel()).lease_keep_alive(tokio_stream::pending()));
    let health = client.wait(HealthClient::new(channel()).watch(HealthCheckRequest::default()));
    let name = LeaderRequest { name: "election".into() };
    let observe = client.wait(ElectionClient::new(channel()).observe(name)).unwrap();
    let mut v2 = connect(&cluster, 0).unwrap();
    v2.write_all(b"GET /v2/keys/k?wait=true HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    v2.read_exact(&mut [0; 12]).unwrap();

    let lock = || LockRequest { name: "lock".into(), lease: 0 };
    client.wait(LockClient::new(channel()).lock(lock())).unwrap();
    let mut locks = LockClient::new(channel());
    let waiting =
        client.block_on(async { Some(tokio::spawn(async move { locks.lock(lock()).await })) });
    let queue =
        pb::RangeRequest { key: "lock/".into(), range_end: "lock0".into(), ..Default::default() };
    eventually("a second key in the queue", || match client.range(queue.clone())?.count {
        2 => Ok(()),
        count => Err(format!("{count} keys")),
    });

    cluster.nodes[0].signal(Signal::SIGTERM);
    let ends = client.block_on(async {
        [
            end_of(watch).await,
            end_of(renew.unwrap()).await,
            end_of(health.unwrap()).await,
            end_of(observe).await,
            waiting.unwrap().await.unwrap().unwrap_err(),
        ]
    });
    for end in ends {
        assert_eq!((end.code(), end.message()), (Code::Unavailable, "etcdserver: server stopped"));
    }
    let mut rest = String::new();
    v2.read_to_string(&mut rest).unwrap();
    assert!(rest.ends_with("\r\n0\r\n\r\n"), "the response is complete: {rest}");
    assert!(cluster.nodes[0].wait_exit().success());
    assert!(!cluster.nodes[0].log().contains(CUT_OFF));
    cluster.restart(0);
    assert_eq!(cluster.client(0).range(queue).unwrap().count, 1, "only the holder is left");
}
