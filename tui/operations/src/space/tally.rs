//! Adds up keys that arrive in order: by directory, by resource, and in the lists of single keys. Pure.
//!
//! Invariant: sums are exact, and memory is bounded. In this order a directory is complete when a key
//! outside of it arrives, so only names are ever dropped, those of the smallest entries.

use super::found::{Entry, EntryKind, KEY_BYTES_MAX, Resource, Space, Usage};
use client::kubernetes;
use std::borrow::Cow;
use std::cmp::Reverse;
use std::hash::{DefaultHasher, Hasher as _};
use text::order::Order as _;

/// Entries that a directory lists.
pub const CHILDREN_MAX: usize = 1_000;
/// Entries of all directories.
pub(super) const ENTRIES_MAX: usize = 40_000;
/// Deeper directories are part of the names of keys.
const DEPTH_MAX: usize = 32;
/// Keys in the lists of the largest and the hottest.
const TOP_KEYS: usize = 100;

/// The key or, if it is very long, its beginning with a hash that tells it from others.
pub fn shortened(key: &[u8]) -> Cow<'_, [u8]> {
    if key.len() <= KEY_BYTES_MAX {
        return Cow::Borrowed(key);
    }
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    Cow::Owned([&key[..KEY_BYTES_MAX], &hasher.finish().to_be_bytes()].concat())
}

pub struct Tally {
    separator: u8,
    root: Entry,
    /// The directories below the root that the last key is in.
    open: Vec<Entry>,
    /// At least the number of entries that are kept.
    kept: usize,
    /// An entry is kept only if its [`weight`] is more.
    floor: f64,
    resources: Vec<Resource>,
    largest: Top,
    hottest: Top,
}

impl Tally {
    pub fn new(prefix: &[u8], separator: u8) -> Self {
        Self {
            separator,
            root: Entry { name: prefix.to_vec(), ..Entry::default() },
            open: Vec::new(),
            kept: 0,
            floor: 0.0,
            resources: Vec::new(),
            largest: Top::by(|usage| (usage.total(), 0)),
            hottest: Top::by(|usage| (usage.old_versions, usage.history_bytes)),
        }
    }

    /// Takes the next key, which is [`shortened`].
    pub fn add(&mut self, key: &[u8], usage: Usage) {
        let named = &key[..key.len().min(KEY_BYTES_MAX)];
        while self.open.last().is_some_and(|directory| !named.starts_with(&directory.name)) {
            self.close();
        }
        // A separator at the very beginning makes no directory: `/a/` is one, and `/` is not.
        let mut from = self.open.last().map_or(self.root.name.len() + 1, |it| it.name.len());
        while self.open.len() < DEPTH_MAX
            && let Some(at) = named.iter().skip(from).position(|byte| *byte == self.separator)
        {
            from += at + 1;
            self.open.push(Entry { name: named[..from].to_vec(), ..Entry::default() });
        }
        let entry = Entry { name: key.to_vec(), kind: EntryKind::Key, usage, children: Vec::new() };
        self.largest.offer(&entry);
        self.hottest.offer(&entry);
        self.attach(entry);
        if let Some(prefix) = kubernetes::prefix(named) {
            self.add_object(prefix, &usage);
        }
    }

    fn add_object(&mut self, prefix: &[u8], usage: &Usage) {
        match self.resources.last_mut() {
            Some(resource) if resource.prefix == prefix => resource.usage.add(usage),
            _ => {
                if self.resources.len() >= 2 * CHILDREN_MAX {
                    keep_largest(&mut self.resources, |it| it.usage.total());
                }
                let name = kubernetes::name(prefix);
                self.resources.push(Resource { name, prefix: prefix.to_vec(), usage: *usage });
            }
        }
    }

    fn close(&mut self) {
        if let Some(mut directory) = self.open.pop() {
            keep_largest(&mut directory.children, |it| it.usage.total());
            directory.children.shrink_to_fit();
            self.attach(directory);
        }
    }

