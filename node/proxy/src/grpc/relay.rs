//! Forwards gRPC calls from clients to members, and the responses back.
//!
//! Errors of members keep their code and text. A unary call is retried with another member if the
//! first one certainly has not processed it, or if the method only reads. Otherwise the client gets
//! the error for an unknown outcome, as from etcd's own client. A stream is forwarded to one
//! member and ends with that member's stream; the client library opens a new one.
//!
//! Only the metadata in [`FORWARDED_METADATA`] is passed on. If a client cancels its call, the call
//! to the member is cancelled as well.
//!
//! Invariant: a request that may change something is sent to at most one member, unless it was
//! refused unprocessed.

use std::future::ready;
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, Ordering};

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http::uri::PathAndQuery;
use prost::Message;
use proto::codec::BytesCodec;
use proto::etcdserverpb::CompactionResponse;
use tokio::sync::watch;
use tonic::client::Grpc;
use tonic::metadata::MetadataMap;
use tonic::{Code, Request, Response, Status, Streaming};

use super::link::{Link, LinkError};
use super::methods;
use super::namespace::Namespace;
use super::upstream::Upstream;
use node::api::route::map_decode_error;
use node::rpc_errors::unreadable;
use node::rpc_methods::{Flow, RpcMethod};
use node::util::when_woken::when_woken;

/// Metadata for the member: credentials, leader requirement, client version and timeout.
const FORWARDED_METADATA: [&str; 5] =
    ["token", "authorization", "hasleader", "client-api-version", "grpc-timeout"];
/// Attempts per endpoint to get a response that is not older than previous ones, as in etcd.
const ORDERED_READ_TRIES: usize = 5;

/// One direction of a stream.
pub type Messages = Pin<Box<dyn Stream<Item = Result<Bytes, Status>> + Send>>;

/// Size limits from the flags.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Largest message to a member.
    pub send_max: usize,
    /// Largest message from a member.
    pub receive_max: usize,
}

/// Forwards calls; clones share their state.
#[derive(Clone)]
pub struct Relay {
    pub upstream: Upstream,
    namespace: Arc<Namespace>,
    limits: Limits,
    /// With ordering on: the latest revision that any client has received.
    latest_revision: Option<Arc<AtomicI64>>,
}

impl Relay {
    /// Forwards to these members, with keys in this namespace.
    pub fn new(upstream: Upstream, namespace: Namespace, limits: Limits, ordered: bool) -> Self {
        let latest_revision = ordered.then(Arc::default);
        Self { upstream, namespace: Arc::new(namespace), limits, latest_revision }
    }

    fn client(&self, link: Link) -> Grpc<Link> {
        Grpc::new(link).max_decoding_message_size(self.limits.receive_max)
    }

    fn check_size(&self, message: &Bytes) -> Result<(), Status> {
        let (size, most) = (message.len(), self.limits.send_max);
        if size <= most {
            return Ok(());
        }
        let text = format!("trying to send message larger than max ({size} vs. {most})");
        Err(Status::resource_exhausted(text))
    }

    /// Forwards a unary call.
    pub async fn unary(
        &self,
        path: &str,
        request: Request<Bytes>,
    ) -> Result<Response<Bytes>, Status> {
        let (metadata, _, message) = request.into_parts();
        let message = self.for_member(path, message)?;
        let metadata = forwarded_metadata(&metadata);
        let latest = self.latest_revision.as_ref();
        let begin = latest.map_or(0, |revision| revision.load(Ordering::Relaxed));
        let mut behind = 0;
        loop {
            let answer = self.call_with_retry(path, &metadata, &message).await?;
            if !self.is_behind(path, begin, answer.get_ref())? {
                let (metadata, message, extensions) = answer.into_parts();
                let message = self.namespace.response(path, message)?;
                return Ok(Response::from_parts(metadata, message, extensions));
            }
            behind += 1;
            if behind > ORDERED_READ_TRIES * self.upstream.count() {
                return Err(Status::unknown(
                    "etcdclient: no cluster members have a revision higher than the previously \
                     received revision",
                ));
            }
        }
    }

