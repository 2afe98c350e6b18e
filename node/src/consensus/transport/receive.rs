//! Receives a snapshot from the leader, verifies it, and only then passes the message to raft.

use proto::peer::{SnapshotChunk, SnapshotMeta};
use raft::eraftpb::{ConfState, Snapshot, SnapshotMetadata};
use tonic::{Status, Streaming};

use super::super::inputs::Input;
use super::super::message;
use super::chunks::TransferError;
use super::{Transport, accept, chunks};
use crate::metrics::Metrics;
use crate::storage::snapshot_file::Fingerprint;

/// Receives a snapshot file.
pub async fn snapshot(
    transport: &Transport,
    mut chunks: Streaming<SnapshotChunk>,
) -> Result<(), Status> {
    let missing = || Status::invalid_argument("the first chunk does not describe a snapshot");
    let first = chunks.message().await?.ok_or_else(missing)?;
    let hello = first.hello.as_ref().ok_or_else(missing)?;
    let from = accept::check_hello(transport, hello).map_err(Status::failed_precondition)?;
    let outcome = take(transport, from, first, chunks).await;
    if let Some(counts) = transport.counts_of(from) {
        let failed = &counts.snapshot_receive_failures;
        Metrics::count(if outcome.is_ok() { &counts.snapshots_received } else { failed });
    }
    outcome
}

async fn take(
    transport: &Transport,
    from: u64,
    first: SnapshotChunk,
    chunks: Streaming<SnapshotChunk>,
) -> Result<(), Status> {
    let missing = || Status::invalid_argument("the first chunk does not describe a snapshot");
    let wire = first.message.ok_or_else(missing)?;
    let meta = first.meta.ok_or_else(missing)?;
    let own = transport.identity.member_id;
    let mut raft_message = message::check(wire, from, own)
        .map_err(|error| Status::invalid_argument(error.to_string()))?;
    let metadata = metadata(&meta)?;
    let place = (meta.index, meta.term);
    let is_announced = move |found: &SnapshotMetadata, whole: Option<Fingerprint>| {
        // A sender of protocol 2 announces size and hash.
        let matches = |it: Fingerprint| (it.size, &it.sha256[..]) == (meta.size, &meta.sha256[..]);
        (found.index, found.term) == place && (meta.sha256.is_empty() || whole.is_none_or(matches))
    };
    let received = chunks::receive(transport.snapshots.clone(), chunks, is_announced).await;
    received.map_err(|error: TransferError| {
        tracing::warn!(peer = %format!("{from:x}"), %error, "receiving a snapshot failed");
        Status::internal(error.to_string())
    })?;
    let mut snapshot = Snapshot::default();
    snapshot.set_metadata(metadata);
    raft_message.set_snapshot(snapshot);
    let _ = transport.inbox.send(Input::Message(raft_message));
    Ok(())
}

/// Validates the metadata: raft panics on an impossible configuration, and its sums of index and
/// term must not overflow.
fn metadata(meta: &SnapshotMeta) -> Result<SnapshotMetadata, Status> {
    if meta.voters.is_empty() || meta.index == 0 || meta.term == 0 {
        return Err(Status::invalid_argument("a snapshot without voters, index or term"));
    }
    if meta.index > message::NUMBER_MAX || meta.term > message::NUMBER_MAX {
        return Err(Status::invalid_argument(
            "the index or the term of a snapshot is out of range",
        ));
    }
    if meta.voters.iter().chain(&meta.learners).any(|id| *id == 0) {
        return Err(Status::invalid_argument("no member has the id 0"));
    }
    if meta.learners.iter().any(|id| meta.voters.contains(id)) {
        return Err(Status::invalid_argument("a member cannot be voter and learner"));
    }
    let mut conf_state = ConfState::default();
    conf_state.set_voters(meta.voters.clone());
    conf_state.set_learners(meta.learners.clone());
    let mut metadata = SnapshotMetadata::default();
    metadata.index = meta.index;
    metadata.term = meta.term;
    metadata.set_conf_state(conf_state);
    Ok(metadata)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn snapshots_with_impossible_metadata_are_refused() {
        let good = SnapshotMeta {
            index: 7,
            term: 2,
            voters: vec![1, 2],
            learners: vec![3],
            ..SnapshotMeta::default()
        };
        assert!(metadata(&good).is_ok());
        let refused = |change: fn(&mut SnapshotMeta)| {
            let mut meta = good.clone();
            change(&mut meta);
            assert!(metadata(&meta).is_err(), "{meta:?}");
        };
        refused(|meta| meta.voters.clear());
        refused(|meta| meta.voters.push(3));
        refused(|meta| meta.voters.push(0));
        refused(|meta| meta.learners.push(0));
        refused(|meta| meta.index = 0);
        refused(|meta| meta.index = u64::MAX);
        refused(|meta| meta.term = 0);
        refused(|meta| meta.term = u64::MAX);
    }
}
