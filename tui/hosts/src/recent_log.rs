//! The events in the last lines of a member's log. Pure.
//!
//! Invariant: it may begin at any time, so the absence of an event proves nothing.

use etcd_facts::event::{Event, EventKind, KILLED_FOR_MEMORY};
use etcd_facts::log_line::LogLine;
use etcd_facts::stamp::Stamp;
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecentLog {
    pub events: Vec<Event>,
    /// Whether the last run that has ended was killed for lack of memory.
    pub was_killed_for_memory: bool,
    /// Whether its times have no zone, as with the default logger of etcd 3.4. They are read as UTC then.
    pub is_in_local_time: bool,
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
                    if log.events.is_empty() {
                        let stamp =
                            LogLine::parse(line).and_then(|line| Stamp::at_start(&line.time));
                        log.is_in_local_time = stamp.is_some_and(|stamp| !stamp.has_zone);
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_election_in_the_journal_has_the_time_of_the_journal() {
        let entry = r#"{"__REALTIME_TIMESTAMP":"1767312000000000","MESSAGE":"raft2026/01/02 09:00:00 INFO: raft.node: a1 elected leader b2 at term 5"}"#;
        let log = RecentLog::of(&[etcd_facts::log_line::bare(entry).into_owned()]);
        assert_eq!((log.events[0].unix_ms, log.is_in_local_time), (1_767_312_000_000, false));
    }

    #[test]
    fn only_the_end_of_the_last_run_counts_as_a_kill() {
        let start = "2026-01-02 15:04:05.123456 I | etcdmain: etcd Version: 3.4.23".to_owned();
        let kill = format!("etcd.service: {KILLED_FOR_MEMORY}");
        let mut lines = vec![start.clone(), kill, start.clone()];
        let log = RecentLog::of(&lines);
        assert!(
            log.was_killed_for_memory && log.is_in_local_time && log.events.len() == 2,
            "{log:?}"
        );
        lines.push(start);
        assert!(!RecentLog::of(&lines).was_killed_for_memory);
    }
}
