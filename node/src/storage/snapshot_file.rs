//! The format of snapshots, on disk and between members.
//!
//! ```text
//! <index>-<term>.snap
//! ┌──────────┬─────────────┬────────────────────────────────────┬────────┐
//! │ preamble │ meta blocks │ blocks of items, in revision order │ footer │
//! └──────────┴─────────────┴────────────────────────────────────┴────────┘
//! ```
//!
//! The meta section holds index, term, configuration and the meta rows (leases, members, alarms …),
//! which are opaque bytes here. The [`Format`] in the preamble says what an item is. The items are
//! one stream, divided into blocks of at most 64 KiB. An item may span many blocks. Every block has
//! a checksum over its number and contents. The footer repeats index and term, and holds the number
//! of items and the SHA-256 of everything before it.
//!
//! # Invariants
//! - A file gets its final name when it is complete and durable. A file with a temporary name was
//!   left by a crash, and is removed.
//! - [`SnapshotReader::open`] reads and verifies the whole file before it returns anything, and
//!   every block is verified again when it is read. So no data of a damaged file is used.
//! - Writing and reading need memory for one block and one item, not for the file. Only the meta
//!   section is in memory as a whole.
//!
//! `snapshots` decides what is in a snapshot, and which ones are kept.

use std::io;
use std::path::{Path, PathBuf};

use raft::eraftpb::ConfState;
use text::order::Order as _;

use super::disk;
use crate::state::mvcc::Revision;

mod block;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
mod meta;
mod reader;
mod temporary;
#[cfg(test)]
mod tests;
mod writer;

pub use reader::SnapshotReader;
pub use writer::SnapshotWriter;

/// The newest format version. This program reads the earlier one, too.
pub const FORMAT_VERSION: u32 = Format::Runs as u32;

/// What the items of a snapshot are. The number is the format version.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The records themselves.
    Records = 1,
    /// The runs of the store, most of which name a record file; then the checksums of all records.
    Runs = 2,
}

/// The meta section of a snapshot.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct SnapshotMeta {
    /// Index of the last entry whose effects are included.
    pub index: u64,
    pub term: u64,
    pub conf_state: ConfState,
    pub kv_revision: i64,
    /// The compact revision.
    pub compacted: i64,
    /// Further replicated state as opaque bytes, by tag.
    pub tables: Vec<(u8, Vec<u8>)>,
}

impl SnapshotMeta {
    /// The contents of the table with this tag.
    pub fn table(&self, tag: u8) -> Option<&[u8]> {
        self.tables.iter().find(|(found, _)| *found == tag).map(|(_, bytes)| &bytes[..])
    }
}

/// A complete snapshot file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotInfo {
    pub path: PathBuf,
    pub index: u64,
    pub term: u64,
    pub size: u64,
}

/// Size and SHA-256 of all bytes of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fingerprint {
    pub size: u64,
    pub sha256: [u8; 32],
}

/// The name of a snapshot file, whose contents are not verified.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SnapshotName {
    pub path: PathBuf,
    pub index: u64,
    pub term: u64,
}

/// Why a snapshot cannot be written, read or received.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    #[error("snapshot: cannot {op} {}: {source}", path.display())]
    Io { op: &'static str, path: PathBuf, source: io::Error },
    #[error("snapshot: {} is corrupt at offset {offset}: {why}", file.display())]
    Corrupt { file: PathBuf, offset: u64, why: String },
    #[error(
        "snapshot: {} has format version {found}, this binary reads versions up to {supported}: start the release that wrote it, or a later one",
        file.display()
    )]
    UnsupportedVersion { file: PathBuf, found: u32, supported: u32 },
    #[error("snapshot: record {after:?} follows {before:?}, but revisions must increase")]
    RecordOutOfOrder { before: Revision, after: Revision },
}

impl SnapshotError {
    /// Whether the file itself is at fault.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Io { source, .. } => source.raw_os_error() == Some(nix::libc::EIO),
            Self::Corrupt { .. } | Self::RecordOutOfOrder { .. } => true,
            Self::UnsupportedVersion { .. } => false,
        }
    }

    /// For `map_err`: the operation that failed, and its path.
    pub(super) fn io(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { op, path: path.to_owned(), source }
    }

    fn corrupt(file: &Path, offset: u64, why: impl Into<String>) -> Self {
        Self::Corrupt { file: file.to_owned(), offset, why: why.into() }
    }
}

/// All snapshot files in `dir`, newest first, judged by their names alone.
pub fn list(dir: &Path) -> Result<Vec<SnapshotName>, SnapshotError> {
    let mut names = Vec::new();
    for path in file_paths(dir)? {
        let name = path.file_name().and_then(|name| name.to_str()).and_then(parse_name);
        if let Some((index, term)) = name {
            names.push(SnapshotName { path, index, term });
        }
    }
    names.order_by_key(|name| std::cmp::Reverse((name.index, name.term)));
    Ok(names)
}

/// The file of the snapshot with this index and term.
pub fn path(dir: &Path, index: u64, term: u64) -> PathBuf {
    dir.join(file_name(index, term))
}

/// Removes unfinished snapshots that a crash has left. Call it only while no snapshot is being
/// written.
pub fn sweep(dir: &Path) -> Result<Vec<PathBuf>, SnapshotError> {
    let mut temporary = file_paths(dir)?;
    temporary.retain(|path| path.extension().is_some_and(|extension| extension == "tmp"));
    remove(dir, &temporary)?;
    Ok(temporary)
}

fn file_name(index: u64, term: u64) -> String {
    format!("{index:016x}-{term:016x}.snap")
}

/// Accepts only the exact form that [`file_name`] produces.
fn parse_name(name: &str) -> Option<(u64, u64)> {
    let (index, term) = name.strip_suffix(".snap")?.split_once('-')?;
    let index = u64::from_str_radix(index, 16).ok()?;
    let term = u64::from_str_radix(term, 16).ok()?;
    (file_name(index, term) == name).then_some((index, term))
}

fn file_paths(dir: &Path) -> Result<Vec<PathBuf>, SnapshotError> {
    disk::list(dir).map_err(SnapshotError::io("list directory", dir))
}

/// Removes files of `dir` durably.
pub(super) fn remove(dir: &Path, paths: &[PathBuf]) -> Result<(), SnapshotError> {
    for path in paths {
        disk::remove_file(path).map_err(SnapshotError::io("remove", path))?;
    }
    if paths.is_empty() {
        return Ok(());
    }
    sync_names(dir)
}

/// Makes the names of the files in `dir` durable.
pub fn sync_names(dir: &Path) -> Result<(), SnapshotError> {
    disk::sync_directory(dir).map_err(SnapshotError::io("sync directory", dir))
}
