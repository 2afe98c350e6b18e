//! Catch-up of unsynced watchers: reads their missed events from history in bounded portions.
//!
//! # How
//! [`Hub::next_catch_up`] takes a group of unsynced watchers that need nearby revisions and returns
//! the revisions to read. The caller reads them without holding the hub's lock and passes the
//! changes to [`Hub::finish_catch_up`], which goes through them once for the whole group and adds
//! the later revisions that are still in memory. Watchers that reach the current revision become
//! synced; the others wait for the next round. Each round puts every waiting watcher into one job,
//! so a watcher that is a million revisions behind does not delay those that are ten behind.
//!
//! The events that a job finds for a watcher become one response, as in etcd: clients that ask for
//! fragments rely on it, and other clients get few large responses instead of many small ones.
//! [`Limits`](super::Limits) bounds the memory.
//!
//! # Invariant
//! Until a job is finished or abandoned, its watchers are in no other state, but they may be
//! canceled. The events a job delivers start at each watcher's own next revision and end at the
//! same revision for the whole group.

use std::collections::{BTreeMap, BTreeSet};

use super::delivery::Events;
use super::hub::{Hub, SharedEvents, find_watchers};
use super::ids::{Slot, StreamId};
use super::index::Index;
use super::limits::Limits;
use super::stream::Stream;
use super::watcher::SyncState;
use crate::state::mvcc::Change;

/// A history read for a group of unsynced watchers. It must be passed to [`Hub::finish_catch_up`]
/// or [`Hub::abandon_catch_up`].
#[derive(Debug)]
#[must_use = "its watchers get nothing until it is finished or abandoned"]
pub struct CatchUp {
    from: i64,
    to: i64,
    /// Slots, each with the serial number of its watcher: a slot may be reused meanwhile.
    watchers: Vec<(Slot, u64)>,
    /// The same watchers by their keys, and those of them that asked for `prev_kv`.
    all: Index,
    with_previous: Index,
}

impl CatchUp {
    /// First and last revision to read. `None` if all revisions that the group needs are in memory;
    /// the job can then be finished at once, without changes.
    pub fn read(&self) -> Option<(i64, i64)> {
        (self.from <= self.to).then_some((self.from, self.to))
    }

    /// Whether the job needs the changes of `key`.
    pub fn needs(&self, key: &[u8]) -> bool {
        self.all.is_watched(key)
    }

    /// Whether the job needs the versions that the changes of `key` replaced.
    pub fn needs_previous(&self, key: &[u8]) -> bool {
        self.with_previous.is_watched(key)
    }

    /// Ends the job at `revision`, because enough bytes were read. All changes of that revision
    /// must have been read.
    pub fn stop_after(&mut self, revision: i64) {
        self.to = self.to.min(revision).max(self.from - 1);
    }
}

/// The events that a job found for one watcher.
struct Batch {
    events: Events,
    /// Revision of the first event.
    first: i64,
    revisions: usize,
    /// First revision that did not fit.
    rest: Option<i64>,
}

impl Hub {
    /// Whether [`Hub::next_catch_up`] has a job. Check it after each call that may add one: create,
    /// take, notify, restore, finish.
    pub fn needs_catch_up(&self) -> bool {
        !self.waiting.is_empty()
    }

    /// The next job, if an unsynced watcher has a client that reads. Several jobs may run at once.
    pub fn next_catch_up(&mut self) -> Option<CatchUp> {
        let &(round, from, first) = self.waiting.first()?;
        self.round = round + 1;
        let (to, last) = if from > self.recent.floor() {
            (from - 1, i64::MAX)
        } else {
            let to = from.saturating_add(self.limits.job_revisions.max(1) - 1).min(self.revision);
            (to, to)
        };
        let group = self.waiting.range((round, from, first)..=(round, last, Slot::LAST));
        let group: Vec<_> = group.take(self.limits.job_watchers.max(1)).copied().collect();
        let mut watchers = Vec::with_capacity(group.len());
        let (mut all, mut with_previous) = (Index::default(), Index::default());
        for (_, next, slot) in group {
            if let Some(watcher) = self.watchers.get(slot) {
                watchers.push((slot, watcher.serial));
                all.insert(&watcher.range, slot);
                if watcher.prev_kv {
                    with_previous.insert(&watcher.range, slot);
                }
            }
            self.set_sync_state(slot, Some(SyncState::Reading(next)));
        }
        Some(CatchUp { from, to, watchers, all, with_previous })
    }

