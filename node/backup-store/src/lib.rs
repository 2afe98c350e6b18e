//! The backup store: snapshots of any etcd, and every change between them. docs/backup-store.md has the format.
//!
//! ```text
//! etcd ─▶ follow ─▶ writer ─▶ storage (directory, S3) ─▶ catalog ─┬▶ restore ─▶ replay ─▶ snapshot file
//!                                                                └▶ coverage ─▶ status, axis
//! ```
//!
//! # Invariants
//! - Within a *timeline* no revision is missing. Whatever breaks that starts a new one, with a snapshot.
//! - A file has its name only when it is complete, and only `store.json` and `lock` ever change.
//! - The state at a time has no write that was made after that time.

mod at;
mod axis;
mod catalog;
mod clock;
mod coverage;
mod deletions;
mod emptied;
mod encryption;
mod follow;
mod format;
#[cfg(test)]
mod fuzz;
mod origin;
mod replay;
mod restore;
mod status;
mod storage;
#[cfg(test)]
mod tests;
mod writer;

pub use at::{At, time_text};
pub use catalog::Store;
pub use encryption::Recipient;
pub use follow::{Event, Options, back_up};
pub use format::Snapshot;
pub use origin::Origin;
pub use replay::{Selection, excerpt, rewind};
pub use restore::{Request, Restored};
pub use status::{Latest, Status};
pub use storage::{is_store, is_store_file};

/// Why a store cannot be written or read.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {action} {name}: {cause}")]
    Io { action: &'static str, name: String, cause: std::io::Error },
    #[error("{0} is missing")]
    Missing(String),
    #[error("{0} is damaged ({1})")]
    Damaged(String, String),
    #[error("{0}; the last revision before it is --at {1}")]
    CutShort(Box<Error>, i64),
    #[error("it has the format {0}, of a later etcd-tui: upgrade this program")]
    LaterFormat(u64),
    #[error("another backup is writing to it: stop that one, or choose another place")]
    Locked,
    #[error(
        "it is a backup of {cluster}, which is another cluster because {reason}: choose another place, or add --force to continue this store"
    )]
    OtherCluster { cluster: String, reason: protocol::identity::Reason },
    #[error("it has no snapshot: check the path, or wait for the first one")]
    Empty,
    #[error("it is encrypted: name the file with its private key with --identity")]
    NoIdentity,
    #[error("{0} is encrypted to another key than those of --identity")]
    WrongIdentity(String),
    #[error("{0}")]
    Credentials(String),
    #[error("cannot use S3 at {0}")]
    S3(Box<storage::Rejection>),
    #[error("{0}")]
    Refused(String),
    #[error(transparent)]
    Database(#[from] node::backup::Error),
    #[error(transparent)]
    Cluster(#[from] client::Failure),
}

type Result<T, E = Error> = std::result::Result<T, E>;

impl Error {
    fn io(action: &'static str, name: impl ToString) -> impl Fn(std::io::Error) -> Self {
        move |cause| Self::Io { action, name: name.to_string(), cause }
    }

    fn of_file(name: &str) -> impl Fn(format::Flaw) -> Self {
        move |flaw| match flaw {
            format::Flaw::Read(cause) => Self::io("read", name)(cause),
            flaw => Self::Damaged(name.to_owned(), flaw.to_string()),
        }
    }

    /// Whether the way to the files is at fault, so that a later attempt may succeed.
    pub fn is_temporary(&self) -> bool {
        matches!(self, Self::Io { .. } | Self::S3(_))
    }

    /// Whether the files are at fault, and not the way to them.
    fn is_damage(&self) -> bool {
        matches!(self, Self::Missing(_) | Self::Damaged(..) | Self::CutShort(..))
    }
}
