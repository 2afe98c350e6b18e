//! An entry of the journal: what was changed from this program, for the user to look up and to undo.

use crate::edits::EditOutcome;
use serde::{Deserialize, Serialize};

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
    /// What was done: `delete /app/config`.
    pub text: String,
    /// The command that does the same.
    pub command: String,
    /// How many keys it changes; 0 for what changes no keys.
    pub keys: u64,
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
}

impl JournalEntry {
    /// Why it cannot be undone; `None` if it can.
    pub fn undo_refusal(&self) -> Option<&'static str> {
        match self {
            Self { keys: 0, .. } => Some("only changes of keys can be undone"),
            Self { outcome: Some(it), .. } if it.done + it.unknown == 0 => {
                Some("it changed nothing")
            }
            Self { undone: true, .. } => Some("this is undone already"),
            Self { saved: false, .. } => Some("what it replaced is not saved any more"),
            _ => None,
        }
    }
}
