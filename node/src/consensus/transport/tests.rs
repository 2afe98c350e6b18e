//! Links between two members over real sockets, and hostile connections.

use std::time::Duration;

use proto::peer::{Answer, Hello, ReadIndexAsk, frame};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;

use super::framing::{self, Decoder};
use super::*;
use crate::net::{self, Socket, TlsOptions, tls::Tls};
use crate::state::membership::Member;
use crate::util::mailbox::{Receiver, mailbox};

const CLUSTER: u64 = 7;
/// No test may take longer.
const PATIENCE: Duration = Duration::from_secs(20);

struct Rig {
    transport: Arc<Transport>,
    inputs: Receiver<Input>,
    stop_reasons: mpsc::UnboundedReceiver<StopReason>,
    url: String,
    address: std::net::SocketAddr,
    accepting: JoinHandle<()>,
    /// Connections that speak HTTP.
    others: mpsc::UnboundedReceiver<net::Connection>,
}

impl Rig {
    async fn start(member_id: u64, timeout: Duration) -> Rig {
        let identity = Identity { cluster_id: CLUSTER, member_id, directory_id: [1; 16] };
        let (inbox, inputs) = mailbox();
        let (stop, stop_reasons) = mpsc::unbounded_channel();
        let dialer = Dialer::new(Tls::open(TlsOptions::default()).unwrap());
        let runtime = tokio::runtime::Handle::current();
        let directory = Snapshots::new("".as_ref());
        let transport = Transport::new(identity, inbox, directory, dialer, timeout, runtime, stop);
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let (found, others) = mpsc::unbounded_channel();
        let serving = transport.clone();
        let accepting = tokio::spawn(async move {
            let mut connections = tokio::task::JoinSet::new();
            while let Ok((stream, _)) = listener.accept().await {
                let (transport, found) = (serving.clone(), found.clone());
                connections.spawn(async move {
                    let connection = net::Connection::plain(Socket::Tcp(stream));
                    if let Some(other) = accept::serve(&transport, connection).await {
                        found.send(other).unwrap();
                    }
                });
            }
        });
        let url = format!("http://{address}");
        Rig { transport, inputs, stop_reasons, url, address, accepting, others }
    }

    /// The next inputs of raft.
    async fn next(&self) -> Vec<Input> {
        let mut inputs = Vec::new();
        while inputs.is_empty() {
            tokio::task::yield_now().await;
            self.inputs.take_now(&mut inputs);
        }
        inputs
    }

    /// Opens a connection, writes `bytes`, and returns the connection.
    async fn connect(&self, bytes: &[u8]) -> TcpStream {
        let mut stream = TcpStream::connect(self.address).await.unwrap();
        stream.write_all(bytes).await.unwrap();
        stream
    }
}

fn members(rigs: &[&Rig]) -> Members {
    let member = |rig: &&Rig| Member {
        id: rig.transport.identity.member_id,
        peer_urls: vec![rig.url.clone()],
        ..Member::default()
    };
    Members::new(CLUSTER, rigs.iter().map(member))
}

/// The greeting of a member that speaks only protocol 2.
fn hello(cluster_id: u64) -> Vec<u8> {
    let directory_id = vec![1; 16].into();
    let hello = Hello { cluster_id, from: 2, to: 1, directory_id, protocol: 2, ..Hello::default() };
    let mut bytes = PREFACE.to_vec();
    framing::encode(&hello, &mut bytes);
    bytes
}

async fn in_time<T>(future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect("it takes too long")
}

#[tokio::test]
async fn frames_arrive_until_the_peer_ends_and_its_end_is_noticed() {
    let one = Rig::start(1, Duration::from_secs(5)).await;
    let two = Rig::start(2, Duration::from_secs(5)).await;
    let both = members(&[&one, &two]);
    one.transport.set_members(&both);
    two.transport.set_members(&both);
    in_time(async {
        while one.transport.connected_for(2).is_none() || two.transport.connected_for(1).is_none() {
            tokio::task::yield_now().await;
        }
    })
    .await;
    for id in 0..3 {
        assert!(one.transport.send_frame(2, frame::Kind::ReadAsk(ReadIndexAsk { id, term: 0 })));
    }
    one.transport.flush();
    let received: Vec<u64> = in_time(two.next())
        .await
        .into_iter()
        .map(|input| match input {
            Input::Frame { from: 1, frame: frame::Kind::ReadAsk(ask) } => ask.id,
            _ => panic!("another input"),
        })
        .collect();
    assert_eq!(received, [0, 1, 2]);
    // The process of member 2 ends: its connections close, and new ones are refused.
    two.accepting.abort();
    let mut without_links = Members::new(CLUSTER, []);
    without_links.restore_removed(1);
    two.transport.set_members(&without_links);
    let mut inputs = Vec::new();
    while !inputs.iter().any(|input| matches!(input, Input::ProcessEnded(2))) {
        inputs.extend(in_time(one.next()).await);
    }
    assert!(inputs.iter().any(|input| matches!(input, Input::Unreachable(2))));
    assert!(!one.transport.send_frame(2, frame::Kind::ReadAsk(ReadIndexAsk::default())));
}

