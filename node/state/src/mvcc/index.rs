//! The key index entry of one key: the revisions of all its changes, and its current version.
//!
//! The changes are stored in revision order, each marked as a put or a tombstone. Generations need
//! no structure of their own: a put after a tombstone (or the first put) begins one, and the
//! version and create revision of each put are stored with its value.
//!
//! # Invariant
//! Revisions strictly increase. There is a current version exactly if the last change is a put, and
//! it is that put's value. A history is empty only between its creation and its first change.
//!
//! # Size
//! Deleted keys stay in the index until the next compaction, and there can be millions of them. So
//! a change takes 12 bytes and the first two are stored inline: a key that was put once and deleted
//! needs no allocation besides its name.

use std::sync::Arc;

use smallvec::SmallVec;

use super::{Fields, Found, KeyValue, RecordKind, Revision};

/// One change in 12 bytes: main revision, sub revision, and whether it is a tombstone or has a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct PackedChange {
    /// Twice the upper half of the main revision, plus one for a put with a lease.
    high_and_lease: u32,
    main_low: u32,
    /// Twice the sub revision, plus one for a tombstone.
    sub_and_kind: u32,
}

impl PackedChange {
    fn new(revision: Revision, tombstone: bool, has_lease: bool) -> Self {
        // All changes of a transaction are in memory at once, so there are far fewer than 2^31.
        debug_assert!(revision.main >= 0 && (0..1 << 31).contains(&revision.sub));
        Self {
            high_and_lease: ((revision.main >> 32) as u32) << 1 | u32::from(has_lease),
            main_low: revision.main as u32,
            sub_and_kind: (revision.sub as u32) << 1 | u32::from(tombstone),
        }
    }

    fn main(self) -> i64 {
        i64::from(self.high_and_lease >> 1) << 32 | i64::from(self.main_low)
    }

    fn revision(self) -> Revision {
        Revision::new(self.main(), i64::from(self.sub_and_kind >> 1))
    }

    fn has_lease(self) -> bool {
        self.high_and_lease & 1 == 1
    }

    fn is_tombstone(self) -> bool {
        self.sub_and_kind & 1 == 1
    }
}

/// Where to find the version of a key at some revision.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Located<'a> {
    /// The key did not exist at that revision.
    Absent,
    /// It is the current version.
    Current(&'a KeyValue),
    /// It is an older version, stored under this revision.
    Stored(Revision),
}

impl Located<'_> {
    pub(super) fn found(self) -> Option<Found> {
        match self {
            Self::Absent => None,
            Self::Current(version) => Some(Found::InMemory(version.clone())),
            Self::Stored(at) => Some(Found::Stored(at)),
        }
    }
}

/// The index entry of one key.
#[derive(Clone, Debug)]
pub(super) struct KeyIndex {
    /// The last change, which also holds the key.
    last: RecordKind,
    changes: SmallVec<[PackedChange; 2]>,
}

impl Default for KeyIndex {
    fn default() -> Self {
        Self { last: RecordKind::Tombstone(Arc::default()), changes: SmallVec::new() }
    }
}

impl KeyIndex {
    pub(super) fn key(&self) -> &[u8] {
        self.last.key()
    }

    /// The current version; `None` for a deleted key.
    pub(super) fn current(&self) -> Option<&KeyValue> {
        match &self.last {
            RecordKind::Put(version) => Some(version),
            RecordKind::Tombstone(_) => None,
        }
    }

    /// Adds a change, and returns the version that it replaced or deleted.
    pub(super) fn add(&mut self, at: Revision, change: RecordKind) -> Option<KeyValue> {
        debug_assert!(self.changes.last().is_none_or(|last| last.revision() < at));
        self.changes.push(match &change {
            RecordKind::Put(version) => PackedChange::new(at, false, version.fields().lease != 0),
            RecordKind::Tombstone(_) => PackedChange::new(at, true, false),
        });
        match std::mem::replace(&mut self.last, change) {
            RecordKind::Put(version) => Some(version),
            RecordKind::Tombstone(_) => None,
        }
    }

