//! Reads an entry of etcd's log as a command of our state machine. Pure.
//!
//! Invariant: a command is checked for permissions exactly where etcd checks its request when it
//! applies it, so that a request that etcd refused has no effect here.

use base64::Engine as _;
use bytes::Bytes;
use etcd_log::{Entry, EntryKind, MemberEntry, MemberEntryKind, MemberRow, V2Request};
use prost::Message;
use proto::command::{self, Command, MemberAttributes, MemberChange, command::Kind, member_change};
use proto::etcdserverpb as pb;

use crate::state::apply::permissions::{by_member, on_behalf};
use crate::state::auth::Caller;

/// What an entry asks for.
pub(super) enum Request {
    Command(Command),
    /// With the attributes that an initial member has from the start.
    Members(MemberChange, MemberAttributes),
    /// The members have agreed on this version.
    Version(String),
    /// It changes neither keys, leases, alarms, users nor members.
    Other,
}

/// `etcdserverpb.InternalRaftRequest`.
#[derive(Clone, PartialEq, Message)]
struct Internal {
    #[prost(message, optional, tag = "100")]
    header: Option<Header>,
    #[prost(
        oneof = "Body",
        tags = "2, 4, 5, 6, 7, 8, 9, 10, 11, 1000, 1011, 1100, 1101, 1103, 1104, 1105, 1200, 1201, 1203, 1204, 1300"
    )]
    body: Option<Body>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(string, tag = "2")]
    username: String,
    #[prost(uint64, tag = "3")]
    auth_revision: u64,
}

#[derive(Clone, PartialEq, prost::Oneof)]
enum Body {
    #[prost(message, tag = "2")]
    V2(V2Request),
    #[prost(message, tag = "4")]
    Put(pb::PutRequest),
    #[prost(message, tag = "5")]
    DeleteRange(pb::DeleteRangeRequest),
    #[prost(message, tag = "6")]
    Txn(pb::TxnRequest),
    #[prost(message, tag = "7")]
    Compaction(pb::CompactionRequest),
    #[prost(message, tag = "8")]
    LeaseGrant(pb::LeaseGrantRequest),
    #[prost(message, tag = "9")]
    LeaseRevoke(pb::LeaseRevokeRequest),
    #[prost(message, tag = "10")]
    Alarm(pb::AlarmRequest),
    #[prost(message, tag = "11")]
    LeaseCheckpoint(command::LeaseCheckpoint),
    #[prost(message, tag = "1000")]
    AuthEnable(pb::AuthEnableRequest),
    #[prost(message, tag = "1011")]
    AuthDisable(pb::AuthDisableRequest),
    #[prost(message, tag = "1100")]
    UserAdd(pb::AuthUserAddRequest),
    #[prost(message, tag = "1101")]
    UserDelete(pb::AuthUserDeleteRequest),
    #[prost(message, tag = "1103")]
    UserPassword(pb::AuthUserChangePasswordRequest),
    #[prost(message, tag = "1104")]
    UserGrantRole(pb::AuthUserGrantRoleRequest),
    #[prost(message, tag = "1105")]
    UserRevokeRole(pb::AuthUserRevokeRoleRequest),
    #[prost(message, tag = "1200")]
    RoleAdd(pb::AuthRoleAddRequest),
    #[prost(message, tag = "1201")]
    RoleDelete(pb::AuthRoleDeleteRequest),
    #[prost(message, tag = "1203")]
    RoleGrantPermission(pb::AuthRoleGrantPermissionRequest),
    #[prost(message, tag = "1204")]
    RoleRevokePermission(pb::AuthRoleRevokePermissionRequest),
    #[prost(message, tag = "1300")]
    Version(ClusterVersion),
}

/// `membershippb.ClusterVersionSetRequest`.
#[derive(Clone, PartialEq, Message)]
struct ClusterVersion {
    #[prost(string, tag = "1")]
    version: String,
}

/// etcd's default.
const BCRYPT_COST: u32 = 10;

