//! Decides when proposals wait for the batch before them, to form a larger batch.
//!
//! Each batch costs every member a message, a wake-up and a sync, whatever its size.
//!
//! # Rules
//! * Nothing waits while the whole log is committed. So a single client is never delayed, and one
//!   slow disk does not slow down the cluster.
//! * Otherwise proposals wait for this member's running sync: it could not write them earlier.
//! * At a leader whose last commit came soon after its sync, they also wait for the commit. Commit
//!   index and new entries then leave in one write. With distant followers that would add a round
//!   trip, so their leader keeps several batches in flight.
//! * No timer ends a wait. A late commit is noticed at the next input of raft, at worst at its tick.
//!
//! Pure: times are durations since any fixed moment.

use std::time::Duration;

use super::core::RaftStatus;

/// The longest time from the leader's sync to the commit that is worth waiting for.
const COMMIT_WAIT_MAX: Duration = Duration::from_millis(2);

/// See the module's documentation.
#[derive(Default)]
pub struct Batching {
    /// Whether a record went to the write-ahead log since its last sync ended.
    pub is_syncing: bool,
    /// A synced index that is not committed yet, and since when.
    uncommitted: Option<(u64, Duration)>,
    commits_soon: bool,
}

impl Batching {
    /// Whether proposals wait. Call it after each batch of inputs.
    pub fn waits(&mut self, status: RaftStatus, now: Duration) -> bool {
        if !status.is_leader {
            (self.uncommitted, self.commits_soon) = (None, false);
        }
        if let Some((index, since)) = self.uncommitted {
            let is_committed = index <= status.commit;
            let is_late = now.saturating_sub(since) > COMMIT_WAIT_MAX;
            self.commits_soon = !is_late && (self.commits_soon || is_committed);
            self.uncommitted.take_if(|_| is_committed);
        }
        if status.commit >= status.last_index {
            return false;
        }
        if !self.is_syncing {
            self.uncommitted.get_or_insert((status.last_index, now));
        }
        self.is_syncing || self.commits_soon
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The decisions of a member with an idle disk, for each commit index, last index and time in ms.
    fn waits<const N: usize>(is_leader: bool, steps: [(u64, u64, u64); N]) -> [bool; N] {
        let mut batching = Batching::default();
        steps.map(|(commit, last_index, ms)| {
            let status = RaftStatus { is_leader, commit, last_index, ..RaftStatus::default() };
            batching.waits(status, Duration::from_millis(ms))
        })
    }

    #[test]
    fn after_a_quick_commit_only_a_leader_waits_for_the_next_one() {
        let steps = [(0, 1, 0), (1, 1, 1), (1, 2, 50), (1, 2, 51), (2, 2, 51)];
        assert_eq!(waits(true, steps), [false, false, true, true, false]);
        assert_eq!(waits(false, steps), [false; 5]);
    }

    #[test]
    fn the_wait_ends_when_the_followers_stop_answering() {
        let steps = [(0, 1, 0), (1, 1, 1), (1, 2, 1), (1, 2, 4), (1, 3, 4)];
        assert_eq!(waits(true, steps), [false, false, true, false, false]);
    }

    #[test]
    fn frequent_commits_of_distant_followers_are_not_taken_for_quick_ones() {
        let steps = std::array::from_fn(|ms| (ms as u64, ms as u64 + 10, ms as u64));
        assert_eq!(waits(true, steps), [false; 40]);
    }
}
