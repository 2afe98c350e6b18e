//! Compares the records of a database with the entries of its log, where the two overlap. Pure.
//!
//! Only the log has checksums. A record is *confirmed* if an entry writes its key, value and lease.
//! Entries have no revisions, so the overlap begins at the first record that is surely from the log.
//!
//! Invariant: the log also has requests that etcd has refused. One that may have been refused never
//! counts against the database.

pub mod writes;

use std::collections::{HashMap, VecDeque};
use std::hash::{BuildHasher as _, RandomState};

use etcd_log::{Entry, Summary};
use proto::command::command::Kind;
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::{AlarmType, DeleteRangeRequest};

use super::request::{self, Request};
use super::tail;
use crate::state::apply::{State, permissions};
use crate::state::mvcc::{Record, RecordKind, Revision};
use writes::{Condition, Write};

/// So many updates show where the overlap begins. One alone may be a retry of an older one.
const UPDATES_IN_ORDER: usize = 4;
/// Each key is compared with so many of the last deleted ranges.
const RANGES_MAX: usize = 16;

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum Contents {
    /// The hash of the value.
    Value(u64),
    /// A put keeps the value that the key has.
    Kept,
    Deleted,
}

/// A write of one key in the log. Keys are hashes.
struct Logged {
    index: u64,
    key: u64,
    contents: Contents,
    /// `None` if the key keeps it.
    lease: Option<i64>,
    condition: Condition,
}

/// A record of the database.
struct Stored {
    revision: Revision,
    created: i64,
    key: u64,
    contents: Contents,
    lease: i64,
    /// The last entry that deletes a range with its key; 0 for none.
    in_deleted_range: u64,
}

/// It takes the entries first, then the records.
pub(crate) struct Overlap<'a> {
    /// The database, of which the keys are not used.
    tables: &'a State,
    hasher: RandomState,
    logged: Vec<Logged>,
    /// `--force-new-cluster` overwrites entries that the database may have applied.
    overwritten: Vec<Logged>,
    stored: Vec<Stored>,
    ranges: VecDeque<(u64, DeleteRangeRequest)>,
    /// For each lease of the database, the last entry that grants it.
    granted: HashMap<i64, u64>,
    last_index: u64,
    has_whole_history: bool,
    /// Up to this entry, the log has a gap, or an alarm or authentication may have refused writes.
    unsure_until: u64,
    /// The last entry that may delete keys without naming them.
    last_sweep: u64,
}

/// The result of the comparison.
#[derive(Debug, Default)]
pub(crate) struct Compared {
    /// In order, like `different`.
    pub confirmed: Vec<Revision>,
    pub different: Vec<Revision>,
    /// An applied entry whose write the database lacks.
    pub lost_write: Option<u64>,
    /// The existing keys that are not confirmed, and the newest revision among them.
    pub unconfirmed_keys: u64,
    pub unconfirmed_until: i64,
}

impl<'a> Overlap<'a> {
    pub fn new(tables: &'a State) -> Self {
        Self {
            tables,
            hasher: RandomState::new(),
            logged: Vec::new(),
            overwritten: Vec::new(),
            stored: Vec::new(),
            ranges: VecDeque::new(),
            granted: tables.leases.export().map(|(id, _)| (id, 0)).collect(),
            last_index: 0,
            has_whole_history: true,
            unsure_until: if tables.alarms.list(AlarmType::None).is_empty() { 0 } else { u64::MAX },
            last_sweep: 0,
        }
    }

    fn distrust_until(&mut self, index: u64) {
        self.unsure_until = self.unsure_until.max(index);
    }

