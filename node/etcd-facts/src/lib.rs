//! What we know about etcd: how its versions differ, and what its logs mean. Pure.
//!
//! Invariant: a fact cites etcd's source, or is tested on what a real etcd has written.

mod behaviour;
pub mod envelope;
pub mod event;
pub mod exit;
mod flags;
pub mod log_line;
pub mod stamp;
mod version;

pub use behaviour::Behaviour;
pub use flags::FLAGS;
pub use version::{NoVersion, Version};
