//! Makes a snapshot from a damaged database of etcd and its log.
//!
//! 1. A log that has the whole history is replayed alone, because it has checksums and the database none.
//! 2. Otherwise [`pages`] reads the records that are left. Where some may be missing, there is a *hole*.
//! 3. [`holes`] fills those that the log still covers.
//! 4. The entries that the database lacks are applied, even after a gap, and even if not committed.
//!
//! Invariant: whatever is known to be lost is named in a [`Loss`]. All records and entries are in memory.

mod holes;
mod pages;

use std::collections::BTreeSet;
use std::path::Path;

use super::rebuild::Rebuilt;
use super::tail::{self, Gap, Log, Tail};
use super::{Error, Progress};
use crate::state::apply::State;
use crate::state::mvcc::{Kv, Record};
use pages::Pages;

/// The TTL of a lease that is known only from its keys.
pub const ASSUMED_TTL: i64 = 3600;

/// What a salvaged snapshot lacks.
#[derive(Debug, thiserror::Error)]
pub enum Loss {
    #[error("the revisions {0} to {1} are missing or damaged")]
    Revisions(i64, i64),
    #[error(
        "the revisions from {0} on are missing or damaged, and later writes may have lower numbers than they had"
    )]
    LastRevisions(i64),
    #[error(
        "the log lacks the entries {first} to {last}, so writes after revision {revision} are missing, and later ones are renumbered"
    )]
    Entries { first: u64, last: u64, revision: i64 },
    #[error("writes after revision {0} may be missing: {1}")]
    End(i64, Gap),
    #[error("users, roles or the setting of authentication are lost: authentication may be off")]
    Auth,
    #[error("{0} leases are lost, and were granted again for {ASSUMED_TTL} s")]
    Leases(usize),
}

/// `wal` is `None` for a snapshot file.
pub fn salvage(
    database: &Path,
    wal: Option<&Path>,
    progress: &Progress,
) -> Result<(Rebuilt, Vec<Loss>), Error> {
    let log = wal.map(read_log).transpose()?;
    let log = log.unwrap_or_else(|| Log { summary: Default::default(), entries: Vec::new() });
    let mut pages = Pages::read(database, progress)?;
    let mut losses = Vec::new();
    let (mut state, mut records) = match whole_history(&log, &pages) {
        Some(whole) => whole,
        None => {
            holes::fill(&mut pages, &log)?;
            losses = pages.losses();
            let records: Vec<Record> = std::mem::take(&mut pages.records).into_values().collect();
            let mut state = pages.tables()?;
            let assumed = load(&mut state, records.iter());
            losses.extend((assumed > 0).then_some(Loss::Leases(assumed)));
            (state, records)
        }
    };
    let before = state.kv.revision();
    apply_rest(&mut state, &log, &mut records, &mut losses);
    let gap = match wal {
        Some(wal) if log.summary.end.is_none() => Some(Gap::NoLog(wal.to_owned())),
        _ if !log.summary.is_usable() => log.summary.damage.clone().map(Gap::Damaged),
        _ => (state.applied.index < log.summary.hard_state.commit)
            .then_some(Gap::NotContinued(state.applied.index)),
    };
    losses.extend(gap.map(|gap| Loss::End(state.kv.revision(), gap)));
    if records.is_empty() && !losses.is_empty() {
        return Err(Error::NothingLeft);
    }
    let tail = Tail { revisions: state.kv.revision().abs_diff(before), ..Tail::default() };
    Ok((Rebuilt { tail, state, base: None, records }, losses))
}

/// The entries of all segments, also of those after a damaged one. The summary is that of the last run.
fn read_log(directory: &Path) -> Result<Log, Error> {
    let all = tail::segments(directory)?;
    let (mut segments, mut log) = (&all[..], Log::read(directory, &all, 0)?);
    loop {
        let ended = segments
            .iter()
            .position(|it| log.summary.end.as_ref().is_some_and(|end| end.segment == it.name));
        segments = ended.map_or(&[], |at| &segments[at + 1..]);
        if segments.is_empty() {
            return Ok(log);
        }
        let Log { mut summary, entries } = Log::read(directory, segments, 0)?;
        entries.into_iter().for_each(|entry| tail::keep(&mut log.entries, 0, entry));
        summary.snapshots.append(&mut log.summary.snapshots);
        log.summary = summary;
    }
}

/// The result of the log alone, if it reaches as far as the database and tells the same history.
fn whole_history(log: &Log, pages: &Pages) -> Option<(State, Vec<Record>)> {
    if !log.has_whole_history() {
        return None;
    }
    let mut state = State::default();
    let (_, records) = tail::replay(&mut state, log);
    let is_replayed = |found: &&Record| {
        records
            .binary_search_by_key(&found.revision, |it| it.revision)
            .is_ok_and(|at| records[at].key() == found.key())
    };
    // A few keys may be damaged. But a database that was copied in from elsewhere differs throughout.
    let differing = pages.records.len() - pages.records.values().filter(is_replayed).count();
    let last = pages.records.keys().next_back().map_or(0, |it| it.main);
    let reaches = state.applied.index >= pages.applied && state.kv.revision() >= last;
    (reaches && differing <= pages.records.len() / 20).then_some((state, records))
}

/// Gives a state its keys. Returns the number of their leases that it lacked.
fn load<'a>(state: &mut State, records: impl Iterator<Item = &'a Record>) -> usize {
    let compacted = std::mem::replace(&mut state.kv, Kv::new()).compacted();
    records.for_each(|record| state.kv.restore_record(record));
    state.kv.restore_marks(compacted, compacted);
    let leases: BTreeSet<i64> = state.kv.current().map(|it| it.fields().lease).collect();
    let assumed =
        leases.into_iter().filter(|id| state.leases.grant(*id, ASSUMED_TTL).is_ok()).count();
    crate::storage::snapshots::attach_leases(state);
    assumed
}

/// Applies every later entry.
fn apply_rest(state: &mut State, log: &Log, records: &mut Vec<Record>, losses: &mut Vec<Loss>) {
    let applied = state.applied.index;
    let mut is_continued = log.continues(applied);
    for entry in log.entries.iter().filter(|it| it.index > applied) {
        let (first, last, revision) =
            (state.applied.index + 1, entry.index - 1, state.kv.revision());
        if first <= last {
            losses.push(Loss::Entries { first, last, revision });
            is_continued = true;
        }
        if !tail::apply_entry(state, entry, records) {
            losses.push(Loss::End(revision, Gap::Request(entry.index)));
            state.applied.index = entry.index;
        }
    }
    if !is_continued {
        losses.push(Loss::End(state.kv.revision(), Gap::NotContinued(applied)));
    }
}
