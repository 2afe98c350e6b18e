//! Periodic tasks of a server: publishing its attributes, lease expiry, compaction, and the
//! catch-up and progress notifications of watchers.
//!
//! They run on the runtime `duties`, which client requests cannot delay.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures::FutureExt as _;
use proto::command::{
    LeaseCheckpoint, LeaseRevoke, MemberAttributes, command::Kind, lease_checkpoint,
};
use proto::etcdserverpb::CompactionRequest;
use tokio::sync::oneshot;

use super::RETRY;
use crate::config::AutoCompaction;
use crate::consensus::handle::Handle;
use crate::context::ServerContext;
use crate::metrics::Metrics;
use crate::state::apply::permissions;
use crate::storage::store::StoreError;
use crate::util::task;

/// Interval of lease expiry, as in etcd.
const LEASE_TICK: Duration = Duration::from_millis(500);

/// Proposes this member's name and client URLs until they are committed, then reports readiness.
pub async fn publish(member: Arc<ServerContext>, handle: Handle, ready: oneshot::Sender<()>) {
    let attributes = MemberAttributes {
        member_id: member.id(),
        name: member.config.name.clone(),
        client_urls: member.config.listen.advertise_client.clone(),
        directory_id: member.identity.directory_id.to_vec().into(),
    };
    let mut skipped = member.skipped.subscribe();
    loop {
        let command = permissions::encode_by_member(Kind::MemberAttributes(attributes.clone()));
        tokio::select! {
            outcome = handle.propose(command) => match outcome {
                Ok(_) => break,
                Err(_) => tokio::time::sleep(RETRY).await,
            },
            // A joining member first installs a snapshot. If that contains the proposed entry, the
            // proposal never gets an answer here. Proposing the same attributes twice is harmless.
            Ok(()) = skipped.changed() => {}
        }
    }
    // The entry is applied, so everything before it in the log is, too.
    member.caught_up.send_replace(true);
    tracing::info!(
        local_member_id = %format!("{:x}", member.id()),
        name = %member.config.name,
        cluster_id = %format!("{:x}", member.identity.cluster_id),
        "published local member to cluster through raft"
    );
    for url in &member.config.listen.client {
        let (scheme, address) = url.split_once("://").unwrap_or(("http", url));
        if matches!(scheme, "https" | "unixs") {
            tracing::info!(address, "serving client traffic securely");
        } else {
            tracing::info!(
                address,
                "serving client traffic insecurely; this is strongly discouraged!"
            );
        }
    }
    tracing::info!("ready to serve client requests");
    // Fails if the caller does not wait for readiness.
    let _ = ready.send(());
}

/// Starts serving clients even without a leader, after one request timeout. Serializable reads,
/// status and health then work during a loss of quorum.
pub async fn serve_without_leader(member: Arc<ServerContext>) {
    // A joining member started with an empty log: it has no data to serve before `publish` is done.
    if member.replayed.0 > 0 {
        tokio::time::sleep(member.config.timing.request_timeout()).await;
        member.caught_up.send_replace(true);
    }
}

/// Revokes expired leases and proposes lease checkpoints while this member is the leader.
pub async fn lease_clock(member: Arc<ServerContext>, handle: Handle) {
    let mut leadership = handle.watch_leadership();
    let mut tick = tokio::time::interval(LEASE_TICK);
    tick.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            changed = leadership.changed() => if changed.is_err() { return },
            _ = tick.tick() => {}
        }
        let mut keeper = member.leases();
        let Some((lessor, term)) = keeper.active() else { continue };
        let (expired, checkpoints) = (lessor.tick(member.now()), lessor.checkpoints(member.now()));
        if !checkpoints.is_empty() {
            let lease = |(id, remaining_ttl)| lease_checkpoint::Lease { id, remaining_ttl };
            let leases = checkpoints.into_iter().map(lease).collect();
            let command =
                permissions::encode_by_member(Kind::LeaseCheckpoint(LeaseCheckpoint { leases }));
            // One poll queues the proposal. The keeper is still locked, so a renewal clears the
            // checkpoint after it in the log.
            let _ = handle.propose_in_term(command, term).now_or_never();
        }
        drop(keeper);
        if expired.is_empty() {
            continue;
        }
        member.metrics.leases_expired.fetch_add(expired.len() as u64, Ordering::Relaxed);
        let command =
            permissions::encode_by_member(Kind::LeaseRevoke(LeaseRevoke { ids: expired }));
        let handle = handle.clone();
        // Not awaited: a slow proposal must not stop the expiry of other leases. The lessor retries
        // failed revocations. The proposal is bound to this term, because a new leader extends all
        // leases.
        task::spawn(async move { handle.propose_in_term(command, term).await });
    }
}

