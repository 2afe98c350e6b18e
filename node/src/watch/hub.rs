//! The hub: all watch streams of a member, their watchers, and the delivery of new revisions.
//!
//! # Invariant
//! A watcher is in exactly one [`SyncState`]: in the index (synced), waiting for a catch-up job,
//! parked in its blocked stream, or part of a catch-up job. Only `Hub::set_sync_state` changes it.

use std::collections::BTreeSet;
use std::sync::Arc;

use foldhash::HashMap;
use smallvec::{SmallVec, smallvec};

use super::delivery::{Content, Delivery, Events, NO_WATCHER};
use super::event::Event;
use super::ids::{Slot, StreamId};
use super::index::Index;
use super::limits::Limits;
use super::range::WatchRange;
use super::recent::Recent;
use super::stream::Stream;
use super::watcher::{SyncState, WatchSpec, Watcher, WatcherSlots};
use crate::state::mvcc::Change;

/// Numbers for the metrics.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Counts {
    pub streams: usize,
    pub watchers: usize,
    /// Unsynced watchers: those that started at a past revision, and those of slow clients.
    pub lagging: usize,
    /// Events in outboxes.
    pub pending_events: usize,
}

/// All watchers of one member.
#[derive(Debug, Default)]
pub struct Hub {
    pub(super) limits: Limits,
    pub(super) revision: i64,
    pub(super) compacted: i64,
    pub(super) streams: HashMap<StreamId, Stream>,
    opened: u64,
    pub(super) watchers: WatcherSlots,
    index: Index,
    /// Watchers waiting for a catch-up job, by round and next revision.
    pub(super) waiting: BTreeSet<(u64, i64, Slot)>,
    pub(super) reading: BTreeSet<(i64, Slot)>,
    /// The round that newly waiting watchers join.
    pub(super) round: u64,
    pub(super) recent: Recent,
    /// Streams with an unanswered progress request.
    awaiting_progress: BTreeSet<StreamId>,
}

impl Hub {
    /// A hub without streams, at revision 0.
    pub fn new(limits: Limits) -> Self {
        Self { limits, ..Self::default() }
    }

    /// Sets the revision after a start, or after a snapshot replaced the state: changes up to
    /// `revision` did not go through [`Hub::notify`]. Watchers that missed some of them catch up
    /// from history, or are canceled if those are compacted.
    pub fn restore(&mut self, revision: i64, compacted: i64, woken: &mut Vec<StreamId>) {
        debug_assert!(revision >= self.revision, "the state of a member never goes back");
        let missed = self.revision + 1;
        self.revision = revision;
        self.recent.reset(revision);
        let synced = self.watchers.slots().filter(|(_, w)| w.sync_state == Some(SyncState::Synced));
        let needs: Vec<_> = synced.map(|(slot, w)| (slot, w.start.max(missed))).collect();
        for (slot, next) in needs.into_iter().filter(|(_, next)| *next <= revision) {
            self.make_unsynced(slot, next);
        }
        self.compacted(compacted, woken);
    }

    /// A new stream, without watchers.
    pub fn open_stream(&mut self) -> StreamId {
        self.opened += 1;
        let id = StreamId(self.opened);
        self.streams.insert(id, Stream::default());
        id
    }

