//! Protobuf types: etcd's client API, the protocol between members, and the raft log's commands.
//!
//! The crate contains generated code and its gRPC [`codec`]. The `.proto` files document the
//! fields. `bytes` fields are decoded as [`bytes::Bytes`], which share the receive buffer. Copy a
//! field before storing it, or the whole buffer stays in memory.

#![allow(clippy::all, clippy::unwrap_used)]

mod call;
pub mod codec;

/// Key-value pairs and events.
pub mod mvccpb {
    include!("../generated/mvccpb.rs");
}

/// Users, roles and permissions.
pub mod authpb {
    include!("../generated/authpb.rs");
}

/// etcd's v3 client API.
pub mod etcdserverpb {
    include!("../generated/etcdserverpb.rs");
}

/// etcd's server-side Lock service.
pub mod v3lockpb {
    include!("../generated/v3lockpb.rs");
}

/// etcd's server-side Election service.
pub mod v3electionpb {
    include!("../generated/v3electionpb.rs");
}

/// The standard gRPC health service.
pub mod health {
    include!("../generated/grpc.health.v1.rs");
}

/// The protocol between members.
pub mod peer {
    include!("../generated/etcdtuipeer.rs");
}

/// The commands in the raft log.
pub mod command {
    include!("../generated/etcdtuicommand.rs");
}

/// Commands, stored rows and events of the v2 API.
pub mod v2 {
    include!("../generated/v2.rs");
}

/// Descriptors of all these types, as an encoded `FileDescriptorSet`.
pub const DESCRIPTORS: &[u8] = include!("../generated/descriptors.rs");
