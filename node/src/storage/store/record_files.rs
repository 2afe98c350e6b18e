//! The files that hold all but the smallest runs of records, beside sled.
//!
//! sled writes a page again whenever it splits or consolidates it, and so writes each byte about
//! three times. A file is written once and never changed. Its index is a cell in sled.
//!
//! # Invariant
//! A file is complete before its index is in sled, and is removed after the removal of the index was
//! flushed. So a killed process can leave orphan files only, which the next startup removes. The
//! files are not synced. After a power loss their checksums may fail, and the store is rebuilt as
//! after any other damage.

use std::collections::HashSet;
use std::io::Write as _;
use std::ops::Range;
use std::os::unix::fs::FileExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use nix::fcntl::{PosixFadviseAdvice, posix_fadvise};
use nix::libc::{EMFILE, ENFILE};

use super::StoreError;

/// Attempts and pause while connections have taken all file descriptors. Together they outlast
/// connections that send nothing.
const OPEN_TRIES: u32 = 300;
const OPEN_PAUSE: Duration = Duration::from_millis(50);

/// The files of one database, by their ids.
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

    pub(super) fn write(&self, id: u64, value: &[u8]) -> Result<(), StoreError> {
        let path = self.path(id);
        with_descriptor(|| write_file(&path, value))
            .map_err(|error| StoreError::io("write", &path, error))
    }

    /// A part of a file. A file that cannot be read counts as damage, as sled's do, so that the store
    /// is rebuilt.
    pub(super) fn read(&self, id: u64, range: Range<usize>) -> Result<Vec<u8>, StoreError> {
        let (path, mut bytes) = (self.path(id), vec![0; range.len()]);
        let file = with_descriptor(|| fs::File::open(&path));
        let read = file.and_then(|file| file.read_exact_at(&mut bytes, range.start as u64));
        read.map(|()| bytes).map_err(|error| match lacks_descriptor(&error) {
            true => StoreError::io("read", &path, error),
            false => StoreError::Damaged(format!("{}: {error}", path.display())),
        })
    }

    pub(super) fn remove(&self, id: u64) -> Result<(), StoreError> {
        let path = self.path(id);
        fs::remove_file(&path).map_err(|error| StoreError::io("remove", &path, error))
    }

    /// Removes the orphans.
    pub(super) fn remove_all_except(&self, used: &[u64]) -> Result<(), StoreError> {
        let used: HashSet<_> = used.iter().map(|id| self.path(*id)).collect();
        let removed = fs::read_dir(&self.dir).and_then(|mut entries| {
            entries.try_for_each(|entry| match entry?.path() {
                path if used.contains(&path) => Ok(()),
                path => fs::remove_file(path),
            })
        });
        removed.map_err(|error| StoreError::io("remove unused files in", &self.dir, error))
    }

    fn path(&self, id: u64) -> PathBuf {
        self.dir.join(format!("{id:016x}"))
    }
}

/// Writes a file and starts its writeback. The kernel would otherwise collect gigabytes and write
/// them at once, and syncs of the log would wait for more than a second.
fn write_file(path: &Path, value: &[u8]) -> io::Result<()> {
    let mut file = fs::File::create(path)?;
    file.write_all(value)?;
    let _ = posix_fadvise(&file, 0, 0, PosixFadviseAdvice::POSIX_FADV_DONTNEED);
    Ok(())
}

/// Repeats `access` for a while, as long as it gets no file descriptor.
fn with_descriptor<T>(mut access: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..OPEN_TRIES {
        match access() {
            Err(error) if lacks_descriptor(&error) => std::thread::sleep(OPEN_PAUSE),
            done => return done,
        }
    }
    access()
}

fn lacks_descriptor(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(EMFILE | ENFILE))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_descriptors_is_waited_out() {
        for (code, succeeds) in [(EMFILE, true), (nix::libc::EIO, false)] {
            let mut failure = Some(io::Error::from_raw_os_error(code));
            assert_eq!(with_descriptor(|| failure.take().map_or(Ok(()), Err)).is_ok(), succeeds);
        }
    }
}
