//! Reader for the write-ahead log of etcd 3.4 to 3.7, the files of `member/wal`.
//!
//! ```text
//! segment   SEQUENCE-FIRST_INDEX.wal: records, then zeros up to the allocated size
//! record    8 bytes of length, a protobuf message (type, checksum, data), padding to 8 bytes
//! ```
//!
//! Each checksum continues the one before it. A segment begins with the checksum so far, the ids and
//! the hard state, so the last few segments can be read without the others.
//!
//! # Invariant
//! [`Reader`] accepts any input without panicking and holds one record at a time, or the rest of a damaged
//! segment. A [`Summary`] describes the records before the first damage; [`remains`] finds those after it.

pub mod crc32c;
mod member_entry;
mod membership;
mod rank;
mod reader;
mod record;
mod remains;
mod summary;
#[cfg(test)]
mod tests;

pub use member_entry::{MemberEntry, MemberEntryKind, MemberRow, V2Request};
pub use membership::Membership;
pub use rank::{Ranked, TermStart, Tip, Trail, rank};
pub use reader::{Reader, SegmentName};
pub use record::{Entry, EntryKind, HardState, SnapshotMarker, frame};
pub use remains::{Remnant, remains};
pub use summary::{Damage, End, Patch, Summary};

/// Why a segment was not read. What is wrong with its content is [`Damage`].
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read the log segment {segment}: {source}")]
    Io { segment: String, source: std::io::Error },
    #[error("{0:?} is not the name of a segment of etcd's log")]
    Name(String),
}
