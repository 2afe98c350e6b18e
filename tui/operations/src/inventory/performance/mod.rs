//! How the members perform in one period: the times of our own requests, what each member and its host have
//! counted, and what it has logged of late.
//!
//! Invariant: all members are measured in the same period, so that a victim can be told from its culprit.

mod activity;
mod delay;
mod look;
mod timings;
mod written;

use etcd_facts::event::{Event, EventKind};
use hosts::{RecentLog, Usage};
use serde::{Deserialize, Serialize};

use super::Fact;
pub use activity::{Activity, DiskWrites};
pub use delay::{Delay, STALL_US};
pub(super) use look::{first_look, look_longer};
pub use timings::Timings;
pub use written::prefix_of;

/// Traffic from which one client may matter, in a second.
pub const HEAVY_READ_BYTES: u64 = 2_000_000;
pub const HEAVY_WRITE_BYTES: u64 = 300_000;
pub const HEAVY_REQUESTS: u64 = 1_000;
/// Older events belong to the past.
pub const RECENT_MS: u64 = 15 * 60_000;

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Performance {
    pub period_ms: u64,
    pub ended_unix_ms: u64,
    /// If not, a problem may be an accident of one moment.
    pub is_long: bool,
    pub members: Vec<MemberPerformance>,
    /// Where most of the written bytes go. It is sought only under heavy writes.
    pub written_prefix: Option<String>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct MemberPerformance {
    pub name: String,
    pub id: Option<u64>,
    pub timings: Timings,
    pub activity: Fact<Activity>,
    pub usage: Fact<Usage>,
    /// Its times are those of this machine's clock.
    pub log: Fact<RecentLog>,
}

impl MemberPerformance {
    pub fn events(&self) -> impl DoubleEndedIterator<Item = &Event> {
        self.log.known().into_iter().flat_map(|log| &log.events)
    }

    /// When it has logged such an event, oldest first.
    pub fn times_of(&self, is_meant: fn(&EventKind) -> bool) -> Vec<u64> {
        self.events().filter(|event| is_meant(&event.kind)).map(|event| event.unix_ms).collect()
    }

    /// Whether a signal kept it stopped for the whole period.
    pub fn is_paused(&self) -> bool {
        let looks = self.usage.known().map(|usage| usage.looks).unwrap_or_default();
        looks.all > 0
            && looks.stopped == looks.all
            && self.timings.echoes.iter().all(Option::is_none)
    }
}

impl Performance {
    pub(super) fn forget_key_names(&mut self) {
        self.written_prefix = None;
        for member in &mut self.members {
            if let Fact::Known(log) = &mut member.log {
                log.events.retain(|event| {
                    !matches!(event.kind, EventKind::SlowRequest(_) | EventKind::RequestStats(_))
                });
            }
        }
    }
}
