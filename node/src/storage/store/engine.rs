//! Access to one sled database: takes cells and returns records. The only file that uses sled.
//!
//! # Invariants
//! - A write is one sled batch, so after a crash it is there completely or not at all. The same
//!   holds for readers: a read collects a limited number of blocks under the same lock. So a block
//!   that is rewritten between two reads can neither hide nor duplicate a record.
//! - The checksum of every value is verified before it is used. The first error ends a read: sled
//!   repeats an error forever, so an attempt to skip it would never end.
//! - A panic inside sled becomes [`StoreError::Damaged`], in builds where panics unwind.
//!
//! `writer` decides which records exist, `directory` where the databases are.

use std::any::Any;
use std::fs::{self, File};
use std::io;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use parking_lot::RwLock;

use crate::state::MetaRow;
use crate::state::mvcc::Revision;

use super::StoreError;
use super::applied_index::StoredMark;
use super::cell::{self, Kind, Reassembly, Stored, Write};
use super::record_files::RecordFiles;

/// Number of attempts and pause while waiting for the lock of a database that this process is about
/// to close.
const LOCK_TRIES: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// Extra uses of a page for each block read from it; see [`Engine::count_page_uses`].
const EXTRA_PAGE_USES: usize = 4;

/// Number of cells whose replaced pages are freed by one step; see [`free_replaced_pages`].
const CELLS_PER_STEP: usize = 128;

/// Approximate number of small meta rows in one page of sled.
const ROWS_PER_PAGE: usize = 32;

/// A cell, or a head with its parts, that was read from the database.
#[derive(Debug)]
pub(super) struct Block {
    /// The revision in its key.
    pub(super) first: Revision,
    /// Its keys in sled.
    pub(super) keys: Vec<Vec<u8>>,
    pub(super) records: Vec<Stored>,
}

impl Block {
    /// Encoded size of its records.
    pub(super) fn bytes(&self) -> u64 {
        self.records.iter().map(|stored| stored.sums.bytes).sum()
    }
}

/// A [`Block`] whose checksums are verified and whose records are not decoded yet.
pub(super) struct EncodedBlock {
    first: Revision,
    keys: Vec<Vec<u8>>,
    body: Vec<u8>,
}

impl EncodedBlock {
    pub(super) fn decode(self) -> Result<Block, StoreError> {
        let Self { first, keys, body } = self;
        let records = cell::unpack(&body).map_err(StoreError::Damaged)?;
        // The revision ranges of blocks do not overlap, so if blocks are in order, all records are.
        let mut previous = None;
        for stored in &records {
            let revision = stored.record.revision;
            if revision < first || previous.is_some_and(|earlier| earlier >= revision) {
                return Err(StoreError::Damaged("records are stored out of order".into()));
            }
            previous = Some(revision);
        }
        Ok(Block { first, keys, records })
    }
}

/// Consecutive blocks.
#[derive(Debug, Default)]
pub(super) struct BlockRun {
    pub(super) blocks: Vec<Block>,
    /// Whether these are the last blocks.
    pub(super) at_end: bool,
}

/// Consecutive meta rows.
#[derive(Debug, Default)]
pub(super) struct RowRun {
    /// The rows, and the number of cells that each one takes.
    pub(super) entries: Vec<(MetaRow, u32)>,
    /// Where to continue reading; `None` if these are the last rows.
    pub(super) next: Option<Vec<u8>>,
}

/// An open database.
pub(super) struct Engine {
    db: sled::Db,
    files: RecordFiles,
    dir: PathBuf,
    /// Held for reading by a read, for writing by a write.
    whole: RwLock<()>,
    #[cfg(test)]
    largest_write: std::sync::atomic::AtomicUsize,
}

