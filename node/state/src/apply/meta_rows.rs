//! Encodes the replicated metadata (members, alarms, leases, versions) as table rows.
//!
//! The store receives each row as it changes; a snapshot contains all rows. The keys attached to a
//! lease are not stored: they are restored from the current values of the key space.

use std::borrow::Borrow;

use prost::Message;
use proto::etcdserverpb::AlarmType;
use proto::peer;
use sha2::{Digest, Sha256};

use super::State;
use crate::MetaRow;
use crate::auth;
use crate::membership::version::Version;
use crate::membership::{Member, Members};
use crate::v2;

/// Maximum length of a row's key, the limit of the store.
const KEY_MAX: usize = 1024;

/// Table numbers. They are part of the file format and must not change.
pub mod table {
    pub const CLUSTER: u8 = 1;
    pub const MEMBER: u8 = 2;
    pub const REMOVED: u8 = 3;
    pub const ALARM: u8 = 4;
    pub const LEASE: u8 = 5;
    pub const VERSION: u8 = 6;
    // 20 to 29 belong to `auth::rows`, 30 to 39 to `v2::rows`.
    pub const DOWNGRADE: u8 = 40;
    pub const LEASE_LEFT: u8 = 41;
}

/// A row that cannot be decoded.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
#[error("the applied state holds a row of table {0} that this version cannot read")]
pub struct BadRow(pub u8);

fn row(table: u8, key: impl Into<Vec<u8>>, value: Vec<u8>) -> MetaRow {
    MetaRow { table, key: key.into(), value: Some(value) }
}

fn member_row(member: &Member) -> MetaRow {
    let wire = peer::Member::from(member);
    row(table::MEMBER, member.id.to_be_bytes(), wire.encode_to_vec())
}

/// The rows for the current state of member `id`.
pub fn member(members: &Members, id: u64) -> Vec<MetaRow> {
    match members.get(id) {
        Some(member) => vec![member_row(member)],
        None if members.is_removed(id) => vec![
            MetaRow { table: table::MEMBER, key: id.to_be_bytes().into(), value: None },
            row(table::REMOVED, id.to_be_bytes(), Vec::new()),
        ],
        None => Vec::new(),
    }
}

/// The row of a lease; a `ttl` of `None` deletes it.
pub fn lease(id: i64, ttl: Option<i64>) -> MetaRow {
    let value = ttl.map(|ttl| ttl.to_be_bytes().into());
    MetaRow { table: table::LEASE, key: id.to_be_bytes().into(), value }
}

pub fn alarm(member: u64, kind: AlarmType, raised: bool) -> MetaRow {
    let key = [&[kind as u8][..], &member.to_be_bytes()].concat();
    MetaRow { table: table::ALARM, key, value: raised.then(Vec::new) }
}

/// The row of the cluster version.
pub fn cluster_version(version: &str) -> MetaRow {
    row(table::VERSION, "version", version.as_bytes().to_vec())
}

/// Shortens the key of an auth row. A name that exceeds the limit is stored under its hash, after a
/// byte that no name contains.
pub fn auth_row(mut row: MetaRow) -> MetaRow {
    if row.key.len() > KEY_MAX {
        row.key = [&[0xff], &Sha256::digest(&row.key)[..]].concat();
    }
    row
}

/// The row of the downgrade in progress.
pub fn downgrade(target: Option<Version>) -> MetaRow {
    let value = target.map(|target| target.to_string().into_bytes());
    MetaRow { table: table::DOWNGRADE, key: b"target".to_vec(), value }
}

/// The row of a lease's checkpoint: its remaining TTL.
pub fn lease_checkpoint_row(id: i64, seconds: Option<i64>) -> MetaRow {
    let value = seconds.map(|seconds| seconds.to_be_bytes().into());
    MetaRow { table: table::LEASE_LEFT, key: id.to_be_bytes().into(), value }
}

/// All rows of a state. They are built lazily, as there may be a million leases.
pub fn dump(state: &State) -> impl Iterator<Item = MetaRow> + '_ {
    let members = &state.members;
    let cluster = row(table::CLUSTER, "id", members.cluster_id.to_be_bytes().into());
    let removed = members.removed().map(|id| row(table::REMOVED, id.to_be_bytes(), Vec::new()));
    let alarms = state.alarms.list(AlarmType::None).into_iter();
    let version = Some(&state.cluster_version).filter(|version| !version.is_empty());
    std::iter::once(cluster)
        .chain(members.iter().map(member_row))
        .chain(removed)
        .chain(alarms.map(|raised| alarm(raised.member_id, raised.alarm(), true)))
        .chain(state.leases.export().map(|(id, ttl)| lease(id, Some(ttl))))
        .chain(version.map(|version| cluster_version(version)))
        .chain(auth::dump(&state.auth).into_iter().map(auth_row))
        .chain(state.downgrade.map(|target| downgrade(Some(target))))
        .chain(state.leases.checkpoints().map(|(id, left)| lease_checkpoint_row(id, Some(left))))
        .chain(v2::rows::dump(&state.v2))
}

