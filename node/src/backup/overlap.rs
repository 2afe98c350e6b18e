//! Compares the records of a database with the entries of its log, where the two overlap. Pure.
//!
//! Only the log has checksums. A record is *confirmed* if an entry writes its key, value and lease.
//! Entries have no revisions, so the overlap begins where several records match entries in their order.
//!
//! Invariant: a record that may be older than the log is never called different from it.

use std::collections::HashMap;
use std::hash::{BuildHasher as _, RandomState};

use etcd_log::Entry;
use proto::command::command::Kind;
use proto::etcdserverpb::compare::{CompareResult, TargetUnion};
use proto::etcdserverpb::{AlarmType, PutRequest, TxnRequest, request_op};

use super::request::{self, Request};
use crate::state::apply::State;
use crate::state::mvcc::{Record, RecordKind, Revision};

/// So many records show where the overlap begins. One alone may match a request that was refused.
const MATCHES_IN_ORDER: usize = 4;

/// When a put of an entry takes effect.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Condition {
    Always,
    /// If its key has this mod revision, as in an update of Kubernetes.
    ModRevision(i64),
    Other,
}

/// A put in the log. Keys and values are hashes.
struct Logged {
    index: u64,
    key: u64,
    /// `None` if the key keeps it, like `lease`.
    value: Option<u64>,
    lease: Option<i64>,
    condition: Condition,
}

/// A record of the database.
struct Stored {
    revision: Revision,
    key: u64,
    /// `None` for a deletion.
    value: Option<u64>,
    lease: i64,
}

#[derive(Default)]
pub(crate) struct Overlap {
    hasher: RandomState,
    logged: Vec<Logged>,
    stored: Vec<Stored>,
    /// The entries between these indexes have no gap.
    unbroken_from: u64,
    last_index: u64,
    /// Before this entry, an alarm or authentication may have refused writes.
    unguarded_from: u64,
}

/// The result of the comparison.
#[derive(Debug, Default)]
pub(crate) struct Compared {
    /// In order, like `different`.
    pub confirmed: Vec<Revision>,
    pub different: Vec<Revision>,
    /// The last revision of a database that lacks later writes, although it has applied their entries.
    pub ends_early: Option<i64>,
    /// The existing keys that are not confirmed, and the newest revision among them.
    pub unconfirmed_keys: u64,
    pub unconfirmed_until: i64,
}

/// The puts of a request, whether or not they take effect.
pub(super) fn puts(kind: Kind) -> Vec<PutRequest> {
    match kind {
        Kind::Put(put) => vec![put],
        Kind::Txn(txn) => (txn.success.into_iter().chain(txn.failure))
            .flat_map(|operation| match operation.request {
                Some(request_op::Request::RequestPut(put)) => vec![put],
                Some(request_op::Request::RequestTxn(txn)) => puts(Kind::Txn(txn)),
                _ => Vec::new(),
            })
            .collect(),
        _ => Vec::new(),
    }
}

/// The condition of the first put of a transaction.
fn condition(txn: &TxnRequest) -> Condition {
    let ([compare], [operation]) = (&txn.compare[..], &txn.success[..]) else {
        return Condition::Other;
    };
    match (&operation.request, &compare.target_union) {
        (Some(request_op::Request::RequestPut(put)), Some(TargetUnion::ModRevision(revision)))
            if put.key == compare.key
                && compare.range_end.is_empty()
                && compare.result() == CompareResult::Equal =>
        {
            Condition::ModRevision(*revision)
        }
        _ => Condition::Other,
    }
}

impl Overlap {
    /// An entry replaces those from its index on.
    pub fn add_entry(&mut self, entry: &Entry) {
        let index = entry.index;
        self.logged.truncate(self.logged.partition_point(|put| put.index < index));
        if index.saturating_sub(1) > std::mem::replace(&mut self.last_index, index) {
            self.unbroken_from = index;
        }
        let Some(Request::Command(command)) = request::decode(entry) else { return };
        let mut first = match &command.kind {
            Some(Kind::Put(_)) => Condition::Always,
            Some(Kind::Txn(txn)) => condition(txn),
            Some(Kind::Alarm(_) | Kind::AuthDisable(_)) => {
                self.unguarded_from = index;
                return;
            }
            _ => return,
        };
        for put in command.kind.map(puts).unwrap_or_default() {
            self.logged.push(Logged {
                index,
                key: self.hasher.hash_one(&put.key[..]),
                value: if put.ignore_value {
                    None
                } else {
                    Some(self.hasher.hash_one(&put.value[..]))
                },
                lease: if put.ignore_lease { None } else { Some(put.lease) },
                condition: std::mem::replace(&mut first, Condition::Other),
            });
        }
    }