    /// Removes up to `most` watchers of a stream, and the stream itself with its last watcher.
    /// False if watchers are left.
    pub fn close_stream(&mut self, id: StreamId, most: usize) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return true };
        let ended: Vec<_> = stream.watchers.iter().take(most).map(|(id, at)| (*id, *at)).collect();
        for (watch_id, _) in &ended {
            stream.watchers.remove(watch_id);
        }
        let is_last = stream.watchers.is_empty();
        for (_, slot) in ended {
            self.set_sync_state(slot, None);
            self.watchers.remove(slot);
        }
        if is_last {
            self.streams.remove(&id);
            self.awaiting_progress.remove(&id);
        }
        is_last
    }

    /// Creates a watcher. The outcome is queued in the outbox, before any events of the watcher.
    pub fn create(&mut self, id: StreamId, spec: WatchSpec) {
        let Some(stream) = self.streams.get_mut(&id) else { return };
        if spec.start_revision < 0 {
            return self.refuse(id, "etcdserver: mvcc: required revision has been compacted");
        }
        let range = match &spec.range {
            Ok(range) => range.clone(),
            Err(error) => return self.refuse(id, &error.to_string()),
        };
        let Some(watch_id) = stream.assign(spec.id) else {
            return self.refuse(id, "mvcc: duplicate watch ID provided on the WatchStream");
        };
        stream.push(watch_id, self.revision, Content::Created);
        let start = if spec.start_revision == 0 { self.revision + 1 } else { spec.start_revision };
        if start < self.compacted {
            stream.push(watch_id, self.revision, Content::Compacted(self.compacted));
            return;
        }
        let slot = self.watchers.insert(Watcher::new(id, watch_id, range, start, &spec));
        stream.watchers.insert(watch_id, slot);
        if start > self.revision {
            self.set_sync_state(slot, Some(SyncState::Synced));
        } else {
            self.make_unsynced(slot, start);
        }
    }

    /// Queues the refusal of a create request, in order with the other responses.
    pub fn refuse(&mut self, id: StreamId, reason: &str) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.push(NO_WATCHER, self.revision, Content::Refused(reason.to_owned()));
        }
    }

    /// Cancels a watcher at the client's request. An unknown id gets no response.
    pub fn cancel(&mut self, id: StreamId, watch_id: i64) {
        let slot = self.streams.get(&id).and_then(|stream| stream.watchers.get(&watch_id));
        if let Some(slot) = slot.copied() {
            self.end(slot, Content::Canceled);
            self.answer_progress_request(id);
        }
    }

    /// Cancels the watchers whose owner is no longer `allowed` to read their range; the response
    /// contains the reason.
    pub fn cancel_unauthorized<E: std::fmt::Display>(
        &mut self,
        allowed: impl Fn(Option<&str>, &WatchRange) -> Result<(), E>,
        woken: &mut Vec<StreamId>,
    ) {
        let check = |watcher: &Watcher| allowed(watcher.owner.as_deref(), &watcher.range);
        let refused = self.watchers.slots().filter_map(|(slot, watcher)| {
            Some((slot, watcher.stream, check(watcher).err()?.to_string()))
        });
        let refused: Vec<_> = refused.collect();
        for (slot, id, reason) in refused {
            self.end(slot, Content::Ended(reason));
            self.answer_progress_request(id);
            if let Some(stream) = self.streams.get_mut(&id) {
                stream.wake(id, woken);
            }
        }
    }

    /// Requests one progress notification for all watchers of the stream. It is sent once all of
    /// them are synced and the store has reached their start revisions; repeating the request
    /// before that has no effect. A stream without watchers gets no response.
    pub fn progress_request(&mut self, id: StreamId) {
        if let Some(stream) = self.streams.get_mut(&id) {
            stream.progress = Some(0);
            self.awaiting_progress.insert(id);
            self.answer_progress_request(id);
        }
    }

    /// Delivers the changes of the next revision. Adds to `woken` the streams that now have
    /// something to send and were not woken since their outbox was last empty.
    pub fn notify(&mut self, revision: i64, changes: &[Change], woken: &mut Vec<StreamId>) {
        debug_assert!(revision > self.revision, "each revision is delivered once, in order");
        self.revision = revision;
        let limits = self.limits;
        self.recent.push(revision, changes, limits.recent_revisions, limits.recent_bytes);
        let hits = find_watchers(&self.index, changes);
        self.deliver(revision, changes, &hits, woken);
        self.answer_progress_requests(woken);
    }

    /// Cancels the watchers that still need revisions below `revision`. Called before that history
    /// is removed.
    pub fn compacted(&mut self, revision: i64, woken: &mut Vec<StreamId>) {
        self.compacted = self.compacted.max(revision);
        let behind = ..(self.compacted, Slot::FIRST);
        let parked = self.streams.values().flat_map(|stream| stream.parked.range(behind));
        let known = parked.chain(self.reading.range(behind)).map(|(_, slot)| *slot);
        let waiting = self.waiting.iter().filter(|(_, next, _)| *next < self.compacted);
        let late: Vec<_> = known.chain(waiting.map(|(_, _, slot)| *slot)).collect();
        for slot in late {
            let id = self.watchers.get(slot).map(|watcher| watcher.stream);
            self.end(slot, Content::Compacted(self.compacted));
            if let Some(id) = id
                && let Some(stream) = self.streams.get_mut(&id)
            {
                stream.wake(id, woken);
            }
        }
        self.answer_progress_requests(woken);
    }

    /// Sends a progress notification to each synced watcher that has `progress_notify` set and got
    /// no events since the last tick.
    pub fn progress_tick(&mut self, woken: &mut Vec<StreamId>) {
        for watcher in self.watchers.iter_mut().filter(|watcher| watcher.progress_notify) {
            let idle = !std::mem::replace(&mut watcher.active, false);
            let synced = watcher.sync_state == Some(SyncState::Synced);
            let started = watcher.progress_from <= self.revision;
            let Some(stream) = self.streams.get_mut(&watcher.stream) else { continue };
            if idle && synced && started && !stream.is_full(&self.limits) {
                stream.push(watcher.id, self.revision, Content::Progress);
                stream.wake(watcher.stream, woken);
            }
        }
    }

    /// Takes deliveries from the stream's outbox: about `max_bytes`, but at least one. A woken task
    /// calls this until it returns nothing.
    pub fn take(&mut self, id: StreamId, max_bytes: usize) -> Vec<Delivery> {
        let Some(stream) = self.streams.get_mut(&id) else { return Vec::new() };
        let taken = stream.take(max_bytes);
        if stream.blocked && stream.is_drained(&self.limits) {
            stream.blocked = false;
            for (next, slot) in stream.parked.clone() {
                self.make_unsynced(slot, next);
            }
        }
        self.answer_progress_request(id);
        taken
    }

    /// Whether [`Hub::take`] would return something.
    pub fn has_deliveries(&self, id: StreamId) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.bytes() > 0)
    }

    /// Whether the stream's outbox is full. The stream's requests must then wait, so that a client
    /// that sends requests and never reads cannot make it grow.
    pub fn is_full(&self, id: StreamId) -> bool {
        self.streams.get(&id).is_some_and(|stream| stream.is_full(&self.limits))
    }

    pub fn counts(&self) -> Counts {
        Counts {
            streams: self.streams.len(),
            watchers: self.watchers.len(),
            lagging: self.streams.values().map(|stream| stream.unsynced).sum(),
            pending_events: self.streams.values().map(Stream::pending_events).sum(),
        }
    }

    /// Adds the events of one revision to the outboxes of the watchers in `hits`. Watchers whose
    /// outbox has no room are parked.
    fn deliver(
        &mut self,
        revision: i64,
        changes: &[Change],
        hits: &[(Slot, usize)],
        woken: &mut Vec<StreamId>,
    ) {
        if hits.is_empty() {
            return;
        }
        let mut shared = SharedEvents::new(changes, true);
        for group in hits.chunk_by(|one, other| one.0 == other.0) {
            let slot = group[0].0;
            let Some(watcher) = self.watchers.get_mut(slot) else { continue };
            let Some(stream) = self.streams.get_mut(&watcher.stream) else { continue };
            if !watcher.is_due(revision) {
                continue;
            }
            let events = shared.events_for(watcher, group);
            if events.events.is_empty() {
                continue;
            }
            if stream.has_room(events.size, &self.limits) {
                watcher.active = true;
                stream.push_events(watcher.id, self.revision, events, self.limits.merge_bytes);
                stream.wake(watcher.stream, woken);
            } else {
                stream.blocked = true;
                self.set_sync_state(slot, Some(SyncState::Parked(revision)));
            }
        }
    }

    /// Marks a watcher as unsynced: it needs history from `next` on.
    pub(super) fn make_unsynced(&mut self, slot: Slot, next: i64) {
        let stream = self.watchers.get(slot).and_then(|watcher| self.streams.get(&watcher.stream));
        let blocked = stream.is_some_and(|stream| stream.blocked);
        let waiting = SyncState::Waiting { round: self.round, next };
        let sync_state = if blocked { SyncState::Parked(next) } else { waiting };
        self.set_sync_state(slot, Some(sync_state));
    }

    /// Changes the sync state of a watcher; `None` if it is about to be removed.
    pub(super) fn set_sync_state(&mut self, slot: Slot, to: Option<SyncState>) {
        let Some(watcher) = self.watchers.get_mut(slot) else { return };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        let from = std::mem::replace(&mut watcher.sync_state, to);
        let unsynced = |sync_state: Option<SyncState>| {
            usize::from(!matches!(sync_state, None | Some(SyncState::Synced)))
        };
        stream.unsynced = stream.unsynced + unsynced(to) - unsynced(from);
        match from {
            Some(SyncState::Synced) => self.index.remove(&watcher.range, slot),
            Some(SyncState::Waiting { round, next }) => {
                _ = self.waiting.remove(&(round, next, slot))
            }
            Some(SyncState::Parked(next)) => _ = stream.parked.remove(&(next, slot)),
            Some(SyncState::Reading(next)) => _ = self.reading.remove(&(next, slot)),
            None => {}
        }
        match to {
            Some(SyncState::Synced) => self.index.insert(&watcher.range, slot),
            Some(SyncState::Waiting { round, next }) => {
                _ = self.waiting.insert((round, next, slot))
            }
            Some(SyncState::Parked(next)) => _ = stream.parked.insert((next, slot)),
            Some(SyncState::Reading(next)) => _ = self.reading.insert((next, slot)),
            None => {}
        }
    }

    fn end(&mut self, slot: Slot, content: Content) {
        self.set_sync_state(slot, None);
        let Some(watcher) = self.watchers.remove(slot) else { return };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        stream.watchers.remove(&watcher.id);
        stream.push(watcher.id, self.revision, content);
        // A pending progress request may have waited for this watcher only.
        stream.progress = stream.progress.map(|_| 0);
    }

    /// Answers the stream's progress request, if there is one and all its watchers are synced.
    fn answer_progress_request(&mut self, id: StreamId) -> bool {
        let Some(stream) = self.streams.get_mut(&id) else { return false };
        let Some(not_before) = stream.progress else { return false };
        if stream.watchers.is_empty() {
            stream.progress = None;
            self.awaiting_progress.remove(&id);
            return false;
        }
        let full = stream.is_full(&self.limits);
        if stream.unsynced > 0 || full || not_before > self.revision {
            return false;
        }
        let watchers = stream.watchers.values().filter_map(|slot| self.watchers.get(*slot));
        let started = watchers.map(|watcher| watcher.progress_from).max().unwrap_or(0);
        if started > self.revision {
            stream.progress = Some(started);
            return false;
        }
        stream.progress = None;
        self.awaiting_progress.remove(&id);
        stream.push(NO_WATCHER, self.revision, Content::Progress);
        true
    }

    pub(super) fn answer_progress_requests(&mut self, woken: &mut Vec<StreamId>) {
        let awaiting: SmallVec<[StreamId; 8]> = self.awaiting_progress.iter().copied().collect();
        for id in awaiting {
            if self.answer_progress_request(id)
                && let Some(stream) = self.streams.get_mut(&id)
            {
                stream.wake(id, woken);
            }
        }
    }
}

