//! Changes of the cluster's members. The leader carries them out, whichever member is asked.

use crate::maintenance::MemberChange;
use client::{Failure, Pool};
use proto::etcdserverpb::cluster_client::ClusterClient;
use proto::etcdserverpb::{
    MemberAddRequest, MemberPromoteRequest, MemberRemoveRequest, MemberUpdateRequest,
};
use std::time::Duration;

/// etcd's own limit for a request that goes through the log.
const ANSWER_WITHIN: Duration = Duration::from_secs(7);

pub async fn change(pool: &Pool, change: MemberChange) -> Result<(), Failure> {
    let channel = pool.any()?;
    let mut client = ClusterClient::new(channel);
    match change {
        MemberChange::AddLearner { peer_urls, .. } => {
            let request = MemberAddRequest { peer_ur_ls: peer_urls, is_learner: true };
            pool.within(ANSWER_WITHIN, client.member_add(request)).await.map(drop)
        }
        MemberChange::Promote { member } => {
            let request = MemberPromoteRequest { id: member };
            pool.within(ANSWER_WITHIN, client.member_promote(request)).await.map(drop)
        }
        MemberChange::Remove { member } => {
            let request = MemberRemoveRequest { id: member };
            pool.within(ANSWER_WITHIN, client.member_remove(request)).await.map(drop)
        }
        MemberChange::SetPeerUrls { member, peer_urls } => {
            let request = MemberUpdateRequest { id: member, peer_ur_ls: peer_urls };
            pool.within(ANSWER_WITHIN, client.member_update(request)).await.map(drop)
        }
    }
}
