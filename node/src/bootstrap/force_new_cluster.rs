//! `--force-new-cluster`: turns one surviving member into a cluster of its own, after a permanent
//! loss of quorum.
//!
//! 1. The whole log is applied. Unlike etcd, this includes entries that this member does not know
//!    to be committed. A follower learns the commit index only with a later message, so the end of
//!    its log may hold acknowledged writes, and no other member is left to overwrite them.
//! 2. The state is written as a snapshot with this member as the only voter, in a term higher than
//!    all before, and the log continues after that snapshot.

use super::Error;
use super::recover::{Recovery, is_continued, replay};
use crate::consensus::log_keeper::BaseSnapshot;
use crate::consensus::wal::{Recovered, Wal};
use crate::context::Directories;
use crate::state::apply::Position;
use crate::state::membership::{Member, Members};

/// Turns the recovered state into that of a cluster of one member.
pub(super) fn found(
    wal: &mut Wal,
    log: &mut Recovered,
    directories: &Directories,
    Recovery { store, mut state, .. }: Recovery,
) -> Result<Recovery, Error> {
    let id = log.identity.member_id;
    if is_continued(&state, log) {
        replay(wal, &store, &mut state, log.last_index, |_| false)?;
    }
    let own = state.members.get(id).map(|own| Member { is_learner: false, ..own.clone() });
    state.members = Members::new(state.members.cluster_id, own);
    // An index of its own tells this snapshot from every earlier one.
    let index = state.applied.index.max(log.last_index) + 1;
    let term = log.hard_state.term.max(state.applied.term) + 1;
    state.applied = Position { index, term, voters: vec![id], learners: Vec::new() };
    let (meta, bytes) = directories.snapshots.begin(&store, &state)?.write()?;
    drop(state);
    wal.adopt(&(&meta).into(), log)?;
    let state = directories.snapshots.open((index, term))?.load_into(&store)?;
    tracing::warn!(index, "forced a new cluster: this member is its only member");
    Ok(Recovery { store, state, base: BaseSnapshot { meta, bytes, is_to_replace: false } })
}
