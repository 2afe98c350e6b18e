//! Fetches a snapshot from another member, when this one's applied state and snapshot are both
//! damaged. They share their record files, so one bad byte can do that.
//!
//! # Invariant
//! The member keeps its log, its term and its vote, and takes no part in raft before it has a state
//! that its log continues. So it forgets nothing that it has acknowledged.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use proto::peer::FetchSnapshotRequest;
use raft::eraftpb::SnapshotMetadata;

use super::Error;
use super::join::ask_members;
use crate::config::Config;
use crate::consensus::transport::chunks::{self, STALL, TransferError};
use crate::consensus::transport::dial;
use crate::consensus::wal::Recovered;
use crate::net::Dialer;
use crate::state::membership::{Member, Members};
use crate::storage::snapshots::Snapshots;

/// No new attempt begins after this time.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(250);

/// Stores a snapshot of another member that is at least as new as the log's last one.
pub(super) async fn fetch_snapshot(
    config: &Config,
    snapshots: &Snapshots,
    log: &Recovered,
    dialer: &Dialer,
) -> Result<SnapshotMetadata, Error> {
    let urls = known_peers(config, snapshots)?;
    if urls.is_empty() {
        return Err(Error::DataLost { first: log.first_index });
    }
    tracing::warn!(?urls, "this member's data is damaged; it fetches a snapshot from the others");
    let (begin, timeout) = (Instant::now(), config.timing.peer_timeout());
    let mut why = "none of them responds".to_owned();
    while begin.elapsed() < PATIENCE {
        let answers = ask_members(dialer, &urls, timeout).await.into_iter().flatten();
        let ours: Vec<_> = answers.filter(|it| it.cluster_id == log.identity.cluster_id).collect();
        if ours.iter().any(|members| members.is_removed(log.identity.member_id)) {
            return Err(Error::Removed);
        }
        let mut asked = BTreeSet::from([log.identity.member_id]);
        for member in ours.iter().flat_map(Members::iter).filter(|it| asked.insert(it.id)) {
            match fetch_from(member, snapshots, log, dialer, timeout).await {
                Ok(meta) => return Ok(meta),
                Err(error) => why = format!("member {:x}: {error}", member.id),
            }
        }
        tokio::time::sleep(PAUSE).await;
    }
    Err(Error::NotRepaired(why))
}

/// The peer URLs of other members in the flags, and in the snapshots whose own file is whole.
fn known_peers(config: &Config, snapshots: &Snapshots) -> Result<Vec<String>, Error> {
    let mut urls: BTreeSet<_> =
        config.bootstrap.cluster.iter().flat_map(|(_, urls)| urls.clone()).collect();
    for place in snapshots.places()? {
        if let Ok(state) = snapshots.open(place).and_then(|snapshot| snapshot.tables()) {
            urls.extend(state.members.iter().flat_map(|member| member.peer_urls.clone()));
        }
    }
    Ok(urls.into_iter().filter(|url| !config.listen.advertise_peer.contains(url)).collect())
}

/// The lowest index of a snapshot that `log` can adopt.
pub(crate) fn index_min(log: &Recovered) -> u64 {
    let marked = log.markers.last().map_or(0, |marker| marker.index);
    marked.max(log.first_index - 1).max(1)
}

async fn fetch_from(
    member: &Member,
    snapshots: &Snapshots,
    log: &Recovered,
    dialer: &Dialer,
    timeout: Duration,
) -> Result<SnapshotMetadata, TransferError> {
    let index_min = index_min(log);
    let request = FetchSnapshotRequest { hello: Some(log.identity.hello(member.id)), index_min };
    let channel = dial::connect(dialer, &member.peer_urls, timeout, 4 * STALL).await;
    let mut client = dial::client(channel.map_err(TransferError::Connect)?);
    let answer = tokio::time::timeout(5 * timeout, client.fetch_snapshot(request)).await;
    let chunks = answer.map_err(|_| TransferError::Closed)??.into_inner();
    chunks::receive(snapshots.clone(), chunks, move |meta, _| meta.index >= index_min).await
}
