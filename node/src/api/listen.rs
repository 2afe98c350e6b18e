//! Listeners for clients: gRPC (HTTP/2) and plain HTTP on one port, or on separate ones.
//!
//! gRPC requests go to [`super::route`]; others go to [`gateway`], [`v2`] or [`plain`] if [`access`]
//! allows them. The receive window is large, because h2 closes a connection whose unread small
//! frames exceed half of it.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures::FutureExt as _;
use http::{Request, Response, StatusCode, Version, header};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use hyper_util::rt::TokioTimer;
use tonic::Code;
use tonic::body::Body;

use super::authority::{AuthorityRepair, LIST_MAX};
use super::call_limit::CallLimit;
use super::connection_task::ConnectionExecutor;
use super::counted_io::CountedIo;
use super::http_server::{self, HttpSettings};
use super::request_extensions::ClientCertificate;
use super::{Service, access, gateway, http as plain, plain_reply, v2};
use crate::config;
use crate::metrics::spans::Remote;
use crate::net::accept::{self, AcceptOptions};
use crate::net::cork::cork;
use crate::net::pings::PingLimited;
use crate::net::{Connection, Listener};
use crate::util::tally::TallyMark;

const CONNECTION_WINDOW: u32 = 64 << 20;
const STREAM_WINDOW: u32 = 8 << 20;
/// Reset streams that may wait on one connection before they are processed. A member that was
/// stalled finds many of them; h2's default of 20 would close the connection with all its watches.
/// Each costs a few hundred bytes until then.
pub const PENDING_RESETS_MAX: usize = 10_000;
/// Streams of one connection, unless a flag sets another limit; etcd has none. h2 closes all streams
/// of a connection in one poll, and keeps every response that the client does not read.
const STREAMS_MAX: u32 = 30_000;
/// Timeout for the headers of an HTTP/1.1 request.
pub const HEADER_TIMEOUT: Duration = Duration::from_secs(10);

/// The protocols of a listener.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Traffic {
    All,
    /// gRPC only: other listeners serve HTTP.
    Grpc,
    Http,
    /// Only the HTTP endpoints for metrics and health.
    Metrics,
}

/// Shared by all requests of a connection.
struct Port {
    service: Service,
    traffic: Traffic,
    secure: bool,
    certificate: Option<ClientCertificate>,
    /// The client's address, if tracing is on.
    remote: Option<Remote>,
    /// The open calls of the connection.
    calls: ConnectionExecutor,
    limit: CallLimit,
    /// Set by the first request, if that is not HTTP/2.
    http1: OnceLock<TallyMark>,
}

impl Port {
    async fn answer(&self, mut request: Request<Incoming>) -> Response<Body> {
        if self.service.member.config.http.print_authority {
            print_authority(&request);
        }
        if let Some(certificate) = &self.certificate {
            request.extensions_mut().insert(certificate.clone());
        }
        if let Some(remote) = self.remote {
            request.extensions_mut().insert(remote);
        }
        // gRPC requires HTTP/2. A request over HTTP/1 with this content type is treated as plain
        // HTTP, so that the host and origin checks apply.
        let is_grpc = request.version() == Version::HTTP_2
            && request
                .headers()
                .get(header::CONTENT_TYPE)
                .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        if request.version() != Version::HTTP_2 {
            self.http1.get_or_init(|| self.service.stop.http1_connections.add());
            return self.dispatch(is_grpc, request).await;
        }
        let mark = match self.limit.admit(&self.service, self.calls.open(), &request).await {
            Ok(mark) => mark,
            Err(refusal) if is_grpc => return refusal.into_http(),
            Err(refusal) => {
                let status = match refusal.code() {
                    Code::Unauthenticated => StatusCode::UNAUTHORIZED,
                    _ => StatusCode::TOO_MANY_REQUESTS,
                };
                return whole(plain_reply::text(status, refusal.message()));
            }
        };
        let response = self.dispatch(is_grpc, request).await;
        if mark.is_none() {
            return response;
        }
        response.map(|body| {
            Body::new(body.map_err(move |error| {
                // The call counts until its response is sent.
                let _held = &mark;
                error
            }))
        })
    }

    async fn dispatch(&self, is_grpc: bool, request: Request<Incoming>) -> Response<Body> {
        match (is_grpc, self.traffic) {
            (true, Traffic::All | Traffic::Grpc) => {
                self.service.answer_grpc(request.map(Body::new)).await
            }
            (false, Traffic::Grpc) => {
                let text = "this port speaks gRPC only; HTTP has one of its own\n";
                whole(plain_reply::text(StatusCode::UNSUPPORTED_MEDIA_TYPE, text))
            }
            (true, _) => whole(plain_reply::not_found()),
            (false, Traffic::Metrics) if !plain::is_metrics_endpoint(request.uri().path()) => {
                whole(plain_reply::not_found())
            }
            (false, Traffic::Metrics) => Box::pin(self.serve_plain(request)).await,
            (false, Traffic::All | Traffic::Http) => Box::pin(self.answer_plain(request)).await,
        }
    }