impl Engine {
    /// Opens or creates the database in `dir`.
    pub(super) fn open(dir: &Path, cache_bytes: u64) -> Result<Self, StoreError> {
        remove_unfinished_snapshots(dir).map_err(|error| StoreError::io("open", dir, error))?;
        let config = sled::Config::new().path(dir).cache_capacity(cache_bytes).flush_every_ms(None);
        let mut tries = 0;
        let db = loop {
            match guarded(|| config.open().map_err(damaged)) {
                Ok(db) => break db,
                Err(StoreError::Damaged(why)) if why.contains("could not acquire lock") => {
                    tries += 1;
                    if tries == LOCK_TRIES {
                        return Err(StoreError::Locked { dir: dir.to_path_buf() });
                    }
                    thread::sleep(LOCK_PAUSE);
                }
                Err(error) => return Err(error),
            }
        };
        Ok(Self {
            db,
            files: RecordFiles::open(dir)?,
            dir: dir.to_path_buf(),
            whole: RwLock::new(()),
            #[cfg(test)]
            largest_write: Default::default(),
        })
    }

    /// The largest number of cells in one write.
    #[cfg(test)]
    pub(super) fn largest_write(&self) -> usize {
        self.largest_write.load(std::sync::atomic::Ordering::Relaxed)
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Writes all cells and the applied position, or nothing.
    pub(super) fn write(
        &self,
        cells: Vec<Write>,
        mark: Option<&StoredMark>,
    ) -> Result<(), StoreError> {
        #[cfg(test)]
        self.largest_write.fetch_max(cells.len(), std::sync::atomic::Ordering::Relaxed);
        let count = cells.len();
        let mut batch = sled::Batch::default();
        let mut unused_files = Vec::new();
        for (key, value) in cells {
            match value {
                Some(value) if value.len() > cell::CELL_LIMIT => {
                    self.files.write(&key, &value)?;
                    batch.insert(&key[..], cell::seal(&key, Kind::InFile, &[]));
                }
                Some(value) => batch.insert(key, value),
                None => {
                    if self.has_file(&key)? {
                        unused_files.push(key.clone());
                    }
                    batch.remove(key);
                }
            }
        }
        if let Some(mark) = mark {
            let value = cell::seal(cell::MARK_KEY, Kind::Whole, &[&mark.encode()]);
            batch.insert(cell::MARK_KEY, value);
        }
        let alone = self.whole.write();
        guarded(|| self.db.apply_batch(batch).map_err(write_failed))?;
        free_replaced_pages(count);
        drop(alone);
        if !unused_files.is_empty() {
            self.flush()?;
        }
        unused_files.iter().try_for_each(|key| self.files.remove(key))
    }

    fn has_file(&self, key: &[u8]) -> Result<bool, StoreError> {
        let Some((_, false)) = cell::parse_record_key(key) else { return Ok(false) };
        let value = guarded(|| self.db.get(key).map_err(damaged))?;
        Ok(value.is_some_and(|value| is_in_file(key, &value)))
    }

    /// Waits until sled has passed everything to the operating system.
    pub(super) fn flush(&self) -> Result<(), StoreError> {
        guarded(|| self.db.flush().map(drop).map_err(write_failed))
    }

    /// Makes sled's files durable, because its own flush does not sync.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.flush()?;
        let result = fs::read_dir(&self.dir).and_then(|entries| {
            for entry in entries {
                let path = entry?.path();
                if path.is_file() {
                    File::open(path)?.sync_all()?;
                }
            }
            File::open(&self.dir)?.sync_all()
        });
        result.map_err(|error| StoreError::io("sync", &self.dir, error))
    }

    /// The applied position; `None` if the database never had one.
    pub(super) fn mark(&self) -> Result<Option<StoredMark>, StoreError> {
        guarded(|| {
            let Some(value) = self.db.get(cell::MARK_KEY).map_err(damaged)? else {
                return Ok(None);
            };
            let (_, body) = unseal(cell::MARK_KEY, &value)?;
            let mark = StoredMark::decode(body).ok_or_else(|| {
                StoreError::Damaged("the applied position cannot be decoded".into())
            })?;
            Ok(Some(mark))
        })
    }