    /// Calls members in turn, as long as the call may be retried.
    async fn call_with_retry(
        &self,
        path: &str,
        metadata: &MetadataMap,
        message: &Bytes,
    ) -> Result<Response<Bytes>, Status> {
        let repeatable = RpcMethod::find(path).is_some_and(|method| method.flow == Flow::Read);
        let mut tries = 0;
        loop {
            let mut client = self.client(self.upstream.link().await?);
            let mut request = Request::new(message.clone());
            *request.metadata_mut() = metadata.clone();
            let result = match client.ready().await {
                Ok(()) => client.unary(request, path_of(path)?, BytesCodec).await,
                Err(error) => Err(Status::from_error(Box::new(error))),
            };
            let status = match result {
                Ok(answer) => return Ok(answer),
                Err(status) => status,
            };
            tries += 1;
            let again = match delivery(&status) {
                Delivery::NotProcessed => true,
                Delivery::Unknown => repeatable,
                Delivery::Answered => repeatable && status.code() == Code::Unavailable,
            };
            if !again || tries > self.upstream.count() {
                return Err(client_error(status));
            }
            tracing::debug!(path, error = %status, "retrying with another endpoint");
        }
    }

    /// Records the revision of a response; true if it is older than `begin`, the latest revision
    /// known when the call started.
    fn is_behind(&self, path: &str, begin: i64, answer: &Bytes) -> Result<bool, Status> {
        let Some(latest_revision) = &self.latest_revision else { return Ok(false) };
        if path != methods::RANGE && path != methods::TXN {
            return Ok(false);
        }
        // The header is the same field in all responses; this type has no other field.
        let head = CompactionResponse::decode(answer.clone()).map_err(unreadable)?;
        let revision = head.header.map_or(0, |header| header.revision);
        latest_revision.fetch_max(revision, Ordering::Relaxed);
        // A transaction that writes gets a new revision and is never behind.
        Ok(revision < begin)
    }

    /// Forwards a client's stream.
    pub async fn stream(
        &self,
        path: &str,
        request: Request<Streaming<Bytes>>,
    ) -> Result<Response<Messages>, Status> {
        let (metadata, _, incoming) = request.into_parts();
        self.forward_stream(path, metadata, Box::pin(incoming)).await
    }

    /// Forwards a stream of messages.
    pub async fn forward_stream(
        &self,
        path: &str,
        metadata: MetadataMap,
        incoming: Messages,
    ) -> Result<Response<Messages>, Status> {
        let refusal = watch::Sender::new(None);
        let outgoing = self.outgoing(path, incoming, refusal.clone());
        let mut request = Request::new(outgoing);
        *request.metadata_mut() = forwarded_metadata(&metadata);
        let mut client = self.ready_client().await?;
        let opened = client.streaming(request, path_of(path)?, BytesCodec).await;
        let refused =
            |status: Status| refusal.borrow().clone().unwrap_or_else(|| client_error(status));
        let (metadata, messages, extensions) = opened.map_err(refused)?.into_parts();
        let (namespace, path) = (self.namespace.clone(), path.to_owned());
        let for_client = messages.map(move |message| match message {
            Ok(message) => namespace.response(&path, message),
            Err(status) => Err(client_error(status)),
        });
        // An error in the client's own messages ends the stream: a member would keep a watch open.
        let mut refusals = refusal.subscribe();
        let refused = async move { drop(refusals.wait_for(Option::is_some).await) };
        let for_client = for_client.take_until(when_woken(refused));
        let last = futures::stream::once(async move { refusal.borrow().clone() });
        let messages = for_client.chain(last.filter_map(|last| ready(last.map(Err))));
        Ok(Response::from_parts(metadata, Box::pin(messages), extensions))
    }

