//! Limits the bytes that are on their way to a follower, and those that wait there to be applied.
//!
//! The raft crate counts messages, not bytes, and sends one more for each answer to a heartbeat. On
//! a slow link that queues the whole log. So while a follower lags by more than the window, raft's
//! own sending to it is stopped, and [`Windows`] sends as acknowledgements arrive. A follower whose
//! state machine lags holds its acknowledgements back ([`HeldAck`]).
//!
//! Invariant: messages are only delayed, split or left out, so safety does not depend on this.

use std::collections::{BTreeMap, VecDeque};

use raft::eraftpb::{Message, MessageType};
use raft::{ProgressState, Raft, StateRole};
use smallvec::SmallVec;

use super::entry::entry_bytes;
use super::log_view::LogView;

/// Bytes in flight to one follower, and committed bytes that may wait to be applied.
pub const WINDOW_BYTES: usize = 8 << 20;
/// An append is at most this part of the window, unless it is one entry. A follower sees its leader
/// only at the end of a message.
const APPENDS_PER_WINDOW: usize = 8;

/// What was sent to a follower that lags, and is not acknowledged.
#[derive(Default)]
struct Window {
    /// Last index and size of each append.
    sent: VecDeque<(u64, usize)>,
    /// The index of the last probe with entries, and the ticks until it may be repeated.
    probe: Option<(u64, usize)>,
}

/// The windows of the followers that lag.
pub struct Windows {
    pub bytes_max: usize,
    /// Raft's limit of messages in flight, for followers that do not lag.
    messages_max: usize,
    windows: BTreeMap<u64, Window>,
}

impl Windows {
    pub fn new(messages_max: usize) -> Self {
        Self { bytes_max: WINDOW_BYTES, messages_max, windows: BTreeMap::new() }
    }

    /// Decides who lags, and fills their windows. Call it before taking raft's messages.
    pub fn send(&mut self, raft: &mut Raft<LogView>) {
        let leads = raft.state == StateRole::Leader;
        let lags = |id: u64, matched: u64| {
            leads && id != raft.id && raft.store().bytes_after(matched) > self.bytes_max
        };
        let lagging: SmallVec<[u64; 4]> = raft
            .prs()
            .iter()
            .filter(|(id, it)| lags(**id, it.matched))
            .map(|(id, _)| *id)
            .collect();
        if lagging.is_empty() && self.windows.is_empty() {
            return;
        }
        for (id, _) in self.windows.extract_if(.., |id, _| !lagging.contains(id)) {
            raft.adjust_max_inflight_msgs(id, self.messages_max);
            while leads && send_next(raft, id).is_some_and(|_| has_unsent(raft, id)) {}
        }
        for id in lagging {
            self.fill(raft, id);
        }
    }

    fn fill(&mut self, raft: &mut Raft<LogView>, id: u64) {
        let Some(progress) = raft.prs().get(id) else { return };
        let (matched, next) = (progress.matched, progress.next_idx);
        // What raft has sent by itself counts as a full window.
        let full = || Window { sent: [(next - 1, self.bytes_max)].into(), probe: None };
        let window = self.windows.entry(id).or_insert_with(full);
        let replicates = progress.state == ProgressState::Replicate;
        let is_in_log = next >= raft.raft_log.first_index();
        window.sent.retain(|(last, _)| replicates && is_in_log && matched < *last && *last < next);
        let mut bytes: usize = window.sent.iter().map(|(_, bytes)| bytes).sum();
        while replicates && bytes < self.bytes_max && has_unsent(raft, id) {
            raft.adjust_max_inflight_msgs(id, self.messages_max);
            let Some(sent) = send_next(raft, id) else { break };
            bytes += sent.1;
            window.sent.push_back(sent);
        }
        raft.adjust_max_inflight_msgs(id, 0);
    }

