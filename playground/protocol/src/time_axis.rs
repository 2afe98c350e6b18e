//! The time axis of a backup store, as the terminal UI gets it.
//!
//! Invariant: every point except a gap can be restored.

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Point {
    pub unix_ms: u64,
    pub timeline: u64,
    pub revision: i64,
    pub kind: PointKind,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum PointKind {
    #[default]
    Snapshot,
    /// The state after these changes.
    Changes {
        writes: u64,
        deletions: u64,
    },
    /// The state just before so many keys were deleted.
    BeforeDeletion(u64),
    Gap {
        until_ms: u64,
        why: String,
    },
}
