//! Opens a stream of watches on one member, and reads its answers.
//!
//! Invariant: the stream of requests stays open as long as the [`Watch`] exists, because its end would
//! end the watches.

use crate::key_range::{KeyRange, prefix_end, range_start};
use crate::pool::MESSAGE_BYTES_MOST;
use crate::{Failure, FailureKind, Pool, Wire, within};
use proto::etcdserverpb::watch_client::WatchClient;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{WatchCreateRequest, WatchProgressRequest, WatchRequest, WatchResponse};
use std::time::Duration;
use tokio::sync::mpsc;

use tokio_stream::wrappers::ReceiverStream;

/// An open stream. It ends when it is dropped.
#[derive(Debug)]
pub struct Watch {
    requests: mpsc::Sender<WatchRequest>,
    answers: tonic::Streaming<WatchResponse>,
}

impl Watch {
    /// Creates these watches. `limit` is for opening the stream.
    pub async fn open(
        wire: Wire,
        creates: Vec<WatchCreateRequest>,
        limit: Duration,
    ) -> Result<Self, Failure> {
        let (requests, queue) = mpsc::channel(creates.len() + 1);
        for create in creates {
            // There is room for all, and for a progress request.
            let _ = requests.try_send(request(RequestUnion::CreateRequest(create)));
        }
        let mut client = WatchClient::new(wire).max_decoding_message_size(MESSAGE_BYTES_MOST);
        let answers = within(limit, client.watch(ReceiverStream::new(queue))).await?;
        Ok(Self { requests, answers })
    }

    /// The next answer; the end of the stream is a failure. No answer is lost if this is cancelled.
    pub async fn next(&mut self) -> Result<WatchResponse, Failure> {
        let closed = || Failure::new(FailureKind::Broken, "the member closed the watch");
        self.answers.message().await?.ok_or_else(closed)
    }

    /// Asks for an answer without events, which the member sends after all earlier changes.
    pub fn ask_progress(&self) {
        // Fails if earlier requests still wait, or if the stream has ended, which `next` reports.
        let _ =
            self.requests.try_send(request(RequestUnion::ProgressRequest(WatchProgressRequest {})));
    }
}

fn request(union: RequestUnion) -> WatchRequest {
    WatchRequest { request_union: Some(union) }
}

/// A watch of the range from this revision on, or from now on if it is 0.
pub fn create(range: &KeyRange, revision: i64) -> WatchCreateRequest {
    WatchCreateRequest {
        key: range.start.clone().into(),
        range_end: range.end.clone().into(),
        start_revision: revision,
        ..WatchCreateRequest::default()
    }
}

/// Why the member has cancelled a watch, if this answer says that it has.
pub fn cancelled(answer: &WatchResponse) -> Option<Failure> {
    let reason = &answer.cancel_reason;
    answer.canceled.then(|| match answer.compact_revision {
        0 => Failure::new(FailureKind::of_message(reason).unwrap_or(FailureKind::Server), reason),
        _ => Failure::new(FailureKind::Compacted, "revision compacted"),
    })
}

/// The parts of a prefix that the user may read. Each needs a watch of its own.
pub fn readable_parts(pool: &Pool, prefix: &[u8]) -> Vec<KeyRange> {
    let end = prefix_end(prefix);
    let first = pool.readable_part(&range_start(prefix), &end);
    let next = |part: &KeyRange| (part.end != end).then(|| pool.readable_part(&part.end, &end))?;
    std::iter::successors(first, next).collect()
}
