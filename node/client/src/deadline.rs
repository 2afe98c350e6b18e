//! How long to wait for a cluster: the timeout that the user set, or else a usual time and some of the
//! round trips that were measured.
//!
//! Invariant: a member that answers slowly makes all limits longer, also of calls that are under way.

use crate::failure::{Failure, late};
use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// A call may need a connection, a handshake and a login before its own round trip.
const ROUND_TRIPS: u32 = 4;

#[derive(Debug, Default)]
pub struct Deadlines {
    chosen: Option<Duration>,
    /// The slowest of the recent answers.
    round_trip: Mutex<Duration>,
}

impl Deadlines {
    pub fn new(chosen: Option<Duration>) -> Self {
        Self { chosen, ..Self::default() }
    }

    /// A small call was answered after this time.
    pub fn measured(&self, took: Duration) {
        let mut round_trip = self.round_trip.lock();
        *round_trip = took.max(*round_trip * 15 / 16);
    }

    pub fn round_trip(&self) -> Duration {
        *self.round_trip.lock()
    }

    /// The limit of a call that needs `usual` at most on a fast link.
    pub fn limit(&self, usual: Duration) -> Duration {
        self.chosen.unwrap_or_else(|| usual + self.round_trip() * ROUND_TRIPS)
    }

    pub async fn within<T>(
        &self,
        usual: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        let (started, mut call) = (Instant::now(), std::pin::pin!(call));
        loop {
            let limit = self.limit(usual);
            match timeout_at(started + limit, &mut call).await {
                Ok(answer) => return Ok(answer?.into_inner()),
                Err(_) if self.limit(usual) > limit => {}
                Err(_) => return Err(late(limit)),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);

    #[test]
    fn limits_follow_the_round_trip_unless_the_user_has_set_one() {
        let deadlines = Deadlines::default();
        deadlines.measured(SECOND);
        assert_eq!(deadlines.limit(5 * SECOND), 9 * SECOND);
        (0..200).for_each(|_| deadlines.measured(Duration::from_millis(1)));
        assert!(deadlines.limit(5 * SECOND) < 6 * SECOND, "a slow answer is forgotten");
        let chosen = Deadlines::new(Some(20 * SECOND));
        chosen.measured(SECOND);
        assert_eq!(chosen.limit(SECOND), 20 * SECOND);
    }
}
