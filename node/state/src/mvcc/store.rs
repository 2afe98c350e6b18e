//! [`Kv`], the key space: reading it, restoring it from stored records, and compaction.
//!
//! # Invariant
//! `compacted <= revision`. Whether an old revision is readable depends only on `compacted`, which
//! a replicated request sets, and never on the index entries that a member has already dropped. So
//! members answer alike, whether they restarted from all their records or only from those that
//! compaction keeps.
//!
//! Requests change the store through the modules `write` and `txn`. Storage removes old records
//! from disk (`storage/store/compaction.rs` of `node`), guided by a [`Sweep`].

use proto::etcdserverpb::RangeRequest;

use super::index::KeyIndex;
use super::key_range::KeyRange;
use super::range::{self, Page, Query};
use super::range_reader::{Pin, Pins};
use super::tree_index::TreeIndex;
use super::{Found, KeyValue, KvError, Record, RecordKind, RevisionSet, Sweep};

/// Revision of an empty store.
const EMPTY_REVISION: i64 = 1;

/// The key space: the index entry of every key, including the current value of live ones.
#[derive(Clone, Debug)]
pub struct Kv {
    pub(super) index: TreeIndex,
    pub(super) revision: i64,
    compacted: i64,
    /// Revision up to which the index is compacted; below `compacted` until a [`Sweep`] has ended,
    /// and while readers need older revisions.
    pub(super) dropped: i64,
    /// Revisions in use by readers on this member.
    pub(super) pins: Pins,
    /// The compaction before the last one. It is not stored: after a restart it equals the last
    /// one.
    previously_compacted: i64,
    /// Number of live keys.
    pub(super) live: usize,
    is_loaded: bool,
}

impl Default for Kv {
    fn default() -> Self {
        Self::new()
    }
}

impl Kv {
    pub fn new() -> Self {
        Self {
            index: TreeIndex::new(),
            revision: EMPTY_REVISION,
            compacted: 0,
            dropped: 0,
            pins: Pins::default(),
            previously_compacted: 0,
            live: 0,
            is_loaded: true,
        }
    }

    /// Takes the keys away, to make room for those of a snapshot. What is left knows its revisions,
    /// and refuses every read.
    pub fn unload(&mut self) -> Self {
        let (index, pins) = (TreeIndex::new(), Pins::default());
        let left = Self { index, pins, dropped: self.compacted, is_loaded: false, ..*self };
        std::mem::replace(self, left)
    }

    /// False after [`Kv::unload`].
    pub fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    pub(super) fn check_loaded(&self) -> Result<(), KvError> {
        if self.is_loaded { Ok(()) } else { Err(KvError::Installing) }
    }

    /// The current main revision.
    pub fn revision(&self) -> i64 {
        self.revision
    }

    /// The revision of the last compaction; 0 if there was none.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// The revision of the last compaction that was not at `revision`, if it is known.
    pub fn compacted_before(&self, revision: i64) -> i64 {
        if revision == self.compacted { self.previously_compacted } else { self.compacted }
    }

    pub fn key_count(&self) -> usize {
        self.live
    }

    /// The current version of a key.
    pub fn get(&self, key: &[u8]) -> Option<&KeyValue> {
        self.index.get(key)?.current()
    }

    /// The current version of every live key, in key order.
    pub fn current(&self) -> impl Iterator<Item = &KeyValue> {
        self.index.iter().filter_map(|key_index| key_index.current())
    }

    /// Finds the versions for a range request among its first `most` keys; the [`Page`] does the rest.
    pub fn find(&self, query: Query, most: usize) -> Result<Page, KvError> {
        range::find(self, query, most)
    }

    /// The version of a key at `revision`; `None` if it had none, or that revision is not readable.
    pub fn version_at(&self, key: &[u8], revision: i64) -> Option<Found> {
        self.check_readable(revision).ok()?;
        self.index.get(key)?.at(revision).found()
    }

    /// Whether a range request visits more than `most` keys, deleted ones included.
    pub fn looks_at_more_than(&self, request: &RangeRequest, most: usize) -> bool {
        !request.range_end.is_empty()
            && self
                .key_indexes(&KeyRange::new(&request.key, &request.range_end))
                .nth(most)
                .is_some()
    }

