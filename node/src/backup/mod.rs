//! Backups: snapshots of a cluster as etcd database files, for `snapshot save`, `status` and
//! `restore`.
//!
//! | module | what it does |
//! |---|---|
//! | `buckets` | maps the applied state to etcd's buckets and back |
//! | [`export`] | writes the state of a running member to a file |
//! | [`file`] | opens a file and verifies its trailing SHA-256 |
//! | [`progress`] | counts the bytes read from a file |
//! | [`mod@status`] | summarizes a file, as `snapshot status` prints it |
//! | [`mod@restore`] | creates the data directory of a member of a new cluster from a file |
//! | [`tail`], `request` | apply the committed entries of etcd's log that its database lacks |
//! | [`examination`], `overlap` | check etcd's database, log and snapshots against each other |
//! | [`rebuild`], [`salvage`] | make a file from etcd's data directory, and from a damaged one |
//! | [`rows`] | reads and replaces the versions of keys in a file |
//! | [`offline`] | exports or defragments the data directory of a stopped member |
//!
//! `api::snapshot` sends backups to clients.
//!
//! # Invariants
//! - A file contains the state at exactly one log index, and exactly the history that compaction
//!   keeps. So the files of two members at the same index differ only in member-specific data.
//! - A restore reads and validates the whole file first, and renames a directory to its final name
//!   only when its contents are durable. A damaged file leaves no partial data directory.
//! - The file does not contain the cluster version: etcd 3.5 refuses to start with a later one, and
//!   every cluster sets it again within seconds of its start.

mod buckets;
pub mod examination;
pub mod export;
pub mod file;
#[cfg(any(test, feature = "fuzz"))]
pub mod fuzz;
pub mod offline;
mod overlap;
pub mod progress;
pub mod rebuild;
mod request;
pub mod restore;
pub mod rows;
pub mod salvage;
pub mod status;
pub mod tail;
#[cfg(test)]
mod tests;

pub use offline::{defragment, export as export_member};
pub use progress::Progress;
pub use restore::{RestoreOptions, Restored, restore};
pub use status::{Status, status, verify};

use std::io;
use std::path::{Path, PathBuf};

use crate::bootstrap;
use crate::consensus::wal::WalError;
use crate::storage::data_dir::DataDirError;
use crate::storage::snapshot_file::SnapshotError;
use crate::storage::store::StoreError;

/// Why a backup cannot be made, read or restored.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {op} {}: {source}", path.display())]
    Io { op: &'static str, path: PathBuf, source: io::Error },
    #[error(transparent)]
    Database(#[from] bbolt::Error),
    #[error("bucket {bucket:?} of the database file holds an entry that cannot be read: {why}")]
    Entry { bucket: &'static str, why: &'static str },
    #[error("the history changed during a backup: try again, or query another member")]
    Changed,
    #[error("snapshot missing hash but --skip-hash-check=false")]
    NoHash,
    #[error("the file is truncated: {0} bytes follow its last page, but its SHA-256 has 32")]
    CutOff(u64),
    #[error("expected sha256 {expected}, got {found}: the snapshot file is damaged")]
    WrongHash { expected: String, found: String },
    #[error("data-dir \"{}\" not empty or could not be read", .0.display())]
    DataDirNotEmpty(PathBuf),
    #[error("wal-dir \"{}\" exists", .0.display())]
    WalDirExists(PathBuf),
    #[error("couldn't find local name \"{0}\" in the initial cluster configuration")]
    NameNotInCluster(String),
    #[error("revision {revision} cannot be raised by {by}")]
    BumpTooLarge { revision: i64, by: u64 },
    #[error(
        "a record of revision {0} in the database file has revisions that contradict each other"
    )]
    Contradiction(i64),
    #[error(transparent)]
    Flaw(examination::Flaw),
    #[error("the database is missing or empty")]
    NoDatabase,
    #[error("neither the database nor the log has a readable key")]
    NothingLeft,
    #[error("{} contains no data of a member", .0.display())]
    NoMember(PathBuf),
    #[error("there is no log in {}: name the member's --wal-dir if it has one", .0.display())]
    NoLog(PathBuf),
    #[error(transparent)]
    Snapshot(#[from] SnapshotError),
    #[error(transparent)]
    EtcdLog(#[from] etcd_log::Error),
    #[error(transparent)]
    Wal(#[from] WalError),
    #[error(transparent)]
    DataDir(#[from] DataDirError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Bootstrap(#[from] bootstrap::Error),
}

impl Error {
    /// Whether the contents of a database are at fault.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Database(error) => !matches!(error, bbolt::Error::Io(..)),
            error => matches!(
                error,
                Self::Entry { .. }
                    | Self::Contradiction(_)
                    | Self::Flaw(_)
                    | Self::NoDatabase
                    | Self::WrongHash { .. }
                    | Self::CutOff(_)
            ),
        }
    }

    /// For `map_err`: the failed operation and its path.
    fn io(op: &'static str, path: &Path) -> impl FnOnce(io::Error) -> Self {
        move |source| Self::Io { op, path: path.to_owned(), source }
    }
}

/// A temporary directory, removed with its contents on drop.
struct TemporaryDirectory(PathBuf);

impl Drop for TemporaryDirectory {
    fn drop(&mut self) {
        if self.0.exists()
            && let Err(error) = std::fs::remove_dir_all(&self.0)
        {
            tracing::warn!(path = %self.0.display(), %error, "cannot remove a temporary directory");
        }
    }
}
