//! Proxies for the traffic between the members of a cluster, with injected network faults.
//!
//! Each member connects to the others through its own forward proxy. The proxy identifies the sender,
//! and the requested address the receiver. So all traffic between two members belongs to a *directed
//! link*, and a fault ([`protocol::LinkFault`]) can be injected into each of them, without
//! privileges and without the nodes' knowledge.
//!
//! The invariant: as long as a connection lives, what comes out of it is what went in, in
//! order. Faults delay, hold or end a connection; none ever takes a byte out of the middle.
//!
//! Left to others: which node a word like `leader` means (`protocol::selector`), and what the
//! nodes do about all this.

mod clients;
mod connection;
mod http_head;
mod link_stream;
mod proxies;

pub use clients::ClientLinks;
pub use proxies::LinkProxies;
