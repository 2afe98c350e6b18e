//! The restart of a member that has a WAL.
//!
//! The base is the newest valid snapshot file with a marker in the WAL. The applied state on disk
//! is used if its index lies between that snapshot and the end of the log; otherwise it is rebuilt
//! from the snapshot.

use std::collections::VecDeque;
use std::path::Path;

use bytes::Bytes;
use raft::eraftpb::{ConfState, Entry, SnapshotMetadata};

use super::{Bootstrapped, Error, wal_options};
use crate::config::Config;
use crate::consensus::entry::entry_bytes;
use crate::consensus::log_view::LogView;
use crate::consensus::router::LOG_BYTES_MAX;
use crate::consensus::wal::{Recovered, Wal};
use crate::context::Directories;
use crate::state::MetaRow;
use crate::state::apply::{Position, State, meta_rows};
use crate::storage::snapshots;
use crate::storage::store::{Compaction, Loaded, Store, StoreOptions};

pub(super) fn restart(
    config: &Config,
    directories: &Directories,
    mut wal: Wal,
    mut recovered: Recovered,
    store_options: StoreOptions,
) -> Result<Bootstrapped, Error> {
    if config.bootstrap.discovery.is_some() {
        tracing::warn!(
            wal_dir = %directories.wal.display(),
            "discovery token is ignored since cluster already initialized; valid logs are found"
        );
    }
    let (found, snapshot) = newest_snapshot(&directories.snapshots, &recovered)?;
    let (store, loaded) = Store::open(&directories.state, store_options)?;
    let mut state = None;
    if let Some(loaded) = loaded.filter(|loaded| loaded.mark.index >= snapshot.index) {
        // This frees the log's segments, so that loading the keys can reuse their memory.
        (wal, recovered) = entries_from(loaded.mark.index, config, directories, wal, recovered)?;
        if fits(loaded.mark.index, loaded.mark.term, &snapshot, &recovered) {
            state = load_store(&store, loaded);
        }
    }
    let state = match state {
        Some(state) => state,
        None => {
            tracing::info!(index = snapshot.index, "rebuilding the applied state");
            (wal, recovered) = entries_from(snapshot.index, config, directories, wal, recovered)?;
            snapshots::load_into(&directories.snapshots, &store, snapshot.index, snapshot.term)?
        }
    };
    let identity = recovered.identity;
    if state.members.is_removed(identity.member_id) {
        return Err(Error::Removed);
    }
    let log = log_view(recovered, &state, &snapshot)?;
    let members = state.members.clone();
    let alone = state.applied.voters == [identity.member_id];
    let bootstrapped =
        Bootstrapped { identity, wal, store, state, log, members, snapshot_bytes: found, alone };
    if config.bootstrap.force_new_cluster {
        return super::force_new_cluster::force_new_cluster(bootstrapped, directories);
    }
    Ok(bootstrapped)
}

/// Leaves in `recovered` the entries that a state at index `applied` needs. Reads the log again if
/// some of them are missing.
fn entries_from(
    applied: u64,
    config: &Config,
    directories: &Directories,
    mut wal: Wal,
    mut recovered: Recovered,
) -> Result<(Wal, Recovered), Error> {
    let needed = applied.max(recovered.first_index);
    if needed < recovered.entries.first().map_or(recovered.last_index + 1, |entry| entry.index) {
        drop((wal, recovered));
        (wal, recovered) = Wal::open(&directories.wal, wal_options(config), needed)?;
    }
    keep_needed(&mut recovered.entries, applied);
    Ok((wal, recovered))
}

/// The newest valid snapshot file that has a marker in the WAL, with its size.
pub(crate) fn newest_snapshot(
    directory: &Path,
    recovered: &Recovered,
) -> Result<(u64, SnapshotMetadata), Error> {
    for marker in recovered.markers.iter().rev() {
        match snapshots::find(directory, marker.index, marker.term) {
            Ok(Some(reader)) => {
                return Ok((reader.info().size, snapshots::raft_meta(reader.meta())));
            }
            Ok(None) => {}
            Err(error) => tracing::error!(%error, "a snapshot file is unusable"),
        }
    }
    Err(Error::SnapshotLost(recovered.markers.last().map_or(0, |marker| marker.index)))
}

