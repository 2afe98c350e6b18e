//! Reads a range in chunks at one revision, for `KV.RangeStream`.
//!
//! # Invariant
//! The merged chunks equal the answer to a single range request in key order at that revision,
//! whatever is written or compacted in between.
//!
//! # How
//! [`RangeReader::look`] needs the key space and visits a bounded number of keys, so the state is
//! locked only briefly, however large the range is. [`RangeReader::fill`] fetches the values
//! without the lock, from disk if they are old. A [`Pin`] makes compaction keep the revision in the
//! index and on disk ([`Kv::droppable`]).

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use parking_lot::Mutex;
use proto::etcdserverpb::range_request::{SortOrder, SortTarget};
use proto::etcdserverpb::{RangeRequest, RangeResponse};
use proto::mvccpb;

use super::key_range::KeyRange;
use super::range::Order;
use super::{Found, History, KeyValue, Kv, KvError};

/// Maximum number of keys in the first chunk, so that the client gets it quickly.
const FIRST_KEYS: usize = 10;
/// Maximum number of keys that one call of [`RangeReader::look`] visits, including those without a
/// version at its revision.
const LOOK_KEYS: usize = 10_000;

/// Revisions in use by readers, with the number of readers of each.
#[derive(Clone, Debug, Default)]
pub(super) struct Pins(Arc<Mutex<BTreeMap<i64, usize>>>);

/// Protects the index entries of a revision from compaction until it is dropped.
#[derive(Debug)]
pub struct Pin {
    pins: Pins,
    revision: i64,
}

impl Pins {
    pub(super) fn pin(&self, revision: i64) -> Pin {
        *self.0.lock().entry(revision).or_default() += 1;
        Pin { pins: self.clone(), revision }
    }

    /// The oldest revision in use.
    pub(super) fn oldest(&self) -> Option<i64> {
        self.0.lock().keys().next().copied()
    }

    /// Whether the pin belongs to this key space, and not to one that a snapshot replaced.
    fn hold(&self, pin: &Pin) -> bool {
        Arc::ptr_eq(&self.0, &pin.pins.0)
    }
}

impl Drop for Pin {
    fn drop(&mut self) {
        let mut pins = self.pins.0.lock();
        if let Some(readers) = pins.get_mut(&self.revision) {
            *readers -= 1;
            if *readers == 0 {
                pins.remove(&self.revision);
            }
        }
    }
}

/// Whether the request needs a sort order other than by key, which cannot be read in chunks. With a
/// sort target but no order, only each chunk is sorted by itself, as in etcd.
pub fn has_sort_order(request: &RangeRequest) -> bool {
    let by_key = request.sort_target == SortTarget::Key as i32;
    match request.sort_order() {
        SortOrder::None => false,
        SortOrder::Ascend => !by_key,
        SortOrder::Descend => true,
    }
}

/// Whether the request filters by create or mod revision.
pub fn has_revision_filters(request: &RangeRequest) -> bool {
    let RangeRequest {
        min_mod_revision,
        max_mod_revision,
        min_create_revision,
        max_create_revision,
        ..
    } = request;
    [min_mod_revision, max_mod_revision, min_create_revision, max_create_revision]
        .into_iter()
        .any(|revision| *revision != 0)
}

/// One chunk of the response, without its header.
#[derive(Clone, Debug, PartialEq)]
pub struct Chunk {
    pub response: RangeResponse,
    /// This is the last chunk; only it has `count` and `more`.
    pub is_last: bool,
}

/// Reads one range in chunks.
#[derive(Debug)]
pub struct RangeReader {
    /// The rest of the range; `None` after its last key.
    keys: Option<KeyRange>,
    revision: i64,
    pin: Option<Pin>,
    /// Number of versions left under the limit.
    left: usize,
    limited: bool,
    keys_only: bool,
    /// The order within each chunk; `None` is key order.
    order: Option<Order>,
    /// Maximum number of keys to visit at once.
    look_keys: usize,
    /// Size at which a chunk is complete.
    chunk_bytes: usize,
    is_first: bool,
    /// Versions found but not yet in a chunk.
    ahead: VecDeque<Found>,
    kvs: Vec<KeyValue>,
    bytes: usize,
    count: usize,
    answered: usize,
}