    /// Up to `limit` meta rows from the cell key `from` on, in order.
    pub(super) fn read_rows(&self, from: &[u8], limit: usize) -> Result<RowRun, StoreError> {
        let _still = self.whole.read();
        guarded(|| {
            let mut run = RowRun::default();
            let start = from.max(&[cell::ROWS]);
            let mut cells = self.db.range(start..&[cell::ROWS + 1]);
            while let Some(next) = cells.next() {
                let (key, value) = next.map_err(damaged)?;
                let (table, name) = cell::parse_row_key(&key).ok_or_else(|| {
                    StoreError::Damaged("the key of a meta row cannot be decoded".into())
                })?;
                let stem = &key[..key.len() - 4];
                let (value, count) = reassemble(stem, &key, &value, &mut cells)?;
                run.entries.push((MetaRow { table, key: name, value: Some(value) }, count));
                if run.entries.len() % ROWS_PER_PAGE == 0 {
                    self.count_page_uses(&key)?;
                }
                if run.entries.len() >= limit {
                    // This key lies after all parts of the row, and before the next row.
                    run.next = Some(cell::part_key(stem, u32::MAX));
                    return Ok(run);
                }
            }
            Ok(run)
        })
    }

    /// Blocks with records at or after `from`, in order, until about `limit` bytes of records are
    /// collected. Returns at least one block if there is any.
    pub(super) fn read_blocks(&self, from: Revision, limit: u64) -> Result<BlockRun, StoreError> {
        let _still = self.whole.read();
        guarded(|| {
            let mut run = BlockRun::default();
            let start = self.floor(from)?;
            let mut cells = self.db.range(start.as_slice()..&[cell::RECORDS + 1]);
            let mut collected = 0;
            while let Some(next) = cells.next() {
                let block = read_block(next, &mut cells, &self.files)?.decode()?;
                if block.records.last().is_none_or(|stored| stored.record.revision < from) {
                    continue;
                }
                collected += block.bytes();
                self.count_page_uses(&block.keys[0])?;
                run.blocks.push(block);
                if collected >= limit {
                    return Ok(run);
                }
            }
            run.at_end = true;
            Ok(run)
        })
    }

    /// Passes all blocks to `f`, in order and about `run_bytes` at a time, while it returns true.
    /// Writes wait until the end.
    pub(super) fn read_all(
        &self,
        run_bytes: u64,
        f: &mut dyn FnMut(Vec<EncodedBlock>) -> bool,
    ) -> Result<(), StoreError> {
        let _still = self.whole.read();
        guarded(|| {
            let mut cells = self.db.range([cell::RECORDS]..[cell::RECORDS + 1]);
            loop {
                let (mut run, mut bytes) = (Vec::new(), 0);
                while bytes < run_bytes
                    && let Some(next) = cells.next()
                {
                    let block = read_block(next, &mut cells, &self.files)?;
                    self.count_page_uses(&block.keys[0])?;
                    bytes += block.body.len() as u64;
                    run.push(block);
                }
                if !f(run) || bytes < run_bytes {
                    return Ok(());
                }
            }
        })
    }

    /// The record at `revision`.
    pub(super) fn record_at(&self, revision: Revision) -> Result<Option<Stored>, StoreError> {
        let run = self.read_blocks(revision, 0)?;
        let records = run.blocks.into_iter().flat_map(|block| block.records);
        Ok(records.into_iter().find(|stored| stored.record.revision == revision))
    }

    /// Makes sled notice that a page is in its cache. sled checks the size of its cache only after
    /// 64 uses of pages in the same one of 256 shards. A scan uses each page once, and would leave
    /// gigabytes in memory before anything is evicted.
    fn count_page_uses(&self, key: &[u8]) -> Result<(), StoreError> {
        for _ in 0..EXTRA_PAGE_USES {
            self.db.contains_key(key).map_err(damaged)?;
        }
        Ok(())
    }

    /// The key of the block that may contain `revision`.
    fn floor(&self, revision: Revision) -> Result<Vec<u8>, StoreError> {
        let key = cell::record_key(revision);
        let before = self.db.range(&[cell::RECORDS][..]..=key.as_slice()).next_back();
        match before.transpose().map_err(damaged)? {
            Some((found, value)) if found.len() == key.len() && !is_in_file(&found, &value) => {
                Ok(found.to_vec())
            }
            // A large record, whose cells contain nothing else, or no cell at all.
            _ => Ok(key.to_vec()),
        }
    }

    /// Size of the files.
    pub(super) fn size_on_disk(&self) -> u64 {
        directory_size(&self.dir)
    }
}

