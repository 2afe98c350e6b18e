//! An HTTP/2 connection to a member that reports whether a failed request may have been executed.
//!
//! tonic's channel does not tell whether a request was sent before its connection broke. The proxy
//! needs to know: if not, it retries with another member; otherwise the client gets an error with
//! an unknown outcome.
//!
//! It uses h2 without hyper, whose client starts a task for each call.

mod pipe;

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use futures::future::BoxFuture;
use h2::client::SendRequest;
use h2::{Ping, PingPong, Reason, RecvStream};
use http::uri::{Authority, Scheme};
use http::{Request, Response, Uri, header};
use http_body::{Body, Frame};
use http_body_util::Full;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

use node::net::cork::cork;
use node::net::{Dialer, SocketAddress, Url};
use node::util::task;

const HEADERS_MAX: u32 = 64 << 10;
/// Timeout for opening a connection (etcd's value).
const CONNECT: Duration = Duration::from_secs(5);

/// A method that every gRPC server answers, and that members answer without authentication.
const PROBE: &str = "/grpc.health.v1.Health/Check";
/// gRPC message prefix: uncompressed, length 0.
const EMPTY_MESSAGE: [u8; 5] = [0; 5];

/// HTTP/2 keepalive on connections to members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Pings {
    /// Zero: off.
    pub interval: Duration,
    pub timeout: Duration,
    pub while_idle: bool,
}

/// How many bytes a member may send that are not read yet.
#[derive(Clone, Copy, Debug)]
pub struct Windows {
    pub connection: u32,
    pub stream: u32,
}

/// Why a request has failed.
#[derive(Debug, thiserror::Error)]
pub enum LinkError {
    /// The member has not processed the request.
    #[error("the request was not sent: {0}")]
    NotSent(String),
    /// The member may have executed the request.
    #[error("the connection closed before there was a response; it may have been carried out: {0}")]
    Ended(String),
    /// The member has ended this call alone, as it does when its deadline has passed.
    #[error(
        "the call was cancelled before there was a response; it may have been carried out: {0}"
    )]
    Cancelled(String),
}

impl From<h2::Error> for LinkError {
    fn from(error: h2::Error) -> Self {
        // A member that stops sends GOAWAY; it fails only the calls that were not accepted.
        let is_stopping = error.is_go_away() && error.is_remote();
        match error.reason() {
            Some(Reason::REFUSED_STREAM) => Self::NotSent(error.to_string()),
            Some(Reason::NO_ERROR) if is_stopping => Self::NotSent(error.to_string()),
            _ if error.is_reset() => Self::Cancelled(error.to_string()),
            _ => Self::Ended(error.to_string()),
        }
    }
}

/// A connection to a member; clones share it.
#[derive(Clone)]
pub struct Link {
    sender: SendRequest<Bytes>,
    shared: Arc<Shared>,
}

struct Shared {
    authority: Authority,
    /// Whether the connection takes no further calls.
    is_closed: watch::Sender<bool>,
    /// Each open call holds a clone.
    calls: Arc<()>,
}

/// The body of an answer. Dropping it cancels the call.
pub struct Answer {
    stream: RecvStream,
    _sending: Option<pipe::Sending>,
    _call: Arc<()>,
}

