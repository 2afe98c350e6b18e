//! Leases: which there are, how much time each has left, and what its keys are for.

use crate::effects::reads::with_rights;
use crate::messages::leases::{Claim, LeaseContents, LeaseFacts, LeaseQuery, LeaseRequest, Queue};
use crate::messages::msg::{Msg, Reply};
use client::key_range::{prefix_end, range_start};
use client::keys::{meta, range};
use client::{Failure, FailureKind, Pool};
use futures::StreamExt;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{
    LeaseLeasesRequest, LeaseRevokeRequest, LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
    RangeRequest,
};
use proto::mvccpb::KeyValue;
use std::collections::BTreeSet;
use std::time::Duration;
use text::order::Order as _;
use tokio::sync::mpsc;

const ANSWER_WITHIN: Duration = Duration::from_secs(4);
/// Leases that are asked about at the same time.
const AT_ONCE: usize = 8;
/// Locks of a lease whose queue is read, and claims in a queue.
const QUEUES_MOST: usize = 8;
const CLAIMS_MOST: i64 = 200;
/// To sort keys, a member reads all of them. It is asked to do so for at most this many.
const SORTED_MOST: i64 = 5_000;
const VALUE_BYTES: usize = 1_024;
/// Pages of keys that are searched for leases if the user may not list those.
const PAGES_MOST: usize = 200;
const PAGE: i64 = 200;

fn client(pool: &Pool) -> Result<LeaseClient<client::Wire>, Failure> {
    let none = || Failure::new(FailureKind::Address, "no endpoint is available");
    let (_, channel) = pool.best().into_iter().next().ok_or_else(none)?;
    // The answer has all keys of a lease.
    Ok(LeaseClient::new(channel).max_decoding_message_size(client::pool::MESSAGE_BYTES_MOST))
}

pub async fn execute(
    pool: &Pool,
    messages: &mpsc::Sender<Msg>,
    request: LeaseRequest,
) -> Result<Reply, Failure> {
    match request {
        LeaseRequest::List => leases(pool, messages).await,
        LeaseRequest::Examine(queries) => examine(pool, queries).await,
        LeaseRequest::Revoke(leases) => revoke(pool, leases).await,
    }
}

/// All leases or, if the user may not list them, those of the keys that the user may read.
async fn leases(pool: &Pool, messages: &mpsc::Sender<Msg>) -> Result<Reply, Failure> {
    match pool.within(ANSWER_WITHIN, client(pool)?.lease_leases(LeaseLeasesRequest {})).await {
        Ok(answer) => {
            let leases = answer.leases.into_iter().map(|lease| lease.id).collect();
            Ok(Reply::Leases { leases, of_readable_keys: false })
        }
        Err(failure) if failure.kind == FailureKind::Denied => {
            let leases = leases_of_readable_keys(pool, messages).await?;
            Ok(Reply::Leases { leases, of_readable_keys: true })
        }
        Err(failure) => Err(failure),
    }
}

async fn leases_of_readable_keys(
    pool: &Pool,
    messages: &mpsc::Sender<Msg>,
) -> Result<Vec<i64>, Failure> {
    let mut leases = BTreeSet::new();
    let mut from = range_start(b"");
    for _ in 0..PAGES_MOST {
        let (found, next) = with_rights(pool, messages, || leases_of_page(pool, &from)).await?;
        leases.extend(found);
        let Some(next) = next else { break };
        from = next;
    }
    Ok(leases.into_iter().collect())
}

/// The leases of some keys, and where to continue. etcd 3.7 reports the lease of a key only together
/// with its value.
async fn leases_of_page(pool: &Pool, from: &[u8]) -> Result<(Vec<i64>, Option<Vec<u8>>), Failure> {
    let end = prefix_end(b"");
    let Some(part) = pool.readable_part(from, &end) else {
        return Ok((Vec::new(), None));
    };
    let request = RangeRequest {
        key: part.start.into(),
        range_end: part.end.clone().into(),
        limit: PAGE,
        ..RangeRequest::default()
    };
    let answer = range(pool, request, ANSWER_WITHIN).await?;
    let next = match answer.kvs.last().filter(|_| answer.more) {
        Some(last) => Some([&last.key[..], &[0]].concat()),
        None => (part.end != end).then_some(part.end),
    };
    let leases = answer.kvs.iter().map(|kv| kv.lease).filter(|lease| *lease != 0);
    Ok((leases.collect(), next))
}

/// Asks about several leases. Those without an answer are left out, unless all are.
async fn examine(pool: &Pool, queries: Vec<LeaseQuery>) -> Result<Reply, Failure> {
    let answers = futures::stream::iter(queries).map(|query| examine_one(pool, query));
    let answers: Vec<Result<LeaseFacts, Failure>> =
        answers.buffer_unordered(AT_ONCE).collect().await;
    let (mut facts, mut failed) = (Vec::new(), None);
    for answer in answers {
        match answer {
            Ok(answer) => facts.push(answer),
            Err(failure) => failed = Some(failure),
        }
    }
    match failed {
        Some(failure) if facts.is_empty() => Err(failure),
        _ => Ok(Reply::LeaseFacts(facts)),
    }
}

async fn time_to_live(
    pool: &Pool,
    lease: i64,
    keys: bool,
) -> Result<LeaseTimeToLiveResponse, Failure> {
    let request = LeaseTimeToLiveRequest { id: lease, keys };
    pool.within(ANSWER_WITHIN, client(pool)?.lease_time_to_live(request)).await
}

