//! The gRPC service `Watch`: connects a client's stream to the watcher hub.
//!
//! Events are taken from the hub only as fast as the client reads; the hub limits how many are
//! buffered.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use http::HeaderMap;
use http_body::Frame;
use proto::etcdserverpb::WatchRequest;
use proto::etcdserverpb::watch_request::RequestUnion;

use tonic::body::Body;
use tonic::{Request, Status, Streaming};

use super::credentials::Credentials;
use super::{Service, check_permission, packed};

use crate::rpc_errors;
use crate::state::auth::Caller;
use crate::util::pieces::Pieces;
use crate::util::turns;
use crate::util::when_woken::when_woken;
use crate::watch::service::WatchStream;
use crate::watch::{Delivery, WatchSpec, buffer};

/// Bytes taken from the hub and encoded at a time.
const TAKE_BYTES: usize = 32 << 10;
/// Delay before a full buffer of the stream is checked again.
const FULL_PAUSE: Duration = Duration::from_millis(20);
/// As in etcd, a response may exceed the request size limit by this much.
const RESPONSE_EXTRA: usize = 512 << 10;

/// Opens a watch stream, and returns the body of its response.
pub fn open(service: &Service, request: Request<Streaming<WatchRequest>>) -> Result<Body, Status> {
    service.refuse_learner()?;
    let leader_lost = service.leader_lost(&request);
    let stream = Arc::new(service.member.watchers.open());
    let creator =
        Creator { service: service.clone(), credentials: Credentials::of_request(&request) };
    let (requests, watched) = (request.into_inner(), stream.clone());
    let failure = when_woken(async move {
        tokio::select! {
            error = receive(requests, &creator, &watched) => error,
            error = leader_lost => error,
        }
    });
    let failure = Some(failure.boxed());
    let (service, pieces, rest) = (service.clone(), Pieces::default(), Vec::new());
    Ok(Body::new(WatchBody { service, stream, failure, pieces, rest, was_large: false }))
}

/// The responses of a watch stream. The connection polls it while the client reads.
struct WatchBody {
    service: Service,
    stream: Arc<WatchStream>,
    /// Handles the requests, and completes with the error that ends the stream; `None` after that.
    failure: Option<BoxFuture<'static, Status>>,
    /// The rest of the encoded responses.
    pieces: Pieces,
    /// Deliveries that wait behind a fragment. Only one fragment is encoded at a time.
    rest: Vec<Delivery>,
    /// Whether the last responses were large enough to be part of a backlog.
    was_large: bool,
}

impl WatchBody {
    fn encode(&mut self, deliveries: Vec<Delivery>) -> Result<(), Status> {
        let member = &self.service.member;
        let max = member.config.limits.max_request_bytes + RESPONSE_EXTRA;
        let (header, began) = (self.service.header_at(0), Instant::now());
        let size = deliveries.iter().map(|delivery| delivery.response_size(max)).sum();
        packed::check_length(size)?;
        buffer::reserve(size, &mut self.pieces);
        self.was_large = size > TAKE_BYTES / 4;
        let (mut events, mut has_control) = (0, false);
        let mut deliveries = deliveries.into_iter();
        while let Some(delivery) = deliveries.next() {
            events += delivery.events();
            has_control |= delivery.events() == 0;
            if let Some(rest) = delivery.encode(header, max, &mut self.pieces) {
                events -= rest.events();
                self.rest = [rest].into_iter().chain(&mut deliveries).collect();
            }
        }
        member.metrics.watch_sent(events, has_control, began.elapsed());
        Ok(())
    }

    /// The trailers that end the stream with `error`.
    fn end(&mut self, error: &Status) -> Result<Frame<Bytes>, Status> {
        self.failure = None;
        let mut trailers = HeaderMap::new();
        error.add_header(&mut trailers)?;
        Ok(Frame::trailers(trailers))
    }
}

impl http_body::Body for WatchBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        // First, so that no error ends the stream within a response.
        if let Some(piece) = self.pieces.next() {
            return Poll::Ready(Some(Ok(Frame::data(piece))));
        }
        let Some(failure) = &mut self.failure else { return Poll::Ready(None) };
        if let Poll::Ready(error) = failure.as_mut().poll(context) {
            return Poll::Ready(Some(self.end(&error)));
        }
        // The connection polls again at once after each frame; a backlog must not keep the thread.
        if std::mem::take(&mut self.was_large) && turns::is_over() {
            context.waker().wake_by_ref();
            return Poll::Pending;
        }
        let mut deliveries = std::mem::take(&mut self.rest);
        if deliveries.is_empty() {
            ready!(self.stream.poll_woken(context));
            deliveries = self.stream.take(TAKE_BYTES);
        }
        if deliveries.is_empty() {
            return Poll::Pending;
        }
        Poll::Ready(match self.encode(deliveries) {
            Ok(()) => self.pieces.next().map(|piece| Ok(Frame::data(piece))),
            Err(error) => Some(self.end(&error)),
        })
    }
}

/// Handles the client's requests. Ends on an error of the stream.
async fn receive(
    mut requests: Streaming<WatchRequest>,
    creator: &Creator,
    stream: &WatchStream,
) -> Status {
    loop {
        turns::pause().await;
        match requests.message().await {
            Ok(Some(request)) => take_request(creator, stream, request).await,
            // The client sends no more requests but may still receive events.
            Ok(None) => return std::future::pending().await,
            Err(error) => {
                return super::route::map_decode_error(error);
            }
        }
    }
}

async fn take_request(creator: &Creator, stream: &WatchStream, request: WatchRequest) {
    while stream.is_full() {
        tokio::time::sleep(FULL_PAUSE).await;
    }
    match request.request_union {
        Some(RequestUnion::CreateRequest(create)) => {
            creator.create(stream, WatchSpec::from(&create)).await
        }
        Some(RequestUnion::CancelRequest(cancel)) => stream.cancel(cancel.watch_id),
        Some(RequestUnion::ProgressRequest(_)) => stream.progress_request(),
        None => {}
    }
}

/// Creates watchers with the credentials of their stream.
struct Creator {
    service: Service,
    credentials: Credentials,
}

impl Creator {
    /// Creates a watcher. The permission is checked for each one; as in etcd an error cancels the
    /// watcher and leaves the stream open.
    async fn create(&self, stream: &WatchStream, mut spec: WatchSpec) {
        let caller = match self.service.identify(&self.credentials).await {
            Ok(caller) => caller,
            Err(refusal) => return stream.refuse(&rpc_errors::go_text(&refusal)),
        };
        spec.owner = self.owner(&caller);
        // The lock is held until the watcher exists: a permission revoked before is seen here, and
        // revoking it later ends the watcher.
        let state = self.service.member.state.read();
        let range = spec.range.as_ref().ok().and_then(|range| range.span());
        match check_permission(&state, &caller, |permissions| permissions.watch(range.as_ref())) {
            Ok(()) => stream.create(spec),
            Err(refusal) => stream.refuse(&rpc_errors::go_text(&refusal)),
        }
    }

    /// The user that the watcher belongs to. While authentication is off, a token has no meaning,
    /// but a certificate still identifies the user.
    fn owner(&self, caller: &Caller) -> Option<std::sync::Arc<str>> {
        match &self.credentials {
            Credentials::Certificate(name) => Some(name.as_str().into()),
            _ => Some(caller.name.as_str().into()).filter(|_| !caller.name.is_empty()),
        }
    }
}