    /// Sends an empty append after each open window. A follower that has missed a part refuses it,
    /// and one whose acknowledgement was lost repeats that.
    pub fn tick(&mut self, raft: &mut Raft<LogView>) {
        for (id, window) in &mut self.windows {
            window.probe = window.probe.and_then(|(at, ticks)| Some((at, ticks.checked_sub(1)?)));
            let Some(&(index, _)) = window.sent.back() else { continue };
            let log = &raft.raft_log;
            let term = log.term(index).ok().filter(|term| *term > 0);
            if let Some(log_term) = term.filter(|_| raft.state == StateRole::Leader) {
                let (from, term, commit) = (raft.id, raft.term, log.committed);
                let mut append =
                    Message { from, to: *id, term, index, log_term, commit, ..Message::default() };
                append.set_msg_type(MessageType::MsgAppend);
                raft.msgs.push(append);
            }
        }
    }

    /// Messages to `id` were lost, so a probe may be repeated at once.
    pub fn unreachable(&mut self, id: u64) {
        self.windows.entry(id).and_modify(|window| window.probe = None);
    }

    /// Splits long appends. Raft also repeats a probe for each answer to a heartbeat; a large one
    /// carries its entries once in an election timeout.
    pub fn shape(&mut self, raft: &Raft<LogView>, messages: &mut Vec<Message>) {
        let piece = self.bytes_max / APPENDS_PER_WINDOW;
        let is_large = |it: &Message| it.entries.iter().map(entry_bytes).sum::<usize>() > piece / 8;
        if !messages.iter().any(is_large) {
            return;
        }
        for mut message in std::mem::take(messages) {
            let probes =
                raft.prs().get(message.to).is_some_and(|it| it.state == ProgressState::Probe);
            if let Some(window) = self.windows.get_mut(&message.to)
                && probes
                && is_large(&message)
            {
                match window.probe {
                    Some((index, _)) if index == message.index => message.clear_entries(),
                    _ => window.probe = Some((message.index, raft.election_timeout())),
                }
            }
            split(message, piece, messages);
        }
    }
}

fn has_unsent(raft: &Raft<LogView>, id: u64) -> bool {
    raft.prs().get(id).is_some_and(|it| it.next_idx <= raft.raft_log.last_index())
}

/// Lets raft send one append. Returns the last index and the size of the entries that it has added
/// to those in flight.
fn send_next(raft: &mut Raft<LogView>, id: u64) -> Option<(u64, usize)> {
    let first = raft.prs().get(id)?.next_idx;
    raft.send_append(id);
    let last = raft.prs().get(id).map(|it| it.next_idx - 1).filter(|last| *last >= first)?;
    let entries = raft.msgs.iter().filter(|it| it.to == id).flat_map(|it| it.entries.iter());
    Some((last, entries.filter(|entry| entry.index >= first).map(entry_bytes).sum()))
}

/// Adds `message` to `out`, in pieces of at most `bytes_max` or one entry.
fn split(mut message: Message, bytes_max: usize, out: &mut Vec<Message>) {
    let mut bytes = 0;
    for entry in message.take_entries() {
        bytes += entry_bytes(&entry);
        if let Some(last) = message.entries.last().filter(|_| bytes > bytes_max) {
            let (index, log_term) = (last.index, last.term);
            let entries = message.take_entries();
            out.push(Message { entries, ..message.clone() });
            (message.index, message.log_term, bytes) = (index, log_term, entry_bytes(&entry));
        }
        message.entries.push(entry);
    }
    out.push(message);
}

/// The newest acknowledgement of a follower whose state machine lags.
#[derive(Default)]
pub struct HeldAck(Option<Message>);

impl HeldAck {
    /// Takes the acknowledgements out of `messages` if the state machine `lags`.
    pub fn filter(&mut self, messages: &mut Vec<Message>, lags: bool) {
        let is_ack =
            |it: &Message| it.get_msg_type() == MessageType::MsgAppendResponse && !it.reject;
        if lags {
            let acks = messages.extract_if(.., |it| is_ack(it)).chain(self.0.take());
            self.0 = acks.max_by_key(|ack| (ack.term, ack.index));
        }
    }

    /// Call it only when the state machine has caught up, and all records are on disk.
    pub fn release(&mut self) -> Option<Message> {
        self.0.take()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_none()
    }
}
