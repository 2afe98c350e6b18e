//! Leases: the facts that the screen Leases asks for.

use client::keys::KeyMeta;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LeaseRequest {
    /// List all leases.
    List,
    Examine(Vec<LeaseQuery>),
    Revoke(Vec<i64>),
}

impl LeaseRequest {
    pub fn writes(&self) -> bool {
        match self {
            Self::Revoke(_) => true,
            Self::List | Self::Examine(_) => false,
        }
    }
}

/// What to ask about a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseQuery {
    pub lease: i64,
    /// How many of its keys to report. With 0, only the time that is left is read.
    pub keys: usize,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseFacts {
    pub lease: i64,
    /// Negative if there is no such lease.
    pub ttl_s: i64,
    pub granted_s: i64,
    /// `None` if the keys were not read.
    pub contents: Option<LeaseContents>,
}

/// The keys of a lease, and what tells its purpose.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LeaseContents {
    /// The first keys.
    pub keys: Vec<Vec<u8>>,
    pub key_count: usize,
    /// The locks and elections that the lease takes part in.
    pub queues: Vec<Queue>,
    /// The beginning of the first key's value, if it is no lock or election.
    pub value: Vec<u8>,
    /// Whether the user may not read the keys.
    pub is_denied: bool,
}

/// The keys under the name of a lock or an election. The oldest holds the lock, or leads.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Queue {
    pub name: Vec<u8>,
    /// In the order in which they get the lock.
    pub claims: Vec<Claim>,
    /// Whether there are more claims than were read.
    pub more: bool,
}

/// A client that has a lock or waits for it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Claim {
    pub meta: KeyMeta,
    /// The beginning of the value: of a candidate, what it stands for.
    pub value: Vec<u8>,
}
