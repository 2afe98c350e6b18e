//! The writes that a request asks for, and when each takes effect. Pure.
//!
//! Invariant: a write whose fate depends on more than its own key has the condition `Unknown`.

use proto::command::command::Kind;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, TxnRequest};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Condition {
    Always,
    /// If its key has this mod revision, as in all writes of Kubernetes.
    ModRevision(i64),
    Unknown,
}

pub enum Write {
    Put(PutRequest),
    Delete(DeleteRangeRequest),
}

pub fn of(kind: Kind) -> Vec<(Write, Condition)> {
    let mut writes = Vec::new();
    match kind {
        Kind::Put(put) => add(Request::RequestPut(put), Condition::Always, &mut writes),
        Kind::DeleteRange(range) => {
            add(Request::RequestDeleteRange(range), Condition::Always, &mut writes)
        }
        Kind::Txn(txn) => add(Request::RequestTxn(txn), Condition::Always, &mut writes),
        _ => {}
    }
    writes
}

fn add(request: Request, condition: Condition, writes: &mut Vec<(Write, Condition)>) {
    match request {
        Request::RequestPut(put) if needs_key(&put) => {
            writes.push((Write::Put(put), Condition::Unknown))
        }
        Request::RequestPut(put) => writes.push((Write::Put(put), condition)),
        Request::RequestDeleteRange(range) => writes.push((Write::Delete(range), condition)),
        Request::RequestTxn(txn) => {
            let success =
                if condition == Condition::Always { of_success(&txn) } else { Condition::Unknown };
            for (branch, condition) in [(txn.success, success), (txn.failure, Condition::Unknown)] {
                for request in branch.into_iter().filter_map(|operation| operation.request) {
                    add(request, condition, writes);
                }
            }
        }
        Request::RequestRange(_) => {}
    }
}

fn needs_key(put: &PutRequest) -> bool {
    put.ignore_value || put.ignore_lease
}

fn of_success(txn: &TxnRequest) -> Condition {
    // One operation that fails makes all fail.
    let keys: Option<Vec<_>> = (txn.success.iter())
        .map(|operation| match operation.request.as_ref()? {
            Request::RequestPut(put)
                if txn.success.len() == 1 || put.lease == 0 && !needs_key(put) =>
            {
                Some(&put.key)
            }
            Request::RequestDeleteRange(range) if range.range_end.is_empty() => Some(&range.key),
            _ => None,
        })
        .collect();
    match (&txn.compare[..], keys.as_deref()) {
        ([], Some(_)) => Condition::Always,
        ([compare], Some([key]))
            if compare.key == **key
                && compare.range_end.is_empty()
                && (compare.target(), compare.result())
                    == (CompareTarget::Mod, CompareResult::Equal) =>
        {
            match compare.target_union {
                Some(TargetUnion::ModRevision(revision)) => Condition::ModRevision(revision),
                _ => Condition::Unknown,
            }
        }
        _ => Condition::Unknown,
    }
}
