//! Fills holes of the database from entries that it had already applied, and that the log still has.
//!
//! Entries have no revisions. So the replay begins at an *anchor*: a record whose key and value are
//! written by exactly one entry.
//!
//! Invariant: a replay is accepted only if it reproduces the intact records after its anchor.

use std::collections::HashMap;

use bytes::Bytes;
use etcd_log::Entry;
use proto::command::command::Kind;

use super::pages::{Hole, Pages};
use super::{ASSUMED_TTL, load};
use crate::backup::Error;
use crate::backup::overlap::writes::{self, Write};
use crate::backup::request::{self, Request};
use crate::backup::tail::{self, Log};
use crate::state::mvcc::{Record, RecordKind, Revision};

/// So many intact revisions lie between an anchor and its hole, to test the replay.
const OVERLAP: i64 = 8;
/// Each attempt loads all keys.
const ATTEMPTS_MAX: usize = 4;

/// What the entries mention.
#[derive(Default)]
struct Mentions {
    /// The position of the entry that writes a key and a value; `None` if several do.
    puts: HashMap<(Bytes, Bytes), Option<usize>>,
    revoked: Vec<(usize, i64)>,
}

impl Mentions {
    fn of(entries: &[Entry]) -> Self {
        let mut all = Self::default();
        for (at, entry) in entries.iter().enumerate() {
            let Some(Request::Command(command)) = request::decode(entry) else { continue };
            if let Some(Kind::LeaseRevoke(revoke)) = &command.kind {
                all.revoked.extend(revoke.ids.iter().map(|id| (at, *id)));
            }
            for (write, _) in command.kind.map(writes::of).unwrap_or_default() {
                let Write::Put(put) = write else { continue };
                all.puts
                    .entry((put.key, put.value))
                    .and_modify(|it| *it = None)
                    .or_insert(Some(at));
            }
        }
        all
    }

    /// The revision of the last anchor from `oldest` to `newest`, and the position of its entry.
    fn anchor(&self, pages: &Pages, oldest: i64, newest: i64) -> Option<(i64, usize)> {
        let records = pages.records.range(..Revision::new(newest + 1, 0)).rev();
        records.take_while(|(at, _)| at.main >= oldest).find_map(|(at, record)| {
            let RecordKind::Put(kv) = &record.kind else { return None };
            let kv = kv.to_proto();
            Some((at.main, (*self.puts.get(&(kv.key, kv.value))?)?))
        })
    }
}

/// Fills the first hole that the log covers, and all later ones.
pub fn fill(pages: &mut Pages, log: &Log) -> Result<(), Error> {
    let last = if pages.applied == 0 { log.summary.last_index } else { pages.applied };
    let entries = &log.entries[..log.entries.partition_point(|it| it.index <= last)];
    let unbroken = entries
        .iter()
        .rev()
        .zip((1..=last).rev())
        .take_while(|(it, index)| it.index == *index)
        .count();
    let entries = &entries[entries.len() - unbroken..];
    let (mentions, mut oldest) = (Mentions::of(entries), pages.tables()?.kv.compacted());
    let mut anchors = Vec::new();
    for hole in &pages.holes {
        anchors.extend(mentions.anchor(pages, oldest, hole.after.main - OVERLAP));
        oldest = oldest.max(hole.before.unwrap_or(hole.after).main + 1);
    }
    // Without the tree, stray pages still show where the log continues them.
    if pages.holes.last().is_some_and(|it| it.before.is_none()) {
        let newest = pages.records.keys().next_back().map_or(0, |it| it.main);
        anchors.extend(mentions.anchor(pages, oldest, newest - OVERLAP));
    }
    for (revision, position) in anchors.into_iter().take(ATTEMPTS_MAX) {
        let (mut state, mut replayed, first) =
            (pages.tables()?, Vec::new(), Revision::new(revision + 1, 0));
        // At the anchor, writes were accepted, and the leases that were revoked or used since existed.
        state.alarms = Default::default();
        for (_, id) in mentions.revoked.iter().filter(|(at, _)| *at > position) {
            let _exists = state.leases.grant(*id, ASSUMED_TTL);
        }
        for (_, record) in pages.records.range(first..) {
            if let RecordKind::Put(pair) = &record.kind {
                let _exists = state.leases.grant(pair.fields().lease, ASSUMED_TTL);
            }
        }
        load(&mut state, pages.records.range(..first).map(|(_, record)| record));
        let is_read = entries[position + 1..]
            .iter()
            .all(|entry| tail::apply_entry(&mut state, entry, &mut replayed));
        if is_read && reproduces(pages, first, &replayed) {
            pages.records.retain(|at, _| *at < first);
            pages.records.extend(replayed.into_iter().map(|it| (it.revision, it)));
            pages.holes.retain(|hole| hole.after < first);
            pages.holes.iter_mut().for_each(|hole| hole.before = hole.before.or(Some(first)));
            pages.applied = last;
            break;
        }
    }
    if pages.holes.last().is_some_and(|hole| hole.before.is_none()) {
        skip_applied(pages, &log.entries);
    }
    Ok(())
}

/// Stray pages may be newer than the index of the database. Entries that were applied to them must not
/// be applied again: they would bring old values back.
fn skip_applied(pages: &mut Pages, entries: &[Entry]) {
    let mentions = Mentions::of(entries);
    let newest = pages.records.keys().next_back().map_or(0, |revision| revision.main);
    let is_mentioned = |record: &Record| match &record.kind {
        RecordKind::Put(pair) => {
            let pair = pair.to_proto();
            mentions.puts.contains_key(&(pair.key, pair.value))
        }
        RecordKind::Tombstone(_) => false,
    };
    match mentions.anchor(pages, newest - OVERLAP, newest) {
        Some((revision, position)) if entries[position].index > pages.applied => {
            pages.records.retain(|at, _| at.main <= revision);
            pages.applied = entries[position].index;
        }
        None if pages.applied == 0 && pages.records.values().any(is_mentioned) => {
            pages.applied = entries.last().map_or(0, |entry| entry.index);
        }
        Some(_) | None => {}
    }
}

/// The value of a record next to a hole may be damaged too. Stray pages after the end of the replay
/// are of a transaction that was not committed.
fn reproduces(pages: &Pages, first: Revision, replayed: &[Record]) -> bool {
    let borders = |at: Revision| pages.holes.binary_search_by_key(&at, |it| it.after).is_ok();
    let open_end = pages.holes.last().filter(|it| it.before.is_none()).map(|it: &Hole| it.after);
    let is_surplus =
        |at: Revision| open_end.is_some_and(|end| at > end) && at.main >= first.main + OVERLAP;
    let agrees = |(at, found): (&Revision, &Record)| match replayed
        .binary_search_by_key(at, |it| it.revision)
    {
        Ok(index) => replayed[index] == *found || borders(*at),
        Err(index) => index == replayed.len() && is_surplus(*at),
    };
    let ends_alike = open_end.is_some()
        || replayed.last().map(|it| &it.revision) == pages.records.keys().next_back();
    ends_alike && pages.records.range(first..).all(agrees)
}