impl RangeReader {
    /// Starts at the requested revision, or at the current one.
    pub fn new(kv: &Kv, request: &RangeRequest, chunk_bytes: usize) -> Result<Self, KvError> {
        let revision = if request.revision > 0 { request.revision } else { kv.revision() };
        let limit = usize::try_from(request.limit).ok().filter(|limit| *limit > 0);
        Ok(Self {
            keys: Some(KeyRange::copied(&request.key, &request.range_end)),
            revision,
            pin: Some(kv.pin(revision)?),
            left: if request.count_only { 0 } else { limit.unwrap_or(usize::MAX) },
            limited: limit.is_some() && !request.count_only,
            keys_only: request.keys_only,
            order: Order::implied(request),
            look_keys: LOOK_KEYS,
            chunk_bytes,
            is_first: true,
            ahead: VecDeque::new(),
            kvs: Vec::new(),
            bytes: 0,
            count: 0,
            answered: 0,
        })
    }

    /// Sets the number of keys to visit at once.
    #[cfg(test)]
    pub(super) fn looking_at(self, look_keys: usize) -> Self {
        Self { look_keys, ..self }
    }

    /// Gives up the protection from compaction: if the revision is compacted, reading ends with
    /// [`KvError::Compacted`].
    pub fn unpin(&mut self) {
        self.pin = None;
    }

    /// Whether the revision is protected from compaction.
    pub fn is_pinned(&self) -> bool {
        self.pin.is_some()
    }

    /// Finds the versions of the next keys in the range.
    pub fn look(&mut self, kv: &Kv) -> Result<(), KvError> {
        if !self.pin.as_ref().is_some_and(|pin| kv.pins.hold(pin)) {
            kv.check_readable(self.revision)?;
        }
        let Some(keys) = self.keys.take() else { return Ok(()) };
        let most = if self.is_first { FIRST_KEYS + 1 } else { self.look_keys };
        let (mut bytes, mut found) = (0, 0);
        for (passed, key_index) in kv.index.range(keys.bounds()).enumerate() {
            // Keys beyond the limit are only counted.
            let is_full = self.left > 0 && (found == most || bytes >= self.chunk_bytes);
            if passed == self.look_keys || is_full {
                self.keys = Some(keys.from(key_index.key()));
                break;
            }
            let Some(version) = key_index.at(self.revision).found() else { continue };
            self.count += 1;
            if self.left > 0 {
                self.left -= 1;
                found += 1;
                let derived = self.keys_only.then(|| key_index.old_without_value(self.revision));
                let version = derived.flatten().map_or(version, Found::InMemory);
                if let Found::InMemory(version) = &version {
                    bytes += version.key().len() + version.fields().value.len();
                }
                self.ahead.push_back(version);
            }
        }
        Ok(())
    }

    /// Adds the versions found to the next chunk and returns it once it is complete. `None`: call
    /// [`RangeReader::look`] first.
    pub fn fill(&mut self, history: &dyn History) -> Result<Option<Chunk>, KvError> {
        let most = if self.is_first { FIRST_KEYS } else { usize::MAX };
        let is_full =
            |reader: &Self| reader.kvs.len() >= most || reader.bytes >= reader.chunk_bytes;
        while !is_full(self)
            && let Some(found) = self.ahead.pop_front()
        {
            let version = match found {
                Found::InMemory(version) => version,
                // Compacted without a pin, or gone with the store that a snapshot replaced.
                Found::Stored(at) => history.put_at(at)?.ok_or(KvError::Compacted)?,
            };
            self.bytes += version.key().len();
            self.bytes += if self.keys_only { 0 } else { version.fields().value.len() };
            self.kvs.push(version);
        }
        let is_last = self.ahead.is_empty() && self.keys.is_none();
        // A full chunk is held back until another version is found, so that the last chunk is not
        // needlessly empty.
        if !is_last && (self.ahead.is_empty() || !is_full(self)) {
            return Ok(None);
        }
        self.is_first = false;
        let mut response = RangeResponse { kvs: self.take_chunk(), ..Default::default() };
        if is_last {
            response.count = self.count as i64;
            response.more = self.limited && self.count > self.answered;
        }
        Ok(Some(Chunk { response, is_last }))
    }

    fn take_chunk(&mut self) -> Vec<mvccpb::KeyValue> {
        self.bytes = 0;
        self.answered += self.kvs.len();
        let mut versions = std::mem::take(&mut self.kvs);
        if let Some(order) = &self.order {
            versions.sort_by(|left, right| order.compare(left, right));
        }
        let to_proto = |version: &KeyValue| {
            let mut kv = version.to_proto();
            if self.keys_only {
                kv.value = Bytes::new();
            }
            kv
        };
        versions.iter().map(to_proto).collect()
    }
}
