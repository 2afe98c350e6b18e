//! An etcd server: raft consensus, the multi-version key space, and etcd's v3 API.
//!
//! The modules form layers: each imports only modules of lower layers. `ARCHITECTURE.md` lists the
//! layers, and a test of the root crate (`tidy`) enforces them. The replicated state is the crate
//! [`state`], which uses no clock, socket, thread or random number.

pub mod api;
pub mod authn;
pub mod backup;
pub mod bootstrap;
pub mod config;
pub mod consensus;
mod context;
pub mod doctor;
mod maintenance;
pub mod metrics;
pub mod net;
pub mod rpc_errors;
pub mod rpc_methods;
mod server;
#[cfg(test)]
mod simulation;
pub mod storage;
pub mod util;
pub mod watch;

pub use bootstrap::Error;
pub use config::Config;
pub use maintenance::memory::{StartOverLimit, watch_start};
pub use server::Server;
pub use state;

/// The allocator of the whole program. It stands here because the root crate is not optimised.
#[global_allocator]
static ALLOCATOR: os::Allocator = os::Allocator;
