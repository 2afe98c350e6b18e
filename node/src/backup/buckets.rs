//! The buckets of an etcd database: maps the applied state to rows and back. Pure.
//!
//! | bucket | key | value |
//! |---|---|---|
//! | `key` | revision: main, `_`, sub, and `t` for a tombstone | `mvccpb.KeyValue` |
//! | `lease` | id | `leasepb.LeaseRow` |
//! | `alarm` | `AlarmMember` | empty |
//! | `authUsers`, `authRoles` | name | `authpb.User`, `authpb.Role` |
//! | `auth` | `authEnabled`, `authRevision` | whether auth is enabled; the auth revision |
//! | `members`, `members_removed` | id in hex | JSON; the text `removed` |
//! | `meta` | field name | applied index and term, ConfState as JSON, storage version, compaction |
//!
//! Numbers are big-endian, so that keys sort by number.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use prost::Message;
use proto::etcdserverpb::{AlarmMember, AlarmType};
use proto::mvccpb;

use super::Error;
use crate::state::MetaRow;
use crate::state::apply::State;
use crate::state::auth::{self, Auth};
use crate::state::membership::Member;
use crate::state::membership::version::Version;
use crate::state::mvcc::{KeyValue, Record, RecordKind, Revision};
use crate::storage::record_codec;

pub(super) const KEY: &str = "key";
pub(super) const META: &str = "meta";
pub(super) const LEASE: &str = "lease";
pub(super) const ALARM: &str = "alarm";
pub(super) const CLUSTER: &str = "cluster";
pub(super) const MEMBERS: &str = "members";
pub(super) const MEMBERS_REMOVED: &str = "members_removed";
pub(super) const AUTH: &str = "auth";
pub(super) const AUTH_USERS: &str = "authUsers";
pub(super) const AUTH_ROLES: &str = "authRoles";

const CONSISTENT_INDEX: &str = "consistent_index";
const CLUSTER_VERSION: &[u8] = b"clusterVersion";
const TERM: &str = "term";
const CONF_STATE: &str = "confState";
pub(super) const STORAGE_VERSION: &str = "storageVersion";
const AUTH_ENABLED: &[u8] = b"authEnabled";
const AUTH_REVISION: &[u8] = b"authRevision";
const SCHEDULED_COMPACTION: &str = "scheduledCompactRev";
const FINISHED_COMPACTION: &str = "finishedCompactRev";

/// The first etcd version that stores the storage version in the file.
const STORAGE_VERSION_SINCE: Version = Version { major: 3, minor: 6 };

const REVISION_BYTES: usize = 17;
const TOMBSTONE_MARK: u8 = b't';

/// The rows of one bucket.
pub(super) type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// `leasepb.LeaseRow`.
#[derive(Clone, PartialEq, prost::Message)]
pub(super) struct LeaseRow {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
    #[prost(int64, tag = "3")]
    remaining_ttl: i64,
}

pub(super) fn revision_key(revision: Revision, tombstone: bool) -> Vec<u8> {
    let mut key = Vec::with_capacity(REVISION_BYTES + 1);
    key.extend_from_slice(&revision.main.to_be_bytes());
    key.push(b'_');
    key.extend_from_slice(&revision.sub.to_be_bytes());
    if tombstone {
        key.push(TOMBSTONE_MARK);
    }
    key
}

/// Parses the key of an mvcc record: its revision, and whether it is a tombstone.
pub(super) fn parse_revision_key(key: &[u8]) -> Result<(Revision, bool), Error> {
    let bad = Error::Entry { bucket: KEY, why: "its key is not a revision" };
    let number = |bytes: &[u8]| bytes.first_chunk().map(|bytes| i64::from_be_bytes(*bytes));
    let (plain, mark) = key.split_at_checked(REVISION_BYTES).unwrap_or((key, b"?"));
    let tombstone = match mark {
        [] => false,
        [TOMBSTONE_MARK] => true,
        _ => return Err(bad),
    };
    let (Some(main), Some(sub)) = (number(plain), number(&plain[9..])) else { return Err(bad) };
    let revision = Revision::new(main, sub);
    if plain[8] != b'_' || main < 1 || !record_codec::is_in_range(revision) {
        return Err(bad);
    }
    Ok((revision, tombstone))
}

/// Encodes an mvcc record as a row.
pub(super) fn record_row(record: &Record) -> (Vec<u8>, Cow<'_, [u8]>) {
    match &record.kind {
        RecordKind::Put(kv) => (revision_key(record.revision, false), kv.encoded().into()),
        RecordKind::Tombstone(key) => {
            let key = Bytes::copy_from_slice(key);
            let value = mvccpb::KeyValue { key, ..Default::default() };
            (revision_key(record.revision, true), value.encode_to_vec().into())
        }
    }
}

