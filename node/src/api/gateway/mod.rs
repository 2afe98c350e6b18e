//! The JSON gateway: etcd's gRPC services over HTTP and JSON.
//!
//! `POST /v3/...` with a JSON object becomes a gRPC request to the same services, and the response
//! becomes JSON ([`schema`]). The gateway knows no method in particular: [`paths`] maps paths to
//! methods, the protobuf descriptors describe the messages. Response streams are one JSON object
//! per line. A request stream is a body with several objects, which may be sent while the responses
//! arrive.
//!
//! A gateway request is authenticated by its `Authorization` header only, never by the client
//! certificate ([`FromGateway`]): a browser sends its user's certificate with requests that any web
//! page makes.

#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod input;
mod json;
pub mod paths;
pub mod reply;
pub mod schema;
mod websocket;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::uri::PathAndQuery;
use http::{HeaderMap, Method, Request, Response};
use http_body::Body as HttpBody;
use prost_reflect::MethodDescriptor;
use proto::codec::BytesCodec;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio_stream::StreamExt as _;
use tonic::body::Body;
use tonic::client::Grpc;
use tonic::metadata::{Ascii, MetadataKey, MetadataMap, MetadataValue};
use tonic::{Extensions, Status};

use super::Service;
use super::offload::LargeResponse;
use super::route::{Loopback, receive_limit};
use super::{ClientCertificate, FromGateway, deadline, offload};
use input::Messages;

/// Prefix of HTTP headers that are passed to the service as gRPC metadata.
const METADATA_PREFIX: &str = "grpc-metadata-";

/// Permits for concurrent calls. In etcd the gateway is a client with a single connection, so
/// `--max-concurrent-streams` limits all gateway calls together.
pub fn permits(streams_max: u32) -> Semaphore {
    let most = usize::try_from(streams_max).unwrap_or(usize::MAX);
    Semaphore::new(most.min(Semaphore::MAX_PERMITS))
}

/// Whether the gateway handles this path.
pub fn serves(path: &str) -> bool {
    paths::below(path).or(paths::canonical(path).as_deref()).is_some()
}

/// Handles a gateway request, including the upgrade to a WebSocket.
pub async fn answer<B>(service: &Service, request: Request<B>) -> Response<Body>
where
    B: HttpBody + Unpin + Send + 'static,
    B::Error: std::fmt::Display,
{
    // The certificate would be ignored, see the module documentation. As in etcd the request is
    // refused, so that the client does not assume that its common name counts.
    if has_named_certificate(request.extensions()) && service.auth_enabled() {
        return reply::certificate_named();
    }
    if websocket::is_upgrade(request.headers()) {
        return websocket::accept(service, request);
    }
    answer_once(service, request).await
}

/// Whether the client has authenticated with a certificate that has a common name.
fn has_named_certificate(extensions: &Extensions) -> bool {
    extensions
        .get::<ClientCertificate>()
        .is_some_and(|certificate| !certificate.common_name.is_empty())
}

/// Handles a request that is not an upgrade to a WebSocket.
async fn answer_once<B>(service: &Service, request: Request<B>) -> Response<Body>
where
    B: HttpBody + Unpin + Send + 'static,
    B::Error: std::fmt::Display,
{
    if request.method() == Method::OPTIONS {
        return reply::options();
    }
    if let Some(canonical) = paths::canonical(request.uri().path()) {
        let query = request.uri().query().filter(|query| !query.is_empty());
        return reply::redirect(
            &query.map_or(canonical.clone(), |query| format!("{canonical}?{query}")),
        );
    }
    let path = paths::below(request.uri().path()).and_then(paths::method);
    let found = path.and_then(|path| Some((path, schema::schema().method(path)?)));
    let Some((path, method)) = found else { return reply::not_found() };
    if request.method() != Method::POST {
        return reply::method_not_allowed();
    }
    let (parts, body) = request.into_parts();
    let limit = match time_limit(&parts.headers) {
        Ok(limit) => limit,
        Err(status) => return reply::error(&status),
    };
    let messages = Messages::new(body, method.input(), receive_limit(service));
    let permits = service.gateway_calls.clone();
    let call = Call {
        client: client(service),
        // The paths are constants and always parse.
        path: format!("/{path}").parse().unwrap_or_else(|_| PathAndQuery::from_static("/")),
        metadata: metadata(&parts.headers),
        extensions: parts.extensions,
        method,
    };
    tokio::select! {
        reply = call.run(messages, permits) => reply,
        () = deadline::over(limit) => reply::error(&deadline::exceeded()),
    }
}

