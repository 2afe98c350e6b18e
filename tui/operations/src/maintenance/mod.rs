//! Carries out maintenance requests.

pub mod contents;
pub mod copies;
mod evidence;
pub mod lock;
pub mod member_list;
mod membership;
mod own_certificate;
pub mod probe;
mod request;

pub use evidence::{Contact, Evidence, Rival, Witness};
pub use request::{Answer, BackupLogin, Maintenance, MemberChange};

use client::keys::{PROBE_KEY, kv};
use client::members::{self, Alarm};
use client::pool::Rank;
use client::{Failure, FailureKind, Pool, within};
use proto::etcdserverpb::alarm_request::AlarmAction;
use proto::etcdserverpb::compare::{CompareResult, CompareTarget, TargetUnion};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::request_op::Request;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, CompactionRequest, Compare, DefragmentRequest, HashKvRequest,
    MoveLeaderRequest, PutRequest, RangeRequest, RequestOp, TxnRequest, WatchCreateRequest,
};
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);
/// Compacting and defragmenting take longer the larger the database is. The step of the plan
/// observes the member until they end.
const WORK_WITHIN: Duration = Duration::from_secs(600);
/// A compaction that takes longer goes on, and is asked for again.
const COMPACT_WITHIN: Duration = Duration::from_secs(30);
const MOVE_WITHIN: Duration = Duration::from_secs(8);
/// How long a member may take to refuse a watch.
const REFUSED_WITHIN: Duration = Duration::from_secs(1);

pub async fn perform(pool: &Pool, request: Maintenance) -> Result<Answer, Failure> {
    match request {
        Maintenance::Status { endpoint } => {
            return members::status(pool, &endpoint).await.1.map(Answer::Status);
        }
        Maintenance::Alarms => return members::alarms(pool).await.map(Answer::Alarms),
        Maintenance::Listens { url } => return listens(pool, &url).await.map(Answer::Listens),
        Maintenance::StartTime { endpoint } => return Ok(start_time(pool, &endpoint).await),
        Maintenance::Inspect(evidence) => {
            return Ok(Answer::Evidence(probe::gather(pool, evidence).await));
        }
        Maintenance::Authentication => {
            return probe::has_authentication(pool).await.map(Answer::Authentication);
        }
        Maintenance::Sign(renewal) => return renewal.sign().map(Answer::Signed).map_err(local),
        Maintenance::Presented { url } => {
            return pool.credentials().connector.presented(&url).await.map(Answer::Presented);
        }
        Maintenance::OwnCertificate => {
            return Ok(Answer::OwnCertificate(own_certificate::read(pool)));
        }
        Maintenance::InstallOwnCertificate { path, pem, work } => {
            own_certificate::install(&path, &pem, &work).map_err(local)?;
        }
        Maintenance::Act(..)
        | Maintenance::AddHost(_)
        | Maintenance::ReadBackup { .. }
        | Maintenance::UpdateContext { .. }
        | Maintenance::All(_)
        | Maintenance::TestSaving
        | Maintenance::Lock(_)
        | Maintenance::Unlock
        | Maintenance::CleanUp(_)
        | Maintenance::InTurn(_)
        | Maintenance::CompareLogin { .. }
        | Maintenance::Host(..)
        | Maintenance::Snapshot { .. } => {
            return Err(Failure::local("this session cannot do that"));
        }
        Maintenance::History => {
            let (compacted, keys) = history(pool).await?;
            return Ok(Answer::History { compacted, keys });
        }
        Maintenance::HashKv { endpoint, revision } => {
            let (hash, compacted) = hash(pool, &endpoint, revision).await?;
            return Ok(Answer::Hash { hash, compacted });
        }
        Maintenance::CompareKeys(replicas) => {
            return Ok(Answer::Sides(copies::sides(pool, &replicas).await));
        }
        Maintenance::Compact { revision } => compact(pool, revision).await?,
        Maintenance::Defragment { endpoint } => {
            let mut client = MaintenanceClient::new(pool.channel(&endpoint)?);
            within(WORK_WITHIN, client.defragment(DefragmentRequest {})).await?;
        }
        Maintenance::MoveLeader { endpoint, target } => {
            move_leader(pool, &endpoint, target).await?;
        }
        Maintenance::Disarm(alarm) => disarm(pool, &alarm).await?,
        Maintenance::Members(change) => membership::change(pool, change).await?,
        Maintenance::TestRead { endpoint } => test_read(pool, &endpoint, 0).await?,
        Maintenance::TestWrite { endpoint } => {
            pool.within(ANSWER_WITHIN, kv(pool.channel(&endpoint)?).txn(test_write())).await?;
        }
    }
    Ok(Answer::Done)
}

async fn start_time(pool: &Pool, endpoint: &str) -> Answer {
    let page = client::metrics::read(pool, endpoint).await.ok();
    Answer::StartTime(page.and_then(|page| page.started).map(|seconds| (seconds * 1e3) as u64))
}

