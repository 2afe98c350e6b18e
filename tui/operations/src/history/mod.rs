//! Earlier revisions: the history of a key, the deleted keys of a prefix, and when it has changed.
//!
//! etcd has no requests for these. A watch can start in the past, but then the member reads all
//! revisions since then, of all keys, and blocks writes until it has. So only the latest changes
//! are read with a watch ([`recent`]), and older ones by reading keys at earlier revisions ([`walk`],
//! [`deletions`]), which costs the member no more than other reads.

mod deletions;
mod found;
mod recent;
mod walk;

use client::key_range::{KeyRange, prefix_end, range_start};
use client::keys::{ANSWER_WITHIN, LIST_FOR, LONG_ANSWER_WITHIN, meta, range, read_all, revision};
use client::{Failure, FailureKind, Pool};
use deletions::{DeletionSearch, missing};
use proto::etcdserverpb::RangeRequest;
use recent::recent;
use std::collections::BTreeMap;
use tokio::time::Instant;
use walk::{Compacted, Walk};

pub use found::*;

/// Versions in one answer.
const VERSIONS_WANTED: usize = 50;
/// Keys that are compared in one answer. etcd counts the whole rest each time.
const KEYS_COMPARED: i64 = 50_000;
/// Deleted keys in one answer.
const DELETIONS_MOST: usize = 50_000;
/// Each comparison goes back this many times as far as the one before.
const FARTHER: i64 = 8;

/// The versions of a key, from the present or from `from` on: as many as arrive in time.
pub async fn key_history(
    pool: &Pool,
    key: &[u8],
    from: Option<Position>,
    serializable: bool,
) -> Result<KeyHistory, Failure> {
    let started = Instant::now();
    let (mut versions, from) = match from {
        Some(from) => (Vec::new(), from),
        None => latest_versions(pool, key, serializable).await?,
    };
    let mut walk = Walk::new(from);
    let older = loop {
        let found = versions.len() + walk.versions.len();
        let enough = found >= VERSIONS_WANTED || (found > 0 && started.elapsed() > LIST_FOR);
        match walk.older() {
            Some(Older::Unread(_)) if !enough => {}
            Some(older) => break older,
            None => {}
        }
        let Some(at) = walk.next() else { break Older::Nothing { first: from.readable } };
        walk.absorb(match version_at(pool, key, at, serializable).await {
            Ok(found) => Ok(found),
            Err(failure) if failure.kind == FailureKind::Compacted => Err(Compacted),
            Err(failure) => return Err(failure),
        });
    };
    versions.append(&mut walk.versions);
    Ok(KeyHistory { versions, older })
}

/// The latest versions, newest first, and where the older ones begin.
async fn latest_versions(
    pool: &Pool,
    key: &[u8],
    serializable: bool,
) -> Result<(Vec<KeyVersion>, Position), Failure> {
    let now = present_revision(pool, key, serializable).await?;
    let only_key = KeyRange::of_permission(key, &[]);
    Ok(match recent(pool, &only_key, now, false).await {
        Ok(latest) => {
            let versions = latest.changes.into_iter().rev().collect();
            let compacted = if latest.is_first { latest.from - 1 } else { 0 };
            let from = latest.from;
            (versions, Position { at: from, readable: from, compacted })
        }
        // The versions can be read without a watch. Only short-lived ones are missed.
        Err(_) => (Vec::new(), Position { at: now, readable: now, compacted: 0 }),
    })
}

pub(crate) async fn present_revision(
    pool: &Pool,
    key: &[u8],
    serializable: bool,
) -> Result<i64, Failure> {
    let request = RangeRequest {
        key: range_start(key).into(),
        count_only: true,
        serializable,
        ..RangeRequest::default()
    };
    Ok(revision(&range(pool, request, ANSWER_WITHIN).await?))
}

async fn version_at(
    pool: &Pool,
    key: &[u8],
    revision: i64,
    serializable: bool,
) -> Result<Option<KeyVersion>, Failure> {
    let key = key.to_vec().into();
    let request = RangeRequest { key, revision, serializable, ..RangeRequest::default() };
    let found = range(pool, request, ANSWER_WITHIN).await?.kvs.into_iter().next();
    Ok(found.map(|kv| KeyVersion { meta: meta(&kv), deleted: false, size: kv.value.len() }))
}

/// When keys under a prefix were changed last.
pub async fn recent_changes(
    pool: &Pool,
    prefix: &[u8],
    serializable: bool,
) -> Result<RecentChanges, Failure> {
    let now = present_revision(pool, prefix, serializable).await?;
    let (mut key, end) = (range_start(prefix), prefix_end(prefix));
    let (mut from, mut changes) = (1, BTreeMap::new());
    while let Some(part) = pool.readable_part(&key, &end) {
        let latest = recent(pool, &part, now, false).await?;
        from = from.max(latest.from);
        for KeyVersion { meta, deleted, .. } in latest.changes {
            let change = changes.entry(meta.mod_revision).or_insert(RevisionChange {
                revision: meta.mod_revision,
                key: meta.key,
                deleted,
                keys: 0,
            });
            change.keys += 1;
        }
        if part.end == end {
            break;
        }
        key = part.end;
    }
    let changes = changes.into_values().filter(|change| change.revision > from).collect();
    Ok(RecentChanges { from, changes })
}

