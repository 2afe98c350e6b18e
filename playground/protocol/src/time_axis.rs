//! The time axis of a backup store, as the terminal UI gets it.
//!
//! Invariant: every point except a gap can be restored. Stores keep points, so fields keep their names.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Point {
    pub unix_ms: u64,
    pub timeline: u64,
    pub revision: i64,
    pub kind: PointKind,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum PointKind {
    #[default]
    Snapshot,
    /// The state after these changes.
    Changes {
        writes: u64,
        deletions: u64,
    },
    /// The state just before so many keys were deleted.
    BeforeDeletion {
        keys: u64,
        /// Never stored, because names of keys may be secret.
        #[serde(skip)]
        removed: Removed,
    },
    /// The changes from here to the next snapshot were not read.
    Unread {
        until_ms: u64,
    },
    Gap {
        until_ms: u64,
        why: String,
    },
}

/// What a deletion has removed.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Removed {
    #[default]
    Unknown,
    /// Most of the keys began with this.
    Prefix(String),
    /// The point is before Kubernetes has marked it as terminating.
    Namespace(String),
}
