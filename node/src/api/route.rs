//! Dispatches gRPC requests to the services, with the checks and counters that apply to all.
//!
//! Requests of clients and requests that this member makes on a client's behalf take the same path,
//! so every check applies to both. [`handlers`] has the handler of each method.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll};

use http::{Request, Response};
use tonic::body::Body;
use tonic::{Code, Status};

use super::body_limit::LimitedBody;
use super::credentials::Credentials;
use super::handlers::{self, Handler};
use super::message_count::CountedRequest;
use super::rpc_call::{Call, client_version};
use super::{Service, gate, gzip, request_body};
use crate::rpc_errors;
use crate::rpc_methods::{RpcMethod, unknown_method};

/// As in etcd, a request message may exceed `--max-request-bytes` by this much.
const RECEIVE_EXTRA: usize = 512 << 10;

/// Size limit of a request message.
pub fn receive_limit(service: &Service) -> usize {
    service.member.config.limits.max_request_bytes + RECEIVE_EXTRA
}

impl Service {
    /// Handles and counts a client's gRPC request. While authentication is on, the size of requests
    /// from unauthenticated clients is limited.
    pub async fn answer_grpc(&self, mut request: Request<Body>) -> Response<Body> {
        let method = RpcMethod::find(request.uri().path());
        let (method, version) = match (method, client_version(request.headers())) {
            (Some(method), Ok(version)) => (method, version),
            (_, Err(status)) => return status.into_http(),
            (None, _) => return unknown_method(request.uri().path()).into_http(),
        };
        let call = Call::begin(&self.member, method, &request, version);
        request = self.limit_strangers(request);
        match gzip::is_announced(request.headers()) {
            Ok(false) => {}
            Ok(true) => {
                request = self.limit_strangers(gzip::decompress(request, receive_limit(self)));
            }
            Err(status) => return call.answer(status.into_http()),
        }
        if let Some(count) = call.counts_requests() {
            request = request.map(|body| Body::new(CountedRequest::new(body, count)));
        }
        let response = self.route(method, request).await.unwrap_or_else(Status::into_http);
        call.answer(response.map(|body| self.until_stop(method, body)))
    }

    fn limit_strangers(&self, request: Request<Body>) -> Request<Body> {
        if !self.auth_enabled() {
            return request;
        }
        let credentials = Credentials::of(request.headers(), request.extensions());
        request.map(|body| Body::new(LimitedBody::new(body, self.clone(), credentials)))
    }

    /// Checks the permission and calls the method's handler.
    async fn route(
        &self,
        method: &RpcMethod,
        request: Request<Body>,
    ) -> Result<Response<Body>, Status> {
        if self.lacks_leader(request.headers()) {
            Box::pin(self.await_leader()).await?;
        }
        if let Some(check) = gate::access_check(method, &request) {
            Box::pin(self.authorize(check)).await?;
        }
        let handler = handlers::find(method).ok_or_else(|| unknown_method(request.uri().path()))?;
        let mut request = tonic::Request::from_http(request);
        match handler {
            Handler::Stream(handler) => handler(self, request).await,
            Handler::Message(handler) => {
                let body = std::mem::take(request.get_mut());
                let message = request_body::message(body, receive_limit(self)).await;
                let message = message.map_err(map_decode_error)?;
                handler(self, request.map(|_| message)).await
            }
        }
    }
}

/// In-process channel to the services, for requests that this member makes itself.
#[derive(Clone)]
pub struct Loopback {
    pub(super) service: Service,
    counted: bool,
}

impl Loopback {
    /// For a client's request in another form, which is counted like a direct one.
    pub fn of_client(service: Service) -> Self {
        Self { service, counted: true }
    }

    /// For requests that are part of a client's request, which has been counted.
    pub fn within(service: Service) -> Self {
        Self { service, counted: false }
    }
}

impl tower::Service<Request<Body>> for Loopback {
    type Response = Response<Body>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Body>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        let Self { service, counted } = self.clone();
        Box::pin(async move {
            if counted {
                return Ok(service.answer_grpc(request).await);
            }
            Ok(match RpcMethod::find(request.uri().path()) {
                Some(method) => {
                    service.route(method, request).await.unwrap_or_else(Status::into_http)
                }
                None => unknown_method(request.uri().path()).into_http(),
            })
        })
    }
}

/// Part of tonic's error text for a message over the limit. Only that text has the two sizes.
const TOO_LARGE: &str = "decoded message length too large: found ";

/// Replaces tonic's error for a request message over the limit by etcd's.
pub fn map_decode_error(error: Status) -> Status {
    if error.code() != Code::OutOfRange {
        return error;
    }
    let Some((_, numbers)) = error.message().split_once(TOO_LARGE) else { return error };
    let mut numbers = numbers.split(|c: char| !c.is_ascii_digit()).filter(|word| !word.is_empty());
    let mut number = || numbers.next().and_then(|word| word.parse().ok()).unwrap_or_default();
    let (size, limit) = (number(), number());
    rpc_errors::message_too_large(size, limit)
}

/// Applies [`map_decode_error`] to a response that failed before its first message.
pub fn map_too_large(response: Response<Body>) -> Response<Body> {
    // Only such a response carries its status in the headers.
    let Some(code) = response.headers().get("grpc-status") else { return response };
    if code != "11" {
        return response;
    }
    match Status::from_header_map(response.headers()) {
        Some(error) => map_decode_error(error).into_http(),
        None => response,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn oversized_messages_get_etcds_error() {
        let text = "Error, decoded message length too large: found 2200000 bytes, the limit is: 2097152 bytes";
        let mapped = map_decode_error(Status::out_of_range(text));
        assert_eq!(mapped.code(), Code::ResourceExhausted);
        assert_eq!(
            mapped.message(),
            "grpc: received message larger than max (2200000 vs. 2097152)"
        );
        let other = Status::out_of_range("etcdserver: mvcc: required revision has been compacted");
        assert_eq!(map_decode_error(other).code(), Code::OutOfRange);
    }
}
