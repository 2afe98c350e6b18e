//! Finds the applied state of a member that has a log: in the store, or by a rebuild from a snapshot.
//!
//! | applied state | what happens |
//! |---|---|
//! | the log continues it | it is used, whatever has happened to the snapshots |
//! | missing, damaged, or older than the log | rebuilt from the newest snapshot that the log continues |
//! | ahead of the log | the log has lost its end: an error, and nothing is changed |
//!
//! A snapshot that is ahead of the log replaces the log. A crash between receiving it and writing
//! its marker leaves that, and a snapshot only ever holds committed entries.
//!
//! # Invariants
//! - The last copy of a write is never deleted.
//! - Entries are read and applied a few at a time, so memory does not depend on the log's size.

use prost::Message as _;
use proto::command::Command;
use raft::eraftpb::{ConfState, Entry};

use super::Error;
use crate::consensus::entry::{decode_change, is_change};
use crate::consensus::log_keeper::BaseSnapshot;
use crate::consensus::wal::{Recovered, Wal};
use crate::context::Directories;
use crate::state::MetaRow;
use crate::state::apply::{self, Position, State, meta_rows};
use crate::storage::snapshot_file;
use crate::storage::snapshots::{self, Place, Snapshots};
use crate::storage::store::{Batch, Compaction, Loaded, Store, StoreError, StoreOptions};
use crate::util::planted::{Bug, is_planted};

/// Size of the entries that are read from the log at once.
const REPLAY_BYTES: u64 = 1 << 20;
/// A snapshot is replaced at the start if it keeps more than this that the store does not share.
const UNSHARED_BYTES_MAX: u64 = 1 << 20;

/// What to do with an applied state that is ahead of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum StateAhead {
    Refuse,
    /// The caller does not continue the log: it exports the state, or founds a new cluster.
    Accept,
}

/// The applied state with everything that the log knows to be committed.
pub(crate) struct Recovery {
    pub store: Store,
    pub state: State,
    pub base: BaseSnapshot,
}

/// How a state or a snapshot relates to the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fit {
    /// Entries between it and the log are missing.
    Behind,
    Continued,
    /// It includes entries that the log does not have.
    Ahead,
}

fn fit((index, term): Place, log: &Recovered) -> Fit {
    let differs = log.term_at(index).is_some_and(|found| found != term);
    let marked = log.markers.last().map_or(0, |marker| marker.index);
    if index + 1 < log.first_index || (differs && index <= marked) {
        Fit::Behind
    } else if index > log.last_index || differs {
        Fit::Ahead
    } else {
        Fit::Continued
    }
}

/// See the module's documentation.
pub(crate) fn recover(
    wal: &mut Wal,
    log: &mut Recovered,
    directories: &Directories,
    options: StoreOptions,
    ahead: StateAhead,
) -> Result<Recovery, Error> {
    let snapshots = &directories.snapshots;
    // First, because a snapshot of a later release ends the start before anything is changed.
    let mut base = base_snapshot(snapshots, log)?;
    let (store, loaded) = Store::open(&directories.state, options)?;
    let stored = loaded.as_ref().map_or((0, 0), |it| (it.mark.index, it.mark.term));
    if adopt_snapshot_ahead(wal, log, snapshots, stored)? {
        base = base_snapshot(snapshots, log)?;
    }
    let loaded =
        loaded.filter(|_| !is_planted(Bug::LogBehindState) || fit(stored, log) != Fit::Ahead);
    let is_ahead = loaded.is_some() && fit(stored, log) == Fit::Ahead;
    if is_ahead && ahead == StateAhead::Refuse {
        return Err(Error::LogBehindState { log: log.last_index, state: stored.0 });
    }
    let usable = loaded.filter(|_| fit(stored, log) != Fit::Behind);
    let mut state = match usable.map(|loaded| load_store(&store, loaded)) {
        None | Some(Err(Error::Store(StoreError::Damaged(_)))) => {
            rebuild(&store, snapshots, log, &mut base.0)?
        }
        Some(loaded) => loaded?,
    };
    // Earlier releases kept the old voters if they stopped during a change of members.
    state.derive_configuration();
    if is_continued(&state, log) {
        let marked = log.markers.last().map_or(0, |marker| marker.index);
        let commit = log.hard_state.commit.max(marked).min(log.last_index);
        replay(wal, &store, &mut state, commit, |_| true)?;
    }
    if let Err(error) = snapshots.remove_leftovers_of(&store) {
        tracing::warn!(%error, "an old applied state was not removed");
    }
    let (mut base, record_bytes) = base;
    base.is_to_replace |= record_bytes > store.logical_bytes() + UNSHARED_BYTES_MAX;
    // Its voters may be wrong for the same reason, and a follower would adopt them.
    base.is_to_replace |= !is_configuration_of(base.meta.get_conf_state(), &state.applied);
    Ok(Recovery { store, state, base })
}