fn client(service: &Service) -> Grpc<Loopback> {
    // Both ends are in this process, and the services limit message sizes themselves.
    Grpc::new(Loopback::of_client(service.clone()))
        .max_decoding_message_size(usize::MAX)
        .max_encoding_message_size(usize::MAX)
}

/// One gRPC call on behalf of a gateway request.
struct Call {
    client: Grpc<Loopback>,
    path: PathAndQuery,
    metadata: MetadataMap,
    extensions: Extensions,
    method: MethodDescriptor,
}

impl Call {
    async fn run<B>(mut self, mut messages: Messages<B>, permits: Arc<Semaphore>) -> Response<Body>
    where
        B: HttpBody + Unpin + Send + 'static,
        B::Error: std::fmt::Display,
    {
        // The first message is parsed before the call starts, so that invalid JSON has no effect.
        let first = match messages.next().await {
            Some(Ok(message)) => Some(message),
            Some(Err(status)) => return reply::error(&status),
            None => None,
        };
        // The semaphore is never closed.
        let permit = permits.acquire_owned().await.ok();
        if self.method.is_client_streaming() {
            let messages = tokio_stream::iter(first).chain(messages.into_stream());
            let request = self.request(messages);
            let answered = self.ready(request).await;
            return self.lines(answered, permit).await;
        }
        // Anything after the first object is ignored; an empty body counts as an empty object.
        let request = self.request(first.unwrap_or_default());
        if self.method.is_server_streaming() {
            let request = request.map(tokio_stream::once);
            let answered = self.ready(request).await;
            return self.lines(answered, permit).await;
        }
        self.one(request).await
    }

    fn request<T>(&mut self, message: T) -> tonic::Request<T> {
        let (metadata, mut extensions) =
            (std::mem::take(&mut self.metadata), std::mem::take(&mut self.extensions));
        extensions.insert(FromGateway);
        tonic::Request::from_parts(metadata, extensions, message)
    }

    /// Starts a call whose response is a stream.
    async fn ready<S>(
        &mut self,
        request: tonic::Request<S>,
    ) -> Result<tonic::Streaming<Bytes>, Status>
    where
        S: futures::Stream<Item = Bytes> + Send + 'static,
    {
        let path = self.path.clone();
        // The service is in this process and always ready.
        Ok(self.client.streaming(request, path, BytesCodec).await?.into_inner())
    }

    /// Responds with a stream. Waits for its first message, because an error before it determines
    /// the HTTP status.
    async fn lines(
        self,
        answered: Result<tonic::Streaming<Bytes>, Status>,
        permit: Option<OwnedSemaphorePermit>,
    ) -> Response<Body> {
        let mut answers = match answered {
            Ok(answers) => answers,
            Err(status) => return reply::error(&status),
        };
        match answers.message().await {
            Ok(first) => {
                let rest = answers.map(move |answer| {
                    // The permit is held until all responses are read.
                    let _held = &permit;
                    answer
                });
                reply::lines(first, rest, self.method.output())
            }
            Err(status) => reply::stream_error(&status),
        }
    }

    async fn one(mut self, request: tonic::Request<Bytes>) -> Response<Body> {
        let path = self.path.clone();
        let encoded = match self.client.server_streaming(request, path, BytesCodec).await {
            // This response is large and encoded while it is read: do that on another thread.
            Ok(answered) if answered.extensions().get::<LargeResponse>().is_some() => {
                offload::drive(only_message(answered.into_inner())).await
            }
            Ok(answered) => only_message(answered.into_inner()).await,
            Err(status) => Err(status),
        };
        let output = self.method.output();
        let json = match encoded {
            Ok(encoded) => {
                offload::run(encoded.len(), move || schema::to_json(output, encoded)).await
            }
            Err(status) => Err(status),
        };
        match json {
            Ok(json) => reply::message(json),
            Err(status) => reply::error(&status),
        }
    }
}

