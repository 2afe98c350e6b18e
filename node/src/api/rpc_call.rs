//! Metrics, tracing and timing of one gRPC call, from its request to the end of its response.

use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body::{Frame, SizeHint};
use tonic::body::Body;
use tonic::{Code, Status};

use super::message_count::MessageCounter;
use super::split_body::SplitBody;
use crate::context::ServerContext;
use crate::metrics::rpc_counts::{EndedCall, code_name};
use crate::metrics::spans::{CallSpan, Remote};
use crate::rpc_errors;
use crate::rpc_methods::{Flow, RpcMethod};
use crate::util::turns;

const VERSION_HEADER: &str = "client-api-version";

/// The API version that the client reports.
pub fn client_version(headers: &HeaderMap) -> Result<&str, Status> {
    let Some(value) = headers.get(VERSION_HEADER) else { return Ok("unknown") };
    std::str::from_utf8(value.as_bytes()).map_err(|_| rpc_errors::invalid_client_version())
}

/// A running call. It is counted when it starts, and its end is recorded on drop.
pub struct Call {
    member: Arc<ServerContext>,
    method: &'static RpcMethod,
    /// A call that is dropped before it has ended was cancelled by its client.
    code: Code,
    began: Instant,
    /// Messages received from the client, if it sends a stream.
    received: Option<Arc<AtomicU64>>,
    sent: u64,
    span: Option<CallSpan>,
}

impl Call {
    /// Starts a call.
    pub fn begin<B>(
        member: &Arc<ServerContext>,
        method: &'static RpcMethod,
        request: &Request<B>,
        version: &str,
    ) -> Self {
        turns::set_work(method.name);
        member.metrics.rpcs.started(method, version);
        let streams = method.flow == Flow::BidiStream;
        Self {
            member: member.clone(),
            method,
            code: Code::Cancelled,
            began: Instant::now(),
            received: streams.then(Arc::default),
            sent: 0,
            span: member.spans.as_ref().and_then(|spans| {
                let remote = request.extensions().get::<Remote>().copied();
                spans.begin(request.headers(), remote, (method.service, method.name))
            }),
        }
    }

    /// The counter of received messages, if the client sends a stream.
    pub fn counts_requests(&self) -> Option<Arc<AtomicU64>> {
        self.received.clone()
    }

    /// Records the result: now if the call has failed or is unary, else at the end of the response.
    pub fn answer(mut self, response: Response<Body>) -> Response<Body> {
        if let Some(status) = Status::from_header_map(response.headers()) {
            self.conclude(&status);
            return response;
        }
        if self.method.is_unary() {
            // The rest of the response is a single message that exists already.
            self.code = Code::Ok;
            self.sent = 1;
            return response;
        }
        let messages = MessageCounter::default();
        response.map(|body| Body::new(SplitBody::new(Counted { body, call: self, messages })))
    }

    fn conclude(&mut self, status: &Status) {
        self.code = status.code();
        if let Some(span) = &mut self.span {
            span.failed(status);
        }
    }
}

impl Drop for Call {
    fn drop(&mut self) {
        let took = self.began.elapsed();
        let ended = EndedCall {
            code: self.code,
            received: self.received.as_ref().map_or(1, |count| count.load(Ordering::Relaxed)),
            sent: self.sent,
            took: self.member.config.maintenance.extensive_metrics.then_some(took),
        };
        self.member.metrics.rpcs.handled(self.method, &ended);
        if let Some(span) = self.span.take() {
            span.end(self.code);
        }
        if took > self.member.config.slow.unary && self.method.is_unary() {
            let RpcMethod { service, name, .. } = self.method;
            tracing::warn!(
                time_spent = ?took,
                expected_duration = ?self.member.config.slow.unary,
                request = %format!("/{service}/{name}"),
                code = code_name(self.code),
                "request stats"
            );
        }
    }
}

/// The body of a response stream, whose end is the end of the call.
struct Counted {
    body: Body,
    call: Call,
    messages: MessageCounter,
}

impl Counted {
    fn ended(&mut self, trailers: Option<&HeaderMap>) {
        match trailers.and_then(Status::from_header_map) {
            Some(status) => self.call.conclude(&status),
            None => self.call.code = Code::Ok,
        }
    }
}

impl http_body::Body for Counted {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let this = self.get_mut();
        let frame = ready!(Pin::new(&mut this.body).poll_frame(context));
        match &frame {
            Some(Ok(frame)) => {
                if let Some(data) = frame.data_ref() {
                    this.call.sent += this.messages.count(data);
                }
                if let Some(trailers) = frame.trailers_ref() {
                    this.ended(Some(trailers));
                }
            }
            Some(Err(status)) => this.call.conclude(status),
            None => {}
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