impl Link {
    /// Opens a connection; the returned task ends when it takes no further calls.
    pub async fn open(
        dialer: &Dialer,
        url: &str,
        pings: &Pings,
        windows: Windows,
    ) -> Result<(Self, JoinHandle<()>), String> {
        let url = Url::parse(url).map_err(|error| error.to_string())?;
        let authority = match &url.address {
            SocketAddress::Tcp(address) => address.parse().map_err(|error| format!("{error}"))?,
            SocketAddress::Unix(_) => Authority::from_static("localhost"),
        };
        let opened = dialer.clone().open(url, CONNECT).await.map_err(|error| error.to_string())?;
        let (opened, cork) = cork(opened);
        let handshake = h2::client::Builder::new()
            .initial_connection_window_size(windows.connection)
            .initial_window_size(windows.stream)
            .max_header_list_size(HEADERS_MAX)
            // Every cancelled call whose answer was under way would count, for the connection's life.
            .max_local_error_reset_streams(None)
            .enable_push(false)
            .handshake(opened);
        let (sender, mut connection) = handshake.await.map_err(|error| error.to_string())?;
        let (is_closed, mut closed) = watch::channel(false);
        let shared = Arc::new(Shared { authority, is_closed, calls: Arc::default() });
        let silent = until_silent(connection.ping_pong(), pings.clone(), shared.clone());
        let ending = shared.clone();
        task::spawn(async move {
            tokio::select! {
                biased;
                () = cork.around(connection) => {}
                () = silent => tracing::debug!("a member has not answered a ping"),
            }
            ending.is_closed.send_replace(true);
        });
        let ended = task::spawn(async move { drop(closed.wait_for(|it| *it).await) });
        let link = Self { sender, shared };
        match timeout(CONNECT, link.probe()).await {
            Ok(Ok(())) => Ok((link, ended)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("it accepts connections and does not respond".to_owned()),
        }
    }

    /// Waits for a response of any kind. Connecting alone proves little: the kernel accepts
    /// connections even if the process hangs.
    async fn probe(&self) -> Result<(), LinkError> {
        let request = Request::post(PROBE)
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers")
            .body(tonic::body::Body::new(Full::new(Bytes::from_static(&EMPTY_MESSAGE))))
            .map_err(not_sent)?;
        self.send(request).await.map(drop)
    }

    /// Whether the connection can no longer be used.
    pub fn is_closed(&self) -> bool {
        *self.shared.is_closed.borrow()
    }

    /// Sends a request now, and waits for the head of its answer.
    pub fn send<B>(
        &self,
        request: Request<B>,
    ) -> impl Future<Output = Result<Response<Answer>, LinkError>> + use<B>
    where
        B: Body<Data = Bytes> + Send + Unpin + 'static,
    {
        let (mut head, body) = request.into_parts();
        let mut uri = std::mem::take(&mut head.uri).into_parts();
        uri.scheme = Some(Scheme::HTTP);
        uri.authority = Some(self.shared.authority.clone());
        let sent = Uri::from_parts(uri).map_err(not_sent).and_then(|uri| {
            head.uri = uri;
            let sent = self.sender.clone().send_request(Request::from_parts(head, ()), false);
            let (answer, stream) = sent.map_err(|error| self.close(error))?;
            Ok((answer, pipe::send(body, stream), self.shared.calls.clone()))
        });
        async move {
            let (answer, _sending, _call) = sent?;
            Ok(answer.await?.map(|stream| Answer { stream, _sending, _call }))
        }
    }

    /// Calls that are open go on.
    fn close(&self, error: h2::Error) -> LinkError {
        self.shared.is_closed.send_replace(true);
        not_sent(error)
    }
}

fn not_sent(error: impl std::error::Error) -> LinkError {
    LinkError::NotSent(error.to_string())
}

/// Pings the member, and returns when it does not answer.
async fn until_silent(pinger: Option<PingPong>, pings: Pings, shared: Arc<Shared>) {
    let Some(mut pinger) = pinger.filter(|_| !pings.interval.is_zero()) else {
        return std::future::pending().await;
    };
    loop {
        sleep(pings.interval).await;
        let is_wanted = pings.while_idle || Arc::strong_count(&shared.calls) > 1;
        if is_wanted && timeout(pings.timeout, pinger.ping(Ping::opaque())).await.is_err() {
            return;
        }
    }
}

impl tower::Service<Request<tonic::body::Body>> for Link {
    type Response = Response<Answer>;
    type Error = LinkError;
    type Future = BoxFuture<'static, Result<Response<Answer>, LinkError>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), LinkError>> {
        self.sender.poll_ready(context).map_err(|error| self.close(error))
    }

    fn call(&mut self, request: Request<tonic::body::Body>) -> Self::Future {
        Box::pin(self.send(request))
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = LinkError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, LinkError>>> {
        let frame = match ready!(self.stream.poll_data(context)) {
            Some(Ok(data)) => {
                // Fails only if the stream has ended.
                let _ = self.stream.flow_control().release_capacity(data.len());
                Ok(Some(Frame::data(data)))
            }
            Some(Err(error)) => Err(error),
            None => ready!(self.stream.poll_trailers(context)).map(|it| it.map(Frame::trailers)),
        };
        Poll::Ready(match frame {
            // A member that has answered needs no more of the request.
            Err(error) if error.is_reset() && error.reason() == Some(Reason::NO_ERROR) => None,
            Err(error) if error.is_reset() => Some(Err(LinkError::Cancelled(error.to_string()))),
            frame => frame.map_err(|error| LinkError::Ended(error.to_string())).transpose(),
        })
    }

    fn is_end_stream(&self) -> bool {
        self.stream.is_end_stream()
    }
}

#[cfg(test)]
mod tests;