/// Frees the memory and the disk space of compacted revisions.
pub async fn compact_index(member: Arc<ServerContext>) {
    loop {
        member.sweeper.wanted.notified().await;
        let worker = member.clone();
        if let Ok(Err(error)) = task::spawn_blocking(move || worker.compact_index()).await {
            tracing::warn!(%error, "old revisions stay on disk until the next compaction");
        }
    }
}

/// Sends past events to watchers that are behind (etcd's unsynced watchers), in bounded batches.
pub async fn catch_up_watchers(member: Arc<ServerContext>) {
    loop {
        member.watchers.catch_up_wanted().await;
        let worker = member.clone();
        let more =
            task::spawn_blocking(move || worker.watchers.catch_up(&worker.store, &worker.state));
        match more.await {
            Ok(Ok(())) => {}
            Ok(Err(StoreError::Replaced)) => member.wait_installed().await,
            Ok(Err(error)) => {
                tracing::error!(%error, "cannot read past events for watchers");
                tokio::time::sleep(RETRY).await;
            }
            Err(_) => return,
        }
    }
}

/// Logs an error while a single task blocks a thread of clients. `util::turns` logs the name of the
/// task when it yields.
pub async fn watch_clients_thread(member: Arc<ServerContext>) {
    const LONG: Duration = Duration::from_secs(2);
    loop {
        tokio::time::sleep(LONG).await;
        let so_far = member.metrics.polls.so_far(Instant::now());
        if let Some(so_far) = so_far.filter(|so_far| *so_far > LONG) {
            tracing::error!(?so_far, "clients are blocked: one task occupies their thread");
        }
    }
}

/// Sends progress notifications to idle watchers that requested them (`progress_notify`).
pub async fn watch_progress(member: Arc<ServerContext>) {
    loop {
        tokio::time::sleep(member.config.maintenance.watch_progress).await;
        let began = Instant::now();
        member.watchers.progress_tick();
        member.metrics.watch_progress.observe(began.elapsed());
    }
}

/// Auto compaction (`--auto-compaction-mode`, `--auto-compaction-retention`), on the leader only.
pub async fn auto_compaction(member: Arc<ServerContext>, handle: Handle) {
    match member.config.auto_compaction {
        AutoCompaction::Off => {}
        AutoCompaction::Periodic(period) => periodic(&member, &handle, period).await,
        AutoCompaction::Revisions(keep) => by_revision(&member, &handle, keep).await,
    }
}

/// Revision mode, as in etcd: every five minutes, keeps the last `keep` revisions.
async fn by_revision(member: &ServerContext, handle: &Handle, keep: i64) {
    loop {
        tokio::time::sleep(Duration::from_secs(300)).await;
        let revision = member.state.read().kv.revision() - keep;
        compact(member, handle, revision).await;
    }
}

/// Periodic mode, as in etcd: samples the revision ten times per interval (the period, at most an
/// hour), and after each interval compacts to the sample that is one period old.
async fn periodic(member: &ServerContext, handle: &Handle, period: Duration) {
    let interval = period.min(Duration::from_secs(3600));
    let sample = (interval / 10).max(Duration::from_secs(1));
    let samples_kept = samples_that_cover(period, sample);
    let per_interval = usize::try_from(interval.as_millis() / sample.as_millis()).unwrap_or(10);
    let mut samples = VecDeque::new();
    let mut since = 0;
    loop {
        samples.push_back(member.state.read().kv.revision());
        tokio::time::sleep(sample).await;
        since += 1;
        while samples.len() > samples_kept.max(1) {
            samples.pop_front();
        }
        if since >= per_interval
            && samples.len() >= samples_kept
            && let Some(revision) = samples.front().copied()
        {
            since = 0;
            compact(member, handle, revision).await;
        }
    }
}

/// Rounds up, so that a compaction never takes history that is younger than `period`.
fn samples_that_cover(period: Duration, sample: Duration) -> usize {
    usize::try_from(period.as_nanos().div_ceil(sample.as_nanos())).unwrap_or(usize::MAX)
}

async fn compact(member: &ServerContext, handle: &Handle, revision: i64) {
    let compacted = member.state.read().kv.compacted();
    if revision <= compacted || revision < 1 || !handle.leadership().is_leader {
        return;
    }
    let request = CompactionRequest { revision, physical: false };
    match handle.propose(permissions::encode_by_member(Kind::Compaction(request))).await {
        Ok(_) => tracing::info!(revision, "completed auto compaction"),
        Err(error) => {
            Metrics::count(&member.metrics.proposals_failed);
            tracing::warn!(%error, revision, "auto compaction failed; it will be retried");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_periodic_compaction_keeps_the_whole_retention() {
        let samples =
            |minutes| samples_that_cover(Duration::from_mins(minutes), Duration::from_mins(6));
        assert_eq!([60, 65, 66].map(samples), [10, 11, 11]);
    }
}
