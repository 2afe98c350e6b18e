//! The number of keys and the size of each visible row of the tree.
//!
//! Invariant: the load on the cluster is bounded, whatever it stores. Only visible rows are read, one
//! directory and a few keys at a time. A row is read again only after a change, and the more it has cost, the later.

use super::tree::{RowKind, Tree, TreeRow};
use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::messages::effect::Effect;
use crate::messages::msg::{Reply, RequestId};
use crate::messages::totals::{Size, Subject, Total};
use client::Failure;
use client::key_range::separator;
use operations::time::Now;
use std::collections::BTreeMap;

const KEYS_AT_ONCE_MAX: usize = 4;
/// With more rows, those that are not visible are forgotten.
const ROWS_MAX: usize = 512;
/// The time between two reads of a row: this much, and more for its keys and bytes.
const PAUSE_MIN_MS: u64 = 900;
const KEYS_PER_MS: u64 = 50;
const BYTES_PER_MS: u64 = 50;
const AFTER_FAILURE_MS: u64 = 5_000;

#[derive(Debug, Default)]
struct Entry {
    outcome: Option<Result<Total, Failure>>,
    /// Whether the outcome, or the one that is being read, still holds.
    is_current: bool,
    due: Now,
}

#[derive(Debug, Default)]
pub struct Totals {
    /// That of the tree. It changes when all is read again.
    generation: u64,
    rows: BTreeMap<Subject, Entry>,
    pub reading: BTreeMap<RequestId, Subject>,
}

fn subject(row: &TreeRow) -> Option<Subject> {
    match &row.kind {
        RowKind::Directory { prefix, .. } => Some(Subject::Directory(prefix.clone())),
        RowKind::Key(meta) => Some(Subject::Key(meta.key.clone())),
        RowKind::More { .. } | RowKind::Failed { .. } => None,
    }
}

impl Totals {
    /// `None` until the row was read.
    pub fn of(&self, row: &TreeRow) -> Option<&Result<Total, Failure>> {
        self.rows.get(&subject(row)?)?.outcome.as_ref()
    }

    /// Reads the visible rows that are due, the one under the cursor first.
    pub fn load(&mut self, shared: &Shared, out: &mut Outbox, tree: &Tree, height: usize) {
        if self.generation != tree.generation {
            *self = Self { generation: tree.generation, ..Self::default() };
        }
        if tree.revision == 0 {
            return;
        }
        let rows = tree.rows.iter().skip(tree.list.offset).take(height);
        let visible: Vec<Subject> =
            tree.current().into_iter().chain(rows).filter_map(subject).collect();
        if self.rows.len() > ROWS_MAX {
            self.rows.retain(|subject, _| visible.contains(subject));
        }
        let is_key = |subject: &Subject| matches!(subject, Subject::Key(_));
        for subject in visible {
            let is_due = |it: &Entry| !it.is_current && it.due.mono_ms <= shared.now.mono_ms;
            let alike = self.reading.values().filter(|it| is_key(it) == is_key(&subject)).count();
            if alike < if is_key(&subject) { KEYS_AT_ONCE_MAX } else { 1 }
                && self.rows.get(&subject).is_none_or(is_due)
                && !self.reading.values().any(|it| *it == subject)
            {
                let id = out.next_id();
                self.rows.entry(subject.clone()).or_default().is_current = true;
                self.reading.insert(id, subject.clone());
                let (revision, serializable) =
                    (tree.past.unwrap_or(0), shared.reads_serializable());
                out.send(Effect::Total { id, subject, revision, serializable });
            }
        }
    }

    /// Takes the reply to a request of this module; returns any other.
    pub fn on_reply(
        &mut self,
        now: Now,
        id: RequestId,
        outcome: Result<Reply, Failure>,
    ) -> Option<Result<Reply, Failure>> {
        let Some(subject) = self.reading.remove(&id) else { return Some(outcome) };
        let entry = self.rows.get_mut(&subject)?;
        match outcome {
            Ok(Reply::Total(total)) => {
                let bytes = match total.size {
                    Size::Exact(bytes) | Size::MoreThan(bytes) => bytes,
                    Size::Unknown => 0,
                };
                entry.due =
                    now.plus_ms(PAUSE_MIN_MS + total.keys / KEYS_PER_MS + bytes / BYTES_PER_MS);
                entry.outcome = Some(Ok(total));
            }
            Ok(_) => {}
            Err(failure) => {
                let due = now.plus_ms(AFTER_FAILURE_MS);
                *entry = Entry { outcome: Some(Err(failure)), is_current: false, due };
            }
        }
        None
    }

    /// A key was written or deleted.
    pub fn on_change(&mut self, key: &[u8]) {
        let ends = key.iter().enumerate().filter(|(_, byte)| **byte == separator());
        let above = ends.map(|(at, _)| Subject::Directory(key[..=at].to_vec()));
        for subject in above.chain([Subject::Key(key.to_vec())]) {
            if let Some(entry) = self.rows.get_mut(&subject) {
                entry.is_current = false;
            }
        }
    }
}

/// A size in at most eight columns.
pub fn size_text(size: Size) -> String {
    match size {
        Size::Unknown => "?".to_owned(),
        // Rounded down, so that it stays true.
        Size::MoreThan(bytes) => format!("> {} MiB", bytes >> 20),
        Size::Exact(bytes) => text::size(bytes as i64),
    }
}
