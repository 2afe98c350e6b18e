//! The replicated state machine: key space, leases, users, membership and v2 keys. Every member
//! computes the same state from the same log; no module here uses a clock, a disk or the network.

pub mod apply;
pub mod auth;
pub mod copy;
pub mod lease;
pub mod membership;
pub mod meta_row;
pub mod mvcc;
pub mod v2;

pub use meta_row::MetaRow;
