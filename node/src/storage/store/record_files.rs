//! Very large records, each in a file of its own beside sled's.
//!
//! sled writes a page again whenever it splits or consolidates it, and so writes each byte about
//! three times. A file is written once. sled keeps the record's key, and thereby decides whether the
//! record exists.
//!
//! # Invariant
//! A file is complete before its key is in sled, and is removed after the key's removal was flushed.
//! So a killed process leaves at most files without a key: they are overwritten when the log is
//! applied again, or dropped by the next defragmentation. The files are not synced. After a power
//! loss their checksums may fail, and the store is rebuilt as after any other damage.

use std::fs;
use std::path::{Path, PathBuf};

use super::{StoreError, cell};

/// The files of one database, by the keys of their cells.
pub(super) struct RecordFiles {
    dir: PathBuf,
}

impl RecordFiles {
    /// The files of the database in `database`.
    pub(super) fn open(database: &Path) -> Result<Self, StoreError> {
        let dir = database.join("records");
        fs::create_dir_all(&dir).map_err(|error| StoreError::io("create", &dir, error))?;
        Ok(Self { dir })
    }

    pub(super) fn write(&self, key: &[u8], value: &[u8]) -> Result<(), StoreError> {
        let path = self.path(key)?;
        fs::write(&path, value).map_err(|error| StoreError::io("write", &path, error))
    }

    /// The value as it was written, with its checksum. A file that cannot be read counts as damage, as
    /// sled's do, so that the store is rebuilt.
    pub(super) fn read(&self, key: &[u8]) -> Result<Vec<u8>, StoreError> {
        let path = self.path(key)?;
        fs::read(&path).map_err(|error| StoreError::Damaged(format!("{}: {error}", path.display())))
    }

    pub(super) fn remove(&self, key: &[u8]) -> Result<(), StoreError> {
        let path = self.path(key)?;
        fs::remove_file(&path).map_err(|error| StoreError::io("remove", &path, error))
    }

    fn path(&self, key: &[u8]) -> Result<PathBuf, StoreError> {
        match cell::parse_record_key(key) {
            Some((at, false)) => Ok(self.dir.join(format!("{}.{}", at.main, at.sub))),
            _ => Err(StoreError::Damaged("only a record can be in a file".into())),
        }
    }
}
