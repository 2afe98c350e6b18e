//! Makes the commit of a configuration change durable before the change has any effect.
//!
//! Invariant: a member applies a configuration change, and a leader tells its followers that the
//! change is committed, only when that commit index is on the member's own disk.
//!
//! The commit index is otherwise saved with the next record, and a quorum restores it after a
//! crash. But the quorum of the old configuration may be gone: a removed member stops.

use raft::eraftpb::{Entry, Message, MessageType};

use super::entry::is_change;
use crate::util::planted::{Bug, is_planted};

/// Holds committed entries back while the commit index is written.
pub struct ChangeBarrier {
    /// No entry after this index is a configuration change.
    last_change: u64,
    /// The commit index at the last call of [`ChangeBarrier::must_save`].
    commit: u64,
    closed: Option<Closed>,
    held: Vec<Entry>,
}

struct Closed {
    /// The record that opens the barrier.
    record: u64,
    /// The commit index that followers may know until then.
    commit: u64,
}

impl ChangeBarrier {
    /// A barrier for a recovered log. Any entry that is not committed may be a change.
    pub fn new(commit: u64, last_index: u64) -> Self {
        Self { last_change: last_index, commit, closed: None, held: Vec::new() }
    }

    /// Whether `record`, which appends `entries`, has to save `commit`. If so, the barrier is
    /// closed until that record is on disk.
    pub fn must_save(&mut self, record: u64, entries: &[Entry], commit: u64) -> bool {
        if let Some(change) = entries.iter().rfind(|entry| is_change(entry)) {
            self.last_change = self.last_change.max(change.index);
        }
        let before = std::mem::replace(&mut self.commit, commit);
        if commit == before || before >= self.last_change || is_planted(Bug::ChangeNotSaved) {
            return false;
        }
        let commit = self.closed.as_ref().map_or(before, |closed| closed.commit);
        self.closed = Some(Closed { record, commit });
        true
    }

    /// The entries that may be applied now: those held so far, followed by `committed`, or none.
    pub fn pass(&mut self, mut committed: Vec<Entry>) -> Vec<Entry> {
        if self.closed.is_none() && self.held.is_empty() {
            return committed;
        }
        self.held.append(&mut committed);
        if self.closed.is_some() { Vec::new() } else { std::mem::take(&mut self.held) }
    }

    /// Lowers the commit index in a leader's messages while the barrier is closed.
    pub fn hide_commit(&self, messages: &mut [Message]) {
        let Some(closed) = &self.closed else { return };
        for message in messages {
            if matches!(message.get_msg_type(), MessageType::MsgAppend | MessageType::MsgHeartbeat)
            {
                message.commit = message.commit.min(closed.commit);
            }
        }
    }

    /// Drops the held entries, because a snapshot contains them.
    pub fn skip_held(&mut self) {
        self.held.clear();
    }

    /// The record with this number is on disk. Returns whether that opens the barrier.
    pub fn persisted(&mut self, record: u64) -> bool {
        self.closed.take_if(|closed| closed.record <= record).is_some()
    }
}
