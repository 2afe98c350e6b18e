//! Runs the watch hub on a member: the lock around it, the wakers of the stream tasks, and the
//! loop of catch-up jobs.
//!
//! The apply thread reports every change. Each client stream has a [`WatchStream`], from which it
//! takes its responses. History for unsynced watchers is read outside the lock.

use std::sync::Arc;
use std::task::{Context, Poll};

use foldhash::HashMap;
use parking_lot::{Mutex, MutexGuard};
use tokio::sync::Notify;

use super::{Counts, Delivery, Hub, Limits, StreamId, WatchRange, WatchSpec, past_changes};
use crate::state::apply::State;
use crate::state::mvcc::Change;
use crate::storage::store::{Store, StoreError};
use crate::util::sharded::Sharded;
use crate::util::signal::Signal;

/// Watchers removed per lock acquisition when a stream closes.
const CLOSED_AT_ONCE: usize = 500;

/// One change reaches this many watchers in about 0.1 ms.
const FEW_WATCHERS: usize = 256;

/// The watch service of one member.
pub struct Watchers {
    hub: Mutex<Hub>,
    wakers: Mutex<HashMap<StreamId, Arc<Signal>>>,
    catch_up_needed: Notify,
}

impl Watchers {
    /// A service without watchers, for a store at `revision`.
    pub fn new(revision: i64, compacted: i64) -> Self {
        let mut hub = Hub::new(Limits::default());
        hub.restore(revision, compacted, &mut Vec::new());
        Self { hub: Mutex::new(hub), wakers: Mutex::default(), catch_up_needed: Notify::new() }
    }

    fn with_hub(&self, work: impl FnOnce(&mut Hub, &mut Vec<StreamId>)) {
        let mut woken = Vec::new();
        let catch_up_needed = {
            let mut hub = self.hub.lock();
            work(&mut hub, &mut woken);
            hub.needs_catch_up()
        };
        self.wake(&woken);
        if catch_up_needed {
            self.catch_up_needed.notify_one();
        }
    }

    fn wake(&self, woken: &[StreamId]) {
        if woken.is_empty() {
            return;
        }
        let wakers = self.wakers.lock();
        for id in woken {
            if let Some(waker) = wakers.get(id) {
                waker.raise();
            }
        }
    }

    /// Delivers the changes of consecutive revisions.
    pub fn notify(&self, changes: &[Vec<Change>]) {
        if changes.is_empty() {
            return;
        }
        self.with_hub(|hub, woken| {
            for changes in changes {
                if let Some(first) = changes.first() {
                    hub.notify(first.record.revision.main, changes, woken);
                }
            }
        });
    }

    /// Cancels the watchers that need revisions below `revision`, before these are compacted.
    pub fn compacted(&self, revision: i64) {
        self.with_hub(|hub, woken| hub.compacted(revision, woken));
    }

    /// Continues after a snapshot replaced the state.
    pub fn restored(&self, revision: i64, compacted: i64) {
        self.with_hub(|hub, woken| hub.restore(revision, compacted, woken));
    }

    /// Cancels the watchers whose owner has lost the permission to read their range.
    pub fn cancel_unauthorized<E: std::fmt::Display>(
        &self,
        allowed: impl Fn(Option<&str>, &WatchRange) -> Result<(), E>,
    ) {
        self.with_hub(|hub, woken| hub.cancel_unauthorized(allowed, woken));
    }

    /// Sends the periodic progress notifications.
    pub fn progress_tick(&self) {
        self.with_hub(|hub, woken| hub.progress_tick(woken));
    }

    /// Whether [`Watchers::notify`] will take little time: there are few watchers, and no other
    /// thread works on them.
    pub fn are_few(&self) -> bool {
        self.hub.try_lock().is_some_and(|hub| {
            hub.watchers.len() <= FEW_WATCHERS && hub.reading.is_empty() && !hub.needs_catch_up()
        })
    }

