//! How long a host may take. Emergencies happen on overloaded hosts, so the default is generous.
//!
//! Invariant: the timeout is only raised. Like ssh's connections, it is shared by all sessions.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

/// A host that has not responded for this long is reported as slow.
pub const SLOW_AFTER: Duration = Duration::from_secs(5);
const DEFAULT_SECONDS: u64 = 120;
const SECONDS_MAX: u64 = 24 * 3600;

static REQUESTED: AtomicU64 = AtomicU64::new(0);

/// Takes `--command-timeout`.
pub fn raise_timeout(timeout: Duration) {
    REQUESTED.fetch_max(timeout.as_secs().min(SECONDS_MAX), Relaxed);
}

/// `default`, or the user's timeout if that is longer.
pub fn seconds_or(default: u64) -> u64 {
    default.max(REQUESTED.load(Relaxed))
}

/// The limit of an inspection, and of each wait in a script.
pub fn host_timeout() -> Duration {
    Duration::from_secs(seconds_or(DEFAULT_SECONDS))
}
