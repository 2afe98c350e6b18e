//! What can be done to any etcd, without a terminal: edits and undo, import and export, history, and
//! plans with their steps. The screens and the commands are two thin users of it.
//!
//! Invariant: progress and results are plain data, and every call goes through the crate `client`.

pub mod assessment;
pub mod certificates;
pub mod cluster;
pub mod connection_test;
pub mod edits;
pub mod episodes;
pub mod exchange;
pub mod history;
pub mod inventory;
pub mod journal;
pub mod keys;
pub mod level;
pub mod maintenance;
pub mod observer;
pub mod opening;
pub mod plan_run;
pub mod plans;
pub mod poll;
pub mod readings;
pub mod remote;
pub mod request;
pub mod session;
pub mod space;
pub mod survey;
pub mod time;

pub use hosts::{Control, Site, configured};
