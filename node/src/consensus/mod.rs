//! Consensus: raft, its write-ahead log and the messages between members.
//!
//! [`core`] wraps the raft crate as a pure state machine. [`router`], also pure, sends proposals
//! and ReadIndex requests to the leader. [`raft_loop`] is the thread that runs both. Raft's output
//! goes three ways: messages to [`transport`], records to the write-ahead log ([`wal_thread`],
//! [`wal`]), committed entries to the apply thread. The other modules of the member propose and
//! read through [`handle`].
//!
//! ```text
//!  API ──propose──▶ ┌───────────┐ ──messages──▶ transport ──▶ peers
//!                   │ raft_loop │ ──records───▶ wal_thread ──one fdatasync──▶ acknowledgements
//!  peers ─────────▶ └───────────┘ ──committed─▶ apply thread ──▶ replies, watchers
//!                         ▲   persisted / applied   │
//!                         └─────────────────────────┘
//! ```
//!
//! [`catch_up`] decides how a follower that lags gets its entries, and [`log_keeper`] how long the log
//! on disk is. Commands are opaque bytes here. Only [`core`] and its parts call raft.

mod batching;
pub mod catch_up;
mod change_barrier;
pub mod configuration;
pub mod core;
pub mod entry;
mod flow;
mod guard;
pub mod handle;
pub mod inputs;
pub mod log_keeper;
pub mod log_view;
pub mod logger;
pub mod message;
mod old_entries;
pub mod proposals;
pub mod raft_loop;
pub(crate) mod read_gate;
pub mod read_index;
pub mod router;
pub mod transport;
mod vacancy;
pub mod wal;
pub mod wal_thread;