#[tokio::test]
async fn a_member_with_an_old_list_reaches_a_peer_that_was_added_or_has_moved() {
    for has_moved in [false, true] {
        let old = Rig::start(1, Duration::from_secs(5)).await;
        let new = Rig::start(2, Duration::from_secs(5)).await;
        // Its former address accepts connections, and never answers.
        let former = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let mut list = members(&[&old]);
        if has_moved {
            let peer_urls = vec![format!("http://{}", former.local_addr().unwrap())];
            list.restore(Member { id: 2, peer_urls, ..Member::default() });
        }
        old.transport.set_members(&list);
        assert_eq!(old.transport.protocol_of(2), 2);
        if has_moved {
            // The peer itself learns of its move after it has connected.
            new.transport.set_members(&list);
            in_time(async {
                while !old.transport.introduced.read().contains_key(&2) {
                    tokio::task::yield_now().await;
                }
            })
            .await;
        }
        new.transport.set_members(&members(&[&old, &new]));
        in_time(async {
            while old.transport.connected_for(2).is_none() {
                tokio::task::yield_now().await;
            }
        })
        .await;
        // It applies another change of the list, which says nothing new of this peer.
        old.transport.set_members(&list);
        assert_eq!(old.transport.urls(2), std::slice::from_ref(&new.url));
        assert_eq!(old.transport.protocol_of(2), 3);
        assert_eq!(accept::check_hello(&old.transport, &new.transport.identity.hello(1)), Ok(2));
        assert!(old.transport.send_frame(2, frame::Kind::ReadAsk(ReadIndexAsk::default())));
        old.transport.flush();
        assert!(matches!(in_time(new.next()).await[..], [Input::Frame { from: 1, .. }]));
        list.restore_removed(2);
        old.transport.set_members(&list);
        assert!(accept::check_hello(&old.transport, &new.transport.identity.hello(1)).is_err());
    }
}

#[tokio::test]
async fn a_removed_member_learns_it_from_its_peers() {
    let one = Rig::start(1, Duration::from_secs(5)).await;
    let mut two = Rig::start(2, Duration::from_secs(5)).await;
    let mut without = members(&[&one]);
    without.restore_removed(2);
    one.transport.set_members(&without);
    two.transport.set_members(&members(&[&one, &two]));
    let StopReason(why) = in_time(two.stop_reasons.recv()).await.unwrap();
    assert!(why.contains(dial::REMOVED_TEXT));
}

#[tokio::test]
async fn hostile_connections_end_without_an_input_for_raft() {
    let rig = Rig::start(1, Duration::from_millis(100)).await;
    rig.transport.set_members(&members(&[&rig]));
    let huge = [PREFACE, &u32::MAX.to_le_bytes(), &[0; 100]].concat();
    let mut damaged = hello(CLUSTER);
    *damaged.last_mut().unwrap() ^= 1;
    let slow = PREFACE[..4].to_vec();
    let silent_after_preface = PREFACE.to_vec();
    for bytes in [huge, damaged, slow, silent_after_preface] {
        let mut stream = rig.connect(&bytes).await;
        // A reset is as good as an orderly end.
        let received = in_time(stream.read(&mut [0; 100])).await;
        assert!(matches!(received, Ok(0) | Err(_)), "{received:?}");
    }
    for (cluster, why) in [(CLUSTER + 1, "cluster ID mismatch"), (CLUSTER, "not known here")] {
        let mut stream = rig.connect(&hello(cluster)).await;
        // It goes on sending and still gets the reason.
        stream.write_all(&[0xff; 10_000]).await.unwrap();
        let mut decoder = Decoder::new(1000);
        let answer = in_time(framing::receive::<Answer>(&mut stream, &mut decoder)).await.unwrap();
        let refusal = answer.refusal;
        assert!(refusal.contains(why), "{refusal}");
    }
    assert!(rig.inputs.is_empty());
}

#[tokio::test]
async fn a_verified_peer_that_sends_garbage_is_disconnected() {
    let one = Rig::start(1, Duration::from_secs(5)).await;
    let two = Rig::start(2, Duration::from_secs(5)).await;
    one.transport.set_members(&members(&[&one, &two]));
    for garbage in [[0xff; 64], [0; 64]] {
        let mut stream = one.connect(&hello(CLUSTER)).await;
        let mut decoder = Decoder::new(1000);
        let answer = in_time(framing::receive::<Answer>(&mut stream, &mut decoder)).await.unwrap();
        assert_eq!(answer.refusal, "");
        stream.write_all(&garbage).await.unwrap();
        let received = in_time(stream.read(&mut [0; 100])).await;
        assert!(matches!(received, Ok(0) | Err(_)), "{received:?}");
    }
}

#[tokio::test]
async fn a_connection_that_speaks_http_is_passed_on_with_all_its_bytes() {
    let mut rig = Rig::start(1, Duration::from_secs(5)).await;
    for request in [&b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"[..], b"EXAMPLE / HTTP/1.1\r\n\r\n"] {
        let stream = rig.connect(request).await;
        let mut connection = in_time(rig.others.recv()).await.unwrap();
        drop(stream);
        let mut received = Vec::new();
        in_time(connection.read_to_end(&mut received)).await.unwrap();
        assert_eq!(received, request);
    }
}
