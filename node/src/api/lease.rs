//! The gRPC service `Lease`.
//!
//! Grants and revocations are proposed to raft. Expiry is tracked by the leader alone: it answers
//! keepalives and queries for the remaining TTL, and other members forward them to it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use proto::command::{LeaseCheckpoint, LeaseRevoke, command::Kind, lease_checkpoint};
use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::{
    LeaseGrantRequest, LeaseGrantResponse, LeaseKeepAliveRequest, LeaseKeepAliveResponse,
    LeaseLeasesRequest, LeaseLeasesResponse, LeaseRevokeRequest, LeaseRevokeResponse, LeaseStatus,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse,
};
use proto::peer;
use tonic::{Request, Response, Status, Streaming};

use super::credentials::Credentials;
use super::packed::ITEMS_MAX;
use super::response_stream::ResponseStream;
use super::{Service, check_permission, unexpected};
use crate::config::features::Feature;
use crate::metrics::Metrics;
use crate::rpc_errors::{self, to_status};
use crate::state::apply::{Reply, permissions};
use crate::state::lease::{LeaseError, MAXIMUM_TTL, minimum_ttl};
use crate::util::turns;

/// Bytes that a grant counts against the quota, as in etcd.
const GRANT_COST: u64 = 64;
/// Delay between attempts while there is no leader.
const RETRY: Duration = Duration::from_millis(50);
/// How long the leader waits for committed entries to be applied before it answers.
const APPLY_WAIT: Duration = Duration::from_secs(1);

impl Service {
    /// Renews a lease if this member leads; `Ok(None)` if there is no such lease.
    pub async fn renew_here(&self, id: i64) -> Result<Option<i64>, LeaseError> {
        self.reset_checkpoint(id).await?;
        let renew = || {
            let renewed = self.member.lessor.lock().renew(id, self.member.now());
            match renewed {
                Ok(ttl) => {
                    Metrics::count(&self.member.metrics.leases_renewed);
                    Ok(Some(ttl))
                }
                Err(LeaseError::NotFound) => Ok(None),
                Err(error) => Err(error),
            }
        };
        if self.member.config.maintenance.features.enabled(Feature::FastLeaseKeepAlive)
            && let Some(ttl) = renew()?
        {
            return Ok(Some(ttl));
        }
        self.wait_applied().await;
        renew()
    }

    /// Waits until committed entries are applied here: another member may have acknowledged them
    /// already.
    async fn wait_applied(&self) {
        let commit = self.handle.progress().commit.load(Ordering::Relaxed);
        let _ = tokio::time::timeout(APPLY_WAIT, self.handle.wait_applied(commit)).await;
    }

    /// Resets the checkpoint of a lease through raft before a renewal. Otherwise a new leader would
    /// restore the shorter remaining TTL.
    async fn reset_checkpoint(&self, id: i64) -> Result<(), LeaseError> {
        let Some(generation) = self.member.lessor.lock().checkpoint_generation(id) else {
            return Ok(());
        };
        let term = self.handle.leadership().term;
        let leases = vec![lease_checkpoint::Lease { id, remaining_ttl: 0 }];
        let command =
            permissions::encode_by_member(Kind::LeaseCheckpoint(LeaseCheckpoint { leases }));
        match self.handle.propose_in_term(command, term).await {
            Ok(_) => {
                self.member.lessor.lock().checkpoint_cleared(id, generation);
                Ok(())
            }
            // Leadership has changed: the new leader has to be asked.
            Err(_) => Err(LeaseError::NotLeader),
        }
    }

    /// Remaining and granted TTL in seconds, if this member leads.
    pub async fn time_left_here(&self, id: i64) -> Result<Option<(i64, i64)>, LeaseError> {
        self.wait_applied().await;
        let Some(granted) = self.member.state.read().leases.ttl(id) else { return Ok(None) };
        let lessor = self.member.lessor.lock();
        if !lessor.leading() {
            return Err(LeaseError::NotLeader);
        }
        Ok(lessor.remaining(id, self.member.now()).map(|left| (left, granted)))
    }

    /// Repeats a request until the current leader answers or the request times out.
    async fn ask_leader<R, H, F>(
        &self,
        here: impl Fn() -> H,
        there: impl Fn(u64) -> F,
    ) -> Result<R, Status>
    where
        H: Future<Output = Result<R, LeaseError>>,
        F: Future<Output = Result<R, Status>>,
    {
        let mut leadership = self.handle.watch_leadership();
        let attempt = async {
            loop {
                let now = *leadership.borrow_and_update();
                let ask = async {
                    match now.leader {
                        _ if now.is_leader => here().await.ok(),
                        0 => None,
                        leader => there(leader).await.ok(),
                    }
                };
                tokio::select! {
                    answer = ask => match answer {
                        Some(answer) => return answer,
                        None => tokio::time::sleep(RETRY).await,
                    },
                    // The old leader may be partitioned; its connection would fail much later.
                    Ok(()) = leadership.changed() => {}
                }
            }
        };
        tokio::time::timeout(self.handle.timeout(), attempt)
            .await
            .map_err(|_| to_status(crate::consensus::handle::ConsensusError::Timeout))
    }

    /// Renews a lease for a client, whose permission is checked at each renewal.
    async fn renew_for(&self, credentials: &Credentials, id: i64) -> Result<i64, Status> {
        if self.auth_enabled() {
            let caller = self.identify(credentials).await?;
            check_permission(&self.member.state.read(), &caller, |permissions| {
                permissions.lease_renew(id)
            })?;
        }
        self.renew(id).await
    }

