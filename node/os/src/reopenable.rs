//! An open file with a path by which processes of this user open it again, each with its own position.
//!
//! On Linux that path is in `/proc`, so a temporary file has no name. Elsewhere it needs one: the paths in
//! `/dev/fd` of macOS share the position, and mean nothing to another process.
//!
//! Invariant: only this user can read a temporary file, and it ends with its last clone or with this process.

use std::collections::BTreeMap;
use std::fs::File;
use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Read, Seek, SeekFrom, Write};
use std::os::fd::AsRawFd as _;
use std::path::{Path, PathBuf};
use std::sync::{Arc, LazyLock, Mutex, PoisonError};

use tempfile::TempPath;

use crate::{lifeline::Lifeline, procfs};

/// The names of this process's temporary files begin with this.
static PREFIX: LazyLock<String> =
    LazyLock::new(|| format!(".etcd-tui-{:016x}-", RandomState::new().hash_one(())));
/// One for each directory that has had such a file.
static LIFELINES: Mutex<BTreeMap<PathBuf, Lifeline>> = Mutex::new(BTreeMap::new());

/// Clones share the file and its position.
#[derive(Clone, Debug)]
pub struct Reopenable {
    file: Arc<File>,
    path: PathBuf,
    _temporary_name: Option<Arc<TempPath>>,
}

impl Reopenable {
    /// A file that is open and has the name `path`. Only on Linux may it lose that name.
    pub fn new(file: File, path: &Path) -> Self {
        // `/proc` may belong to another pid namespace, in which this process has another number.
        let of_descriptor = procfs::link("self")
            .and_then(|pid| procfs::path(&format!("{}/fd/{}", pid.display(), file.as_raw_fd())));
        let path = of_descriptor.unwrap_or_else(|| path.to_owned());
        Self { file: Arc::new(file), path, _temporary_name: None }
    }

    /// Opens a file for reading.
    pub fn open(path: &Path) -> io::Result<Self> {
        Ok(Self::new(File::open(path)?, path))
    }

    /// An empty temporary file on the disk of the directory `room`.
    pub fn temporary(room: &Path) -> io::Result<Self> {
        if procfs::link("self").is_some() {
            Ok(Self::new(tempfile::tempfile_in(room)?, Path::new("")))
        } else {
            Self::named(room)
        }
    }

    /// Makes a temporary file of one whose directory, which is on the disk of `room`, is about to be deleted.
    pub fn adopt(path: &Path, room: &Path) -> io::Result<Self> {
        if procfs::link("self").is_some() {
            return Self::open(path);
        }
        let (file, named) = (File::open(path)?, Self::named(room)?);
        file.set_permissions(named.metadata()?.permissions())?;
        std::fs::rename(path, named.path())?;
        Ok(Self { file: Arc::new(file), ..named })
    }

    fn named(room: &Path) -> io::Result<Self> {
        let room = std::path::absolute(room)?;
        let mut lifelines = LIFELINES.lock().unwrap_or_else(PoisonError::into_inner);
        if !lifelines.contains_key(&room) {
            lifelines.insert(room.clone(), Lifeline::for_files(&room.join(&*PREFIX))?);
        }
        let (file, name) = tempfile::NamedTempFile::with_prefix_in(&*PREFIX, room)?.into_parts();
        let path = name.to_path_buf();
        Ok(Self { file: Arc::new(file), path, _temporary_name: Some(Arc::new(name)) })
    }

    /// It is valid while this value exists.
    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl std::ops::Deref for Reopenable {
    type Target = File;

    fn deref(&self) -> &File {
        &self.file
    }
}

impl Read for Reopenable {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.file.read(buffer)
    }
}

impl Write for Reopenable {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.file.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

impl Seek for Reopenable {
    fn seek(&mut self, to: SeekFrom) -> io::Result<u64> {
        self.file.seek(to)
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    #[test]
    fn each_reader_has_its_own_position_and_the_last_clone_deletes_the_file() {
        let room = tempfile::tempdir().unwrap();
        for create in [Reopenable::temporary, Reopenable::named] {
            let mut file = create(room.path()).unwrap().clone();
            file.write_all(b"abc").unwrap();
            file.seek(SeekFrom::Start(1)).unwrap();
            assert_eq!(std::fs::read(file.path()).unwrap(), b"abc");
            assert_eq!(file.stream_position().unwrap(), 1);
            drop(file);
            assert_eq!(room.path().read_dir().unwrap().count(), 0);
        }
    }

    #[test]
    fn a_named_file_is_private_and_ends_with_the_lifeline() {
        let room = tempfile::TempDir::with_prefix("a b*").unwrap();
        let (file, other) = (Reopenable::named(room.path()).unwrap(), room.path().join("other"));
        std::fs::write(&other, "").unwrap();
        assert_eq!(file.metadata().unwrap().mode() & 0o777, 0o600);
        LIFELINES.lock().unwrap().remove(room.path());
        assert!(!file.path().exists() && other.exists());
    }
}