/// Decodes an mvcc record. `None` for a row that only raises the revision, as
/// `etcdutl snapshot restore --bump-revision` writes it.
pub(super) fn record(
    revision: Revision,
    tombstone: bool,
    value: &[u8],
) -> Result<Option<Record>, Error> {
    let bad = |why| Error::Entry { bucket: KEY, why };
    let wire =
        mvccpb::KeyValue::decode(value).map_err(|_| bad("its value is not a key-value pair"))?;
    if wire.key.is_empty() {
        return Ok(None);
    }
    let key: Arc<[u8]> = Arc::from(&wire.key[..]);
    if tombstone {
        return Ok(Some(Record { revision, kind: RecordKind::Tombstone(key) }));
    }
    let created = (1..=revision.main).contains(&wire.create_revision);
    if wire.mod_revision != revision.main || !created || wire.version < 1 {
        return Err(Error::Contradiction(revision.main));
    }
    Ok(Some(Record { revision, kind: RecordKind::Put(KeyValue::from(&wire)) }))
}

/// The user's key in the value of an mvcc row.
pub(super) fn key_of(value: &[u8]) -> Result<Vec<u8>, Error> {
    let bad = Error::Entry { bucket: KEY, why: "its value is not a key-value pair" };
    Ok(mvccpb::KeyValue::decode(value).map_err(|_| bad)?.key.to_vec())
}

/// Copies the leases. There may be many, so [`lease_rows`] encodes them without the lock of the state.
pub(super) fn leases(state: &State) -> Vec<LeaseRow> {
    // Both lists have the same order, which saves a lookup for each lease.
    let mut checkpoints = state.leases.checkpoints().peekable();
    let row = |(id, ttl)| {
        let remaining_ttl = checkpoints.next_if(|it| it.0 == id).map_or(0, |it| it.1);
        LeaseRow { id, ttl, remaining_ttl }
    };
    state.leases.export().map(row).collect()
}

pub(super) fn lease_rows(leases: &[LeaseRow]) -> Rows {
    leases.iter().map(|row| (row.id.to_be_bytes().to_vec(), row.encode_to_vec())).collect()
}

/// The rows of all buckets except `key` and `lease`. Includes empty buckets, because etcd expects them.
pub(super) fn tables(state: &State) -> BTreeMap<&'static str, Rows> {
    let mut tables =
        BTreeMap::from([AUTH_ROLES, AUTH_USERS, CLUSTER].map(|bucket| (bucket, Rows::new())));
    let alarms = state.alarms.list(AlarmType::None);
    tables
        .insert(ALARM, alarms.iter().map(|raised| (raised.encode_to_vec(), Vec::new())).collect());
    tables.insert(MEMBERS, state.members.iter().map(member_row).collect());
    let removed = state.members.removed();
    let removed = removed.map(|id| (format!("{id:x}").into_bytes(), b"removed".to_vec()));
    tables.insert(MEMBERS_REMOVED, removed.collect());
    tables.insert(META, meta(state));
    tables.insert(AUTH, auth_switch(&state.auth));
    for MetaRow { table, key: name, value } in auth::dump(&state.auth) {
        let bucket = match table {
            auth::rows::USER => AUTH_USERS,
            auth::rows::ROLE => AUTH_ROLES,
            _ => continue,
        };
        tables.entry(bucket).or_default().extend(value.map(|value| (name, value)));
    }
    tables
}

fn auth_switch(auth: &Auth) -> Rows {
    Rows::from([
        (AUTH_ENABLED.to_vec(), vec![u8::from(auth.enabled())]),
        (AUTH_REVISION.to_vec(), auth.revision().to_be_bytes().to_vec()),
    ])
}

