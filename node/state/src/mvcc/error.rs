//! Errors of the key space.
//!
//! Clients map errors by text, so the texts are etcd's, prefix included. The gRPC code for each
//! text is chosen in `rpc_errors`.

use super::HistoryError;

/// Why a request was refused. A refused request changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum KvError {
    #[error("etcdserver: key is not provided")]
    EmptyKey,
    #[error("etcdserver: key not found")]
    KeyNotFound,
    #[error("etcdserver: value is provided")]
    ValueProvided,
    #[error("etcdserver: lease is provided")]
    LeaseProvided,
    #[error("etcdserver: requested lease not found")]
    LeaseNotFound,
    #[error("etcdserver: too many operations in txn request")]
    TooManyOps,
    #[error("etcdserver: duplicate key given in txn request")]
    DuplicateKey,
    #[error("etcdserver: invalid sort option")]
    InvalidSortOption,
    #[error("etcdserver: mvcc: required revision has been compacted")]
    Compacted,
    #[error("etcdserver: mvcc: required revision is a future revision")]
    FutureRevision,
    /// This member has no key space for the moment; other members can answer.
    #[error("etcdserver: this member is installing a snapshot")]
    Installing,
    /// This member cannot read its stored values; other members may be able to answer.
    #[error(transparent)]
    History(#[from] HistoryError),
}