    /// A connection that accepts a new stream.
    async fn ready_client(&self) -> Result<Grpc<Link>, Status> {
        let mut tries = 0;
        loop {
            let mut client = self.client(self.upstream.link().await?);
            match client.ready().await {
                Ok(()) => return Ok(client),
                Err(error) if tries > self.upstream.count() => {
                    return Err(Status::unavailable(error.to_string()));
                }
                Err(_) => tries += 1,
            }
        }
    }

    /// Converts the client's messages for the member. Ends at the first invalid one.
    fn outgoing(
        &self,
        path: &str,
        incoming: Messages,
        refusal: watch::Sender<Option<Status>>,
    ) -> Pin<Box<dyn Stream<Item = Bytes> + Send>> {
        let (relay, path) = (self.clone(), path.to_owned());
        let passed = incoming.map(move |message| {
            let message = message.map_err(map_decode_error);
            match message.and_then(|message| relay.for_member(&path, message)) {
                Ok(message) => Some(message),
                Err(status) => {
                    refusal.send_replace(Some(status));
                    None
                }
            }
        });
        let good = passed.take_while(|message| ready(message.is_some()));
        Box::pin(good.filter_map(ready))
    }

    fn for_member(&self, path: &str, message: Bytes) -> Result<Bytes, Status> {
        let message = self.namespace.request(path, message)?;
        self.check_size(&message)?;
        Ok(message)
    }

    /// Makes a unary call of the proxy itself.
    pub async fn call<Q: Message, A: Message + Default>(
        &self,
        path: &str,
        message: &Q,
    ) -> Result<A, Status> {
        let request = Request::new(Bytes::from(message.encode_to_vec()));
        let answer = self.unary(path, request).await?;
        A::decode(answer.into_inner()).map_err(unreadable)
    }
}

fn path_of(path: &str) -> Result<PathAndQuery, Status> {
    path.parse().map_err(|error| Status::internal(format!("{error}")))
}

fn forwarded_metadata(metadata: &MetadataMap) -> MetadataMap {
    let headers = metadata.as_ref();
    let mut passed = http::HeaderMap::new();
    for name in FORWARDED_METADATA {
        for value in headers.get_all(name) {
            passed.append(name, value.clone());
        }
    }
    MetadataMap::from_headers(passed)
}

/// Whether a failed call has reached a member.
#[derive(Debug, PartialEq, Eq)]
enum Delivery {
    /// No member has processed it.
    NotProcessed,
    /// The connection broke before the response.
    Unknown,
    /// The error is a member's response.
    Answered,
}

fn delivery(status: &Status) -> Delivery {
    let mut cause = std::error::Error::source(status);
    let Some(_) = cause else { return Delivery::Answered };
    while let Some(error) = cause {
        if let Some(LinkError::NotSent(_)) = error.downcast_ref::<LinkError>() {
            return Delivery::NotProcessed;
        }
        cause = error.source();
    }
    Delivery::Unknown
}

