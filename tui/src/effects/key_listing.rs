//! Lists the children of a prefix without reading all keys below them.
//!
//! etcd has no directories. A listing reads keys in order and, when a page ends inside a directory,
//! continues after that directory. So a prefix with ten directories of a hundred thousand keys
//! costs about ten small reads. Pure: the caller sends the requests.
//!
//! etcd counts all keys of a range before it answers, which takes up to half a second for a million. So
//! each read asks for a narrow range. After a directory, the range ends just past the likely next name.
//! After a key, it covers about one page.

use crate::messages::msg::Child;
use client::key_range::{KeyRange, next_level, prefix_end, separator};
use client::key_walk::KeyWalk;
use client::keys::KeyMeta;

/// The size of a page after a directory. Most keys of a larger one could belong to the same
/// directory.
const PAGE_LEAST: i64 = 32;
/// Pages without directories grow up to this size.
const PAGE_MOST: i64 = 512;
/// etcd counts this many keys in about a millisecond.
const MANY: i64 = 10_000;

/// A listing that is being read.
#[derive(Clone, Debug)]
pub struct KeyListing {
    prefix: Vec<u8>,
    flat: bool,
    pub children: Vec<Child>,
    /// The first key of the next page; `None` when the listing is complete.
    pub next: Option<Vec<u8>>,
    /// Keys to read in the next page.
    pub limit: i64,
    /// Whether counting the rest of the range takes long.
    many: bool,
    /// The directory that was read last, unless keys follow it.
    directory: Option<Vec<u8>>,
    walk: KeyWalk,
}

impl KeyListing {
    /// Begins at `from`: the prefix itself, or what `next` was when a part had been read.
    pub fn new(prefix: Vec<u8>, from: Vec<u8>, flat: bool) -> Self {
        let limit = if flat { PAGE_MOST / 2 } else { PAGE_LEAST };
        let (mut many, mut directory, mut walk) = (false, None, KeyWalk::new(PAGE_MOST));
        if let Some((last, name)) = from.split_last().filter(|_| from != prefix) {
            many = true;
            // What follows a directory is the first name that cannot begin like it.
            let ends = last.checked_sub(1) == Some(separator()) && !flat;
            directory = ends.then(|| [name, &[separator()]].concat());
            walk = KeyWalk::behind(name, PAGE_MOST);
        }
        let (children, next) = (Vec::new(), Some(from));
        Self { prefix, flat, children, next, limit, many, directory, walk }
    }

    /// The end of the whole range.
    pub fn end(&self) -> Vec<u8> {
        prefix_end(&self.prefix)
    }

    /// Where the next read ends, which begins at `next`.
    pub fn reach(&self, next: &[u8]) -> Vec<u8> {
        let end = self.end();
        if !self.many {
            return end;
        }
        let Some(last) = &self.directory else {
            return self.walk.page(&KeyRange { start: next.to_vec(), end }).end;
        };
        // Behind `ns-01/` come `ns-02`, the rest of `ns-0`, `ns-1`, the rest of `ns-`, and so on;
        // for long names, the steps grow.
        let name = &last[..last.len() - 1];
        let mut cut = 0;
        while name.len() > self.prefix.len() + cut {
            let (last, before) = (name[name.len() - cut - 1], &name[..name.len() - cut - 1]);
            let neighbour = [before, &[last.saturating_add(2)]].concat();
            for reach in [neighbour, prefix_end(before)] {
                if reach.as_slice() > next && (end == [0] || reach < end) {
                    return reach;
                }
            }
            cut = cut * 2 + 1;
        }
        end
    }

