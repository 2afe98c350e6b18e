//! What passes between the terminal, the cluster and the reducer: messages in, effects out.

pub mod access;
pub mod change_feed;
pub mod clusters;
pub mod effect;
pub mod journal;
pub mod key_search;
pub mod leases;
pub mod msg;
pub mod offer;
pub mod snapshot;
pub mod supervisor;
pub mod totals;