fn is_configuration_of(stored: &ConfState, position: &Position) -> bool {
    let same = |one: &[u64], other: &[u64]| {
        one.len() == other.len() && one.iter().all(|id| other.contains(id))
    };
    same(&stored.voters, &position.voters) && same(&stored.learners, &position.learners)
}

/// Whether the log continues this state, so that its later entries can be applied to it.
pub(crate) fn is_continued(state: &State, log: &Recovered) -> bool {
    fit((state.applied.index, state.applied.term), log) == Fit::Continued
}

/// `None` for damage, which is logged.
fn unless_damaged<T>(result: Result<T, snapshots::Error>) -> Result<Option<T>, Error> {
    match result {
        Err(error) if error.is_damage() => {
            tracing::warn!(%error, "a snapshot cannot be used");
            Ok(None)
        }
        result => Ok(Some(result?)),
    }
}

/// The snapshot of the log's last marker, and the size of the records that it shares.
fn base_snapshot(snapshots: &Snapshots, log: &Recovered) -> Result<(BaseSnapshot, u64), Error> {
    let lost = (BaseSnapshot { is_to_replace: true, ..BaseSnapshot::default() }, 0);
    let Some(place) = log.markers.last().map(|it| (it.index, it.term)) else { return Ok(lost) };
    let Some(snapshot) = unless_damaged(snapshots.open(place))? else { return Ok(lost) };
    if fit(place, log) == Fit::Behind && !is_planted(Bug::GapInLogUnnoticed) {
        tracing::warn!(
            snapshot_index = place.0,
            first_log_index = log.first_index,
            "segments are missing between the snapshot and the log"
        );
        return Ok(lost);
    }
    let (meta, bytes) = (snapshot.metadata(), snapshot.size());
    let is_to_replace = snapshot.holds_records() && bytes > UNSHARED_BYTES_MAX;
    let records = unless_damaged(snapshot.check_files())?;
    Ok(records.map_or(lost, |records| (BaseSnapshot { meta, bytes, is_to_replace }, records)))
}

/// Continues the log after the newest whole snapshot that is ahead of it, unless the applied state
/// at `stored` is newer still. Returns whether it did.
fn adopt_snapshot_ahead(
    wal: &mut Wal,
    log: &mut Recovered,
    snapshots: &Snapshots,
    stored: Place,
) -> Result<bool, Error> {
    for place in snapshots.places()? {
        if fit(place, log) != Fit::Ahead || place < stored {
            continue;
        }
        let verified = snapshots.open(place).and_then(|snapshot| {
            let meta = snapshot.metadata();
            snapshot.send(std::io::sink()).map(|_| meta)
        });
        if let Some(meta) = unless_damaged(verified)? {
            tracing::warn!(
                snapshot_index = place.0,
                last_log_index = log.last_index,
                "a snapshot is ahead of the log, and replaces it"
            );
            // The process that wrote it may have ended before this sync.
            snapshot_file::sync_names(snapshots.dir())?;
            wal.adopt(&(&meta).into(), log)?;
            return Ok(true);
        }
    }
    Ok(false)
}