    /// Gives a complete entry to the innermost open directory.
    fn attach(&mut self, entry: Entry) {
        let is_kept = weight(&entry, self.open.len() + 1) > self.floor;
        let parent = self.open.last_mut().unwrap_or(&mut self.root);
        parent.usage.add(&entry.usage);
        if is_kept {
            parent.children.push(entry);
            self.kept += 1;
        }
        if parent.children.len() >= 2 * CHILDREN_MAX {
            keep_largest(&mut parent.children, |it| it.usage.total());
        }
        if self.kept >= ENTRIES_MAX {
            self.prune();
        }
    }

    /// Leaves at most half of [`ENTRIES_MAX`].
    fn prune(&mut self) {
        let mut weights = Vec::new();
        for (depth, directory) in std::iter::once(&self.root).chain(&self.open).enumerate() {
            weigh(directory, depth + 1, &mut weights);
        }
        if weights.len() > ENTRIES_MAX / 2 {
            self.floor = *weights.select_nth_unstable_by(ENTRIES_MAX / 2, |a, b| b.total_cmp(a)).1;
        }
        self.kept = weights.iter().filter(|weight| **weight > self.floor).count();
        for (depth, directory) in std::iter::once(&mut self.root).chain(&mut self.open).enumerate()
        {
            drop_light(directory, depth + 1, self.floor);
        }
    }

    /// The result, without what only the reader of the keys knows.
    pub fn finish(mut self) -> Space {
        while !self.open.is_empty() {
            self.close();
        }
        keep_largest(&mut self.root.children, |it| it.usage.total());
        keep_largest(&mut self.resources, |it| it.usage.total());
        Space {
            root: self.root,
            resources: self.resources,
            largest: self.largest.finish(),
            hottest: self.hottest.finish(),
            ..Space::default()
        }
    }
}

fn keep_largest<T>(list: &mut Vec<T>, size: fn(&T) -> u64) {
    list.order_by_key(|it| Reverse(size(it)));
    list.truncate(CHILDREN_MAX);
}

/// How much an entry is worth keeping: large ones, directories, and those near the root. No entry
/// weighs more than its directory, and those of the root are always kept.
fn weight(entry: &Entry, depth: usize) -> f64 {
    let kind = if entry.kind == EntryKind::Prefix { 64.0 } else { 1.0 };
    match depth {
        1 => f64::INFINITY,
        _ => entry.usage.total() as f64 * kind / (depth as f64).powi(3),
    }
}

fn weigh(directory: &Entry, depth: usize, weights: &mut Vec<f64>) {
    for child in &directory.children {
        weights.push(weight(child, depth));
        weigh(child, depth + 1, weights);
    }
}

fn drop_light(directory: &mut Entry, depth: usize, floor: f64) {
    directory.children.retain(|child| weight(child, depth) > floor);
    directory.children.shrink_to_fit();
    directory.children.iter_mut().for_each(|child| drop_light(child, depth + 1, floor));
}

/// The keys with the highest scores above zero.
struct Top {
    score: fn(&Usage) -> (u64, u64),
    floor: (u64, u64),
    keys: Vec<Entry>,
}

impl Top {
    fn by(score: fn(&Usage) -> (u64, u64)) -> Self {
        Self { score, floor: (0, 0), keys: Vec::new() }
    }

    fn offer(&mut self, key: &Entry) {
        if (self.score)(&key.usage) > self.floor {
            self.keys.push(key.clone());
        }
        if self.keys.len() == 2 * TOP_KEYS {
            self.cut();
            self.floor = (self.score)(&self.keys[TOP_KEYS - 1].usage);
        }
    }

    fn cut(&mut self) {
        self.keys.order_by_key(|key| Reverse((self.score)(&key.usage)));
        self.keys.truncate(TOP_KEYS);
    }

    fn finish(mut self) -> Vec<Entry> {
        self.cut();
        self.keys
    }
}
