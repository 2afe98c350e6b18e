//! Edits: changes of keys that the user has asked for.
//!
//! Each key is changed only if it is still at the revision that the user has seen. What is replaced is
//! saved first, so that the edit can be undone.

use crate::journal::{EditOutcome, KeySample};
use client::Failure;
use client::key_range::KeyRange;
use client::keys::KeyMeta;
use client::kubernetes::is_of_kubernetes;
use serde::Serialize;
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
    /// Give the keys of these ranges the values that they had at a revision, or have now if it is 0.
    /// With `into`, that cluster gets them: this one shows a snapshot of it.
    PutBack { ranges: Vec<KeyRange>, revision: i64, into: Option<String>, extent: Extent },
    /// The same for a Kubernetes namespace. Without a revision, it is the last before its deletion.
    Namespace { name: String, revision: Option<i64>, into: Option<String>, extent: Extent },
    /// Write the keys of a file.
    Import(PathBuf),
    /// Undo an entry of the journal, or the last one that can be undone.
    Undo(Option<String>),
    /// Change nothing, and write the keys of these ranges to a new file.
    Export(Vec<KeyRange>, PathBuf),
}

/// Which keys are put back.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Extent {
    /// Only those that were deleted.
    Missing,
    /// Those that were deleted or changed.
    #[default]
    Changed,
    /// The same, and keys that were created since are deleted.
    Exact,
}

impl EditSource {
    /// The cluster that is changed, if it is not that of the session.
    pub fn other_cluster(&self) -> Option<&str> {
        match self {
            Self::Copy { cluster, .. } => cluster.as_deref(),
            Self::PutBack { into, .. } | Self::Namespace { into, .. } => into.as_deref(),
            _ => None,
        }
    }

    pub(super) fn restores(&self) -> bool {
        matches!(
            self,
            Self::Versions { .. } | Self::PutBack { .. } | Self::Namespace { .. } | Self::Undo(_)
        )
    }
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

    /// Brings back what a namespace has lost by its deletion.
    pub fn deleted_namespace(name: &str, into: Option<String>) -> Self {
        let source = EditSource::Namespace {
            name: name.to_owned(),
            revision: None,
            into,
            extent: Extent::Missing,
        };
        Self { title: format!("put back the namespace {name}"), source }
    }

    /// Undoes the last change that can be undone.
    pub fn undo_last() -> Self {
        Self { title: "undo the last change".to_owned(), source: EditSource::Undo(None) }
    }

    /// Whether it changes the cluster of the session.
    pub fn writes(&self) -> bool {
        !matches!(
            self.source,
            EditSource::Export(..)
                | EditSource::PutBack { into: Some(_), .. }
                | EditSource::Namespace { into: Some(_), .. }
        )
    }

    /// The first key of a short edit that belongs to Kubernetes.
    pub fn key_of_kubernetes(&self) -> Option<&[u8]> {
        let keys: Vec<&[u8]> = match &self.source {
            EditSource::Keys(edits) => edits.iter().map(|it| &it.key[..]).collect(),
            EditSource::Versions { versions, .. } => {
                versions.iter().map(|it| &it.key[..]).collect()
            }
            _ => Vec::new(),
        };
        keys.into_iter().find(|key| is_of_kubernetes(key))
    }

    /// Whether it is made at once, and not after a preview.
    pub fn is_short(&self) -> bool {
        let keys = match &self.source {
            EditSource::Keys(edits) => edits.len(),
            // Objects of Kubernetes are checked, ordered and watched.
            EditSource::Versions { versions, .. } if self.key_of_kubernetes().is_none() => {
                versions.len()
            }
            _ => return false,
        };
        keys <= AT_ONCE_MOST
    }
}

/// What an edit would do. Its changes are saved, and nothing has been written yet.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct EditPreview {
    pub title: String,
    pub created: u64,
    pub replaced: u64,
    pub deleted: u64,
    /// Keys that have already what they would get.
    pub same: u64,
    /// Bytes of keys and values: what is deleted, or what is written.
    pub bytes: u64,
    pub of_kubernetes: u64,
    /// Keys that have a lease.
    pub leased: u64,
    /// Keys that would get a lease which does not exist any more.
    pub leases_gone: u64,
    /// Those of them that get a new lease, and its longest TTL in seconds.
    pub expiring: KeySample,
    pub expiring_within: u64,
    /// Objects of a namespace that are left out, because their owners are gone.
    pub orphans: KeySample,
    pub warnings: Vec<String>,
    /// Whether a warning names a namespace, definition or volume that the objects need.
    #[serde(skip)]
    pub lacks_objects: bool,
    /// Whether the objects are read again a while after they were written.
    #[serde(skip)]
    pub is_watched: bool,
    /// Keys written in the last minute, if that is known.
    pub recent: Option<u64>,
    /// Keys that were written since, and are left alone.
    pub refused: KeySample,
    /// Whether there may be other keys, which the user may not read.
    pub partial: bool,
    /// Whether the imported file says that it lacks keys of the range that it was read from.
    pub excerpt: bool,
    /// Whether there were no keys to put back.
    #[serde(skip)]
    pub found_none: bool,
    /// The id that its entry in the journal will have.
    #[serde(skip)]
    pub entry: String,
    /// The first keys that change.
    pub first: Vec<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub undoes: Option<Box<Undone>>,
}

/// The entry of the journal that an edit undoes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Undone {
    pub id: String,
    /// The cluster on which it was made.
    pub cluster: String,
    /// Why that may be another one. The user must then confirm that it is not.
    pub doubt: Option<String>,
}

impl EditPreview {
    /// The warning about an `excerpt`.
    pub const EXCERPT: &str = "the file has only the first keys: run `etcdctl get` without --limit";

    /// The progress after the last write of an edit that `is_watched`.
    pub const WATCHING: &str =
        "waiting to see whether the controllers of Kubernetes delete them again …";

    /// Whether so many keys lose their values that the user must confirm it by typing a name.
    pub fn is_large(&self) -> bool {
        self.deleted + self.replaced > AT_ONCE_MOST as u64
    }

    /// Why the change to undo may be one of another cluster.
    pub fn doubt(&self) -> Option<&str> {
        self.undoes.as_ref()?.doubt.as_deref()
    }

    /// An undo that finds its keys as they were is made too, so that the next one gets past it.
    pub fn has_effect(&self) -> bool {
        self.total() > 0
            || self.undoes.is_some() && self.refused.count == 0 && self.doubt().is_none()
    }

    /// What does not come back as it was.
    pub fn caveats(&self) -> Vec<String> {
        let mut lines = self.warnings.clone();
        if self.orphans.count > 0 {
            lines.push(format!(
                "left out, because their owners are gone or were created again: {}",
                self.orphans
            ));
        }
        if self.expiring.count > 0 {
            lines.push(format!(
                "their lease is gone, so these get a new one and expire within {}: {}; put-back and undo keep them with --permanent",
                text::duration(self.expiring_within), self.expiring
            ));
        } else if self.leases_gone > 0 {
            lines.push(format!(
                "restored without a lease, because theirs has expired: {}",
                text::keys(self.leases_gone)
            ));
        }
        lines
    }

    /// How many keys change.
    pub fn total(&self) -> u64 {
        self.created + self.replaced + self.deleted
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
