//! Summarizes a database file with the values of `etcdutl snapshot status`.

use std::collections::HashSet;
use std::hash::{BuildHasher as _, RandomState};
use std::path::Path;

use etcd_log::crc32c;

use super::file::{Backup, Hash};
use super::progress::Progress;
use super::{Error, buckets};

/// The summary of a database file.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Status {
    /// CRC-32C of all bucket names, keys and values, in order.
    pub hash: u32,
    pub revision: i64,
    /// Number of keys that exist at the last revision.
    pub total_keys: usize,
    /// Size of the database in bytes.
    pub total_size: u64,
    /// The storage version; empty in files from before etcd 3.6.
    pub version: String,
}

/// Reads a whole file. As in etcdutl, the trailing SHA-256 is not verified.
pub fn status(path: &Path, progress: &Progress) -> Result<Status, Error> {
    summarize(&mut Backup::open(path, Hash::Ignore, progress)?)
}

/// Makes the checks of etcdutl and those of a restore, in three passes.
pub fn verify(path: &Path, progress: &Progress) -> Result<Status, Error> {
    let status = summarize(&mut Backup::open(path, Hash::Check, progress)?)?;
    super::examination::check_database(path, progress)?;
    Ok(status)
}

fn summarize(backup: &mut Backup) -> Result<Status, Error> {
    let mut status = Status { total_size: backup.size(), ..Status::default() };
    // Hashes take a fifth of the memory of keys.
    let (hasher, mut live) = (RandomState::new(), HashSet::new());
    for name in backup.reader().buckets() {
        let mut hash = crc32c::crc32c_append(status.hash, &name);
        let is_keys = name == buckets::KEY.as_bytes();
        let is_meta = name == buckets::META.as_bytes();
        for entry in backup.reader().entries(&name) {
            let (key, value) = entry?;
            hash = crc32c::crc32c_append(crc32c::crc32c_append(hash, &key), &value);
            if is_meta && key == buckets::STORAGE_VERSION.as_bytes() {
                status.version = String::from_utf8_lossy(&value).into_owned();
            }
            if is_keys {
                let (revision, tombstone) = buckets::parse_revision_key(&key)?;
                status.revision = revision.main;
                let key = hasher.hash_one(buckets::key_of(&value)?);
                if tombstone {
                    live.remove(&key);
                } else {
                    live.insert(key);
                }
            }
        }
        status.hash = hash;
    }
    status.total_keys = live.len();
    Ok(status)
}