    /// An entry replaces those from its index on.
    pub fn add_entry(&mut self, entry: &Entry) {
        let index = entry.index;
        if index > self.tables.applied.index {
            return;
        }
        let kept = self.logged.partition_point(|write| write.index < index);
        self.overwritten.extend(
            self.logged
                .drain(kept..)
                .map(|write| Logged { condition: Condition::Unknown, ..write }),
        );
        self.ranges.retain(|(earlier, _)| *earlier < index);
        let last = std::mem::replace(&mut self.last_index, index);
        if index.saturating_sub(1) != last {
            self.has_whole_history &= index <= last;
            self.distrust_until(last.max(index.saturating_sub(1)));
        }
        let Some(Request::Command(command)) = request::decode(entry) else { return };
        let proposer = permissions::Proposer::of(&command);
        let Some(kind) = command.kind else { return };
        match &kind {
            Kind::Alarm(alarm) if alarm.action() != AlarmAction::Get => self.distrust_until(index),
            Kind::AuthDisable(_) => self.distrust_until(index),
            Kind::LeaseGrant(grant) => {
                self.granted.entry(grant.id).and_modify(|at| *at = index);
            }
            Kind::LeaseRevoke(_) => self.last_sweep = self.last_sweep.max(index),
            _ => {}
        }
        // It also fails if users or roles have changed since.
        let is_permitted = permissions::check(self.tables, &proposer, &kind).is_ok();
        for (write, condition) in writes::of(kind) {
            self.add_write(index, write, if is_permitted { condition } else { Condition::Unknown });
        }
    }

    fn add_write(&mut self, index: u64, write: Write, condition: Condition) {
        let (key, contents, lease) = match write {
            Write::Put(put) => {
                let value = Contents::Value(self.hasher.hash_one(&put.value[..]));
                let lease = if put.ignore_lease { None } else { Some(put.lease) };
                (put.key, if put.ignore_value { Contents::Kept } else { value }, lease)
            }
            Write::Delete(range) if range.range_end.is_empty() => {
                (range.key, Contents::Deleted, Some(0))
            }
            Write::Delete(range) => {
                self.last_sweep = self.last_sweep.max(index);
                if condition == Condition::Always {
                    self.ranges.push_front((index, range));
                    self.ranges.truncate(RANGES_MAX);
                }
                return;
            }
        };
        self.logged.push(Logged {
            index,
            key: self.hasher.hash_one(&key[..]),
            contents,
            lease,
            condition,
        });
    }

    /// In the order of their revisions.
    pub fn add_record(&mut self, record: &Record) {
        let (contents, lease, created) = match &record.kind {
            RecordKind::Put(pair) => {
                let pair = pair.to_proto();
                (
                    Contents::Value(self.hasher.hash_one(&pair.value[..])),
                    pair.lease,
                    pair.create_revision,
                )
            }
            RecordKind::Tombstone(_) => (Contents::Deleted, 0, 0),
        };
        let key = record.key();
        let range = self.ranges.iter().find(|(_, range)| {
            range.key[..] <= *key && (range.range_end[..] == [0] || *key < range.range_end[..])
        });
        let (key, in_deleted_range) =
            (self.hasher.hash_one(key), range.map_or(0, |(index, _)| *index));
        self.stored.push(Stored {
            revision: record.revision,
            created,
            key,
            contents,
            lease,
            in_deleted_range,
        });
    }

    /// `Unknown` if anything else may have refused the write.
    fn condition(&self, write: &Logged) -> Condition {
        // A lease needs the permission for all its keys.
        let has_lease = |id| {
            id == 0
                || !self.tables.auth.enabled()
                    && self.granted.get(&id).is_some_and(|at| *at < write.index)
        };
        if write.index > self.unsure_until && write.lease.is_some_and(has_lease) {
            write.condition
        } else {
            Condition::Unknown
        }
    }

    /// For each record, the last put that writes the same.
    fn matches(&self) -> Vec<Option<&Logged>> {
        let by_contents: HashMap<_, &Logged> = (self.overwritten.iter().chain(&self.logged))
            .filter(|write| write.contents != Contents::Deleted)
            .map(|put| ((put.key, put.contents, put.lease), put))
            .collect();
        let find = |record: &Stored| {
            [Some(record.lease), None]
                .into_iter()
                .find_map(|lease| by_contents.get(&(record.key, record.contents, lease)).copied())
        };
        self.stored.iter().map(find).collect()
    }