    /// The version at main revision `main`: that of the newest change at or below it.
    pub(super) fn at(&self, main: i64) -> Located<'_> {
        let seen = self.count_through(main);
        let Some(change) = seen.checked_sub(1).map(|newest| self.changes[newest]) else {
            return Located::Absent;
        };
        if change.is_tombstone() {
            return Located::Absent;
        }
        match self.current() {
            Some(version) if seen == self.changes.len() => Located::Current(version),
            _ => Located::Stored(change.revision()),
        }
    }

    /// The old version at `main` without its value, if it follows from the current one. It does not if
    /// the key was deleted since, or had a lease.
    pub(super) fn old_without_value(&self, main: i64) -> Option<KeyValue> {
        let (change, later) =
            self.changes[self.count_through(main).checked_sub(1)?..].split_first()?;
        let current = self.current().filter(|_| !later.is_empty() && !change.has_lease())?.fields();
        let (mod_revision, version) = (change.main(), current.version - later.len() as i64);
        let fields = Fields { mod_revision, version, value: &[], lease: 0, ..current };
        (current.create_revision <= mod_revision).then(|| fields.pack())
    }

    /// The change at or below `main` that a compaction at `main` must keep.
    ///
    /// This is the newest one, unless it is a tombstone from before `main`, which no reader can see
    /// any more. A tombstone *at* `main` is kept, because a watcher that starts there must receive
    /// the deletion, and the hash at that revision includes it.
    pub(super) fn kept_at(&self, main: i64) -> Option<Revision> {
        let newest = self.changes[..self.count_through(main)].last()?;
        let needed = !newest.is_tombstone() || newest.main() == main;
        needed.then(|| newest.revision())
    }

    /// Removes every change that a compaction at `main` does not keep. False if nothing is left of
    /// the key.
    pub(super) fn compact(&mut self, main: i64) -> bool {
        let covered = self.count_through(main);
        let kept = usize::from(self.kept_at(main).is_some());
        if covered > kept {
            self.changes.drain(..covered - kept);
            // A frequently changed key may have had thousands of revisions.
            if self.changes.spilled() && self.changes.len() <= self.changes.capacity() / 4 {
                self.changes.shrink_to_fit();
            }
        }
        !self.changes.is_empty()
    }

    /// Number of changes at or below `main`. Most readers want the newest.
    fn count_through(&self, main: i64) -> usize {
        match self.changes.last() {
            Some(last) if last.main() > main => {
                self.changes.partition_point(|change| change.main() <= main)
            }
            _ => self.changes.len(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn version(main: i64) -> KeyValue {
        Fields { key: b"k", mod_revision: main, ..Fields::default() }.pack()
    }

    impl KeyIndex {
        fn put(&mut self, at: Revision, version: KeyValue) {
            self.add(at, RecordKind::Put(version));
        }

        fn tombstone(&mut self, at: Revision) {
            self.add(at, RecordKind::Tombstone(self.key().into()));
        }
    }

    /// Put at 2, put at 4, tombstone at 6, put at 8.
    fn sample() -> KeyIndex {
        let mut key_index = KeyIndex::default();
        key_index.put(Revision::new(2, 0), version(2));
        key_index.put(Revision::new(4, 3), version(4));
        key_index.tombstone(Revision::new(6, 1));
        key_index.put(Revision::new(8, 0), version(8));
        key_index
    }

    #[test]
    fn the_index_entry_of_a_deleted_key_is_small() {
        let name = size_of::<Arc<[u8]>>();
        assert!(size_of::<KeyIndex>() <= name + 40, "{}", size_of::<KeyIndex>());
        let mut key_index = KeyIndex::default();
        key_index.put(Revision::new(2, 0), version(2));
        key_index.tombstone(Revision::new(3, 0));
        assert!(!key_index.changes.spilled());
    }

    #[test]
    fn large_revisions_fit_into_a_packed_change() {
        for main in [0, 1, i64::from(u32::MAX), i64::from(u32::MAX) + 1, i64::MAX] {
            for sub in [0, 1, (1 << 31) - 1] {
                for tombstone in [false, true] {
                    let change = PackedChange::new(Revision::new(main, sub), tombstone, !tombstone);
                    assert_eq!(change.has_lease(), !tombstone);
                    assert_eq!(change.revision(), Revision::new(main, sub));
                    assert_eq!(change.is_tombstone(), tombstone);
                }
            }
        }
    }

    #[test]
    fn each_revision_sees_the_newest_change_before_it() {
        let key_index = sample();
        assert_eq!(key_index.at(1), Located::Absent);
        assert_eq!(key_index.at(3), Located::Stored(Revision::new(2, 0)));
        assert_eq!(key_index.at(4), Located::Stored(Revision::new(4, 3)));
        assert_eq!(key_index.at(5), Located::Stored(Revision::new(4, 3)));
        assert_eq!(key_index.at(6), Located::Absent);
        assert_eq!(key_index.at(7), Located::Absent);
        assert_eq!(key_index.at(8), Located::Current(&version(8)));
        assert_eq!(key_index.at(99), Located::Current(&version(8)));
    }

    #[test]
    fn the_last_change_of_a_transaction_is_visible() {
        let mut key_index = KeyIndex::default();
        key_index.put(Revision::new(2, 0), version(2));
        key_index.tombstone(Revision::new(2, 1));
        assert_eq!(key_index.at(2), Located::Absent);
        assert_eq!(key_index.kept_at(2), Some(Revision::new(2, 1)));
    }

    #[test]
    fn a_tombstone_is_kept_only_at_the_compacted_revision_itself() {
        assert_eq!(sample().kept_at(5), Some(Revision::new(4, 3)));
        assert_eq!(sample().kept_at(6), Some(Revision::new(6, 1)));
        assert_eq!(sample().kept_at(7), None);
        assert_eq!(sample().kept_at(8), Some(Revision::new(8, 0)));
    }

    #[test]
    fn compaction_keeps_the_revision_that_kept_at_returns() {
        for at in 0..10 {
            let mut compacted = sample();
            assert!(compacted.compact(at));
            assert_eq!(compacted.kept_at(at), sample().kept_at(at), "at {at}");
            for later in at..10 {
                assert_eq!(compacted.at(later), sample().at(later), "at {at}, read at {later}");
                assert_eq!(compacted.kept_at(later), sample().kept_at(later));
            }
        }
    }

    #[test]
    fn compaction_removes_a_key_that_was_deleted_before_it() {
        let mut key_index = KeyIndex::default();
        key_index.put(Revision::new(2, 0), version(2));
        key_index.tombstone(Revision::new(3, 0));
        assert!(key_index.compact(3));
        assert!(!key_index.compact(4));
    }

    #[test]
    fn compaction_frees_the_memory_of_a_frequently_changed_key() {
        let mut key_index = KeyIndex::default();
        for main in 2..1000 {
            key_index.put(Revision::new(main, 0), version(main));
        }
        key_index.compact(999);
        assert!(!key_index.changes.spilled());
        assert_eq!(key_index.at(999), Located::Current(&version(999)));
    }
}
