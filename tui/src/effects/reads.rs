//! Reads for the screen Keys: listings, values, counts, leases and searches.

use crate::effects::key_listing::KeyListing;
use crate::messages::effect::ListQuery;
use crate::messages::key_search::KeySearch;
use crate::messages::msg::{Msg, Reply, ScanProgress};
use client::key_range::{KeyRange, prefix_end, range_start};
use client::key_walk::{KeyWalk, PAGE};
use client::keys::{ANSWER_WITHIN, LIST_FOR, LONG_ANSWER_WITHIN, kv, meta, range, revision};
use client::{Failure, FailureKind, Pool};
use proto::etcdserverpb::{RangeRequest, RangeResponse, ResponseHeader};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::time::Instant;

/// A search stops after this many matches.
pub const MATCHES_MOST: usize = 10_000;

/// The first keys of a range that may be large. etcd 3.7 streams them at once, and the count is
/// `i64::MAX` if it would stream others. Older members count all keys before they answer.
async fn beginning(pool: &Pool, mut request: RangeRequest) -> Result<RangeResponse, Failure> {
    let channel = pool.any()?;
    if request.revision == 0 {
        // Only the end of a stream has the revision.
        let one = RangeRequest { range_end: Default::default(), ..request.clone() };
        request.revision = revision(&range(pool, one, ANSWER_WITHIN).await?);
    }
    // With a limit, the member counts after that many keys.
    let unlimited = RangeRequest { limit: 0, ..request.clone() };
    let first = async {
        let mut stream = kv(channel).range_stream(unlimited).await?.into_inner();
        stream.message().await.map(tonic::Response::new)
    };
    let chunk = match pool.within(ANSWER_WITHIN, first).await {
        Ok(Some(chunk)) => chunk.range_response.unwrap_or_default(),
        _ => return range(pool, request, ANSWER_WITHIN).await,
    };
    let count = if chunk.header.is_none() { i64::MAX } else { chunk.count };
    let header = ResponseHeader { revision: request.revision, ..Default::default() };
    Ok(RangeResponse { header: Some(header), count, ..chunk })
}

/// The children of a prefix: as many as wanted, or as many as arrive in time.
pub async fn list(pool: &Pool, query: &ListQuery) -> Result<Reply, Failure> {
    let started = Instant::now();
    let mut at = query.revision;
    let mut listing = KeyListing::new(query.prefix.clone(), query.from.clone(), query.flat);
    while let Some(next) = listing.next.clone() {
        let enough = listing.children.len() >= query.want || started.elapsed() > LIST_FOR;
        if enough && !listing.children.is_empty() {
            break;
        }
        let reach = listing.reach(&next);
        let Some(part) = pool.readable_part(&range_start(&next), &reach) else {
            listing.next = Some(reach).filter(|reach| *reach != listing.end());
            continue;
        };
        let request = RangeRequest {
            key: part.start.into(),
            range_end: part.end.clone().into(),
            limit: listing.limit,
            revision: at,
            serializable: query.serializable,
            keys_only: true,
            ..RangeRequest::default()
        };
        let answer = match part.end == listing.end() {
            true => beginning(pool, request).await?,
            false => range(pool, request, ANSWER_WITHIN).await?,
        };
        if at == 0 {
            at = revision(&answer);
        }
        let keys = answer.kvs.iter().map(meta).collect();
        listing.absorb(keys, answer.count, &part.end);
    }
    if at == 0 {
        let text = "your roles do not permit reading these keys; screen 5 shows what they permit";
        return Err(Failure::new(FailureKind::Denied, text));
    }
    Ok(Reply::Listing { children: listing.children, next: listing.next, revision: at })
}

/// The value of a key at a revision, or the present one if that is 0.
pub async fn get(
    pool: &Pool,
    key: Vec<u8>,
    revision: i64,
    serializable: bool,
) -> Result<Reply, Failure> {
    let key = key.into();
    let request = RangeRequest { key, revision, serializable, ..RangeRequest::default() };
    let answer = range(pool, request, ANSWER_WITHIN).await?;
    let now = self::revision(&answer);
    let found = answer.kvs.into_iter().next().map(|kv| (meta(&kv), kv.value.to_vec()));
    Ok(Reply::Value { revision: now, found })
}