/// The events of one revision, shared by all watchers and each built on first use.
pub(super) struct SharedEvents<'a> {
    changes: &'a [Change],
    with_previous: bool,
    events: SmallVec<[Option<Arc<Event>>; 4]>,
}

impl<'a> SharedEvents<'a> {
    /// Leaves out `prev_kv` unless `with_previous`.
    pub(super) fn new(changes: &'a [Change], with_previous: bool) -> Self {
        Self { changes, with_previous, events: smallvec![None; changes.len()] }
    }

    /// The events for a watcher: the changes at the positions in `hits` that pass its filters.
    pub(super) fn events_for(&mut self, watcher: &Watcher, hits: &[(Slot, usize)]) -> Events {
        let mut events = Events::none(watcher.prev_kv, watcher.fragment);
        for &(_, position) in hits {
            let change = &self.changes[position];
            if !watcher.wants(change) {
                continue;
            }
            let event = self.events[position].get_or_insert_with(|| {
                Arc::new(match self.with_previous {
                    true => Event::new(change),
                    false => Event::new(&Change { previous: None, ..change.clone() }),
                })
            });
            events.push(event.clone());
        }
        events
    }
}

/// Finds the watchers whose range contains a changed key: pairs of watcher and position in
/// `changes`, grouped by watcher and in order.
pub(super) fn find_watchers(index: &Index, changes: &[Change]) -> Vec<(Slot, usize)> {
    let mut hits = Vec::new();
    if index.is_empty() {
        return hits;
    }
    for (position, change) in changes.iter().enumerate() {
        index.watching(change.record.key(), |slot| hits.push((slot, position)));
    }
    if changes.len() > 1 {
        hits.sort_unstable();
    }
    hits
}
