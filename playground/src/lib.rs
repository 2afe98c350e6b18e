//! The launcher: local clusters of real node processes, and the supervisor that owns them.
//!
//! `etcd-tui up` ([`launch`]) plans a cluster ([`spec`], [`ports`], [`dirs`]) and starts a detached
//! [`supervisor`], which the [`client`] reaches over a Unix socket. Decisions are made by pure state
//! machines: [`nodes`] for processes, `autopilot` for healing the cluster. [`links`]
//! carries the traffic between members and injects network faults; [`faults`] are those of nodes.
//!
//! Invariants:
//! - The end of a client (also of the terminal UI) affects no node, unless the cluster is tied to
//!   it ([`lifetime`]). When the supervisor is killed, its nodes end with it.
//! - Names, ports and directories are chosen once, and read from the plan from then on.
//! - Only a process that is identified by more than its pid receives a signal.
//!
//! This crate does not depend on the crate `node`: nodes are separate processes, ours or etcd's, and
//! are used through etcd's API.

mod autopilot;
pub mod certificates;
pub mod client;
pub mod client_proxies;
pub mod dirs;
pub mod engine;
mod error;
pub mod event_log;
pub mod exit_reason;
pub mod faults;
pub mod launch;
pub mod lifetime;
pub mod link_selector;
pub mod logs;
pub mod membership;

pub mod nodes;
pub mod owner_session;
pub mod ownership;
pub mod ports;
pub mod probe;
mod process;
mod socket;
pub mod spec;
pub mod supervisor;
pub mod user_program;
pub mod users;

pub use client::Client;
pub use dirs::Home;
pub use error::PlaygroundError;
pub use os::{process_tree, tcp_table};
pub use spec::{Engine, Settings};
