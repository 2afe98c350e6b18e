//! The tree of keys: which parts of the key space are loaded, and the rows that show them.
//!
//! The children of a prefix are loaded page by page, all at one revision, and the watch moves that
//! revision on. So the rows always show one consistent state of the store, and their cost depends
//! on what is visible, not on the number of keys. [`listing`](super::listing) loads them.

use crate::messages::key_search::KeySearch;
use crate::messages::msg::{Change, Child, RequestId, ScanProgress};
use crate::widgets::list::List;
use client::Failure;
use client::key_range::{KeyRange, next_level, parent};
use client::keys::KeyMeta;
use operations::time::Now;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The children of one prefix, as far as they are loaded.
#[derive(Clone, Debug, Default)]
pub struct Listing {
    pub children: Vec<Child>,
    /// The first key of the next page; `None` when all children are loaded.
    pub next: Option<Vec<u8>>,
    pub loading: Option<RequestId>,
    pub failure: Option<Failure>,
    /// The revision of the page that is loading.
    pub reading_at: i64,
}

impl Listing {
    pub fn fresh(prefix: &[u8]) -> Self {
        Self { next: Some(prefix.to_vec()), ..Self::default() }
    }

    /// Whether `name` belongs to the loaded part.
    pub fn covers(&self, name: &[u8]) -> bool {
        self.next.as_ref().is_none_or(|next| name < next.as_slice())
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TreeRow {
    pub depth: u16,
    pub kind: RowKind,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowKind {
    Directory {
        prefix: Vec<u8>,
        open: bool,
    },
    Key(KeyMeta),
    /// There are more children of `prefix` to load.
    More {
        prefix: Vec<u8>,
    },
    Failed {
        prefix: Vec<u8>,
        text: String,
    },
}

/// A search through all keys under the root.
#[derive(Clone, Debug, Default)]
pub struct Scan {
    pub needle: String,
    pub search: KeySearch,
    pub generation: u64,
    pub scanned: u64,
    pub total: u64,
    /// Sorted by key.
    pub matches: Vec<KeyMeta>,
    pub done: bool,
    pub stopped: Option<String>,
    /// Whether keys were written since, whose values it has not searched.
    pub is_outdated: bool,
    /// Changes since the search began. Pages are read at the revision of its beginning, so a change
    /// may arrive before the page that has the key's old state.
    pub(super) changes: HashMap<Vec<u8>, Change>,
}

impl Scan {
    /// Takes a page of matches.
    pub fn absorb(&mut self, progress: ScanProgress) {
        self.scanned = progress.scanned;
        self.total = progress.total;
        self.done = progress.done;
        self.stopped = progress.stopped;
        for meta in progress.matches {
            let newer = self.changes.get(&meta.key);
            if newer.is_none_or(|change| change.meta.mod_revision <= meta.mod_revision) {
                self.put(meta);
            }
        }
        if self.done {
            self.changes.clear();
        }
    }

    /// Takes a change of any key under the root.
    pub fn apply(&mut self, change: &Change) {
        let known = self.matches.binary_search_by(|known| known.key.cmp(&change.meta.key));
        // A change comes without the value.
        self.is_outdated |= self.search.reads_values() && !change.deleted;
        let is_found = match self.search.reads_values() {
            true => known.is_ok(),
            false => self.search.finds(&change.meta, &[]),
        };
        if !self.done {
            self.changes.insert(change.meta.key.clone(), change.clone());
        }
        match known {
            _ if is_found && !change.deleted => self.put(change.meta.clone()),
            Ok(at) => drop(self.matches.remove(at)),
            Err(_) => {}
        }
    }

    fn put(&mut self, meta: KeyMeta) {
        match self.matches.binary_search_by(|known| known.key.cmp(&meta.key)) {
            Ok(at) => self.matches[at] = meta,
            Err(at) => self.matches.insert(at, meta),
        }
    }
}

/// The state of the watch.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Live {
    #[default]
    Off,
    On,
    /// The watch broke. It is started again after the next poll.
    Lost,
}

#[derive(Clone, Debug, Default)]
pub struct Tree {
    /// Only keys with this prefix are shown.
    pub root: Vec<u8>,
    /// What the user may read, if that is known to be less than everything.
    pub readable: Option<Vec<KeyRange>>,
    /// Whether all keys are listed, without directories.
    pub flat: bool,
    pub listings: BTreeMap<Vec<u8>, Listing>,
    /// The directories that are unfolded.
    pub open: BTreeSet<Vec<u8>>,
    pub rows: Vec<TreeRow>,
    pub list: List,
    /// The revision of the rows; 0 before the first answer.
    pub revision: i64,
    /// Whether the rows were read from one member without a quorum.
    pub serializable: bool,
    /// The earlier revision that is shown instead of the present one.
    pub past: Option<i64>,
    pub live: Live,
    /// The generation of the watch.
    pub generation: u64,
    /// Changes that arrived while a page was loading, to be applied to that page.
    pub recent: Vec<Change>,
    /// Directories that lost a key and may be empty, with the request that counts their keys.
    pub checking: HashMap<Vec<u8>, RequestId>,
    /// When keys changed on the screen, for marking them.
    pub changed: HashMap<Vec<u8>, Now>,
    pub scan: Option<Scan>,
    /// If this directory turns out to contain only another one, that is unfolded too.
    pub unfolding: Option<Vec<u8>>,
    /// The row to put the cursor on when it is loaded.
    pub wanted: Option<RowName>,
}

/// Identifies a row when the rows are built again: its kind, and its key or prefix.
pub type RowName = (u8, Vec<u8>);

impl Tree {
    pub fn current(&self) -> Option<&TreeRow> {
        self.rows.get(self.list.cursor)
    }

    /// The key under the cursor.
    pub fn current_key(&self) -> Option<&KeyMeta> {
        match self.current()?.kind {
            RowKind::Key(ref meta) => Some(meta),
            _ => None,
        }
    }

    /// The listing in which a change of `key` is visible, and as which child: the deepest loaded
    /// directory that contains it.
    pub fn place(&self, key: &[u8]) -> Option<(Vec<u8>, ChildName)> {
        if !key.starts_with(&self.root) {
            return None;
        }
        let mut prefix = self.root.clone();
        loop {
            if self.flat {
                return Some((prefix, ChildName::Key));
            }
            let Some(directory) = next_level(&prefix, key) else {
                return Some((prefix, ChildName::Key));
            };
            if !self.listings.contains_key(&directory) {
                return Some((prefix, ChildName::Directory(directory)));
            }
            prefix = directory;
        }
    }

    /// Builds the rows from what is loaded, and keeps the cursor on the same row.
    pub fn rebuild(&mut self) {
        let kept = self.wanted.clone().or_else(|| self.current().map(row_name));
        let mut rows = Vec::new();
        match &self.scan {
            Some(scan) => rows.extend(
                scan.matches
                    .iter()
                    .map(|meta| TreeRow { depth: 0, kind: RowKind::Key(meta.clone()) }),
            ),
            None => self.flatten(&self.root, 0, &mut rows),
        }
        self.rows = rows;
        // A cursor on `More` stays in place: the rows that were loaded there are what the user
        // wants.
        if let Some(kept) = kept.filter(|(kind, _)| *kind != MORE)
            && let Some(at) = std::iter::once(self.list.cursor)
                .chain(0..self.rows.len())
                .find(|at| self.rows.get(*at).is_some_and(|row| self.is_named(row, &kept)))
        {
            self.list.cursor = at;
            self.wanted = None;
        }
        self.list.clamp(self.rows.len());
    }

    fn is_named(&self, row: &TreeRow, (kind, name): &RowName) -> bool {
        match &row.kind {
            RowKind::Directory { prefix, .. } => {
                *kind == 0
                    && prefix.starts_with(name)
                    && name.starts_with(self.head_of_chain(prefix))
            }
            RowKind::Key(meta) => *kind == 1 && meta.key == *name,
            RowKind::More { .. } | RowKind::Failed { .. } => false,
        }
    }

    /// The directory that is all that this one contains. The two share a row.
    pub fn only_directory(&self, prefix: &[u8]) -> Option<&Vec<u8>> {
        match &self.listings.get(prefix).filter(|listing| listing.next.is_none())?.children[..] {
            [Child::Directory(only)] => Some(only),
            _ => None,
        }
    }

    /// The first of the directories that share the row of this one.
    pub fn head_of_chain<'a>(&self, mut prefix: &'a [u8]) -> &'a [u8] {
        while parent(prefix).len() > self.root.len()
            && self.only_directory(parent(prefix)).is_some()
        {
            prefix = parent(prefix);
        }
        prefix
    }

