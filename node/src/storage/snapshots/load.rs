//! Loads a snapshot: replaces the contents of the store, and builds the state in memory.
//!
//! # Invariant
//! The store counts as complete only after the last batch, which has the applied position.

use super::{Error, ROWS_TAG, Snapshot, mark};
use crate::state::MetaRow;
use crate::state::apply::{Position, State, meta_rows};
use crate::state::mvcc::KeyValue;
use crate::storage::snapshot_file::SnapshotMeta;
use crate::storage::store::{Adoption, Batch, Compaction, Store, StoreError};

/// Limits of one batch for the store: number of meta rows, and size of records.
const BATCH_ROWS: usize = 1024;
const BATCH_BYTES: usize = 1 << 20;

impl Snapshot {
    /// Replaces the store's contents with this snapshot, and returns its state.
    pub fn load_into(self, store: &Store) -> Result<State, Error> {
        let meta = self.reader.meta().clone();
        let mut state = State::default();
        if self.holds_records() {
            self.copy_records(store, &mut state)?;
        } else {
            self.share_runs(store, &mut state)?;
        }
        state.kv.restore_marks(meta.kv_revision, meta.compacted);
        let mut meta_rows = Vec::new();
        rows(&meta, &mut state, |row| {
            meta_rows.push(row);
            if meta_rows.len() >= BATCH_ROWS {
                let meta_rows = std::mem::take(&mut meta_rows);
                store.enqueue(Batch { meta_rows, ..Batch::default() })?;
            }
            Ok(())
        })?;
        attach_leases(&mut state);
        // The snapshot may have been made in the middle of a physical compaction.
        let compaction = (meta.compacted > 0).then(|| Compaction::of(&state.kv));
        store.enqueue(Batch { mark: mark(&state), records: Vec::new(), meta_rows, compaction })?;
        Ok(state)
    }

    fn copy_records(mut self, store: &Store, state: &mut State) -> Result<(), Error> {
        store.reset()?;
        let (mut records, mut bytes) = (Vec::new(), 0);
        while let Some((record, encoded)) = self.reader.next_record()? {
            let record = record.to_record();
            bytes += encoded.len();
            state.kv.restore_record(&record);
            records.push(record);
            if bytes >= BATCH_BYTES {
                store
                    .enqueue(Batch { records: std::mem::take(&mut records), ..Batch::default() })?;
                bytes = 0;
            }
        }
        Ok(store.enqueue(Batch { records, ..Batch::default() })?)
    }

    fn share_runs(mut self, store: &Store, state: &mut State) -> Result<(), Error> {
        let snapshots = self.in_use.snapshots.clone();
        let place = (self.reader.meta().index, self.reader.meta().term);
        let sums = snapshots.open(place)?.contents()?.sums;
        store.reset()?;
        let next = move || match self.next_run() {
            Ok(cell) => cell.map(Ok),
            Err(Error::Store(error)) => Some(Err(error)),
            Err(error) if error.is_damage() => Some(Err(StoreError::Damaged(error.to_string()))),
            Err(error) => Some(Err(StoreError::Inaccessible(std::io::Error::other(error)))),
        };
        let cells = Box::new(std::iter::from_fn(next));
        let adoption = Adoption { cells, files: snapshots.files, sums };
        Ok(store.adopt(adoption, &mut |record| state.kv.restore_record(&record))?)
    }
}

/// Puts the position and the meta rows into `state`, and passes each row on to `f`.
pub(super) fn rows(
    meta: &SnapshotMeta,
    state: &mut State,
    mut f: impl FnMut(MetaRow) -> Result<(), Error>,
) -> Result<(), Error> {
    state.applied = Position {
        index: meta.index,
        term: meta.term,
        voters: meta.conf_state.get_voters().to_vec(),
        learners: meta.conf_state.get_learners().to_vec(),
    };
    for row in meta_rows::decode_rows(meta.table(ROWS_TAG).unwrap_or_default()) {
        let row = row?;
        meta_rows::load(state, row.table, &row.key, row.value.as_deref().unwrap_or_default())?;
        f(row)?;
    }
    Ok(())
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
