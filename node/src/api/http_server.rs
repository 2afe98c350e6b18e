//! Serves HTTP/1.1 and HTTP/2 on one connection, for the client port, the peer port and the proxy.
//!
//! Stream and handler are trait objects, so that hyper's server is compiled only once. The callers
//! choose the settings and check the requests.

use std::convert::Infallible;
use std::pin::pin;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Either, select};
use http::{Request, Response};
use hyper::body::Incoming;
use hyper_util::rt::TokioIo;
use hyper_util::server::conn::auto;
use tokio::io::{AsyncRead, AsyncWrite};
use tonic::body::Body;

use super::connection_task::ConnectionExecutor;

/// The settings of a connection, and the executor of its calls.
pub type HttpSettings = auto::Builder<ConnectionExecutor>;

/// Answers the requests of a connection.
pub type HttpHandler =
    dyn Fn(Request<Incoming>) -> BoxFuture<'static, Response<Body>> + Send + Sync;

/// The bytes of a connection.
pub trait ByteStream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<S: AsyncRead + AsyncWrite + Send + Unpin> ByteStream for S {}

/// Serves a connection until it ends; after `stopping` it accepts no further calls. The future must
/// be run by the executor in `settings`.
pub fn serve(
    settings: HttpSettings,
    stream: Box<dyn ByteStream>,
    handler: Box<HttpHandler>,
    stopping: Option<BoxFuture<'static, ()>>,
) -> BoxFuture<'static, ()> {
    let service =
        hyper::service::service_fn(move |request| handler(request).map(Ok::<_, Infallible>));
    Box::pin(async move {
        let mut connection =
            pin!(settings.serve_connection_with_upgrades(TokioIo::new(stream), service));
        // An error only means that the connection has ended.
        if let Some(stopping) = stopping {
            // The connection comes first: a request that has arrived is served.
            if let Either::Left(_) = select(connection.as_mut(), stopping).await {
                return;
            }
            connection.as_mut().graceful_shutdown();
        }
        let _ = connection.await;
    })
}