    /// The position of a record from which on the log has written all.
    fn start(&self, matches: &[Option<&Logged>]) -> Option<usize> {
        // A database that was copied in from elsewhere differs throughout.
        if self.has_whole_history && 2 * matches.iter().flatten().count() > matches.len() {
            return Some(0);
        }
        // Of the records with the same contents, only the last one is surely from the log.
        let last_with: HashMap<_, usize> = (self.stored.iter().enumerate())
            .filter(|(position, _)| matches[*position].is_some())
            .map(|(position, record)| ((record.key, record.contents), position))
            .collect();
        let (mut updates, mut index, mut revisions) = (0, 0, HashMap::new());
        self.stored.iter().enumerate().position(|(position, record)| {
            let previous = revisions.insert(record.key, record.revision.main);
            let Some(put) = matches[position] else { return false };
            match self.condition(put) {
                _ if last_with[&(record.key, record.contents)] != position => false,
                Condition::Always => true,
                Condition::ModRevision(compared)
                    if put.index > index
                        && (record.created..record.revision.main).contains(&compared)
                        && previous.is_none_or(|previous| previous == compared) =>
                {
                    (updates, index) = (updates + 1, put.index);
                    updates == UPDATES_IN_ORDER
                }
                Condition::ModRevision(_) | Condition::Unknown => false,
            }
        })
    }

    /// Entries before a snapshot from the leader may be of a deposed one.
    fn note_end(&mut self, log: &Summary) {
        let term_at = |index| Some(log.terms.iter().rfind(|start| start.index <= index)?.term);
        let replaced = log.snapshots.iter().filter(|marker| {
            marker.index > 0 && term_at(marker.index.saturating_sub(1)) != Some(marker.term)
        });
        let mut doubt = replaced.map(|marker| marker.index).max();
        if self.last_index < self.tables.applied.index {
            doubt = Some(u64::MAX);
        }
        self.has_whole_history &= doubt.is_none() && !tail::is_restored(log);
        self.distrust_until(doubt.unwrap_or(0));
    }

    pub fn compare(mut self, log: &Summary) -> Compared {
        self.note_end(log);
        let (matches, compacted) = (self.matches(), self.tables.kv.compacted());
        let start = self.start(&matches).unwrap_or(usize::MAX);
        // For each key of the log: its last write, and whether a put keeps its value.
        let mut of_key = HashMap::new();
        for write in &self.logged {
            let (last, is_kept) = of_key.entry(write.key).or_insert((0, false));
            (*last, *is_kept) = (write.index, *is_kept || write.contents == Contents::Kept);
        }
        let (mut compared, mut existing, mut previous) = (Compared::default(), HashMap::new(), 1);
        for (position, record) in self.stored.iter().enumerate() {
            let (revision, is_confirmed) = (record.revision, matches[position].is_some());
            let differs = if record.contents == Contents::Deleted {
                existing.remove(&record.key).is_none() && revision.main > compacted
            } else {
                existing.insert(record.key, (record, is_confirmed));
                !is_confirmed && !matches!(of_key.get(&record.key), Some((_, true)))
            };
            let skips =
                revision.main - 1 > std::mem::replace(&mut previous, revision.main).max(compacted);
            if is_confirmed {
                compared.confirmed.push(revision);
            }
            if position >= start && differs || position > start && skips {
                compared.different.push(revision);
            }
        }
        for (record, is_confirmed) in existing.values() {
            if !is_confirmed {
                compared.unconfirmed_keys += 1;
                compared.unconfirmed_until = compared.unconfirmed_until.max(record.revision.main);
            }
            let last_write = of_key.get(&record.key).map_or(0, |(index, _)| *index);
            if record.in_deleted_range > last_write.max(self.unsure_until) {
                compared.lost_write = compared.lost_write.max(Some(record.in_deleted_range));
            }
        }
        let is_lost = |write: &&Logged| {
            self.is_lost(
                write,
                of_key[&write.key].0,
                existing.get(&write.key).map(|(record, _)| *record),
            )
        };
        compared.lost_write =
            self.logged.iter().find(is_lost).map(|write| write.index).or(compared.lost_write);
        compared
    }

    /// `last_write` is the last entry that names its key, and `now` the version that the key has.
    fn is_lost(&self, write: &Logged, last_write: u64, now: Option<&Stored>) -> bool {
        match (self.condition(write), now) {
            (Condition::ModRevision(compared), Some(now)) => compared == now.revision.main,
            _ if write.index < last_write => false,
            (Condition::Always, Some(now)) => now.contents != write.contents,
            (Condition::Always | Condition::ModRevision(0), None) => {
                write.contents != Contents::Deleted && write.index > self.last_sweep
            }
            (Condition::ModRevision(_) | Condition::Unknown, _) => false,
        }
    }
}