    fn flatten(&self, prefix: &[u8], depth: u16, rows: &mut Vec<TreeRow>) {
        let Some(listing) = self.listings.get(prefix) else { return };
        for child in &listing.children {
            match child {
                Child::Key(meta) => {
                    rows.push(TreeRow { depth, kind: RowKind::Key(meta.clone()) });
                }
                Child::Directory(directory) => {
                    let mut directory = directory;
                    while self.open.contains(directory)
                        && let Some(only) = self.only_directory(directory)
                    {
                        directory = only;
                    }
                    let open = self.open.contains(directory);
                    let kind = RowKind::Directory { prefix: directory.clone(), open };
                    rows.push(TreeRow { depth, kind });
                    if open {
                        self.flatten(directory, depth.saturating_add(1), rows);
                    }
                }
            }
        }
        let prefix = prefix.to_vec();
        if let Some(failure) = &listing.failure {
            let kind = RowKind::Failed { prefix, text: failure.text.clone() };
            rows.push(TreeRow { depth, kind });
        } else if listing.next.is_some() {
            rows.push(TreeRow { depth, kind: RowKind::More { prefix } });
        }
    }

    /// Puts the cursor on a key when it is loaded, and unfolds the directories above it.
    pub fn reveal(&mut self, key: &[u8]) {
        self.want(key);
        self.rebuild();
    }

    /// The same when the rows are built next.
    pub fn want(&mut self, key: &[u8]) {
        if self.scan.is_some() || !key.starts_with(&self.root) {
            return;
        }
        let mut prefix = self.root.clone();
        while !self.flat
            && let Some(directory) = next_level(&prefix, key)
        {
            self.open.insert(directory.clone());
            prefix = directory;
        }
        self.wanted = Some((1, key.to_vec()));
    }
}

/// How a key appears in a listing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum ChildName {
    Key,
    Directory(Vec<u8>),
}

const MORE: u8 = 2;

pub fn row_name(row: &TreeRow) -> RowName {
    match &row.kind {
        RowKind::Directory { prefix, .. } => (0, prefix.clone()),
        RowKind::Key(meta) => (1, meta.key.clone()),
        RowKind::More { prefix } | RowKind::Failed { prefix, .. } => (MORE, prefix.clone()),
    }
}
