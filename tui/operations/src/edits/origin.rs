//! Finds the entry to undo among those with this cluster's id, which other clusters may share.
//!
//! The saved file of an entry says what its keys were before and after it. A cluster whose history
//! has that is the one that was changed. This also works for entries of earlier releases.
//!
//! Invariant: an entry of another cluster is never undone, and one that may be is never passed over.

use std::fs::{File, TryLockError};
use std::time::Duration;

use client::{Failure, FailureKind, Pool, members};
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::mvccpb::KeyValue;
use protocol::identity::{self, ClusterIdentity, History, Sameness};
use tokio::time::{Instant, sleep};

use super::key_change::KeyChange;
use super::saved_file::Reader;
use super::{ANSWER_WITHIN, ClusterSession};
use crate::journal::JournalEntry;

/// How many keys of an entry are looked up in the history.
const KEYS_COMPARED: usize = 4;
/// For how many entries a list does so.
const ENTRIES_COMPARED: usize = 20;
const OTHER_UNDO_WITHIN: Duration = Duration::from_secs(30);

/// A key at a past revision.
enum Past {
    Was(Option<KeyValue>),
    /// The cluster has not reached that revision.
    Future,
    Unknown,
}

async fn past(pool: &Pool, key: &[u8], revision: i64) -> Result<Past, Failure> {
    let read = |revision| {
        let request = RangeRequest { key: key.to_vec().into(), revision, ..Default::default() };
        client::keys::range(pool, request, ANSWER_WITHIN)
    };
    let failure = match read(revision).await {
        Ok(mut response) => return Ok(Past::Was(response.kvs.pop())),
        Err(failure) => failure,
    };
    match failure.kind {
        FailureKind::FutureRevision => Ok(Past::Future),
        FailureKind::Denied => Ok(Past::Unknown),
        FailureKind::Compacted => Ok(match read(0).await?.kvs.pop() {
            Some(now) if now.mod_revision <= revision => Past::Was(Some(now)),
            _ => Past::Unknown,
        }),
        _ => Err(failure),
    }
}

async fn history_of_key(
    pool: &Pool,
    entry: &JournalEntry,
    change: &KeyChange,
) -> Result<History, Failure> {
    let before = &change.before;
    // Only of an edit that has changed all its keys is it known when it has changed this one.
    let outcome =
        entry.outcome.as_ref().filter(|outcome| outcome.is_clean() && outcome.revision > 0);
    let mut had_old_version = false;
    if change.existed() {
        let revision = match outcome {
            Some(_) => entry.revision.max(before.mod_revision),
            None => before.mod_revision,
        };
        match past(pool, &before.key, revision).await? {
            Past::Was(found) if found.as_ref() == Some(before) => had_old_version = true,
            Past::Was(_) | Past::Future => return Ok(History::Differs),
            Past::Unknown => {}
        }
    }
    let Some(outcome) = outcome else { return Ok(History::Unknown) };
    let after = match past(pool, &before.key, outcome.revision).await? {
        Past::Was(after) => after,
        Past::Future => return Ok(History::Differs),
        Past::Unknown => return Ok(History::Unknown),
    };
    let is_made = change.is_made(after.as_ref());
    Ok(match after {
        Some(found) if found.mod_revision <= entry.revision => History::Differs,
        Some(_) if is_made => History::Agrees,
        None if is_made && had_old_version => History::Agrees,
        // A key that this cluster never had is missing, too.
        None if is_made => History::Unknown,
        // Another client may have written it while the later keys were changed.
        Some(_) if entry.keys > 1 => History::Unknown,
        Some(_) | None => History::Differs,
    })
}

impl ClusterSession {
    async fn present_identity(&self, header: &ResponseHeader) -> ClusterIdentity {
        let mut present =
            ClusterIdentity { id: Some(header.cluster_id), ..self.means.known_as.identity.clone() };
        // Without the list, an entry that was made through another member may need a confirmation.
        if let Some((url, _)) = self.pool.best().first()
            && let Ok(members) = members::member_list(&self.pool, url).await
        {
            members.iter().for_each(|member| present.add_advertised(&member.client_urls));
        }
        present
    }

