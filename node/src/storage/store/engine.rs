//! Access to one sled database: takes cells and returns records. Outside tests, nothing else uses sled.
//!
//! # Invariants
//! - A write is one sled batch, so after a crash it is there completely or not at all. The same
//!   holds for readers: a read collects a limited number of runs under the same lock. So a run
//!   that is rewritten between two reads can neither hide nor duplicate a record.
//! - The checksum of every value is verified before it is used. The first error ends a read: sled
//!   repeats an error forever, so an attempt to skip it would never end.
//! - A panic inside sled becomes [`StoreError::Damaged`], in builds where panics unwind.
//!
//! `writer` decides which records exist, `directory` where the databases are.

use std::any::Any;
use std::collections::HashMap;
use std::io;
use std::ops::RangeInclusive;
use std::panic::{self, AssertUnwindSafe};
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use parking_lot::RwLock;
#[cfg(not(test))]
use sled::{Batch, Db, Iter};

use crate::state::MetaRow;
use crate::state::mvcc::Revision;
use crate::storage::disk::{self, File, Throttle};
use crate::storage::files::blames_the_machine;

use super::StoreError;
use super::applied_index::StoredMark;
use super::cell::{self, Kind, Reassembly, Write};
use super::record_files::RecordFiles;
use super::run::{Changes, Part, Run, RunCell};
#[cfg(test)]
use super::simulated_db::{Batch, Db, Iter, open};

/// Number of attempts and pause while waiting for the lock of a database that this process is about
/// to close.
const LOCK_TRIES: u32 = 100;
const LOCK_PAUSE: Duration = Duration::from_millis(20);

/// Extra uses of a page for each run read from it; see [`Engine::count_page_uses`].
const EXTRA_PAGE_USES: usize = 4;

/// Number of cells whose replaced pages are freed by one step; see [`free_replaced_pages`].
const CELLS_PER_STEP: usize = 128;

/// Approximate number of small meta rows in one page of sled.
const ROWS_PER_PAGE: usize = 32;

/// Number of cells that [`Engine::read_cells`] returns at most.
const CELLS_AT_ONCE: usize = 256;

/// Consecutive runs.
#[derive(Default)]
pub(super) struct Runs {
    pub(super) runs: Vec<Run>,
    /// Where to continue reading; `None` if these are the last runs.
    pub(super) next: Option<Revision>,
}

/// Consecutive meta rows.
#[derive(Debug, Default)]
pub(super) struct Rows {
    /// The rows, and the number of cells that each one takes.
    pub(super) entries: Vec<(MetaRow, u32)>,
    /// What their cells add to [`StoredMark::rows`].
    pub(super) digest: u64,
    /// Where to continue reading; `None` if these are the last rows.
    pub(super) next: Option<Vec<u8>>,
}