/// Frees the pages that a write of `cells` cells has replaced.
///
/// sled copies a page of several KiB for each cell, and leaves the old one to the garbage collection
/// of its epochs. That frees a limited number of pages for each access, and a write is one access
/// whatever its size. So after many large writes, gigabytes would wait. Small writes need no help.
fn free_replaced_pages(cells: usize) {
    if cells >= CELLS_PER_STEP {
        // The first two steps end the epochs in which the pages were in use.
        for _ in 0..2 + cells / CELLS_PER_STEP {
            sled::pin().flush();
        }
    }
}

type Cell = sled::Result<(sled::IVec, sled::IVec)>;

fn is_in_file(key: &[u8], value: &[u8]) -> bool {
    value == cell::seal(key, Kind::InFile, &[])
}

fn read_block(
    head: Cell,
    cells: &mut sled::Iter,
    files: &RecordFiles,
) -> Result<EncodedBlock, StoreError> {
    let (key, value) = head.map_err(damaged)?;
    let Some((first, false)) = cell::parse_record_key(&key) else {
        return Err(StoreError::Damaged("a part of a large record has no head".into()));
    };
    let mut keys = vec![key.to_vec()];
    let (kind, body) = unseal(&key, &value)?;
    let body = match kind {
        Kind::Block => body.to_vec(),
        Kind::InFile => unseal(&key, &files.read(&key)?)?.1.to_vec(),
        Kind::Head => {
            let (bytes, parts) = reassemble(&key, &key, &value, cells)?;
            keys.extend((1..parts).map(|part| cell::part_key(&key, part)));
            bytes
        }
        other => return Err(StoreError::Damaged(format!("a record is stored as {other:?}"))),
    };
    Ok(EncodedBlock { first, keys, body })
}

/// Reassembles a split value from its head and the parts that follow in `cells`.
fn reassemble(
    stem: &[u8],
    key: &[u8],
    head: &[u8],
    cells: &mut sled::Iter,
) -> Result<(Vec<u8>, u32), StoreError> {
    let (kind, body) = unseal(key, head)?;
    if kind != Kind::Head {
        return Err(StoreError::Damaged("a large value does not begin with a head".into()));
    }
    let mut value = Reassembly::begin(stem, body).map_err(StoreError::Damaged)?;
    while !value.is_complete() {
        let Some(part) = cells.next() else {
            return Err(StoreError::Damaged("the last parts of a large value are missing".into()));
        };
        let (key, part) = part.map_err(damaged)?;
        value.push(&key, &part).map_err(StoreError::Damaged)?;
    }
    Ok(value.finish())
}

fn unseal<'a>(key: &[u8], value: &'a [u8]) -> Result<(Kind, &'a [u8]), StoreError> {
    cell::unseal(key, value).map_err(StoreError::Damaged)
}

fn damaged(error: sled::Error) -> StoreError {
    StoreError::Damaged(error.to_string())
}

fn write_failed(error: sled::Error) -> StoreError {
    match error {
        sled::Error::Io(error) => StoreError::WriteFailed(error.to_string()),
        other => damaged(other),
    }
}

/// Runs `action`, and turns a panic into an error.
fn guarded<T>(action: impl FnOnce() -> Result<T, StoreError>) -> Result<T, StoreError> {
    panic::catch_unwind(AssertUnwindSafe(action)).unwrap_or_else(|payload| {
        Err(StoreError::Damaged(format!("sled panicked: {}", panic_text(&*payload))))
    })
}

fn panic_text(payload: &(dyn Any + Send)) -> String {
    let text = payload.downcast_ref::<&str>().map(|text| (*text).to_owned());
    text.or_else(|| payload.downcast_ref::<String>().cloned()).unwrap_or_default()
}

/// If the process is killed while sled writes its snapshot, the leftover file makes every later
/// open fail.
fn remove_unfinished_snapshots(dir: &Path) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "generating") {
            fs::remove_file(path)?;
        }
    }
    Ok(())
}

fn directory_size(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let sizes = entries.flatten().map(|entry| match entry.metadata() {
        Ok(metadata) if metadata.is_dir() => directory_size(&entry.path()),
        Ok(metadata) => metadata.len(),
        Err(_) => 0,
    });
    sizes.sum()
}
