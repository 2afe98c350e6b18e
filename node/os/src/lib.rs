//! All that differs between Linux and other Unix systems. No other crate reads the local `/proc` or is
//! compiled differently for a system.
//!
//! Invariant: without Linux, a function takes a portable way, returns "unknown", or fails with
//! [`NeedsLinux`]. The portable way is compiled on Linux too, where [`PORTABLE_VARIABLE`] selects it.

#![cfg_attr(not(target_os = "linux"), allow(unused_variables, reason = "only Linux uses them"))]

pub mod authorities;
pub mod control_group;
pub mod descriptors;
pub mod disk;
pub mod keeper;
pub mod lifeline;
pub mod process;
pub mod process_tree;
mod procfs;
mod reopenable;
pub mod socket;
pub mod tcp_table;
pub mod usage;

use std::sync::LazyLock;

#[cfg(target_os = "linux")]
pub use mimalloc::MiMalloc as Allocator;
pub use reopenable::Reopenable;
#[cfg(not(target_os = "linux"))]
pub use std::alloc::System as Allocator;

/// Tests set this to take the portable way on Linux. A name that began with `ETCD_` would not reach nodes.
pub const PORTABLE_VARIABLE: &str = "_ETCD_TUI_PORTABLE";

/// Whether the calls and files that only Linux has are used.
pub fn is_linux() -> bool {
    static IS_LINUX: LazyLock<bool> = LazyLock::new(|| {
        cfg!(target_os = "linux") && std::env::var_os(PORTABLE_VARIABLE).is_none()
    });
    *IS_LINUX
}

/// The refusal of a feature on another system.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{feature} needs Linux")]
pub struct NeedsLinux {
    feature: &'static str,
}

impl From<NeedsLinux> for std::io::Error {
    fn from(refusal: NeedsLinux) -> Self {
        Self::new(std::io::ErrorKind::Unsupported, refusal)
    }
}

/// Fails on other systems. `feature` is the subject of the sentence.
pub fn require_linux(feature: &'static str) -> Result<(), NeedsLinux> {
    if is_linux() { Ok(()) } else { Err(NeedsLinux { feature }) }
}
