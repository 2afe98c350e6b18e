//! What members say about themselves and about their cluster, and the calls that ask them.

use serde::{Deserialize, Serialize};

use crate::failure::suggest_https;
use crate::pool::Rank;
use crate::{Failure, FailureKind, Pool, Session, Wire};
use etcd_facts::{Behaviour, Version};
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    AlarmRequest, AlarmType, MemberListRequest, StatusRequest, StatusResponse,
};
use std::time::Duration;
use tokio::time::Instant;

const ANSWER_WITHIN: Duration = Duration::from_secs(5);

/// A member's answer to Status.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberStatus {
    pub cluster_id: u64,
    pub member_id: u64,
    pub revision: i64,
    pub term: u64,
    pub version: String,
    pub leader: u64,
    pub commit_index: u64,
    /// etcd reports it from 3.4 on, like `db_in_use`.
    pub applied_index: Option<u64>,
    pub db_size: i64,
    pub db_in_use: Option<i64>,
    /// The size at which the member refuses writes. etcd reports it from 3.6 on.
    pub quota: Option<i64>,
    pub learner: bool,
    pub errors: Vec<String>,
}

impl MemberStatus {
    /// Whether its version is known not to have this behaviour.
    pub fn lacks(&self, behaviour: Behaviour) -> bool {
        Version::parse(&self.version).is_some_and(|version| !version.has(behaviour))
    }

    pub fn needs_restart_for_tokens(&self) -> bool {
        self.lacks(Behaviour::AcceptsTokensAfterSnapshot)
    }

    /// The applied index, or else the commit index.
    pub fn progress(&self) -> u64 {
        self.applied_index.unwrap_or(self.commit_index)
    }

    /// The bytes in use, or else the size of the whole file.
    pub fn in_use_at_most(&self) -> i64 {
        self.db_in_use.unwrap_or(self.db_size)
    }

    /// Whether it knows of the alarm CORRUPT of this member. Unlike the list of alarms, this needs no quorum.
    pub fn reports_corrupt(&self, member: u64) -> bool {
        let words = [format!("memberID:{member}"), "alarm:CORRUPT".to_owned()];
        self.errors.iter().any(|error| error.split_whitespace().eq(&words))
    }

    /// How much of its quota the member uses, if it reports one.
    pub fn quota_percent(&self) -> Option<i64> {
        let quota = self.quota.filter(|quota| *quota > 0)?;
        Some(self.db_size.saturating_mul(100) / quota)
    }
}

/// An entry of the member list.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Member {
    pub id: u64,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub client_urls: Vec<String>,
    pub learner: bool,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Alarm {
    pub member: u64,
    /// `NOSPACE`, `CORRUPT`.
    pub kind: String,
}

/// The status, and its latency in microseconds without the login. The answer ranks the endpoint.
pub async fn status(pool: &Pool, url: &str) -> (u64, Result<MemberStatus, Failure>) {
    let call = |wire: Wire| async move {
        // The login is not part of the round trip.
        wire.ready().await?;
        let asked = Instant::now();
        let answer = MaintenanceClient::new(wire).status(StatusRequest {}).await?;
        Ok(answer.map(|status| (asked.elapsed(), status)))
    };
    let identity = pool.identity();
    let answer = also_without_login(pool, url, call).await;
    let took = answer.as_ref().map_or(Duration::ZERO, |(took, _)| *took);
    let mut outcome = answer.and_then(|(_, status)| member_status(status));
    if let Ok(status) = &outcome {
        identity.deadlines.measured(took);
        // A proxy keeps its connection when the cluster behind it changes.
        if let Err(failure) = identity.accept(status.cluster_id) {
            pool.distrust(url);
            outcome = Err(failure);
        }
    }
    if let Err(failure) = &mut outcome {
        pool.credentials().connector.blame_route(failure).await;
    }
    if let (Err(failure), None) = (&mut outcome, identity.id()) {
        suggest_https(failure, url);
    }
    pool.set_rank(
        url,
        match &outcome {
            Ok(status) if status.learner => Rank::Learner,
            Ok(status) if status.leader == 0 => Rank::Leaderless,
            Ok(status) if status.leader == status.member_id => Rank::Leader,
            Ok(_) => Rank::Follower,
            Err(failure) if failure.kind.is_about_rights() => Rank::Denied,
            Err(_) => Rank::Silent,
        },
    );
    (took.as_micros() as u64, outcome)
}

