//! The database in unit tests: sled, or on a simulated disk an ordered map that persists like it.
//!
//! The map's file is a sequence of batches with checksums. As with sled, a kill loses the batches that
//! were not flushed, nothing is synced, and an open uses the batches before the first bad one.
//!
//! # Invariant
//! A batch is there completely or not at all, and only with all earlier ones.

use std::collections::BTreeMap;
use std::io;
use std::ops::Range;
use std::path::{Path, PathBuf};

use etcd_log::crc32c;
use parking_lot::Mutex;
use sled::IVec;

use crate::storage::codec::{Decoder, put_bytes, put_number};
use crate::storage::disk::{self, File};

/// Batches are written without a flush when they have this size.
const BUFFER_BYTES: usize = 1 << 10;
/// The file is written anew when it has grown by this much.
const GROWTH_BYTES_MAX: u64 = 8 << 10;

pub(super) type Iter = Box<dyn Iterator<Item = sled::Result<(IVec, IVec)>>>;

#[derive(Default)]
pub(super) struct Batch(Vec<(IVec, Option<IVec>)>);

impl Batch {
    pub fn insert(&mut self, key: impl Into<IVec>, value: impl Into<IVec>) {
        self.0.push((key.into(), Some(value.into())));
    }

    pub fn remove(&mut self, key: impl Into<IVec>) {
        self.0.push((key.into(), None));
    }

    /// No value is empty, so an empty one stands for a removal.
    fn encode(&self, out: &mut Vec<u8>) {
        let mut body = Vec::new();
        for (key, value) in &self.0 {
            put_bytes(&mut body, key);
            put_bytes(&mut body, value.as_deref().unwrap_or_default());
        }
        put_number(out, u64::from(crc32c::crc32c(&body)) + 1);
        put_bytes(out, &body);
    }

    fn decode(file: &mut Decoder<'_>) -> Option<Self> {
        let (checksum, body) = (file.number().ok()?, file.bytes().ok()?);
        let is_whole = checksum == u64::from(crc32c::crc32c(body)) + 1;
        let (mut body, mut batch) = (is_whole.then(|| Decoder::new(body))?, Self::default());
        while body.remaining() > 0 {
            let (key, value) = (body.bytes().ok()?, body.bytes().ok()?);
            batch.0.push((key.into(), (!value.is_empty()).then(|| value.into())));
        }
        Some(batch)
    }
}

/// The methods are those of `sled::Db`.
pub(super) enum Db {
    Sled(sled::Db),
    Map(Mutex<Map>),
}

pub(super) fn open(config: &sled::Config, dir: &Path) -> sled::Result<Db> {
    match disk::is_simulated(dir) {
        true => Ok(Db::Map(Mutex::new(Map::open(dir.join("db"))?))),
        false => config.open().map(Db::Sled),
    }
}

impl Db {
    pub fn apply_batch(&self, batch: Batch) -> sled::Result<()> {
        match self {
            Self::Sled(db) => {
                let mut real = sled::Batch::default();
                for (key, value) in batch.0 {
                    match value {
                        Some(value) => real.insert(key, value),
                        None => real.remove(key),
                    }
                }
                db.apply_batch(real)
            }
            Self::Map(map) => Ok(map.lock().write(batch)?),
        }
    }

    pub fn flush(&self) -> sled::Result<()> {
        match self {
            Self::Sled(db) => db.flush().map(drop),
            Self::Map(map) => Ok(map.lock().flush()?),
        }
    }

    pub fn get(&self, key: &[u8]) -> sled::Result<Option<IVec>> {
        match self {
            Self::Sled(db) => db.get(key),
            Self::Map(map) => Ok(map.lock().cells.get(key).cloned()),
        }
    }

    pub fn contains_key(&self, key: &[u8]) -> sled::Result<bool> {
        match self {
            Self::Sled(db) => db.contains_key(key),
            Self::Map(map) => Ok(map.lock().cells.contains_key(key)),
        }
    }

    pub fn range(&self, range: Range<&[u8]>) -> Iter {
        match self {
            Self::Sled(db) => Box::new(db.range(range)),
            Self::Map(map) => {
                let map = map.lock();
                let cells = map.cells.range(IVec::from(range.start)..IVec::from(range.end));
                let cells: Vec<_> = cells.map(|(key, it)| Ok((key.clone(), it.clone()))).collect();
                Box::new(cells.into_iter())
            }
        }
    }
}

pub(super) struct Map {
    cells: BTreeMap<IVec, IVec>,
    path: PathBuf,
    /// Size of the file now, and when it was last written anew.
    size: u64,
    fresh_size: u64,
    unflushed: Vec<u8>,
}

impl Map {
    fn open(path: PathBuf) -> io::Result<Self> {
        let file =
            if disk::exists(&path) { File::open_rw(&path) } else { File::create_new(&path) }?;
        let bytes = disk::read(&path)?;
        let (cells, unflushed) = Default::default();
        let mut map = Self { cells, path, size: 0, fresh_size: 0, unflushed };
        let mut decoder = Decoder::new(&bytes);
        while let Some(batch) = Batch::decode(&mut decoder) {
            map.apply(batch);
            map.size = decoder.position() as u64;
        }
        if map.size < bytes.len() as u64 {
            // Durably, or a power loss could put the batches that were cut off behind new ones.
            file.set_len(map.size)?;
            file.sync_all()?;
        }
        Ok(map)
    }

    fn apply(&mut self, batch: Batch) {
        for (key, value) in batch.0 {
            match value {
                Some(value) => self.cells.insert(key, value),
                None => self.cells.remove(&key),
            };
        }
    }

    fn write(&mut self, batch: Batch) -> io::Result<()> {
        batch.encode(&mut self.unflushed);
        self.apply(batch);
        if self.unflushed.len() < BUFFER_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.size > self.fresh_size + GROWTH_BYTES_MAX {
            let (mut bytes, temporary) = (Vec::new(), self.path.with_extension("generating"));
            let cells = self.cells.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
            Batch(cells.collect()).encode(&mut bytes);
            File::create_new(&temporary)?.write_all_at(&bytes, 0)?;
            disk::rename(&temporary, &self.path)?;
            (self.size, self.fresh_size) = (bytes.len() as u64, bytes.len() as u64);
        } else {
            File::open_rw(&self.path)?.write_all_at(&self.unflushed, self.size)?;
            self.size += self.unflushed.len() as u64;
        }
        self.unflushed.clear();
        Ok(())
    }
}