async fn examine_one(pool: &Pool, query: LeaseQuery) -> Result<LeaseFacts, Failure> {
    let denied = || Some(LeaseContents { is_denied: true, ..LeaseContents::default() });
    let (answer, mut contents) = match time_to_live(pool, query.lease, query.keys > 0).await {
        Err(failure) if failure.kind == FailureKind::Denied && query.keys > 0 => {
            (time_to_live(pool, query.lease, false).await?, denied())
        }
        answer => (answer?, None),
    };
    if query.keys > 0 && answer.ttl >= 0 && contents.is_none() {
        let keys: Vec<Vec<u8>> =
            answer.keys.iter().take(query.keys).map(|it| it.to_vec()).collect();
        contents = match read_contents(pool, query.lease, keys, answer.keys.len()).await {
            // The queue of a lock has keys of others.
            Err(failure) if failure.kind == FailureKind::Denied => denied(),
            contents => Some(contents?),
        };
    }
    let (ttl_s, granted_s) = (answer.ttl, answer.granted_ttl);
    Ok(LeaseFacts { lease: query.lease, ttl_s, granted_s, contents })
}

/// Reads what tells the purpose of the keys: the queues of locks, or the first value.
async fn read_contents(
    pool: &Pool,
    lease: i64,
    keys: Vec<Vec<u8>>,
    key_count: usize,
) -> Result<LeaseContents, Failure> {
    let mut contents = LeaseContents { key_count, ..LeaseContents::default() };
    let names = keys.iter().filter_map(|key| queue_name(key, lease));
    for name in names.take(QUEUES_MOST) {
        contents.queues.push(queue(pool, name).await?);
    }
    if let (true, Some(key)) = (contents.queues.is_empty(), keys.first()) {
        let request = RangeRequest { key: key.clone().into(), ..RangeRequest::default() };
        let answer = range(pool, request, ANSWER_WITHIN).await?;
        contents.value = answer.kvs.first().map(|kv| beginning(&kv.value)).unwrap_or_default();
    }
    contents.keys = keys;
    Ok(contents)
}

/// The name of the lock or election, if this is a key of one: etcd's clients and its Lock service
/// write `name/lease`, with the lease in hexadecimal.
fn queue_name(key: &[u8], lease: i64) -> Option<&[u8]> {
    let name = key.strip_suffix(text::lease_id(lease).as_bytes())?.strip_suffix(b"/")?;
    (!name.is_empty()).then_some(name)
}

async fn queue(pool: &Pool, name: &[u8]) -> Result<Queue, Failure> {
    let prefix = [name, b"/"].concat();
    let mut request = RangeRequest {
        range_end: prefix_end(&prefix).into(),
        key: prefix.into(),
        limit: CLAIMS_MOST,
        ..RangeRequest::default()
    };
    let mut answer = range(pool, request.clone(), ANSWER_WITHIN).await?;
    if answer.more && answer.count <= SORTED_MOST {
        request.sort_order = SortOrder::Ascend.into();
        request.sort_target = SortTarget::Create.into();
        answer = range(pool, request, ANSWER_WITHIN).await?;
    }
    // Other keys may have the same prefix.
    let claims = answer.kvs.iter().filter(|kv| queue_name(&kv.key, kv.lease) == Some(name));
    let claim = |kv: &KeyValue| Claim { meta: meta(kv), value: beginning(&kv.value) };
    let mut claims: Vec<Claim> = claims.map(claim).collect();
    claims.order_by_key(|claim| claim.meta.create_revision);
    Ok(Queue { name: name.to_vec(), claims, more: answer.more })
}

fn beginning(value: &[u8]) -> Vec<u8> {
    value[..value.len().min(VALUE_BYTES)].to_vec()
}

/// Revokes leases. The failure says how many were not revoked.
async fn revoke(pool: &Pool, leases: Vec<i64>) -> Result<Reply, Failure> {
    let all = leases.len();
    let answers = futures::stream::iter(leases).map(|lease| revoke_one(pool, lease));
    let answers: Vec<Result<i64, Failure>> = answers.buffer_unordered(AT_ONCE).collect().await;
    let revision = answers.iter().flatten().copied().max().unwrap_or(0);
    let mut failures: Vec<Failure> = answers.into_iter().filter_map(Result::err).collect();
    let failed = failures.len();
    match failures.pop() {
        None => Ok(Reply::Written { revision }),
        Some(failure) if all == 1 => Err(failure),
        Some(failure) => {
            Err(Failure::new(failure.kind, format!("{failed} of {all} failed: {}", failure.text)))
        }
    }
}

async fn revoke_one(pool: &Pool, lease: i64) -> Result<i64, Failure> {
    let request = LeaseRevokeRequest { id: lease };
    match pool.within(ANSWER_WITHIN, client(pool)?.lease_revoke(request)).await {
        Ok(answer) => Ok(answer.header.map_or(0, |header| header.revision)),
        // It has expired since the leases were listed.
        Err(failure) if failure.kind == FailureKind::NoSuchLease => Ok(0),
        Err(failure) => Err(failure),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_of_locks_end_with_their_lease() {
        for (key, name) in [
            ("deploy/694d8f", Some("deploy")),
            ("/locks/deploy/694d8f", Some("/locks/deploy")),
            ("/694d8f", None),
            ("694d8f", None),
            ("deploy/1694d8f", None),
            ("deploy/694d8f/x", None),
        ] {
            assert_eq!(queue_name(key.as_bytes(), 0x694d8f), name.map(str::as_bytes), "{key}");
        }
    }
}
