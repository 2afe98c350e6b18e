//! General-purpose helpers that know nothing of raft or the applied state; any module may use them.

pub mod client_threads;
pub mod faults;
#[cfg(any(test, feature = "fuzz"))]
pub(crate) mod fuzz;
pub mod go_format;
pub mod mailbox;
pub mod memory_limit;
pub mod per_thread;
pub mod pieces;
pub mod planted;
pub mod poll_times;
pub mod prometheus;
pub mod runtime;
pub mod sharded;
pub mod signal;
pub mod simulated;
mod spread;
pub mod tally;
pub mod task;
pub mod turns;
pub mod wall_clock;
pub mod when_woken;
