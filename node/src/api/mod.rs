//! API for clients: gRPC services and HTTP endpoints.
//!
//! Each service decodes a request, validates it, proposes it to raft or reads the applied state,
//! and fills in the response header. Decisions that must be the same on all members are not made
//! here but in `state::apply`. etcd's error texts are defined by the error types and in
//! [`rpc_errors`].

mod access;
pub mod auth;
pub mod authority;
mod body_limit;
mod call_limit;
pub mod checks;
pub mod cluster;
pub mod concurrency;
pub mod connection_task;
mod counted_io;
pub mod credentials;
mod deadline;
mod debug;
mod downgrade;
pub mod gate;
pub mod gateway;
mod graceful_stop;
pub mod gzip;
mod handlers;
pub mod hash;
pub mod health;
pub mod http;
pub mod http_server;
pub mod kv;
pub mod lease;
pub mod listen;
pub mod maintenance;
pub mod memory_pressure;
mod message_count;
mod metrics_page;
pub mod offload;
mod old_versions;
mod packed;
pub mod peer;
mod peer_queries;
pub mod plain_reply;
pub mod profiles;
mod range_stream;
mod request_body;
pub mod request_extensions;
mod require_leader;
mod response_stream;
pub mod route;
mod rpc_call;
mod snapshot;
mod space;
mod split_body;
pub mod v2;
pub mod watch;

#[cfg(feature = "fuzz")]
pub use gateway::fuzz::gateway_request;

use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicUsize, Ordering};

use prost::Message as _;
use proto::command::{Command, command::Kind};
use proto::etcdserverpb::ResponseHeader;
use tokio::sync::Semaphore;
use tonic::Status;

use crate::config::features::Feature;
use crate::consensus::handle::{Handle, Outcome};
use crate::context::ServerContext;
use crate::metrics::{Metrics, request_type};
use crate::rpc_errors::{self, to_status};
use crate::state::apply::{ApplyError, Reply, State, permissions};
use crate::state::auth::{AuthError, Caller, PermissionCheck};

pub use request_extensions::{ClientCertificate, FromGateway};

/// Implements all gRPC services; cheap to clone.
#[derive(Clone)]
pub struct Service {
    pub member: Arc<ServerContext>,
    pub handle: Handle,
    /// Limits the concurrent calls of the JSON gateway.
    gateway_calls: Arc<Semaphore>,
    /// Number of open calls on all HTTP/2 connections of clients.
    open_calls: Arc<AtomicUsize>,
    /// Lease ids count up, as in etcd, so that new leases share a page of the store. They begin at a
    /// random number, which keeps members and restarts apart.
    next_lease_id: Arc<AtomicI64>,
    stop: Arc<graceful_stop::GracefulStop>,
    memory: Arc<space::MemoryGauge>,
}

impl Service {
    /// The services of a running member.
    pub fn new(member: Arc<ServerContext>, handle: Handle) -> Self {
        let gateway_calls = Arc::new(gateway::permits(member.config.http.streams_max));
        let open_calls = Arc::default();
        let next_lease_id = Arc::new(AtomicI64::new(rand::random()));
        let (stop, memory) = Default::default();
        Self { member, handle, gateway_calls, open_calls, next_lease_id, stop, memory }
    }

    /// A response header at `revision`.
    pub fn header_at(&self, revision: i64) -> ResponseHeader {
        ResponseHeader {
            cluster_id: self.member.identity.cluster_id,
            member_id: self.member.id(),
            revision,
            raft_term: self.handle.progress().term.load(Ordering::Relaxed),
        }
    }

    /// A response header at the current revision.
    pub fn header(&self) -> ResponseHeader {
        self.header_at(self.member.state.read().kv.revision())
    }

    /// Proposes a client's command. Returns the reply and the revision after it.
    pub async fn propose_for(&self, caller: Caller, kind: Kind) -> Result<(Reply, i64), Status> {
        let (reply, revision) = self.propose_outcome(caller, kind).await?;
        Ok((reply.map_err(to_status)?, revision))
    }