    /// Takes a page of sorted keys from a read up to `end`, and how many keys there are up to there.
    pub fn absorb(&mut self, keys: Vec<KeyMeta>, count: i64, end: &[u8]) {
        let more = count > keys.len() as i64;
        self.many |= count > MANY;
        let ends = keys.first().zip(keys.last());
        self.walk.learn(ends.map(|(first, last)| (&first.key[..], &last.key[..])), count);
        let mut next = None;
        for meta in keys {
            let level = if self.flat { None } else { next_level(&self.prefix, &meta.key) };
            match level {
                Some(directory) => {
                    next = Some(prefix_end(&directory));
                    let known = self.children.last().is_some_and(
                        |child| matches!(child, Child::Directory(last) if *last == directory),
                    );
                    if !known {
                        self.children.push(Child::Directory(directory.clone()));
                    }
                    self.limit = PAGE_LEAST;
                    self.directory = Some(directory);
                }
                None => {
                    let mut after = meta.key.clone();
                    after.push(0);
                    next = Some(after);
                    self.limit = (self.limit * 2).min(PAGE_MOST);
                    self.children.push(Child::Key(meta));
                    self.directory = None;
                }
            }
        }
        self.next = match more {
            true => next,
            false if end == self.end() => None,
            // A directory may end after the part that was read.
            false => next.max(Some(end.to_vec())),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use client::key_range::range_start;
    use std::collections::BTreeSet;

    fn naive(store: &BTreeSet<Vec<u8>>, prefix: &[u8], flat: bool) -> Vec<Vec<u8>> {
        let mut names: Vec<Vec<u8>> = store
            .iter()
            .filter(|key| key.starts_with(prefix))
            .map(|key| {
                if flat { None } else { next_level(prefix, key) }.unwrap_or_else(|| key.clone())
            })
            .collect();
        names.dedup();
        names
    }

    /// Reads like etcd: in order, from `next` up to the end, at most `limit` keys.
    fn read(
        store: &BTreeSet<Vec<u8>>,
        listing: &KeyListing,
        limit: usize,
    ) -> (Vec<KeyMeta>, i64, Vec<u8>) {
        let from = listing.next.clone().expect("not done");
        let (from, end) = (range_start(&from), listing.reach(&from));
        assert!(end == [0] || from < end, "an empty range: {from:?} to {end:?}");
        let in_range: Vec<&Vec<u8>> =
            store.iter().filter(|k| **k >= from && (end == [0] || **k < end)).collect();
        let page = in_range.iter().take(limit);
        let page = page.map(|k| KeyMeta { key: (*k).clone(), ..KeyMeta::default() }).collect();
        (page, in_range.len() as i64, end)
    }

    #[test]
    fn any_store_walked_in_any_page_size_gives_its_children_once_and_in_order() {
        // A small generator is enough: short keys over an alphabet that provokes collisions
        // of directories with keys, empty names and bytes at both ends.
        let mut seed = 0x2545_f491_4f6c_dd1d_u64;
        let mut random = move |below: u64| {
            seed ^= seed << 13;
            seed ^= seed >> 7;
            seed ^= seed << 17;
            seed % below
        };
        let alphabet = [b'/', b'/', b'a', b'b', b'0', b'.', 0, 0xff];
        for round in 0..400 {
            let mut store = BTreeSet::new();
            for _ in 0..random(60) {
                let length = 1 + random(6);
                store
                    .insert((0..length).map(|_| alphabet[random(8) as usize]).collect::<Vec<u8>>());
            }
            for prefix in [&b""[..], b"/", b"a", b"a/", b"\xff"] {
                for flat in [false, true] {
                    let limit = 1 + random(7) as usize;
                    let mut listing = KeyListing::new(prefix.to_vec(), prefix.to_vec(), flat);
                    listing.many = random(2) == 0;
                    let mut pages = 0;
                    while listing.next.is_some() {
                        let (page, count, end) = read(&store, &listing, limit);
                        listing.absorb(page, count, &end);
                        pages += 1;
                        assert!(pages <= 400, "it does not end: round {round}");
                    }
                    let names: Vec<Vec<u8>> =
                        listing.children.iter().map(|c| c.name().to_vec()).collect();
                    assert_eq!(names, naive(&store, prefix, flat), "round {round} {prefix:?}");
                }
            }
        }
    }

    #[test]
    fn deep_directories_are_skipped_not_read() {
        let store: BTreeSet<Vec<u8>> = (0..10)
            .flat_map(|d| (0..1_000).map(move |k| format!("/{d}/{k}").into_bytes()))
            .collect();
        // In one go, and with a new listing for each part.
        for (continued, pages_most, counted_most) in [(false, 11, 56_000), (true, 24, 20_000)] {
            let mut listing = KeyListing::new(b"/".to_vec(), b"/".to_vec(), false);
            let (mut pages, mut counted, mut children) = (0, 0, 0);
            while let Some(next) = listing.next.clone() {
                counted += store
                    .iter()
                    .filter(|key| **key >= next && **key < listing.reach(&next))
                    .count();
                let (page, count, end) = read(&store, &listing, listing.limit as usize);
                listing.absorb(page, count, &end);
                pages += 1;
                if let Some(next) = listing.next.clone().filter(|_| continued) {
                    children += listing.children.len();
                    listing = KeyListing::new(b"/".to_vec(), next, false);
                }
            }
            assert_eq!(children + listing.children.len(), 10);
            assert!(pages <= pages_most, "{pages} pages");
            assert!(counted <= counted_most, "etcd counts {counted} keys");
        }
    }

    #[test]
    fn a_large_directory_of_keys_is_not_counted_for_each_page() {
        let store: BTreeSet<Vec<u8>> =
            (0..50_000).map(|k| format!("/d/key-{k:07}").into_bytes()).collect();
        let mut listing = KeyListing::new(b"/d/".to_vec(), b"/d/".to_vec(), false);
        let (mut pages, mut counted, mut children) = (0, 0, 0);
        while let Some(next) = listing.next.take() {
            // The screen asks for some hundred at a time.
            if listing.children.len() > 200 {
                children += listing.children.len();
                listing = KeyListing::new(b"/d/".to_vec(), next.clone(), false);
            }
            listing.next = Some(next);
            let (page, count, end) = read(&store, &listing, listing.limit as usize);
            counted += count;
            listing.absorb(page, count, &end);
            pages += 1;
        }
        assert_eq!(children + listing.children.len(), store.len());
        // Counting to the end each time would make it six million.
        assert!(pages < 300 && counted < 1_500_000, "{counted} counted in {pages} pages");
    }
}
