//! The event log of a cluster: `events.jsonl`, and subscriptions to it.
//!
//! Sequence numbers only go up, also across restarts of the supervisor, so a client that
//! reconnects can request the events it has missed. The latest events are kept in memory. Errors
//! of the file are logged and never stop the supervisor.

use protocol::EventKind;
use std::collections::VecDeque;
use std::fs::{File, OpenOptions};
use std::io::Write;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use protocol::ClusterEvent;
use tokio::sync::broadcast;

use crate::logs;

/// Events kept in memory.
const KEPT: usize = 1000;
/// Events that may wait for a slow subscriber; after that it loses the oldest.
const BEHIND_MAX: usize = 1024;

/// The event log of one cluster.
#[derive(Debug)]
pub struct EventLog {
    path: PathBuf,
    file: Option<File>,
    recent: VecDeque<ClusterEvent>,
    seq: u64,
    live: broadcast::Sender<ClusterEvent>,
}

impl EventLog {
    /// Opens the file and continues its numbering.
    pub fn open(path: &Path) -> Self {
        let lines = logs::tail(path, 0, KEPT).unwrap_or_default();
        let recent: VecDeque<ClusterEvent> =
            lines.iter().filter_map(|line| serde_json::from_str(line).ok()).collect();
        let seq = recent.iter().map(|event| event.seq).max().unwrap_or(0);
        let file = OpenOptions::new().append(true).create(true).mode(0o600).open(path);
        if let Err(error) = &file {
            tracing::warn!(%error, path = %path.display(), "events are not recorded");
        }
        let (live, _) = broadcast::channel(BEHIND_MAX);
        Self { path: path.to_owned(), file: file.ok(), recent, seq, live }
    }

    /// The number of the latest event.
    pub fn seq(&self) -> u64 {
        self.seq
    }

    /// Records a plain event.
    pub fn note(&mut self, node: Option<String>, text: String) {
        self.record(EventKind::Plain, node, text);
    }

    /// Records an event and sends it to subscribers.
    pub fn record(&mut self, kind: EventKind, node: Option<String>, text: String) {
        self.seq += 1;
        let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        let unix_ms = u64::try_from(now.as_millis()).unwrap_or(u64::MAX);
        let event = ClusterEvent { seq: self.seq, unix_ms, node, text, kind };
        tracing::info!(node = event.node.as_deref(), "{}", event.text);
        if let Some(file) = &mut self.file
            && let Ok(mut line) = serde_json::to_vec(&event)
        {
            line.push(b'\n');
            if let Err(error) = file.write_all(&line) {
                tracing::warn!(%error, "an event was not recorded");
            }
        }
        if self.recent.len() == KEPT {
            self.recent.pop_front();
        }
        self.recent.push_back(event.clone());
        // Fails if there are no subscribers.
        let _ = self.live.send(event);
    }

    /// The kept events after `since`, and a channel with the following ones.
    pub fn subscribe(&self, since: u64) -> (Vec<ClusterEvent>, broadcast::Receiver<ClusterEvent>) {
        let missed = self.recent.iter().filter(|event| event.seq > since).cloned().collect();
        (missed, self.live.subscribe())
    }

    /// Rotates the file if it has become large.
    pub fn rotate(&self) {
        if let Err(error) = logs::rotate(&self.path, logs::SIZE_MAX) {
            tracing::warn!(%error, "the event file cannot be rotated");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_continue_across_supervisors() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("events.jsonl");
        let mut journal = EventLog::open(&path);
        journal.note(Some("n1".into()), "started".into());
        journal.note(None, "x".into());
        drop(journal);
        let mut journal = EventLog::open(&path);
        assert_eq!(journal.seq(), 2);
        journal.note(None, "y".into());
        let (missed, _) = journal.subscribe(1);
        let seen: Vec<(u64, &str)> =
            missed.iter().map(|event| (event.seq, event.text.as_str())).collect();
        assert_eq!(seen, [(2, "x"), (3, "y")]);
    }

    #[test]
    fn a_subscriber_misses_nothing_between_the_past_and_the_present() {
        let dir = tempfile::tempdir().unwrap();
        let mut journal = EventLog::open(&dir.path().join("events.jsonl"));
        journal.note(None, "past".into());
        let (missed, mut live) = journal.subscribe(0);
        journal.note(None, "present".into());
        assert_eq!(missed.len(), 1);
        assert_eq!(live.try_recv().unwrap().seq, missed[0].seq + 1);
    }

    #[test]
    fn a_directory_that_cannot_be_written_stops_nothing() {
        let mut journal = EventLog::open(Path::new("/nonexistent/events.jsonl"));
        journal.note(None, "x".into());
        assert_eq!(journal.seq(), 1);
    }
}
