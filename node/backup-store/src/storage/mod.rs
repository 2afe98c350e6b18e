//! Where the files of a store are: in a directory, or under a prefix in S3.
//!
//! Invariant: a file appears whole or not at all, and no write takes the last free space of a disk, which may
//! be that of a member.

mod directory;
mod s3;

pub use s3::Rejection;

use std::collections::BTreeMap;
use std::io::{self, Read};
use std::path::Path;

use os::Reopenable;
use os::disk::Space;

use crate::format::{ChangesName, ROOT, Snapshot};
use crate::{Error, Result};

const LOCK: &str = "lock";
const RESERVE_BYTES_MAX: u64 = 256 << 20;

pub trait Storage: Send + Sync {
    /// Names and sizes.
    fn list(&self) -> Result<BTreeMap<String, u64>>;
    fn get(&self, name: &str) -> Result<Box<dyn Read>>;
    fn put(&self, name: &str, contents: &mut dyn Read, bytes: u64) -> Result<()>;
    /// Succeeds for a missing file too.
    fn delete(&self, name: &str) -> Result<()>;
    /// Creates the place, and makes this its only writer. Returns warnings about what the service lacks.
    fn lock(&mut self) -> Result<Vec<String>>;
    /// A number that differs between a store and its copy.
    fn place_id(&self) -> u64;
    /// For an exit while another thread still has this value.
    fn unlock(&self) {}
    fn directory(&self) -> Option<&Path> {
        None
    }
}

pub fn open(place: &Path) -> Result<Box<dyn Storage>> {
    match place.to_str().and_then(|it| it.split_once("://")) {
        Some(("s3", rest)) => Ok(Box::new(s3::Locking::new(s3::S3::new(rest)?))),
        Some(_) => {
            Err(Error::Refused("a backup store is a directory or s3://BUCKET/PREFIX".to_owned()))
        }
        None => Ok(Box::new(directory::Directory { path: place.to_owned(), lock: None })),
    }
}

/// Whether only a store has a file with this name.
pub fn is_store_file(name: &str) -> bool {
    ChangesName::parse(name).is_some()
        || name.ends_with(".json") && Snapshot::number_in(name).is_some()
}

pub fn is_store(place: &Path) -> bool {
    let mut names =
        std::fs::read_dir(place).into_iter().flatten().flatten().map(|it| it.file_name());
    place.to_str().is_some_and(|it| it.starts_with("s3://"))
        || !place.join("member").is_dir()
            && names.any(|it| it == ROOT || it.to_str().is_some_and(is_store_file))
}

/// Fails unless a twentieth of the disk, or [`RESERVE_BYTES_MAX`], stays free after so many bytes.
pub fn check_room(directory: &Path, bytes: u64) -> Result<()> {
    let failed = Error::io("write to", directory.display());
    let Space { free, total } = Space::at(directory).map_err(&failed)?;
    let needed = bytes.saturating_add(RESERVE_BYTES_MAX.min(total / 20));
    // Some network file systems report no size.
    if total == 0 || free >= needed {
        return Ok(());
    }
    let text = format!("the disk is almost full, and needs {} MiB free", needed.div_ceil(1 << 20));
    Err(failed(io::Error::new(io::ErrorKind::StorageFull, text)))
}

/// A temporary file for about so many bytes.
pub fn temporary(room: &Path, bytes: u64) -> Result<Reopenable> {
    check_room(room, bytes)?;
    Reopenable::temporary(room).map_err(Error::io("write to", room.display()))
}
