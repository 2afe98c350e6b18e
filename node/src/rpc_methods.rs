//! Table of the gRPC methods for clients: name, message flow, required permission, and whether a
//! proxy may retry them.
//!
//! # Invariant
//! A method that is not in the table is refused, even if a service implements it. Tests compare the
//! table with the services in the `.proto` files.

use tonic::Status;

/// The permission that a method requires while authentication is on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Permission {
    /// None.
    Open,
    /// Any authenticated user.
    Authenticated,
    /// The role `root`.
    Admin,
    /// Depends on the request's content; the handler checks it.
    ByContent,
}

/// How a method's messages flow.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flow {
    /// One request, one response. Changes nothing, so a proxy may retry it.
    Read,
    /// One request, one response. May change something, so a proxy never retries it once it may
    /// have reached a member.
    Write,
    /// One request, a stream of responses.
    ServerStream,
    /// A stream in both directions.
    BidiStream,
}

/// A gRPC method.
#[derive(Debug, PartialEq, Eq)]
pub struct RpcMethod {
    pub service: &'static str,
    pub name: &'static str,
    pub flow: Flow,
    pub permission: Permission,
}

use Flow::{BidiStream, Read, ServerStream, Write};
use Permission::{Admin, Authenticated, ByContent, Open};

const fn method(
    service: &'static str,
    name: &'static str,
    flow: Flow,
    permission: Permission,
) -> RpcMethod {
    RpcMethod { service, name, flow, permission }
}

pub const KV: &str = "etcdserverpb.KV";
pub const WATCH: &str = "etcdserverpb.Watch";
pub const LEASE: &str = "etcdserverpb.Lease";
pub const CLUSTER: &str = "etcdserverpb.Cluster";
pub const MAINTENANCE: &str = "etcdserverpb.Maintenance";
pub const AUTH: &str = "etcdserverpb.Auth";
pub const LOCK: &str = "v3lockpb.Lock";
pub const ELECTION: &str = "v3electionpb.Election";
pub const HEALTH: &str = "grpc.health.v1.Health";

/// Every method of every service, in the order in which `/metrics` lists them.
pub static METHODS: &[RpcMethod] = &[
    method(KV, "Range", Read, ByContent),
    method(KV, "RangeStream", ServerStream, ByContent),
    method(KV, "Put", Write, ByContent),
    method(KV, "DeleteRange", Write, ByContent),
    method(KV, "Txn", Write, ByContent),
    method(KV, "Compact", Write, Admin),
    method(WATCH, "Watch", BidiStream, ByContent),
    method(LEASE, "LeaseGrant", Write, Authenticated),
    method(LEASE, "LeaseRevoke", Write, ByContent),
    method(LEASE, "LeaseKeepAlive", BidiStream, Authenticated),
    method(LEASE, "LeaseTimeToLive", Read, ByContent),
    method(LEASE, "LeaseLeases", Read, ByContent),
    method(CLUSTER, "MemberAdd", Write, Admin),
    method(CLUSTER, "MemberRemove", Write, Admin),
    method(CLUSTER, "MemberUpdate", Write, Admin),
    method(CLUSTER, "MemberList", Read, Authenticated),
    method(CLUSTER, "MemberPromote", Write, Admin),
    method(MAINTENANCE, "Alarm", Write, ByContent),
    method(MAINTENANCE, "Status", Read, Authenticated),
    method(MAINTENANCE, "Defragment", Write, Admin),
    method(MAINTENANCE, "Hash", Read, Admin),
    method(MAINTENANCE, "HashKV", Read, Admin),
    method(MAINTENANCE, "Snapshot", ServerStream, Admin),
    method(MAINTENANCE, "MoveLeader", Write, Admin),
    method(MAINTENANCE, "Downgrade", Write, Admin),
    method(AUTH, "AuthEnable", Write, Admin),
    method(AUTH, "AuthDisable", Write, Admin),
    method(AUTH, "AuthStatus", Read, Open),
    method(AUTH, "Authenticate", Write, Open),
    method(AUTH, "UserAdd", Write, Admin),
    method(AUTH, "UserGet", Read, ByContent),
    method(AUTH, "UserList", Read, Admin),
    method(AUTH, "UserDelete", Write, Admin),
    method(AUTH, "UserChangePassword", Write, Admin),
    method(AUTH, "UserGrantRole", Write, Admin),
    method(AUTH, "UserRevokeRole", Write, Admin),
    method(AUTH, "RoleAdd", Write, Admin),
    method(AUTH, "RoleGet", Read, ByContent),
    method(AUTH, "RoleList", Read, Admin),
    method(AUTH, "RoleDelete", Write, Admin),
    method(AUTH, "RoleGrantPermission", Write, Admin),
    method(AUTH, "RoleRevokePermission", Write, Admin),
    // The handlers send requests to the services above, with their client's credentials.
    method(LOCK, "Lock", Write, ByContent),
    method(LOCK, "Unlock", Write, ByContent),
    method(ELECTION, "Campaign", Write, ByContent),
    method(ELECTION, "Proclaim", Write, ByContent),
    method(ELECTION, "Leader", Read, ByContent),
    method(ELECTION, "Observe", ServerStream, ByContent),
    method(ELECTION, "Resign", Write, ByContent),
    method(HEALTH, "Check", Read, Open),
    method(HEALTH, "Watch", ServerStream, Open),
];

