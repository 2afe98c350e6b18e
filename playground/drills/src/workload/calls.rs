//! Sends the requests of the history to a member, and converts the answers.

use client::watch::Watch;
use client::{Failure, FailureKind};
use std::time::Duration;

use client::Wire;
use history::record::{
    Answer, Compare, KeyRange, Outcome, Pair, Put, Request, Response, Txn, TxnOp,
};
use proto::etcdserverpb as pb;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::lease_client::LeaseClient;
use proto::mvccpb::KeyValue;

/// Sends a request once. The outcome is unknown if there is no answer within `timeout`.
pub async fn call(channel: Wire, request: &Request, timeout: Duration) -> Outcome {
    client::in_time(timeout, ask(channel, request)).await.map_or_else(outcome, Outcome::Ok)
}

/// Whether the request may have taken effect despite this error. Only the kinds that are named here
/// count as refusals, so that a new kind cannot make a correct history look wrong.
fn outcome(failure: Failure) -> Outcome {
    use FailureKind::*;
    match failure.kind {
        // Errors from before the proposal, or of a proposal without effect. `NoSpace` is none: the
        // write that exceeds the quota is applied and still answered with it.
        Server | Compacted | FutureRevision | TooManyOperations | RequestTooLarge | NoSuchLease
        | Login | TokenRefused | Anonymous | Denied => Outcome::Refused(failure.text),
        _ => Outcome::Unknown(failure.text),
    }
}

async fn ask(channel: Wire, request: &Request) -> Result<Response, Failure> {
    let mut kv = KvClient::new(channel.clone());
    let mut lease = LeaseClient::new(channel);
    let (header, answer) = match request {
        Request::Put(one) => (kv.put(put(one)).await?.into_inner().header, Answer::Done),
        Request::Delete { range } => {
            let answer = kv.delete_range(delete(range)).await?.into_inner();
            (answer.header, Answer::Deleted(answer.deleted))
        }
        Request::Get(get) => {
            let mut wire = range(&get.range);
            (wire.serializable, wire.revision) = (get.serializable, get.revision);
            let answer = kv.range(wire).await?.into_inner();
            (answer.header, Answer::Pairs(pairs(answer.kvs)))
        }
        Request::Txn(one) => {
            let answer = kv.txn(txn(one)).await?.into_inner();
            let gets = answer.responses.into_iter().filter_map(found).collect();
            (answer.header, Answer::Txn { succeeded: answer.succeeded, gets })
        }
        Request::Grant { lease: id, ttl_seconds } => {
            let wire = pb::LeaseGrantRequest { ttl: *ttl_seconds, id: *id };
            let answer = lease.lease_grant(wire).await?.into_inner();
            (answer.header, Answer::Ttl(answer.ttl))
        }
        Request::Revoke { lease: id } => {
            let wire = pb::LeaseRevokeRequest { id: *id };
            (lease.lease_revoke(wire).await?.into_inner().header, Answer::Done)
        }
        Request::KeepAlive { lease: id } => {
            let wire = tokio_stream::once(pb::LeaseKeepAliveRequest { id: *id });
            let mut answers = lease.lease_keep_alive(wire).await?.into_inner();
            let answer = answers.message().await?;
            let answer =
                answer.ok_or_else(|| Failure::new(FailureKind::Broken, "the stream closed"))?;
            (answer.header, Answer::Ttl(answer.ttl))
        }
    };
    Ok(Response { revision: header.map_or(0, |header| header.revision), answer })
}

fn end(range: &KeyRange) -> Vec<u8> {
    range.end.clone().unwrap_or_default().into_bytes()
}

fn put(put: &Put) -> pb::PutRequest {
    pb::PutRequest {
        key: put.key.clone().into(),
        value: put.value.clone().into(),
        lease: put.lease,
        ..Default::default()
    }
}

fn delete(range: &KeyRange) -> pb::DeleteRangeRequest {
    pb::DeleteRangeRequest {
        key: range.key.clone().into(),
        range_end: end(range).into(),
        ..Default::default()
    }
}

/// A linearizable read of a range.
pub fn range(range: &KeyRange) -> pb::RangeRequest {
    pb::RangeRequest {
        key: range.key.clone().into(),
        range_end: end(range).into(),
        ..Default::default()
    }
}

fn txn(txn: &Txn) -> pb::TxnRequest {
    pb::TxnRequest {
        compare: txn.compares.iter().map(compare).collect(),
        success: txn.success.iter().map(operation).collect(),
        failure: txn.failure.iter().map(operation).collect(),
    }
}

fn compare(compare: &Compare) -> pb::Compare {
    use pb::compare::{CompareTarget, TargetUnion};
    let (key, target, union) = match compare {
        Compare::ValueIs { key, value } => {
            (key, CompareTarget::Value, TargetUnion::Value(value.clone().into()))
        }
        Compare::ModRevisionIs { key, revision } => {
            (key, CompareTarget::Mod, TargetUnion::ModRevision(*revision))
        }
        Compare::CreateRevisionIs { key, revision } => {
            (key, CompareTarget::Create, TargetUnion::CreateRevision(*revision))
        }
    };
    pb::Compare {
        key: key.clone().into(),
        target: target.into(),
        target_union: Some(union),
        ..Default::default()
    }
}

fn operation(operation: &TxnOp) -> pb::RequestOp {
    use pb::request_op::Request;
    let request = match operation {
        TxnOp::Put(one) => Request::RequestPut(put(one)),
        TxnOp::Delete { range } => Request::RequestDeleteRange(delete(range)),
        TxnOp::Get { range: one } => Request::RequestRange(range(one)),
    };
    pb::RequestOp { request: Some(request) }
}

fn found(response: pb::ResponseOp) -> Option<Vec<Pair>> {
    match response.response? {
        pb::response_op::Response::ResponseRange(answer) => Some(pairs(answer.kvs)),
        _ => None,
    }
}

fn pairs(kvs: Vec<KeyValue>) -> Vec<Pair> {
    kvs.into_iter().map(pair).collect()
}

/// Opens a watch from a revision on, with the previous values if they are wanted.
pub async fn watch(
    channel: Wire,
    range: &KeyRange,
    from: i64,
    previous: bool,
) -> Result<Watch, Failure> {
    let create = pb::WatchCreateRequest {
        key: range.key.clone().into(),
        range_end: end(range).into(),
        start_revision: from,
        prev_kv: previous,
        ..Default::default()
    };
    Watch::open(channel, vec![create], super::collect::TIMEOUT).await
}

/// Converts a key-value pair for the history.
pub fn pair(kv: KeyValue) -> Pair {
    Pair {
        key: String::from_utf8_lossy(&kv.key).into_owned(),
        value: String::from_utf8_lossy(&kv.value).into_owned(),
        create_revision: kv.create_revision,
        mod_revision: kv.mod_revision,
        version: kv.version,
        lease: kv.lease,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_refusal_has_a_known_outcome() {
        use tonic::{Code, Status};
        let is_known =
            |code, text| matches!(outcome(Status::new(code, text).into()), Outcome::Refused(_));
        assert!(is_known(Code::NotFound, "etcdserver: requested lease not found"));
        assert!(is_known(Code::FailedPrecondition, "etcdserver: lease already exists"));
        assert!(!is_known(Code::ResourceExhausted, "etcdserver: mvcc: database space exceeded"));
        assert!(!is_known(Code::Unavailable, "etcdserver: no leader"));
        for code in
            [Code::Unavailable, Code::Unknown, Code::Internal, Code::Cancelled, Code::DataLoss]
        {
            assert!(!is_known(code, "something new"), "{code:?}");
        }
    }
}
