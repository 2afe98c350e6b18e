//! Lease checkpoints: record the remaining TTL of long leases in the log, as etcd does.
//!
//! A new leader does not know when a lease was last renewed and starts it with its full TTL. With
//! frequent leader changes, a long lease that is no longer renewed would never expire. With
//! checkpoints, the leader records every [`INTERVAL`] the remaining TTL of leases that have more
//! than that left, and the next leader continues from there.
//!
//! # Invariant
//! A checkpoint never shortens a lease after an acknowledged renewal: if the lease has a checkpoint
//! ([`Checkpoints::generation`]), it is cleared through the log before the renewal is acknowledged.
//!
//! Pure, like the lessor it belongs to: time is an argument.

use std::collections::{BTreeSet, HashMap};
use std::time::Duration;

/// Time between two checkpoints of a lease, as in etcd.
pub const INTERVAL: Duration = Duration::from_secs(300);

/// Leases with a checkpoint, and the times when the next checkpoints are due.
#[derive(Clone, Debug, Default)]
pub struct Checkpoints {
    enabled: bool,
    due: BTreeSet<(Duration, i64)>,
    at: HashMap<i64, Duration>,
    generations: HashMap<i64, u64>,
    generation: u64,
}

impl Checkpoints {
    /// Creates new checkpoints only if `enabled`. Existing ones are honored in any case.
    pub fn new(enabled: bool) -> Self {
        Self { enabled, ..Self::default() }
    }

    /// Schedules the next checkpoint of a lease that has `left` of its TTL, unless one is
    /// scheduled.
    pub fn plan(&mut self, id: i64, left: Duration, now: Duration) {
        if self.enabled && left > INTERVAL && !self.at.contains_key(&id) {
            let time = now.saturating_add(INTERVAL);
            self.at.insert(id, time);
            self.due.insert((time, id));
        }
    }

    /// Removes and returns the leases whose checkpoint is due, at most `limit`. The caller must
    /// schedule each again.
    pub fn take_due(&mut self, now: Duration, limit: usize) -> Vec<i64> {
        let mut ids = Vec::new();
        while ids.len() < limit
            && let Some(&(time, id)) = self.due.first()
            && time <= now
        {
            self.due.remove(&(time, id));
            self.at.remove(&id);
            ids.push(id);
        }
        ids
    }

    /// Records that a checkpoint of this lease was proposed or applied.
    pub fn record(&mut self, id: i64) {
        self.generation += 1;
        self.generations.insert(id, self.generation);
    }

    /// The generation of the checkpoint that must be cleared before the lease may be renewed.
    pub fn generation(&self, id: i64) -> Option<u64> {
        self.generations.get(&id).copied()
    }

    /// Records that the checkpoint of this generation was cleared. A newer one remains.
    pub fn cleared(&mut self, id: i64, generation: u64) {
        if self.generations.get(&id) == Some(&generation) {
            self.generations.remove(&id);
        }
    }

    /// Removes a lease that has ended.
    pub fn forget(&mut self, id: i64) {
        if let Some(time) = self.at.remove(&id) {
            self.due.remove(&(time, id));
        }
        self.generations.remove(&id);
    }

    /// Removes all leases.
    pub fn clear(&mut self) {
        self.due.clear();
        self.at.clear();
        self.generations.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::super::Lessor;
    use super::*;

    const LONG: i64 = 1000;

    fn seconds(seconds: u64) -> Duration {
        Duration::from_secs(seconds)
    }

    fn leader() -> Lessor {
        let mut lessor = Lessor::new(10).with_checkpoints(true);
        lessor.promote(seconds(0), seconds(0), [(1, LONG), (2, 200)]);
        lessor
    }

    #[test]
    fn only_long_leases_get_checkpoints_at_every_interval() {
        let mut lessor = leader();
        assert_eq!(lessor.checkpoints(seconds(299)), []);
        assert_eq!(lessor.checkpoints(seconds(300)), [(1, 700)]);
        assert_eq!(lessor.checkpoints(seconds(301)), []);
        assert_eq!(lessor.checkpoints(seconds(600)), [(1, 400)]);
        assert_eq!(lessor.checkpoints(seconds(900)), [(1, 100)]);
        // The remaining TTL is too short for another checkpoint.
        assert_eq!(lessor.checkpoints(seconds(1200)), []);
    }

    #[test]
    fn without_the_feature_gate_there_are_no_checkpoints() {
        let mut lessor = Lessor::new(10);
        lessor.promote(seconds(0), seconds(0), [(1, LONG)]);
        assert_eq!(lessor.checkpoints(seconds(400)), []);
        assert_eq!(lessor.checkpoint_generation(1), None);
    }

    #[test]
    fn the_next_leader_continues_from_the_checkpoint() {
        let mut lessor = leader();
        lessor.promote(seconds(50), seconds(1), [(1, LONG), (2, 200)]);
        lessor.resume(1, 700, seconds(51));
        assert_eq!(lessor.remaining(1, seconds(50)), Some(701));
        assert_eq!(lessor.remaining(2, seconds(50)), Some(201));
        assert_eq!(lessor.tick(seconds(751)), [2, 1]);
        // A checkpoint above the granted TTL is ignored, and so is one of an unknown lease.
        lessor.resume(2, 9_999, seconds(0));
        assert_eq!(lessor.remaining(2, seconds(0)), Some(251));
        lessor.resume(3, 10, seconds(0));
        assert_eq!(lessor.remaining(3, seconds(0)), None);
    }

    #[test]
    fn a_checkpoint_must_be_cleared_before_a_renewal() {
        let mut lessor = leader();
        assert_eq!(lessor.checkpoint_generation(1), None);
        lessor.checkpoints(seconds(300));
        let first = lessor.checkpoint_generation(1).unwrap();
        // Another checkpoint is recorded between the request and its result.
        lessor.checkpoints(seconds(600));
        lessor.checkpoint_cleared(1, first);
        let second = lessor.checkpoint_generation(1).unwrap();
        lessor.checkpoint_cleared(1, second);
        assert_eq!(lessor.checkpoint_generation(1), None);
        assert_eq!(lessor.renew(1, seconds(600)), Ok(LONG));
        assert_eq!(lessor.checkpoints(seconds(900)), [(1, 700)]);
        lessor.revoked(1);
        assert_eq!(lessor.checkpoint_generation(1), None);
        assert_eq!(lessor.checkpoints(seconds(5000)), []);
    }

    #[test]
    fn a_lease_renewed_near_its_expiry_gets_checkpoints_again() {
        let mut lessor = leader();
        for time in [300, 600, 900] {
            lessor.checkpoints(seconds(time));
        }
        assert_eq!(lessor.renew(1, seconds(950)), Ok(LONG));
        assert_eq!(lessor.checkpoints(seconds(1249)), []);
        assert_eq!(lessor.checkpoints(seconds(1250)), [(1, 700)]);
    }
}