    pub fn counts(&self) -> Counts {
        self.hub.lock().counts()
    }

    pub fn open(self: &Arc<Self>) -> WatchStream {
        let id = self.hub.lock().open_stream();
        let waker = Arc::new(Signal::default());
        self.wakers.lock().insert(id, waker.clone());
        WatchStream { watchers: self.clone(), id, waker }
    }

    /// Removes some of a stream's watchers; false if there are more. Other threads get the lock
    /// between two calls.
    fn close(&self, id: StreamId) -> bool {
        let mut hub = self.hub.lock();
        let is_closed = hub.close_stream(id, CLOSED_AT_ONCE);
        MutexGuard::unlock_fair(hub);
        is_closed
    }

    /// Waits until a watcher needs to catch up.
    pub async fn catch_up_wanted(&self) {
        self.catch_up_needed.notified().await;
    }

    /// Runs catch-up jobs until none is left. Blocks on the store.
    pub fn catch_up(&self, store: &Store, state: &Sharded<State>) -> Result<(), StoreError> {
        loop {
            let Some(mut job) = self.hub.lock().next_catch_up() else { return Ok(()) };
            match past_changes::read(&mut job, store, state) {
                Ok(changes) => {
                    self.with_hub(|hub, woken| hub.finish_catch_up(job, &changes, woken));
                }
                Err(error) => {
                    self.with_hub(|hub, _| hub.abandon_catch_up(job));
                    return Err(error);
                }
            }
        }
    }
}

/// One client's watch stream. It is closed when this is dropped.
pub struct WatchStream {
    watchers: Arc<Watchers>,
    id: StreamId,
    waker: Arc<Signal>,
}

impl WatchStream {
    /// Creates a watcher. The response comes from [`WatchStream::take`].
    pub fn create(&self, spec: WatchSpec) {
        self.with_hub(|hub, id| hub.create(id, spec));
    }

    /// Queues the refusal of a create request.
    pub fn refuse(&self, reason: &str) {
        self.with_hub(|hub, id| hub.refuse(id, reason));
    }

    /// Cancels a watcher.
    pub fn cancel(&self, watch_id: i64) {
        self.with_hub(|hub, id| hub.cancel(id, watch_id));
    }

    /// Requests a progress notification.
    pub fn progress_request(&self) {
        self.with_hub(|hub, id| hub.progress_request(id));
    }

    fn with_hub(&self, work: impl FnOnce(&mut Hub, StreamId)) {
        self.watchers.with_hub(|hub, woken| {
            work(hub, self.id);
            // The response to a request, if there is one, is in the outbox now.
            woken.push(self.id);
        });
    }

    /// Takes about `max_bytes` of deliveries to send; empty if none are queued. If some are left,
    /// the stream is woken again.
    pub fn take(&self, max_bytes: usize) -> Vec<Delivery> {
        let mut taken = Vec::new();
        self.watchers.with_hub(|hub, woken| {
            taken = hub.take(self.id, max_bytes);
            woken.extend(hub.has_deliveries(self.id).then_some(self.id));
        });
        taken
    }

    /// Whether the stream's requests must wait until the client has read.
    pub fn is_full(&self) -> bool {
        self.watchers.hub.lock().is_full(self.id)
    }

    /// Ready if there may be deliveries; [`WatchStream::take`] must then be called.
    pub fn poll_woken(&self, context: &Context<'_>) -> Poll<()> {
        self.waker.poll(context)
    }
}

impl Drop for WatchStream {
    fn drop(&mut self) {
        self.watchers.wakers.lock().remove(&self.id);
        if self.watchers.close(self.id) {
            return;
        }
        let (watchers, id) = (self.watchers.clone(), self.id);
        let close = move || while !watchers.close(id) {};
        match tokio::runtime::Handle::try_current() {
            Ok(runtime) => drop(runtime.spawn_blocking(close)),
            Err(_) => close(),
        }
    }
}
