//! The steps of a run: a request, or a sequence of requests that belong together.

use proto::etcdserverpb as pb;

use crate::differential::maintenance::Target;
use crate::differential::malformed::Malformed;
use crate::differential::users::{Users, Who};

/// Lease ids from here on stand for ids that a server has chosen: `PICKED + 2` is the third such
/// lease. They are never sent to a server; see [`crate::differential::normalize`].
pub const PICKED: i64 = i64::MIN + 1_000;

/// One step of a run.
#[derive(Clone, Debug)]
pub enum Step {
    Range(pb::RangeRequest),
    Put(pb::PutRequest),
    Delete(pb::DeleteRangeRequest),
    Txn(pb::TxnRequest),
    Compact(pb::CompactionRequest),
    Grant(pb::LeaseGrantRequest),
    /// A lease that would expire during the run is revoked at once.
    GrantAndRevoke(pb::LeaseGrantRequest),
    Revoke(i64),
    TimeToLive(pb::LeaseTimeToLiveRequest),
    Leases,
    /// Several keep-alives on one stream.
    KeepAlive(Vec<i64>),
    MemberList,
    MemberAdd(pb::MemberAddRequest),
    MemberRemove(u64),
    MemberUpdate(pb::MemberUpdateRequest),
    MemberPromote(u64),
    /// Adds a learner, tries to promote it, updates and removes it, with requests that are refused
    /// meanwhile.
    Learner,
    MoveLeader(u64),
    HashKv(i64),
    Hash,
    Snapshot,
    /// Validates or cancels a downgrade while there is none.
    Downgrade(i32, Target),
    /// Starts a downgrade, waits for its effect, and cancels it.
    Downgrades,
    Alarms,
    /// Raises the NOSPACE alarm, and sends requests that are still allowed.
    NoSpace(Vec<Step>),
    Status,
    Defragment,
    /// Creates or cancels a watch on the stream that is open during the whole run.
    Watch(pb::WatchCreateRequest),
    CancelWatch(i64),
    /// Waits until all watchers have caught up, and compares all events since the last time.
    CatchUp,
    Progress,
    /// A watch on a separate stream, up to its last event.
    WatchOnce(pb::WatchCreateRequest),
    /// Acquires and releases a lock with this name and lease.
    Lock(String, i64),
    /// Wins, uses and resigns an election with this name and lease.
    Elect(String, i64),
    /// A malformed request to the gateway.
    Malformed(Malformed),
    /// Users, roles and permissions.
    Users(Users),
    /// A request with the token of a user.
    As(Who, Box<Step>),
}
