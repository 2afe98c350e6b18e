//! The changes of the latest revisions, kept in memory.
//!
//! While a watcher catches up from history, the store keeps changing. Without this buffer, a
//! watcher of a busy store might never become synced; with it, the last part of the catch-up is
//! served from memory under one lock. It also serves the common pattern "list, then watch from the
//! next revision" without reading history.
//!
//! # Invariant
//! All changes after `floor`, up to the current revision, are in the buffer.

use std::collections::VecDeque;

use crate::state::mvcc::{Change, RecordKind};

#[derive(Debug, Default)]
pub(super) struct Recent {
    floor: i64,
    revisions: VecDeque<(i64, Box<[Change]>)>,
    bytes: usize,
}

impl Recent {
    /// The buffer is complete after this revision.
    pub(super) fn floor(&self) -> i64 {
        self.floor
    }

    /// Clears the buffer. The next change comes after `revision`.
    pub(super) fn reset(&mut self, revision: i64) {
        *self = Self { floor: revision, ..Self::default() };
    }

    /// Adds the next revision and drops the oldest ones beyond the limits.
    pub(super) fn push(
        &mut self,
        revision: i64,
        changes: &[Change],
        max_count: usize,
        max_bytes: usize,
    ) {
        self.bytes += size(changes);
        self.revisions.push_back((revision, changes.into()));
        while (self.bytes > max_bytes || self.revisions.len() > max_count)
            && let Some((revision, changes)) = self.revisions.pop_front()
        {
            self.bytes -= size(&changes);
            self.floor = revision;
        }
    }

    /// The revisions after `revision`, in order. `revision` must not be below the floor.
    pub(super) fn after(&self, revision: i64) -> impl Iterator<Item = (i64, &[Change])> {
        let first = self.revisions.partition_point(|(known, _)| *known <= revision);
        self.revisions.iter().skip(first).map(|(revision, changes)| (*revision, &**changes))
    }
}

/// Approximate memory that the changes keep alive: the buffer may hold the last reference to a
/// value.
fn size(changes: &[Change]) -> usize {
    const FIXED: usize = 200;
    let size = |change: &Change| {
        let record = match &change.record.kind {
            RecordKind::Put(kv) => kv.encoded().len(),
            RecordKind::Tombstone(key) => key.len(),
        };
        FIXED + record + change.previous.as_ref().map_or(0, |kv| kv.encoded().len())
    };
    changes.iter().map(size).sum()
}