fn number(bytes: &[u8], table: u8) -> Result<u64, BadRow> {
    Ok(u64::from_be_bytes(bytes.try_into().map_err(|_| BadRow(table))?))
}

/// Loads one row while a state is restored.
pub fn load(state: &mut State, table: u8, key: &[u8], value: &[u8]) -> Result<(), BadRow> {
    let bad = || BadRow(table);
    match table {
        table::CLUSTER => state.members.cluster_id = number(value, table)?,
        table::MEMBER => {
            let wire = peer::Member::decode(value).map_err(|_| bad())?;
            state.members.restore(Member {
                id: wire.id,
                name: wire.name,
                peer_urls: wire.peer_urls,
                client_urls: wire.client_urls,
                is_learner: wire.is_learner,
                directory_id: wire.directory_id.to_vec(),
            });
        }
        table::REMOVED => state.members.restore_removed(number(key, table)?),
        table::ALARM => {
            let (kind, member) = key.split_first().ok_or_else(bad)?;
            let kind = AlarmType::try_from(i32::from(*kind)).map_err(|_| bad())?;
            state.alarms.raise(number(member, table)?, kind);
        }
        table::LEASE => {
            let (id, ttl) = (number(key, table)?, number(value, table)?);
            // Loading a lease twice is harmless.
            let _ = state.leases.grant(id.cast_signed(), ttl.cast_signed());
        }
        table::VERSION => {
            state.cluster_version = String::from_utf8(value.to_vec()).map_err(|_| bad())?;
        }
        20..30 => auth::load(&mut state.auth, table, value).map_err(|_| bad())?,
        table::DOWNGRADE => {
            let text = std::str::from_utf8(value).map_err(|_| bad())?;
            state.downgrade = Some(Version::parse(text).ok_or_else(bad)?);
        }
        table::LEASE_LEFT => {
            let (id, left) = (number(key, table)?, number(value, table)?);
            // Rows are loaded in order of table numbers, so the lease exists.
            state.leases.checkpoint(id.cast_signed(), left.cast_signed());
        }
        table if v2::rows::owns(table) => {
            v2::rows::load(&mut state.v2, table, key, value).ok_or_else(bad)?;
        }
        _ => return Err(bad()),
    }
    Ok(())
}

/// Encodes rows for a snapshot.
pub fn encode_rows(rows: impl IntoIterator<Item = impl Borrow<MetaRow>>) -> Vec<u8> {
    let mut out = Vec::new();
    for row in rows {
        let row = row.borrow();
        let Some(value) = &row.value else { continue };
        out.push(row.table);
        for part in [&row.key, value] {
            // A row is far smaller than 4 GiB.
            out.extend_from_slice(&(part.len() as u32).to_le_bytes());
            out.extend_from_slice(part);
        }
    }
    out
}

/// Decodes the output of [`encode_rows`], row by row. Stops after the first row that cannot be
/// decoded.
pub fn decode_rows(mut bytes: &[u8]) -> impl Iterator<Item = Result<MetaRow, BadRow>> + '_ {
    fn part(bytes: &mut &[u8], table: u8) -> Result<Vec<u8>, BadRow> {
        let (length, rest) = bytes.split_first_chunk::<4>().ok_or(BadRow(table))?;
        let length = u32::from_le_bytes(*length) as usize;
        let (part, rest) = rest.split_at_checked(length).ok_or(BadRow(table))?;
        *bytes = rest;
        Ok(part.to_vec())
    }
    fn row(bytes: &mut &[u8], table: u8) -> Result<MetaRow, BadRow> {
        let key = part(bytes, table)?;
        Ok(MetaRow { table, key, value: Some(part(bytes, table)?) })
    }
    std::iter::from_fn(move || {
        let (table, rest) = bytes.split_first()?;
        bytes = rest;
        let row = row(&mut bytes, *table);
        if row.is_err() {
            bytes = &[];
        }
        Some(row)
    })
}
