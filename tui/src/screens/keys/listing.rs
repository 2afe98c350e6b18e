//! Loads the tree page by page, and applies the changes that the watch reports.
//!
//! The invariant: all listings together are the store at `Tree::revision`, as far as they are
//! loaded. A page is read at that revision; changes that arrive meanwhile are kept and applied to
//! it afterwards; when the revision has been compacted, everything is read again.

use super::tree::{ChildName, Listing, Live, RowKind, Scan, Tree, row_name};
use crate::cluster::shared::Shared;
use crate::commands::Outbox;
use crate::messages::effect::{Effect, ListQuery};
use crate::messages::key_search::KeySearch;
use crate::messages::msg::{Change, Child, Reply, RequestId};
use crate::widgets::theme::Tone;
use client::key_range::parent;
use client::{Failure, FailureKind};
use operations::time::Now;
use text::order::Order as _;

/// A few screens, so that loading stays ahead of scrolling.
const CHILDREN_PER_PAGE: usize = 200;
/// Rows below the screen that are loaded in advance.
const ROWS_AHEAD: usize = 60;
/// Changes kept while a page is loading. With more, everything is read again.
const RECENT_KEPT: usize = 20_000;
/// Marks of changed keys.
const CHANGED_KEPT: usize = 4_096;

impl Tree {
    /// Reads everything again at the current revision. The old rows stay until then.
    pub fn reset(&mut self, shared: &Shared, out: &mut Outbox) {
        self.wanted = self.current().map(row_name);
        self.generation = out.next_id();
        self.readable = None;
        self.revision = self.past.unwrap_or(0);
        self.live = Live::Off;
        self.recent.clear();
        self.checking.clear();
        self.listings.clear();
        let root = self.root.clone();
        self.listings.insert(root.clone(), Listing::fresh(&root));
        out.send(Effect::Unwatch);
        self.load(shared, out, &root);
        // Changes between the old watch and the new one are not reported.
        if let Some(needle) = self.scan.as_ref().map(|scan| scan.needle.clone()) {
            self.search(shared, out, &needle);
        }
    }

    /// Starts a search of all keys under the root.
    pub fn search(&mut self, shared: &Shared, out: &mut Outbox, needle: &str) {
        let generation = out.next_id();
        let needle = needle.to_owned();
        let search = KeySearch::parse(&needle).unwrap_or_default();
        self.scan = Some(Scan { needle: needle.clone(), search, generation, ..Scan::default() });
        let (prefix, serializable) = (self.root.clone(), shared.reads_serializable());
        let revision = self.past.unwrap_or(0);
        out.send(Effect::Scan { generation, prefix, needle, revision, serializable });
    }

    /// Loads the next page of a listing, unless it is loading or complete.
    pub fn load(&mut self, shared: &Shared, out: &mut Outbox, prefix: &[u8]) {
        let Some(listing) = self.listings.get_mut(prefix) else { return };
        let waiting = listing.loading.is_some() || listing.failure.is_some();
        let Some(from) = listing.next.clone().filter(|_| !waiting) else { return };
        let id = out.next_id();
        listing.loading = Some(id);
        listing.reading_at = self.revision;
        let query = ListQuery {
            prefix: prefix.to_vec(),
            from,
            flat: self.flat,
            want: CHILDREN_PER_PAGE,
            revision: self.revision,
            serializable: shared.reads_serializable(),
        };
        out.send(Effect::List(id, query));
    }

    /// Takes the reply to a request of this module; returns any other.
    pub fn on_reply(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        id: RequestId,
        outcome: Result<Reply, Failure>,
    ) -> Option<Result<Reply, Failure>> {
        let checked = self.checking.iter().find(|(_, request)| **request == id);
        if let Some(prefix) = checked.map(|(prefix, _)| prefix.clone()) {
            self.checking.remove(&prefix);
            if matches!(outcome, Ok(Reply::Count { count: 0 })) {
                self.remove_directory(shared, out, &prefix);
            }
            return None;
        }
        let loading = self.listings.iter().find(|(_, listing)| listing.loading == Some(id));
        let Some(prefix) = loading.map(|(prefix, _)| prefix.clone()) else { return Some(outcome) };
        match outcome {
            Ok(Reply::Listing { children, next, revision }) => {
                self.absorb(shared, out, &prefix, children, next, revision);
            }
            Ok(_) => {}
            Err(failure) if failure.kind == FailureKind::Compacted => {
                if let Some(revision) = self.past.take() {
                    let text =
                        format!("revision {revision} is compacted; these are the present keys");
                    out.notify(Tone::Warn, text);
                }
                self.reset(shared, out);
            }
            Err(failure) => {
                if let Some(listing) = self.listings.get_mut(&prefix) {
                    listing.loading = None;
                    listing.failure = Some(failure);
                }
                self.rebuild();
            }
        }
        None
    }

    /// Takes a page of children. The first page decides the revision, from which the watch starts.
    fn absorb(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        prefix: &[u8],
        children: Vec<Child>,
        next: Option<Vec<u8>>,
        revision: i64,
    ) {
        if self.revision == 0 {
            self.revision = revision;
            self.serializable = shared.reads_serializable();
            self.watch(out);
        }
        let Some(listing) = self.listings.get_mut(prefix) else { return };
        listing.loading = None;
        let read_at = if listing.reading_at == 0 { revision } else { listing.reading_at };
        listing.children.extend(children);
        listing.next = next;
        if self.unfolding.as_deref() == Some(prefix) {
            self.unfolding = self.only_directory(prefix).cloned();
            self.open.extend(self.unfolding.clone());
        }
        let missed: Vec<Change> =
            self.recent.iter().filter(|it| it.meta.mod_revision > read_at).cloned().collect();
        if self.listings.values().all(|listing| listing.loading.is_none()) {
            self.recent.clear();
        }
        let mut emptied = Vec::new();
        for change in &missed {
            self.apply(change, Some(prefix), &mut emptied);
        }
        self.check_emptied(shared, out, emptied);
        self.rebuild();
    }

