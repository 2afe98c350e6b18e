//! Opens etcd database files from any source and verifies their SHA-256.
//!
//! A file from `snapshot save` ends with 32 bytes, the SHA-256 of everything before. A file copied
//! from a data directory has no hash. The file size tells them apart, because the size of a
//! database is a multiple of 512 bytes.

use std::fs::File;
use std::io::{BufReader, Read, Seek, SeekFrom};
use std::path::Path;

use ring::digest::{Context, SHA256};

use super::Error;
use super::buckets::{self, Rows};
use super::progress::{Counted, Progress};
use crate::state::apply::State;
use crate::state::mvcc::Record;

const SECTOR_BYTES: u64 = 512;
const HASH_BYTES: u64 = 32;

/// Whether the trailing SHA-256 is verified.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Hash {
    /// It must be present and correct.
    Check,
    Ignore,
}

impl Hash {
    /// Whether the file at `path` has a SHA-256, by its size. Other sizes belong to no complete file.
    pub fn of(path: &Path) -> Result<Self, Error> {
        let size = std::fs::metadata(path).map_err(Error::io("open", path))?.len();
        match size % SECTOR_BYTES {
            HASH_BYTES => Ok(Self::Check),
            0 => Ok(Self::Ignore),
            rest => {
                // Says more, unless only the hash is cut off.
                Backup::open(path, Self::Ignore, &Progress::default())?;
                Err(Error::CutOff(rest))
            }
        }
    }
}

/// An open database file, whose SHA-256 was verified if requested.
pub struct Backup {
    reader: bbolt::Reader<Input>,
}

type Input = BufReader<Counted<File>>;

/// The number of records in a file, and its last revision.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Extent {
    pub records: u64,
    pub revision: i64,
}

impl Backup {
    /// Opens a file. Everything that is read from it counts as `progress`.
    pub fn open(path: &Path, hash: Hash, progress: &Progress) -> Result<Self, Error> {
        let file = File::open(path).map_err(Error::io("open", path))?;
        let mut file = Counted { file, progress: progress.clone() };
        if hash == Hash::Check {
            check(&mut file, path)?;
        }
        Ok(Self { reader: bbolt::Reader::open(BufReader::new(file))? })
    }

    /// Size of the database in bytes, without the trailing hash.
    pub fn size(&self) -> u64 {
        self.reader.size()
    }

    pub(super) fn reader(&mut self) -> &mut bbolt::Reader<Input> {
        &mut self.reader
    }

    /// Loads all rows of a small bucket.
    pub(super) fn rows(&mut self, bucket: &str) -> Result<Rows, Error> {
        Ok(self.reader.entries(bucket.as_bytes()).collect::<Result<Rows, _>>()?)
    }

    /// Reads and validates the whole file. Returns its state without the mvcc records. A bucket can
    /// be read only once, so the file has to be opened again for those.
    pub(crate) fn load(mut self) -> Result<(State, Extent), Error> {
        let mut state = buckets::state(&mut |bucket| self.rows(bucket))?;
        let compacted = state.kv.compacted();
        let extent = self.records(&mut |_| Ok(()))?;
        // If the last changes were compacted away, the compact revision is the last one.
        state.kv.restore_marks(extent.revision.max(compacted), compacted);
        Ok((state, extent))
    }

    /// Passes all mvcc records to `give`, in order of revision.
    pub fn records(
        &mut self,
        give: &mut dyn FnMut(Record) -> Result<(), Error>,
    ) -> Result<Extent, Error> {
        let mut extent = Extent::default();
        for entry in self.reader.entries(buckets::KEY.as_bytes()) {
            let (key, value) = entry?;
            let (revision, tombstone) = buckets::parse_revision_key(&key)?;
            extent.revision = revision.main;
            if let Some(record) = buckets::record(revision, tombstone, &value)? {
                extent.records += 1;
                give(record)?;
            }
        }
        Ok(extent)
    }
}

/// Verifies the trailing SHA-256 of the file at `path`.
pub fn verify(path: &Path, progress: &Progress) -> Result<(), Error> {
    let file = File::open(path).map_err(Error::io("open", path))?;
    check(&mut Counted { file, progress: progress.clone() }, path)
}

/// The number of the last transaction in the database at `path`. While it stays the same, no page
/// that the database uses is overwritten, also if another process has it open.
pub fn transaction(path: &Path) -> Result<u64, Error> {
    let mut file = File::open(path).map_err(Error::io("open", path))?;
    Ok(bbolt::transaction(&mut file)?)
}

/// Verifies the trailing SHA-256 of an open file.
fn check(file: &mut Counted<File>, path: &Path) -> Result<(), Error> {
    let read = || Error::io("read", path);
    let size = file.seek(SeekFrom::End(0)).map_err(read())?;
    if size % SECTOR_BYTES != HASH_BYTES {
        return Err(Error::NoHash);
    }
    file.rewind().map_err(read())?;
    let mut hash = Context::new(&SHA256);
    let mut left = size - HASH_BYTES;
    let mut buffer = vec![0; 64 << 10];
    while left > 0 {
        let want = buffer.len().min(usize::try_from(left).unwrap_or(usize::MAX));
        file.read_exact(&mut buffer[..want]).map_err(read())?;
        hash.update(&buffer[..want]);
        left -= want as u64;
    }
    let mut expected = [0; HASH_BYTES as usize];
    file.read_exact(&mut expected).map_err(read())?;
    let found = hash.finish();
    if found.as_ref() != expected {
        let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        return Err(Error::WrongHash { expected: hex(&expected), found: hex(found.as_ref()) });
    }
    Ok(())
}
