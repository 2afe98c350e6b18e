//! Makes snapshots of the replicated state from the store, and loads them into it.
//!
//! A snapshot file holds the meta rows (leases, users, members, alarms …) and every record up to a
//! revision. [`begin`] captures the meta rows and the log position at one moment. The records are
//! then read from the store, which keeps everything up to that revision because physical compaction
//! is paused. Loading a snapshot fills an empty store and builds the state in memory.

use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use parking_lot::RwLock;
use raft::eraftpb::{ConfState, SnapshotMetadata};

use crate::state::MetaRow;
use crate::state::apply::{Position, State, meta_rows};
use crate::state::mvcc::{KeyValue, Record, Revision};
use crate::storage::snapshot_file::{
    self, SnapshotError, SnapshotInfo, SnapshotMeta, SnapshotReader, SnapshotWriter,
};
use crate::storage::store::{AppliedMark, Batch, Compaction, CompactionPause, Store, StoreError};

/// The tag of the table with all meta rows in a snapshot file.
const ROWS_TAG: u8 = 1;
/// Number of records or rows in one batch for the store while loading.
const LOAD_RECORDS: usize = 1024;

/// Why a snapshot could not be made or loaded.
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
}

/// The store's record of an applied position.
pub fn mark(position: &Position, kv_revision: i64, compacted: i64) -> AppliedMark {
    AppliedMark {
        index: position.index,
        term: position.term,
        voters: position.voters.clone(),
        learners: position.learners.clone(),
        kv_revision,
        compacted,
    }
}

/// The header of a snapshot of `state`.
pub fn header(state: &State) -> SnapshotMeta {
    let mut conf_state = ConfState::default();
    conf_state.set_voters(state.applied.voters.clone());
    conf_state.set_learners(state.applied.learners.clone());
    SnapshotMeta {
        index: state.applied.index,
        term: state.applied.term,
        conf_state,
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

/// A snapshot whose position is fixed and whose records are not written yet.
pub struct SnapshotJob {
    meta: SnapshotMeta,
    store: Store,
    directory: PathBuf,
    _pause: CompactionPause,
}

/// Starts a snapshot of the current state. Call it while nothing is applied.
pub fn begin(store: &Store, state: &RwLock<State>, directory: &Path) -> SnapshotJob {
    let pause = store.pause_compaction();
    let meta = header(&state.read());
    SnapshotJob { meta, store: store.clone(), directory: directory.to_path_buf(), _pause: pause }
}

impl SnapshotJob {
    /// Writes the file; returns raft's metadata and the file's size in bytes.
    pub fn write(self) -> Result<(SnapshotMetadata, u64), Error> {
        let info = write_file(&self.directory, &self.meta, &self.store)?;
        Ok((raft_meta(&self.meta), info.size))
    }
}

/// Writes a snapshot file with all records up to the revision in `meta`.
pub fn write_file(
    directory: &Path,
    meta: &SnapshotMeta,
    store: &Store,
) -> Result<SnapshotInfo, Error> {
    let mut writer = SnapshotWriter::create(directory, meta)?;
    let mut failed = None;
    store.scan(
        Revision::default(),
        meta.kv_revision,
        &mut |record| match writer.push(&record) {
            Ok(()) => ControlFlow::Continue(()),
            Err(error) => {
                failed = Some(error);
                ControlFlow::Break(())
            }
        },
    )?;
    match failed {
        Some(error) => Err(error.into()),
        None => Ok(writer.finish()?),
    }
}

/// Opens and verifies the snapshot file at (`index`, `term`), if there is one.
pub fn find(
    directory: &Path,
    index: u64,
    term: u64,
) -> Result<Option<SnapshotReader>, SnapshotError> {
    let names = snapshot_file::list(directory)?;
    let name = names.into_iter().find(|name| (name.index, name.term) == (index, term));
    name.map(|name| SnapshotReader::open(&name.path)).transpose()
}

/// Replaces the store's contents with the snapshot at (`index`, `term`), and builds the state from
/// it.
pub fn load_into(directory: &Path, store: &Store, index: u64, term: u64) -> Result<State, Error> {
    let reader = find(directory, index, term)?.ok_or(Error::Missing(index))?;
    let meta = reader.meta().clone();
    store.reset()?;
    let mut state = State::default();
    let mut records = Vec::with_capacity(LOAD_RECORDS);
    for record in reader {
        let record = record?;
        state.kv.restore_record(&record);
        records.push(record);
        if records.len() >= LOAD_RECORDS {
            let batch = Batch { records: std::mem::take(&mut records), ..Batch::default() };
            store.enqueue(batch)?;
        }
    }
    state.kv.restore_marks(meta.kv_revision, meta.compacted);
    state.applied = Position {
        index: meta.index,
        term: meta.term,
        voters: meta.conf_state.get_voters().to_vec(),
        learners: meta.conf_state.get_learners().to_vec(),
    };
    let mut rows = Vec::new();
    for row in meta_rows::decode_rows(meta.table(ROWS_TAG).unwrap_or_default()) {
        let row = row?;
        let value = row.value.unwrap_or_default();
        meta_rows::load(&mut state, row.table, &row.key, &value)?;
        rows.push(MetaRow { table: row.table, key: row.key, value: Some(value) });
        if rows.len() >= LOAD_RECORDS {
            store.enqueue(Batch { meta_rows: std::mem::take(&mut rows), ..Batch::default() })?;
        }
    }
    attach_leases(&mut state);
    store.enqueue(last_batch(&state, records, rows))?;
    Ok(state)
}

/// The loaded data is valid only after this batch, which contains the applied position.
fn last_batch(state: &State, records: Vec<Record>, meta_rows: Vec<MetaRow>) -> Batch {
    let mark = mark(&state.applied, state.kv.revision(), state.kv.compacted());
    // The snapshot may have been made in the middle of a physical compaction.
    let compaction = (mark.compacted > 0).then(|| Compaction::of(&state.kv));
    Batch { mark, records, meta_rows, compaction }
}

/// Attaches the keys to their leases, because leases are stored without their keys.
pub fn attach_leases(state: &mut State) {
    let State { kv, leases, .. } = state;
    if leases.is_empty() {
        return;
    }
    for version in kv.current().map(KeyValue::fields).filter(|version| version.lease != 0) {
        leases.attach(version.lease, &version.key.into());
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state::mvcc::{Fields, RecordKind};

    #[test]
    fn compacted_records_in_a_snapshot_are_removed_after_loading_it() {
        let home = tempfile::tempdir().unwrap();
        let meta =
            SnapshotMeta { index: 9, term: 1, kv_revision: 4, compacted: 4, ..Default::default() };
        let mut writer = SnapshotWriter::create(home.path(), &meta).unwrap();
        for main in 2..=4 {
            let kv = Fields { key: b"k", value: &[7; 1000], ..Fields::default() }.pack();
            let revision = Revision::new(main, 0);
            writer.push(&Record { revision, kind: RecordKind::Put(kv) }).unwrap();
        }
        writer.finish().unwrap();
        let (store, _) = Store::open(&home.path().join("state"), Default::default()).unwrap();
        load_into(home.path(), &store, 9, 1).unwrap();
        store.wait_compacted(4).unwrap();
        assert_eq!(store.logical_bytes() / 1000, 1);
    }
}
