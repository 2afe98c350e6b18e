//! The gRPC service `Watch`: connects a client's stream to the watcher hub.
//!
//! Events are taken from the hub only as fast as the client reads; the hub limits how many are
//! buffered.

use crate::rpc_errors;
use std::time::{Duration, Instant};

use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::watch_server::Watch;
use proto::etcdserverpb::{WatchRequest, WatchResponse};
use tokio::sync::watch;
use tonic::{Request, Response, Status, Streaming};

use super::credentials::Credentials;
use super::response_stream::{ResponseSender, ResponseStream};
use super::{Service, check_permission};
use crate::consensus::inputs::Leadership;
use crate::state::auth::Caller;
use crate::util::turns;
use crate::util::when_woken::when_woken;
use crate::watch::WatchSpec;
use crate::watch::service::WatchStream;

/// Bytes taken from the hub at a time.
const TAKE_BYTES: usize = 1 << 20;
/// Delay before a full buffer of the stream is checked again.
const FULL_PAUSE: Duration = Duration::from_millis(20);
/// As in etcd, a response may exceed the request size limit by this much.
const RESPONSE_EXTRA: usize = 512 << 10;
/// Election timeouts without a leader after which a stream with `hasleader` ends.
const LEADERLESS_ELECTIONS: u32 = 3;

type Replies = ResponseSender<Result<WatchResponse, Status>>;

#[tonic::async_trait]
impl Watch for Service {
    type WatchStream = ResponseStream<Result<WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.refuse_learner()?;
        let needs_leader = wants_leader(&request);
        if needs_leader && self.handle.leadership().leader == 0 {
            return Err(rpc_errors::no_leader());
        }
        let stream = self.member.watchers.open();
        let creator =
            Creator { service: self.clone(), credentials: Credentials::of_request(&request) };
        let leader = self.handle.watch_leadership();
        let timeout = self.member.config.timing.election * LEADERLESS_ELECTIONS;
        let requests = request.into_inner();
        Ok(Response::new(ResponseStream::new(|replies| async move {
            let failure = when_woken(async {
                tokio::select! {
                    error = receive(requests, &creator, &stream) => error,
                    () = leader_lost(leader, timeout), if needs_leader => rpc_errors::no_leader(),
                }
            });
            tokio::select! {
                biased;
                error = failure => replies.send(Err(error)).await,
                () = send(&creator.service, &stream, &replies) => {}
            }
        })))
    }
}

fn wants_leader<T>(request: &Request<T>) -> bool {
    request.metadata().get("hasleader").is_some_and(|value| value == "true")
}

/// Completes when there has been no leader for `timeout`.
async fn leader_lost(mut leadership: watch::Receiver<Leadership>, timeout: Duration) {
    loop {
        if leadership.wait_for(|now| now.leader == 0).await.is_err() {
            return;
        }
        let back = leadership.wait_for(|now| now.leader != 0);
        if tokio::time::timeout(timeout, back).await.is_err() {
            return;
        }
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

/// Sends the hub's events until the client disconnects.
async fn send(service: &Service, stream: &WatchStream, replies: &Replies) {
    let max = service.member.config.limits.max_request_bytes + RESPONSE_EXTRA;
    loop {
        stream.woken().await;
        loop {
            let deliveries = stream.take(TAKE_BYTES);
            if deliveries.is_empty() {
                break;
            }
            let header = service.header_at(0);
            for delivery in deliveries {
                let (events, began) = (delivery.events(), Instant::now());
                if delivery.size() > TAKE_BYTES {
                    // Limits a client that does not read to one large response in memory.
                    replies.all_taken().await;
                }
                for response in delivery.into_proto(header, max) {
                    replies.send(Ok(response)).await;
                }
                service.member.metrics.watch_sent(events, began.elapsed());
            }
        }
    }
}
