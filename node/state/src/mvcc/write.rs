//! Puts and deletes, alone or within a transaction.
//!
//! A [`Writer`] is a transaction in progress. It cannot fail: everything a request could be refused
//! for is checked before the writer is created, so no request is partially applied.
//!
//! # Invariant
//! The revision advances with the first change of a writer, and all its changes have that main
//! revision, with sub revisions from 0 in order. The lease book always matches the leases of the
//! live keys.

use std::ops::Bound;
use std::sync::Arc;

use proto::etcdserverpb::{
    DeleteRangeRequest, DeleteRangeResponse, PutRequest, PutResponse, ResponseHeader,
};

use super::key_range::KeyRange;
use super::{Change, Fields, KeyValue, Kv, KvError, Record, RecordKind, Revision, check};

/// The key space's interface to the leases.
pub trait LeaseAttachments {
    fn exists(&self, lease: i64) -> bool;
    /// Attaches a key to the lease.
    fn attach(&mut self, lease: i64, key: &Arc<[u8]>);
    /// Detaches a key from the lease. The lease may be one that is being revoked.
    fn detach(&mut self, lease: i64, key: &Arc<[u8]>);
}

/// The result of an applied write request.
#[derive(Clone, Debug, PartialEq)]
pub struct WriteEffect<R> {
    /// The response; the caller adds the header.
    pub response: R,
    /// The changes in revision order. If there are none, the revision did not advance.
    pub changes: Vec<Change>,
}

/// Applies a put.
pub fn put(
    kv: &mut Kv,
    leases: &mut dyn LeaseAttachments,
    request: &PutRequest,
) -> Result<WriteEffect<PutResponse>, KvError> {
    check_put(kv, &|lease| leases.exists(lease), request)?;
    let mut writer = Writer::new(kv, leases);
    let response = writer.put(request);
    Ok(WriteEffect { response, changes: writer.changes })
}

/// Applies a delete. Deleting nothing succeeds and changes nothing.
pub fn delete_range(
    kv: &mut Kv,
    leases: &mut dyn LeaseAttachments,
    request: &DeleteRangeRequest,
) -> Result<WriteEffect<DeleteRangeResponse>, KvError> {
    check::delete_range(request)?;
    let mut writer = Writer::new(kv, leases);
    let response = writer.delete_range(request);
    Ok(WriteEffect { response, changes: writer.changes })
}

/// Deletes the keys of a revoked lease, in key order and at one revision. Missing keys are skipped.
pub fn delete_keys(
    kv: &mut Kv,
    leases: &mut dyn LeaseAttachments,
    mut keys: Vec<Arc<[u8]>>,
) -> Vec<Change> {
    // All members must assign the same sub revisions, in whatever order the keys come.
    keys.sort_unstable();
    let mut writer = Writer::new(kv, leases);
    for key in keys {
        writer.delete((Bound::Included(&key), Bound::Included(&key)));
    }
    writer.changes
}

/// Whether a put can be applied: checks its form, its lease, and the existing key if it keeps that
/// one's value or lease.
pub(super) fn check_put(
    kv: &Kv,
    lease_exists: &dyn Fn(i64) -> bool,
    request: &PutRequest,
) -> Result<(), KvError> {
    check::put(request)?;
    if request.lease != 0 && !lease_exists(request.lease) {
        return Err(KvError::LeaseNotFound);
    }
    match (request.ignore_value || request.ignore_lease) && kv.get(&request.key).is_none() {
        true => Err(KvError::KeyNotFound),
        false => Ok(()),
    }
}

/// The header of a response within a transaction, which contains only the revision.
pub(super) fn revision_header(revision: i64) -> Option<ResponseHeader> {
    Some(ResponseHeader { revision, ..ResponseHeader::default() })
}

/// A transaction in progress.
pub(super) struct Writer<'a> {
    kv: &'a mut Kv,
    leases: &'a mut dyn LeaseAttachments,
    /// Main revision of all changes.
    main: i64,
    pub(super) changes: Vec<Change>,
}

impl<'a> Writer<'a> {
    pub(super) fn new(kv: &'a mut Kv, leases: &'a mut dyn LeaseAttachments) -> Self {
        let main = kv.revision + 1;
        Self { kv, leases, main, changes: Vec::new() }
    }

    /// The store, including the changes so far.
    pub(super) fn kv(&self) -> &Kv {
        self.kv
    }

    /// Puts a key. The request must have passed [`check_put`].
    pub(super) fn put(&mut self, request: &PutRequest) -> PutResponse {
        let at = Revision::new(self.main, self.changes.len() as i64);
        let (version, previous) = self.kv.index.update(&request.key, |key_index| {
            let version = next_version(key_index.current(), at.main, request);
            (version.clone(), key_index.add(at, RecordKind::Put(version)))
        });
        self.kv.live += usize::from(previous.is_none());
        self.kv.revision = self.main;

        let old_lease = previous.as_ref().map_or(0, |previous| previous.fields().lease);
        let lease = version.fields().lease;
        if old_lease != lease {
            let key = Arc::from(version.key());
            if old_lease != 0 {
                self.leases.detach(old_lease, &key);
            }
            if lease != 0 {
                self.leases.attach(lease, &key);
            }
        }
        let prev_kv = previous.as_ref().filter(|_| request.prev_kv).map(|kv| kv.to_proto());
        let record = Record { revision: at, kind: RecordKind::Put(version) };
        self.changes.push(Change { record, previous });
        PutResponse { header: None, prev_kv }
    }

    /// Deletes a range. The request must have passed [`check::delete_range`].
    pub(super) fn delete_range(&mut self, request: &DeleteRangeRequest) -> DeleteRangeResponse {
        let before = self.changes.len();
        self.delete(KeyRange::new(&request.key, &request.range_end).bounds());
        let deleted = &self.changes[before..];
        let prev_kvs = if request.prev_kv {
            deleted.iter().filter_map(|change| Some(change.previous.as_ref()?.to_proto())).collect()
        } else {
            Vec::new()
        };
        DeleteRangeResponse { header: None, deleted: deleted.len() as i64, prev_kvs }
    }

    fn delete(&mut self, keys: (Bound<&[u8]>, Bound<&[u8]>)) {
        for key_index in self.kv.index.range_mut(keys) {
            let Some(current) = key_index.current().map(KeyValue::fields) else { continue };
            let key = Arc::from(current.key);
            if current.lease != 0 {
                self.leases.detach(current.lease, &key);
            }
            let revision = Revision::new(self.main, self.changes.len() as i64);
            let record = Record { revision, kind: RecordKind::Tombstone(key) };
            let previous = key_index.add(revision, record.kind.clone());
            self.changes.push(Change { record, previous });
            self.kv.live -= 1;
            self.kv.revision = self.main;
        }
    }
}

/// The new version of a key that a put creates.
fn next_version(previous: Option<&KeyValue>, main: i64, request: &PutRequest) -> KeyValue {
    let previous = previous.map(KeyValue::fields);
    let value = match previous {
        Some(previous) if request.ignore_value => previous.value,
        _ => &request.value,
    };
    let lease = match previous {
        Some(previous) if request.ignore_lease => previous.lease,
        _ => request.lease,
    };
    Fields {
        key: &request.key,
        value,
        create_revision: previous.map_or(main, |previous| previous.create_revision),
        mod_revision: main,
        version: previous.map_or(1, |previous| previous.version + 1),
        lease,
    }
    .pack()
}
