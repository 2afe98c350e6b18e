//! An entry of the journal: what was changed from this program, for the user to look up and to undo.

use protocol::identity::{ClusterIdentity, Sameness};
use serde::{Deserialize, Serialize};
use std::ops::RangeInclusive;

/// A change of a cluster. On disk it is a line of JSON; when it has ended, it is written again with
/// its outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct JournalEntry {
    /// Unique, and sorted by time.
    pub id: String,
    pub unix_ms: u64,
    /// The name of the cluster in the session.
    pub cluster: String,
    /// Entries of releases up to 0.3.0 have none.
    pub identity: Option<ClusterIdentity>,
    /// What was done: `delete /app/config`.
    pub text: String,
    /// The command that does the same.
    pub command: String,
    /// How many keys it changes; 0 for what changes no keys.
    pub keys: u64,
    /// Whether it writes a single key, as scripts do in loops.
    pub is_single_put: bool,
    /// The revision of the cluster before.
    pub revision: i64,
    /// The entry that it undoes.
    pub undoes: Option<String>,
    /// `None` until it has ended, and for ever if the program was killed.
    pub outcome: Option<EditOutcome>,
    /// Whether the replaced contents are still saved.
    #[serde(skip)]
    pub saved: bool,
    /// Whether a later entry has undone it.
    #[serde(skip)]
    pub undone: bool,
    /// Whether it is of the session's cluster, once they were compared.
    #[serde(skip)]
    pub sameness: Option<Sameness>,
}

impl JournalEntry {
    /// The cluster that it has changed.
    pub fn origin(&self) -> ClusterIdentity {
        self.identity.clone().unwrap_or_else(|| ClusterIdentity::of_title(&self.cluster))
    }

    /// Why the user must confirm that it is of the session's cluster.
    pub fn doubt(&self) -> Option<String> {
        let Some(Sameness::CannotTell(reason)) = self.sameness else { return None };
        Some(format!(
            "this change was made on {}, which may be another cluster because {reason}",
            self.origin()
        ))
    }

    /// The revisions among which it has written, once it has ended.
    pub fn revisions(&self) -> Option<RangeInclusive<i64>> {
        Some(self.revision.saturating_add(1)..=self.outcome.as_ref()?.revision)
    }

    /// Why it cannot be undone; `None` if it can.
    pub fn undo_refusal(&self) -> Option<&'static str> {
        match self {
            Self { keys: 0, .. } => Some("only changes of keys can be undone"),
            Self { outcome: Some(it), .. } if it.done + it.unknown == 0 => {
                Some("it changed nothing")
            }
            Self { undone: true, .. } => Some("this is undone already"),
            Self { saved: false, .. } => Some("what it replaced is not saved any more"),
            Self { sameness: Some(Sameness::Other(_)), .. } => {
                Some("it was made on another cluster")
            }
            _ => None,
        }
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
    /// Those of `changed` that Kubernetes derives from other objects, so that nothing is lost.
    pub derived: u64,
    /// Objects that Kubernetes has deleted after they were written.
    pub deleted_again: KeySample,
    /// Why that is not known.
    pub unwatched: Option<String>,
}

impl EditOutcome {
    /// Why written objects of Kubernetes are, or may be, gone.
    pub fn aftermath(&self) -> Option<String> {
        match (&self.unwatched, self.deleted_again.count) {
            (Some(why), _) => {
                Some(format!("it is not known whether Kubernetes has kept the objects: {why}"))
            }
            (None, 0) => None,
            (None, count) => Some(format!(
                "Kubernetes has deleted {} again: {}; its garbage collector remembers deleted owners, so restart kube-controller-manager before you repeat this",
                text::count(count as usize, "object"),
                self.deleted_again
            )),
        }
    }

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
