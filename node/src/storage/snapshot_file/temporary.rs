//! A file that has a temporary name until it is complete.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::SnapshotError;
use crate::storage::disk::{self, File};
use crate::util::simulated;

/// The file is synced in steps of this size. A sync of the log waits for the data that the disk has
/// queued, and one sync at the end would queue the whole file.
const SYNC_BYTES: usize = 2 << 20;

/// Removed when dropped, unless it has been published.
#[derive(Debug)]
pub struct Temporary {
    file: File,
    unsynced: usize,
    path: PathBuf,
    dir: PathBuf,
    published: bool,
}

impl Temporary {
    pub(super) fn create(dir: &Path) -> Result<Self, SnapshotError> {
        let path = dir.join(format!("{:016x}.snap.tmp", simulated::random_number()));
        let file = File::create_new(&path).map_err(SnapshotError::io("create", &path))?;
        Ok(Self { file, unsynced: 0, path, dir: dir.to_owned(), published: false })
    }

    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Makes the file durable, and gives it its final name.
    pub(super) fn publish(mut self, file_name: &str) -> Result<PathBuf, SnapshotError> {
        self.file.sync_all().map_err(SnapshotError::io("sync", &self.path))?;
        let path = self.dir.join(file_name);
        disk::rename(&self.path, &path).map_err(SnapshotError::io("rename", &self.path))?;
        self.published = true;
        disk::sync_directory(&self.dir).map_err(SnapshotError::io("sync directory", &self.dir))?;
        Ok(path)
    }
}

impl Write for Temporary {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced >= SYNC_BYTES {
            self.file.sync_all()?;
            self.unsynced = 0;
        }
        self.file.write(bytes).inspect(|written| self.unsynced += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Drop for Temporary {
    fn drop(&mut self) {
        if !self.published {
            // If this fails, the next startup removes the file.
            let _ = disk::remove_file(&self.path);
        }
    }
}
