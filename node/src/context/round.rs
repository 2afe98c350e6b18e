//! A round: the commands that are applied under one lock of the state, and their collected effects.
//!
//! The apply thread and the simulation both run it. It uses no clock, lock or disk of its own.
//!
//! # Invariant
//! Members divide the log into different rounds, so no result may depend on that: see [`shares_round`].

use std::collections::VecDeque;

use prost::Message as _;
use proto::command::{Command, command::Kind};
use raft::eraftpb::Entry;

use crate::consensus::entry::entry_origin;
use crate::consensus::handle::Outcome;
use crate::state::apply::{Applied, ApplyError, LeaseEvent, Reply, State};
use crate::state::auth::AuthEvent;
use crate::state::mvcc::{Change, History, RecordKind};
use crate::state::{MetaRow, v2};
use crate::storage::snapshots;
use crate::storage::store::Batch;
use crate::util::planted::{Bug, is_planted};

/// Entries are gathered into one round up to this size. A round also ends when its new versions
/// have this size: a small put that keeps the value of its key copies that value.
pub const ROUND_BYTES: usize = 1 << 20;
/// A round ends at this many changed rows of the small tables: the store's limit for one batch.
const ROUND_ROWS: usize = 1024;

/// The collected effects of one round.
#[derive(Default)]
pub struct Round {
    pub changes: Vec<Vec<Change>>,
    /// Size of the new versions in `changes`.
    bytes: usize,
    pub meta_rows: Vec<MetaRow>,
    /// The new compact revision.
    pub compacted: Option<i64>,
    pub leases: Vec<LeaseEvent>,
    pub auth: Vec<AuthEvent>,
    pub v2: Vec<v2::V2Outcome>,
    outcomes: Vec<(u64, Outcome)>,
    /// Whether its commands share it with others; `None` before the first.
    is_shared: Option<bool>,
}

/// An entry and its command, which has no kind if this version cannot decode it.
pub type Decoded<'a> = (&'a Entry, Command);

pub fn decode(entries: &[Entry]) -> VecDeque<Decoded<'_>> {
    entries
        .iter()
        .map(|entry| (entry, Command::decode(entry.data.clone()).unwrap_or_default()))
        .collect()
}

/// Only the frequent commands share a round. A compaction or a change of permissions ends watchers,
/// which must have got all earlier events by then, and no later one.
fn shares_round(command: &Command) -> bool {
    matches!(
        command.kind,
        Some(
            Kind::Put(_)
                | Kind::DeleteRange(_)
                | Kind::Txn(_)
                | Kind::LeaseGrant(_)
                | Kind::LeaseRevoke(_)
                | Kind::Authenticate(_)
                | Kind::V2(_)
        )
    ) || is_planted(Bug::CompactionSharesRound)
}

impl Round {
    /// Applies the first of `entries`, and the following ones that fit, on the member `own_id`.
    /// `apply` is [`crate::state::apply::apply`], with whatever the caller records about it.
    pub fn run(
        state: &mut State,
        own_id: u64,
        entries: &mut VecDeque<Decoded<'_>>,
        mut apply: impl FnMut(&mut State, Command, bool) -> Applied,
    ) -> Self {
        let mut round = Self::default();
        while let Some((entry, command)) = round.take_from(entries) {
            (state.applied.index, state.applied.term) = (entry.index, entry.term);
            if entry.data.is_empty() {
                continue; // the empty entry that a new leader appends
            }
            let (origin, id) = entry_origin(entry);
            let applied = apply(state, command, origin == own_id);
            applied.changes.into_iter().for_each(|changes| round.add(changes));
            round.meta_rows.extend(applied.meta_rows);
            round.leases.extend(applied.leases);
            round.auth.extend(applied.auth);
            round.v2.extend(applied.v2);
            round.compacted = round.compacted.max(applied.compacted);
            if origin == own_id {
                round.reply(id, applied.reply, state);
            }
        }
        round
    }

    /// Keeps the reply to this member's proposal `id`.
    pub fn reply(&mut self, id: u64, reply: Result<Reply, ApplyError>, state: &State) {
        self.outcomes.push((id, Outcome { reply, revision: state.kv.revision() }));
    }

    /// Takes what the store must write.
    pub fn take_batch(&mut self, state: &State) -> Batch {
        Batch {
            mark: snapshots::mark(state),
            records: self.changes.iter().flatten().map(|change| change.record.clone()).collect(),
            meta_rows: std::mem::take(&mut self.meta_rows),
            compaction: None,
        }
    }

    /// The results of this member's proposals, by their ids. `history` must have the round's batch.
    pub fn take_outcomes(&mut self, history: &dyn History) -> impl Iterator<Item = (u64, Outcome)> {
        self.outcomes.drain(..).map(|(id, Outcome { reply, revision })| {
            (id, Outcome { reply: reply.map(|reply| reply.finish(history)), revision })
        })
    }

    /// Takes the next entry, if it belongs into this round.
    fn take_from<'a>(&mut self, entries: &mut VecDeque<Decoded<'a>>) -> Option<Decoded<'a>> {
        let shares = shares_round(&entries.front()?.1);
        if self.is_full() || self.is_shared.is_some_and(|is_shared| !(is_shared && shares)) {
            return None;
        }
        self.is_shared = Some(shares);
        entries.pop_front()
    }

    /// Adds the changes of one revision.
    fn add(&mut self, changes: Vec<Change>) {
        for change in &changes {
            if let RecordKind::Put(version) = &change.record.kind {
                self.bytes += version.encoded().len();
            }
        }
        self.changes.push(changes);
    }

    fn is_full(&self) -> bool {
        self.meta_rows.len() >= ROUND_ROWS || self.bytes >= ROUND_BYTES
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(kind: Kind) -> Entry {
        let command = Command { kind: Some(kind), ..Command::default() };
        Entry { data: command.encode_to_vec().into(), ..Entry::default() }
    }

    #[test]
    fn a_command_that_ends_watchers_has_a_round_of_its_own() {
        let put = || entry(Kind::Put(Default::default()));
        for kind in [Kind::Compaction(Default::default()), Kind::UserDelete(Default::default())] {
            let entries = [put(), put(), entry(kind.clone()), entry(kind), put()];
            let mut rest = decode(&entries);
            for length in [2, 1, 1, 1, 0] {
                let mut round = Round::default();
                assert_eq!(std::iter::from_fn(|| round.take_from(&mut rest)).count(), length);
            }
        }
    }

    #[test]
    fn large_new_versions_end_a_round() {
        use crate::state::mvcc::{Fields, Record};
        let version = Fields { value: &vec![0; ROUND_BYTES / 2], ..Fields::default() }.pack();
        let record = Record { revision: Default::default(), kind: RecordKind::Put(version) };
        let mut round = Round::default();
        for is_full in [false, true] {
            round.add(vec![Change { record: record.clone(), previous: None }]);
            assert_eq!(round.is_full(), is_full);
        }
    }
}