/// Loads the applied state from the store. If that is damaged, the store is empty afterwards.
fn load_store(store: &Store, loaded: Loaded) -> Result<State, Error> {
    let mut state = State::default();
    store.load_records(&mut |record| state.kv.restore_record(&record))?;
    state.kv.restore_marks(loaded.mark.kv_revision, loaded.mark.compacted);
    for MetaRow { table, key, value } in loaded.meta_rows {
        meta_rows::load(&mut state, table, &key, &value.unwrap_or_default())
            .map_err(snapshots::Error::from)?;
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
        store.start_compaction(Compaction::of(&state.kv))?;
    }
    Ok(state)
}

/// Loads the newest snapshot that is whole and that the log continues.
fn rebuild(
    store: &Store,
    snapshots: &Snapshots,
    log: &Recovered,
    base: &mut BaseSnapshot,
) -> Result<State, Error> {
    for place in snapshots.places()?.into_iter().filter(|it| fit(*it, log) == Fit::Continued) {
        tracing::info!(index = place.0, "rebuilding the applied state");
        let loaded = snapshots.open(place).and_then(|snapshot| snapshot.load_into(store));
        if let Some(state) = unless_damaged(loaded)? {
            return Ok(state);
        }
        if place.0 == base.meta.index {
            *base = BaseSnapshot { is_to_replace: true, ..BaseSnapshot::default() };
        }
    }
    Err(Error::DataLost { first: log.first_index })
}

/// Applies the log's entries after the state, up to `last`. Of the membership changes, only those
/// that are `wanted` have an effect.
pub(crate) fn replay(
    wal: &Wal,
    store: &Store,
    state: &mut State,
    last: u64,
    wanted: fn(&Entry) -> bool,
) -> Result<(), Error> {
    while state.applied.index < last {
        let from = state.applied.index + 1;
        let entries = wal.read(from, REPLAY_BYTES)?;
        if entries.first().is_none_or(|entry| entry.index != from) {
            return Err(Error::DataLost { first: from + 1 });
        }
        for entry in entries.iter().take_while(|entry| entry.index <= last) {
            (state.applied.index, state.applied.term) = (entry.index, entry.term);
            let mut batch = Batch::default();
            if !is_change(entry) {
                batch = command(state, entry);
            } else if wanted(entry) {
                batch.meta_rows = change(state, entry);
            }
            store.enqueue(Batch { mark: snapshots::mark(state), ..batch })?;
        }
        store.drain()?;
    }
    Ok(())
}

/// Applies the rest of the log if the member is the only voter: its whole log is then committed.
pub(crate) fn replay_if_alone(
    wal: &Wal,
    store: &Store,
    state: &mut State,
    log: &Recovered,
) -> Result<(), Error> {
    if state.applied.voters == [log.identity.member_id]
        && is_continued(state, log)
        && !wal.read(state.applied.index + 1, u64::MAX)?.iter().any(is_change)
    {
        replay(wal, store, state, log.last_index, |_| true)?;
    }
    Ok(())
}

fn command(state: &mut State, entry: &Entry) -> Batch {
    let command = Command::decode(entry.data.clone()).ok().filter(|_| !entry.data.is_empty());
    let Some(command) = command else { return Batch::default() };
    let applied = apply::apply(state, command, false);
    state.kv.drop_compacted();
    Batch {
        records: applied.changes.into_iter().flatten().map(|change| change.record).collect(),
        meta_rows: applied.meta_rows,
        compaction: applied.compacted.map(|_| Compaction::of(&state.kv)),
        ..Batch::default()
    }
}

