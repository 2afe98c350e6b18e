//! The parameters of one simulated history, drawn from its seed.

use super::PlantedBug;
use super::random::Random;
use crate::consensus::catch_up::{LogLimits, Retention};
use crate::consensus::log_keeper::LogSizes;
use crate::consensus::wal::WalOptions;
use crate::storage::store::StoreOptions;

/// How long a proposal stays pending, in ticks.
pub const PROPOSAL_TICKS: u64 = 50;

/// With this limit, a leader holds all the log that a follower misses in a short absence.
pub const HELD_BYTES_MAX: u64 = 32 << 10;

/// The parameters of one history.
#[derive(Clone)]
pub struct Settings {
    pub seed: u64,
    pub initial_members: u64,
    pub retention: Option<Retention>,
    pub log_sizes: LogSizes,
    pub proposal_ticks: u64,
    pub bug: Option<PlantedBug>,
    /// Faults follow each other closely: quick restarts, slow disks, close elections.
    pub rapid_faults: bool,
    /// The operator removes members until one is left.
    pub shrinks: bool,
    /// Disks fill up, processes are killed at file operations, and applied states are damaged.
    pub disk_faults: bool,
    /// Most faults are of that kind.
    pub rapid_disk_faults: bool,
    /// The snapshots and the log of one member are damaged, too.
    pub destroys: bool,
    segment_bytes: u64,
    small_messages: bool,
    pre_vote: bool,
}

impl Settings {
    pub fn of(seed: u64, bug: Option<PlantedBug>) -> Self {
        let mut random = Random::new(seed ^ 0x5e77);
        let initial_members = random.pick(&[1, 2, 2, 3, 3, 3, 3, 4, 5]);
        let retention = random.pick(&[Some((0, 0)), Some((4, 2)), Some((30, 10)), None, None]);
        let disk_faults = random.chance(600);
        Self {
            seed,
            initial_members,
            retention: retention
                .map(|(snapshot_count, catch_up)| Retention { snapshot_count, catch_up }),
            log_sizes: LogSizes {
                snapshot_after: random.pick(&[2 << 10, 6 << 10, 12 << 10]),
                snapshot_after_dropped: 2 << 10,
                kept: random.pick(&[0, 2 << 10]),
                held: random.pick(&[8 << 10, HELD_BYTES_MAX]),
                free_min: 2 << 10,
            },
            proposal_ticks: PROPOSAL_TICKS,
            bug,
            rapid_faults: random.chance(400),
            small_messages: random.chance(300),
            pre_vote: random.chance(700),
            shrinks: random.chance(300),
            disk_faults,
            destroys: disk_faults && random.chance(600),
            segment_bytes: random.pick(&[1 << 10, 4 << 10]),
            rapid_disk_faults: disk_faults && random.chance(300),
        }
    }

    /// Three members without rapid faults.
    pub fn quiet(bug: Option<PlantedBug>) -> Self {
        let retention = None;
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
        let limits = LogLimits::new(self.retention);
        match self.small_messages {
            true => LogLimits { memory_entries: 4, window_bytes: 800, ..limits },
            false => limits,
        }
    }

    pub fn wal_options(&self) -> WalOptions {
        WalOptions { segment_bytes: self.segment_bytes, ..WalOptions::default() }
    }

    pub fn store_options(&self) -> StoreOptions {
        let linger = std::time::Duration::ZERO;
        StoreOptions {
            linger,
            batch_bytes: 2 << 10,
            pending_limit: 8 << 10,
            ..StoreOptions::default()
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
