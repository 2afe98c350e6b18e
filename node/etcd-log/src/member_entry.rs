//! The entries of etcd's log that are about a member: configuration changes, and the requests with which
//! members publish their names.
//!
//! Invariant: all other entries are skipped without decoding their keys and values.

use bytes::Bytes;
use prost::Message;
use serde::{Deserialize, Deserializer};

use crate::{Entry, EntryKind};

const ADD_NODE: i32 = 0;
const REMOVE_NODE: i32 = 1;
const UPDATE_NODE: i32 = 2;
const ADD_LEARNER: i32 = 3;

/// A member as etcd writes it in JSON, to its database and to its log.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default, rename_all = "camelCase")]
pub struct MemberRow {
    pub name: String,
    #[serde(rename = "peerURLs", deserialize_with = "list_or_null")]
    pub peer_urls: Vec<String>,
    #[serde(rename = "clientURLs", deserialize_with = "list_or_null")]
    pub client_urls: Vec<String>,
    pub is_learner: bool,
    pub is_promote: bool,
}

/// Go writes a list that was never set as `null`, as in the entry of a promotion.
fn list_or_null<'de, D: Deserializer<'de>>(json: D) -> Result<Vec<String>, D::Error> {
    Ok(Option::deserialize(json)?.unwrap_or_default())
}

impl MemberRow {
    /// Empty if it is malformed: a file is restored with other members, and must not fail by these.
    pub fn parse(json: &[u8]) -> Self {
        serde_json::from_slice(json).unwrap_or_default()
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MemberEntry {
    pub member_id: u64,
    pub kind: MemberEntryKind,
    /// It has only the fields that this kind of entry sets.
    pub row: MemberRow,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberEntryKind {
    Add,
    Promote,
    Remove,
    /// The member gets other peer URLs.
    Update,
    /// The member has started, and announces its name and its client URLs.
    Publish,
}

/// The fields of `etcdserverpb.InternalRaftRequest` that can be about a member.
#[derive(Clone, PartialEq, Message)]
struct Internal {
    #[prost(message, optional, tag = "2")]
    v2: Option<V2Request>,
    #[prost(message, optional, tag = "1301")]
    publish: Option<Publish>,
}

/// A request of the v2 API. Up to etcd 3.5, members publish their names with one.
#[derive(Clone, PartialEq, Message)]
pub struct V2Request {
    #[prost(bytes = "bytes", tag = "3")]
    pub path: Bytes,
    #[prost(bytes = "bytes", tag = "4")]
    pub value: Bytes,
}

/// `membershippb.ClusterMemberAttrSetRequest`.
#[derive(Clone, PartialEq, Message)]
struct Publish {
    #[prost(uint64, tag = "1")]
    member_id: u64,
    #[prost(message, required, tag = "2")]
    attributes: Attributes,
}

#[derive(Clone, PartialEq, Message)]
struct Attributes {
    #[prost(string, tag = "1")]
    name: String,
    #[prost(string, repeated, tag = "2")]
    client_urls: Vec<String>,
}

/// `raftpb.ConfChange`. Its context is the member as JSON.
#[derive(Clone, PartialEq, Message)]
struct ConfChange {
    #[prost(int32, tag = "2")]
    kind: i32,
    #[prost(uint64, tag = "3")]
    member_id: u64,
    #[prost(bytes = "bytes", tag = "4")]
    context: Bytes,
}

impl MemberEntry {
    /// `None` if the entry is about something else, or cannot be read.
    pub fn of(entry: &Entry) -> Option<Self> {
        let data = || entry.data.clone();
        match EntryKind::try_from(entry.kind).ok()? {
            EntryKind::ConfChange => Self::of_change(&ConfChange::decode(data()).ok()?),
            EntryKind::ConfChangeV2 => None,
            EntryKind::Normal => match Internal::decode(data()) {
                Ok(Internal { publish: Some(Publish { member_id, attributes }), .. }) => {
                    let Attributes { name, client_urls } = attributes;
                    let row = MemberRow { name, client_urls, ..MemberRow::default() };
                    Some(Self { member_id, kind: MemberEntryKind::Publish, row })
                }
                Ok(Internal { v2, .. }) => Self::of_v2(&v2?),
                // etcd too takes what it cannot decode for a bare request of the v2 API.
                Err(_) => Self::of_v2(&V2Request::decode(data()).ok()?),
            },
        }
    }

    fn of_v2(request: &V2Request) -> Option<Self> {
        let path = str::from_utf8(&request.path).ok()?;
        let id = path.strip_prefix("/0/members/")?.strip_suffix("/attributes")?;
        Some(Self {
            member_id: u64::from_str_radix(id, 16).ok()?,
            kind: MemberEntryKind::Publish,
            row: MemberRow::parse(&request.value),
        })
    }

    fn of_change(change: &ConfChange) -> Option<Self> {
        let mut row = MemberRow::parse(&change.context);
        row.is_learner = change.kind == ADD_LEARNER;
        let kind = match change.kind {
            ADD_NODE if row.is_promote => MemberEntryKind::Promote,
            ADD_NODE | ADD_LEARNER => MemberEntryKind::Add,
            REMOVE_NODE => MemberEntryKind::Remove,
            UPDATE_NODE => MemberEntryKind::Update,
            _ => return None,
        };
        Some(Self { member_id: change.member_id, kind, row })
    }
}
