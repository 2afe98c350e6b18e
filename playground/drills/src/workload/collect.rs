//! Reads the initial state of the cluster, and at the end all events since then.

use client::Failure;
use std::time::Duration;

use history::record::{Event, MemberHash, Pair};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;

use super::generate::Generator;
use super::watcher::watch_event;
use super::{Target, calls};

/// Time limit for a restored cluster to answer.
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The keys of the load at a revision.
pub struct StoreState {
    pub revision: i64,
    pub pairs: Vec<Pair>,
}

/// Sends a request to one member after the other until one answers.
async fn any<T, F: Future<Output = Result<T, Failure>>>(
    targets: &[Target],
    ask: impl Fn(Target) -> F,
) -> Result<T, Failure> {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    let mut turn = 0;
    loop {
        let target = targets.get(turn % targets.len().max(1)).cloned();
        let target = target.ok_or_else(|| Failure::local("there is no member to query"))?;
        match client::in_time(TIMEOUT / 4, ask(target)).await {
            Ok(answer) => return Ok(answer),
            Err(failure) if tokio::time::Instant::now() >= deadline => return Err(failure),
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
        turn += 1;
    }
}

/// Reads the current state with a linearizable read.
///
/// # Errors
/// The last error, if no member answers in time.
pub async fn state(targets: &[Target], prefix: &str) -> Result<StoreState, Failure> {
    let range = calls::range(&Generator::everything(prefix));
    any(targets, |target| {
        let range = range.clone();
        async move {
            let answer = KvClient::new(target.channel).range(range).await?.into_inner();
            let revision = answer.header.map_or(0, |header| header.revision);
            Ok(StoreState { revision, pairs: answer.kvs.into_iter().map(calls::pair).collect() })
        }
    })
    .await
}

/// Reads all events of the load after `from` and up to `to` from one member.
///
/// # Errors
/// The last error, if no member answers in time, or if they were compacted.
pub async fn events(
    targets: &[Target],
    prefix: &str,
    from: i64,
    to: i64,
) -> Result<Vec<Event>, Failure> {
    let range = Generator::everything(prefix);
    let range = &range;
    any(targets, |target| async move {
        let mut watch = calls::watch(target.channel, range, from + 1, false).await?;
        let mut events: Vec<Event> = Vec::new();
        while events.last().is_none_or(|last| last.revision() < to) {
            let response = watch.next().await?;
            if let Some(failure) = client::watch::cancelled(&response) {
                return Err(failure);
            }
            events.extend(response.events.into_iter().filter_map(watch_event).map(|it| it.event));
        }
        Ok(events)
    })
    .await
}

/// The HashKV of every member that answers, at a revision that all have reached.
pub async fn hashes(targets: &[Target], revision: i64) -> Vec<MemberHash> {
    let mut hashes = Vec::new();
    for target in targets {
        let answer = any(std::slice::from_ref(target), |target| async move {
            let request = pb::HashKvRequest { revision };
            Ok(MaintenanceClient::new(target.channel).hash_kv(request).await?.into_inner())
        });
        if let Ok(answer) = answer.await {
            hashes.push(MemberHash {
                member: target.name.clone(),
                revision,
                compact_revision: answer.compact_revision,
                hash: answer.hash,
            });
        }
    }
    hashes
}
