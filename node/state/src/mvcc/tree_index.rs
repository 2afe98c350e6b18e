//! The index entries of all keys, in key order (etcd's `treeIndex`).
//!
//! The entries are in sorted vectors, the *leaves*, and a `BTreeMap` finds the leaf of a key. A
//! `BTreeMap` of the entries themselves would need a second copy of each key, and is only half full
//! when keys arrive in order.
//!
//! # Invariant
//! The map stores each leaf under a lower bound. A leaf holds the keys from there up to, but
//! excluding, the next leaf's bound. The first bound is the empty key, so every key has a leaf.

use std::collections::BTreeMap;
use std::hash::BuildHasher as _;
use std::ops::{Bound, Range, RangeBounds};

use super::index::KeyIndex;

/// A leaf that reaches this length is split in two. Tests use few keys and need many leaves.
const LEAF_MAX: usize = if cfg!(test) { 4 } else { 64 };
/// A leaf grows by this many entries at a time; doubling would waste a third of the memory.
const LEAF_STEP: usize = 8;

#[derive(Clone, Debug, Default)]
struct Leaf {
    entries: Vec<KeyIndex>,
    /// A hash of each entry's key. Every step of a binary search reads another allocation; with the
    /// hashes, a lookup usually reads only the key that it looks for.
    hashes: Vec<u8>,
}

/// Bounds of keys. They must not be inverted.
type Keys<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

#[derive(Clone, Debug)]
pub(super) struct TreeIndex {
    leaves: BTreeMap<Box<[u8]>, Leaf>,
}

impl TreeIndex {
    pub(super) fn new() -> Self {
        Self { leaves: BTreeMap::from([Default::default()]) }
    }

    pub(super) fn get(&self, key: &[u8]) -> Option<&KeyIndex> {
        let (_, leaf) = self.leaves.range::<[u8], _>(through(key)).next_back()?;
        leaf.find(key, hash(key)).map(|at| &leaf.entries[at])
    }

    /// Calls `change` with the entry of `key`. A new entry is empty, and `change` must add a change
    /// of that key to it.
    pub(super) fn update<R>(&mut self, key: &[u8], change: impl FnOnce(&mut KeyIndex) -> R) -> R {
        // Keys often arrive in order, and the last leaf is found without comparisons.
        let leaf = match self.leaves.last_entry() {
            Some(last) if **last.key() <= *key => last.into_mut(),
            _ => {
                let mut leaves = self.leaves.range_mut::<[u8], _>(through(key));
                leaves.next_back().expect("the first bound is the empty key").1
            }
        };
        let hash = hash(key);
        let at = leaf.find(key, hash).unwrap_or_else(|| leaf.insert(key, hash));
        let result = change(&mut leaf.entries[at]);
        debug_assert_eq!(leaf.entries[at].key(), key);
        if leaf.entries.len() >= LEAF_MAX {
            // The upper half keeps the spare room, for keys that arrive in order.
            let entries = leaf.entries.drain(..LEAF_MAX / 2).collect();
            let hashes = leaf.hashes.drain(..LEAF_MAX / 2).collect();
            let upper = std::mem::replace(leaf, Leaf { entries, hashes });
            self.leaves.insert(upper.entries[0].key().into(), upper);
        }
        result
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &KeyIndex> {
        self.leaves.values().flat_map(|leaf| &leaf.entries)
    }

    pub(super) fn range(&self, keys: Keys<'_>) -> impl Iterator<Item = &KeyIndex> {
        let leaves =
            self.leaves.range::<[u8], _>((Bound::Included(self.first_bound(keys)), keys.1));
        leaves.flat_map(move |(_, leaf)| &leaf.entries[within(&leaf.entries, keys)])
    }

    pub(super) fn range_mut(&mut self, keys: Keys<'_>) -> impl Iterator<Item = &mut KeyIndex> {
        let first = self.first_bound(keys).to_vec();
        let leaves = self.leaves.range_mut::<[u8], _>((Bound::Included(&first[..]), keys.1));
        leaves.flat_map(move |(_, leaf)| {
            let within = within(&leaf.entries, keys);
            &mut leaf.entries[within]
        })
    }

    /// The entries of the leaf with this bound, and the bound of the next leaf.
    pub(super) fn leaf(&self, bound: &[u8]) -> (&[KeyIndex], Option<Box<[u8]>>) {
        let mut leaves = self.leaves.range::<[u8], _>((Bound::Included(bound), Bound::Unbounded));
        let entries = leaves.next().map_or(&[][..], |(_, leaf)| &leaf.entries);
        (entries, leaves.next().map(|(next, _)| next.clone()))
    }

    /// Removes the entries for which `keep` is false from the leaf with this bound. If it has become
    /// small, it joins the leaf before. Nothing else removes a bound.
    pub(super) fn retain_in_leaf(&mut self, bound: &[u8], keep: impl FnMut(&mut KeyIndex) -> bool) {
        let mut leaves = self.leaves.range_mut::<[u8], _>(through(bound));
        let (_, leaf) = leaves.next_back().expect("the first bound is the empty key");
        leaf.retain(keep);
        let length = leaf.entries.len();
        if let Some((_, before)) = leaves.next_back()
            && (length == 0 || before.entries.len() + length <= LEAF_MAX / 2)
        {
            before.entries.append(&mut leaf.entries);
            before.hashes.append(&mut leaf.hashes);
            self.leaves.remove(bound);
        }
    }

    /// The bound of the leaf in which `keys` begin.
    fn first_bound(&self, keys: Keys<'_>) -> &[u8] {
        let (Bound::Included(start) | Bound::Excluded(start)) = keys.0 else { return &[] };
        self.leaves.range::<[u8], _>(through(start)).next_back().map_or(&[], |(bound, _)| bound)
    }
}

fn through(key: &[u8]) -> Keys<'_> {
    (Bound::Unbounded, Bound::Included(key))
}