    /// Delivers the result of a job. `changes` are the changes of its revisions that it needs, in
    /// order; compacted ones may be missing.
    pub fn finish_catch_up(&mut self, job: CatchUp, changes: &[Change], woken: &mut Vec<StreamId>) {
        let group = self.reading_of(&job);
        let mut index = Index::default();
        for slot in &group {
            if let Some(watcher) = self.watchers.get(*slot) {
                index.insert(&watcher.range, *slot);
            }
        }
        let limits = self.batch_limits();
        let mut batches = BTreeMap::new();
        let main = |change: &Change| change.record.revision.main;
        for changes in changes.chunk_by(|one, other| main(one) == main(other)) {
            let revision = main(&changes[0]);
            if (job.from..=job.to).contains(&revision) {
                self.collect(
                    revision,
                    changes,
                    &find_watchers(&index, changes),
                    &limits,
                    &mut batches,
                );
            }
        }
        let mut reached = job.to;
        if reached >= self.recent.floor() {
            for (revision, changes) in self.recent.after(reached) {
                self.collect(
                    revision,
                    changes,
                    &find_watchers(&index, changes),
                    &limits,
                    &mut batches,
                );
            }
            reached = self.revision;
        }
        for slot in group {
            match batches.remove(&slot) {
                Some(batch) => self.enqueue_batch(slot, batch, reached, woken),
                None => self.resume_after(slot, reached + 1),
            }
        }
        self.answer_progress_requests(woken);
    }

    /// The limits, with smaller batches while all outboxes together hold too much.
    fn batch_limits(&self) -> Limits {
        let mut limits = self.limits;
        let waiting: usize = self.streams.values().map(Stream::bytes).sum();
        if waiting > limits.crowded_bytes {
            limits.batch_bytes = limits.batch_bytes.min(limits.outbox_bytes);
        }
        limits
    }

    /// Adds the events of one revision to the batches of the watchers in `hits` that still need it.
    fn collect(
        &self,
        revision: i64,
        changes: &[Change],
        hits: &[(Slot, usize)],
        limits: &Limits,
        batches: &mut BTreeMap<Slot, Batch>,
    ) {
        // As in etcd, `prev_kv` is left out for compacted revisions, even if the change is still in
        // memory.
        let mut shared = SharedEvents::new(changes, revision > self.compacted);
        for group in hits.chunk_by(|one, other| one.0 == other.0) {
            let slot = group[0].0;
            let Some(watcher) = self.watchers.get(slot) else { continue };
            let Some(stream) = self.streams.get(&watcher.stream) else { continue };
            let is_full = batches.get(&slot).is_some_and(|batch| batch.rest.is_some());
            if is_full || !watcher.is_due(revision) {
                continue;
            }
            let events = shared.events_for(watcher, group);
            if events.events.is_empty() {
                continue;
            }
            let Some(batch) = batches.get_mut(&slot) else {
                batches.insert(slot, Batch { events, first: revision, revisions: 1, rest: None });
                continue;
            };
            if batch.events.size + events.size > stream.room_for_batch(limits)
                || batch.revisions >= limits.batch_revisions
            {
                batch.rest = Some(revision);
            } else {
                batch.events.append(events);
                batch.revisions += 1;
            }
        }
    }

    /// Puts a batch into the outbox of its watcher, which then has all events up to `reached`.
    /// Parks the watcher if the outbox has no room.
    fn enqueue_batch(&mut self, slot: Slot, batch: Batch, reached: i64, woken: &mut Vec<StreamId>) {
        let Some(watcher) = self.watchers.get_mut(slot) else { return };
        let Some(stream) = self.streams.get_mut(&watcher.stream) else { return };
        if !stream.has_room(batch.events.size, &self.limits) {
            stream.blocked = true;
            return self.set_sync_state(slot, Some(SyncState::Parked(batch.first)));
        }
        watcher.active = true;
        stream.push_events(watcher.id, self.revision, batch.events, self.limits.merge_bytes);
        stream.wake(watcher.stream, woken);
        self.resume_after(slot, batch.rest.unwrap_or(reached + 1));
    }

    /// Returns a job whose history could not be read. Its watchers wait for another round.
    pub fn abandon_catch_up(&mut self, job: CatchUp) {
        for slot in self.reading_of(&job) {
            self.resume_after(slot, job.from);
        }
    }

    /// The watchers of the job that were not canceled meanwhile.
    fn reading_of(&self, job: &CatchUp) -> BTreeSet<Slot> {
        let alive = |slot: Slot, serial: u64| {
            self.watchers.get(slot).is_some_and(|watcher| watcher.serial == serial)
        };
        job.watchers.iter().filter(|(slot, serial)| alive(*slot, *serial)).map(|w| w.0).collect()
    }

    /// Sets the state of a watcher after a job: it has all events before `next`, and is synced if
    /// those are all there are.
    fn resume_after(&mut self, slot: Slot, next: i64) {
        let sync_state = self.watchers.get(slot).and_then(|watcher| watcher.sync_state);
        let Some(SyncState::Reading(needed)) = sync_state else { return };
        let next = needed.max(next);
        if next > self.revision {
            self.set_sync_state(slot, Some(SyncState::Synced));
        } else {
            self.make_unsynced(slot, next);
        }
    }
}
