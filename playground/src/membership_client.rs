//! Carries out the steps of a membership change that need etcd's API.
//!
//! Requests go to the leader, because only the leader can transfer leadership or knows whether a
//! learner has caught up, and because etcd checks the health of the cluster by the connections of the
//! member that receives the request. All steps can be repeated: each first checks what is done.

use client::{Failure, FailureKind};
use std::time::Duration;

use client::Wire;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{
    HashKvRequest, MemberAddRequest, MemberListRequest, MemberPromoteRequest, MemberRemoveRequest,
    MoveLeaderRequest, RangeRequest,
};

use crate::membership::StepResult;
use crate::probe::{self, MemberInfo};

/// Time limit of a step, longer than an election.
const DEADLINE: Duration = Duration::from_secs(5);

/// A step for the cluster.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are etcd's")]
pub enum MemberRequest {
    MoveAway {
        peer_url: String,
    },
    Remove {
        peer_url: String,
    },
    Add {
        peer_url: String,
    },
    Promote {
        peer_url: String,
    },
    /// Compare the data of these members.
    Verify {
        clients: Vec<(String, Wire)>,
    },
}

/// Carries out a step over a connection to the leader.
pub async fn request(leader: Wire, request: MemberRequest) -> StepResult {
    let result = async {
        match request {
            MemberRequest::MoveAway { peer_url } => move_away(leader, &peer_url).await,
            MemberRequest::Remove { peer_url } => remove(leader, &peer_url).await,
            MemberRequest::Add { peer_url } => add(leader, &peer_url).await,
            MemberRequest::Promote { peer_url } => promote(leader, &peer_url).await,
            MemberRequest::Verify { clients } => return verify(leader, clients).await,
        }
        .map_or_else(refusal, |()| StepResult::Done)
    };
    let late = |_| StepResult::Unreachable("no answer from the leader".to_owned());
    client::in_time(DEADLINE, async { Ok(result.await) }).await.unwrap_or_else(late)
}

fn refusal(failure: Failure) -> StepResult {
    match failure.kind.is_about_connection() || failure.kind == FailureKind::Unclear {
        true => StepResult::Unreachable(format!("no answer from the leader ({failure})")),
        false => StepResult::Refused(failure),
    }
}

async fn list(leader: &Wire) -> Result<Vec<MemberInfo>, Failure> {
    let mut cluster = ClusterClient::new(leader.clone());
    let list = cluster.member_list(MemberListRequest { linearizable: true }).await?.into_inner();
    Ok(list.members.into_iter().map(probe::member).collect())
}

async fn find(leader: &Wire, peer_url: &str) -> Result<Option<MemberInfo>, Failure> {
    let members = list(leader).await?;
    Ok(members.into_iter().find(|member| member.peer_urls.iter().any(|url| url == peer_url)))
}

async fn move_away(leader: Wire, peer_url: &str) -> Result<(), Failure> {
    let mut maintenance = MaintenanceClient::new(leader.clone());
    let status = maintenance.status(proto::etcdserverpb::StatusRequest {}).await?.into_inner();
    let members = list(&leader).await?;
    let is_target = |member: &MemberInfo| member.peer_urls.iter().any(|url| url == peer_url);
    let target_leads = members.iter().any(|it| is_target(it) && it.id == status.leader);
    if !target_leads {
        return Ok(());
    }
    // etcd refuses a transfer to a member that is not connected, so each voter is tried.
    let mut refusal = None;
    for member in members.iter().filter(|member| !is_target(member) && !member.learner) {
        let request = MoveLeaderRequest { target_id: member.id };
        match maintenance.move_leader(request).await {
            Ok(_) => return Ok(()),
            Err(status) => refusal = Some(status.into()),
        }
    }
    refusal.map_or(Ok(()), Err)
}

async fn remove(leader: Wire, peer_url: &str) -> Result<(), Failure> {
    let Some(member) = find(&leader, peer_url).await? else { return Ok(()) };
    let mut cluster = ClusterClient::new(leader);
    cluster.member_remove(MemberRemoveRequest { id: member.id }).await?;
    Ok(())
}

async fn add(leader: Wire, peer_url: &str) -> Result<(), Failure> {
    if find(&leader, peer_url).await?.is_some() {
        return Ok(());
    }
    let mut cluster = ClusterClient::new(leader);
    let request = MemberAddRequest { peer_ur_ls: vec![peer_url.to_owned()], is_learner: true };
    cluster.member_add(request).await?;
    Ok(())
}

async fn promote(leader: Wire, peer_url: &str) -> Result<(), Failure> {
    let member = find(&leader, peer_url).await?;
    let Some(member) = member else {
        return Err(Failure::new(
            FailureKind::NoSuchMember,
            format!("no member has the peer URL {peer_url}"),
        ));
    };
    if !member.learner {
        return Ok(());
    }
    let mut cluster = ClusterClient::new(leader);
    cluster.member_promote(MemberPromoteRequest { id: member.id }).await?;
    Ok(())
}

/// Compares the HashKV of all members at the leader's current revision.
async fn verify(leader: Wire, clients: Vec<(String, Wire)>) -> StepResult {
    let range = RangeRequest {
        key: vec![0].into(),
        range_end: vec![0].into(),
        count_only: true,
        ..RangeRequest::default()
    };
    let revision = match KvClient::new(leader).range(range).await {
        Ok(response) => response.into_inner().header.map_or(0, |header| header.revision),
        Err(status) => return refusal(status.into()),
    };
    let mut hashes = Vec::new();
    for (name, channel) in clients {
        let mut maintenance = MaintenanceClient::new(channel);
        match maintenance.hash_kv(HashKvRequest { revision }).await {
            Ok(response) => {
                let response = response.into_inner();
                hashes.push((name, response.hash, response.compact_revision));
            }
            // Members that have not applied this revision yet refuse; this is retried.
            Err(status) => return refusal(status.into()),
        }
    }
    let differs = |left: &(String, u32, i64), right: &(String, u32, i64)| left.1 != right.1;
    match hashes.windows(2).find(|pair| differs(&pair[0], &pair[1])) {
        None => StepResult::Done,
        // The hashes also differ while only some members have compacted; this is retried.
        Some(pair) => StepResult::Unequal(format!(
            "hashes differ at revision {revision}: {} has {:08x} (compacted at {}), {} has {:08x} \
             (compacted at {})",
            pair[0].0, pair[0].1, pair[0].2, pair[1].0, pair[1].1, pair[1].2
        )),
    }
}
