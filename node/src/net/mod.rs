//! Sockets of a member: the crate `net`, and what only a server needs.
//!
//! [`accept`] is the only accept loop, with the connection limit, the handshake timeout and the error
//! for clients that use the wrong protocol.

pub mod accept;
pub mod cork;
pub mod pings;

pub use ::net::*;
