//! etcd's v2 store: a tree of directories and values with an index and a short event history.
//!
//! As in etcd, it is separate from the v3 key space; the two share only the log.
//!
//! # Invariants
//! [`store`], [`event`], [`history`] and [`rows`] are pure and replicated: every member that
//! applies the same log has the same tree, index and history, and creates the same events. Apply
//! needs no clock: each request carries its time, and nodes expire by a command that the leader
//! proposes (`maintenance::v2_expiry`).
//!
//! The HTTP API is in `api::v2`, the watchers of a member are in `watch::v2`, and its counters in
//! `metrics::v2_stats`.

pub mod error;
pub mod event;
pub mod history;
pub mod path;
pub mod rows;
pub mod store;
#[cfg(test)]
mod tests;

pub use error::{Code, Error};
pub use event::{Action, Event, View};
pub use store::{V2Outcome, V2Store};
