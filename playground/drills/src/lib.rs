//! Drills: a fault, a claim about its effect, and a verdict.
//!
//! A drill is a TOML file ([`format`]); those that come with the program are in [`catalogue`].
//! [`run`] carries it out on a cluster as a client of the supervisor, in the order that
//! [`state_machine`] decides, while [`workload`] sends requests all the time and, if the drill has
//! one, an application of [`applications`] or the user's
//! [`program`] uses the cluster. [`judge`] compares expectations with
//! observations, the crate `history` checks that clients saw a consistent store, and [`report`]
//! writes the result.
//!
//! # Invariants
//! - However a drill ends, the cluster is restored ([`run::rollback`]). If the program dies first,
//!   the file of [`run::run_lock`] tells the next one what to restore.
//! - A drill uses the supervisor like any other client. What it cannot do, a user cannot do.

pub mod applications;
pub mod catalogue;
pub mod format;
pub mod judge;
pub mod placement;
pub mod program;
pub mod report;
pub mod run;
pub mod state_machine;
pub mod workload;

pub use format::Drill;
pub use report::Report;

/// `1 key`, `3 keys`.
fn counted(count: i64, noun: &str) -> String {
    if count == 1 { format!("1 {noun}") } else { format!("{count} {noun}s") }
}
