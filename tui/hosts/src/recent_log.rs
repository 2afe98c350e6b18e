//! The events in the last lines of a member's log. Pure.
//!
//! Invariant: it may begin at any time, so the absence of an event proves nothing.

use etcd_facts::event::{Event, EventKind};
use serde::{Deserialize, Serialize};

/// systemd writes this into the journal of the unit.
const KILLED_FOR_MEMORY: &str = "A process of this unit has been killed by the OOM killer.";

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentLog {
    pub events: Vec<Event>,
    /// Whether the last run that has ended was killed for lack of memory.
    pub was_killed_for_memory: bool,
}

impl RecentLog {
    /// How many lines are worth reading. A member that suffers logs each request.
    pub const LINES: usize = 3000;

    pub fn of(lines: &[String]) -> Self {
        let mut log = Self::default();
        let mut is_killed = false;
        for line in lines {
            match Event::of(line) {
                Some(event) => {
                    if event.kind == EventKind::Started {
                        log.was_killed_for_memory = std::mem::take(&mut is_killed);
                    }
                    log.events.push(event);
                }
                None => is_killed |= line.ends_with(KILLED_FOR_MEMORY),
            }
        }
        log.was_killed_for_memory |= is_killed;
        log
    }
}
