//! `KV.RangeStream`: the response to a range request in chunks, all at the same revision.
//!
//! Each chunk is read after the client has taken the one before, on a thread where blocking is
//! allowed. So neither the memory nor the client thread's time depends on the size of the range,
//! and the state is locked only for a moment at a time.
//!
//! Compactions keep the revisions that the stream needs for [`PIN_MAX`]. After that, a compaction
//! ends the stream, as in etcd.

use std::time::Duration;

use proto::etcdserverpb::{RangeRequest, RangeStreamResponse};
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status};

use super::credentials::Credentials;
use super::{Service, check_permission};
use crate::consensus::handle::ConsensusError;
use crate::rpc_errors::to_status;
use crate::state::auth::Caller;
use crate::state::mvcc::{self, KvError, RangeReader};
use crate::storage::store::Epoch;
use crate::util::task;
use crate::util::turns;

/// How long a slow client can keep compacted revisions on disk and in the index.
const PIN_MAX: Duration = Duration::from_secs(300);

/// The response stream.
pub type Stream = ReceiverStream<Result<RangeStreamResponse, Status>>;

/// Refuses options that cannot be served in chunks, with etcd's texts.
fn check(request: &RangeRequest) -> Result<(), Status> {
    let unsupported = if mvcc::has_sort_order(request) {
        "custom sort orders"
    } else if mvcc::has_revision_filters(request) {
        "revision filters"
    } else {
        return Ok(());
    };
    Err(Status::unimplemented(format!("RangeStream does not support {unsupported}")))
}

impl Service {
    /// Handles a `RangeStream` call.
    pub async fn range_stream_call(
        &self,
        request: Request<RangeRequest>,
    ) -> Result<Response<Stream>, Status> {
        let credentials = Credentials::of_request(&request);
        let request = request.into_inner();
        mvcc::check::range(&request).map_err(to_status)?;
        check(&request)?;
        self.wait_readable(request.serializable).await?;
        let caller = self.identify(&credentials).await?;
        let service = self.clone();
        let reading = blocking(move || Reading::begin(service, request, caller)).await??;
        let (chunks, stream) = mpsc::channel(1);
        turns::spawn("range stream", send(reading, chunks));
        Ok(Response::new(ReceiverStream::new(stream)))
    }
}

/// Runs work that may wait for a disk or a lock.
async fn blocking<R: Send + 'static>(
    work: impl FnOnce() -> R + Send + 'static,
) -> Result<R, Status> {
    let done = task::spawn_blocking(work).await;
    done.map_err(|_| to_status(ConsensusError::Stopped))
}

/// Sends chunks until the last one, or until the client disconnects.
async fn send(mut reading: Reading, chunks: mpsc::Sender<Result<RangeStreamResponse, Status>>) {
    let pinned_until = Instant::now() + PIN_MAX;
    loop {
        let slot = tokio::select! {
            slot = chunks.reserve() => slot,
            () = tokio::time::sleep_until(pinned_until), if reading.reader.is_pinned() => {
                reading.unpin();
                continue;
            }
        };
        let Ok(slot) = slot else { break };
        let read = blocking(move || {
            let chunk = reading.next();
            (reading, chunk)
        });
        let Ok((back, chunk)) = read.await else { return };
        reading = back;
        let is_last = !matches!(chunk, Ok((_, false)));
        slot.send(chunk.map(|(response, _)| response));
        if is_last {
            break;
        }
    }
}

/// The state of one call.
struct Reading {
    service: Service,
    request: RangeRequest,
    caller: Caller,
    reader: RangeReader,
    /// The revision at which the call started.
    revision: i64,
    epoch: Epoch,
}

impl Reading {
    fn begin(service: Service, request: RangeRequest, caller: Caller) -> Result<Self, Status> {
        let chunk_bytes = service.member.config.limits.max_request_bytes;
        let epoch = service.member.store.epoch();
        let (reader, revision) = {
            let state = service.member.state.read();
            check_permission(&state, &caller, |permissions| permissions.range(&request))?;
            let reader = RangeReader::new(&state.kv, &request, chunk_bytes).map_err(to_status)?;
            (reader, state.kv.revision())
        };
        Ok(Self { service, request, caller, reader, revision, epoch })
    }

    /// Frees the revisions that compactions have kept for this call only.
    fn unpin(&mut self) {
        self.reader.unpin();
        self.service.member.sweeper.wanted.notify_one();
    }

    /// Reads the next chunk; the flag says whether it is the last.
    fn next(&mut self) -> Result<(RangeStreamResponse, bool), Status> {
        let member = &self.service.member;
        loop {
            let filled = self.reader.fill(&member.store);
            // After a snapshot was installed, a version that is missing is no damage.
            let is_replaced = member.store.check_epoch(self.epoch).is_err();
            let filled = filled.map_err(|it| if is_replaced { KvError::Installing } else { it });
            if let Some(chunk) = filled.map_err(to_status)? {
                let mut response = chunk.response;
                response.header = chunk.is_last.then(|| self.service.header_at(self.revision));
                let response = RangeStreamResponse { range_response: Some(response) };
                return Ok((response, chunk.is_last));
            }
            let state = member.state.read();
            // Revoking the caller's permission ends the stream. Other changes of permissions do
            // not, hence the current auth revision.
            self.caller.revision = state.auth.revision();
            check_permission(&state, &self.caller, |permissions| permissions.range(&self.request))?;
            self.reader.look(&state.kv).map_err(to_status)?;
        }
    }
}

impl Drop for Reading {
    fn drop(&mut self) {
        self.unpin();
    }
}
