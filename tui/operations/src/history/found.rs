//! Earlier revisions: the versions of a key, deleted keys, and when a prefix has changed.

use client::keys::KeyMeta;

/// A version of a key, or its deletion.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyVersion {
    /// A deletion has only the key and the mod revision.
    pub meta: KeyMeta,
    pub deleted: bool,
    /// The size of the value in bytes.
    pub size: usize,
}

/// Where a history continues.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Position {
    /// The version at this revision comes next.
    pub at: i64,
    /// The lowest revision that is known to be stored still.
    pub readable: i64,
    /// The highest revision that is known to be compacted.
    pub compacted: i64,
}

/// What there is before the versions that were read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Older {
    Unread(Position),
    /// Nothing. This is the first revision that is still stored; without compaction it is 1.
    Nothing {
        first: i64,
    },
}

/// A part of a key's history, newest first.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyHistory {
    pub versions: Vec<KeyVersion>,
    pub older: Older,
}

/// A key that was deleted, and does not exist now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletion {
    pub key: Vec<u8>,
    /// The revision of the deletion.
    pub revision: i64,
}

/// Where a search for deleted keys continues: from `key` on, with the keys that existed at the
/// revision `at`, and did not at `later`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OlderDeletions {
    pub key: Vec<u8>,
    pub at: i64,
    pub later: i64,
    /// The revision at which the search began.
    pub now: i64,
    /// The first revision that is still stored.
    pub first: i64,
}

/// Some of the keys under a prefix that were deleted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Deletions {
    pub found: Vec<Deletion>,
    /// Whether there are more than could be read.
    pub is_cut: bool,
    /// `None` at the end.
    pub next: Option<OlderDeletions>,
    /// The first revision that is still stored, if `next` is `None`.
    pub first: i64,
}

/// The latest changes under a prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecentChanges {
    /// All changes after this revision are known.
    pub from: i64,
    /// One for each revision, oldest first.
    pub changes: Vec<RevisionChange>,
}

/// What a revision has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RevisionChange {
    pub revision: i64,
    /// The first of the keys.
    pub key: Vec<u8>,
    pub deleted: bool,
    /// How many keys it has changed.
    pub keys: usize,
}

impl RecentChanges {
    /// The revision before the latest change that is part of `revision`.
    pub fn before(&self, revision: i64) -> Option<i64> {
        match self.changes.partition_point(|change| change.revision <= revision) {
            0 => None,
            1 => Some(self.from),
            after => Some(self.changes[after - 2].revision),
        }
    }

    /// The next change after a revision.
    pub fn after(&self, revision: i64) -> Option<&RevisionChange> {
        self.changes.get(self.changes.partition_point(|change| change.revision <= revision))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn steps_go_from_change_to_change() {
        let change =
            |revision| RevisionChange { revision, key: Vec::new(), deleted: false, keys: 1 };
        let changes = RecentChanges { from: 5, changes: [7, 9].map(change).to_vec() };
        let before = [5, 6, 7, 8, 9, 100].map(|revision| changes.before(revision));
        assert_eq!(before, [None, None, Some(5), Some(5), Some(7), Some(7)]);
        let after = [5, 7, 8, 9].map(|revision| changes.after(revision).map(|it| it.revision));
        assert_eq!(after, [Some(7), Some(9), Some(9), None]);
    }
}
