//! Calls about keys: ranges, transactions, and the leases of keys.

use crate::pool::{MESSAGE_BYTES_MOST, no_endpoint};
use crate::{Failure, FailureKind, Pool, Wire};
use futures::StreamExt as _;
use futures::stream::FuturesOrdered;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::response_op::Response;
use proto::etcdserverpb::{
    LeaseTimeToLiveRequest, RangeRequest, RangeResponse, RequestOp, TxnRequest, TxnResponse,
};
use proto::mvccpb::KeyValue;
use std::time::Duration;

pub const ANSWER_WITHIN: Duration = Duration::from_secs(4);

/// A listing returns what it has after this time, so that the first rows appear soon.
pub const LIST_FOR: Duration = Duration::from_millis(120);

/// For counting and searching a large store.
pub const LONG_ANSWER_WITHIN: Duration = Duration::from_secs(20);

/// How many endpoints a read tries.
const TRIES: usize = 2;

/// A key that is read but never written.
pub const PROBE_KEY: &[u8] = b"/etcd-tui/probe";

/// A key without its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyMeta {
    pub key: Vec<u8>,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub lease: i64,
}

pub fn kv(channel: Wire) -> KvClient<Wire> {
    KvClient::new(channel).max_decoding_message_size(MESSAGE_BYTES_MOST)
}

pub fn meta(kv: &KeyValue) -> KeyMeta {
    KeyMeta {
        key: kv.key.to_vec(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

/// Reads from the best endpoint, or from the next one if the connection is refused.
pub async fn range(
    pool: &Pool,
    request: RangeRequest,
    limit: Duration,
) -> Result<RangeResponse, Failure> {
    let mut last = no_endpoint();
    for (_, channel) in pool.best().into_iter().take(TRIES) {
        match pool.within(limit, kv(channel).range(request.clone())).await {
            Err(failure) if failure.kind.is_about_connection() => last = failure,
            outcome => return outcome,
        }
    }
    Err(last)
}

pub fn revision(answer: &RangeResponse) -> i64 {
    answer.header.as_ref().map_or(0, |header| header.revision)
}

/// The seconds that a lease has left, and those that it was granted. It has none left if it has ended.
pub async fn lease(pool: &Pool, lease: i64) -> Result<(i64, i64), Failure> {
    let request = LeaseTimeToLiveRequest { id: lease, keys: false };
    let mut client = LeaseClient::new(pool.any()?);
    let answer = pool.within(ANSWER_WITHIN, client.lease_time_to_live(request)).await?;
    Ok((answer.ttl, answer.granted_ttl))
}

/// Sends reads in as few transactions as the member accepts, and repeats those that fail for a passing
/// reason.
pub async fn read_all(pool: &Pool, reads: &[RangeRequest]) -> Result<Vec<RangeResponse>, Failure> {
    let mut answers = Vec::with_capacity(reads.len());
    let mut most = pool.operations_most();
    while answers.len() < reads.len() {
        let part = &reads[answers.len()..reads.len().min(answers.len() + most)];
        let operation =
            |read: &RangeRequest| RequestOp { request: Some(Request::RequestRange(read.clone())) };
        let send = |wire| async move {
            let success = part.iter().map(operation).collect();
            kv(wire).txn(TxnRequest { success, ..TxnRequest::default() }).await
        };
        match pool.patiently(LONG_ANSWER_WITHIN, send).await {
            Ok(answer) if answer.responses.len() == part.len() => answers.extend(ranges(answer)),
            Ok(_) => {
                return Err(Failure::new(
                    FailureKind::NotEtcd,
                    "the response to a transaction is incomplete",
                ));
            }
            Err(failure) if pool.wants_fewer(&failure, part.len()) => most = part.len() / 2,
            Err(failure) => return Err(failure),
        }
    }
    Ok(answers)
}

/// The present versions of some keys, in their order.
pub async fn versions(pool: &Pool, keys: Vec<&[u8]>) -> Result<Vec<Option<KeyValue>>, Failure> {
    let read = |key: &[u8]| RangeRequest { key: key.to_vec().into(), ..RangeRequest::default() };
    let reads: Vec<RangeRequest> = keys.iter().copied().map(read).collect();
    let answers = read_all(pool, &reads).await.map_err(|mut failure| {
        let hidden = keys.iter().find(|key| !pool.may_read(key));
        if let (FailureKind::Denied, Some(key)) = (failure.kind, hidden) {
            failure.text = format!("this user may not read {}", text::escape(key));
        }
        failure
    })?;
    Ok(answers.into_iter().map(|answer| answer.kvs.into_iter().next()).collect())
}

/// The position of the first member that answers a linearizable read, and so has all acknowledged
/// writes. All are asked at once.
pub async fn first_current(members: Vec<Wire>) -> Option<usize> {
    let ask = |(at, wire): (usize, Wire)| async move {
        let read = RangeRequest { key: PROBE_KEY.into(), count_only: true, ..Default::default() };
        crate::within(ANSWER_WITHIN, kv(wire).range(read)).await.ok().map(|_| at)
    };
    let answers: FuturesOrdered<_> = members.into_iter().enumerate().map(ask).collect();
    answers.filter_map(std::future::ready).next().await
}

/// The warning about a snapshot of a member that is not current.
pub fn old_snapshot_warning(member: &str) -> String {
    format!(
        "warning: the snapshot may lack recent writes, because {member} serves no linearizable \
         read; save another from a voter that has a leader"
    )
}

/// What the reads of a transaction have found.
pub fn ranges(answer: TxnResponse) -> impl Iterator<Item = RangeResponse> {
    answer.responses.into_iter().map(|operation| match operation.response {
        Some(Response::ResponseRange(range)) => range,
        _ => RangeResponse::default(),
    })
}
