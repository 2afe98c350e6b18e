//! Hashes of the key space, for comparing members.
//!
//! A hash does not depend on which records a member has physically removed, so members agree before
//! and after defragmentation. There are two kinds of hashes: see [`Coverage`].

use std::ops::ControlFlow;

use etcd_log::crc32c;

use crate::context::ServerContext;
use crate::state::mvcc::KvError;
use crate::storage::record_codec;
use crate::storage::store::StoreError;

/// The records up to the hashed revision that a hash covers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Coverage {
    /// The version of each key that is visible at that revision. Compacting to that revision or an
    /// earlier one removes none of them, so the hash of a revision never changes. For clients.
    Visible,
    /// All versions that can still be read, including old ones. Equal on all members that are
    /// compacted to the same revision. For the corruption check.
    History,
}

/// The result of `HashKV`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Hashed {
    pub hash: u32,
    pub compact_revision: i64,
    pub revision: i64,
    /// The store's revision at the time of hashing.
    pub current_revision: i64,
}

/// The hash of another member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemberHash {
    pub member: u64,
    pub hash: u32,
    pub compact_revision: i64,
    /// The member's current revision.
    pub current_revision: i64,
}

/// Why a hash could not be computed.
#[derive(Debug, thiserror::Error)]
pub enum HashError {
    #[error(transparent)]
    Revision(#[from] KvError),
    #[error(transparent)]
    Store(#[from] StoreError),
}

/// Hashes up to `revision` (0: the current one). As in etcd, if the store is compacted to exactly
/// that revision, [`Coverage::Visible`] reports the compaction before. Reads the whole store: call
/// it where blocking is allowed.
pub fn hash_kv(
    member: &ServerContext,
    revision: i64,
    coverage: Coverage,
) -> Result<Hashed, HashError> {
    let turn = member.sweeper.turn(&member.state, &member.store);
    let mut pause = member.store.pause_compaction();
    let (revision, current_revision, compacted, compact_revision) = {
        let state = member.state.read();
        let (current, compacted) = (state.kv.revision(), state.kv.compacted());
        let requested = revision;
        let revision = if revision <= 0 { current } else { revision };
        if revision < compacted {
            return Err(KvError::Compacted.into());
        }
        if revision > current {
            return Err(KvError::FutureRevision.into());
        }
        match coverage {
            Coverage::Visible => {
                let before = state.kv.compacted_before(requested);
                (revision, current, revision, before)
            }
            Coverage::History => (revision, current, compacted, compacted),
        }
    };
    pause.allow_compaction(compacted);
    let keep = turn.list(compacted)?;
    let mut keep = keep.iter().copied().peekable();
    // Starts with a constant, as etcd's does: JSON would omit the hash 0 of an empty store.
    let mut hash = crc32c::crc32c(b"key");
    let mut buffer = Vec::new();
    pause.scan(revision, &mut |record| {
        let at = record.revision;
        while keep.next_if(|kept| *kept < at).is_some() {}
        if at.main > compacted || keep.peek() == Some(&at) {
            buffer.clear();
            let value = record_codec::encode_head(record, &mut buffer);
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &buffer), value);
        }
        ControlFlow::Continue(())
    })?;
    drop(pause);
    // As in etcd, -1 before the first compaction.
    let compact_revision = if compact_revision == 0 { -1 } else { compact_revision };
    Ok(Hashed { hash, compact_revision, revision, current_revision })
}
