//! The watch service: delivers each change of the watched keys exactly once, in revision order,
//! starting at any revision that is not compacted.
//!
//! # How
//! [`Hub::notify`] receives each applied revision and finds the *synced* watchers whose range
//! matches: single keys in a hash map, ranges in an interval map. Their events are appended to the
//! outbox of their watch stream, from which the task serving that stream takes them. An outbox is
//! bounded. When an event does not fit, nothing more is queued for that watcher: it becomes
//! *unsynced* and stores only the next revision it needs. Once its client reads again, it catches
//! up from history in bounded portions ([`Hub::next_catch_up`]). A watcher that starts at a past
//! revision is unsynced from the beginning. Memory therefore grows with the number of watchers and
//! streams, not with the events that clients have not read.
//!
//! # Invariants
//! For each watcher, `created` comes first, followed by every matching event from its start
//! revision on, exactly once and in revision order. A revision is never split between two
//! deliveries. A progress notification with revision r follows all events up to and including r. A
//! watcher that still needs a compacted revision is canceled with the compact revision.
//!
//! # What the caller does
//! The hub is synchronous and pure. Its owner ([`service`]) puts it behind a lock, wakes the
//! streams that the hub returns, reads history for [`CatchUp`] jobs outside the lock, calls
//! [`Hub::compacted`] *before* history is removed, and calls [`Hub::progress_tick`] periodically.
//! Permissions are checked before [`Hub::create`]; [`Hub::refuse`] queues a refusal in order with
//! the other responses.

pub mod buffer;
mod catch_up;
mod delivery;
mod event;
mod hub;
mod ids;
mod index;
mod interval;
mod limits;
pub(crate) mod past_changes;
mod range;
mod recent;
pub mod service;
mod stream;
#[cfg(test)]
mod tests;
pub mod v2;
mod watcher;

pub use catch_up::CatchUp;
pub use delivery::{Content, Delivery, Events, NO_WATCHER};
pub use event::Event;
pub use hub::{Counts, Hub};
pub use ids::StreamId;
pub use limits::Limits;
pub use range::{EmptyRange, WatchRange};
pub use watcher::WatchSpec;
