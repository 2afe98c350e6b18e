//! The directory operations of a simulated disk that are not durable yet.
//!
//! # Invariant
//! An operation survives completely or not at all, and only with all earlier ones in its directories.

use std::collections::BTreeSet;
use std::ffi::OsString;

use super::Choose;

/// Identifies a file or a directory, whatever its names are.
pub(super) type InodeId = u64;

/// What a name in a directory meant before an operation.
pub(super) struct OldEntry {
    pub directory: InodeId,
    pub name: OsString,
    pub inode: Option<InodeId>,
}

/// Each operation is the list of the entries that it changed.
#[derive(Default)]
pub(super) struct Journal(Vec<Vec<OldEntry>>);

impl Journal {
    pub(super) fn push(&mut self, operation: Vec<OldEntry>) {
        self.0.push(operation);
    }

    /// Makes the operations in `directory` durable. A move makes the earlier operations in its other
    /// directory durable too, and a removal those in the removed directory.
    pub(super) fn sync(&mut self, directory: InodeId, is_removed: impl Fn(InodeId) -> bool) {
        let mut synced = BTreeSet::from([directory]);
        self.0.reverse();
        self.0.retain(|operation| {
            let durable = operation.iter().any(|old| synced.contains(&old.directory));
            for old in operation.iter().filter(|_| durable) {
                synced.insert(old.directory);
                synced.extend(old.inode.filter(|inode| is_removed(*inode)));
            }
            !durable
        });
        self.0.reverse();
    }

    /// The inodes that a power loss can give a name again.
    pub(super) fn restorable(&self) -> BTreeSet<InodeId> {
        self.0.iter().flatten().filter_map(|old| old.inode).collect()
    }

    /// Keeps a prefix of the operations. Returns the entries that undo the others, latest first.
    pub(super) fn lose_power(&mut self, choose: Choose) -> Vec<OldEntry> {
        let kept = if self.0.is_empty() { 0 } else { choose(self.0.len() as u64 + 1) };
        self.0.drain(..).skip(kept as usize).flatten().rev().collect()
    }
}
