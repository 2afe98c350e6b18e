//! Every error that a client can receive, as a gRPC status with etcd's code and text.
//!
//! Clients distinguish errors by their text, so the texts are exactly etcd's. Most error types
//! contain that text themselves; only their code is defined here.

use tonic::{Code, Status};

use crate::authn::password::PasswordError;
use crate::consensus::handle::ConsensusError;
use crate::metrics::rpc_counts::code_name;
use crate::state::apply::ApplyError;
use crate::state::auth::AuthError;
use crate::state::lease::LeaseError;
use crate::state::membership::ClusterError;
use crate::state::membership::version::DowngradeError;
use crate::state::mvcc::KvError;

/// An error with a gRPC code.
pub trait WireError: std::fmt::Display {
    /// etcd's gRPC code for the error.
    fn code(&self) -> Code;
}

/// Converts an error to a status with its text.
pub fn to_status(error: impl WireError) -> Status {
    Status::new(error.code(), error.to_string())
}

/// Formats a status as Go's gRPC library does; used as the cancel reason of a watch.
pub fn go_text(status: &Status) -> String {
    format!("rpc error: code = {} desc = {}", code_name(status.code()), status.message())
}

impl WireError for KvError {
    fn code(&self) -> Code {
        match self {
            Self::EmptyKey
            | Self::KeyNotFound
            | Self::ValueProvided
            | Self::LeaseProvided
            | Self::TooManyOps
            | Self::DuplicateKey
            | Self::InvalidSortOption => Code::InvalidArgument,
            Self::LeaseNotFound => Code::NotFound,
            Self::Compacted | Self::FutureRevision => Code::OutOfRange,
            Self::Installing => Code::Unavailable,
            Self::History(_) => Code::DataLoss,
        }
    }
}

impl WireError for LeaseError {
    fn code(&self) -> Code {
        match self {
            Self::Exists => Code::FailedPrecondition,
            Self::NotFound => Code::NotFound,
            Self::TtlTooLarge => Code::OutOfRange,
            Self::NotLeader => Code::FailedPrecondition,
        }
    }
}

impl WireError for ClusterError {
    fn code(&self) -> Code {
        match self {
            Self::NotFound => Code::NotFound,
            Self::IdExists
            | Self::PeerUrlExists
            | Self::TooManyLearners
            | Self::NotLearner
            | Self::LearnerNotReady => Code::FailedPrecondition,
            // etcd declares FailedPrecondition, but its server answers Unknown (3.5.1).
            Self::NotEnoughStarted => Code::FailedPrecondition,
            Self::BadUrls => Code::InvalidArgument,
            Self::Unhealthy => Code::Unavailable,
        }
    }
}

impl WireError for DowngradeError {
    fn code(&self) -> Code {
        match self {
            Self::Format | Self::Target => Code::InvalidArgument,
            Self::InProgress | Self::NoClusterVersion => Code::FailedPrecondition,
        }
    }
}

impl WireError for ApplyError {
    fn code(&self) -> Code {
        match self {
            Self::Kv(error) => error.code(),
            Self::Lease(error) => error.code(),
            Self::Cluster(error) => error.code(),
            Self::Auth(error) => error.code(),
            Self::Downgrade(error) => error.code(),
            Self::NoSpace => Code::ResourceExhausted,
            Self::Corrupt => Code::DataLoss,
            // v2 errors have a format of their own and are not converted here.
            Self::V2(_) | Self::Unknown => Code::Unknown,
        }
    }
}

impl WireError for AuthError {
    fn code(&self) -> Code {
        match self {
            Self::UserEmpty
            | Self::RoleEmpty
            | Self::Failed
            | Self::PermissionNotGiven
            | Self::InvalidManagement
            | Self::OldRevision => Code::InvalidArgument,
            Self::PermissionDenied => Code::PermissionDenied,
            Self::InvalidToken => Code::Unauthenticated,
            Self::RootUserMissing
            | Self::RootRoleMissing
            | Self::UserExists
            | Self::UserNotFound
            | Self::RoleExists
            | Self::RoleNotFound
            | Self::RoleNotGranted
            | Self::PermissionNotGranted
            | Self::NotEnabled => Code::FailedPrecondition,
        }
    }
}

impl WireError for PasswordError {
    fn code(&self) -> Code {
        match self {
            Self::TooMany => Code::ResourceExhausted,
            Self::TooLong | Self::Failed => Code::Unknown,
        }
    }
}

impl WireError for ConsensusError {
    fn code(&self) -> Code {
        match self {
            Self::TooManyRequests => Code::ResourceExhausted,
            Self::Timeout
            | Self::TimeoutLeaderFailure
            | Self::Stopped
            | Self::NoLeader
            | Self::LeaderChanged => Code::Unavailable,
        }
    }
}

/// The error for a request whose log entry would exceed `--max-request-bytes`.
pub fn request_too_large() -> Status {
    Status::invalid_argument("etcdserver: request is too large")
}

/// The error for a client API version that is not valid text.
pub fn invalid_client_version() -> Status {
    Status::invalid_argument("etcdserver: invalid client api version")
}

/// The error for a write beyond the storage quota.
pub fn no_space() -> Status {
    to_status(ApplyError::NoSpace)
}

/// The error for a request that only a voter serves.
pub fn not_for_learner() -> Status {
    Status::failed_precondition("etcdserver: rpc not supported for learner")
}

/// The error for a request that only the leader serves.
pub fn not_leader() -> Status {
    Status::failed_precondition("etcdserver: not leader")
}

/// The error for moving leadership to a member that is not a voter.
pub fn bad_transferee() -> Status {
    Status::failed_precondition("etcdserver: bad leader transferee")
}

/// The error while there is no leader.
pub fn no_leader() -> Status {
    to_status(ConsensusError::NoLeader)
}

/// The error for a call that the stop of this member ends.
pub fn stopped() -> Status {
    to_status(ConsensusError::Stopped)
}

/// The error for a request message of `size` bytes, above the receive limit.
pub fn message_too_large(size: u64, limit: u64) -> Status {
    let text = format!("grpc: received message larger than max ({size} vs. {limit})");
    Status::resource_exhausted(text)
}

/// The status for a message that cannot be decoded, with the text of Go's gRPC.
pub fn unreadable(error: impl std::fmt::Display) -> Status {
    Status::internal(format!("grpc: error unmarshalling request: {error}"))
}
