//! Makes a snapshot from a damaged database of etcd and its log.
//!
//! 1. A log that has the whole history is replayed alone, because it has checksums and the database none.
//! 2. Otherwise [`pages`] reads the records that are left. Where some may be missing or differ from the
//!    log, there is a *hole*.
//! 3. [`holes`] fills those that the log still covers.
//! 4. The entries that the database lacks are applied, even after a gap, and even if not committed.
//!
//! Invariant: a damaged database gives a result without a [`Loss`] only if the log confirms every key.
//! All records and entries are in memory.

mod holes;
mod log;
mod pages;

use std::collections::BTreeSet;
use std::path::Path;

use super::examination::{Findings, Flaw, MemberFiles, Unconfirmed};
use super::overlap::{Compared, Overlap};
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
    #[error("the table of leases is damaged, so leases without keys may be lost")]
    UnusedLeases,
    #[error(transparent)]
    Flaw(Flaw),
    #[error("the damage that was found in the database is repaired, but older keys may have more")]
    Unproved,
    #[error(transparent)]
    Doubt(Unconfirmed),
}

/// What vouches for a database.
#[derive(Clone, Copy)]
pub enum Evidence<'a> {
    Log(&'a MemberFiles),
    /// It is a snapshot with a correct SHA-256.
    Hash,
    Nothing,
}

pub fn salvage(
    database: &Path,
    evidence: Evidence<'_>,
    progress: &Progress,
) -> Result<(Rebuilt, Vec<Loss>), Error> {
    let log = match evidence {
        Evidence::Log(member) => log::read(&member.wal)?,
        Evidence::Hash | Evidence::Nothing => {
            Log { summary: Default::default(), entries: Vec::new() }
        }
    };
    let mut pages = Pages::read(database, evidence, progress)?;
    let (mut losses, applied) = (Vec::new(), pages.applied);
    let whole = whole_history(&log, &pages);
    let is_proved = whole.is_some() || matches!(evidence, Evidence::Hash);
    let (mut state, mut records) = match whole {
        Some(whole) => whole,
        None => {
            pages.doubt(&compare(&log, pages.records.values(), &pages.tables()?));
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
    if let Evidence::Log(member) = evidence {
        losses.extend(lost_end(member, &log, &state, applied));
    }
    if records.is_empty() && !losses.is_empty() {
        return Err(Error::NothingLeft);
    }
    let mut findings = Findings::default();
    if !is_proved {
        let compared = compare(&log, records.iter(), &state);
        findings.unconfirmed.extend(compared.unconfirmed());
        if losses.is_empty() {
            losses.extend(compared.flaw().map(Loss::Flaw));
        }
        if losses.is_empty() && pages.is_damaged && compared.unconfirmed_keys > 0 {
            losses.push(Loss::Unproved);
        }
    }
    let tail = Tail { revisions: state.kv.revision().abs_diff(before), ..Tail::default() };
    Ok((Rebuilt { tail, findings, state, base: None, records }, losses))
}

fn compare<'a>(log: &Log, records: impl Iterator<Item = &'a Record>, tables: &State) -> Compared {
    let mut overlap = Overlap::new(tables);
    log.entries.iter().for_each(|entry| overlap.add_entry(entry));
    records.for_each(|record| overlap.add_record(record));
    overlap.compare(&log.summary)
}

/// Why the member may have had later writes. `applied` is the index of its database.
fn lost_end(member: &MemberFiles, log: &Log, state: &State, applied: u64) -> Option<Loss> {
    let (summary, revision) = (&log.summary, state.kv.revision());
    let gap = if summary.end.is_none() {
        Gap::NoLog(member.wal.clone())
    } else if let Some(damage) = &summary.damage {
        Gap::Damaged(damage.clone())
    } else if state.applied.index < summary.hard_state.commit {
        Gap::NotContinued(state.applied.index)
    } else if let Some(flaw) = member.lost_end(summary, applied) {
        Gap::Unreadable(Error::Flaw(flaw))
    } else {
        return member.doubtful_end(summary).map(Loss::Doubt);
    };
    Some(Loss::End(revision, gap))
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
