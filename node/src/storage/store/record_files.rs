//! The files that hold all but the smallest runs of records.
//!
//! sled writes a page again whenever it splits or consolidates it, and so writes each byte about
//! three times. A byte of a file is written once: only the newest file grows, and no file changes
//! otherwise. So the store and the snapshots can share files by hard links. The index of a file is
//! a cell in sled, or an item of a snapshot.
//!
//! # Invariant
//! Bytes are in their file before an index in sled names them, and a file is removed after the
//! removal of its index was flushed. So a killed process can leave orphans only, which the next
//! startup removes. A file is synced at the latest when a snapshot takes it. After a power loss the
//! checksums of newer files may fail, and the store is rebuilt as after any other damage.

use std::collections::HashSet;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::libc::{EMFILE, ENFILE};

use super::StoreError;
use crate::storage::disk::{self, File};
use crate::storage::files::blames_the_machine;
use crate::util::pieces::Pieces;

/// Attempts and pause while connections have taken all file descriptors. Together they outlast
/// connections that send nothing.
const OPEN_TRIES: u32 = 300;
const OPEN_PAUSE: Duration = Duration::from_millis(50);
/// A file is written back and verified in steps of this size, because clients wait behind each.
pub(super) const STEP_BYTES: usize = 256 << 10;

/// Bytes for the end of a file; at offset 0 they create it.
pub(in crate::storage) struct FileWrite {
    pub id: u64,
    pub offset: usize,
    pub bytes: Pieces,
    /// Whether the file ends with these bytes for good.
    pub is_last: bool,
}

impl FileWrite {
    /// The steps of the file that this write completes.
    pub(super) fn completed(&self) -> Range<usize> {
        let step_of = |offset: usize| offset - offset % STEP_BYTES;
        let end = self.offset + self.bytes.size();
        let end = if self.is_last { end } else { step_of(end) };
        step_of(self.offset)..end
    }
}

/// The record files of one database, or those of the snapshots, by their ids.
#[derive(Clone, Debug)]
pub(in crate::storage) struct RecordFiles {
    dir: PathBuf,
}

impl RecordFiles {
    /// The files that belong to the directory `owner`.
    pub fn of(owner: &Path) -> Self {
        Self { dir: owner.join("records") }
    }

    pub fn create_directory(&self) -> Result<(), StoreError> {
        disk::create_dir_all(&self.dir).map_err(|error| StoreError::io("create", &self.dir, error))
    }

    /// Starts the writeback of each complete step. The kernel would otherwise collect gigabytes and
    /// write them at once, and syncs of the log would wait for more than a second.
    pub fn write(&self, write: &FileWrite) -> Result<(), StoreError> {
        let path = self.path(write.id);
        let open = if write.offset == 0 { File::create_new } else { File::open_rw };
        let written = with_descriptor(|| open(&path)).and_then(|file| {
            file.write_parts_at(&Vec::from_iter(write.bytes.slices()), write.offset as u64)?;
            file.start_writeback(write.completed());
            Ok(())
        });
        written.map_err(|error| StoreError::io("write", &path, error))
    }

    /// A part of a file, in the memory of `bytes`. A file that is missing or too short is damaged.
    pub fn read(
        &self,
        id: u64,
        range: Range<usize>,
        mut bytes: Vec<u8>,
    ) -> Result<Vec<u8>, StoreError> {
        let path = self.path(id);
        let read = with_descriptor(|| File::open(&path)).and_then(|file| {
            if file.size()? < range.end as u64 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            bytes.reserve_exact(range.len().saturating_sub(bytes.len()));
            bytes.resize(range.len(), 0);
            file.read_exact_at(&mut bytes, range.start as u64)?;
            Ok(bytes)
        });
        read.map_err(|error| unreadable(&path, error))
    }

    /// Lets the disk read these parts side by side. Otherwise each read waits its turn on a busy disk.
    pub fn start_reading(&self, id: u64, ranges: impl Iterator<Item = Range<usize>>) {
        if let Ok(file) = File::open(&self.path(id)) {
            ranges.for_each(|range| file.start_reading(range));
        }
    }

    /// Drops the written pages of a file from the page cache.
    pub fn uncache(&self, id: u64) {
        if let Ok(file) = File::open(&self.path(id)) {
            file.uncache(0);
        }
    }

    /// Makes the contents of a file durable.
    pub fn sync(&self, id: u64) -> Result<(), StoreError> {
        let path = self.path(id);
        let file = with_descriptor(|| File::open(&path)).map_err(|it| unreadable(&path, it))?;
        file.sync_data().map_err(|error| StoreError::io("sync", &path, error))
    }