/// An open database.
pub(super) struct Engine {
    db: Db,
    pub(super) files: RecordFiles,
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
            match guarded(|| open(&config, dir).map_err(damaged)) {
                Ok(db) => break db,
                // sled tells this error from others only by its text.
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
        let files = RecordFiles::of(dir);
        files.create_directory()?;
        Ok(Self {
            db,
            files,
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

    /// Writes all changes and the applied position, or nothing.
    pub(super) fn write(
        &self,
        changes: Changes,
        mark: Option<&StoredMark>,
    ) -> Result<(), StoreError> {
        self.write_with(changes, mark, &mut Throttle::off())
    }

    /// The same, with this throttle. Readers do not wait for its pauses.
    pub(super) fn write_with(
        &self,
        Changes { cells, file_writes, old_files }: Changes,
        mark: Option<&StoredMark>,
        throttle: &mut Throttle,
    ) -> Result<(), StoreError> {
        #[cfg(test)]
        self.largest_write.fetch_max(cells.len(), std::sync::atomic::Ordering::Relaxed);
        let count = cells.len();
        let mut batch = Batch::default();
        file_writes.into_iter().try_for_each(|write| self.files.write(&write, throttle))?;
        for (key, value) in cells {
            match value {
                Some(value) => batch.insert(key, value),
                None => batch.remove(key),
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
        if !old_files.is_empty() {
            self.flush()?;
        }
        old_files.into_iter().try_for_each(|id| self.files.remove(id, throttle))
    }

    /// Waits until sled has passed everything to the operating system.
    pub(super) fn flush(&self) -> Result<(), StoreError> {
        guarded(|| self.db.flush().map(drop).map_err(write_failed))
    }

    /// Makes sled's files durable, because its own flush does not sync.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        self.flush()?;
        let result = disk::list(&self.dir).and_then(|paths| {
            let mut files = paths.iter().filter(|path| !disk::is_dir(path));
            files.try_for_each(|path| File::open(path)?.sync_all())?;
            disk::sync_directory(&self.dir)
        });
        result.map_err(|error| StoreError::io("sync", &self.dir, error))
    }

    /// The applied position, and whether it has the digest of the rows; `None` if the database never
    /// had one.
    pub(super) fn mark(&self) -> Result<Option<(StoredMark, bool)>, StoreError> {
        guarded(|| {
            let Some(value) = self.db.get(cell::MARK_KEY).map_err(damaged)? else {
                return Ok(None);
            };
            let (_, body) = unseal(cell::MARK_KEY, &value)?;
            StoredMark::decode(body).map(Some)
        })
    }

    /// What writing these cells of meta rows will add to [`StoredMark::rows`].
    pub(super) fn rows_change(&self, cells: &[Write]) -> Result<u64, StoreError> {
        let last: HashMap<_, _> = cells.iter().map(|(key, value)| (key, value)).collect();
        guarded(|| {
            last.into_iter().try_fold(0u64, |sum, (key, new)| {
                let old = self.db.get(key).map_err(damaged)?;
                let digest = |value: Option<&[u8]>| value.map_or(0, cell::row_digest);
                Ok(sum.wrapping_add(digest(new.as_deref())).wrapping_sub(digest(old.as_deref())))
            })
        })
    }

    /// Up to `limit` meta rows from the cell key `from` on, in order.
    pub(super) fn read_rows(&self, from: &[u8], limit: usize) -> Result<Rows, StoreError> {
        let _still = self.whole.read();
        guarded(|| {
            let mut rows = Rows::default();
            let start = from.max(&[cell::ROWS]);
            let mut digest = 0u64;
            let mut cells = self.db.range(start..&[cell::ROWS + 1]).inspect(|cell| {
                let added = cell.as_ref().map_or(0, |(_, value)| cell::row_digest(value));
                digest = digest.wrapping_add(added);
            });
            while let Some(next) = cells.next() {
                let (key, value) = next.map_err(damaged)?;
                let (table, name) = cell::parse_row_key(&key).ok_or_else(|| {
                    StoreError::Damaged("the key of a meta row cannot be decoded".into())
                })?;
                let stem = &key[..key.len() - 4];
                let (value, count) = reassemble(stem, &key, &value, &mut cells)?;
                rows.entries.push((MetaRow { table, key: name, value: Some(value) }, count));
                if rows.entries.len() % ROWS_PER_PAGE == 0 {
                    self.count_page_uses(&key)?;
                }
                if rows.entries.len() >= limit {
                    // This key lies after all parts of the row, and before the next row.
                    rows.next = Some(cell::part_key(stem, u32::MAX));
                    break;
                }
            }
            Ok(Rows { digest, ..rows })
        })
    }

    /// The runs with records at or after `from`, in order, until about `limit` bytes are collected.
    /// Returns at least one if there is any. The first may also have earlier records.
    /// Writes wait for it, so `throttle` must not pause.
    pub(super) fn read_runs(
        &self,
        from: Revision,
        limit: u64,
        throttle: &mut Throttle,
    ) -> Result<Runs, StoreError> {
        self.read_up_to(from, limit, None, throttle)
    }

    /// The same, but of each run only about `limit` bytes from `from` on.
    pub(super) fn read_parts(&self, from: Revision, limit: u64) -> Result<Runs, StoreError> {
        self.read_up_to(
            from,
            limit,
            Some(Part::From { from, bytes: limit as usize }),
            &mut Throttle::off(),
        )
    }

    fn read_up_to(
        &self,
        from: Revision,
        limit: u64,
        part: Option<Part<'_>>,
        throttle: &mut Throttle,
    ) -> Result<Runs, StoreError> {
        let _still = self.whole.read();
        guarded(|| {
            let (mut runs, mut collected) = (Vec::new(), 0);
            for cell in self.cells_from(from) {
                let run = self.run_cell(cell)?.read_with(&self.files, part, throttle)?;
                let next = Some(run.last.successor());
                collected += run.bytes.len() as u64;
                runs.push(run);
                if collected >= limit {
                    return Ok(Runs { runs, next });
                }
            }
            Ok(Runs { runs, next: None })
        })
    }

    /// The first few cells of the runs that end within `range`.
    pub(super) fn read_cells(
        &self,
        range: RangeInclusive<Revision>,
    ) -> Result<Vec<RunCell>, StoreError> {
        let mut cells = self.read_some_cells(*range.start(), CELLS_AT_ONCE)?;
        cells.retain(|cell| cell.last <= *range.end());
        Ok(cells)
    }

    /// The cells of the first `count` runs that end at or after `from`.
    pub(super) fn read_some_cells(
        &self,
        from: Revision,
        count: usize,
    ) -> Result<Vec<RunCell>, StoreError> {
        let _still = self.whole.read();
        guarded(|| self.cells_from(from).take(count).map(|cell| self.run_cell(cell)).collect())
    }

    /// A part of the run that may have the first of the ascending `revisions`; see [`Part::Around`].
    pub(super) fn read_around(&self, revisions: &[Revision]) -> Result<Option<Run>, StoreError> {
        let _still = self.whole.read();
        guarded(|| {
            let cell = revisions.first().and_then(|first| self.cells_from(*first).next());
            let Some(cell) = cell else { return Ok(None) };
            self.run_cell(cell)?.read(&self.files, Some(Part::Around(revisions))).map(Some)
        })
    }

    fn cells_from(&self, from: Revision) -> Iter {
        self.db.range(&cell::record_key(from)[..]..&[cell::RECORDS + 1])
    }

    fn run_cell(&self, cell: Cell) -> Result<RunCell, StoreError> {
        let (key, value) = cell.map_err(damaged)?;
        self.count_page_uses(&key)?;
        RunCell::unseal(&key, &value)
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

    /// Size of the files.
    pub(super) fn size_on_disk(&self) -> u64 {
        directory_size(&self.dir)
    }
}

#[cfg(not(test))]
fn open(config: &sled::Config, _dir: &Path) -> sled::Result<Db> {
    config.open()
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

/// Reassembles a split value from its head and the parts that follow in `cells`.
fn reassemble(
    stem: &[u8],
    key: &[u8],
    head: &[u8],
    cells: &mut impl Iterator<Item = Cell>,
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
    match error {
        sled::Error::Io(error) if blames_the_machine(&error) => StoreError::Inaccessible(error),
        other => StoreError::Damaged(other.to_string()),
    }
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
    for path in disk::list(dir)? {
        if path.extension().is_some_and(|extension| extension == "generating") {
            disk::remove_file(&path)?;
        }
    }
    Ok(())
}

fn directory_size(dir: &Path) -> u64 {
    let size = |path: PathBuf| match disk::is_dir(&path) {
        true => directory_size(&path),
        false => disk::size(&path).unwrap_or(0),
    };
    disk::list(dir).unwrap_or_default().into_iter().map(size).sum()
}