/// Asks a member about itself. A login needs a quorum, so without one it is asked without a user.
async fn also_without_login<T, F>(
    pool: &Pool,
    url: &str,
    call: impl Fn(Wire) -> F,
) -> Result<T, Failure>
where
    F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
{
    let (wire, session) = (pool.channel(url)?, &pool.credentials().session);
    let is_stuck = |it: &Failure| {
        session.awaits_login() && matches!(it.kind, FailureKind::Timeout | FailureKind::NoLeader)
    };
    match pool.within(ANSWER_WITHIN, call(wire.clone())).await {
        Err(failure) if is_stuck(&failure) => {}
        // After a restore, etcd holds every request with an older token. A member that merely lags
        // does so, too, but then another one answers.
        Err(late)
            if late.kind == FailureKind::Timeout && session.has_login() && pool.is_silent() =>
        {
            let plain = pool.within(ANSWER_WITHIN, call(wire.within(Session::new(None)))).await;
            if plain.err().is_none_or(|it| it.kind.is_about_rights()) && pool.is_silent() {
                session.forget_token();
            }
            return Err(late);
        }
        answer => return answer,
    }
    match pool.within(ANSWER_WITHIN, call(wire.within(Session::new(None)))).await {
        // On a slow link, the login has ended by now.
        Err(refusal) if refusal.kind.is_about_rights() => {
            pool.within(ANSWER_WITHIN, call(wire)).await.map_err(|it| {
                let stuck = "a member responds, but a login needs a quorum, and gets none";
                if is_stuck(&it) { Failure::new(FailureKind::NoLeader, stuck) } else { it }
            })
        }
        answer => answer,
    }
}

pub fn member_status(answer: StatusResponse) -> Result<MemberStatus, Failure> {
    let Some(header) = answer.header else {
        let text = "something responds there, but not as an etcd v3 server";
        return Err(Failure::new(FailureKind::NotEtcd, text));
    };
    // Protobuf does not tell a missing field from 0.
    let is_detailed = answer.raft_applied_index > 0 || answer.db_size_in_use > 0;
    Ok(MemberStatus {
        cluster_id: header.cluster_id,
        member_id: header.member_id,
        revision: header.revision,
        term: answer.raft_term,
        version: answer.version,
        leader: answer.leader,
        commit_index: answer.raft_index,
        applied_index: is_detailed.then_some(answer.raft_applied_index),
        db_size: answer.db_size,
        db_in_use: is_detailed.then_some(answer.db_size_in_use),
        quota: Some(answer.db_size_quota).filter(|quota| *quota > 0),
        learner: answer.is_learner,
        errors: answer.errors,
    })
}

/// The members, as the one at this endpoint knows them.
pub async fn member_list(pool: &Pool, url: &str) -> Result<Vec<Member>, Failure> {
    // The member's own view: the linearizable list waits for a quorum.
    let request = MemberListRequest { linearizable: false };
    let call = |wire| async move { ClusterClient::new(wire).member_list(request).await };
    let answer = also_without_login(pool, url, call).await?;
    let members = answer.members.into_iter().map(|member| Member {
        id: member.id,
        name: member.name,
        peer_urls: member.peer_ur_ls,
        client_urls: member.client_ur_ls,
        learner: member.is_learner,
    });
    Ok(members.collect())
}

/// The alarms that are raised.
pub async fn alarms(pool: &Pool) -> Result<Vec<Alarm>, Failure> {
    let channel = pool.any()?;
    let mut client = MaintenanceClient::new(channel);
    let request = AlarmRequest::default();
    let answer = pool.within(ANSWER_WITHIN, client.alarm(request)).await?;
    let alarms = answer.alarms.into_iter().filter(|alarm| alarm.alarm != 0);
    let alarms = alarms.map(|alarm| Alarm {
        member: alarm.member_id,
        kind: match AlarmType::try_from(alarm.alarm) {
            Ok(AlarmType::Nospace) => "NOSPACE".to_owned(),
            Ok(AlarmType::Corrupt) => "CORRUPT".to_owned(),
            _ => format!("number {}", alarm.alarm),
        },
    });
    Ok(alarms.collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_etcd_3_3_does_not_report_is_not_zero() {
        let old = StatusResponse {
            header: Some(Default::default()),
            raft_index: 5_000,
            db_size: 9,
            ..Default::default()
        };
        let status = member_status(old).unwrap();
        assert_eq!((status.applied_index, status.db_in_use, status.quota), (None, None, None));
        assert_eq!((status.progress(), status.in_use_at_most()), (5_000, 9));
    }
}
