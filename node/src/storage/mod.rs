//! The files below a data directory: the applied state in sled, snapshots, locks and permissions.
//!
//! Acknowledged writes do not depend on these files, but on the write-ahead log. The sled directory
//! may be deleted at any time; it is rebuilt from the snapshot and the log.

pub(crate) mod codec;
pub mod data_dir;
pub(crate) mod disk;
pub(crate) mod files;
pub mod filesystem;
pub mod record_codec;
pub mod snapshot_file;
pub mod snapshots;
pub mod store;