    /// Makes the names of all files, and of their directory, durable.
    pub fn sync_names(&self) -> Result<(), StoreError> {
        let both = [Some(&*self.dir), self.dir.parent()].into_iter().flatten();
        both.into_iter().try_for_each(|dir| {
            let synced = with_descriptor(|| disk::sync_directory(dir));
            synced.map_err(|error| StoreError::io("sync", dir, error))
        })
    }

    /// Adds the file `id` of `owner`: as a hard link, or as a copy if the file system has none.
    pub fn share(&self, owner: &Self, id: u64) -> Result<(), StoreError> {
        let (from, to) = (owner.path(id), self.path(id));
        let shared = disk::hard_link(&from, &to).or_else(|_| {
            let partial = to.with_extension("tmp");
            let _ = disk::remove_file(&partial);
            let (bytes, copy) = (disk::read(&from)?, File::create_new(&partial)?);
            copy.write_all_at(&bytes, 0)?;
            copy.sync_data()?;
            disk::rename(&partial, &to)
        });
        shared.map_err(|error| match error.kind() {
            io::ErrorKind::NotFound => unreadable(&from, error),
            _ => StoreError::io("create", &to, error),
        })
    }

    pub fn remove(&self, id: u64) -> Result<(), StoreError> {
        let path = self.path(id);
        disk::remove_file(&path).map_err(|error| StoreError::io("remove", &path, error))
    }

    /// The ids of all files.
    pub fn ids(&self) -> Result<HashSet<u64>, StoreError> {
        Ok(self.paths()?.iter().filter_map(|path| id_of(path)).collect())
    }

    /// Removes the orphans.
    pub fn remove_all_except(&self, used: &HashSet<u64>) -> Result<(), StoreError> {
        let mut unused = self.paths()?;
        unused.retain(|path| id_of(path).is_none_or(|id| !used.contains(&id)));
        unused.iter().try_for_each(|path| {
            disk::remove_file(path).map_err(|error| StoreError::io("remove", path, error))
        })
    }

    fn paths(&self) -> Result<Vec<PathBuf>, StoreError> {
        match with_descriptor(|| disk::list(&self.dir)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            paths => paths.map_err(|error| StoreError::io("list", &self.dir, error)),
        }
    }

    fn path(&self, id: u64) -> PathBuf {
        self.dir.join(format!("{id:016x}"))
    }
}

fn id_of(path: &Path) -> Option<u64> {
    u64::from_str_radix(path.file_name()?.to_str()?, 16).ok()
}

fn unreadable(path: &Path, error: io::Error) -> StoreError {
    match blames_the_machine(&error) {
        true => StoreError::io("read", path, error),
        false => StoreError::Damaged(format!("{}: {error}", path.display())),
    }
}

/// Repeats `access` for a while, as long as it gets no file descriptor.
fn with_descriptor<T>(mut access: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    for _ in 1..OPEN_TRIES {
        match access() {
            Err(error) if matches!(error.raw_os_error(), Some(EMFILE | ENFILE)) => {
                std::thread::sleep(OPEN_PAUSE);
            }
            done => return done,
        }
    }
    access()
}

#[cfg(test)]
mod tests {
    use nix::libc::{EACCES, EIO, ENOENT, ENOMEM, ENOSPC};

    use super::*;

    #[test]
    fn each_byte_of_a_growing_file_goes_to_disk_once_and_within_a_step() {
        let sizes = [1, STEP_BYTES - 1, 100, 3 * STEP_BYTES, 100, 100];
        let (mut offset, mut on_disk) = (0, 0);
        for (at, size) in sizes.into_iter().enumerate() {
            let is_last = at == sizes.len() - 1;
            let write = FileWrite { id: 1, offset, bytes: vec![0; size].into(), is_last };
            assert_eq!(write.completed().start, on_disk);
            (offset, on_disk) = (offset + size, write.completed().end);
            assert!(offset - on_disk < STEP_BYTES && (is_last || on_disk % STEP_BYTES == 0));
        }
        assert_eq!(on_disk, offset);
    }

    #[test]
    fn only_a_lack_of_descriptors_is_waited_out() {
        for (code, succeeds) in [(EMFILE, true), (EIO, false)] {
            let mut failure = Some(io::Error::from_raw_os_error(code));
            assert_eq!(with_descriptor(|| failure.take().map_or(Ok(()), Err)).is_ok(), succeeds);
        }
    }

    #[test]
    fn a_lack_of_resources_or_rights_is_no_damage() {
        let is_damage = |code| {
            let error = unreadable(Path::new("file"), io::Error::from_raw_os_error(code));
            matches!(error, StoreError::Damaged(_))
        };
        assert_eq!([EMFILE, ENFILE, ENOMEM, ENOSPC, EACCES].map(is_damage), [false; 5]);
        assert_eq!([ENOENT, EIO].map(is_damage), [true; 2]);
    }
}
