//! Comparing the keys below two prefixes, on one cluster or on two.

use client::Failure;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Comparison {
    pub here: Vec<u8>,
    pub there: Vec<u8>,
    /// The name or URL of another cluster, if the second prefix is there.
    pub cluster: Option<String>,
    /// The revision of the second prefix; 0 for the present one.
    pub revision: i64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Difference {
    OnlyHere,
    OnlyThere,
    Changed,
}

/// A key that is not the same on both sides.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DifferentKey {
    /// Its name below the prefix.
    pub name: String,
    pub difference: Difference,
    /// Both values from shortly before the first different byte on.
    pub here: String,
    pub there: String,
    /// Both whole values, until the comparison has kept too many.
    pub values: Option<std::sync::Arc<[Vec<u8>; 2]>>,
}

/// What was compared so far.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Compared {
    pub same: u64,
    pub only_here: u64,
    pub only_there: u64,
    pub changed: u64,
    /// Whether keys that the user may not read were left out.
    pub partial: bool,
    /// The first different keys since the last message.
    pub found: Vec<DifferentKey>,
    /// The size of the whole values of all messages.
    pub kept_bytes: usize,
    pub done: bool,
    pub failure: Option<Failure>,
}