/// Whether an applied state at `index` and `term` lies between the snapshot and the end of the log,
/// without a gap to the first log entry.
pub(crate) fn fits(
    index: u64,
    term: u64,
    snapshot: &SnapshotMetadata,
    recovered: &Recovered,
) -> bool {
    index >= snapshot.index
        && index <= recovered.last_index
        && index + 1 >= recovered.first_index
        && recovered
            .entries
            .iter()
            .find(|entry| entry.index == index)
            .is_none_or(|entry| entry.term == term)
}

/// Loads the applied state from the store; `None` if it is damaged and must be rebuilt.
fn load_store(store: &Store, loaded: Loaded) -> Option<State> {
    let mut state = State::default();
    let outcome = store.load_records(&mut |record| state.kv.restore_record(&record));
    if let Err(error) = outcome {
        tracing::error!(%error, "the applied state is damaged");
        return None;
    }
    state.kv.restore_marks(loaded.mark.kv_revision, loaded.mark.compacted);
    for MetaRow { table, key, value } in &loaded.meta_rows {
        let value = value.as_deref().unwrap_or_default();
        if let Err(error) = meta_rows::load(&mut state, *table, key, value) {
            tracing::error!(%error, "the applied state is damaged");
            return None;
        }
    }
    state.applied = Position {
        index: loaded.mark.index,
        term: loaded.mark.term,
        voters: loaded.mark.voters,
        learners: loaded.mark.learners,
    };
    snapshots::attach_leases(&mut state);
    if loaded.mark.compacted > 0 {
        // The server may have been stopped in the middle of the last compaction.
        if let Err(error) = store.resume_compaction(Compaction::of(&state.kv)) {
            tracing::error!(%error, "resuming a compaction failed");
            return None;
        }
    }
    Some(state)
}

/// Builds the in-memory log from the recovered entries. Raft needs the term of the entry before the
/// first one; if that is unknown, the first entry itself becomes the base.
pub(crate) fn log_view(
    recovered: Recovered,
    state: &State,
    snapshot: &SnapshotMetadata,
) -> Result<LogView, Error> {
    let Recovered { entries, mut hard_state, markers, last_index, first_index, .. } = recovered;
    let applied = &state.applied;
    let mut entries = VecDeque::from(entries);
    let first = entries.front().map_or(applied.index + 1, |entry| entry.index);
    let known = |index: u64| {
        markers
            .iter()
            .rev()
            .find(|marker| marker.index == index)
            .map(|marker| marker.term)
            .or((index == applied.index).then_some(applied.term))
    };
    let base = match known(first - 1) {
        Some(term) => (first - 1, term),
        None => match entries.pop_front() {
            Some(entry) => (entry.index, entry.term),
            None => (applied.index, applied.term),
        },
    };
    if base.0 > applied.index {
        return Err(Error::Gap { first: first_index, last: last_index });
    }
    // Raft refuses to start with a commit index below the applied one or beyond the log.
    let last = entries.back().map_or(base.0, |entry| entry.index);
    hard_state.commit = hard_state.commit.max(applied.index).min(last);
    let mut conf_state = ConfState::default();
    conf_state.set_voters(applied.voters.clone());
    conf_state.set_learners(applied.learners.clone());
    Ok(LogView::new(base, entries.into(), hard_state, conf_state, snapshot.clone()))
}

/// Keeps the entries from the applied one on, and earlier ones up to the limit of the in-memory log.
/// They are copied, which frees the segments that recovery has read.
fn keep_needed(entries: &mut Vec<Entry>, applied: u64) {
    let mut bytes = 0;
    let unneeded = entries.iter().rposition(|entry| {
        bytes += entry_bytes(entry);
        bytes > LOG_BYTES_MAX && entry.index < applied
    });
    let copy = |entry: Entry| Entry {
        data: Bytes::copy_from_slice(&entry.data),
        context: Bytes::copy_from_slice(&entry.context),
        ..entry
    };
    *entries = entries.drain(unneeded.map_or(0, |at| at + 1)..).map(copy).collect();
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_log_is_loaded_from_the_applied_entry_at_the_latest() {
        let data = Bytes::from(vec![0; LOG_BYTES_MAX * 2 / 5]);
        let needed = |applied| {
            let entry = |index| Entry { index, data: data.clone(), ..Entry::default() };
            let mut entries = (1..=5).map(entry).collect();
            keep_needed(&mut entries, applied);
            assert!(data.is_unique());
            entries.iter().map(|entry| entry.index).collect::<Vec<_>>()
        };
        assert_eq!(needed(5), [4, 5]);
        assert_eq!(needed(2), [2, 3, 4, 5]);
        assert_eq!(needed(0), [1, 2, 3, 4, 5]);
    }
}