/// The error for the client.
fn client_error(status: Status) -> Status {
    match delivery(&status) {
        // A response over the size limit fails here and not at the member.
        Delivery::Answered => map_decode_error(status),
        Delivery::NotProcessed | Delivery::Unknown => {
            Status::unavailable(status.message().to_owned())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::sync::atomic::AtomicUsize;
    use std::time::Duration;

    use hyper::body::Incoming;
    use hyper_util::rt::{TokioExecutor, TokioIo};
    use proto::etcdserverpb as pb;
    use tokio::net::TcpListener;
    use tonic::body::Body;

    use super::super::link::Pings;
    use super::*;
    use node::net::Dialer;
    use node::net::tls::{Tls, TlsOptions};

    /// A member that resets every request, and counts them.
    async fn broken_member(count: Arc<AtomicUsize>) -> String {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("http://{}", listener.local_addr().unwrap());
        tokio::spawn(async move {
            loop {
                let (stream, _) = listener.accept().await.unwrap();
                let count = count.clone();
                let service =
                    hyper::service::service_fn(move |request: http::Request<Incoming>| {
                        let is_probe = request.uri().path().starts_with("/grpc.health");
                        count.fetch_add(usize::from(!is_probe), Ordering::Relaxed);
                        ready(match is_probe {
                            true => Ok(http::Response::new(Body::empty())),
                            false => Err(std::io::Error::other("broken off")),
                        })
                    });
                let server = hyper::server::conn::http2::Builder::new(TokioExecutor::new());
                tokio::spawn(server.serve_connection(TokioIo::new(stream), service));
            }
        });
        url
    }

    fn relay(urls: &[String]) -> Relay {
        let pings = Pings { interval: Duration::ZERO, timeout: Duration::ZERO, while_idle: false };
        let upstream = Upstream::new(Dialer::new(Tls::open(TlsOptions::default()).unwrap()), pings);
        upstream.set(urls);
        let limits = Limits { send_max: 1 << 20, receive_max: 1 << 20 };
        Relay::new(upstream, Namespace::new(""), limits, false)
    }

    #[tokio::test]
    async fn writes_are_not_retried_after_a_broken_connection() {
        let count = Arc::new(AtomicUsize::new(0));
        let urls = [broken_member(count.clone()).await, broken_member(count.clone()).await];
        let relay = relay(&urls);
        let put = relay.call::<_, pb::PutResponse>(methods::PUT, &pb::PutRequest::default()).await;
        assert_eq!(put.unwrap_err().code(), Code::Unavailable);
        assert_eq!(count.swap(0, Ordering::Relaxed), 1);
        let message = pb::RangeRequest::default();
        let range = relay.call::<_, pb::RangeResponse>(methods::RANGE, &message).await;
        assert_eq!(range.unwrap_err().code(), Code::Unavailable);
        assert_eq!(count.load(Ordering::Relaxed), urls.len() + 1);
    }

    #[tokio::test]
    async fn oversized_messages_get_gos_error() {
        let value = Bytes::from(vec![0; 1 << 20]);
        let put = pb::PutRequest { key: "k".into(), value, ..Default::default() };
        let refused = relay(&[]).call::<_, pb::PutResponse>(methods::PUT, &put).await.unwrap_err();
        assert_eq!(refused.code(), Code::ResourceExhausted);
        let text = "trying to send message larger than max (1048583 vs. 1048576)";
        assert_eq!(refused.message(), text);
    }

    #[test]
    fn errors_of_members_are_passed_on_unchanged() {
        let status = Status::failed_precondition("etcdserver: not leader");
        assert_eq!(delivery(&status), Delivery::Answered);
        let error = client_error(status);
        assert_eq!(
            (error.code(), error.message()),
            (Code::FailedPrecondition, "etcdserver: not leader")
        );
    }

    #[test]
    fn only_unsent_requests_count_as_not_processed() {
        let not_sent = Status::from_error(Box::new(LinkError::NotSent("closed".to_owned())));
        assert_eq!(delivery(&not_sent), Delivery::NotProcessed);
        let ended = Status::from_error(Box::new(LinkError::Ended("reset".to_owned())));
        assert_eq!(delivery(&ended), Delivery::Unknown);
        assert_eq!(client_error(ended).code(), Code::Unavailable);
    }

    #[test]
    fn only_known_metadata_is_forwarded() {
        let mut metadata = MetadataMap::new();
        for name in ["token", "hasleader", "te", "grpc-encoding", "user-agent"] {
            metadata.insert(name, tonic::metadata::MetadataValue::from_static("x"));
        }
        let passed = forwarded_metadata(&metadata);
        let mut names: Vec<String> =
            passed.as_ref().keys().map(|name| name.as_str().to_owned()).collect();
        names.sort();
        assert_eq!(names, ["hasleader", "token"]);
    }
}
