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
        Body::new(UntilStop { body, stopping: Some(self.stopping()) })
    }
}

/// A body whose frames are whole messages, so that it may end after any of them.
struct UntilStop {
    body: Body,
    /// `None` after the trailers.
    stopping: Option<BoxFuture<'static, ()>>,
}

impl http_body::Body for UntilStop {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Some(stopping) = &mut self.stopping else { return Poll::Ready(None) };
        if stopping.poll_unpin(context).is_pending() {
            let frame = Pin::new(&mut self.body).poll_frame(context);
            if matches!(&frame, Poll::Ready(Some(Ok(frame))) if frame.is_trailers()) {
                self.stopping = None;
            }
            return frame;
        }
        self.stopping = None;
        let mut trailers = HeaderMap::new();
        let written = rpc_errors::stopped().add_header(&mut trailers);
        Poll::Ready(Some(written.map(|()| Frame::trailers(trailers))))
    }
}
