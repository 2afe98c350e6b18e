//! Marked keys and directories: what the verbs for several keys are about.

use super::KeysScreen;
use super::tree::{RowKind, TreeRow};
use client::key_range::separator;
use std::collections::BTreeSet;
use text::order::Order as _;

/// What a mark stands for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Marked {
    Key(Vec<u8>),
    /// All keys with this prefix, whether they are loaded or not.
    Prefix(Vec<u8>),
}

impl Marked {
    fn of(row: &TreeRow) -> Option<Self> {
        match &row.kind {
            RowKind::Key(meta) => Some(Self::Key(meta.key.clone())),
            RowKind::Directory { prefix, .. } => Some(Self::Prefix(prefix.clone())),
            RowKind::More { .. } | RowKind::Failed { .. } => None,
        }
    }

    pub fn name(&self) -> &[u8] {
        match self {
            Self::Key(name) | Self::Prefix(name) => name,
        }
    }
}

/// The marks of the tree. They stay when rows change, are folded or are not loaded any more.
#[derive(Clone, Debug, Default)]
pub struct Marks {
    marked: BTreeSet<Marked>,
    /// Where a range of marks begins.
    anchor: Option<Marked>,
}

impl Marks {
    pub fn len(&self) -> usize {
        self.marked.len()
    }

    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Whether the row is marked, or inside of a marked directory.
    pub fn covers(&self, row: &TreeRow) -> bool {
        let Some(item) = Marked::of(row).filter(|_| !self.marked.is_empty()) else { return false };
        self.marked.contains(&item) || self.has_directory_of(item.name())
    }

    /// Whether a marked directory contains a key or another directory.
    fn has_directory_of(&self, name: &[u8]) -> bool {
        let directories = (1..name.len()).filter(|end| name[end - 1] == separator());
        let mut prefixes = directories.map(|end| Marked::Prefix(name[..end].to_vec()));
        prefixes.any(|prefix| self.marked.contains(&prefix))
    }

    /// Marks an item, and removes the marks of what it contains.
    fn add(&mut self, item: Marked) {
        if self.has_directory_of(item.name()) {
            return;
        }
        if let Marked::Prefix(prefix) = &item {
            self.marked.retain(|it| !it.name().starts_with(prefix));
        }
        self.marked.insert(item);
    }

    fn toggle(&mut self, item: Marked) {
        if !self.marked.remove(&item) {
            self.add(item.clone());
        }
        self.anchor = Some(item);
    }

    /// A key was deleted.
    pub fn forget(&mut self, key: &[u8]) {
        if !self.marked.is_empty() {
            self.marked.remove(&Marked::Key(key.to_vec()));
        }
    }
}

impl KeysScreen {
    /// What a verb for several keys is about: the marked keys and directories in order, none inside
    /// of another; without marks, the row under the cursor.
    pub fn marked(&self) -> Vec<Marked> {
        if self.marks.marked.is_empty() {
            return self.tree.current().and_then(Marked::of).into_iter().collect();
        }
        let mut marked: Vec<Marked> = self.marks.marked.iter().cloned().collect();
        marked.order_by(|a, b| a.name().cmp(b.name()));
        marked
    }

    /// Marks the row under the cursor, or removes its mark, and goes on to the next row.
    pub(super) fn mark(&mut self) {
        let Some(item) = self.tree.current().and_then(Marked::of) else { return };
        self.marks.toggle(item);
        self.tree.list.step(1, self.tree.rows.len());
        self.tree.wanted = None;
    }

    /// Marks the rows from the last marked one to the cursor.
    pub(super) fn mark_range(&mut self) {
        let rows = &self.tree.rows;
        let anchor = self.marks.anchor.as_ref();
        let from =
            rows.iter().position(|row| anchor.is_some() && Marked::of(row).as_ref() == anchor);
        let cursor = self.tree.list.cursor;
        let from = from.unwrap_or(cursor);
        for row in rows.iter().take(from.max(cursor) + 1).skip(from.min(cursor)) {
            if let Some(item) = Marked::of(row) {
                self.marks.add(item);
            }
        }
        self.marks.anchor = self.tree.current().and_then(Marked::of);
    }

    /// Marks all rows that are loaded, or none if they are marked already.
    pub(super) fn mark_all(&mut self) {
        let items: Vec<Marked> = self.tree.rows.iter().filter_map(Marked::of).collect();
        let all =
            self.tree.rows.iter().all(|row| Marked::of(row).is_none() || self.marks.covers(row));
        self.marks.clear();
        if !all {
            items.into_iter().for_each(|item| self.marks.add(item));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::*;

    fn marked(scene: &Scene) -> Vec<Marked> {
        scene.model.screens.keys.marked()
    }

    fn prefix(name: &str) -> Marked {
        Marked::Prefix(name.into())
    }

    #[test]
    fn keys_and_directories_are_marked_and_esc_removes_the_marks() {
        let mut scene = Scene::remote(3, true);
        scene.keys().press(&["down", "down"]);
        assert_eq!(marked(&scene), [prefix("/registry/")], "the row under the cursor");
        scene.press(&["up", "space", "down", "space"]);
        assert_eq!(marked(&scene), [prefix("/app/"), Marked::Key(b"/version".to_vec())]);
        scene.press(&["home", "space"]);
        assert_eq!(marked(&scene), [prefix("/")], "it contains the others");
        assert!(scene.model.screens.keys.marks.covers(&scene.model.screens.keys.tree.rows[3]));
        scene.press(&["esc", "G", "space", "g", "ctrl-space"]);
        assert_eq!(marked(&scene), [prefix("/")]);
        scene.press(&["esc", "down", "space", "G", "ctrl-space"]);
        assert_eq!(marked(&scene).len(), 3);
    }
}
