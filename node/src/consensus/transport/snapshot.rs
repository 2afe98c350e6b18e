//! Sends snapshots to other members: when raft asks for it, and when a member whose own data is
//! damaged does.
//!
//! Every transfer for raft ends with a report ([`Input::SnapshotSent`]), whatever happens. Without
//! it, raft would never send anything to that follower again.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Instant;

use proto::peer::{FetchSnapshotRequest, SnapshotChunk, SnapshotMeta};
use raft::eraftpb::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::super::inputs::Input;
use super::super::message;
use super::chunks::{self, CHUNKS_AHEAD, STALL, TransferError};
use super::{Transport, accept, dial};
use crate::metrics::Metrics;
use crate::storage::snapshots::{Place, Snapshot};
use crate::util::task;

/// From this protocol version on, a receiver does not need size and hash of a snapshot in advance.
const PROTOCOL_WITHOUT_FINGERPRINT: u32 = 3;
/// A transfer ends when the link to its receiver was down for this many time limits. Its own pings
/// cannot tell that in time: on a slow network they wait behind the snapshot's data.
const LINK_DOWN_MAX: u32 = 5;

/// Sends the snapshot that `message` announces.
pub async fn send(transport: Arc<Transport>, message: Message) {
    let (member, meta) = (message.to, message.get_snapshot().get_metadata());
    let place = (meta.index, meta.term);
    let counts = transport.counts_of(member).unwrap_or_default();
    let begin = Instant::now();
    counts.snapshots_in_flight.fetch_add(1, Ordering::Relaxed);
    let outcome = tokio::select! {
        outcome = try_send(&transport, message) => outcome,
        () = link_lost(&transport, member) => Err(TransferError::Closed),
    };
    counts.snapshots_in_flight.fetch_sub(1, Ordering::Relaxed);
    if let Err(error) = &outcome {
        Metrics::count(&counts.snapshot_send_failures);
        failed(&transport, member, place, error);
    } else {
        counts.snapshot_send_time.observe(begin.elapsed());
        Metrics::count(&counts.snapshots_sent);
    }
    let _ = transport.inbox.send(Input::SnapshotSent { member, ok: outcome.is_ok() });
}

async fn try_send(transport: &Transport, mut raft_message: Message) -> Result<(), TransferError> {
    let member = raft_message.to;
    let meta = raft_message.take_snapshot().take_metadata();
    let (place, conf_state) = ((meta.index, meta.term), meta.get_conf_state());
    let mut announced = SnapshotMeta {
        index: meta.index,
        term: meta.term,
        voters: conf_state.get_voters().to_vec(),
        learners: conf_state.get_learners().to_vec(),
        ..SnapshotMeta::default()
    };
    let snapshot = open(transport, place).await?;
    if transport.protocol_of(member) < PROTOCOL_WITHOUT_FINGERPRINT {
        let trial = open(transport, place).await?;
        let whole = task::spawn_blocking(move || trial.send(std::io::sink())).await??;
        (announced.size, announced.sha256) = (whole.size, whole.sha256.to_vec().into());
    }
    let first = SnapshotChunk {
        hello: Some(transport.identity.hello(member)),
        message: Some(message::to_wire(raft_message)),
        meta: Some(announced),
        ..SnapshotChunk::default()
    };
    let urls = transport.urls(member);
    let channel = dial::connect(&transport.dialer, &urls, transport.timeout, 4 * STALL).await;
    let mut client = dial::client(channel.map_err(TransferError::Connect)?);
    let (sink, outgoing) = mpsc::channel(CHUNKS_AHEAD);
    sink.send(first).await.map_err(|_| TransferError::Closed)?;
    let call = async { Ok(client.snapshot(ReceiverStream::new(outgoing)).await?) };
    let feed = async {
        match chunks::send(snapshot, sink, |chunk| chunk).await {
            // The answer says why.
            Err(TransferError::Closed) => Ok(()),
            fed => fed,
        }
    };
    tokio::try_join!(biased; feed, call).map(drop)
}

/// Streams the newest snapshot to a member that cannot start without one. If that is too old, a new
/// one is made for the next request.
pub async fn serve(
    transport: Arc<Transport>,
    request: FetchSnapshotRequest,
) -> Result<ReceiverStream<Result<SnapshotChunk, Status>>, Status> {
    let member = accept::check_hello(&transport, &request.hello.unwrap_or_default())
        .map_err(Status::failed_precondition)?;
    let places = transport.snapshots.places().map_err(|it| Status::internal(it.to_string()))?;
    let Some(&place) = places.first().filter(|place| place.0 >= request.index_min) else {
        let _ = transport.inbox.send(Input::SnapshotWanted);
        return Err(Status::unavailable("a snapshot is being made"));
    };
    let (sink, outgoing) = mpsc::channel(CHUNKS_AHEAD);
    task::spawn(async move {
        let sent = async { chunks::send(open(&transport, place).await?, sink.clone(), Ok).await };
        if let Err(error) = sent.await {
            failed(&transport, member, place, &error);
            let _ = sink.try_send(Err(Status::internal(error.to_string())));
        }
    });
    Ok(ReceiverStream::new(outgoing))
}

async fn open(transport: &Transport, place: Place) -> Result<Snapshot, TransferError> {
    let snapshots = transport.snapshots.clone();
    Ok(task::spawn_blocking(move || snapshots.open(place)).await??)
}

fn failed(transport: &Transport, member: u64, place: Place, error: &TransferError) {
    tracing::warn!(peer = %format!("{member:x}"), %error, "sending a snapshot failed");
    if matches!(error, TransferError::Snapshot(error) if error.is_damage()) {
        let _ = transport.inbox.send(Input::SnapshotDamaged(place.0));
    }
}

async fn link_lost(transport: &Transport, member: u64) {
    let mut down = 0;
    while down < LINK_DOWN_MAX {
        tokio::time::sleep(transport.timeout).await;
        down = if transport.connected_for(member).is_some() { 0 } else { down + 1 };
    }
}
