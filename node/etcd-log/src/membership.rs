//! The members of a cluster as one member has stored them: a list from its database or from a `.snap`
//! file, and the later entries of its log.
//!
//! Invariant: an entry that is not known to be committed can add a voter, but never removes one.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use prost::Message;
use serde_json::Value;

use crate::crc32c::crc32c;
use crate::{MemberEntry, MemberEntryKind, MemberRow};

/// The keys and values of a bucket of the database.
type Rows = BTreeMap<Vec<u8>, Vec<u8>>;

/// The default is the empty list before the first entry of a log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Membership {
    /// The index of the log at which the list was stored.
    pub index: u64,
    pub members: BTreeMap<u64, MemberRow>,
    pub removed: BTreeSet<u64>,
    /// Whether the list may be wrong. Up to etcd 3.5, a database can keep the members of the cluster that
    /// it was restored from, so its rows count only if raft's configuration has the same ids.
    pub is_doubtful: bool,
}

/// raft's configuration, which etcd keeps in its database since 3.5.
#[derive(Default, serde::Deserialize)]
#[serde(default)]
struct Configuration {
    voters: BTreeSet<u64>,
    learners: BTreeSet<u64>,
}

/// `snappb.Snapshot`.
#[derive(Clone, PartialEq, Message)]
struct SnapFile {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "bytes", tag = "2")]
    snapshot: Bytes,
}

/// `raftpb.Snapshot`. Its data is the v2 store as JSON, also where that holds nothing but the members.
#[derive(Clone, PartialEq, Message)]
struct Snapshot {
    #[prost(bytes = "bytes", tag = "1")]
    store: Bytes,
    #[prost(message, required, tag = "2")]
    metadata: SnapshotMetadata,
}

#[derive(Clone, PartialEq, Message)]
struct SnapshotMetadata {
    #[prost(uint64, tag = "2")]
    index: u64,
}

fn member_id(key: impl AsRef<[u8]>) -> Option<u64> {
    u64::from_str_radix(str::from_utf8(key.as_ref()).ok()?, 16).ok()
}

impl Membership {
    /// From the buckets `meta`, `members` and `members_removed`.
    pub fn of_database(meta: &Rows, present: &Rows, removed: &Rows) -> Self {
        let json = meta.get(b"confState".as_slice());
        let Configuration { voters, learners } =
            json.and_then(|json| serde_json::from_slice(json).ok()).unwrap_or_default();
        let mut members = BTreeMap::new();
        for (key, json) in present {
            let (id, mut row) = (member_id(key).unwrap_or_default(), MemberRow::parse(json));
            // etcd 3.5.1 does not write a promotion to the member's row.
            row.is_learner &= !voters.contains(&id);
            members.insert(id, row);
        }
        let index = meta.get(b"consistent_index".as_slice()).and_then(|value| value.first_chunk());
        Self {
            index: index.map_or(0, |bytes| u64::from_be_bytes(*bytes)),
            is_doubtful: members.is_empty() || !members.keys().eq(voters.union(&learners)),
            removed: removed.keys().filter_map(member_id).collect(),
            members,
        }
    }

    /// From the content of a `.snap` file; `None` if that is damaged.
    pub fn of_snap_file(content: &[u8]) -> Option<Self> {
        let file = SnapFile::decode(content).ok()?;
        if crc32c(&file.snapshot) != file.checksum {
            return None;
        }
        let snapshot = Snapshot::decode(file.snapshot).ok()?;
        let store: Value = serde_json::from_slice(&snapshot.store).ok()?;
        let directory =
            |name| store["Root"]["Children"]["0"]["Children"][name]["Children"].as_object();
        let mut members = BTreeMap::new();
        for (id, node) in directory("members")? {
            let part = |name: &str| {
                MemberRow::parse(node["Children"][name]["Value"].as_str().unwrap_or("").as_bytes())
            };
            let MemberRow { name, client_urls, .. } = part("attributes");
            members
                .insert(member_id(id)?, MemberRow { name, client_urls, ..part("raftAttributes") });
        }
        let removed = directory("removed_members").into_iter().flatten();
        let removed = removed.filter_map(|(id, _)| member_id(id)).collect();
        Some(Self { index: snapshot.metadata.index, members, removed, is_doubtful: false })
    }

    /// The log also has the changes that etcd refused when it applied them. They are refused here too.
    pub fn apply(&mut self, entry: MemberEntry, is_committed: bool) {
        let MemberEntry { member_id, kind, row } = entry;
        let is_url_taken = self.members.iter().any(|(id, other)| {
            *id != member_id && other.peer_urls.iter().any(|url| row.peer_urls.contains(url))
        });
        match (kind, self.members.get_mut(&member_id)) {
            (MemberEntryKind::Add, None) if !is_url_taken && !self.removed.contains(&member_id) => {
                self.members.insert(member_id, row);
            }
            (MemberEntryKind::Promote, Some(member)) => member.is_learner = false,
            (MemberEntryKind::Remove, Some(_)) if is_committed => {
                self.members.remove(&member_id);
                self.removed.insert(member_id);
            }
            (MemberEntryKind::Update, Some(member)) if !is_url_taken => {
                member.peer_urls = row.peer_urls;
            }
            (MemberEntryKind::Publish, Some(member)) => {
                (member.name, member.client_urls) = (row.name, row.client_urls);
            }
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use MemberEntryKind::{Add, Remove};

    #[test]
    fn refused_additions_and_uncommitted_removals_change_nothing() {
        let mut list = Membership::default();
        for (member_id, kind, url, is_committed) in [
            (1, Add, "a", true),
            (2, Add, "b", true),
            (3, Add, "b", true),
            (2, Remove, "", true),
            (2, Add, "b", true),
            (4, Add, "d", false),
            (1, Remove, "", false),
        ] {
            let row = MemberRow { peer_urls: vec![url.into()], ..MemberRow::default() };
            list.apply(MemberEntry { member_id, kind, row }, is_committed);
        }
        assert_eq!(Vec::from_iter(list.members.into_keys()), [1, 4]);
        assert_eq!(list.removed, [2].into());
    }

    #[test]
    fn a_database_with_members_that_raft_lacks_is_doubtful() {
        let present = Rows::from([("a".into(), "{}".into()), ("b".into(), "{}".into())]);
        let is_doubtful = |configuration: &str| {
            let meta = Rows::from([("confState".into(), configuration.into())]);
            Membership::of_database(&meta, &present, &Rows::new()).is_doubtful
        };
        assert!(!is_doubtful(r#"{"voters":[11],"learners":[10]}"#));
        assert!(is_doubtful(r#"{"voters":[11]}"#) && is_doubtful(""));
    }
}
