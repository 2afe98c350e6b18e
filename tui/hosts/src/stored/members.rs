//! Reads the member list from a member's data, for a cluster in which no member serves.
//!
//! It begins with the list in the database, in the newest `.snap` file or before the first entry of the
//! log, and applies the later entries of the log. So one damaged file does not hide the members.
//!
//! Invariant: a list is complete only if the log was read from that beginning to its end.

use std::collections::{BTreeMap, HashMap};
use std::io::{Read, Seek};
use std::path::Path;
use std::sync::LazyLock;

use etcd_log::{MemberRow, Membership};
use parking_lot::Mutex;
use serde_json::Value;
use text::shell::quote;

use super::remote_file::RemoteFile;
use super::{LogDirectory, doctor};
use crate::shell::Shell;
use crate::{Error, Member, Site, StoredMembers};

/// A `.snap` file also has the keys of the v2 API.
const SNAP_BYTES_MAX: usize = 64 << 20;

/// A list, with the sizes and the times of the files from which it was read.
type Reading = (Vec<u8>, StoredMembers);

/// The last reading of each host's data directory. A plan asks before each of its steps.
static READINGS: LazyLock<Mutex<HashMap<(String, String), Reading>>> =
    LazyLock::new(Mutex::default);

fn unreadable() -> Error {
    Error::Failed("its data has no readable member list".to_owned())
}

pub async fn read_members(shell: &Shell, site: &Site) -> Result<StoredMembers, Error> {
    if site.launch.is_ours() || site.data.is_some_and(|ids| ids.is_ours) {
        return of_our_node(&doctor(shell, site).await?).ok_or_else(unreadable);
    }
    let (data, wal) = site.launch.data_dir().zip(site.launch.wal_dir()).ok_or_else(unreadable)?;
    let (snap, wal) = (format!("{data}/member/snap"), quote(&wal));
    let script = format!("stat -Lc '%n %i %s %z' {}/* {wal}/*.wal || true", quote(&snap));
    let (place, files) = ((site.shell_name(), data), shell.run(&script).await?);
    if let Some((before, list)) = READINGS.lock().get(&place)
        && *before == files
        && !files.is_empty()
    {
        return Ok(list.clone());
    }
    let list = of_etcd(&LogDirectory { shell, before: "", path: &wal }, &snap).await?;
    if list.is_complete {
        READINGS.lock().insert(place, (files, list.clone()));
    }
    Ok(list)
}

async fn of_etcd(log: &LogDirectory<'_>, snap: &str) -> Result<StoredMembers, Error> {
    let (database, snap_file, segments) =
        tokio::join!(of_database(log.shell, snap), of_snap_file(log.shell, snap), log.segments());
    let segments = segments?;
    let has_first_segment = segments.first().is_some_and(|(name, _)| name.sequence == 0);
    let beginnings = [has_first_segment.then(Membership::default), snap_file, database.clone()];
    let best = beginnings.into_iter().flatten().max_by_key(|list| {
        // etcd 3.5.1 may leave the name of a member out of its database, as if that had never started.
        let may_lack_name = Some(list) == database.as_ref()
            && list.members.values().any(|member| member.name.is_empty());
        (!list.is_doubtful, !may_lack_name, list.index)
    });
    let mut list = best.ok_or_else(unreadable)?;
    let first = segments.iter().rposition(|(name, _)| name.first_index <= list.index);
    let part = log.read(&segments[first.unwrap_or(0)..]).await?;
    for (index, entry) in part.member_entries {
        if index > list.index {
            list.apply(entry, index <= part.summary.hard_state.commit);
        }
    }
    // A snapshot from the leader leaves a gap in the log.
    let next = list.index.saturating_add(1);
    let has_gap =
        first.is_none() || part.summary.terms.first().is_some_and(|term| term.index > next);
    let is_complete = !list.is_doubtful && !has_gap && part.summary.is_usable();
    if !is_complete
        && let Some(database) = database
        && (has_gap || database.index > part.summary.last_index)
    {
        list = database;
    }
    if list.members.is_empty() {
        return Err(unreadable());
    }
    Ok(StoredMembers {
        term: part.summary.last_term.unwrap_or(0),
        index: part.summary.last_index.max(list.index),
        members: members(list.members),
        removed: list.removed.into_iter().collect(),
        is_complete,
    })
}

fn members(rows: BTreeMap<u64, MemberRow>) -> Vec<Member> {
    let member = |(id, row)| {
        let MemberRow { name, peer_urls, client_urls, is_learner, .. } = row;
        Member { id, name, peer_urls, client_urls, is_learner }
    };
    rows.into_iter().map(member).collect()
}

async fn of_database(shell: &Shell, snap: &str) -> Option<Membership> {
    let file = RemoteFile::open(shell, &format!("{snap}/db")).await.ok()?;
    tokio::task::spawn_blocking(|| read_buckets(file)).await.ok()?.ok()
}

fn read_buckets(file: impl Read + Seek) -> Result<Membership, bbolt::Error> {
    let mut database = bbolt::Reader::open(file)?;
    let mut rows = |bucket: &str| database.entries(bucket.as_bytes()).collect::<Result<_, _>>();
    Ok(Membership::of_database(&rows("meta")?, &rows("members")?, &rows("members_removed")?))
}

async fn of_snap_file(shell: &Shell, snap: &str) -> Option<Membership> {
    let newest = format!("for file in {}/*.snap; do :; done", quote(snap));
    let content = shell.run(&format!("{newest}\nhead -c {SNAP_BYTES_MAX} \"$file\"")).await.ok()?;
    Membership::of_snap_file(&content)
}

/// From the report of `doctor`.
fn of_our_node(report: &Value) -> Option<StoredMembers> {
    let member = |json: &Value| {
        Some(Member {
            id: u64::from_str_radix(json["id"].as_str()?, 16).ok()?,
            name: json["name"].as_str().unwrap_or_default().to_owned(),
            peer_urls: serde_json::from_value(json["peer_urls"].clone()).ok()?,
            client_urls: serde_json::from_value(json["client_urls"].clone()).ok()?,
            is_learner: json["is_learner"].as_bool()?,
        })
    };
    Some(StoredMembers {
        term: report["last_term"].as_u64().unwrap_or(0),
        index: report["last_index"].as_u64().unwrap_or(0),
        members: report["members"].as_array()?.iter().map(member).collect::<Option<_>>()?,
        removed: Vec::new(),
        is_complete: report["starts"] == true,
    })
}

/// The members that a snapshot file on this machine names; none if it cannot be read.
pub fn members_of_snapshot(path: &Path) -> Vec<Member> {
    let list = std::fs::File::open(path).ok().and_then(|file| read_buckets(file).ok());
    members(list.unwrap_or_default().members)
}