    /// Watches the keys under the root from the next revision on.
    pub fn watch(&mut self, out: &mut Outbox) {
        self.live = Live::On;
        out.send(Effect::Watch {
            generation: self.generation,
            prefix: self.root.clone(),
            revision: self.revision + 1,
        });
    }

    /// Applies changes that the watch reports.
    pub fn on_changes(
        &mut self,
        shared: &Shared,
        out: &mut Outbox,
        revision: i64,
        changes: &[Change],
    ) {
        self.live = Live::On;
        let loading = self.listings.values().any(|listing| listing.loading.is_some());
        if loading && self.recent.len() + changes.len() > RECENT_KEPT {
            return self.reset(shared, out);
        }
        let mut emptied = Vec::new();
        // Most changes in a busy cluster are below directories that are closed.
        let mut is_visible = self.scan.is_some();
        for change in changes {
            is_visible |= self.apply(change, None, &mut emptied);
            self.mark_changed(change, shared.now);
            if let Some(scan) = &mut self.scan {
                scan.apply(change);
            }
        }
        if loading {
            self.recent.extend_from_slice(changes);
        }
        self.revision = self.revision.max(revision);
        if is_visible {
            self.rebuild();
        }
        self.check_emptied(shared, out, emptied);
    }

    fn mark_changed(&mut self, change: &Change, now: Now) {
        if self.changed.len() < CHANGED_KEPT {
            self.changed.insert(change.meta.key.clone(), now);
        }
    }

    /// Applies a change to the listing in which it is visible; with `only`, if it is that one.
    /// Directories that may be empty now are added to `emptied`. Returns whether rows differ now.
    fn apply(&mut self, change: &Change, only: Option<&[u8]>, emptied: &mut Vec<Vec<u8>>) -> bool {
        let key = &change.meta.key;
        let Some((prefix, as_child)) = self.place(key) else { return false };
        if only.is_some_and(|only| only != prefix) {
            return false;
        }
        let Some(listing) = self.listings.get_mut(&prefix) else { return false };
        let name = match &as_child {
            ChildName::Key => key.clone(),
            ChildName::Directory(directory) => directory.clone(),
        };
        if !listing.covers(&name) {
            return false;
        }
        let found = listing.children.binary_search_by(|child| child.name().cmp(&name));
        match (found, as_child, change.deleted) {
            (Ok(at), ChildName::Key, false) => {
                listing.children[at] = Child::Key(change.meta.clone());
            }
            (Err(at), ChildName::Key, false) => {
                listing.children.insert(at, Child::Key(change.meta.clone()));
            }
            (Err(at), ChildName::Directory(directory), false) => {
                listing.children.insert(at, Child::Directory(directory));
            }
            (Ok(at), ChildName::Key, true) => {
                listing.children.remove(at);
                if listing.children.is_empty() && listing.next.is_none() {
                    emptied.push(prefix);
                }
            }
            (Ok(_), ChildName::Directory(directory), true) => {
                emptied.push(directory);
                return false;
            }
            (Ok(_), ChildName::Directory(_), false) | (Err(_), _, true) => return false,
        }
        true
    }

    /// Counts the keys of directories that lost one.
    fn check_emptied(&mut self, shared: &Shared, out: &mut Outbox, mut directories: Vec<Vec<u8>>) {
        directories.order();
        directories.dedup();
        for prefix in directories {
            if prefix == self.root || self.checking.contains_key(&prefix) {
                continue;
            }
            let id = out.next_id();
            self.checking.insert(prefix.clone(), id);
            let serializable = shared.reads_serializable();
            out.send(Effect::Count { id, prefix, revision: 0, serializable });
        }
    }

    /// Removes an empty directory. The directory above it may be empty now as well.
    fn remove_directory(&mut self, shared: &Shared, out: &mut Outbox, prefix: &[u8]) {
        self.listings.retain(|open, _| !open.starts_with(prefix));
        self.open.retain(|open| !open.starts_with(prefix));
        let mut above = parent(prefix).to_vec();
        if above.len() < self.root.len() {
            above.clone_from(&self.root);
        }
        let mut emptied = Vec::new();
        if let Some(listing) = self.listings.get_mut(&above) {
            listing.children.retain(|child| child.name() != prefix);
            if listing.children.is_empty() && listing.next.is_none() {
                emptied.push(above);
            }
        }
        self.rebuild();
        self.check_emptied(shared, out, emptied);
    }

    /// Keeps the cursor visible and loads the rows around it.
    pub fn load_visible(&mut self, shared: &Shared, out: &mut Outbox, height: usize) {
        self.list.follow_cursor(self.rows.len(), height);
        if self.scan.is_some() || self.revision == 0 {
            return;
        }
        let mut wanted = Vec::new();
        let end = (self.list.offset + height + ROWS_AHEAD).min(self.rows.len());
        for (index, row) in self.rows.iter().enumerate().take(end).skip(self.list.offset) {
            match &row.kind {
                // A directory above the cursor is not continued: else a jump to the end would load
                // all.
                RowKind::More { prefix } if index >= self.list.cursor => {
                    wanted.push(prefix.clone());
                }
                RowKind::Directory { prefix, open: true }
                    if !self.listings.contains_key(prefix) =>
                {
                    wanted.push(prefix.clone());
                }
                _ => {}
            }
        }
        for prefix in wanted {
            self.listings.entry(prefix.clone()).or_insert_with(|| Listing::fresh(&prefix));
            self.load(shared, out, &prefix);
        }
    }
}
