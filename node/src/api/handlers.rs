//! The handler of each gRPC method, with the decoding of its request and the encoding of its
//! response.
//!
//! This table replaces tonic's generated servers, which allocate buffers per call and duplicate
//! the framing code per method. [`super::route`] checks permissions and counts the calls.

use bytes::Bytes;
use futures::future::{self, BoxFuture};
use futures::{FutureExt as _, Stream};
use prost::Message;
use proto::etcdserverpb::auth_server::Auth;
use proto::etcdserverpb::cluster_server::Cluster;
use proto::etcdserverpb::kv_server::Kv;
use proto::etcdserverpb::lease_server::Lease;
use proto::etcdserverpb::maintenance_server::Maintenance;
use proto::health::health_server::Health;
use proto::v3electionpb::election_server::Election;
use proto::v3lockpb::lock_server::Lock;
use tonic::body::Body;
use tonic::codec::{Codec as _, EncodeBody};
use tonic::{Request, Response, Status};

use super::route::receive_limit;
use super::{Service, packed, request_body};
use crate::rpc_methods::{
    AUTH, CLUSTER, ELECTION, HEALTH, KV, LEASE, LOCK, MAINTENANCE, RpcMethod, WATCH,
};

type Answer = Result<http::Response<Body>, Status>;

/// Answers the calls of one method.
pub enum Handler {
    /// Takes the only message of the request, still encoded.
    Message(fn(&Service, Request<Bytes>) -> BoxFuture<'_, Answer>),
    /// Takes a body with any number of messages.
    Stream(fn(&Service, Request<Body>) -> BoxFuture<'_, Answer>),
}

macro_rules! unary {
    ($method:path) => {
        Handler::Message(|service, request| call(service, request, $method, packed::into_http))
    };
}

macro_rules! server_stream {
    ($method:path) => {
        Handler::Message(|service, request| call(service, request, $method, encode_stream))
    };
}

/// The handler of a method. Every method of [`crate::rpc_methods`] has one.
pub fn find(method: &RpcMethod) -> Option<Handler> {
    Some(match (method.service, method.name) {
        (KV, "Range") => unary!(Kv::range),
        (KV, "RangeStream") => server_stream!(Kv::range_stream),
        (KV, "Put") => unary!(Kv::put),
        (KV, "DeleteRange") => unary!(Kv::delete_range),
        (KV, "Txn") => unary!(Kv::txn),
        (KV, "Compact") => unary!(Kv::compact),
        (WATCH, "Watch") => Handler::Stream(watch),
        (LEASE, "LeaseGrant") => unary!(Lease::lease_grant),
        (LEASE, "LeaseRevoke") => unary!(Lease::lease_revoke),
        (LEASE, "LeaseKeepAlive") => Handler::Stream(lease_keep_alive),
        (LEASE, "LeaseTimeToLive") => unary!(Lease::lease_time_to_live),
        (LEASE, "LeaseLeases") => unary!(Lease::lease_leases),
        (CLUSTER, "MemberAdd") => unary!(Cluster::member_add),
        (CLUSTER, "MemberRemove") => unary!(Cluster::member_remove),
        (CLUSTER, "MemberUpdate") => unary!(Cluster::member_update),
        (CLUSTER, "MemberList") => unary!(Cluster::member_list),
        (CLUSTER, "MemberPromote") => unary!(Cluster::member_promote),
        (MAINTENANCE, "Alarm") => unary!(Maintenance::alarm),
        (MAINTENANCE, "Status") => unary!(Maintenance::status),
        (MAINTENANCE, "Defragment") => unary!(Maintenance::defragment),
        (MAINTENANCE, "Hash") => unary!(Maintenance::hash),
        (MAINTENANCE, "HashKV") => unary!(Maintenance::hash_kv),
        (MAINTENANCE, "Snapshot") => server_stream!(Maintenance::snapshot),
        (MAINTENANCE, "MoveLeader") => unary!(Maintenance::move_leader),
        (MAINTENANCE, "Downgrade") => unary!(Maintenance::downgrade),
        (AUTH, "AuthEnable") => unary!(Auth::auth_enable),
        (AUTH, "AuthDisable") => unary!(Auth::auth_disable),
        (AUTH, "AuthStatus") => unary!(Auth::auth_status),
        (AUTH, "Authenticate") => unary!(Auth::authenticate),
        (AUTH, "UserAdd") => unary!(Auth::user_add),
        (AUTH, "UserGet") => unary!(Auth::user_get),
        (AUTH, "UserList") => unary!(Auth::user_list),
        (AUTH, "UserDelete") => unary!(Auth::user_delete),
        (AUTH, "UserChangePassword") => unary!(Auth::user_change_password),
        (AUTH, "UserGrantRole") => unary!(Auth::user_grant_role),
        (AUTH, "UserRevokeRole") => unary!(Auth::user_revoke_role),
        (AUTH, "RoleAdd") => unary!(Auth::role_add),
        (AUTH, "RoleGet") => unary!(Auth::role_get),
        (AUTH, "RoleList") => unary!(Auth::role_list),
        (AUTH, "RoleDelete") => unary!(Auth::role_delete),
        (AUTH, "RoleGrantPermission") => unary!(Auth::role_grant_permission),
        (AUTH, "RoleRevokePermission") => unary!(Auth::role_revoke_permission),
        (LOCK, "Lock") => unary!(Lock::lock),
        (LOCK, "Unlock") => unary!(Lock::unlock),
        (ELECTION, "Campaign") => unary!(Election::campaign),
        (ELECTION, "Proclaim") => unary!(Election::proclaim),
        (ELECTION, "Leader") => unary!(Election::leader),
        (ELECTION, "Observe") => server_stream!(Election::observe),
        (ELECTION, "Resign") => unary!(Election::resign),
        (HEALTH, "Check") => unary!(Health::check),
        (HEALTH, "Watch") => server_stream!(Health::watch),
        _ => return None,
    })
}

fn call<'a, Q: Message + Default + 'static, A: 'static>(
    service: &'a Service,
    request: Request<Bytes>,
    method: impl FnOnce(&'a Service, Request<Q>) -> BoxFuture<'a, Result<Response<A>, Status>>,
    encode: fn(Response<A>) -> Answer,
) -> BoxFuture<'a, Answer> {
    let (metadata, extensions, bytes) = request.into_parts();
    match proto::codec::decode(bytes) {
        Ok(message) => {
            let response = method(service, Request::from_parts(metadata, extensions, message));
            response.map(move |response| encode(response?)).boxed()
        }
        Err(error) => future::err(error).boxed(),
    }
}

fn encode_stream<A: Message + 'static>(
    response: Response<impl Stream<Item = Result<A, Status>> + Send + 'static>,
) -> Answer {
    let encoder = proto::codec::Codec::<A, ()>::default().encoder();
    let (messages, limit) = (response.into_inner(), Some(packed::SEND_BYTES_MAX));
    let body = EncodeBody::new_server(encoder, messages, None, Default::default(), limit);
    Ok(packed::grpc_response(Body::new(body)))
}

fn watch(service: &Service, request: Request<Body>) -> BoxFuture<'_, Answer> {
    let request = request.map(|body| request_body::messages(body, receive_limit(service)));
    future::ready(super::watch::open(service, request).map(packed::grpc_response)).boxed()
}

fn lease_keep_alive(service: &Service, request: Request<Body>) -> BoxFuture<'_, Answer> {
    let request = request.map(|body| request_body::messages(body, receive_limit(service)));
    service.lease_keep_alive(request).map(|response| encode_stream(response?)).boxed()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rpc_methods::{Flow, METHODS};

    #[test]
    fn every_method_has_a_handler_for_its_kind_of_request() {
        for method in METHODS {
            let takes_stream = find(method).map(|handler| matches!(handler, Handler::Stream(_)));
            assert_eq!(takes_stream, Some(method.flow == Flow::BidiStream), "{method:?}");
        }
    }
}
