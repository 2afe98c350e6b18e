//! A file that has a temporary name until it is complete.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use super::SnapshotError;
use crate::storage::disk::{self, Clock, File, Job, Throttle};
use crate::util::simulated;

/// Removed when dropped, unless it has been published.
pub struct Temporary {
    file: File,
    throttle: Throttle,
    path: PathBuf,
    dir: PathBuf,
    published: bool,
}

impl Temporary {
    pub(super) fn create(dir: &Path) -> Result<Self, SnapshotError> {
        let path = dir.join(format!("{:016x}.snap.tmp", simulated::random_number()));
        let file = File::create_new(&path).map_err(SnapshotError::io("create", &path))?;
        let throttle = Throttle::urgent(Job::LARGE_FILE, Clock::of(dir));
        Ok(Self { file, throttle, path, dir: dir.to_owned(), published: false })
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
        let written = self.file.write(bytes)?;
        self.throttle.after_write(&self.file, written)?;
        Ok(written)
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
