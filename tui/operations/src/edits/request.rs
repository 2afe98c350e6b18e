//! Edits: changes of keys that the user has asked for.
//!
//! Each key is changed only if it is still at the revision that the user has seen. What is replaced is
//! saved first, so that the edit can be undone.

use client::Failure;
use client::key_range::KeyRange;
use client::keys::KeyMeta;
use serde::{Deserialize, Serialize};
use std::path::PathBuf;

/// One set of changes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct EditRequest {
    /// What it does, as messages and the journal name it: `delete /app/config`.
    pub title: String,
    pub source: EditSource,
}

/// Where the changes come from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EditSource {
    /// These keys. Up to [`AT_ONCE_MOST`] of them are changed without a question, all or none.
    Keys(Vec<KeyEdit>),
    /// Earlier versions, which become the present ones. A key that exists is left alone, unless it is
    /// to be replaced.
    Versions { versions: Vec<PastVersion>, replace: bool },
    /// Delete all keys in these ranges.
    Delete(Vec<KeyRange>),
    /// Write the keys of these ranges with the prefix `to` in place of `from`, and delete the old
    /// ones if `moves`. They are written to another cluster if `cluster` is the URL of one.
    Copy { ranges: Vec<KeyRange>, from: Vec<u8>, to: Vec<u8>, moves: bool, cluster: Option<String> },
    /// Write the keys of a file.
    Import(PathBuf),
    /// Undo an entry of the journal, or the last one that can be undone.
    Undo(Option<String>),
    /// Change nothing, and write the keys of these ranges to a new file.
    Export(Vec<KeyRange>, PathBuf),
}

/// More keys are changed only after a preview.
pub const AT_ONCE_MOST: usize = 100;

/// What a key was at a revision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PastVersion {
    pub key: Vec<u8>,
    pub revision: i64,
}

/// The change of one key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyEdit {
    pub key: Vec<u8>,
    /// The mod revision that the user has seen; 0 if the key must not exist.
    pub expect: i64,
    /// `None` deletes the key.
    pub new: Option<Content>,
}

/// What a key is to have.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Content {
    pub value: Vec<u8>,
    /// 0 for none. To keep the lease of a key, give the one that it has.
    pub lease: i64,
}

impl EditRequest {
    pub fn keys(title: impl Into<String>, edits: Vec<KeyEdit>) -> Self {
        Self { title: title.into(), source: EditSource::Keys(edits) }
    }

    /// Undoes the last change that can be undone.
    pub fn undo_last() -> Self {
        Self { title: "undo the last change".to_owned(), source: EditSource::Undo(None) }
    }

    /// Whether it changes the cluster.
    pub fn writes(&self) -> bool {
        !matches!(self.source, EditSource::Export(..))
    }

    /// Whether it is made at once, and not after a preview.
    pub fn is_short(&self) -> bool {
        let keys = match &self.source {
            EditSource::Keys(edits) => edits.len(),
            EditSource::Versions { versions, .. } => versions.len(),
            _ => return false,
        };
        keys <= AT_ONCE_MOST
    }
}

/// What an edit would do. Its changes are saved, and nothing has been written yet.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct EditPreview {
    pub title: String,
    pub created: u64,
    pub replaced: u64,
    pub deleted: u64,
    /// Keys that have already what they would get.
    pub same: u64,
    /// Bytes of keys and values: what is deleted, or what is written.
    pub bytes: u64,
    /// Keys that have a lease.
    pub leased: u64,
    /// Keys that would get a lease which does not exist any more, and get none.
    pub leases_gone: u64,
    /// Keys written in the last minute, if that is known.
    pub recent: Option<u64>,
    /// Keys that were written since, and are left alone.
    pub refused: KeySample,
    /// Whether there may be other keys, which the user may not read.
    pub partial: bool,
    /// The first keys that change.
    pub first: Vec<String>,
}

impl EditPreview {
    /// How many keys change.
    pub fn total(&self) -> u64 {
        self.created + self.replaced + self.deleted
    }
}

/// How an edit ended.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EditOutcome {
    pub done: u64,
    pub total: u64,
    /// The last revision that it wrote.
    pub revision: i64,
    /// Keys that other clients wrote after the preview. They are left as they are.
    pub changed: KeySample,
    /// Keys of a transaction that may or may not have been made.
    pub unknown: u64,
    /// Whether the user stopped it.
    pub stopped: bool,
    /// Why it ended early.
    pub failure: Option<String>,
}

impl EditOutcome {
    /// Whether every key was changed.
    pub fn is_clean(&self) -> bool {
        self.done == self.total && self.failure.is_none()
    }

    /// Whether no key is left to be changed.
    pub fn is_complete(&self) -> bool {
        self.done + self.changed.count == self.total
    }
}

/// A number of keys, and the names of the first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct KeySample {
    pub count: u64,
    pub names: Vec<String>,
}

/// How many keys a sample names.
const NAMED_MOST: usize = 5;

impl KeySample {
    pub fn add(&mut self, key: &[u8]) {
        self.count += 1;
        if self.names.len() < NAMED_MOST {
            self.names.push(text::escape(key));
        }
    }
}

impl std::fmt::Display for KeySample {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.names.join(", "))?;
        match self.count.saturating_sub(self.names.len() as u64) {
            0 => Ok(()),
            more => write!(f, " and {} more", text::number(more)),
        }
    }
}

/// News of an edit with a preview.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum EditUpdate {
    /// Keys read or written so far, and how many there are, as far as known.
    Progress {
        done: u64,
        total: u64,
    },
    /// It can be made now.
    Planned(EditPreview),
    /// The file of an export is complete.
    Exported {
        keys: u64,
        /// Whether keys that the user may not read are missing in it.
        partial: bool,
    },
    /// It cannot be made, and nothing was written.
    Refused(Failure),
    Ended(EditOutcome),
}

/// The present version of a key, if it exists.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyNow {
    pub key: Vec<u8>,
    pub found: Option<(KeyMeta, Vec<u8>)>,
}

/// How a short edit has ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ShortEdit {
    Written {
        revision: i64,
    },
    /// Nothing was written, because these keys were not at the expected revision.
    Conflict(Vec<KeyNow>),
}
