//! The load generator: measures the calls of clients on any etcd v3 cluster, and compares engines.
//!
//! [`run()`] sends the calls of one [`Workload`] and returns a [`Report`]. [`compare()`] does so on
//! temporary local clusters of two engines in alternating pairs, and returns a [`Comparison`]. Command line and
//! choice of the cluster are left to the caller.
//!
//! # Invariants
//! - With a rate, the latency of a call counts from its planned start ([`schedule`]). So calls that
//!   had to wait for slow answers before them are measured in full (no coordinated omission).
//! - All keys are below a prefix that no other run uses, and are deleted however the run ends.
//! - All calls are sent by one thread, and the report says when this thread was the limit.

mod clients;
pub mod compare;
pub mod comparison;
pub mod demo;
mod failover;
mod frames;
mod keys;
mod latency;
mod line;
mod measurement;
mod pacer;
mod progress;
mod recorder;
pub mod report;
pub mod run;
mod schedule;
mod table;
mod upkeep;
mod usage;
mod watchers;
pub mod workload;

pub use compare::compare;
pub use comparison::Comparison;
pub use progress::{Progress, Stage};
pub use report::Report;
pub use run::{BenchError, Connection, Target, run};
pub use workload::{Options, Sender, Upkeep, Workload};
