//! The transactions of an edit.

use super::key_change::KeyChange;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, TxnResponse,
};
use proto::mvccpb::KeyValue;

/// Below etcd's limit for a request, 1.5 MiB unless `--max-request-bytes` says otherwise.
pub const BYTES_MOST: usize = 1024 * 1024;

/// Makes all changes if none of the keys was written since, and reads the keys otherwise.
pub fn write(changes: &[KeyChange]) -> TxnRequest {
    TxnRequest {
        compare: changes.iter().map(is_unchanged).collect(),
        success: changes.iter().map(operation).collect(),
        failure: reads(changes.iter().map(|change| &change.before.key[..])),
    }
}

/// The request that gives a key its new value; `None` for a deletion.
pub fn put(change: &KeyChange) -> Option<PutRequest> {
    let after = change.after.as_ref()?;
    // An unchanged lease is not named: that needs a permission for all keys of the lease.
    let keeps = change.existed() && after.lease == change.before.lease;
    Some(PutRequest {
        key: change.before.key.clone(),
        value: after.value.clone(),
        lease: if keeps { 0 } else { after.lease },
        ignore_lease: keeps,
        ..PutRequest::default()
    })
}

fn operation(change: &KeyChange) -> RequestOp {
    let key = change.before.key.clone();
    let delete = || Request::RequestDeleteRange(DeleteRangeRequest { key, ..Default::default() });
    RequestOp { request: Some(put(change).map_or_else(delete, Request::RequestPut)) }
}

fn is_unchanged(change: &KeyChange) -> Compare {
    Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Mod.into(),
        key: change.before.key.clone(),
        target_union: Some(TargetUnion::ModRevision(change.before.mod_revision)),
        ..Compare::default()
    }
}

fn reads<'a>(keys: impl Iterator<Item = &'a [u8]>) -> Vec<RequestOp> {
    let read = |key: &[u8]| RequestOp {
        request: Some(Request::RequestRange(RangeRequest {
            key: key.to_vec().into(),
            ..RangeRequest::default()
        })),
    };
    keys.map(read).collect()
}

/// What a transaction has read, in the order of the keys.
pub fn found(answer: TxnResponse) -> Vec<Option<KeyValue>> {
    client::keys::ranges(answer).map(|range| range.kvs.into_iter().next()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edits::Content;

    #[test]
    fn every_change_is_conditional_and_only_a_new_lease_is_named() {
        let kv = |revision| KeyValue { mod_revision: revision, lease: 5, ..KeyValue::default() };
        let put = |before, lease| {
            KeyChange::new(b"k", before, Some(Content { value: b"v".to_vec(), lease }))
        };
        let changes = [
            put(None, 0),
            put(Some(kv(7)), 5),
            put(Some(kv(7)), 6),
            put(Some(kv(7)), 0),
            KeyChange::new(b"k", Some(kv(9)), None),
        ];
        let transaction = write(&changes);
        let expected = transaction.compare.iter().map(|it| it.target_union.clone());
        let revisions = [0, 7, 7, 7, 9].map(|it| Some(TargetUnion::ModRevision(it)));
        assert_eq!(expected.collect::<Vec<_>>(), revisions);
        let leases = transaction.success.iter().map_while(|op| match &op.request {
            Some(Request::RequestPut(put)) => Some((put.ignore_lease, put.lease)),
            _ => None,
        });
        assert_eq!(leases.collect::<Vec<_>>(), [(false, 0), (true, 0), (false, 6), (false, 0)]);
    }
}
