//! The proxy between applications and the client port of a member. It records their calls, and
//! injects faults into them. It understands gRPC and the JSON gateway.
//!
//! A connection of a client is bound to one member, and ends with the connection to it. The proxy never
//! repeats a call and never chooses another member: that is the client's job, which is under test.
//!
//! # Invariants
//! - Without a fault, every answer comes from the member. A fault gives only answers that etcd
//!   gives to such a call.
//! - Memory does not grow with the traffic: all tables have limits, and large messages pass unread.

mod connection;
mod describe;
mod exchange;
mod framing;
mod hub;
mod ledger;
mod process;
mod proxies;
mod relayed;
mod rules;
mod streams;
mod watch_stream;

pub use proxies::{Members, Proxies, check_method};