    async fn answer_plain(&self, request: Request<Incoming>) -> Response<Body> {
        let member = self.service.member.clone();
        let rules = &member.config.http;
        let origin = request.headers().get(header::ORIGIN).cloned();
        let mut response = match access::refusal(rules, &request, self.secure) {
            Some(refusal) => return whole(refusal),
            None if request.method() == http::Method::OPTIONS => Response::new(Body::empty()),
            None => self.serve_plain(request).await,
        };
        access::allow_origin(rules, origin.as_ref(), response.headers_mut());
        response
    }

    /// Handles a plain HTTP request that has passed the host and origin checks.
    async fn serve_plain(&self, request: Request<Incoming>) -> Response<Body> {
        let path = request.uri().path();
        if !has_valid_escapes(path) {
            return whole(plain_reply::text(StatusCode::BAD_REQUEST, "400 Bad Request"));
        }
        if self.service.member.config.grpc_gateway && gateway::serves(path) {
            return gateway::answer(&self.service, request).await;
        }
        let service = &self.service;
        if service.member.config.enable_v2 && v2::owns(request.uri().path()) {
            return v2::answer(service, request).await;
        }
        whole(plain::answer(service, &request).await)
    }
}

/// Whether each `%` in the path is followed by two hexadecimal digits.
fn has_valid_escapes(path: &str) -> bool {
    path.split('%').skip(1).all(|rest| {
        let digits = rest.as_bytes().get(..2);
        digits.is_some_and(|digits| digits.iter().all(u8::is_ascii_hexdigit))
    })
}

/// A plain reply as a response of the server.
pub(super) fn whole(reply: plain_reply::Reply) -> Response<Body> {
    reply.map(|body| Body::new(body.map_err(|never| match never {})))
}

/// Prints the authority in the format of Go's HTTP/2 debug log, which client tests look for.
fn print_authority(request: &Request<Incoming>) {
    if request.version() == Version::HTTP_2
        && let Some(authority) = request.uri().authority()
    {
        eprintln!("http2: decoded hpack field header field \":authority\" = \"{authority}\"");
    }
}

/// Accepts clients until the member stops.
pub async fn serve(listener: Listener, options: AcceptOptions, traffic: Traffic, service: Service) {
    let asks = service.member.config.security.client.client_cert_auth;
    let traces = service.member.spans.is_some();
    let stopping = service.stopping();
    let accepting = accept::run(listener, options, move |connection| {
        let port = Arc::new(Port {
            service: service.clone(),
            traffic,
            secure: connection.is_secure(),
            certificate: connection
                .common_name
                .clone()
                .filter(|_| asks)
                .map(|common_name| ClientCertificate { common_name }),
            remote: connection.remote.filter(|_| traces).map(Remote),
            calls: ConnectionExecutor::new(service.open_calls.clone()),
            limit: CallLimit::default(),
            http1: OnceLock::new(),
        });
        serve_connection(port, connection)
    });
    tokio::select! {
        biased;
        () = stopping => {}
        () = accepting => {}
    }
}

async fn serve_connection(port: Arc<Port>, connection: Connection) {
    let (_counted, stopping) = (port.service.stop.connections.add(), port.service.stopping());
    let member = port.service.member.clone();
    let rules = member.config.http.clone();
    let (connection, cork) = cork(connection);
    let stream = PingLimited::new(CountedIo::new(connection, member), rules.ping_interval_min);
    let calls = port.calls.clone();
    let handler = Box::new(move |request| {
        let port = port.clone();
        async move { port.answer(request).await }.boxed()
    });
    let stream = Box::new(AuthorityRepair::new(stream));
    let connection =
        http_server::serve(builder(&rules, calls.clone()), stream, handler, Some(stopping));
    calls.run(cork.around(connection)).await;
}

/// HTTP server settings for client connections; `executor` runs the calls.
pub fn builder(rules: &config::Http, executor: ConnectionExecutor) -> HttpSettings {
    let mut builder = HttpSettings::new(executor);
    builder
        .http1()
        .timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT)
        // Header names in the case that Go writes: scripts grep for `X-Etcd-Index`.
        .title_case_headers(true);
    // The largest number is the flag's default.
    let streams_max = if rules.streams_max == u32::MAX { STREAMS_MAX } else { rules.streams_max };
    let pings = !rules.ping_interval.is_zero() && !rules.ping_timeout.is_zero();
    builder
        .http2()
        .auto_date_header(false)
        .timer(TokioTimer::new())
        .initial_connection_window_size(CONNECTION_WINDOW)
        .initial_stream_window_size(STREAM_WINDOW)
        .max_concurrent_streams(streams_max)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        .keep_alive_interval(pings.then_some(rules.ping_interval))
        .keep_alive_timeout(rules.ping_timeout)
        .max_header_list_size(LIST_MAX as u32);
    builder
}
