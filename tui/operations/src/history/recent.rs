//! The latest changes of a key range, by a watch that starts in the past.
//!
//! To serve such a watch, etcd reads all changes since its start, of all keys, and blocks writes until it
//! has: 7 s for a million (etcd 3.7.4). So it starts at most [`REVISIONS`] back, and later if revisions
//! are large: one transaction may have changed a hundred keys.

use crate::history::KeyVersion;
use client::key_range::KeyRange;
use client::keys::{ANSWER_WITHIN, meta};
use client::watch::{self, Watch};
use client::{Failure, FailureKind, Pool};
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::watch_create_request::FilterType;
use proto::etcdserverpb::{StatusRequest, WatchCreateRequest, WatchResponse};
use proto::mvccpb::event::EventType;
use std::time::Duration;
use tokio::time::timeout;

/// How far back. This holds up etcd's writes for less than 0.1 s.
const REVISIONS: i64 = 10_000;
/// What these revisions may have written.
const WRITTEN_MOST: i64 = 8 * 1024 * 1024;
/// How far back if the size of the database is not known.
const REVISIONS_LEAST: i64 = 100;
/// With larger values, the history is read in other ways.
const VALUE_BYTES_MOST: usize = 32 * 1024 * 1024;
/// etcd sends old changes in parts, one each 0.1 s.
const QUIET_FOR: Duration = Duration::from_millis(120);
/// How often the member may be busy with older changes when it is asked.
const ASKED_MOST: usize = 25;

pub struct Recent {
    /// The changes after this revision are known. It can be read itself.
    pub from: i64,
    /// Whether earlier revisions are compacted.
    pub is_first: bool,
    /// Oldest first.
    pub changes: Vec<KeyVersion>,
}

/// How many revisions have written [`WRITTEN_MOST`], if all are as large as the average.
fn revisions(in_use: i64, revision: i64) -> i64 {
    let average = in_use / revision.max(1);
    (WRITTEN_MOST / average.max(1)).clamp(REVISIONS_LEAST, REVISIONS)
}

/// Reads the changes up to `revision`, which is the present one.
pub async fn recent(
    pool: &Pool,
    range: &KeyRange,
    revision: i64,
    deletions_only: bool,
) -> Result<Recent, Failure> {
    let channel = pool.any()?;
    let mut member = MaintenanceClient::new(channel.clone());
    let back = match pool.within(ANSWER_WITHIN, member.status(StatusRequest::default())).await {
        Ok(status) => revisions(status.db_size_in_use, revision),
        Err(_) => REVISIONS_LEAST,
    };
    let mut from = (revision - back).max(1);
    let mut is_first = from == 1;
    let open = |from: i64| {
        let filters = if deletions_only { vec![FilterType::Noput.into()] } else { Vec::new() };
        let create = WatchCreateRequest { filters, fragment: true, ..watch::create(range, from) };
        Watch::open(channel.clone(), vec![create], ANSWER_WITHIN)
    };
    let mut watch = open(from).await?;
    let mut changes = Vec::new();
    let (mut bytes, mut asked, mut is_created) = (0, 0, false);
    loop {
        let answer = next(&mut watch, &mut asked).await?;
        if answer.canceled && answer.compact_revision > from {
            (from, is_first) = (answer.compact_revision, true);
            // On a new stream: etcd answers no progress request beside a compacted watcher.
            watch = open(from).await?;
            is_created = false;
        } else if let Some(failure) = watch::cancelled(&answer) {
            return Err(failure);
        } else if answer.created {
            is_created = true;
        } else if is_created && answer.events.is_empty() {
            break;
        }
        for event in answer.events {
            let deleted = event.r#type() == EventType::Delete;
            let Some(kv) = event.kv else { continue };
            bytes += kv.value.len();
            changes.push(KeyVersion { meta: meta(&kv), deleted, size: kv.value.len() });
        }
        if bytes > VALUE_BYTES_MOST {
            return Err(Failure::new(FailureKind::Server, "the values are too large"));
        }
    }
    let known = from + 1..=revision;
    changes.retain(|change| known.contains(&change.meta.mod_revision));
    Ok(Recent { from, is_first, changes })
}

/// The next answer. When there is none for a while, the member is asked whether it has sent
/// everything; it answers when it has.
async fn next(watch: &mut Watch, asked: &mut usize) -> Result<WatchResponse, Failure> {
    loop {
        match timeout(QUIET_FOR, watch.next()).await {
            Ok(answer) => return answer,
            Err(_) if *asked == ASKED_MOST => {
                return Err(Failure::new(FailureKind::Timeout, "the watch did not catch up"));
            }
            Err(_) => {
                *asked += 1;
                watch.ask_progress();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_watch_starts_later_when_revisions_are_large() {
        assert_eq!(revisions(3 * 1024 * 1024, 10_000), REVISIONS);
        // A million keys of 300 bytes, written in transactions of a hundred.
        assert!(revisions(300_000_000, 10_000) < 300);
        assert_eq!(revisions(i64::MAX, 1), REVISIONS_LEAST);
        assert_eq!(revisions(0, 0), REVISIONS);
    }
}
