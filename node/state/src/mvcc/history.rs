//! Old versions: the index knows their revisions, and a [`History`] has their contents.
//!
//! A reader first collects [`Found`] versions from the key space, which is quick. It then calls
//! [`fetch`], which may wait for a disk and needs no key space.
//!
//! # Invariant
//! [`fetch`] asks for revisions in the order in which they are stored, so neighbours share a read.

use super::{Fields, KeyValue, Revision};

/// Access to the values of older revisions.
///
/// Implementations must return every change applied so far, even if it is not on disk yet.
pub trait History {
    /// Calls `found` for each of the ascending `revisions` that is a stored put, with its position
    /// among them.
    fn puts_at(&self, revisions: &[Revision], found: OnPut<'_>) -> Result<(), HistoryError>;

    /// The put stored at `revision`; `None` if there is none, or a tombstone.
    fn put_at(&self, revision: Revision) -> Result<Option<KeyValue>, HistoryError> {
        let mut version = None;
        self.puts_at(&[revision], &mut |_, fields| version = Some(fields.pack()))?;
        Ok(version)
    }
}

/// Receives the results of [`History::puts_at`].
pub type OnPut<'a> = &'a mut dyn FnMut(usize, Fields<'_>);

/// A stored value could not be read or did not match its checksum.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("reading an old revision from the applied state failed: {0}")]
pub struct HistoryError(pub String);

/// A version that the index has.
#[derive(Clone, Debug, PartialEq)]
pub enum Found {
    InMemory(KeyValue),
    Stored(Revision),
}

impl Found {
    /// The version, after [`fetch`]. Fails if the history did not have it.
    pub fn into_version(self) -> Result<KeyValue, HistoryError> {
        match self {
            Self::InMemory(version) => Ok(version),
            Self::Stored(Revision { main, sub }) => {
                Err(HistoryError(format!("there is no put at revision {main}.{sub}")))
            }
        }
    }
}

/// Brings the stored versions into memory. Those that `history` does not have stay as they are.
pub fn fetch<'a>(
    versions: impl IntoIterator<Item = &'a mut Found>,
    history: &dyn History,
    with_values: bool,
) -> Result<(), HistoryError> {
    let stored = versions.into_iter().filter_map(|version| match *version {
        Found::Stored(at) => Some((at, version)),
        Found::InMemory(_) => None,
    });
    let mut stored: Vec<(Revision, &mut Found)> = stored.collect();
    if stored.is_empty() {
        return Ok(());
    }
    stored.sort_unstable_by_key(|(at, _)| *at);
    let revisions: Vec<Revision> = stored.iter().map(|(at, _)| *at).collect();
    history.puts_at(&revisions, &mut |position, fields| {
        let value = if with_values { fields.value } else { &[] };
        *stored[position].1 = Found::InMemory(Fields { value, ..fields }.pack());
    })
}
