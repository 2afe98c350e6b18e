//! The snapshots of a member: the whole replicated state at one log position.
//!
//! A snapshot is a small file with the meta rows (leases, users, members, alarms …) and a list of
//! the store's runs. The records are not copied: `records/` beside it has hard links to the store's
//! files, which never change. So a snapshot costs a sync of the files that are new since the last
//! one, and the store can be deleted and rebuilt without a second copy on disk.
//!
//! The first snapshot of a cluster, a restored backup, and the snapshots of earlier releases hold
//! their records themselves. Between members a snapshot travels in that format, too.
//!
//! # Invariants
//! - A snapshot gets its name when all its record files, and their names, are durable.
//! - A record file is removed only while no snapshot names it and none is being written.
//! - An open [`Snapshot`] is not removed.
//!
//! # Modules
//! `take`: from the store · `load`: into the store · `send`, `receive`: between members · `prune`:
//! removal of old ones.

mod load;
mod prune;
mod receive;
mod send;
mod take;
#[cfg(test)]
mod tests;

use std::collections::HashSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use raft::eraftpb::{ConfState, SnapshotMetadata};

use super::codec::{CodecError, Decoder, put_number};
use super::snapshot_file::{self, Format, SnapshotError, SnapshotMeta, SnapshotReader};
use super::store::{AppliedMark, Checksums, RecordFiles, RunCell, StoreError};
use crate::state::apply::{Position, State, meta_rows};

pub use load::attach_leases;
pub use take::SnapshotJob;

/// The tag of the table with all meta rows in a snapshot file.
const ROWS_TAG: u8 = 1;
/// The first byte of the last item in a list of runs, which holds the checksums of all records.
const SUMS_TAG: u8 = 0;

/// Why a snapshot could not be made, read or received.
#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error(transparent)]
    File(#[from] SnapshotError),
    #[error(transparent)]
    Store(#[from] StoreError),
    #[error(transparent)]
    Row(#[from] meta_rows::BadRow),
    #[error("the snapshot at index {0} is not in the snapshot directory")]
    Missing(u64),
    #[error("the snapshot that arrived is not the one that was announced")]
    NotAsAnnounced,
}

impl Error {
    /// Whether the snapshot itself is at fault, so that another attempt would fail again.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::File(error) => error.is_damage(),
            Self::Store(error) => matches!(error, StoreError::Damaged(_)),
            Self::Row(_) | Self::Missing(_) => true,
            Self::NotAsAnnounced => false,
        }
    }
}

impl From<CodecError> for Error {
    fn from(error: CodecError) -> Self {
        Self::Store(error.into())
    }
}

/// Index and term of the last entry that a snapshot includes.
pub type Place = (u64, u64);

/// The directory of the snapshots. Clones share what they know of its use.
#[derive(Clone, Debug)]
pub struct Snapshots {
    dir: PathBuf,
    files: RecordFiles,
    /// The snapshots that are open; `None` for one that is being written.
    users: Arc<Mutex<Vec<Option<Place>>>>,
    /// Number of attempts to write a snapshot that have ended.
    written: Arc<AtomicU64>,
}

/// An entry of [`Snapshots::users`], until it is dropped.
#[derive(Debug)]
struct Use {
    snapshots: Snapshots,
    place: Option<Place>,
}

impl Drop for Use {
    fn drop(&mut self) {
        let mut users = self.snapshots.users.lock();
        self.snapshots.written.fetch_add(self.place.is_none().into(), Ordering::SeqCst);
        if let Some(at) = users.iter().position(|user| *user == self.place) {
            users.swap_remove(at);
        }
    }
}

/// An open snapshot. Its own file is verified; its record files are verified when they are read.
#[derive(Debug)]
pub struct Snapshot {
    reader: SnapshotReader,
    size: u64,
    in_use: Use,
}

impl Snapshots {
    pub fn new(dir: &Path) -> Self {
        let (users, written) = Default::default();
        Self { dir: dir.to_owned(), files: RecordFiles::of(dir), users, written }
    }

    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The places of all snapshots, newest first, judged by the names of the files.
    pub fn places(&self) -> Result<Vec<Place>, Error> {
        Ok(snapshot_file::list(&self.dir)?.iter().map(|name| (name.index, name.term)).collect())
    }

