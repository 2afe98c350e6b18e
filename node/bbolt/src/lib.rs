//! Reader and writer for bbolt files, the format of etcd's database.
//!
//! ```text
//! page 0, 1   meta pages: root page of the bucket tree, with a checksum; the newer one is valid
//! others      leaf and branch pages of B+ trees; a page may overflow into the following ones
//! ```
//!
//! Each bucket is a B+ tree. A leaf element of the bucket tree holds its root page, or, for a small
//! *inline* bucket, the only page itself.
//!
//! Only the meta pages have a checksum. Damage elsewhere is detected by the SHA-256 after a backup.
//!
//! # Invariants
//! - [`Reader`] accepts any input without panicking. It checks that each page lies within the file
//!   and is used only once, and that keys ascend. So reading always ends, and needs no more memory
//!   than the largest page with its overflow.
//! - [`Writer`] requires keys in ascending order and keeps one page per tree level in memory. Every
//!   branch page has at least two children, which bbolt relies on when it deletes keys.

pub mod format;
mod reader;
#[cfg(test)]
mod tests;
mod writer;

pub use reader::{Entries, Reader, Salvaged, transaction};
pub use writer::{Head, Writer};

/// Why a file cannot be read or written.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {0} the database file: {1}")]
    Io(&'static str, #[source] std::io::Error),
    #[error("this is not a database of etcd: no valid meta page ({0})")]
    NoMeta(&'static str),
    #[error("the database file ends after {found} bytes, its meta page names {needed}")]
    Truncated { found: u64, needed: u64 },
    #[error("page {page} of the database file is damaged: {why}")]
    Page { page: u64, why: &'static str },
    #[error("a key of {0} bytes cannot be stored")]
    KeyLength(usize),
    #[error("a value of {0} bytes cannot be stored")]
    ValueLength(usize),
    #[error("the keys of a bucket must be in ascending order")]
    OutOfOrder,
}
