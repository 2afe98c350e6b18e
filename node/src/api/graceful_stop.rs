//! Graceful stop of the client ports, so that clients move to other members without an error.
//!
//! Listeners close. HTTP/2 connections get GOAWAY (RFC 9113, 6.8), which tells the client which
//! calls were not processed; HTTP/1 connections close after their current request. Calls that never
//! end by themselves (watches, keepalives, waits for a lock) end with `Unavailable`.
//!
//! # Invariant
//! A call that was accepted gets its answer unless that takes longer than [`STOP_TIME_MAX`]. No
//! client can delay the stop beyond that.

use std::pin::Pin;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::HeaderMap;
use http_body::Frame;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};
use tonic::Status;
use tonic::body::Body;

use super::Service;
use crate::rpc_errors;
use crate::rpc_methods::{ELECTION, Flow, HEALTH, RpcMethod};
use crate::util::tally::Tally;
use crate::util::when_woken::when_woken;

/// Time for the open calls to end.
const STOP_TIME_MAX: Duration = Duration::from_secs(2);
/// A client that is paused or gone never confirms GOAWAY. Its connection is given up when no call
/// was open for this long, which is time enough for calls that were on their way.
const IDLE_TIME_MAX: Duration = Duration::from_millis(300);
const CHECK_INTERVAL: Duration = Duration::from_millis(5);

/// Whether the member stops, and the connections that it then waits for.
#[derive(Default)]
pub struct GracefulStop {
    has_begun: watch::Sender<bool>,
    pub connections: Tally,
    /// These close as soon as they are idle, so each open one counts as a call.
    pub http1_connections: Tally,
}

impl Service {
    /// Completes when the stop has begun. It is cheap to poll.
    pub(crate) fn stopping(&self) -> BoxFuture<'static, ()> {
        let mut has_begun = self.stop.has_begun.subscribe();
        when_woken(async move { drop(has_begun.wait_for(|has_begun| *has_begun).await) }).boxed()
    }

    /// Stops serving clients, and waits for their open calls. Consensus must still run.
    pub async fn stop_serving(&self) {
        self.stop.has_begun.send_replace(true);
        let began = Instant::now();
        let mut last_call = began;
        loop {
            sleep(CHECK_INTERVAL).await;
            let calls =
                self.open_calls.load(Ordering::Relaxed) + self.stop.http1_connections.count();
            if calls > 0 {
                last_call = Instant::now();
            }
            if self.stop.connections.count() == 0 || last_call.elapsed() > IDLE_TIME_MAX {
                return;
            }
            if began.elapsed() > STOP_TIME_MAX {
                return tracing::warn!(calls, "stopping although calls of clients are still open");
            }
        }
    }

    /// The response stream of a call, which ends at the stop if it has no end of its own.
    pub(super) fn until_stop(&self, method: &RpcMethod, body: Body) -> Body {
        let is_endless = method.flow == Flow::BidiStream
            || matches!((method.service, method.name), (ELECTION, "Observe") | (HEALTH, "Watch"));
        if !is_endless || http_body::Body::is_end_stream(&body) {
            return body;
        }
        Body::new(UntilStop {
            body,
            stopping: Some(self.stopping()),
            position: Position::default(),
        })
    }
}

/// Where a stream of gRPC messages is. Each begins with a flag and four bytes of length.
#[derive(Default, PartialEq)]
struct Position {
    /// How many of those five bytes have passed.
    prefix: u8,
    /// The bytes that the message still lacks.
    left: u32,
}

impl Position {
    fn advance(&mut self, mut data: &[u8]) {
        while let Some((byte, rest)) = data.split_first() {
            if self.prefix < 5 {
                // The last byte of the length shifts the flag out.
                (self.prefix, self.left, data) =
                    (self.prefix + 1, self.left << 8 | u32::from(*byte), rest);
            } else {
                let passed = data.len().min(self.left as usize);
                (self.left, data) = (self.left - passed as u32, &data[passed..]);
            }
            if (self.prefix, self.left) == (5, 0) {
                self.prefix = 0;
            }
        }
    }
}

/// A body that ends at the stop, but only between two messages: a large one has several frames.
struct UntilStop {
    body: Body,
    /// `None` after the trailers.
    stopping: Option<BoxFuture<'static, ()>>,
    position: Position,
}

impl http_body::Body for UntilStop {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let is_in_message = self.position != Position::default();
        let Some(stopping) = &mut self.stopping else { return Poll::Ready(None) };
        if is_in_message || stopping.poll_unpin(context).is_pending() {
            let frame = Pin::new(&mut self.body).poll_frame(context);
            if let Poll::Ready(Some(Ok(frame))) = &frame {
                match frame.data_ref() {
                    Some(data) => self.position.advance(data),
                    None => self.stopping = None,
                }
            }
            return frame;
        }
        self.stopping = None;
        let mut trailers = HeaderMap::new();
        let written = rpc_errors::stopped().add_header(&mut trailers);
        Poll::Ready(Some(written.map(|()| Frame::trailers(trailers))))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use http_body_util::{BodyExt as _, StreamBody};

    #[tokio::test]
    async fn a_stop_never_cuts_a_message() {
        let message = [&[1, 0, 0, 1, 4][..], &[7; 260]].concat();
        for cut in [1, 4, 5, 6, 264] {
            let parts = [&[&[0; 5], &message[..cut]].concat(), &message[cut..], &message];
            let frames = parts.map(|it| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(it))));
            let (stop, stopping) = futures::channel::oneshot::channel::<()>();
            let body = Body::new(StreamBody::new(futures::stream::iter(frames)));
            let mut body = UntilStop {
                body,
                stopping: Some(stopping.map(drop).boxed()),
                position: Position::default(),
            };
            body.frame().await;
            drop(stop);
            let rest = body.collect().await.unwrap();
            assert_eq!(rest.trailers().unwrap()["grpc-status"], "14");
            assert_eq!(rest.to_bytes(), message[cut..]);
        }
    }
}