    pub fn open(&self, place: Place) -> Result<Snapshot, Error> {
        let in_use = self.enter(Some(place));
        let path = snapshot_file::path(&self.dir, place.0, place.1);
        let size = match super::disk::size(&path) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => {
                return Err(Error::Missing(place.0));
            }
            size => size.map_err(SnapshotError::io("look at", &path))?,
        };
        let reader = SnapshotReader::open(&path)?;
        if (reader.meta().index, reader.meta().term) != place {
            return Err(Error::Missing(place.0));
        }
        Ok(Snapshot { reader, size, in_use })
    }

    fn enter(&self, place: Option<Place>) -> Use {
        self.users.lock().push(place);
        Use { snapshots: self.clone(), place }
    }
}

/// An item of a snapshot in [`Format::Runs`].
enum Item {
    Run(RunCell),
    Sums(Checksums),
}

impl Item {
    fn encode_sums(sums: Checksums) -> Vec<u8> {
        let mut out = vec![SUMS_TAG];
        [sums.count, sums.bytes, sums.digest].into_iter().for_each(|it| put_number(&mut out, it));
        out
    }

    fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut decoder = Decoder::new(bytes);
        if decoder.byte()? != SUMS_TAG {
            return RunCell::decode(bytes).map(Self::Run);
        }
        let (count, bytes, digest) = (decoder.number()?, decoder.number()?, decoder.number()?);
        Ok(Self::Sums(Checksums { count, bytes, digest }))
    }
}

/// What a snapshot needs beside its own file.
#[derive(Default)]
struct Contents {
    files: HashSet<u64>,
    sums: Checksums,
}

impl Snapshot {
    /// Position and configuration, as raft's type.
    pub fn metadata(&self) -> SnapshotMetadata {
        raft_meta(self.reader.meta())
    }

    /// Size of its own file.
    pub fn size(&self) -> u64 {
        self.size
    }

    /// Whether its records are a copy, and not shared with the store.
    pub fn holds_records(&self) -> bool {
        self.reader.format() == Format::Records
    }

    /// The state without the key space.
    pub fn tables(&self) -> Result<State, Error> {
        let mut state = State::default();
        load::rows(self.reader.meta(), &mut state, |_| Ok(()))?;
        Ok(state)
    }

    /// The size of its records. Fails if one of its record files is missing.
    pub fn check_files(mut self) -> Result<u64, Error> {
        let Contents { files, sums } = self.contents()?;
        match files.difference(&self.in_use.snapshots.files.ids()?).min() {
            Some(id) => {
                Err(StoreError::Damaged(format!("record file {id:016x} is missing")).into())
            }
            None => Ok(sums.bytes),
        }
    }

    fn next_item(&mut self) -> Result<Option<Item>, Error> {
        Ok(self.reader.next_item()?.map(Item::decode).transpose()?)
    }

    /// The next run; `None` after the last one, and if the snapshot holds its records.
    fn next_run(&mut self) -> Result<Option<RunCell>, Error> {
        if self.holds_records() {
            return Ok(None);
        }
        Ok(match self.next_item()? {
            Some(Item::Run(cell)) => Some(cell),
            Some(Item::Sums(_)) | None => None,
        })
    }

    /// Reads the remaining items.
    fn contents(&mut self) -> Result<Contents, Error> {
        let mut contents = Contents::default();
        while !self.holds_records()
            && let Some(item) = self.next_item()?
        {
            match item {
                Item::Run(cell) => contents.files.extend(cell.file()?),
                Item::Sums(sums) => contents.sums = sums,
            }
        }
        Ok(contents)
    }
}

/// The store's record of the applied position of `state`.
pub fn mark(state: &State) -> AppliedMark {
    let Position { index, term, voters, learners } = state.applied.clone();
    let (kv_revision, compacted) = (state.kv.revision(), state.kv.compacted());
    AppliedMark { index, term, voters, learners, kv_revision, compacted }
}

/// The header of a snapshot of `state`.
pub fn header(state: &State) -> SnapshotMeta {
    let Position { index, term, voters, learners } = state.applied.clone();
    SnapshotMeta {
        index,
        term,
        conf_state: ConfState::from((voters, learners)),
        kv_revision: state.kv.revision(),
        compacted: state.kv.compacted(),
        tables: vec![(ROWS_TAG, meta_rows::encode_rows(meta_rows::dump(state)))],
    }
}

/// The snapshot's metadata as raft's type.
pub fn raft_meta(meta: &SnapshotMeta) -> SnapshotMetadata {
    let mut out = SnapshotMetadata::default();
    out.index = meta.index;
    out.term = meta.term;
    out.set_conf_state(meta.conf_state.clone());
    out
}