impl RpcMethod {
    /// Finds a method by its path, `/service/name`.
    pub fn find(path: &str) -> Option<&'static Self> {
        let (service, name) = path.strip_prefix('/')?.split_once('/')?;
        METHODS.iter().find(|method| method.name == name && method.service == service)
    }

    /// The method's position in [`METHODS`]; cheaper to compare than its names.
    pub fn index(&self) -> usize {
        METHODS.iter().take_while(|method| !std::ptr::eq(*method, self)).count()
    }

    /// Whether the method has a single request and a single response.
    pub fn is_unary(&self) -> bool {
        matches!(self.flow, Read | Write)
    }
}

/// gRPC's error for a method that does not exist.
pub fn unknown_method(path: &str) -> Status {
    let (service, method) = path.trim_start_matches('/').split_once('/').unwrap_or((path, ""));
    match METHODS.iter().any(|known| known.service == service) {
        true => Status::unimplemented(format!("unknown method {method} for service {service}")),
        false => Status::unimplemented(format!("unknown service {service}")),
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    use super::*;

    #[test]
    fn the_table_has_the_methods_of_the_descriptors() {
        let set = FileDescriptorSet::decode(proto::DESCRIPTORS).unwrap();
        let mut known = 0;
        for file in &set.file {
            for service in &file.service {
                let name = format!("{}.{}", file.package(), service.name());
                // Members call this one on their own port.
                if name == "etcdtuipeer.Peer" {
                    continue;
                }
                for described in &service.method {
                    let path = format!("/{name}/{}", described.name());
                    let found = RpcMethod::find(&path).unwrap_or_else(|| panic!("no {path}"));
                    let flow = (described.client_streaming(), described.server_streaming());
                    let expected = match found.flow {
                        Read | Write => (false, false),
                        ServerStream => (false, true),
                        BidiStream => (true, true),
                    };
                    assert_eq!(flow, expected, "{path}");
                    known += 1;
                }
            }
        }
        assert!(known > 40);
        assert_eq!(known, METHODS.len());
    }

    #[test]
    fn few_methods_require_no_permission() {
        let open = METHODS.iter().filter(|method| method.permission == Open);
        let names: Vec<_> = open.map(|method| (method.service, method.name)).collect();
        assert_eq!(
            names,
            [(AUTH, "AuthStatus"), (AUTH, "Authenticate"), (HEALTH, "Check"), (HEALTH, "Watch")]
        );
    }

    #[test]
    fn unknown_methods_get_grpcs_error() {
        for (path, text) in [
            ("/etcdserverpb.KV/Drop", "unknown method Drop for service etcdserverpb.KV"),
            ("/etcdserverpb.KV/Range/", "unknown method Range/ for service etcdserverpb.KV"),
            ("/etcdserverpb.KVS/Range", "unknown service etcdserverpb.KVS"),
        ] {
            assert_eq!(RpcMethod::find(path), None);
            assert_eq!(unknown_method(path).message(), text);
        }
    }
}
