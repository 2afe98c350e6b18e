//! Requests of steps to members, in etcd's API: keys, membership, alarms, maintenance. Each is sent
//! once and has a time limit.

use client::key_range::prefix_end;
use client::{Failure, FailureKind};
use std::time::Duration;

use client::Wire;
use proto::etcdserverpb as pb;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use tonic::{Response, Status};

/// Default time limit.
const TIMEOUT: Duration = Duration::from_secs(7);

/// The prefix of all keys that a drill writes, so that they can be deleted afterwards.
pub const DRILL_PREFIX: &str = "etcd-tui-drill/";
/// The prefix of keys written by steps.
pub const PREFIX: &str = "etcd-tui-drill/step/";

/// Errors keep etcd's words, because `refused` in a drill quotes them.
async fn ask<T>(
    call: impl Future<Output = Result<Response<T>, Status>>,
    timeout: Duration,
) -> Result<T, Failure> {
    let call = async { call.await.map(Response::into_inner).map_err(Failure::verbatim) };
    client::in_time(timeout, call).await
}

/// Puts one key, which gets no prefix here.
pub async fn put(
    channel: Wire,
    key: &str,
    value: Vec<u8>,
    timeout: Duration,
) -> Result<i64, Failure> {
    let request =
        pb::PutRequest { key: key.to_owned().into(), value: value.into(), ..Default::default() };
    let answer = ask(KvClient::new(channel).put(request), timeout).await?;
    Ok(answer.header.map_or(0, |header| header.revision))
}

/// Reads one key, which gets no prefix here.
pub async fn get(
    channel: Wire,
    key: &str,
    serializable: bool,
    timeout: Duration,
) -> Result<Option<String>, Failure> {
    let key = key.to_owned().into();
    let request = pb::RangeRequest { key, serializable, ..Default::default() };
    let answer = ask(KvClient::new(channel).range(request), timeout).await?;
    Ok(answer.kvs.first().map(|kv| String::from_utf8_lossy(&kv.value).into_owned()))
}

/// Deletes the keys of steps and returns their number.
pub async fn delete_all(channel: Wire) -> Result<i64, Failure> {
    delete(channel, PREFIX).await
}

/// Deletes all keys of drills, also of their load and application, and returns their number.
pub async fn delete_traces(channel: Wire) -> Result<i64, Failure> {
    delete(channel, DRILL_PREFIX).await
}

async fn delete(channel: Wire, prefix: &'static str) -> Result<i64, Failure> {
    let request = pb::DeleteRangeRequest {
        key: prefix.into(),
        range_end: prefix_end(prefix.as_bytes()).into(),
        ..Default::default()
    };
    Ok(ask(KvClient::new(channel).delete_range(request), TIMEOUT).await?.deleted)
}

/// The current revision.
pub async fn revision(channel: Wire) -> Result<i64, Failure> {
    let range = pb::RangeRequest { key: "a".into(), ..Default::default() };
    let answer = ask(KvClient::new(channel).range(range), TIMEOUT).await?;
    Ok(answer.header.map_or(0, |it| it.revision))
}

/// What a revision refers to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RevisionMeaning {
    /// A write of a step.
    Step,
    /// Another write.
    Another,
    /// It is compacted.
    Compacted,
    /// It has not been reached yet.
    Future,
}

/// Finds out what a revision refers to that a step has received.
pub async fn meaning(channel: Wire, revision: i64) -> Result<RevisionMeaning, Failure> {
    let range = pb::RangeRequest {
        key: PREFIX.into(),
        range_end: prefix_end(PREFIX.as_bytes()).into(),
        revision,
        min_mod_revision: revision,
        ..Default::default()
    };
    match ask(KvClient::new(channel).range(range), TIMEOUT).await {
        Ok(answer) if answer.kvs.is_empty() => Ok(RevisionMeaning::Another),
        Ok(_) => Ok(RevisionMeaning::Step),
        Err(why) if why.kind == FailureKind::Compacted => Ok(RevisionMeaning::Compacted),
        Err(why) if why.kind == FailureKind::FutureRevision => Ok(RevisionMeaning::Future),
        Err(why) => Err(why),
    }
}

/// Compacts up to the current revision.
pub async fn compact(channel: Wire) -> Result<i64, Failure> {
    let revision = revision(channel.clone()).await?;
    let mut kv = KvClient::new(channel);
    let request = pb::CompactionRequest { revision, physical: true };
    ask(kv.compact(request), Duration::from_secs(30)).await?;
    Ok(revision)
}

/// Defragments a member.
pub async fn defragment(channel: Wire) -> Result<(), Failure> {
    let call = async { MaintenanceClient::new(channel).defragment(pb::DefragmentRequest {}).await };
    ask(call, Duration::from_secs(30)).await.map(drop)
}

/// The raised alarms with the ids of their members.
pub async fn alarms(channel: Wire) -> Result<Vec<(u64, pb::AlarmType)>, Failure> {
    let action = pb::alarm_request::AlarmAction::Get.into();
    let request = pb::AlarmRequest { action, ..Default::default() };
    let answer = ask(MaintenanceClient::new(channel).alarm(request), TIMEOUT).await?;
    Ok(answer.alarms.into_iter().map(|alarm| (alarm.member_id, alarm.alarm())).collect())
}

/// Disarms all alarms and returns their number.
pub async fn disarm(channel: Wire) -> Result<i64, Failure> {
    let raised = alarms(channel.clone()).await?;
    for (member_id, alarm) in &raised {
        let action = pb::alarm_request::AlarmAction::Deactivate.into();
        let request = pb::AlarmRequest { action, member_id: *member_id, alarm: (*alarm).into() };
        ask(MaintenanceClient::new(channel.clone()).alarm(request), TIMEOUT).await?;
    }
    Ok(raised.len() as i64)
}

/// Transfers leadership. The request must go to the leader.
pub async fn move_leader(leader: Wire, to: u64) -> Result<(), Failure> {
    let request = pb::MoveLeaderRequest { target_id: to };
    let call = async { MaintenanceClient::new(leader).move_leader(request).await };
    ask(call, TIMEOUT).await.map(drop)
}

/// Adds a voting member.
pub async fn member_add(channel: Wire, url: &str) -> Result<(), Failure> {
    let request = pb::MemberAddRequest { peer_ur_ls: vec![url.to_string()], is_learner: false };
    ask(ClusterClient::new(channel).member_add(request), TIMEOUT).await.map(drop)
}

/// Removes the member with this peer URL.
pub async fn member_remove(channel: Wire, url: &str) -> Result<(), Failure> {
    let list = members(channel.clone()).await?;
    let member = list.iter().find(|member| member.peer_ur_ls.iter().any(|it| it == url));
    let id = member
        .ok_or_else(|| {
            Failure::new(FailureKind::NoSuchMember, format!("no member has the peer URL {url}"))
        })?
        .id;
    let request = pb::MemberRemoveRequest { id };
    ask(ClusterClient::new(channel).member_remove(request), TIMEOUT).await.map(drop)
}

/// The member list.
pub async fn members(channel: Wire) -> Result<Vec<pb::Member>, Failure> {
    let request = pb::MemberListRequest { linearizable: true };
    Ok(ask(ClusterClient::new(channel).member_list(request), TIMEOUT).await?.members)
}
