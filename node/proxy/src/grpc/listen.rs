//! Listeners of the gRPC proxy: gRPC and HTTP on one port, HTTP alone on another.
//!
//! Accepting, TLS and HTTP settings are shared with the member's listeners.

use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::FutureExt as _;
use http::{Request, Response, Version, header};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use proto::codec::BytesCodec;
use tonic::body::Body;
use tonic::server::Grpc;
use tonic::{Code, Status, Streaming};

use super::members::Register;
use super::methods;
use super::plain::Plain;
use node::api::authority::AuthorityRepair;
use node::api::connection_task::ConnectionExecutor;
use node::api::listen::builder;
use node::api::{gzip, http_server, route};
use node::config;
use node::metrics::rpc_counts::code_name;
use node::net::accept::{self, AcceptOptions};
use node::net::cork::cork;
use node::net::pings::PingLimited;
use node::net::{Connection, Listener};
use node::rpc_methods::{RpcMethod, unknown_method};

/// Size limit of a client's message (grpc-go's default).
const RECEIVE_MAX: usize = 4 << 20;

/// Shared by all connections.
pub struct Port {
    pub plain: Plain,
    pub register: Register,
    pub rules: config::Http,
    /// Log each call.
    pub log_calls: bool,
}

/// Accepts clients until the runtime shuts down. `grpc` is false on the port for HTTP alone.
pub async fn serve(listener: Listener, options: AcceptOptions, port: Arc<Port>, grpc: bool) {
    accept::run(listener, options, move |connection| {
        serve_connection(port.clone(), connection, grpc)
    })
    .await;
}

async fn serve_connection(port: Arc<Port>, connection: Connection, grpc: bool) {
    let (connection, cork) = cork(connection);
    let stream = AuthorityRepair::new(PingLimited::new(connection, port.rules.ping_interval_min));
    let rules = port.rules.clone();
    let handler = Box::new(move |request| {
        let port = port.clone();
        async move { port.answer(request, grpc).await }.boxed()
    });
    let calls = ConnectionExecutor::default();
    let connection =
        http_server::serve(builder(&rules, calls.clone()), Box::new(stream), handler, None);
    calls.run(cork.around(connection)).await;
}

fn uncompressed(request: Request<Incoming>) -> Result<Request<Body>, Status> {
    let request = request.map(Body::new);
    Ok(match gzip::is_announced(request.headers())? {
        true => gzip::decompress(request, RECEIVE_MAX),
        false => request,
    })
}

impl Port {
    async fn answer(&self, request: Request<Incoming>, grpc: bool) -> Response<Body> {
        let is_grpc = request.version() == Version::HTTP_2
            && request
                .headers()
                .get(header::CONTENT_TYPE)
                .is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"));
        if is_grpc && grpc {
            return self.forward(request).await;
        }
        let reply = self.plain.answer(&request).await;
        reply.map(|body| Body::new(body.map_err(|never| match never {})))
    }

    async fn forward(&self, request: Request<Incoming>) -> Response<Body> {
        let path = request.uri().path().to_owned();
        let begin = Instant::now();
        let response = match (RpcMethod::find(&path), uncompressed(request)) {
            (None, _) => unknown_method(&path).into_http(),
            (_, Err(status)) => status.into_http(),
            (Some(method), Ok(request)) if method.is_unary() => {
                self.forward_unary(&path, request).await
            }
            (Some(_), Ok(request)) => self.forward_stream(&path, request).await,
        };
        if self.log_calls {
            let status = Status::from_header_map(response.headers());
            let code = code_name(status.map_or(Code::Ok, |status| status.code()));
            tracing::info!(method = %path, code, took = ?begin.elapsed(), "gRPC call");
        }
        response
    }

    async fn forward_unary(&self, path: &str, request: Request<Body>) -> Response<Body> {
        let mut server = Grpc::new(BytesCodec).max_decoding_message_size(RECEIVE_MAX);
        let (relay, register) = (self.plain.relay.clone(), self.register.clone());
        let path = path.to_owned();
        let service = tower::service_fn(move |request: tonic::Request<Bytes>| {
            let (relay, register, path) = (relay.clone(), register.clone(), path.clone());
            async move {
                if path == methods::MEMBER_LIST
                    && let Some(list) = register.list(&relay).await
                {
                    let list = prost::Message::encode_to_vec(&list);
                    return Ok(tonic::Response::new(Bytes::from(list)));
                }
                relay.unary(&path, request).await
            }
        });
        route::map_too_large(server.unary(service, request).await)
    }

    async fn forward_stream(&self, path: &str, request: Request<Body>) -> Response<Body> {
        let mut server = Grpc::new(BytesCodec).max_decoding_message_size(RECEIVE_MAX);
        let (relay, path) = (self.plain.relay.clone(), path.to_owned());
        let service = tower::service_fn(move |request: tonic::Request<Streaming<Bytes>>| {
            let (relay, path) = (relay.clone(), path.clone());
            async move { relay.stream(&path, request).await }
        });
        server.streaming(service, request).await
    }
}
