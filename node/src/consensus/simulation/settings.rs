//! The parameters of one simulated history, drawn from its seed.

use super::PlantedBug;
use super::random::Random;
use crate::consensus::catch_up::{LogLimits, Retention};

/// How long a proposal stays pending, in ticks.
pub const PROPOSAL_TICKS: u64 = 50;

/// The parameters of one history.
#[derive(Clone)]
pub struct Settings {
    pub seed: u64,
    pub initial_members: u64,
    pub retention: Retention,
    pub proposal_ticks: u64,
    pub bug: Option<PlantedBug>,
    /// Faults follow each other closely: quick restarts, slow disks, close elections.
    pub rapid_faults: bool,
    /// The operator removes members until one is left.
    pub shrinks: bool,
    small_messages: bool,
    pre_vote: bool,
}

impl Settings {
    pub fn of(seed: u64, bug: Option<PlantedBug>) -> Self {
        let mut random = Random::new(seed ^ 0x5e77);
        let initial_members = random.pick(&[1, 2, 2, 3, 3, 3, 3, 4, 5]);
        let (snapshot_count, catch_up) =
            random.pick(&[(0, 0), (4, 2), (4, 2), (30, 10), (500, 50)]);
        Self {
            seed,
            initial_members,
            retention: Retention { snapshot_count, catch_up },
            proposal_ticks: PROPOSAL_TICKS,
            bug,
            rapid_faults: random.chance(400),
            small_messages: random.chance(300),
            pre_vote: random.chance(700),
            shrinks: random.chance(300),
        }
    }

    /// Three members without rapid faults.
    pub fn quiet(bug: Option<PlantedBug>) -> Self {
        let retention = Retention { snapshot_count: 500, catch_up: 50 };
        let small_messages = false;
        Self {
            initial_members: 3,
            retention,
            rapid_faults: false,
            small_messages,
            ..Self::of(0, bug)
        }
    }

    pub fn has_bug(&self, bug: PlantedBug) -> bool {
        self.bug == Some(bug)
    }

    pub fn log_limits(&self) -> LogLimits {
        let limits = LogLimits::new(Some(self.retention));
        match self.small_messages {
            true => LogLimits { memory_entries: 4, window_bytes: 800, ..limits },
            false => limits,
        }
    }

    pub fn raft_config(&self, id: u64, applied: u64) -> raft::Config {
        raft::Config {
            id,
            election_tick: 10,
            heartbeat_tick: 1,
            applied,
            max_size_per_msg: if self.small_messages { 100 } else { 1 << 20 },
            max_inflight_msgs: if self.small_messages { 4 } else { 256 },
            check_quorum: true,
            pre_vote: self.pre_vote,
            batch_append: true,
            max_uncommitted_size: 1 << 20,
            max_committed_size_per_ready: if self.small_messages { 200 } else { 16 << 20 },
            ..raft::Config::default()
        }
    }
}
