//! Opens a store: loads the existing database, or replaces a damaged one with an empty one.
//!
//! # Invariant
//! A database is used unchanged or not at all. If its state cannot be the result of a simple
//! `kill`, it is set aside, and the store starts empty. That costs the time of a rebuild, but no
//! data. A lack of disk space, memory, descriptors or rights, and a later format, are errors that
//! leave the database where it is.

use std::collections::HashMap;
use std::path::Path;
use std::sync::Arc;
use std::thread;

use super::applied_index::{StoredMark, VERSION};
use super::directory::StoreDirectory;
use super::engine::Engine;
use super::queue::Shared;
use super::run::Packer;
use super::writer::Writer;
use super::{Handle, Loaded, Store, StoreError, StoreOptions, cell, panics};
use crate::storage::disk::{Job, Throttle};

/// Number of meta rows to read while the lock is held once.
const ROWS_AT_ONCE: usize = 4096;

/// An open database, and what the writer needs to continue.
struct Opened {
    engine: Engine,
    generation: u64,
    mark: StoredMark,
    row_cells: HashMap<Vec<u8>, u32>,
    loaded: Option<Loaded>,
}

pub(super) fn open(
    dir: &Path,
    options: StoreOptions,
) -> Result<(Store, Option<Loaded>), StoreError> {
    let directory = StoreDirectory::open(dir)?;
    let mut current = directory.current()?;
    if current.is_none()
        && let Some(only) = directory.only_generation()?
    {
        directory.publish(only)?;
        current = Some(only);
    }
    if directory.remove_all_except(current)? > 0 && current.is_none() {
        tracing::warn!(dir = %dir.display(), "no applied state is marked as current: it is rebuilt");
    }
    let existing = match current {
        Some(generation) => open_existing(&directory, generation, &options)?,
        None => None,
    };
    let mut opened = match existing {
        Some(opened) => opened,
        None => open_empty(&directory, &options)?,
    };
    let loaded = opened.loaded.take();
    Ok((start(directory, options, opened)?, loaded))
}

/// `None` if there is no usable database. A damaged one has been set aside.
fn open_existing(
    directory: &StoreDirectory,
    generation: u64,
    options: &StoreOptions,
) -> Result<Option<Opened>, StoreError> {
    let read = match directory.corruption() {
        Some(why) => Err(StoreError::Damaged(why)),
        None => panics::blame(directory, || read(directory, generation, options)),
    };
    match read {
        Err(StoreError::OtherFormat(format)) if format < VERSION => {
            directory.outdate(generation)?;
            tracing::info!(format, "the applied state is converted to the current format");
            Ok(None)
        }
        Err(error @ StoreError::Damaged(_)) => {
            let kept = directory.set_aside(generation)?;
            let kept = kept.display();
            tracing::warn!(%error, %kept, "the applied state was set aside and is rebuilt");
            Ok(None)
        }
        read => read,
    }
}

fn read(
    directory: &StoreDirectory,
    generation: u64,
    options: &StoreOptions,
) -> Result<Option<Opened>, StoreError> {
    let engine = Engine::open(&directory.generation(generation), options.cache_bytes)?;
    let Some((mut mark, has_digest)) = engine.mark()? else {
        let empty = engine.read_runs(Default::default(), 0, &mut Throttle::off())?.runs.is_empty();
        return match empty && engine.read_rows(&[], 1)?.entries.is_empty() {
            true => Ok(None),
            false => Err(StoreError::Damaged("the applied position is missing".into())),
        };
    };
    if mark.applied.index == 0 {
        // The store was being filled when the process ended, and has to be filled again.
        return Ok(None);
    }
    let mut meta_rows = Vec::new();
    let mut row_cells = HashMap::new();
    let (mut next, mut digest) = (Some(Vec::new()), 0u64);
    while let Some(from) = next {
        let rows = engine.read_rows(&from, ROWS_AT_ONCE)?;
        for (entry, cells) in rows.entries {
            if cells > 1 {
                row_cells.insert(cell::row_key(entry.table, &entry.key), cells);
            }
            meta_rows.push(entry);
        }
        digest = digest.wrapping_add(rows.digest);
        next = rows.next;
    }
    if has_digest && digest != mark.rows {
        return Err(StoreError::Damaged("meta rows are missing or out of date".into()));
    }
    mark.rows = digest;
    let loaded = Some(Loaded { mark: mark.applied.clone(), meta_rows });
    Ok(Some(Opened { engine, generation, mark, row_cells, loaded }))
}

fn open_empty(directory: &StoreDirectory, options: &StoreOptions) -> Result<Opened, StoreError> {
    let generation = directory.begin()?;
    let engine = Engine::open(&directory.generation(generation), options.cache_bytes)?;
    engine.sync()?;
    directory.publish(generation)?;
    directory.remove_all_except(Some(generation))?;
    let (mark, row_cells) = (StoredMark::default(), HashMap::new());
    Ok(Opened { engine, generation, mark, row_cells, loaded: None })
}

fn start(
    directory: StoreDirectory,
    options: StoreOptions,
    opened: Opened,
) -> Result<Store, StoreError> {
    let engine = Arc::new(opened.engine);
    let dir = engine.dir().to_path_buf();
    let shared = Arc::new(Shared::new(directory, options, engine.clone()));
    shared.with(|state| {
        state.stored_bytes = opened.mark.sums.bytes;
        state.last = opened.mark.last;
        state.compacted = opened.mark.compacted;
        state.scheduled = opened.mark.compacted;
    });
    let writer = Writer {
        shared: shared.clone(),
        engine,
        generation: opened.generation,
        mark: opened.mark,
        row_cells: opened.row_cells,
        packer: Packer::default(),
        compaction_scan: None,
        next_compaction: None,
        compact_at: shared.clock.now(),
        syncs: shared.throttle(Job::WRITER),
        throttle: Throttle::off(),
        unflushed: 0,
    };
    #[cfg(test)]
    if crate::storage::disk::is_simulated(&dir) {
        *shared.stepped.lock() = Some(writer);
        return Ok(Store { handle: Arc::new(Handle { shared, writer: None }) });
    }
    let thread = thread::Builder::new()
        .name("store-writer".into())
        .spawn(move || writer.work())
        .map_err(|error| StoreError::io("start the writer of", &dir, error))?;
    Ok(Store { handle: Arc::new(Handle { shared, writer: Some(thread) }) })
}