/// The state without its mvcc records. `rows` reads a bucket.
pub(super) fn state(
    rows: &mut dyn FnMut(&'static str) -> Result<Rows, Error>,
) -> Result<State, Error> {
    let (mut state, meta) = (State::default(), rows(META)?);
    state.kv.restore_marks(0, compacted(&meta)?);
    state.applied.index = applied_index(&meta);
    state.cluster_version = cluster_version(&rows(CLUSTER)?);
    restore_members(&mut state, &meta, &rows(MEMBERS)?, &rows(MEMBERS_REMOVED)?);
    restore_leases(&mut state, &rows(LEASE)?)?;
    restore_alarms(&mut state, &rows(ALARM)?)?;
    restore_auth(&mut state, &rows(AUTH)?, &rows(AUTH_USERS)?, &rows(AUTH_ROLES)?)?;
    Ok(state)
}

/// Restores users, roles and auth settings. Our own rows use the same encoding.
pub(super) fn restore_auth(
    state: &mut State,
    switch: &Rows,
    users: &Rows,
    roles: &Rows,
) -> Result<(), Error> {
    let mut load = |bucket, table, value: &[u8]| {
        let bad = |_| Error::Entry { bucket, why: "it is not a valid user, role or auth setting" };
        auth::load(&mut state.auth, table, value).map_err(bad)
    };
    if let Some(revision) = switch.get(AUTH_REVISION) {
        let enabled = switch.get(AUTH_ENABLED).is_some_and(|enabled| *enabled == [1]);
        let value = [&[u8::from(enabled)], &revision[..]].concat();
        load(AUTH, auth::rows::SWITCH, &value)?;
    }
    for user in users.values() {
        load(AUTH_USERS, auth::rows::USER, user)?;
    }
    for role in roles.values() {
        load(AUTH_ROLES, auth::rows::ROLE, role)?;
    }
    Ok(())
}

/// Restores the members that the file names.
pub(super) fn restore_members(state: &mut State, meta: &Rows, present: &Rows, removed: &Rows) {
    let stored = etcd_log::Membership::of_database(meta, present, removed);
    for (id, row) in stored.members {
        let etcd_log::MemberRow { name, peer_urls, client_urls, is_learner, .. } = row;
        let member = Member { id, name, peer_urls, client_urls, is_learner, ..Member::default() };
        state.members.restore(member);
    }
    stored.removed.into_iter().for_each(|id| state.members.restore_removed(id));
}

/// The index of the last entry that the file has; 0 if it names none.
pub(super) fn applied_index(meta: &Rows) -> u64 {
    let bytes = meta.get(CONSISTENT_INDEX.as_bytes()).and_then(|value| value.first_chunk());
    bytes.map_or(0, |bytes| u64::from_be_bytes(*bytes))
}

/// Empty if the file names none.
pub(super) fn cluster_version(cluster: &Rows) -> String {
    let text = cluster.get(CLUSTER_VERSION).and_then(|value| str::from_utf8(value).ok());
    text.and_then(Version::parse).map(|version| version.to_string()).unwrap_or_default()
}

fn member_row(member: &Member) -> (Vec<u8>, Vec<u8>) {
    let mut json = serde_json::json!({ "id": member.id, "peerURLs": member.peer_urls });
    if member.is_learner {
        json["isLearner"] = true.into();
    }
    if member.has_started() {
        json["name"] = member.name.clone().into();
        json["clientURLs"] = member.client_urls.clone().into();
    }
    (format!("{:x}", member.id).into_bytes(), json.to_string().into_bytes())
}

fn meta(state: &State) -> Rows {
    let applied = &state.applied;
    let mut configuration = serde_json::json!({ "voters": applied.voters, "auto_leave": false });
    if !applied.learners.is_empty() {
        configuration["learners"] = applied.learners.clone().into();
    }
    let mut rows = Rows::new();
    let mut put = |name: &str, value: Vec<u8>| rows.insert(name.as_bytes().to_vec(), value);
    put(CONSISTENT_INDEX, applied.index.to_be_bytes().to_vec());
    put(TERM, applied.term.to_be_bytes().to_vec());
    put(CONF_STATE, configuration.to_string().into_bytes());
    if let Some(version) =
        Version::parse(&state.cluster_version).filter(|it| *it >= STORAGE_VERSION_SINCE)
    {
        put(STORAGE_VERSION, version.to_string().into_bytes());
    }
    let compacted = state.kv.compacted();
    if compacted > 0 {
        let revision = revision_key(Revision::new(compacted, 0), false);
        put(SCHEDULED_COMPACTION, revision.clone());
        put(FINISHED_COMPACTION, revision);
    }
    rows
}

/// The compact revision: the latest compaction that was scheduled or finished; 0 for none.
pub(super) fn compacted(meta: &Rows) -> Result<i64, Error> {
    let mut compacted = 0;
    for name in [SCHEDULED_COMPACTION, FINISHED_COMPACTION] {
        let Some(value) = meta.get(name.as_bytes()) else { continue };
        // etcd compacts an empty database at revision 0.
        if value.get(..8).is_some_and(|main| main == [0; 8]) {
            continue;
        }
        let bad = |_| Error::Entry { bucket: META, why: "its compact revision is malformed" };
        compacted = compacted.max(parse_revision_key(value).map_err(bad)?.0.main);
    }
    Ok(compacted)
}

/// Restores leases.
pub(super) fn restore_leases(state: &mut State, rows: &Rows) -> Result<(), Error> {
    for value in rows.values() {
        let bad = Error::Entry { bucket: LEASE, why: "its value is not a lease" };
        let lease = LeaseRow::decode(&value[..]).map_err(|_| bad)?;
        if let Err(error) = state.leases.grant(lease.id, lease.ttl) {
            tracing::warn!(lease = %format!("{:x}", lease.id), %error, "skipping an invalid lease");
        }
        state.leases.checkpoint(lease.id, lease.remaining_ttl);
    }
    Ok(())
}

/// Restores alarms.
pub(super) fn restore_alarms(state: &mut State, rows: &Rows) -> Result<(), Error> {
    for key in rows.keys() {
        let bad = Error::Entry { bucket: ALARM, why: "its key is not an alarm" };
        let alarm = AlarmMember::decode(&key[..]).map_err(|_| bad)?;
        if alarm.alarm() != AlarmType::None {
            state.alarms.raise(alarm.member_id, alarm.alarm());
        }
    }
    Ok(())
}
