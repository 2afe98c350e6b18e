//! Rests between the steps of work on the disk that nobody waits for.
//!
//! The members of a cluster begin such work at the same entry of the log. In one piece it would
//! delay the writes and watch events of that moment on all of them.
//!
//! # Invariant
//! A rest has a limit, so that the caller soon notices when its work has become urgent.

use std::time::Duration;

use crate::util::simulated;

/// A rest is so many times as long as the step before it.
pub(crate) const REST_PER_STEP: u32 = 7;
const REST_MAX: Duration = Duration::from_millis(50);

/// Rests after a step that took this long, and returns the length of the rest.
pub(crate) fn rest_after(step: Duration) -> Duration {
    let rest = REST_MAX.min(step * simulated::size(REST_PER_STEP as usize, 0) as u32);
    std::thread::sleep(rest);
    rest
}
