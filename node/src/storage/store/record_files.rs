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
use crate::storage::disk::{self, File, Throttle, step_bytes};
use crate::storage::files::blames_the_machine;
use crate::util::pieces::Pieces;
use crate::util::simulated;

/// Attempts and pause while connections have taken all file descriptors. Together they outlast
/// connections that send nothing.
const OPEN_TRIES: u32 = 300;
const OPEN_PAUSE: Duration = Duration::from_millis(50);
/// A file of this size leaves the page cache when it is read whole or written in steps: current values
/// are in memory, history is seldom read, and the kernel reuses these pages faster than it finds new ones.
pub(super) const UNCACHED_BYTES_MIN: usize = 1 << 20;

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
        let step_of = |offset: usize| offset - offset % step_bytes();
        let end = self.offset + self.bytes.size();
        let end = if self.is_last { end } else { step_of(end) };
        step_of(self.offset)..end
    }

    fn in_steps(&self, file: &File, throttle: &mut Throttle) -> io::Result<()> {
        let (mut at, mut synced) = (self.offset, self.offset);
        for part in self.bytes.slices().flat_map(|slice| slice.chunks(step_bytes())) {
            file.write_all_at(part, at as u64)?;
            at += part.len();
            if throttle.after_write(file, part.len())? {
                if at >= UNCACHED_BYTES_MIN {
                    file.uncache(at);
                }
                synced = at;
            }
        }
        file.start_writeback(synced..self.completed().end);
        Ok(())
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
    /// If `throttle` is active, it syncs each, so that the log's next sync does not pay for them.
    pub fn write(&self, write: &FileWrite, throttle: &mut Throttle) -> Result<(), StoreError> {
        let path = self.path(write.id);
        let open = if write.offset == 0 { File::create_new } else { File::open_rw };
        let written = with_descriptor(|| open(&path)).and_then(|file| {
            if write.bytes.size() > step_bytes() && throttle.is_active() {
                return write.in_steps(&file, throttle);
            }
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
        throttle: &mut Throttle,
    ) -> Result<Vec<u8>, StoreError> {
        let path = self.path(id);
        let read = with_descriptor(|| File::open(&path)).and_then(|file| {
            if file.size()? < range.end as u64 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            bytes.reserve_exact(range.len().saturating_sub(bytes.len()));
            bytes.truncate(range.len());
            let step = if throttle.is_active() { step_bytes() } else { range.len().max(1) };
            for start in (0..range.len()).step_by(step) {
                let end = range.len().min(start + step);
                bytes.resize(bytes.len().max(end), 0);
                file.read_exact_at(&mut bytes[start..end], (range.start + start) as u64)?;
                throttle.after_step();
            }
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

    pub fn remove(&self, id: u64, throttle: &mut Throttle) -> Result<(), StoreError> {
        remove(&self.path(id), throttle)
    }

    /// The ids of all files.
    pub fn ids(&self) -> Result<HashSet<u64>, StoreError> {
        Ok(self.paths()?.iter().filter_map(|path| id_of(path)).collect())
    }

    pub(super) fn remove_all(&self, throttle: &mut Throttle) -> Result<(), StoreError> {
        Retired(self.paths()?).remove(throttle)
    }

    /// Removes the orphans.
    pub fn remove_all_except(&self, used: &HashSet<u64>) -> Result<(), StoreError> {
        Retired(self.orphans(used)?).remove(&mut Throttle::off())
    }

    /// Takes the ids from the orphans, which is faster than removing them. The ids can be used again
    /// at once.
    pub fn retire_all_except(&self, used: &HashSet<u64>) -> Result<Retired, StoreError> {
        let mut retired = Vec::new();
        for path in self.orphans(used)? {
            let name = self.dir.join(format!("{:016x}.old", simulated::random_number()));
            match disk::rename(&path, &name) {
                Ok(()) => retired.push(name),
                // A full disk may have no room for a name.
                Err(_) => remove(&path, &mut Throttle::off())?,
            }
        }
        Ok(Retired(retired))
    }

    fn orphans(&self, used: &HashSet<u64>) -> Result<Vec<PathBuf>, StoreError> {
        let mut unused = self.paths()?;
        unused.retain(|path| id_of(path).is_none_or(|id| !used.contains(&id)));
        Ok(unused)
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

/// Files that nothing uses any more. If they are not removed, they are orphans.
#[must_use]
pub(in crate::storage) struct Retired(Vec<PathBuf>);

impl Retired {
    pub fn remove(self, throttle: &mut Throttle) -> Result<(), StoreError> {
        self.0.iter().try_for_each(|path| remove(path, throttle))
    }
}

fn remove(path: &Path, throttle: &mut Throttle) -> Result<(), StoreError> {
    disk::remove_in_steps(path, throttle).map_err(|error| StoreError::io("remove", path, error))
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
        let sizes = [1, step_bytes() - 1, 100, 3 * step_bytes(), 100, 100];
        let (mut offset, mut on_disk) = (0, 0);
        for (at, size) in sizes.into_iter().enumerate() {
            let is_last = at == sizes.len() - 1;
            let write = FileWrite { id: 1, offset, bytes: vec![0; size].into(), is_last };
            assert_eq!(write.completed().start, on_disk);
            (offset, on_disk) = (offset + size, write.completed().end);
            assert!(offset - on_disk < step_bytes() && (is_last || on_disk % step_bytes() == 0));
        }
        assert_eq!(on_disk, offset);
    }

    fn in_steps() -> Throttle {
        Throttle::new(disk::Job::WRITER, disk::Clock::Real, || true)
    }

    fn files_with(bytes: &[u8]) -> (tempfile::TempDir, RecordFiles) {
        let home = tempfile::tempdir().unwrap();
        let files = RecordFiles::of(home.path());
        files.create_directory().unwrap();
        std::fs::write(files.path(1), bytes).unwrap();
        (home, files)
    }

    #[test]
    fn steps_write_and_read_the_same_bytes() {
        let whole: Vec<u8> = (0..5 * step_bytes() + 7).map(|at| (at % 251) as u8).collect();
        let ((_home, files), mut bytes) = (files_with(&whole[..9]), Pieces::default());
        for part in [9..100, 100..3 * step_bytes(), 3 * step_bytes()..whole.len()] {
            bytes.share(whole[part].to_vec().into());
        }
        files
            .write(&FileWrite { id: 1, offset: 9, bytes, is_last: true }, &mut in_steps())
            .unwrap();
        assert!(std::fs::read(files.path(1)).unwrap() == whole);
        for range in [0..whole.len(), 5..5, 5..step_bytes() + 5, 5..step_bytes() + 6] {
            for buffer in [vec![], vec![1; 2 * step_bytes()]] {
                let read = files.read(1, range.clone(), buffer, &mut in_steps()).unwrap();
                assert!(read == whole[range.clone()], "{range:?}");
            }
        }
    }

    #[test]
    fn a_file_is_freed_in_steps_only_with_its_last_name() {
        let (home, files) = files_with(b"records");
        let other = RecordFiles::of(&home.path().join("other"));
        other.create_directory().unwrap();
        other.share(&files, 1).unwrap();
        let open = File::open(&files.path(1)).unwrap();
        let size_after = |files: RecordFiles| {
            files.remove(1, &mut in_steps()).unwrap();
            open.size().unwrap()
        };
        assert_eq!([files, other].map(size_after), [7, 0]);
    }

    #[test]
    fn a_retired_file_gives_up_its_id_and_is_an_orphan_until_it_is_removed() {
        let (_home, files) = files_with(b"old");
        // The process ends before the removal.
        drop(files.retire_all_except(&HashSet::new()).unwrap());
        assert_eq!((files.ids().unwrap().len(), files.paths().unwrap().len()), (0, 1));
        std::fs::write(files.path(1), b"older").unwrap();
        let retired = files.retire_all_except(&HashSet::new()).unwrap();
        std::fs::write(files.path(1), b"new").unwrap();
        retired.remove(&mut in_steps()).unwrap();
        assert_eq!(files.paths().unwrap(), [files.path(1)]);
        assert_eq!(std::fs::read(files.path(1)).unwrap(), b"new");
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