fn hash(key: &[u8]) -> u8 {
    foldhash::quality::FixedState::default().hash_one(key) as u8
}

impl Leaf {
    fn find(&self, key: &[u8], hash: u8) -> Option<usize> {
        let mut entries = self.hashes.iter().zip(&self.entries);
        entries.position(|(other, entry)| *other == hash && entry.key() == key)
    }

    /// Adds an empty entry for a new key, and returns its position.
    fn insert(&mut self, key: &[u8], hash: u8) -> usize {
        let is_before = |entry: &KeyIndex| entry.key() < key;
        let at = match self.entries.last().is_some_and(is_before) {
            true => self.entries.len(),
            false => self.entries.partition_point(is_before),
        };
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(LEAF_STEP);
        }
        self.entries.insert(at, KeyIndex::default());
        self.hashes.insert(at, hash);
        at
    }

    fn retain(&mut self, mut keep: impl FnMut(&mut KeyIndex) -> bool) {
        let mut at = 0;
        self.entries.retain_mut(|entry| {
            let stays = keep(entry);
            if stays {
                at += 1;
            } else {
                self.hashes.remove(at);
            }
            stays
        });
    }
}

/// The positions of `keys` in a leaf. Most leaves of a long range lie in it as a whole.
fn within(leaf: &[KeyIndex], (start, end): Keys<'_>) -> Range<usize> {
    let is_in =
        |keys: Keys<'_>, entry: &KeyIndex| RangeBounds::<[u8]>::contains(&keys, entry.key());
    let before_start = |entry: &KeyIndex| !is_in((start, Bound::Unbounded), entry);
    let before_end = |entry: &KeyIndex| is_in((Bound::Unbounded, end), entry);
    if !leaf.first().is_some_and(before_start) && leaf.last().is_some_and(before_end) {
        return 0..leaf.len();
    }
    leaf.partition_point(before_start)..leaf.partition_point(before_end)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::mvcc::{KeyRange, RecordKind, Revision};

    fn key() -> impl Strategy<Value = Vec<u8>> {
        vec(0..4_u8, 0..4)
    }

    proptest! {
        #[test]
        fn it_behaves_like_an_ordered_set(steps in vec((0..20_u8, key(), key()), 0..200)) {
            let (mut index, mut model) = (TreeIndex::new(), BTreeSet::new());
            for (main, (kind, key, end)) in (2..).zip(steps) {
                let range = KeyRange::copied(&key, &end);
                if kind == 0 {
                    for bound in Vec::from_iter(index.leaves.keys().cloned()) {
                        index.retain_in_leaf(&bound, |entry| !range.contains(entry.key()));
                    }
                    model.retain(|key: &Vec<u8>| !range.contains(key));
                } else {
                    let change = RecordKind::Tombstone(key[..].into());
                    index.update(&key, |entry| entry.add(Revision::new(main, 0), change));
                    model.insert(key);
                }
                let expected = model.iter().filter(|key| range.contains(key));
                prop_assert!(index.range(range.bounds()).map(KeyIndex::key).eq(expected.clone()));
                prop_assert!(index.range_mut(range.bounds()).map(|it| it.key()).eq(expected));
                prop_assert!(index.iter().map(KeyIndex::key).eq(&model));
                prop_assert_eq!(index.get(&end).is_some(), model.contains(&end));
                let mut lengths = index.leaves.values().skip(1).map(|leaf| leaf.entries.len());
                prop_assert!(lengths.all(|length| (1..LEAF_MAX).contains(&length)));
            }
        }
    }
}
