//! The multi-version key space (etcd's mvcc store).
//!
//! # Revisions
//! Every transaction that changes something gets the next main revision; its changes are numbered
//! from 0 by sub revision. An empty store is at revision 1, so the first change has revision 2. The
//! history of a key consists of generations: each begins with the put that creates the key and ends
//! with the tombstone that deletes it.
//!
//! # Data
//! [`Kv`] holds the key index (all revisions of all keys) and the *current* value of every live
//! key, so a read waits for a disk only if a key has changed since its revision. Older values are read
//! through [`History`], which the storage layer implements.
//!
//! # Invariant
//! Applying the same requests in the same order gives the same replies and the same state on every
//! member, however far each member's compaction has progressed on disk. No write depends on
//! [`History`], so a disk that fails can spoil a reply, but not the state.
//!
//! # Requests
//! [`check`] validates a request before it is proposed. Reads go to [`Kv::find`] and [`read_txn`].
//! The only writers are [`put`], [`delete_range`], [`txn()`] and [`delete_keys`]: each first
//! decides whether the whole request can be applied, then applies it, and returns its [`Change`]s
//! in revision order.
//!
//! Response headers, expiry of leases, permissions, quota, watchers and the disk are handled
//! elsewhere.

pub mod check;
mod compare;
mod error;
mod history;
mod index;
mod key_range;
mod key_value;
mod overlap;
mod range;
mod range_reader;
mod range_result;
mod store;
mod sweep;
#[cfg(test)]
mod tests;
mod tree_index;
mod txn;
mod write;

pub use error::KvError;
pub use history::{Found, History, HistoryError, OnPut, fetch};
pub use key_range::KeyRange;
pub use key_value::{Fields, KeyValue, field_len, put_field};
pub use range::{Page, Query};
pub use range_reader::{Chunk, Pin, RangeReader, has_revision_filters, has_sort_order};
pub use range_result::RangeResult;
pub use store::Kv;
pub use sweep::{RevisionSet, Sweep};
pub use txn::{OpCounts, TxnAnswer, read_txn, txn};
pub use write::{LeaseAttachments, WriteEffect, delete_keys, delete_range, put};

use std::sync::Arc;

/// Maximum nesting depth of transactions; the outermost counts as one.
///
/// The limit on operations also bounds the depth, but it is configurable, and the stack size is
/// not.
pub const MAX_TXN_DEPTH: usize = 16;

/// The revision of a change. Revisions order all changes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Revision {
    /// Main revision: number of the transaction.
    pub main: i64,
    /// Sub revision: number of the change within its transaction, from 0.
    pub sub: i64,
}

impl Revision {
    pub const fn new(main: i64, sub: i64) -> Self {
        Self { main, sub }
    }

    /// The smallest revision greater than this one.
    pub const fn successor(self) -> Self {
        Self::new(self.main, self.sub + 1)
    }
}

/// One change of a key, as it is stored until compaction.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    pub revision: Revision,
    pub kind: RecordKind,
}

/// The kinds of [`Record`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecordKind {
    Put(KeyValue),
    /// The key was deleted.
    Tombstone(Arc<[u8]>),
}

impl Record {
    /// The key that changed.
    pub fn key(&self) -> &[u8] {
        self.kind.key()
    }
}

impl RecordKind {
    fn key(&self) -> &[u8] {
        match self {
            RecordKind::Put(kv) => kv.key(),
            RecordKind::Tombstone(key) => key,
        }
    }
}

/// A [`Record`] and the version it replaced, for watchers, storage and replies.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Change {
    pub record: Record,
    /// The replaced version, if the key existed.
    pub previous: Option<KeyValue>,
}
