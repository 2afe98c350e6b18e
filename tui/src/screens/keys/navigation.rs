//! Moving in the tree: opening and closing directories, and showing another prefix.

use super::KeysScreen;
use super::tree::RowKind;
use crate::cluster::shared::Shared;
use crate::commands::{Command, Outbox};
use crate::messages::effect::Effect;
use client::key_range::{KeyRange, parent};

impl KeysScreen {
    /// Opens the history of the key under the cursor, or what was deleted in the directory.
    pub(super) fn show_history(&self, out: &mut Outbox) {
        out.run(match self.tree.current_key() {
            Some(meta) => Command::ShowHistory(meta.key.clone()),
            None => Command::ShowDeleted { prefix: self.current_directory(), since: 0 },
        });
    }

    pub(super) fn step(&mut self, shared: &Shared, rows: i64) {
        if self.focus_value {
            self.pane.scroll(rows, self.parts(shared.size).value);
        } else {
            let cursor = self.tree.list.cursor;
            let mut below = self.tree.rows.iter().skip(cursor).take(rows.max(0) as usize);
            // A page ends where a directory is not loaded to its end. The cursor there loads the rest.
            let more = below.position(|row| matches!(row.kind, RowKind::More { .. }));
            let is_page = rows > 1 && rows < self.tree.rows.len() as i64;
            let rows = more.filter(|_| is_page).map_or(rows, |at| at as i64);
            self.tree.list.step(rows, self.tree.rows.len());
            self.tree.wanted = None;
        }
    }

    /// Folds or unfolds a directory, or shows the value of a key on the whole screen.
    pub(super) fn open(&mut self, shared: &Shared, out: &mut Outbox) {
        let Some(row) = self.tree.current().cloned() else { return };
        match row.kind {
            RowKind::Directory { prefix, open } => {
                if open {
                    self.tree.open.remove(&prefix);
                } else {
                    self.tree.unfolding = Some(prefix.clone());
                    self.tree.open.insert(prefix);
                }
                self.tree.rebuild();
            }
            RowKind::Key(_) if self.is_value_alone => self.find_in_value(out),
            RowKind::Key(_) => {
                self.focus_value = true;
                self.is_value_alone = true;
            }
            RowKind::More { prefix } | RowKind::Failed { prefix, .. } => {
                if let Some(listing) = self.tree.listings.get_mut(&prefix) {
                    listing.failure = None;
                }
                self.tree.load(shared, out, &prefix);
            }
        }
    }

    /// Unfolds a directory, or goes to its first row.
    pub(super) fn unfold(&mut self, shared: &Shared, out: &mut Outbox) {
        let Some(row) = self.tree.current() else { return };
        if !matches!(row.kind, RowKind::Directory { open: true, .. }) {
            return self.open(shared, out);
        }
        let depth = row.depth;
        let next = self.tree.rows.get(self.tree.list.cursor + 1);
        if next.is_some_and(|next| next.depth > depth) {
            self.step(shared, 1);
        }
    }

    /// Folds a directory, or goes to the one that contains the row.
    pub(super) fn close(&mut self, shared: &Shared, out: &mut Outbox) {
        if std::mem::take(&mut self.focus_value) {
            return;
        }
        let tree = &mut self.tree;
        let Some(row) = tree.current().cloned() else { return self.go_up(shared, out) };
        if let RowKind::Directory { prefix, open: true } = &row.kind {
            tree.open.remove(prefix);
            tree.rebuild();
        } else if row.depth > 0 {
            let before = &tree.rows[..tree.list.cursor];
            if let Some(at) = before.iter().rposition(|it| it.depth < row.depth) {
                tree.list.cursor = at;
            }
        } else if tree.scan.is_none() {
            self.go_up(shared, out);
        }
    }

    /// Shows the directory above the root.
    pub(super) fn go_up(&mut self, shared: &Shared, out: &mut Outbox) {
        if self.tree.root.is_empty() {
            return;
        }
        let root = self.tree.root.clone();
        self.show_prefix(shared, out, parent(&root).to_vec());
        self.tree.wanted = Some((0, root));
    }

    /// Leaves the value, then the search, then removes the marks, then leaves the prefix.
    pub(super) fn go_back(&mut self, shared: &Shared, out: &mut Outbox) {
        if std::mem::take(&mut self.focus_value) {
            return;
        }
        if self.tree.scan.is_some() {
            return self.find(shared, out, "");
        }
        if self.marks.len() > 0 {
            return self.marks.clear();
        }
        if self.leave_past(shared, out) {
            return;
        }
        self.go_up(shared, out);
    }

    /// Shows only the keys with a prefix.
    pub fn show_prefix(&mut self, shared: &Shared, out: &mut Outbox, prefix: Vec<u8>) {
        self.started = true;
        let tree = &mut self.tree;
        let searching = tree.scan.take().is_some();
        tree.unfolding = Some(prefix.clone());
        tree.root = prefix;
        tree.rows.clear();
        (tree.list.cursor, tree.list.offset) = (0, 0);
        tree.reset(shared, out);
        if searching {
            out.send(Effect::CancelScan);
        }
    }

    /// The key or directory under the cursor.
    pub(super) fn under_cursor(&self) -> Vec<u8> {
        match self.tree.current().map(|row| &row.kind) {
            Some(RowKind::Directory { prefix, .. }) => prefix.clone(),
            Some(RowKind::Key(meta)) => meta.key.clone(),
            _ => self.tree.root.clone(),
        }
    }

    /// The key under the cursor, or all keys of the directory.
    pub(super) fn range_under_cursor(&self) -> KeyRange {
        match self.tree.current().map(|row| &row.kind) {
            Some(RowKind::Key(meta)) => KeyRange::of_permission(&meta.key, &[]),
            _ => KeyRange::of_prefix(&self.under_cursor()),
        }
    }

    /// Where a new key is created: the directory under the cursor, or the one of the key.
    pub(super) fn current_directory(&self) -> Vec<u8> {
        match self.tree.current().map(|row| &row.kind) {
            Some(RowKind::Directory { prefix, .. }) => prefix.clone(),
            Some(RowKind::Key(meta)) => parent(&meta.key).to_vec(),
            _ => self.tree.root.clone(),
        }
    }
}
