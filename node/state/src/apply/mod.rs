//! Applies committed log entries to the replicated state: takes one command and returns its reply
//! and its effects.
//!
//! # Invariant
//! The effects depend only on the state and the command: no clock, no random number, no setting of
//! this member, no progress of its disk or its compaction. So members that applied the same log
//! have the same state, and the member that received a request can answer it. An error is a reply
//! like any other and leaves the state unchanged.
//!
//! The log provides durability and consensus the order. The apply thread passes the effects on to
//! storage, watchers and the waiting client.

pub mod auth;
mod maintenance;
pub mod meta_rows;
pub mod permissions;

use proto::command::{Command, LeaseRevoke, MemberChange, command::Kind};
use proto::etcdserverpb::{
    AlarmRequest, AlarmResponse, AlarmType, CompactionRequest, CompactionResponse,
    DeleteRangeResponse, LeaseGrantRequest, LeaseGrantResponse, PutResponse, TxnResponse,
    alarm_request::AlarmAction,
};

use crate::MetaRow;
use crate::auth::{Auth, AuthError, AuthEvent};
use crate::lease::{LeaseError, Leases};
use crate::membership::version::{DowngradeError, Version};
use crate::membership::{Alarms, ClusterError, Members};
use crate::mvcc::{self, Change, History, HistoryError, Kv, KvError, WriteEffect};
use crate::v2;

/// The whole replicated state.
#[derive(Default)]
pub struct State {
    pub kv: Kv,
    pub leases: Leases,
    pub members: Members,
    pub alarms: Alarms,
    pub auth: Auth,
    /// The cluster version as `major.minor.0`; empty until it is set.
    pub cluster_version: String,
    /// Target version of the downgrade in progress.
    pub downgrade: Option<Version>,
    /// The v2 keys; they share nothing with `kv`.
    pub v2: v2::V2Store,
    /// The last applied entry.
    pub applied: Position,
}

impl State {
    /// Sets the voters and learners of the position to those of the member list.
    pub fn derive_configuration(&mut self) {
        let ids = |is_learner: bool| {
            self.members.iter().filter(|it| it.is_learner == is_learner).map(|it| it.id).collect()
        };
        (self.applied.voters, self.applied.learners) = (ids(false), ids(true));
    }
}

/// A position in the log, with the raft configuration in force there.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Position {
    pub index: u64,
    pub term: u64,
    pub voters: Vec<u64>,
    pub learners: Vec<u64>,
}

/// The reply to a command.
#[derive(Clone, Debug, PartialEq)]
pub enum Reply {
    Put(PutResponse),
    DeleteRange(DeleteRangeResponse),
    /// What [`apply`] replies to a transaction; see [`Reply::finish`].
    UnfinishedTxn(mvcc::TxnAnswer),
    Txn(TxnResponse),
    /// A transaction was applied, but this member cannot read the old versions for its response.
    Unreadable(HistoryError),
    Compaction(CompactionResponse),
    LeaseGrant(LeaseGrantResponse),
    Alarm(AlarmResponse),
    /// A token was issued by the entry at this index.
    Authenticated(u64),
    V2(std::sync::Arc<v2::Event>),
    /// Success without further content.
    Done,
}

impl Reply {
    /// Builds the response to a transaction that [`apply`] has answered. That needs no state, but may
    /// wait for a disk. It must happen before the next compaction is applied.
    pub fn finish(self, history: &dyn History) -> Self {
        let Self::UnfinishedTxn(answer) = self else { return self };
        answer.into_response(history).map_or_else(Self::Unreadable, Self::Txn)
    }
}

