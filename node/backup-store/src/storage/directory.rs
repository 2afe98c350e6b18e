//! A store in a directory.
//!
//! Invariant: files are private to their owner, and durable before they get their names.

use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};

use super::{LOCK, Storage, check_room};
use crate::format::ROOT;
use crate::{Error, Result};

const PART: &str = ".etcd-tui-part-";

pub struct Directory {
    pub path: PathBuf,
    pub lock: Option<File>,
}

impl Directory {
    /// Without the locked file, a second writer would not be refused.
    fn check_lock(&self) -> Result<()> {
        let held = self.lock.as_ref().and_then(|it| it.metadata().ok()).map(|it| it.ino());
        match self.path.join(LOCK).metadata() {
            Ok(named) if Some(named.ino()) == held => Ok(()),
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Error::io("read", LOCK)(error))
            }
            _ => Err(Error::Refused(
                "its lock file was deleted or moved: start the backup again".to_owned(),
            )),
        }
    }
}

impl Storage for Directory {
    fn list(&self) -> Result<BTreeMap<String, u64>> {
        let entries = fs::read_dir(&self.path).and_then(Iterator::collect::<io::Result<Vec<_>>>);
        let entries = entries.map_err(Error::io("list", self.path.display()))?;
        let file = |it: &fs::DirEntry| {
            Some((
                it.file_name().into_string().ok()?,
                it.path().metadata().ok().filter(fs::Metadata::is_file)?.len(),
            ))
        };
        Ok(entries.iter().filter_map(file).collect())
    }

    fn get(&self, name: &str) -> Result<Box<dyn Read>> {
        // A named pipe in its place must not block.
        match File::options()
            .read(true)
            .custom_flags(nix::libc::O_NONBLOCK)
            .open(self.path.join(name))
        {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                Err(Error::Missing(name.to_owned()))
            }
            file => Ok(Box::new(file.map_err(Error::io("read", name))?)),
        }
    }

    fn put(&self, name: &str, contents: &mut dyn Read, bytes: u64) -> Result<()> {
        self.check_lock()?;
        // Pruning writes it before it frees space.
        if name != ROOT {
            check_room(&self.path, bytes)?;
        }
        let mut write = || {
            let mut part = tempfile::Builder::new().prefix(PART).tempfile_in(&self.path)?;
            // One large flush would delay the fsync of a member on this disk.
            while io::copy(&mut contents.take(8 << 20), part.as_file_mut())? > 0 {
                part.as_file().sync_data()?;
            }
            part.persist(self.path.join(name))?;
            File::open(&self.path)?.sync_all()
        };
        write().map_err(Error::io("write to", self.path.display()))
    }

    fn delete(&self, name: &str) -> Result<()> {
        self.check_lock()?;
        match fs::remove_file(self.path.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => {
                Err(Error::io("delete", name)(error))
            }
            _ => Ok(()),
        }
    }

    fn lock(&mut self) -> Result<Vec<String>> {
        let failed = Error::io("write to", self.path.display());
        if self.path.is_file() {
            return Err(Error::Refused(
                "it is a file: name a directory, or use `snapshot save`".to_owned(),
            ));
        }
        if self.path.join("member").is_dir() {
            return Err(Error::Refused(
                "it is the data directory of a member: choose another one".to_owned(),
            ));
        }
        fs::DirBuilder::new().recursive(true).mode(0o700).create(&self.path).map_err(&failed)?;
        let file = File::options()
            .create(true)
            .append(true)
            .mode(0o600)
            .open(self.path.join(LOCK))
            .map_err(&failed)?;
        file.try_lock().map_err(|error| match error {
            TryLockError::WouldBlock => Error::Locked,
            TryLockError::Error(error) => failed(error),
        })?;
        self.lock = Some(file);
        self.list()?.keys().filter(|it| it.starts_with(PART)).try_for_each(|it| self.delete(it))?;
        Ok(Vec::new())
    }

    fn place_id(&self) -> u64 {
        let Ok(directory) = self.path.metadata() else { return 0 };
        // A directory on another disk may have the same inode.
        let born = directory
            .created()
            .ok()
            .and_then(|time| time.duration_since(std::time::UNIX_EPOCH).ok());
        directory.ino() ^ born.unwrap_or_default().as_nanos() as u64
    }

    fn directory(&self) -> Option<&Path> {
        Some(&self.path)
    }
}
