//! An HTTP/2 connection to a member that reports whether a failed request may have been executed.
//!
//! tonic's channel does not tell whether a request was sent before its connection broke. The proxy
//! needs to know: if not, it retries with another member; otherwise the client gets an error with
//! an unknown outcome.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use bytes::Bytes;
use http::uri::{Authority, Scheme};
use http::{Request, Response, Uri, header};
use http_body_util::{BodyExt as _, Full};
use hyper::body::Incoming;
use hyper::client::conn::http2;
use hyper_util::rt::{TokioIo, TokioTimer};
use parking_lot::Mutex;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tonic::body::Body;

use node::net::cork::{Cork, cork};
use node::net::{Connection, Dialer, SocketAddress, Url};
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
    #[error("the connection ended before there was an answer; it may have been carried out: {0}")]
    Ended(String),
    /// The member has ended this call alone, as it does when its deadline has passed.
    #[error("the call was cancelled before there was an answer; it may have been carried out: {0}")]
    Cancelled(String),
}

/// A connection to a member; clones share it.
#[derive(Clone)]
pub struct Link {
    sender: http2::SendRequest<Body>,
    authority: Authority,
}

/// Runs the tasks of a connection. The first one writes to the socket, and its writes are combined.
#[derive(Clone)]
struct Corking(Arc<Mutex<Option<Cork<Connection>>>>);

impl<F: Future<Output = ()> + Send + 'static> hyper::rt::Executor<F> for Corking {
    fn execute(&self, work: F) {
        match self.0.lock().take() {
            Some(cork) => drop(tokio::spawn(cork.around(work))),
            None => drop(tokio::spawn(work)),
        }
    }
}

impl Link {
    /// Opens a connection; the returned task ends with it.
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
        let mut builder = http2::Builder::new(Corking(Arc::new(Mutex::new(Some(cork)))));
        builder
            .timer(TokioTimer::new())
            .initial_connection_window_size(windows.connection)
            .initial_stream_window_size(windows.stream)
            .max_header_list_size(HEADERS_MAX);
        if !pings.interval.is_zero() {
            builder
                .keep_alive_interval(pings.interval)
                .keep_alive_timeout(pings.timeout)
                .keep_alive_while_idle(pings.while_idle);
        }
        let (sender, connection) =
            builder.handshake(TokioIo::new(opened)).await.map_err(|error| error.to_string())?;
        let ended = task::spawn(async move {
            if let Err(error) = connection.await {
                tracing::debug!(%error, "a connection to a member has ended");
            }
        });
        let link = Self { sender, authority };
        match timeout(CONNECT, link.clone().probe()).await {
            Ok(Ok(())) => Ok((link, ended)),
            Ok(Err(error)) => Err(error.to_string()),
            Err(_) => Err("it accepts connections and does not answer".to_owned()),
        }
    }

    /// Waits for a response of any kind. Connecting alone proves little: the kernel accepts
    /// connections even if the process hangs.
    async fn probe(mut self) -> Result<(), LinkError> {
        let message = Full::new(Bytes::from_static(&EMPTY_MESSAGE)).map_err(|never| match never {});
        let request = Request::post(PROBE)
            .header(header::CONTENT_TYPE, "application/grpc")
            .header(header::TE, "trailers")
            .body(Body::new(message))
            .map_err(|error| LinkError::NotSent(error.to_string()))?;
        tower::Service::call(&mut self, request).await.map(drop)
    }

    /// Whether the connection can no longer be used.
    pub fn is_closed(&self) -> bool {
        self.sender.is_closed()
    }
}

impl tower::Service<Request<Body>> for Link {
    type Response = Response<Incoming>;
    type Error = LinkError;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Incoming>, LinkError>> + Send>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), LinkError>> {
        self.sender.poll_ready(context).map_err(|error| LinkError::NotSent(error.to_string()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let (mut parts, body) = request.into_parts();
        let mut uri = parts.uri.into_parts();
        uri.scheme = Some(Scheme::HTTP);
        uri.authority = Some(self.authority.clone());
        parts.uri = match Uri::from_parts(uri) {
            Ok(uri) => uri,
            Err(error) => {
                let failed = Err(LinkError::NotSent(error.to_string()));
                return Box::pin(std::future::ready(failed));
            }
        };
        let sent = self.sender.try_send_request(Request::from_parts(parts, body));
        Box::pin(async move {
            sent.await.map_err(|mut failed| {
                let came_back = failed.take_message().is_some();
                let error = failed.into_error();
                match came_back || was_refused(&error) {
                    true => LinkError::NotSent(error.to_string()),
                    false if is_reset(&error) => LinkError::Cancelled(error.to_string()),
                    false => LinkError::Ended(error.to_string()),
                }
            })
        })
    }
}

/// Whether the member reports that it has not processed the request.
fn was_refused(error: &hyper::Error) -> bool {
    let mut cause = std::error::Error::source(error);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<h2::Error>() {
            // A member that stops sends GOAWAY; it fails only the calls that were not accepted.
            let is_stopping = error.is_go_away() && error.is_remote();
            return error.reason() == Some(h2::Reason::REFUSED_STREAM)
                || (is_stopping && error.reason() == Some(h2::Reason::NO_ERROR));
        }
        cause = error.source();
    }
    false
}

/// Whether one stream has ended, and not the connection.
pub fn is_reset(error: &hyper::Error) -> bool {
    let cause = std::error::Error::source(error).and_then(|it| it.downcast_ref::<h2::Error>());
    cause.is_some_and(h2::Error::is_reset)
}