    async fn history_of(&self, entry: &JournalEntry) -> Result<History, Failure> {
        // The undo itself reports a file that cannot be read.
        let file =
            self.journal.as_ref().map(|journal| Reader::open(&journal.saved_file(&entry.id)));
        let Some(Ok(changes)) = file else { return Ok(History::Unknown) };
        let changes: Vec<KeyChange> = changes.take(KEYS_COMPARED).map_while(Result::ok).collect();
        for change in changes.iter().filter(|change| !change.is_empty()) {
            let history = history_of_key(&self.pool, entry, change).await?;
            if history != History::Unknown {
                return Ok(history);
            }
        }
        Ok(History::Unknown)
    }

    /// Says of each entry whether it is of this cluster. It also works without a quorum.
    pub(super) async fn mark_origins(&self, entries: &mut [JournalEntry], header: &ResponseHeader) {
        let present = self.present_identity(header).await;
        let mut comparisons_left = if self.pool.leader_known() { ENTRIES_COMPARED } else { 0 };
        for entry in entries.iter_mut().rev() {
            let mut history = History::Unknown;
            if comparisons_left > 0 && entry.undo_refusal().is_none() {
                comparisons_left -= 1;
                match self.history_of(entry).await {
                    Ok(found) => history = found,
                    Err(_) => comparisons_left = 0,
                }
            }
            entry.sameness = Some(sameness(entry, &present, history));
        }
    }

    /// Returns the lock that one undo of this cluster holds at a time.
    pub(super) async fn wait_for_other_undo(&self) -> Result<File, Failure> {
        let journal = self.journal.as_ref().ok_or_else(super::no_directory)?;
        let failed = |error| super::disk_failure("write", &error);
        let lock =
            journal.undo_lock(super::header(&self.pool).await?.cluster_id).map_err(failed)?;
        let began = Instant::now();
        loop {
            match lock.try_lock() {
                Ok(()) => return Ok(lock),
                Err(TryLockError::Error(error)) => return Err(failed(error)),
                Err(TryLockError::WouldBlock) if began.elapsed() < OTHER_UNDO_WITHIN => {
                    sleep(Duration::from_millis(20)).await
                }
                Err(TryLockError::WouldBlock) => {
                    return Err(Failure::local(
                        "another undo of this cluster is running or waits at its prompt: let it finish first",
                    ));
                }
            }
        }
    }

    /// The entry with this id, or the last one that can be undone and is not of another cluster.
    pub(super) async fn entry_to_undo(
        &self,
        entries: &[JournalEntry],
        header: &ResponseHeader,
        id: Option<&str>,
    ) -> Result<JournalEntry, Failure> {
        let present = self.present_identity(header).await;
        for entry in entries.iter().rev() {
            let is_candidate = match id {
                Some(id) => entry.id == id,
                None => entry.undoes.is_none() && entry.undo_refusal().is_none(),
            };
            if !is_candidate {
                continue;
            }
            if let Some(reason) = entry.undo_refusal() {
                return Err(Failure::local(reason));
            }
            match sameness(entry, &present, self.history_of(entry).await?) {
                Sameness::Other(_) if id.is_none() => {}
                Sameness::Other(reason) => {
                    return Err(Failure::local(format!(
                        "this change was made on {}, which is another cluster because {reason}: undo it there",
                        entry.origin()
                    )));
                }
                _ if entry.revision > header.revision => {
                    return Err(Failure::local(format!(
                        "{} was at revision {}, and the cluster is at {} now: it was restored or recreated",
                        entry.text, entry.revision, header.revision
                    )));
                }
                sameness => return Ok(JournalEntry { sameness: Some(sameness), ..entry.clone() }),
            }
        }
        Err(Failure::local(match id {
            Some(id) => format!("the journal of this cluster has no entry {id}"),
            None => "there is no change to undo".to_owned(),
        }))
    }
}

fn sameness(entry: &JournalEntry, present: &ClusterIdentity, history: History) -> Sameness {
    // The entry is from the file of this id.
    identity::compare(&ClusterIdentity { id: present.id, ..entry.origin() }, present, history)
}