    async fn renew(&self, id: i64) -> Result<i64, Status> {
        let answer = self
            .ask_leader(
                || self.renew_here(id),
                |leader| async move {
                    let mut client = self.peer(leader).await?;
                    let request = peer::LeaseRenewRequest { id };
                    let ttl = client.lease_renew(request).await?.into_inner().ttl;
                    Ok((ttl > 0).then_some(ttl))
                },
            )
            .await?;
        Ok(answer.unwrap_or(0))
    }

    async fn time_left(&self, id: i64) -> Result<Option<(i64, i64)>, Status> {
        self.ask_leader(
            || self.time_left_here(id),
            |leader| async move {
                let mut client = self.peer(leader).await?;
                let request = peer::LeaseTimeToLiveRequest { id };
                let answer = client.lease_time_to_live(request).await?.into_inner();
                Ok((answer.ttl >= 0).then_some((answer.ttl, answer.granted_ttl)))
            },
        )
        .await
    }
}

#[tonic::async_trait]
impl Lease for Service {
    async fn lease_grant(
        &self,
        request: Request<LeaseGrantRequest>,
    ) -> Result<Response<LeaseGrantResponse>, Status> {
        self.refuse_learner()?;
        let caller = self.caller(&request).await?;
        let mut request = request.into_inner();
        if request.ttl > MAXIMUM_TTL {
            return Err(to_status(LeaseError::TtlTooLarge));
        }
        self.check_quota(GRANT_COST).await?;
        // Set before proposing: applying must not depend on random numbers or on local flags.
        while request.id == 0 {
            request.id = self.next_lease_id.fetch_add(1, Ordering::Relaxed) & i64::MAX;
        }
        request.ttl = request.ttl.max(minimum_ttl(self.member.config.timing.election));
        match self.propose_for(caller, Kind::LeaseGrant(request)).await? {
            (Reply::LeaseGrant(mut response), revision) => {
                response.header = Some(self.header_at(revision));
                Ok(Response::new(response))
            }
            (other, _) => Err(unexpected(&other)),
        }
    }

    async fn lease_revoke(
        &self,
        request: Request<LeaseRevokeRequest>,
    ) -> Result<Response<LeaseRevokeResponse>, Status> {
        self.refuse_learner()?;
        let caller = self.caller(&request).await?;
        let id = request.into_inner().id;
        check_permission(&self.member.state.read(), &caller, |permissions| {
            permissions.lease_revoke(id)
        })?;
        let command = Kind::LeaseRevoke(LeaseRevoke { ids: vec![id] });
        let (_, revision) = self.propose_for(caller, command).await?;
        Ok(Response::new(LeaseRevokeResponse { header: Some(self.header_at(revision)) }))
    }

    type LeaseKeepAliveStream = ResponseStream<Result<LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        self.refuse_learner()?;
        let credentials = Credentials::of_request(&request);
        let mut requests = request.into_inner();
        let service = self.clone();
        Ok(Response::new(ResponseStream::new(|replies| async move {
            while let Ok(Some(request)) = requests.message().await {
                // As in etcd, the header is from before the renewal.
                let header = Some(service.header());
                let reply = service
                    .renew_for(&credentials, request.id)
                    .await
                    .map(|ttl| LeaseKeepAliveResponse { header, id: request.id, ttl });
                let failed = reply.is_err();
                replies.send(reply).await;
                if failed {
                    return;
                }
                turns::pause().await;
            }
        })))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        self.refuse_learner()?;
        let caller = self.caller(&request).await?;
        let request = request.into_inner();
        self.member.state.read().auth.is_authenticated(&caller).map_err(to_status)?;
        if request.keys {
            // The keys come from this member's state, which may lag behind.
            self.linearize().await?;
        }
        let left = self.time_left(request.id).await?;
        let (ttl, granted_ttl) = left.unwrap_or((-1, 0));
        let mut response = LeaseTimeToLiveResponse {
            header: Some(self.header()),
            id: request.id,
            ttl,
            granted_ttl,
            keys: Vec::new(),
        };
        if !request.keys || left.is_none() {
            return Ok(Response::new(response));
        }
        let is_long = {
            let state = self.member.state.read();
            state.leases.keys(request.id).into_iter().flatten().nth(ITEMS_MAX).is_some()
        };
        let read = move |service: &Self| {
            let keys: Vec<Arc<[u8]>> = {
                let state = service.member.state.read();
                check_permission(&state, &caller, |permissions| {
                    permissions.lease_keys(request.id)
                })?;
                state.leases.keys(request.id).into_iter().flatten().cloned().collect()
            };
            response.keys = keys.iter().map(|key| Bytes::copy_from_slice(key)).collect();
            Ok(response)
        };
        self.respond(is_long, read).await
    }

    async fn lease_leases(
        &self,
        request: Request<LeaseLeasesRequest>,
    ) -> Result<Response<LeaseLeasesResponse>, Status> {
        if self.is_learner() {
            return Err(rpc_errors::not_for_learner());
        }
        let caller = self.caller(&request).await?;
        let is_long = {
            let state = self.member.state.read();
            check_permission(&state, &caller, |permissions| permissions.all_leases())?;
            state.leases.len() > ITEMS_MAX
        };
        let read = |service: &Self| {
            let timed = {
                let lessor = service.member.lessor.lock();
                lessor.leading().then(|| lessor.expiries())
            };
            let ids = match timed {
                Some(mut leases) => {
                    leases.sort_unstable();
                    leases.into_iter().map(|(_, id)| id).collect()
                }
                None => {
                    let state = service.member.state.read();
                    state.leases.export().map(|(id, _)| id).collect::<Vec<_>>()
                }
            };
            let leases = ids.into_iter().map(|id| LeaseStatus { id }).collect();
            Ok(LeaseLeasesResponse { header: Some(service.header()), leases })
        };
        self.respond(is_long, read).await
    }
}