/// The message of a unary response.
async fn only_message(mut answers: tonic::Streaming<Bytes>) -> Result<Bytes, Status> {
    let message = answers.message().await?;
    // The status in the trailers may be an error even after a message.
    answers.trailers().await?;
    message.ok_or_else(|| Status::internal("Missing response message."))
}

/// Parses the header `Grpc-Timeout`; an invalid value is an error. Unlike in gRPC the number may
/// have a sign, and a timeout that is not positive has expired at once.
fn time_limit(headers: &HeaderMap) -> Result<Option<Duration>, Status> {
    let Some(value) = headers.get(deadline::HEADER).filter(|value| !value.is_empty()) else {
        return Ok(None);
    };
    let text = String::from_utf8_lossy(value.as_bytes());
    let limit = signed_limit(&text)
        .ok_or_else(|| Status::invalid_argument(format!("invalid grpc-timeout: {text}")))?;
    match limit {
        limit if limit.is_zero() => Err(deadline::exceeded()),
        limit => Ok(Some(limit)),
    }
}

fn signed_limit(text: &str) -> Option<Duration> {
    let (number, unit) = text.split_at_checked(text.len().checked_sub(1)?)?;
    let number: i64 = number.parse().ok()?;
    deadline::of_unit(u64::try_from(number).unwrap_or(0), unit)
}

/// The gRPC metadata: the `Authorization` header and the headers with [`METADATA_PREFIX`].
fn metadata(headers: &HeaderMap) -> MetadataMap {
    let mut metadata = MetadataMap::new();
    for (name, value) in headers {
        let name = match name.as_str() {
            "authorization" => "authorization",
            other => match other.strip_prefix(METADATA_PREFIX) {
                Some(name) => name,
                None => continue,
            },
        };
        // Binary metadata (`-bin`) is skipped; etcd's services use none.
        let name = MetadataKey::<Ascii>::from_bytes(name.as_bytes());
        if let (Ok(name), Ok(value)) = (name, MetadataValue::try_from(value.as_bytes())) {
            metadata.append(name, value);
        }
    }
    metadata
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn timeouts_may_be_signed_zero_or_absent() {
        let limit = |text: &str| {
            let headers = [(http::header::HeaderName::from_static(deadline::HEADER), text)];
            let headers = headers.map(|(name, text)| (name, text.parse().unwrap()));
            time_limit(&HeaderMap::from_iter(headers)).map_err(|status| status.code())
        };
        assert_eq!(limit(""), Ok(None));
        assert_eq!(limit("5S"), Ok(Some(Duration::from_secs(5))));
        assert_eq!(limit("+5S"), Ok(Some(Duration::from_secs(5))));
        assert_eq!(limit("123456789S"), Ok(Some(Duration::from_secs(123_456_789))));
        for over in ["-1S", "0m"] {
            assert_eq!(limit(over), Err(tonic::Code::DeadlineExceeded), "{over}");
        }
        for bad in ["S", "5", "soon", "1.5S", " 5S", "9223372036854775808S"] {
            assert_eq!(limit(bad), Err(tonic::Code::InvalidArgument), "{bad}");
        }
    }

    #[test]
    fn only_marked_headers_become_metadata() {
        let mut headers = HeaderMap::new();
        for (name, value) in [
            ("authorization", "secret"),
            ("grpc-metadata-hasleader", "true"),
            ("grpc-metadata-x-bin", "AAA="),
            ("cookie", "a=b"),
            ("token", "forged"),
        ] {
            headers.append(name, value.parse().unwrap());
        }
        let metadata = metadata(&headers);
        assert_eq!(metadata.get("authorization").unwrap(), "secret");
        assert_eq!(metadata.get("hasleader").unwrap(), "true");
        assert_eq!(metadata.len(), 2);
    }
}
