//! Validation of requests that does not depend on the state of the store.
//!
//! Every request is validated here before it is proposed, so that an invalid one costs no consensus
//! round. The checks that apply depends on are repeated there, except the limit on operations
//! (`--max-txn-ops`): it is a setting of one member, and apply may depend only on replicated state.

use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest};

use super::overlap;
use super::range::Query;
use super::{KvError, MAX_TXN_DEPTH};

/// Space that a put uses in addition to its key and value.
const PUT_OVERHEAD: u64 = 256;

/// Validates a range request: it needs a key and a known sort order.
pub fn range(request: &RangeRequest) -> Result<(), KvError> {
    Query::new(request).map(drop)
}

/// Validates a put: it needs a key, and no value or lease that it says to ignore.
pub fn put(request: &PutRequest) -> Result<(), KvError> {
    if request.key.is_empty() {
        Err(KvError::EmptyKey)
    } else if request.ignore_value && !request.value.is_empty() {
        Err(KvError::ValueProvided)
    } else if request.ignore_lease && request.lease != 0 {
        Err(KvError::LeaseProvided)
    } else {
        Ok(())
    }
}

/// Validates a delete: it needs a key.
pub fn delete_range(request: &DeleteRangeRequest) -> Result<(), KvError> {
    if request.key.is_empty() { Err(KvError::EmptyKey) } else { Ok(()) }
}

/// Validates a transaction and its operations.
///
/// Each of its three lists may have at most `max_ops` entries; a nested transaction may use what
/// the longest list of its parent leaves. No key may be written twice on the same path.
pub fn txn(request: &TxnRequest, max_ops: usize) -> Result<(), KvError> {
    txn_form(request, max_ops, 1)?;
    overlap::check(request)
}

fn txn_form(request: &TxnRequest, budget: usize, depth: usize) -> Result<(), KvError> {
    let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
    let left = budget.checked_sub(longest).ok_or(KvError::TooManyOps)?;
    if depth > MAX_TXN_DEPTH {
        return Err(KvError::TooManyOps);
    }
    compare_keys(request)?;
    for op in request.success.iter().chain(&request.failure) {
        match &op.request {
            Some(Request::RequestRange(request)) => range(request)?,
            Some(Request::RequestPut(request)) => put(request)?,
            Some(Request::RequestDeleteRange(request)) => delete_range(request)?,
            Some(Request::RequestTxn(request)) => txn_form(request, left, depth + 1)?,
            None => return Err(KvError::KeyNotFound),
        }
    }
    Ok(())
}

/// Every compare needs a key.
pub(super) fn compare_keys(request: &TxnRequest) -> Result<(), KvError> {
    match request.compare.iter().any(|compare| compare.key.is_empty()) {
        true => Err(KvError::EmptyKey),
        false => Ok(()),
    }
}

/// Whether both branches only read. As in etcd, a transaction with a nested one counts as writing.
pub fn is_read_only(request: &TxnRequest) -> bool {
    ops(request).all(|op| matches!(op.request, Some(Request::RequestRange(_))))
}

/// Whether a transaction may be answered from local, possibly stale state: it contains reads, and
/// all of them are serializable. One that only compares does not say so.
pub fn is_serializable(request: &TxnRequest) -> bool {
    let serializable = |op: &RequestOp| match &op.request {
        Some(Request::RequestRange(request)) => request.serializable,
        _ => false,
    };
    ops(request).next().is_some() && ops(request).all(serializable)
}

/// Whether a put takes little time whatever the store holds. With a lease it may not: the
/// permission is checked for all keys of the lease. And a value that is kept may be large.
pub fn is_short_put(request: &PutRequest) -> bool {
    request.lease == 0 && !request.ignore_value
}

/// Whether the time of a transaction depends only on its size: it uses single keys at the current
/// revision, which are in memory.
pub fn is_short_txn(request: &TxnRequest) -> bool {
    let is_short = |op: &RequestOp| match &op.request {
        Some(Request::RequestRange(range)) => range.range_end.is_empty() && range.revision == 0,
        Some(Request::RequestPut(put)) => is_short_put(put),
        Some(Request::RequestDeleteRange(delete)) => delete.range_end.is_empty(),
        Some(Request::RequestTxn(_)) | None => false,
    };
    request.compare.iter().all(|compare| compare.range_end.is_empty()) && ops(request).all(is_short)
}

fn ops(request: &TxnRequest) -> impl Iterator<Item = &RequestOp> {
    request.success.iter().chain(&request.failure)
}

/// The space that a put may need, for the quota.
pub fn quota_cost_put(request: &PutRequest) -> u64 {
    PUT_OVERHEAD + request.key.len() as u64 + request.value.len() as u64
}

/// The space that a transaction may need, for the quota: that of its more expensive branch, nested
/// puts included. A transaction with cost 0 is allowed even when the quota is exceeded.
pub fn quota_cost_txn(request: &TxnRequest) -> u64 {
    let cost = |ops: &[RequestOp]| -> u64 {
        ops.iter()
            .map(|op| match &op.request {
                Some(Request::RequestPut(request)) => quota_cost_put(request),
                Some(Request::RequestTxn(request)) => quota_cost_txn(request),
                _ => 0,
            })
            .sum()
    };
    cost(&request.success).max(cost(&request.failure))
}
