//! A pass over the whole index in small steps, which finds the changes that a compaction keeps.
//!
//! Requests may change the key space between two steps, so none of them waits for the whole pass.
//!
//! # Invariant
//! The result equals [`Kv::keep_at`] at the beginning of the pass, because later changes have later
//! revisions. The caller runs one pass at a time, and gives it up if a snapshot replaces the key space.

use super::{Kv, Revision};

/// A set of changes, in the order in which they are stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RevisionSet(Vec<Revision>);

impl RevisionSet {
    pub fn contains(&self, revision: &Revision) -> bool {
        self.0.binary_search(revision).is_ok()
    }

    pub fn iter(&self) -> std::slice::Iter<'_, Revision> {
        self.0.iter()
    }
}

impl FromIterator<Revision> for RevisionSet {
    fn from_iter<I: IntoIterator<Item = Revision>>(revisions: I) -> Self {
        let mut revisions = Vec::from_iter(revisions);
        revisions.sort_unstable();
        Self(revisions)
    }
}

/// A pass in progress. A step visits one leaf of the index: some dozen keys.
#[derive(Debug)]
pub struct Sweep {
    revision: i64,
    /// The bound of the next leaf.
    next: Option<Box<[u8]>>,
    kept: Vec<Revision>,
}

impl Sweep {
    /// A pass for a compaction at `revision`. The index must not be compacted further.
    pub fn at(revision: i64) -> Self {
        // Nothing is at or below revision 0.
        Self { revision, next: (revision > 0).then(Box::default), kept: Vec::new() }
    }

    pub fn revision(&self) -> i64 {
        self.revision
    }

    pub fn is_done(&self) -> bool {
        self.next.is_none()
    }

    /// A step that changes nothing.
    pub fn list(&mut self, kv: &Kv) {
        let Some(bound) = &self.next else { return };
        let (entries, next) = kv.index.leaf(bound);
        self.kept.extend(entries.iter().filter_map(|entry| entry.kept_at(self.revision)));
        self.next = next;
    }

    /// A step that drops the other changes from the index. See [`Kv::due_sweep`].
    pub fn compact(&mut self, kv: &mut Kv) {
        let Some(bound) = self.next.clone() else { return };
        self.list(kv);
        kv.index.retain_in_leaf(&bound, |entry| entry.compact(self.revision));
        if self.is_done() {
            kv.dropped = self.revision;
        }
    }

    /// The result. Sorting it takes time, so release the key space first.
    pub fn into_kept(self) -> RevisionSet {
        assert!(self.is_done(), "a compaction would delete the keys that were not visited");
        self.kept.into_iter().collect()
    }
}
