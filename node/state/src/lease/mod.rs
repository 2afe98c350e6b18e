//! Leases: keys attached to a lease are deleted when the lease expires or is revoked.
//!
//! # Structure
//! [`state`] is replicated: the existing leases, their granted TTL and the keys attached to them.
//! It contains no time, so that every member that applies the same log gets the same state.
//! [`lessor`] tracks the expiry times and runs on the leader only. It reports expired leases; the
//! leader then proposes their revocation, and each lease ends on all members when that entry is
//! applied.
//!
//! # Invariant
//! A lease ends no earlier than its TTL after the last successful renewal. Once the leader has
//! found it expired, no renewal succeeds.
//!
//! # What the caller does
//! The caller chooses an id for a request with id 0, raises a short TTL to [`minimum_ttl`] before
//! the grant is proposed (so that the log contains the granted TTL), and proposes revocations.

pub mod checkpoint;
pub mod lessor;
pub mod state;

use std::time::Duration;

pub use lessor::Lessor;
pub use state::Leases;

/// Maximum TTL in seconds.
pub const MAXIMUM_TTL: i64 = 9_000_000_000;

/// Errors of lease requests. The texts are etcd's: clients map errors by text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum LeaseError {
    #[error("etcdserver: lease already exists")]
    Exists,
    #[error("etcdserver: requested lease not found")]
    NotFound,
    #[error("etcdserver: too large lease TTL")]
    TtlTooLarge,
    #[error("etcdserver: not leader")]
    NotLeader,
}

/// Minimum TTL in seconds, 1.5 election timeouts as in etcd: a shorter lease could expire while a
/// leader is elected.
pub fn minimum_ttl(election_timeout: Duration) -> i64 {
    let millis = election_timeout.as_millis().saturating_mul(3).div_ceil(2);
    let seconds = millis.div_ceil(1000);
    i64::try_from(seconds).unwrap_or(MAXIMUM_TTL).max(1)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimum_ttl_is_one_and_a_half_election_timeouts_in_whole_seconds() {
        assert_eq!(minimum_ttl(Duration::from_millis(1000)), 2);
        assert_eq!(minimum_ttl(Duration::from_millis(2000)), 3);
        assert_eq!(minimum_ttl(Duration::from_millis(2001)), 4);
        assert_eq!(minimum_ttl(Duration::from_millis(100)), 1);
        assert_eq!(minimum_ttl(Duration::ZERO), 1);
        assert_eq!(minimum_ttl(Duration::MAX), MAXIMUM_TTL);
    }

    #[test]
    fn error_texts_are_those_clients_map() {
        assert_eq!(LeaseError::Exists.to_string(), "etcdserver: lease already exists");
        assert_eq!(LeaseError::NotFound.to_string(), "etcdserver: requested lease not found");
        assert_eq!(LeaseError::TtlTooLarge.to_string(), "etcdserver: too large lease TTL");
        assert_eq!(LeaseError::NotLeader.to_string(), "etcdserver: not leader");
    }
}