/// Reads through a member at a revision, or at the present one for 0.
pub async fn test_read(pool: &Pool, endpoint: &str, revision: i64) -> Result<(), Failure> {
    let read =
        RangeRequest { key: PROBE_KEY.into(), count_only: true, revision, ..Default::default() };
    pool.within(ANSWER_WITHIN, KvClient::new(pool.channel(endpoint)?).range(read)).await.map(drop)
}

fn local(error: impl std::error::Error) -> Failure {
    Failure::local(error.to_string())
}

/// A handshake that fails has met a server, too.
async fn listens(pool: &Pool, url: &str) -> Result<bool, Failure> {
    match pool.credentials().connector.presented(url).await {
        Err(failure) if failure.kind == FailureKind::Route => Err(failure),
        Err(failure) => Ok(matches!(failure.kind, FailureKind::Tls | FailureKind::LateHandshake)),
        Ok(_) => Ok(true),
    }
}

/// The revision to which history was removed, and the number of keys. etcd names the revision that it has compacted to only to a watch that
/// begins before.
async fn history(pool: &Pool) -> Result<(i64, i64), Failure> {
    let channel = pool.any()?;
    let all = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        count_only: true,
        ..RangeRequest::default()
    };
    let keys = pool.within(ANSWER_WITHIN, KvClient::new(channel.clone()).range(all)).await?.count;
    let create =
        WatchCreateRequest { key: PROBE_KEY.into(), start_revision: 1, ..Default::default() };
    let mut watch = client::watch::Watch::open(channel, vec![create], ANSWER_WITHIN).await?;
    let compacted = async {
        while let Ok(answer) = watch.next().await {
            if answer.compact_revision > 0 {
                return answer.compact_revision;
            }
        }
        0
    };
    // A watch that is not refused begins: then nothing was compacted.
    let compacted =
        tokio::time::timeout(REFUSED_WITHIN + pool.round_trip(), compacted).await.unwrap_or(0);
    Ok((compacted, keys))
}

/// Only the member that is asked waits until it has removed the old revisions, so all are asked. The
/// others refuse a revision that is compacted, but wait before they do.
async fn compact(pool: &Pool, revision: i64) -> Result<(), Failure> {
    let mut first = None;
    for (url, wire) in pool.best() {
        if first.is_none() || pool.rank(&url) <= Rank::Follower {
            let request = CompactionRequest { revision, physical: true };
            let outcome =
                within(COMPACT_WITHIN, KvClient::new(wire).compact(request)).await.map(drop);
            if outcome.as_ref().is_err_and(|it| it.kind != FailureKind::Compacted)
                && first.is_none()
            {
                return outcome;
            }
            first.get_or_insert(outcome);
        }
    }
    first.unwrap_or_else(|| Err(client::pool::no_endpoint()))
}

async fn disarm(pool: &Pool, alarm: &Alarm) -> Result<(), Failure> {
    let channel = pool.any()?;
    let kind = match alarm.kind.as_str() {
        "CORRUPT" => AlarmType::Corrupt,
        _ => AlarmType::Nospace,
    };
    let request = AlarmRequest {
        action: AlarmAction::Deactivate.into(),
        member_id: alarm.member,
        alarm: kind.into(),
    };
    pool.within(ANSWER_WITHIN, MaintenanceClient::new(channel).alarm(request)).await.map(|_| ())
}

/// A transaction whose condition is never true. It is checked against the quota and the alarms and
/// goes through the log like any write, and changes nothing.
fn test_write() -> TxnRequest {
    let compare = Compare {
        result: CompareResult::Equal.into(),
        target: CompareTarget::Version.into(),
        key: PROBE_KEY.into(),
        target_union: Some(TargetUnion::Version(i64::MAX)),
        ..Compare::default()
    };
    let put = PutRequest { key: PROBE_KEY.into(), ..PutRequest::default() };
    let put = RequestOp { request: Some(Request::RequestPut(put)) };
    TxnRequest { compare: vec![compare], success: vec![put], failure: Vec::new() }
}

/// Asks the leader at `endpoint` to hand over. It waits until the target has caught up.
async fn move_leader(pool: &Pool, endpoint: &str, target: u64) -> Result<(), Failure> {
    let mut client = MaintenanceClient::new(pool.channel(endpoint)?);
    let request = MoveLeaderRequest { target_id: target };
    within(MOVE_WITHIN, client.move_leader(request)).await.map(drop)
}

/// The hash of all keys at a revision, and the revision that the member has compacted to.
pub async fn hash(pool: &Pool, endpoint: &str, revision: i64) -> Result<(u32, i64), Failure> {
    let mut client = MaintenanceClient::new(pool.channel(endpoint)?);
    let mut answer = within(WORK_WITHIN, client.hash_kv(HashKvRequest { revision })).await;
    // Before etcd 3.6, the revision of the last compaction has a hash only as the present one.
    if answer.as_ref().is_err_and(|failure| failure.kind == FailureKind::Compacted) {
        let present = within(WORK_WITHIN, client.hash_kv(HashKvRequest { revision: 0 })).await;
        if members::status(pool, endpoint).await.1.is_ok_and(|it| it.revision == revision) {
            answer = present;
        }
    }
    answer.map(|it| (it.hash, it.compact_revision))
}
