//! The port for other members: frames with raft messages, and a gRPC service for snapshots and
//! forwarded requests.

use crate::rpc_errors;
use std::time::Duration;

use futures::FutureExt as _;
use hyper::body::Incoming;
use hyper_util::rt::TokioTimer;
use proto::peer::peer_client::PeerClient;
use proto::peer::peer_server::{Peer, PeerServer};
use proto::peer::{
    FetchSnapshotRequest, HashKvAnswer, HashKvAsk, LeaseRenewRequest, LeaseRenewResponse,
    LeaseTimeToLiveRequest, LeaseTimeToLiveResponse, Member, MembersRequest, MembersResponse,
    PromoteRequest, PromoteResponse, SnapshotChunk, SnapshotReceived,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Request, Response, Status, Streaming};

use super::connection_task::ConnectionExecutor;
use super::http_server::{self, HttpSettings};
use super::listen::{PENDING_RESETS_MAX, whole};
use super::{Service, plain_reply};
use crate::consensus::transport::{accept, receive, snapshot};
use crate::net::accept::{self as accept_loop, AcceptOptions};
use crate::net::{Connection, Listener};
use crate::state::lease::LeaseError;

const MESSAGE_BYTES_MAX: usize = 1 << 30;
const WINDOW_BYTES: u32 = 16 << 20;

/// Ping interval on connections that peers have opened. Pings only end connections that have been
/// dead for long; the peer itself replaces a broken connection much earlier.
const PING_INTERVAL: Duration = Duration::from_secs(20);

/// Serves other members. Must be called on the peers' runtime.
pub async fn serve(listener: Listener, options: AcceptOptions, service: Service) {
    let serve = move |connection| serve_connection(service.clone(), connection);
    accept_loop::run(listener, options, serve).await;
}

async fn serve_connection(service: Service, connection: Connection) {
    let Some(connection) = accept::serve(&service.member.transport, connection).await else {
        return;
    };
    let peers = PeerServer::new(service)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let calls = ConnectionExecutor::default();
    let mut settings = HttpSettings::new(calls.clone());
    settings.http1().timer(TokioTimer::new()).keep_alive(false);
    settings
        .http2()
        .timer(TokioTimer::new())
        .initial_connection_window_size(WINDOW_BYTES)
        .initial_stream_window_size(WINDOW_BYTES)
        .max_concurrent_streams(None)
        .max_pending_accept_reset_streams(PENDING_RESETS_MAX)
        // A peer whose host has failed does not close its connections.
        .keep_alive_interval(PING_INTERVAL);
    let handler = Box::new(move |request| answer(peers.clone(), request).boxed());
    calls.run(http_server::serve(settings, Box::new(connection), handler, None)).await;
}

async fn answer(
    mut peers: PeerServer<Service>,
    request: http::Request<Incoming>,
) -> http::Response<Body> {
    // Any web page can make a browser send HTTP/1 to this port.
    if request.version() != http::Version::HTTP_2 {
        return whole(plain_reply::not_found());
    }
    let Ok(response) = tower::Service::call(&mut peers, request.map(Body::new)).await;
    response
}

impl Service {
    /// A client of another member.
    pub async fn peer(&self, id: u64) -> Result<PeerClient<Channel>, Status> {
        let client = self.member.transport.client(id).await;
        client.ok_or_else(|| Status::unavailable(format!("no connection to member {id:x}")))
    }
}

fn lease_status(error: LeaseError) -> Status {
    if error == LeaseError::NotLeader {
        rpc_errors::not_leader()
    } else {
        rpc_errors::to_status(error)
    }
}

#[tonic::async_trait]
impl Peer for Service {
    async fn snapshot(
        &self,
        request: Request<Streaming<SnapshotChunk>>,
    ) -> Result<Response<SnapshotReceived>, Status> {
        receive::snapshot(&self.member.transport, request.into_inner()).await?;
        Ok(Response::new(SnapshotReceived {}))
    }

    type FetchSnapshotStream = ReceiverStream<Result<SnapshotChunk, Status>>;

    async fn fetch_snapshot(
        &self,
        request: Request<FetchSnapshotRequest>,
    ) -> Result<Response<Self::FetchSnapshotStream>, Status> {
        snapshot::serve(self.member.transport.clone(), request.into_inner())
            .await
            .map(Response::new)
    }

    async fn members(
        &self,
        _request: Request<MembersRequest>,
    ) -> Result<Response<MembersResponse>, Status> {
        // From the applied state: a joining member without data reports an empty list.
        let state = self.member.state.read();
        let members = state.members.iter().map(Member::from);
        Ok(Response::new(MembersResponse {
            cluster_id: state.members.cluster_id,
            members: members.collect(),
            removed: state.members.removed().collect(),
            bootstrapped: state.applied.index > 1,
            version: self.member.config.version.clone(),
        }))
    }

    async fn lease_renew(
        &self,
        request: Request<LeaseRenewRequest>,
    ) -> Result<Response<LeaseRenewResponse>, Status> {
        let ttl = self.renew_here(request.into_inner().id).await.map_err(lease_status)?;
        Ok(Response::new(LeaseRenewResponse { ttl: ttl.unwrap_or(0) }))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<LeaseTimeToLiveRequest>,
    ) -> Result<Response<LeaseTimeToLiveResponse>, Status> {
        let left = self.time_left_here(request.into_inner().id).await.map_err(lease_status)?;
        let (ttl, granted_ttl) = left.unwrap_or((-1, 0));
        Ok(Response::new(LeaseTimeToLiveResponse { ttl, granted_ttl }))
    }

    async fn promote(
        &self,
        request: Request<PromoteRequest>,
    ) -> Result<Response<PromoteResponse>, Status> {
        if !self.handle.leadership().is_leader {
            return Err(rpc_errors::not_leader());
        }
        self.promote_here(request.into_inner().id).await?;
        Ok(Response::new(PromoteResponse {}))
    }

    async fn hash_kv(&self, request: Request<HashKvAsk>) -> Result<Response<HashKvAnswer>, Status> {
        Ok(Response::new(self.answer_hash(request.into_inner()).await?))
    }
}
