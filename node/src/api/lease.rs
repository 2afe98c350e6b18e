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
use crate::context::lease_keeper::RenewalStep;
use crate::metrics::Metrics;
use crate::rpc_errors::{self, to_status};
use crate::state::apply::{Reply, permissions};
use crate::state::lease::{LeaseError, MAXIMUM_TTL, minimum_ttl};
use crate::util::turns;

/// Bytes that a grant counts against the quota, as in etcd.
const GRANT_COST: u64 = 64;
/// Delay between attempts while there is no leader.
const RETRY: Duration = Duration::from_millis(50);

impl Service {
    /// Renews a lease if this member leads; `Ok(None)` if there is no such lease. After an error
    /// of consensus, the caller asks whichever member leads then.
    pub async fn renew_here(&self, id: i64) -> Result<Option<i64>, LeaseError> {
        let (member, handle) = (&self.member, &self.handle);
        let commit = handle.progress().commit.load(Ordering::Relaxed);
        let mut renewal = member.leases().begin(id, commit, member.now());
        loop {
            let applied = handle.applied();
            let step = member.leases().renew(&renewal, applied, member.now());
            match step {
                RenewalStep::Renewed(ttl) => {
                    Metrics::count(&member.metrics.leases_renewed);
                    return Ok(Some(ttl));
                }
                RenewalStep::NotFound => return Ok(None),
                RenewalStep::NotLeader => return Err(LeaseError::NotLeader),
                RenewalStep::Confirm => {
                    handle.linearize().await.map_err(|_| LeaseError::NotLeader)?;
                    member.leases().confirmed(&mut renewal);
                }
                RenewalStep::AwaitApplied(index) => {
                    handle.wait_applied(index).await.map_err(|_| LeaseError::NotLeader)?;
                }
                RenewalStep::ClearCheckpoint { term, generation } => {
                    let leases = vec![lease_checkpoint::Lease { id, remaining_ttl: 0 }];
                    let kind = Kind::LeaseCheckpoint(LeaseCheckpoint { leases });
                    let cleared = handle.propose_in_term(permissions::encode_by_member(kind), term);
                    cleared.await.map_err(|_| LeaseError::NotLeader)?;
                    member.leases().checkpoint_cleared(&renewal, generation);
                }
            }
        }
    }

    /// Remaining and granted TTL in seconds, if this member leads. It is a linearizable read.
    pub async fn time_left_here(&self, id: i64) -> Result<Option<(i64, i64)>, LeaseError> {
        self.handle.linearize().await.map_err(|_| LeaseError::NotLeader)?;
        let Some(granted) = self.member.state.read().leases.ttl(id) else { return Ok(None) };
        let mut keeper = self.member.leases();
        let (lessor, _) = keeper.active().ok_or(LeaseError::NotLeader)?;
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
        let leader_lost = self.leader_lost(&request);
        let mut requests = request.into_inner();
        let service = self.clone();
        Ok(Response::new(ResponseStream::new(|replies| async move {
            let renewals = async {
                while let Some(request) = requests.message().await.transpose() {
                    let request = match request {
                        Ok(request) => request,
                        Err(error) => {
                            return replies.send(Err(super::route::map_decode_error(error))).await;
                        }
                    };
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
            };
            tokio::select! {
                biased;
                () = renewals => {}
                error = crate::util::when_woken::when_woken(leader_lost) => replies.send(Err(error)).await,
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
            let timed = service.member.leases().active().map(|(lessor, _)| lessor.expiries());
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