/// Why a command failed. A failed command changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ApplyError {
    #[error(transparent)]
    Kv(#[from] KvError),
    #[error(transparent)]
    Lease(#[from] LeaseError),
    #[error(transparent)]
    Cluster(#[from] ClusterError),
    #[error(transparent)]
    Auth(#[from] AuthError),
    #[error(transparent)]
    Downgrade(DowngradeError),
    #[error(transparent)]
    V2(#[from] v2::Error),
    #[error("etcdserver: mvcc: database space exceeded")]
    NoSpace,
    #[error("etcdserver: corrupt cluster")]
    Corrupt,
    #[error("etcdserver: the log holds a command that this version does not know")]
    Unknown,
}

/// The reply and the effects of a command.
#[derive(Debug)]
pub struct Applied {
    pub reply: Result<Reply, ApplyError>,
    /// Key changes, grouped by main revision, in order.
    pub changes: Vec<Vec<Change>>,
    /// Changed rows of the metadata tables.
    pub meta_rows: Vec<MetaRow>,
    /// The revision of a compaction.
    pub compacted: Option<i64>,
    pub leases: Vec<LeaseEvent>,
    pub auth: Vec<AuthEvent>,
    /// The effects of a v2 command.
    pub v2: Option<v2::V2Outcome>,
}

/// A change of leases that the leader's lessor must track.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LeaseEvent {
    /// Lease id and TTL in seconds.
    Granted(i64, i64),
    Revoked(i64),
}

impl Applied {
    fn new(reply: Result<Reply, ApplyError>) -> Self {
        Self {
            reply,
            changes: Vec::new(),
            meta_rows: Vec::new(),
            compacted: None,
            leases: Vec::new(),
            auth: Vec::new(),
            v2: None,
        }
    }

    fn of_kv<R>(result: Result<WriteEffect<R>, KvError>, reply: impl FnOnce(R) -> Reply) -> Self {
        match result {
            Ok(applied) => {
                let mut out = Self::new(Ok(reply(applied.response)));
                if !applied.changes.is_empty() {
                    out.changes.push(applied.changes);
                }
                out
            }
            Err(error) => Self::new(Err(error.into())),
        }
    }
}

/// Applies one command. It `is_answered` on the member that received it; the others skip its reads.
pub fn apply(state: &mut State, command: Command, is_answered: bool) -> Applied {
    let proposer = permissions::Proposer::of(&command);
    let Some(kind) = command.kind else {
        return Applied::new(Err(ApplyError::Unknown));
    };
    if let Err(error) =
        check_alarms(state, &kind).and_then(|()| permissions::check(state, &proposer, &kind))
    {
        return Applied::new(Err(error));
    }
    let State { kv, leases, .. } = state;
    match kind {
        Kind::Put(request) => Applied::of_kv(mvcc::put(kv, leases, &request), Reply::Put),
        Kind::DeleteRange(request) => {
            Applied::of_kv(mvcc::delete_range(kv, leases, &request), Reply::DeleteRange)
        }
        Kind::Txn(request) => {
            Applied::of_kv(mvcc::txn(kv, leases, &request, is_answered), Reply::UnfinishedTxn)
        }
        Kind::Compaction(request) => compact(state, &request),
        Kind::LeaseGrant(request) => grant(state, &request),
        Kind::LeaseRevoke(request) => revoke(state, &request),
        Kind::Alarm(request) => alarm(state, &request),
        Kind::MemberAttributes(attributes) => {
            state.members.publish(&attributes);
            let mut applied = Applied::new(Ok(Reply::Done));
            applied.meta_rows.extend(meta_rows::member(&state.members, attributes.member_id));
            applied
        }
        Kind::MemberUpdate(change) => match change_members(state, &change) {
            Ok(rows) => {
                let mut applied = Applied::new(Ok(Reply::Done));
                applied.meta_rows = rows;
                applied
            }
            Err(error) => Applied::new(Err(error.into())),
        },
        Kind::ClusterVersion(request) if Version::parse(&request.version).is_none() => {
            Applied::new(Err(DowngradeError::Format.into()))
        }
        Kind::ClusterVersion(request) => {
            state.cluster_version = request.version;
            let mut applied = Applied::new(Ok(Reply::Done));
            applied.meta_rows.push(meta_rows::cluster_version(&state.cluster_version));
            applied
        }
        Kind::AuthEnable(_)
        | Kind::AuthDisable(_)
        | Kind::Authenticate(_)
        | Kind::UserAdd(_)
        | Kind::UserDelete(_)
        | Kind::UserPassword(_)
        | Kind::UserGrantRole(_)
        | Kind::UserRevokeRole(_)
        | Kind::RoleAdd(_)
        | Kind::RoleDelete(_)
        | Kind::RoleGrantPermission(_)
        | Kind::RoleRevokePermission(_) => auth::apply(state, &kind),
        Kind::Downgrade(request) => maintenance::downgrade(state, &request),
        Kind::LeaseCheckpoint(request) => maintenance::checkpoint(state, &request),
        Kind::V2(request) => {
            let (result, outcome, rows) = state.v2.apply(&request);
            let reply = result.map(|event| event.map_or(Reply::Done, Reply::V2));
            let mut applied = Applied::new(reply.map_err(ApplyError::V2));
            applied.meta_rows = rows;
            applied.v2 = Some(outcome);
            applied
        }
    }
}

/// Refuses commands that an active alarm forbids. Checked when applying, so that every member
/// refuses the same commands.
fn check_alarms(state: &State, kind: &Kind) -> Result<(), ApplyError> {
    let changes_keys = matches!(
        kind,
        Kind::Put(_)
            | Kind::DeleteRange(_)
            | Kind::Txn(_)
            | Kind::Compaction(_)
            | Kind::LeaseGrant(_)
            | Kind::LeaseRevoke(_)
    );
    if changes_keys && state.alarms.any(AlarmType::Corrupt) {
        return Err(ApplyError::Corrupt);
    }
    if state.alarms.any(AlarmType::Nospace) && takes_space(kind) {
        return Err(ApplyError::NoSpace);
    }
    Ok(())
}

fn takes_space(kind: &Kind) -> bool {
    match kind {
        Kind::Put(_) | Kind::LeaseGrant(_) => true,
        Kind::Txn(request) => mvcc::check::quota_cost_txn(request) > 0,
        _ => false,
    }
}

fn compact(state: &mut State, request: &CompactionRequest) -> Applied {
    match state.kv.compact(request.revision) {
        Ok(()) => {
            let mut applied = Applied::new(Ok(Reply::Compaction(CompactionResponse::default())));
            applied.compacted = Some(request.revision);
            applied
        }
        Err(error) => Applied::new(Err(error.into())),
    }
}

fn grant(state: &mut State, request: &LeaseGrantRequest) -> Applied {
    match state.leases.grant(request.id, request.ttl) {
        Ok(()) => {
            let response =
                LeaseGrantResponse { id: request.id, ttl: request.ttl, ..Default::default() };
            let mut applied = Applied::new(Ok(Reply::LeaseGrant(response)));
            applied.meta_rows.push(meta_rows::lease(request.id, Some(request.ttl)));
            applied.leases.push(LeaseEvent::Granted(request.id, request.ttl));
            applied
        }
        Err(error) => Applied::new(Err(error.into())),
    }
}

/// Revokes leases and deletes the keys of each at one revision of its own. An unknown id is an
/// error only if all ids are unknown: a lease in a batch may have been revoked by a client
/// meanwhile.
fn revoke(state: &mut State, request: &LeaseRevoke) -> Applied {
    let mut applied = Applied::new(Ok(Reply::Done));
    let mut known = 0;
    for id in &request.ids {
        let checkpointed = state.leases.remaining_ttl(*id).is_some();
        let Some(keys) = state.leases.revoke(*id) else { continue };
        known += 1;
        if checkpointed {
            applied.meta_rows.push(meta_rows::lease_checkpoint_row(*id, None));
        }
        let changes = mvcc::delete_keys(&mut state.kv, &mut state.leases, keys);
        if !changes.is_empty() {
            applied.changes.push(changes);
        }
        applied.meta_rows.push(meta_rows::lease(*id, None));
        applied.leases.push(LeaseEvent::Revoked(*id));
    }
    if known == 0 {
        applied.reply = Err(LeaseError::NotFound.into());
    }
    applied
}

fn alarm(state: &mut State, request: &AlarmRequest) -> Applied {
    let kind = request.alarm();
    let member = request.member_id;
    let mut response = AlarmResponse::default();
    let mut changes = Vec::new();
    match request.action() {
        AlarmAction::Get => response.alarms = state.alarms.list(kind),
        AlarmAction::Activate => {
            if kind != AlarmType::None {
                state.alarms.raise(member, kind);
                changes.push(meta_rows::alarm(member, kind, true));
                response.alarms.push(proto::etcdserverpb::AlarmMember {
                    member_id: member,
                    alarm: kind as i32,
                });
            }
        }
        AlarmAction::Deactivate => {
            // As in etcd, an alarm is disarmed by member and type only: `etcdctl alarm disarm`
            // lists the alarms and disarms each.
            if state.alarms.disarm(member, kind) {
                changes.push(meta_rows::alarm(member, kind, false));
                response.alarms.push(proto::etcdserverpb::AlarmMember {
                    member_id: member,
                    alarm: kind as i32,
                });
            }
        }
    }
    let mut applied = Applied::new(Ok(Reply::Alarm(response)));
    applied.meta_rows = changes;
    applied
}

/// Applies a committed membership change, if it is still valid.
pub fn change_members(
    state: &mut State,
    change: &MemberChange,
) -> Result<Vec<MetaRow>, ClusterError> {
    state.members.check(change)?;
    state.members.apply(change);
    state.derive_configuration();
    Ok(meta_rows::member(&state.members, change.member_id))
}
