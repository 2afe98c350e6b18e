//! The files below a data directory: the applied state in sled, snapshots, locks and permissions.
//!
//! An acknowledged write is in the write-ahead log or in a snapshot. The directory of the applied
//! state may be deleted while a member is down; it is rebuilt from those two.

pub(crate) mod codec;
pub mod data_dir;
pub(crate) mod disk;
pub(crate) mod files;
pub mod record_codec;
pub mod snapshot_file;
pub mod snapshots;
pub mod store;
