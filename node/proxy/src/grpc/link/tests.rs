use std::convert::Infallible;
use std::future::poll_fn;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use futures::{StreamExt as _, stream};
use h2::server::SendResponse;
use http_body_util::{BodyExt as _, StreamBody};
use node::net::tls::{Tls, TlsOptions};
use tokio::net::TcpListener;
use tokio::sync::{mpsc, oneshot};

use super::*;

type Received = (Request<RecvStream>, SendResponse<Bytes>);

/// A link, the calls that arrive after its probe, and a way to make its member hang.
async fn open(while_idle: bool) -> (Link, mpsc::UnboundedReceiver<Received>, oneshot::Sender<()>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let ((arrive, calls), (hang, hangs)) = (mpsc::unbounded_channel(), oneshot::channel());
    tokio::spawn(async move {
        let mut member = h2::server::handshake(listener.accept().await.unwrap().0).await.unwrap();
        let (_, mut probe) = member.accept().await.unwrap().unwrap();
        probe.send_response(Response::new(()), true).unwrap();
        let mut serving = stream::poll_fn(|it| member.poll_accept(it)).take_until(hangs);
        while let Some(Ok(call)) = serving.next().await {
            arrive.send(call).unwrap();
        }
        std::future::pending::<()>().await
    });
    let (interval, timeout) = (Duration::from_secs(100), Duration::from_secs(100));
    let dialer = Dialer::new(Tls::open(TlsOptions::default()).unwrap());
    let windows = Windows { connection: 1 << 20, stream: 1 << 20 };
    let pings = Pings { interval, timeout, while_idle };
    (Link::open(&dialer, &url, &pings, windows).await.unwrap().0, calls, hang)
}

/// A request that does not end, with these frames.
fn request(
    frames: impl Iterator<Item = Bytes> + Send + Unpin + 'static,
) -> Request<impl Body<Data = Bytes> + Send + Unpin + 'static> {
    let frames = stream::iter(frames.map(|it| Ok::<_, Infallible>(Frame::data(it))));
    Request::post("/a").body(StreamBody::new(frames.chain(stream::pending()))).unwrap()
}

#[tokio::test]
async fn a_member_that_ignores_pings_loses_its_link_when_pings_are_wanted() {
    for while_idle in [true, false] {
        let (link, _calls, hang) = open(while_idle).await;
        hang.send(()).unwrap();
        tokio::time::pause();
        sleep(Duration::from_secs(1000)).await;
        assert_eq!(link.is_closed(), while_idle);
        let failed = link.send(request(std::iter::empty())).await.err().unwrap();
        assert_eq!(matches!(failed, LinkError::NotSent(_)), while_idle, "{failed}");
        tokio::time::resume();
    }
}

#[tokio::test]
async fn dropping_an_answer_cancels_a_call_that_still_sends() {
    let (link, mut calls, _hang) = open(false).await;
    let answer = link.send(request(std::iter::empty()));
    let (_request, mut respond) = calls.recv().await.unwrap();
    let mut stream = respond.send_response(Response::new(()), false).unwrap();
    drop(answer.await.unwrap());
    assert_eq!(poll_fn(|it| stream.poll_reset(it)).await.unwrap(), Reason::CANCEL);
}

#[tokio::test]
async fn a_reset_by_the_member_ends_that_call_alone() {
    let (link, mut calls, _hang) = open(false).await;
    let answer = link.send(request(std::iter::empty()));
    let (_request, mut respond) = calls.recv().await.unwrap();
    let mut stream = respond.send_response(Response::new(()), false).unwrap();
    let mut answer = answer.await.unwrap();
    stream.send_reset(Reason::CANCEL);
    assert!(matches!(answer.frame().await, Some(Err(LinkError::Cancelled(_)))));
    assert!(!link.is_closed());
}

#[tokio::test]
async fn a_request_is_read_as_fast_as_the_member_takes_it() {
    const FRAME: usize = 16 << 10;
    let (link, mut calls, _hang) = open(false).await;
    let read = Arc::new(AtomicUsize::new(0));
    let counted = read.clone();
    let frames = (0..100).map(move |_| {
        counted.fetch_add(FRAME, Relaxed);
        Bytes::from_static(&[0; FRAME])
    });
    let _answer = link.send(request(frames));
    let (mut request, _respond) = calls.recv().await.unwrap();
    let mut taken = 0;
    while taken < 100 * FRAME {
        let data = request.body_mut().data().await.unwrap().unwrap();
        // The member's window is 64 KiB.
        assert!(read.load(Relaxed) <= taken + 5 * FRAME);
        taken += data.len();
        request.body_mut().flow_control().release_capacity(data.len()).unwrap();
    }
}
