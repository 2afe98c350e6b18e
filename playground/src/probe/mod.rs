//! Requests the status of a node over its client port.
//!
//! [`probe`] uses only requests that a member answers from its own state (Status, and a serializable
//! MemberList), so it also works without a quorum. Its answer does not show whether the member is
//! cut off: one that receives heartbeats names a leader, even if the leader receives nothing from it.
//! [`quorum_read`] finds that out with a linearizable read.
//!
//! An etcd with authentication refuses these requests without a user. Then the status comes from
//! its monitoring pages ([`monitoring_pages`]) and is marked as restricted.

use client::{Connector, Failure, FailureKind};
use std::time::Duration;

use client::Wire;
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{MemberListRequest, RangeRequest, StatusRequest};
use tonic::transport::Channel;

mod monitoring_pages;

/// Time limit of a probe. A paused node never answers.
pub const DEADLINE: Duration = Duration::from_millis(800);

/// A member in the member list.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[allow(missing_docs, reason = "the names are etcd's")]
pub struct MemberInfo {
    pub id: u64,
    pub name: String,
    pub peer_urls: Vec<String>,
    pub learner: bool,
}

/// The status of a node, as it reports it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
#[allow(missing_docs, reason = "the names are etcd's")]
pub struct Report {
    pub member_id: u64,
    pub cluster_id: u64,
    /// 0 if it knows none.
    pub leader: u64,
    pub term: u64,
    pub applied: u64,
    pub commit: u64,
    pub revision: i64,
    pub db_size: i64,
    pub db_size_in_use: i64,
    pub learner: bool,
    pub version: String,
    pub members: Vec<MemberInfo>,
    /// Alarms of the cluster: the id of the member, and `NOSPACE` or `CORRUPT`.
    pub alarms: Vec<(u64, String)>,
    /// Whether it comes from the monitoring pages, because the member requires a user.
    pub restricted: bool,
}

/// Stands for the leader in reports that say that there is one, but not which.
pub const LEADER_UNNAMED: u64 = u64::MAX;

/// A connection that is opened on first use, and reopened when it breaks.
pub fn channel(url: &str) -> Result<Channel, Failure> {
    Connector::local(DEADLINE).channel(url)
}

/// Requests the status of the node at `url`. `None` if it does not answer in time, or with an error.
pub async fn probe(channel: &Wire, url: &str) -> Option<Report> {
    match client::in_time(DEADLINE, ask(channel)).await {
        Err(failure) if failure.kind.is_about_rights() => monitoring_pages::report(url).await,
        answer => answer.ok(),
    }
}

/// The key that is read. It never exists.
const KEY: &[u8] = b"/etcd-tui/probe";

/// Time limit of a linearizable read. It is longer than the time after which a member counts as cut
/// off, because a late answer proves a quorum, too.
pub const TOUCH_DEADLINE: Duration = Duration::from_secs(5);

/// Result of a linearizable read.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum QuorumRead {
    /// No answer, or no quorum.
    Silent,
    /// It was answered, which takes a quorum.
    Answered,
    /// Permission denied. etcd checks permissions after the quorum has answered. Also after a failed
    /// login, when no request is sent.
    Refused,
}

/// Makes a linearizable read.
pub async fn quorum_read(channel: Wire) -> QuorumRead {
    let request = RangeRequest { key: KEY.into(), count_only: true, ..RangeRequest::default() };
    let answer = client::within(TOUCH_DEADLINE, KvClient::new(channel).range(request)).await;
    match answer.map_err(|failure| failure.kind) {
        Err(kind) if kind.is_about_rights() => QuorumRead::Refused,
        // The member refuses for a reason of its own, which is no sign of a partition.
        Ok(_) | Err(FailureKind::Corrupt | FailureKind::Learner | FailureKind::Server) => {
            QuorumRead::Answered
        }
        Err(_) => QuorumRead::Silent,
    }
}

async fn ask(channel: &Wire) -> Result<Report, Failure> {
    let mut maintenance = MaintenanceClient::new(channel.clone());
    let mut cluster = ClusterClient::new(channel.clone());
    let status = maintenance.status(StatusRequest {}).await?.into_inner();
    let list = cluster.member_list(MemberListRequest { linearizable: false }).await;
    let (members, restricted) = match list.map_err(Failure::from) {
        Ok(list) => (list.into_inner().members, false),
        // Some versions require a user for the member list, but not for the status.
        Err(failure) if failure.kind.is_about_rights() => (Vec::new(), true),
        Err(failure) => return Err(failure),
    };
    let header = status.header.unwrap_or_default();
    Ok(Report {
        member_id: header.member_id,
        cluster_id: header.cluster_id,
        leader: status.leader,
        term: status.raft_term,
        // Members older than 3.4 do not report the applied index.
        applied: if status.raft_applied_index > 0 {
            status.raft_applied_index
        } else {
            status.raft_index
        },
        commit: status.raft_index,
        revision: header.revision,
        db_size: status.db_size,
        db_size_in_use: status.db_size_in_use,
        learner: status.is_learner,
        version: status.version,
        members: members.into_iter().map(member).collect(),
        alarms: status.errors.iter().filter_map(|error| alarm(error)).collect(),
        restricted,
    })
}

/// The alarm in an error of Status, which is a printed protobuf message:
/// `memberID:42 alarm:NOSPACE `. Without a quorum, etcd tells its alarms in no other way.
fn alarm(error: &str) -> Option<(u64, String)> {
    let field = |name: &str| error.split_whitespace().find_map(|word| word.strip_prefix(name));
    let member = field("memberID:").and_then(|id| id.parse().ok()).unwrap_or(0);
    Some((member, field("alarm:")?.to_owned()))
}

pub(crate) fn member(member: proto::etcdserverpb::Member) -> MemberInfo {
    MemberInfo {
        id: member.id,
        name: member.name,
        peer_urls: member.peer_ur_ls,
        learner: member.is_learner,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn alarms_are_found_among_the_errors_of_status() {
        let nospace = Some((42, "NOSPACE".to_owned()));
        assert_eq!(alarm("memberID:42 alarm:NOSPACE "), nospace);
        assert_eq!(alarm("memberID:42  alarm:NOSPACE"), nospace, "newer Go varies the blanks");
        assert_eq!(alarm("etcdserver: no leader"), None);
    }
}
