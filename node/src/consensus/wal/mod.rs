//! The write-ahead log: raft's entries and hard state, and snapshot markers.
//!
//! # Format
//! The log is a sequence of segment files. It holds raft's entries, its hard state (term, vote,
//! commit) and a marker for every snapshot. A vote or an acknowledgement may be sent only after
//! [`Wal::sync`] has returned. All other data of the member can be rebuilt from the log and a
//! snapshot file.
//!
//! ```text
//! 0000000000000007-00000000000186a0.wal          sequence number - first index
//! ┌──────────┬────────────────┬───────┬───────┬───────────────────────────┐
//! │ preamble │ segment header │ batch │ batch │ zeros, written in advance │
//! └──────────┴────────────────┴───────┴───────┴───────────────────────────┘
//! ```
//!
//! Appends are collected in memory. One `sync` writes them as **one record**, followed by
//! one `fdatasync`. A record is only begun when the one before it is durable, so a crash can damage
//! at most one record, and nothing can follow it. Recovery relies on this: a damaged record that is
//! followed by other data was not torn by a crash.
//!
//! Followers that lag and rebuilds of the applied state read entries from the segments (`spans`).
//!
//! # Invariants
//! - A file gets its segment name only when it consists of a header and zeros, and is durable. So
//!   `fdatasync` need not write metadata, except after large records, when the zeros are only
//!   allocated (`zeros`).
//! - Every checksum includes the segment's random epoch and the previous checksum, across segments.
//!   So old bytes of a recycled file, a misplaced record or a missing segment are always detected.
//! - A segment's header repeats the hard state and the last snapshot marker. So an old segment is
//!   only needed for its entries, and is deleted when a snapshot covers them.
//! - The log is truncated only up to a durable snapshot marker, whatever the caller requests.
//! - Only a torn tail (see `tail.rs`) is repaired, and a copy of it is kept. Any other damage is an
//!   error that names file and offset, and no file is changed: a log that silently lost its end
//!   would make a voter forget what it acknowledged.
//! - After an error of a write or a sync, every later call fails. The state of the kernel's pages
//!   is unknown then, and a second `fsync` may report success wrongly. The caller ends the process.
//!
//! # Responsibilities of other modules
//! One thread uses a [`Wal`]; only the preparation of the next segment runs on another thread.
//! `storage::data_dir` locks the directory. `storage::snapshot_file` writes and verifies the
//! snapshots. The contents of entries concern only raft and `state::apply`.

use std::io;
use std::path::{Path, PathBuf};

use raft::eraftpb::{ConfState, HardState, SnapshotMetadata};

use crate::util::faults::DiskFaults;

mod batch;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod record;
mod recover;
mod segment;
mod spans;
mod spare;
mod state;
mod tail;
#[cfg(test)]
mod tests;
mod writer;
mod zeros;

pub(crate) use recover::{inspect, is_ours};
pub use writer::Wal;

/// Version of the file format written by this program, and the only one it reads.
pub const FORMAT_VERSION: u32 = 1;

/// The cluster, member and data directory that a log belongs to. They never change for a data
/// directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster_id: u64,
    pub member_id: u64,
    /// Random, generated with the directory. It distinguishes a member from the same member after
    /// its data was deleted.
    pub directory_id: [u8; 16],
}

/// Records in the log that a snapshot exists, and its configuration.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SnapshotMarker {
    pub index: u64,
    pub term: u64,
    pub conf_state: ConfState,
}

impl From<&SnapshotMetadata> for SnapshotMarker {
    fn from(meta: &SnapshotMetadata) -> Self {
        Self { index: meta.index, term: meta.term, conf_state: meta.get_conf_state().clone() }
    }
}

/// Options of a log.
#[derive(Clone, Copy, Debug)]
pub struct WalOptions {
    /// Size of a segment file. A record that is too large for it gets a larger file.
    pub segment_bytes: u64,
    /// Skips every sync. Acknowledged data may be lost when the machine fails, but not when the
    /// process does. For tests and temporary clusters.
    pub unsafe_no_fsync: bool,
    /// Simulated disk faults; `None` in production.
    pub faults: Option<&'static DiskFaults>,
}

impl Default for WalOptions {
    fn default() -> Self {
        Self { segment_bytes: 64 << 20, unsafe_no_fsync: false, faults: None }
    }
}

/// The contents of a log when it was opened.
#[derive(Clone, Debug)]
pub struct Recovered {
    pub identity: Identity,
    pub hard_state: HardState,
    /// The first index and the term of each run of entries with one term, oldest first.
    pub terms: Vec<(u64, u64)>,
    /// The first index that the log has an entry for.
    pub first_index: u64,
    /// The index of the last entry, or of the snapshot if no entry follows it.
    pub last_index: u64,
    /// The snapshot markers in the remaining segments, oldest first. A complete snapshot file that
    /// is newer than all of them was published just before a crash. Whoever loads it must write its
    /// marker before appending anything else.
    pub markers: Vec<SnapshotMarker>,
    /// Set if a torn tail was removed: one sentence for the server's log.
    pub repaired: Option<String>,
}

impl Recovered {
    /// The term at `index`, if the log has an entry or a marker there.
    pub fn term_at(&self, index: u64) -> Option<u64> {
        let marker = self.markers.iter().rev().find(|marker| marker.index == index);
        let run = self.terms.iter().rev().find(|(first, _)| *first <= index);
        let entry = run.filter(|_| index <= self.last_index).map(|(_, term)| *term);
        entry.or(marker.map(|marker| marker.term))
    }
}

/// Why the log cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum WalError {
    #[error("write-ahead log: cannot {op} {}: {source}", path.display())]
    Io { op: &'static str, path: PathBuf, source: io::Error },
    #[error(
        "write-ahead log: {} is corrupt at offset {offset}: {why}; the file was left as it is",
        file.display()
    )]
    Corrupt { file: PathBuf, offset: u64, why: String },
    #[error(
        "write-ahead log: {} has format version {found}, this binary reads version {supported}: start the release that wrote it, or a later one",
        file.display()
    )]
    UnsupportedVersion { file: PathBuf, found: u32, supported: u32 },
    #[error("write-ahead log: {} already holds a log", dir.display())]
    AlreadyExists { dir: PathBuf },
    #[error("write-ahead log: {} holds no log", dir.display())]
    Missing { dir: PathBuf },
    #[error(
        "write-ahead log: {} belongs to {found:?}, the segments before it to {expected:?}",
        file.display()
    )]
    WrongIdentity { file: PathBuf, expected: Box<Identity>, found: Box<Identity> },
    #[error(
        "write-ahead log: entries from index {needed} are needed, but the log begins at {first}"
    )]
    MissingEntries { needed: u64, first: u64 },
    #[error(
        "write-ahead log: an entry with index {index} cannot be written: the log ends at {last}, \
         and a snapshot covers it up to {snapshot}"
    )]
    OutOfOrder { index: u64, last: u64, snapshot: u64 },
    #[error("write-ahead log: {bytes} bytes are too many for one record")]
    TooLarge { bytes: usize },
    #[error("write-ahead log: an earlier error made it unusable")]
    Poisoned,
}

impl WalError {
    /// For `map_err`: the operation that failed, and its path.
    fn io(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { op, path: path.to_owned(), source }
    }

    fn corrupt(file: &Path, offset: usize, why: impl Into<String>) -> Self {
        Self::Corrupt { file: file.to_owned(), offset: offset as u64, why: why.into() }
    }
}
