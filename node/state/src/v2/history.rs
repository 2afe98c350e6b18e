//! The latest v2 events, for watchers that start at a past index (`waitIndex`).
//!
//! The history is replicated, so a watcher can continue on another member. Like etcd's, it holds a
//! thousand events; it holds fewer if they are very large.
//!
//! The indexes of the events are consecutive.

use std::collections::VecDeque;
use std::sync::Arc;

use super::error::{Code, Error};
use super::event::{Action, Event};
use super::path;

/// Maximum number of events.
pub const EVENTS_MAX: usize = 1000;
/// Approximate maximum size in bytes. The latest event is always kept.
pub const BYTES_MAX: usize = 64 << 20;

/// The latest events, oldest first.
#[derive(Clone, Debug, Default)]
pub struct EventHistory {
    events: VecDeque<Arc<Event>>,
    bytes: usize,
}

impl EventHistory {
    /// Adds an event and returns the indexes of the events dropped for it.
    pub fn push(&mut self, event: Arc<Event>) -> Vec<u64> {
        self.bytes += event.size();
        self.events.push_back(event);
        let mut gone = Vec::new();
        while self.events.len() > EVENTS_MAX || (self.bytes > BYTES_MAX && self.events.len() > 1) {
            let Some(oldest) = self.events.pop_front() else { break };
            self.bytes -= oldest.size();
            gone.push(oldest.index);
        }
        gone
    }

    /// Restores a stored event.
    pub fn restore(&mut self, event: Arc<Event>) {
        self.bytes += event.size();
        let at = self.events.partition_point(|other| other.index < event.index);
        self.events.insert(at, event);
    }

    /// All events, oldest first.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Event>> {
        self.events.iter()
    }

    /// Approximate memory usage in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The events for a watcher of `key`, from index `since` on. `now` is the index of the store.
    pub fn since<'a>(
        &'a self,
        key: &'a str,
        recursive: bool,
        since: u64,
        now: u64,
    ) -> Result<impl Iterator<Item = &'a Arc<Event>>, Error> {
        let start = self.events.front().map_or(0, |event| event.index);
        if since < start {
            let cause = format!("the requested history has been cleared [{start}/{since}]");
            return Err(Error::new(Code::EventIndexCleared, cause, now));
        }
        let from = self.events.partition_point(|event| event.index < since);
        let wanted = move |event: &&Arc<Event>| !event.refresh && concerns(event, key, recursive);
        Ok(self.events.range(from..).filter(wanted))
    }
}

/// Whether a past event matches a watcher of `key`.
fn concerns(event: &Event, key: &str, recursive: bool) -> bool {
    let at = &event.node.key;
    if at == key || (recursive && path::is_below(at, key)) {
        return true;
    }
    // Removing a directory also removed the nodes in it.
    let removed = matches!(event.action, Action::Delete | Action::Expire);
    removed
        && event.prev_node.as_ref().is_some_and(|prev| prev.dir && path::is_below(key, &prev.key))
}