pub async fn count(
    pool: &Pool,
    prefix: &[u8],
    revision: i64,
    serializable: bool,
) -> Result<Reply, Failure> {
    let (mut from, end) = (range_start(prefix), prefix_end(prefix));
    let mut total = 0;
    while let Some(part) = pool.readable_part(&from, &end) {
        let request = RangeRequest {
            key: part.start.into(),
            range_end: part.end.clone().into(),
            count_only: true,
            revision,
            serializable,
            ..RangeRequest::default()
        };
        total += range(pool, request, LONG_ANSWER_WITHIN).await?.count;
        if part.end == end {
            break;
        }
        from = part.end;
    }
    Ok(Reply::Count { count: total })
}

/// The parameters of a search.
pub struct Scan {
    pub generation: u64,
    pub prefix: Vec<u8>,
    pub search: KeySearch,
    pub revision: i64,
    pub serializable: bool,
}

/// Reads every key under the prefix at one revision and reports those that match.
pub async fn scan(pool: Arc<Pool>, messages: mpsc::Sender<Msg>, scan: Scan) {
    let end = prefix_end(&scan.prefix);
    let mut from = range_start(&scan.prefix);
    let (mut at, mut found, mut known) = (scan.revision, 0, ScanProgress::default());
    let mut walk = KeyWalk::new(PAGE);
    loop {
        let part = pool.readable_part(&from, &end).map(|readable| walk.page(&readable));
        let mut progress = ScanProgress { matches: Vec::new(), done: true, ..known.clone() };
        let answer = match &part {
            Some(part) => range(&pool, page(&scan, part, at), LONG_ANSWER_WITHIN).await.map(Some),
            None => Ok(None),
        };
        match (answer, part) {
            (Err(failure), _) => progress.stopped = Some(failure.text),
            (Ok(Some(answer)), Some(part)) => {
                if at == 0 {
                    at = revision(&answer);
                }
                let matching = answer.kvs.iter().map(meta).filter(|it| scan.search.finds(it, &[]));
                progress.matches = matching.take(MATCHES_MOST - found).collect();
                found += progress.matches.len();
                progress.total = progress.total.max(progress.scanned + answer.count.max(0) as u64);
                progress.scanned += answer.kvs.len() as u64;
                let ends = answer.kvs.first().zip(answer.kvs.last());
                walk.learn(ends.map(|(a, b)| (&a.key[..], &b.key[..])), answer.count);
                progress.done = !answer.more && part.end == end;
                if found >= MATCHES_MOST && !progress.done {
                    progress.done = true;
                    progress.stopped = Some("too many matches, narrow it down".to_owned());
                }
                match answer.kvs.last().filter(|_| answer.more) {
                    Some(last) => from = [&last.key[..], &[0]].concat(),
                    None => from = part.end,
                }
            }
            (Ok(_), _) => {}
        }
        known = ScanProgress { matches: Vec::new(), ..progress.clone() };
        let done = progress.done;
        let generation = scan.generation;
        let sent = messages.send(Msg::ScanProgress { generation, progress }).await;
        if done || sent.is_err() {
            return;
        }
    }
}

pub fn page(scan: &Scan, part: &KeyRange, revision: i64) -> RangeRequest {
    RangeRequest {
        key: part.start.clone().into(),
        range_end: part.end.clone().into(),
        limit: PAGE,
        revision,
        serializable: scan.serializable,
        keys_only: true,
        ..RangeRequest::default()
    }
}

/// Runs a read. If it is denied, requests the permitted ranges and runs it again.
pub async fn with_rights<T, F: Future<Output = Result<T, Failure>>>(
    pool: &Pool,
    messages: &mpsc::Sender<Msg>,
    read: impl Fn() -> F,
) -> Result<T, Failure> {
    let failure = match read().await {
        Err(failure) if failure.kind == FailureKind::Denied => failure,
        outcome => return outcome,
    };
    let Some(ranges) = client::rights::readable(pool).await else { return Err(failure) };
    if pool.readable().as_ref() == Some(&ranges) {
        return Err(failure);
    }
    pool.set_readable(Some(ranges.clone()));
    // Fails only when the session has ended.
    let _ = messages.send(Msg::Readable(ranges)).await;
    read().await
}
