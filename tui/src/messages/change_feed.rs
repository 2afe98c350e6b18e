//! The change feed: the changes of keys with their values, for the screen Changes.

use client::key_range::KeyRange;
use client::keys::KeyMeta;

/// A change of a key, and its value before and after.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ValueChange {
    pub meta: KeyMeta,
    pub deleted: bool,
    /// `None` if there was none, or if old values are not read.
    pub old: Option<Excerpt>,
    /// `None` if the key was deleted.
    pub new: Option<Excerpt>,
    /// The lease of the key before the change.
    pub old_lease: i64,
    /// Whether it was received when it happened. The time of an earlier change is unknown.
    pub live: bool,
}

/// The beginning of a value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Excerpt {
    pub bytes: Vec<u8>,
    /// The size of the whole value.
    pub size: usize,
}

impl Excerpt {
    pub fn is_cut(&self) -> bool {
        self.bytes.len() < self.size
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum FeedUpdate {
    /// The watch has begun on these ranges.
    Began { ranges: Vec<KeyRange>, old_values: bool },
    /// Changes in the order of their revisions, complete up to `revision`.
    Changes { revision: i64, changes: Vec<ValueChange> },
    /// These revisions were compacted before their changes were received.
    Compacted { from: i64, to: i64 },
    /// Whether the member has more changes than it has sent.
    Behind(bool),
    /// The watch has ended and begins again soon.
    Lost(String),
}
