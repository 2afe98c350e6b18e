//! Reads all keys of a range in pages, without having etcd count the keys behind each page.
//!
//! etcd counts all keys of a range before it answers with the first of them. So the first page is of the
//! whole range, which gives the total, and the others end where about a page of keys ends. Pure.

use crate::key_range::{KeyRange, prefix_end};

/// Keys in a page of a search.
pub const PAGE: i64 = 10_000;

#[derive(Clone, Debug)]
pub struct KeyWalk {
    /// Keys in a page.
    size: i64,
    /// How many first bytes the keys of a page share; `None` before the first page.
    shared: Option<usize>,
}

impl KeyWalk {
    /// Reads a range from its beginning, in pages of `size` keys.
    pub fn new(size: i64) -> Self {
        Self { size, shared: None }
    }

    /// Goes on behind a key: the keys of a page are assumed to differ in their last three bytes.
    pub fn behind(key: &[u8], size: i64) -> Self {
        Self { size, shared: Some(key.len().saturating_sub(3)) }
    }

    /// The beginning of a range that has about a page of keys.
    pub fn page(&self, range: &KeyRange) -> KeyRange {
        let KeyRange { start, end } = range.clone();
        let shared = self.shared.map(|shared| prefix_end(&start[..shared.min(start.len())]));
        match shared.filter(|near| *near != [0] && (end == [0] || *near < end)) {
            Some(near) => KeyRange { start, end: near },
            None => KeyRange { start, end },
        }
    }

    /// Takes the first and last key of a page, and how many keys there are up to its end.
    pub fn learn(&mut self, ends: Option<(&[u8], &[u8])>, count: i64) {
        let alike = |(first, last): (&[u8], &[u8])| {
            first.iter().zip(last).take_while(|(a, b)| a == b).count()
        };
        match (&mut self.shared, ends) {
            (shared, Some(ends)) if count > 2 * self.size => {
                let narrower = shared.map_or(0, |shared| shared + 1);
                *shared = Some(alike(ends).max(narrower));
            }
            (Some(shared), _) if count < self.size / 4 => *shared = shared.saturating_sub(1),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeSet;

    #[test]
    fn all_keys_are_read_once_and_counted_a_few_times() {
        let flat = (0..40_000).map(|n| format!("/flat/{n:07}"));
        let deep = (0..160_000).map(|n| format!("/registry/pods/ns-{:03}/pod-{n:07}", n / 900));
        let few = ["", "/", "/flat", "/zone", "a", "z"].map(str::to_owned);
        let store: BTreeSet<Vec<u8>> =
            flat.chain(deep).chain(few).map(String::into_bytes).collect();
        let store: Vec<Vec<u8>> = store.into_iter().filter(|key| !key.is_empty()).collect();
        let mut walk = KeyWalk::new(PAGE);
        let mut range = KeyRange { start: vec![0], end: vec![0] };
        let (mut read, mut counted, mut pages) = (Vec::new(), 0, 0);
        loop {
            let page = walk.page(&range);
            let from = store.partition_point(|key| *key < page.start);
            let to = match page.end == [0] {
                true => store.len(),
                false => store.partition_point(|key| *key < page.end),
            };
            let keys = &store[from..to.min(from + PAGE as usize)];
            counted += to - from;
            pages += 1;
            read.extend_from_slice(keys);
            walk.learn(
                keys.first().zip(keys.last()).map(|(a, b)| (&a[..], &b[..])),
                (to - from) as i64,
            );
            range.start = match keys.last() {
                Some(last) if keys.len() < to - from => [&last[..], &[0]].concat(),
                _ if page.end == range.end => break,
                _ => page.end,
            };
        }
        assert_eq!(read, store);
        assert!(counted < 5 * store.len() && pages < 120, "{counted} counted in {pages} pages");
    }
}