    /// The index entries of the keys in a range, in key order, including deleted keys.
    pub(super) fn key_indexes<'a>(
        &'a self,
        keys: &'a KeyRange,
    ) -> impl Iterator<Item = &'a KeyIndex> {
        // Reads of a single key are the most frequent and need only one map lookup.
        let (one, many) = match keys {
            KeyRange::Single(key) => (self.index.get(key.as_ref()), None),
            _ => (None, Some(self.index.range(keys.bounds()))),
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// Whether `revision` is readable. The compacted revision itself is.
    pub(super) fn check_readable(&self, revision: i64) -> Result<(), KvError> {
        self.check_loaded()?;
        if revision > self.revision {
            Err(KvError::FutureRevision)
        } else if revision < self.compacted {
            Err(KvError::Compacted)
        } else {
            Ok(())
        }
    }

    /// Protects the index entries of `revision` from compaction until the pin is dropped; then see
    /// [`Kv::due_sweep`].
    pub(super) fn pin(&self, revision: i64) -> Result<Pin, KvError> {
        self.check_readable(revision)?;
        Ok(self.pins.pin(revision))
    }

    /// The pass that drops the compacted changes from the index, if there are any that no reader needs.
    pub fn due_sweep(&self) -> Option<Sweep> {
        Some(self.droppable()).filter(|droppable| *droppable > self.dropped).map(Sweep::at)
    }

    /// Runs that pass at once, for a key space that no client waits for.
    pub fn drop_compacted(&mut self) {
        let Some(mut sweep) = self.due_sweep() else { return };
        while !sweep.is_done() {
            sweep.compact(self);
        }
    }

    /// The revision up to which old records may be removed from the index and from disk: the
    /// compacted revision, or the oldest one that a reader still needs.
    pub fn droppable(&self) -> i64 {
        self.pins.oldest().map_or(self.compacted, |oldest| oldest.min(self.compacted))
    }

    /// Restores a stored record. Records must come in revision order, followed by a call of
    /// [`Kv::restore_marks`].
    pub fn restore_record(&mut self, record: &Record) {
        let add = |key_index: &mut KeyIndex| key_index.add(record.revision, record.kind.clone());
        self.live -= usize::from(self.index.update(record.key(), add).is_some());
        self.live += usize::from(matches!(record.kind, RecordKind::Put(_)));
        self.revision = self.revision.max(record.revision.main);
    }

    /// Sets the current and the compacted revision after all records are restored, and completes a
    /// compaction that was interrupted.
    ///
    /// Neither revision follows from the records, because the newest changes may have been
    /// compacted away.
    pub fn restore_marks(&mut self, revision: i64, compacted: i64) {
        self.revision = self.revision.max(revision);
        self.compacted = compacted;
        self.previously_compacted = compacted;
        self.dropped = 0;
        self.drop_compacted();
    }

    /// Compacts the store: revisions below `revision` are no longer readable. They stay in the
    /// index until [`Kv::due_sweep`] has run.
    ///
    /// As in etcd, compacting a new store at 0 is allowed and does nothing.
    pub fn compact(&mut self, revision: i64) -> Result<(), KvError> {
        let nothing_to_do = revision == 0 && self.compacted == 0;
        if revision <= self.compacted && !nothing_to_do {
            return Err(KvError::Compacted);
        }
        if revision > self.revision {
            return Err(KvError::FutureRevision);
        }
        self.previously_compacted = std::mem::replace(&mut self.compacted, revision);
        Ok(())
    }

    /// The changes at or below `compact_revision` that a compaction there must keep.
    ///
    /// The result does not depend on whether older entries were already dropped, as long as
    /// `compact_revision` is not below [`Kv::compacted`].
    ///
    /// The other records must be removed from disk in revision order: if a tombstone were removed
    /// before the put it deletes, the key would reappear after a restart.
    pub fn keep_at(&self, compact_revision: i64) -> RevisionSet {
        self.index.iter().filter_map(|key_index| key_index.kept_at(compact_revision)).collect()
    }
}