fn change(state: &mut State, entry: &Entry) -> Vec<MetaRow> {
    let Some((_, change)) = decode_change(entry) else { return Vec::new() };
    apply::change_members(state, &change).unwrap_or_default()
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::bootstrap::{Start, examine, new_cluster, open_new};
    use crate::consensus::wal::WalOptions;
    use crate::state::membership::{Member, Members};
    use crate::storage::disk;

    /// The first process is killed at each file operation of a snapshot that is ahead of its log.
    #[test]
    fn a_snapshot_that_replaces_the_log_survives_a_loss_of_power() {
        let small = WalOptions { segment_bytes: 4 << 10, ..WalOptions::default() };
        let options = || StoreOptions { linger: std::time::Duration::ZERO, ..Default::default() };
        let start = |directories: &Directories| {
            let Start::Again((mut wal, mut log)) = examine(directories, small, &options())? else {
                panic!("the directory has a log");
            };
            recover(&mut wal, &mut log, directories, options(), StateAhead::Refuse)
                .map(|it| it.state.applied.index)
        };
        // After how many operations the first and the second process are killed.
        let run = |first_kill: u64, second_kill: u64| {
            let machine = disk::SimulatedDisk::new();
            let [wal, snap, state] = ["wal", "snap", "state"].map(|name| machine.root().join(name));
            for path in [&wal, &snap, &state] {
                disk::create_dir_all(path).unwrap();
            }
            disk::sync_directory(machine.root()).unwrap();
            let directories = Directories { wal, snapshots: Snapshots::new(&snap), state };
            let members = Members::new(7, [1, 2].map(|id| Member { id, ..Member::default() }));
            let open = || open_new(None, &directories, 7, 1, [0; 16], small);
            let mut first = new_cluster::found(members, &directories, open, options()).unwrap();
            first.store.flush().unwrap();
            first.state.applied.index = 9;
            machine.stop_after(first_kill);
            let _ = directories.snapshots.begin(&first.store, &first.state).unwrap().write();
            machine.stop_after(0);
            drop(first);
            machine.resume();
            machine.stop_after(second_kill);
            let _ = start(&directories);
            machine.lose_power(&mut |_| 0);
            machine.resume();
            start(&directories).unwrap()
        };
        let indexes: BTreeSet<u64> =
            (0..15).flat_map(|first| (0..30).map(move |second| run(first, second))).collect();
        assert_eq!(indexes, [1, 9].into());
    }

    #[test]
    fn stored_voters_that_differ_from_the_members_are_corrected() {
        let home = tempfile::tempdir().unwrap();
        let [wal, snap, state] = ["wal", "snap", "state"].map(|name| home.path().join(name));
        std::fs::create_dir(&snap).unwrap();
        let directories = Directories { wal, snapshots: Snapshots::new(&snap), state };
        let members = Members::new(7, [1, 2, 3].map(|id| Member { id, ..Member::default() }));
        let open = || open_new(None, &directories, 7, 1, [0; 16], Default::default());
        let mut first =
            new_cluster::found(members, &directories, open, Default::default()).unwrap();
        first.state.applied = Position { index: 2, term: 1, voters: vec![1, 2], learners: vec![3] };
        let mark = snapshots::mark(&first.state);
        first.store.enqueue(Batch { mark, ..Batch::default() }).unwrap();
        first.store.flush().unwrap();
        let (meta, _) =
            directories.snapshots.begin(&first.store, &first.state).unwrap().write().unwrap();
        first.wal.append(&[Entry { index: 2, term: 1, ..Entry::default() }], None).unwrap();
        first.wal.mark_snapshot(&(&meta).into()).unwrap();
        first.wal.sync().unwrap();
        drop(first);

        let options = StoreOptions::default();
        let Ok(Start::Again((mut wal, mut log))) =
            examine(&directories, Default::default(), &options)
        else {
            panic!("the directory has a log");
        };
        let again = recover(&mut wal, &mut log, &directories, options, StateAhead::Refuse).unwrap();
        assert_eq!((again.base.meta.index, again.base.is_to_replace), (2, true));
        assert_eq!(
            (again.state.applied.voters, again.state.applied.learners),
            (vec![1, 2, 3], vec![])
        );
    }
}