    /// In the order of their revisions.
    pub fn add_record(&mut self, record: &Record) {
        let (value, lease) = match &record.kind {
            RecordKind::Put(pair) => {
                let pair = pair.to_proto();
                (Some(self.hasher.hash_one(&pair.value[..])), pair.lease)
            }
            RecordKind::Tombstone(_) => (None, 0),
        };
        let key = self.hasher.hash_one(record.key());
        self.stored.push(Stored { revision: record.revision, key, value, lease });
    }

    /// For each record, the last applied put that writes the same.
    fn matches(&self, applied: u64) -> Vec<Option<&Logged>> {
        let by_contents: HashMap<_, &Logged> = (self.logged.iter())
            .filter(|put| put.index <= applied && put.value.is_some())
            .map(|put| ((put.key, put.value, put.lease), put))
            .collect();
        let find = |record: &Stored| {
            [Some(record.lease), None]
                .into_iter()
                .filter_map(|lease| by_contents.get(&(record.key, record.value, lease)).copied())
                .max_by_key(|put| put.index)
        };
        self.stored.iter().map(find).collect()
    }

    /// The position of a record from which on the log has written all.
    fn start(&self, matches: &[Option<&Logged>]) -> Option<usize> {
        // Of the records with the same contents, only the last one is surely from the log.
        let last_with: HashMap<_, usize> = (self.stored.iter().enumerate())
            .filter(|(position, _)| matches[*position].is_some())
            .map(|(position, record)| ((record.key, record.value), position))
            .collect();
        let (mut count, mut index) = (0, self.unbroken_from);
        for (position, (record, put)) in self.stored.iter().zip(matches).enumerate() {
            // Programs create the same keys at each start, in vain.
            if let Some(put) = put
                && matches!(put.condition, Condition::Always | Condition::ModRevision(1..))
                && put.index > index
                && last_with[&(record.key, record.value)] == position
            {
                (count, index) = (count + 1, put.index);
            }
            if count == MATCHES_IN_ORDER {
                return Some(position);
            }
        }
        None
    }

    /// `tables` is the database without its records.
    pub fn compare(&self, tables: &State) -> Compared {
        let (applied, compacted) = (tables.applied.index, tables.kv.compacted());
        let matches = self.matches(applied);
        let start = if self.last_index < applied { None } else { self.start(&matches) };
        // For each key and value of the log, whether a put keeps the value of that key.
        let mut mentioned = HashMap::new();
        for put in &self.logged {
            *mentioned.entry(put.key).or_insert(false) |= put.value.is_none();
            mentioned.entry(put.value.unwrap_or(put.key)).or_insert(false);
        }
        let (mut compared, mut existing) = (Compared::default(), HashMap::new());
        for (position, record) in self.stored.iter().enumerate() {
            let (revision, is_confirmed) = (record.revision, matches[position].is_some());
            let differs = if let Some(value) = record.value {
                existing.insert(record.key, (revision.main, is_confirmed));
                !is_confirmed
                    && mentioned.get(&record.key).or(mentioned.get(&value)) == Some(&false)
            } else {
                existing.remove(&record.key).is_none() && revision.main > compacted
            };
            if is_confirmed {
                compared.confirmed.push(revision);
            }
            if start.is_some_and(|start| position > start) {
                let previous = self.stored[position - 1].revision.main;
                if differs || revision.main - 1 > previous.max(compacted) {
                    compared.different.push(revision);
                }
            }
        }
        for (revision, _) in existing.values().filter(|(_, is_confirmed)| !is_confirmed) {
            compared.unconfirmed_keys += 1;
            compared.unconfirmed_until = compared.unconfirmed_until.max(*revision);
        }
        if let (Some(last), Some(Some(put))) = (self.stored.last(), matches.last())
            && start.is_some()
            && last.revision.main >= compacted
            && self.writes_after(put.index, tables, &existing)
        {
            compared.ends_early = Some(last.revision.main);
        }
        compared
    }

    /// Whether an applied entry after `index` must have changed these keys.
    fn writes_after(&self, index: u64, tables: &State, keys: &HashMap<u64, (i64, bool)>) -> bool {
        if tables.auth.enabled() || !tables.alarms.list(AlarmType::None).is_empty() {
            return false;
        }
        let after = index.max(self.unguarded_from);
        self.logged.iter().any(|put| {
            let revision = keys.get(&put.key).map_or(0, |(revision, _)| *revision);
            after < put.index
                && put.index <= tables.applied.index
                && put.value.is_some()
                && put.lease == Some(0)
                && [Condition::Always, Condition::ModRevision(revision)].contains(&put.condition)
        })
    }
}