/// Keys under a prefix that were deleted: first those of the latest revisions, then older ones.
pub async fn deletions(
    pool: &Pool,
    prefix: &[u8],
    from: Option<OlderDeletions>,
    serializable: bool,
) -> Result<Deletions, Failure> {
    let (now, mut answer) = match from {
        Some(from) => (from.now, compare(pool, prefix, from, serializable).await?),
        None => {
            let now = present_revision(pool, prefix, serializable).await?;
            (now, latest_deletions(pool, prefix, now, serializable).await?)
        }
    };
    answer.is_cut = answer.found.len() > DELETIONS_MOST;
    answer.found.truncate(DELETIONS_MOST);
    let keys: Vec<(Vec<u8>, i64)> = answer.found.iter().map(|it| (it.key.clone(), now)).collect();
    let mut exist = existed(pool, &keys, serializable).await?.into_iter();
    answer.found.retain(|_| !exist.next().unwrap_or_default());
    Ok(answer)
}

async fn latest_deletions(
    pool: &Pool,
    prefix: &[u8],
    now: i64,
    serializable: bool,
) -> Result<Deletions, Failure> {
    let (mut key, end) = (range_start(prefix), prefix_end(prefix));
    let (mut found, mut from, mut is_first) = (BTreeMap::new(), 1, false);
    while let Some(part) = pool.readable_part(&key, &end) {
        match recent(pool, &part, now, true).await {
            Ok(latest) => {
                let revisions = latest.changes.into_iter();
                found.extend(revisions.map(|it| (it.meta.key, it.meta.mod_revision)));
                (from, is_first) = (from.max(latest.from), is_first || latest.is_first);
            }
            // They are found by comparing.
            Err(_) => from = now,
        }
        if part.end == end {
            break;
        }
        key = part.end;
    }
    let first = match is_first {
        true => from,
        false => first_revision(pool, prefix, now, serializable).await?,
    };
    let next = (first < from).then(|| earlier(prefix, from, now, first));
    let found = found.into_iter().map(|(key, revision)| Deletion { key, revision }).collect();
    Ok(Deletions { found, is_cut: false, next, first })
}

/// The comparison with keys before the revision `later`.
fn earlier(prefix: &[u8], later: i64, now: i64, first: i64) -> OlderDeletions {
    let at = (now - (now - later).max(1) * FARTHER).max(first);
    OlderDeletions { key: prefix.to_vec(), at, later, now, first }
}

/// The first revision that is still stored.
pub(crate) async fn first_revision(
    pool: &Pool,
    key: &[u8],
    now: i64,
    serializable: bool,
) -> Result<i64, Failure> {
    let (mut compacted, mut readable) = (0, now);
    while readable - compacted > 1 {
        let middle = compacted + (readable - compacted) / 2;
        match version_at(pool, &range_start(key), middle, serializable).await {
            Ok(_) => readable = middle,
            Err(failure) if failure.kind == FailureKind::Compacted => compacted = middle,
            Err(failure) => return Err(failure),
        }
    }
    Ok(readable)
}

/// Compares some keys at two revisions.
async fn compare(
    pool: &Pool,
    prefix: &[u8],
    from: OlderDeletions,
    serializable: bool,
) -> Result<Deletions, Failure> {
    let OlderDeletions { key, at, later, now, first } = from;
    let end = prefix_end(prefix);
    let mut found = Vec::new();
    let mut rest = None;
    if let Some(part) = pool.readable_part(&range_start(&key), &end) {
        let (old, next) = keys(pool, &part, at, serializable).await?;
        let compared = KeyRange { start: part.start, end: next.unwrap_or(part.end) };
        let mut new = Vec::new();
        let mut unread = Some(compared.start.clone());
        while let Some(start) = unread.take() {
            let range = KeyRange { start, end: compared.end.clone() };
            let (keys, next) = keys(pool, &range, later, serializable).await?;
            new.extend(keys);
            unread = next;
        }
        found = missing(old, &new);
        rest = Some(compared.end).filter(|next| *next != end);
    }
    let mut search = DeletionSearch::new(found, at, later);
    loop {
        let asked = search.next();
        if asked.is_empty() {
            break;
        }
        search.absorb(&existed(pool, &asked, serializable).await?);
    }
    let next = match rest {
        Some(key) => Some(OlderDeletions { key, at, later, now, first }),
        None => (at > first).then(|| earlier(prefix, at, now, first)),
    };
    Ok(Deletions { found: search.found(), is_cut: false, next, first })
}

/// The first keys of a range at a revision, and where the rest begins.
async fn keys(
    pool: &Pool,
    part: &KeyRange,
    at: i64,
    serializable: bool,
) -> Result<(Vec<Vec<u8>>, Option<Vec<u8>>), Failure> {
    let request = RangeRequest {
        key: part.start.clone().into(),
        range_end: part.end.clone().into(),
        limit: KEYS_COMPARED,
        revision: at,
        keys_only: true,
        serializable,
        ..RangeRequest::default()
    };
    let answer = range(pool, request, LONG_ANSWER_WITHIN).await?;
    let next = answer.kvs.last().filter(|_| answer.more).map(|last| [&last.key[..], &[0]].concat());
    Ok((answer.kvs.into_iter().map(|kv| kv.key.to_vec()).collect(), next))
}

/// Whether keys existed, each at its revision.
async fn existed(
    pool: &Pool,
    asked: &[(Vec<u8>, i64)],
    serializable: bool,
) -> Result<Vec<bool>, Failure> {
    let read = |(key, revision): &(Vec<u8>, i64)| RangeRequest {
        key: key.clone().into(),
        revision: *revision,
        count_only: true,
        serializable,
        ..RangeRequest::default()
    };
    let answers = read_all(pool, &asked.iter().map(read).collect::<Vec<_>>()).await?;
    Ok(answers.into_iter().map(|answer| answer.count > 0).collect())
}
