//! The restart of a member that has a log: recovers its state, and prepares the log for raft.
//!
//! # Invariant
//! The log in memory has every entry after the applied one. Earlier entries stay on disk.

use raft::eraftpb::{ConfState, Entry, SnapshotMetadata};

use super::recover::{Recovery, StateAhead, recover};
use super::{Bootstrapped, Error, force_new_cluster};
use crate::consensus::log_view::LogView;
use crate::consensus::wal::{Recovered, Wal};
use crate::context::Directories;
use crate::state::apply::{Position, State};
use crate::storage::store::StoreOptions;

/// A member's state from its own files. `force`: it becomes a cluster of its own.
pub(crate) fn restart(
    directories: &Directories,
    mut wal: Wal,
    mut recovered: Recovered,
    options: StoreOptions,
    force: bool,
) -> Result<Bootstrapped, Error> {
    let ahead = if force { StateAhead::Accept } else { StateAhead::Refuse };
    let mut recovery = recover(&mut wal, &mut recovered, directories, options, ahead)?;
    let identity = recovered.identity;
    if recovery.state.members.is_removed(identity.member_id) {
        return Err(Error::Removed);
    }
    if force {
        recovery = force_new_cluster::found(&mut wal, &mut recovered, directories, recovery)?;
    }
    let Recovery { store, state, base } = recovery;
    let unapplied = wal.read(state.applied.index + 1, u64::MAX)?;
    let log = log_view(&recovered, unapplied, &state, &base.meta);
    let members = state.members.clone();
    let alone = state.applied.voters == [identity.member_id];
    Ok(Bootstrapped { identity, wal, store, state, log, members, base, alone })
}

/// The log for raft. `unapplied` are the entries after `state`.
pub(crate) fn log_view(
    recovered: &Recovered,
    unapplied: Vec<Entry>,
    state: &State,
    snapshot: &SnapshotMetadata,
) -> LogView {
    let Position { index, term, voters, learners } = state.applied.clone();
    // Raft refuses to start with a commit index below the applied one or beyond the log.
    let mut hard_state = recovered.hard_state.clone();
    hard_state.commit = hard_state.commit.max(index).min(index + unapplied.len() as u64);
    let conf_state = ConfState::from((voters, learners));
    let mut log = LogView::new((index, term), unapplied, hard_state, conf_state, snapshot.clone());
    // Raft needs the term of the entry before the first one. If that is unknown, it takes the first.
    let mut starts = (recovered.first_index - 1..index).take(2);
    if let Some(start) = starts.find_map(|start| Some((start, recovered.term_at(start)?))) {
        log.begin_on_disk(start, &recovered.terms);
    }
    log
}