/// `None` if the entry cannot be read.
pub(super) fn decode(entry: &Entry) -> Option<Request> {
    if let Some(change) = MemberEntry::of(entry) {
        return Some(about_member(change));
    }
    let data = || entry.data.clone();
    match EntryKind::try_from(entry.kind).ok()? {
        EntryKind::Normal => match Internal::decode(data()) {
            Ok(Internal { header, body: Some(body) }) => {
                Some(request(header.unwrap_or_default(), body).unwrap_or(Request::Other))
            }
            Ok(_) => Some(Request::Other),
            // etcd too takes what it cannot decode for a bare request of the v2 API.
            Err(_) => {
                let body = Body::V2(V2Request::decode(data()).ok()?);
                Some(request(Header::default(), body).unwrap_or(Request::Other))
            }
        },
        // The first is malformed here, and etcd does not propose the second.
        EntryKind::ConfChange | EntryKind::ConfChangeV2 => None,
    }
}

fn request(header: Header, body: Body) -> Option<Request> {
    let unchecked = |kind| Some(Request::Command(by_member(kind)));

    let kind = match body {
        Body::Compaction(it) => return unchecked(Kind::Compaction(it)),
        Body::LeaseGrant(it) => return unchecked(Kind::LeaseGrant(it)),
        Body::LeaseCheckpoint(it) => return unchecked(Kind::LeaseCheckpoint(it)),
        Body::Alarm(it) => return unchecked(Kind::Alarm(it)),
        Body::Version(it) => return Some(Request::Version(it.version)),
        Body::V2(it) if it.path == "/0/version" => {
            return Some(Request::Version(String::from_utf8_lossy(&it.value).into_owned()));
        }
        Body::V2(_) => return None,
        Body::Put(it) => Kind::Put(it),
        Body::DeleteRange(it) => Kind::DeleteRange(it),
        Body::Txn(it) => Kind::Txn(it),
        Body::LeaseRevoke(it) => Kind::LeaseRevoke(command::LeaseRevoke { ids: vec![it.id] }),
        Body::AuthEnable(it) => Kind::AuthEnable(it),
        Body::AuthDisable(it) => Kind::AuthDisable(it),
        Body::UserAdd(it) => Kind::UserAdd(command::UserAdd {
            password_hash: hash(&it.hashed_password, &it.password),
            no_password: it.options.is_some_and(|options| options.no_password),
            name: it.name,
        }),
        Body::UserDelete(it) => Kind::UserDelete(it),
        Body::UserPassword(it) => Kind::UserPassword(command::UserPassword {
            password_hash: hash(&it.hashed_password, &it.password),
            name: it.name,
        }),
        Body::UserGrantRole(it) => Kind::UserGrantRole(it),
        Body::UserRevokeRole(it) => Kind::UserRevokeRole(it),
        Body::RoleAdd(it) => Kind::RoleAdd(it),
        Body::RoleDelete(it) => Kind::RoleDelete(it),
        Body::RoleGrantPermission(it) => Kind::RoleGrantPermission(it),
        Body::RoleRevokePermission(it) => Kind::RoleRevokePermission(it),
    };
    let caller = Caller { name: header.username, revision: header.auth_revision };
    Some(Request::Command(on_behalf(caller, kind)))
}

/// etcd 3.4 logs the plain password, and later versions its hash.
fn hash(hashed: &str, plain: &str) -> Bytes {
    let hash = match hashed.is_empty() && !plain.is_empty() {
        true => bcrypt::hash_with_result(plain, BCRYPT_COST)
            .ok()
            .map(|it| it.format_for_version(bcrypt::Version::TwoA).into_bytes()),
        false => base64::engine::general_purpose::STANDARD.decode(hashed).ok(),
    };
    hash.unwrap_or_default().into()
}

fn about_member(entry: MemberEntry) -> Request {
    let MemberEntry { member_id, kind, row } = entry;
    let MemberRow { name, peer_urls, client_urls, is_learner, .. } = row;
    let attributes = MemberAttributes { member_id, name, client_urls, ..Default::default() };
    let kind = match kind {
        MemberEntryKind::Publish => {
            return Request::Command(by_member(Kind::MemberAttributes(attributes)));
        }
        MemberEntryKind::Add => member_change::Kind::Add,
        MemberEntryKind::Promote => member_change::Kind::Promote,
        MemberEntryKind::Remove => member_change::Kind::Remove,
        MemberEntryKind::Update => member_change::Kind::Update,
    };
    let change =
        MemberChange { kind: kind as i32, member_id, peer_urls, is_learner, max_learners: None };
    Request::Members(change, attributes)
}