    /// Proposes a command on the member's own behalf, without a permission check.
    pub async fn propose_by_member(&self, kind: Kind) -> Result<(Reply, i64), Status> {
        let (reply, revision) = self.submit(&permissions::by_member(kind)).await?;
        Ok((reply.map_err(to_status)?, revision))
    }

    /// Like [`Service::propose_for`], but returns an error of applying the command as it is.
    async fn propose_outcome(
        &self,
        caller: Caller,
        kind: Kind,
    ) -> Result<(Result<Reply, ApplyError>, i64), Status> {
        self.submit(&permissions::on_behalf(caller, kind)).await
    }

    async fn submit(&self, command: &Command) -> Result<(Result<Reply, ApplyError>, i64), Status> {
        let kind = command.kind.as_ref().map_or("Unknown", request_type);
        let timed = self.member.metrics.request_times.begin(kind);
        let outcome = self.submit_once(command).await;
        timed.end(outcome.is_ok());
        outcome
    }

    async fn submit_once(
        &self,
        command: &Command,
    ) -> Result<(Result<Reply, ApplyError>, i64), Status> {
        let has_priority = command.kind.as_ref().is_some_and(|kind| self.has_priority(kind));
        let data = command.encode_to_vec();
        if data.len() > self.member.config.limits.max_request_bytes {
            return Err(rpc_errors::request_too_large());
        }
        let outcome = if has_priority {
            self.handle.propose_first(data.into()).await
        } else {
            self.handle.propose(data.into()).await
        };
        match outcome {
            Ok(Outcome { reply, revision }) => Ok((reply, revision)),
            Err(error) => {
                Metrics::count(&self.member.metrics.proposals_failed);
                Err(to_status(error))
            }
        }
    }

    /// Whether a proposal has priority, with the feature gate `PriorityRequest`: those that free
    /// space or repair the cluster.
    fn has_priority(&self, kind: &Kind) -> bool {
        self.member.config.maintenance.features.enabled(Feature::PriorityRequest)
            && matches!(
                kind,
                Kind::Compaction(_)
                    | Kind::DeleteRange(_)
                    | Kind::LeaseRevoke(_)
                    | Kind::Alarm(_)
                    | Kind::Downgrade(_)
            )
    }

    /// Waits until a read of this member's applied state is linearizable.
    pub async fn linearize(&self) -> Result<(), Status> {
        self.handle.linearize().await.map_err(|error| {
            Metrics::count(&self.member.metrics.reads_failed);
            to_status(error)
        })
    }

    /// Waits until this member may serve clients after a start: its applied state then contains
    /// everything that it had acknowledged before. Without a leader the wait ends after a timeout,
    /// and reads of the applied state may be older than that.
    pub async fn wait_caught_up(&self) {
        if *self.member.caught_up.borrow() {
            return;
        }
        let mut caught_up = self.member.caught_up.subscribe();
        // The sender belongs to the member and is never dropped before it.
        let _ = caught_up.wait_for(|done| *done).await;
    }

    /// Refuses a request that learners do not serve.
    pub fn refuse_learner(&self) -> Result<(), Status> {
        if self.is_learner() { Err(rpc_errors::not_for_learner()) } else { Ok(()) }
    }

    /// Whether this member is a learner. A joining member is not in its own member list before it
    /// has received the data.
    pub fn is_learner(&self) -> bool {
        let state = self.member.state.read();
        state.members.get(self.member.id()).is_some_and(|member| member.is_learner)
    }
}

/// Checks a caller's permission against the applied state before a request is proposed.
pub fn check_permission(
    state: &State,
    caller: &Caller,
    check: impl FnOnce(PermissionCheck<'_>) -> Result<(), AuthError>,
) -> Result<(), Status> {
    check(PermissionCheck { auth: &state.auth, leases: &state.leases, caller }).map_err(to_status)
}

/// The error for a reply of the wrong type, which would be a bug.
pub fn unexpected(reply: &Reply) -> Status {
    Status::internal(format!("unexpected reply {reply:?}"))
}
