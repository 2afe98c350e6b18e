//! The keys that existed at one revision and not at a later one, and when they were deleted. Pure:
//! the caller sends the requests.

use crate::history::Deletion;

/// The keys of `old` that are not in `new`. Both are sorted.
pub fn missing(old: Vec<Vec<u8>>, new: &[Vec<u8>]) -> Vec<Vec<u8>> {
    let mut new = new.iter().peekable();
    let is_missing = |key: &Vec<u8>| {
        while new.next_if(|it| *it < key).is_some() {}
        new.peek().is_none_or(|it| *it != key)
    };
    let mut old = old;
    old.retain(is_missing);
    old
}

/// Finds the revisions at which keys were deleted, for all of them at once.
#[derive(Debug)]
pub struct DeletionSearch {
    keys: Vec<Sought>,
}

#[derive(Debug)]
struct Sought {
    key: Vec<u8>,
    /// It existed at this revision.
    alive: i64,
    /// It did not exist at this one.
    absent: i64,
}

impl Sought {
    fn middle(&self) -> i64 {
        self.alive + (self.absent - self.alive) / 2
    }

    fn is_found(&self) -> bool {
        self.absent - self.alive <= 1
    }
}

impl DeletionSearch {
    pub fn new(keys: Vec<Vec<u8>>, alive: i64, absent: i64) -> Self {
        Self { keys: keys.into_iter().map(|key| Sought { key, alive, absent }).collect() }
    }

    /// Which keys to look for at which revision. Empty when all deletions are found.
    pub fn next(&self) -> Vec<(Vec<u8>, i64)> {
        let open = self.keys.iter().filter(|it| !it.is_found());
        open.map(|it| (it.key.clone(), it.middle())).collect()
    }

    /// Takes whether they existed.
    pub fn absorb(&mut self, existed: &[bool]) {
        let open = self.keys.iter_mut().filter(|it| !it.is_found());
        for (sought, existed) in open.zip(existed) {
            match existed {
                true => sought.alive = sought.middle(),
                false => sought.absent = sought.middle(),
            }
        }
    }

    pub fn found(self) -> Vec<Deletion> {
        let found = |it: Sought| Deletion { key: it.key, revision: it.absent };
        self.keys.into_iter().map(found).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::{BTreeMap, BTreeSet};

    proptest! {
        #[test]
        fn missing_keys_are_the_difference(
            old in prop::collection::btree_set(0..40u8, 0..20),
            new in prop::collection::btree_set(0..40u8, 0..20),
        ) {
            let keys = |set: &BTreeSet<u8>| set.iter().map(|key| vec![*key]).collect::<Vec<_>>();
            let expected: BTreeSet<u8> = old.difference(&new).copied().collect();
            prop_assert_eq!(missing(keys(&old), &keys(&new)), keys(&expected));
        }

        #[test]
        fn every_deletion_is_found_at_its_revision(
            deleted in prop::collection::btree_map(0..200u8, 11..1_000i64, 0..50),
        ) {
            let keys: Vec<Vec<u8>> = deleted.keys().map(|key| vec![*key]).collect();
            let mut search = DeletionSearch::new(keys, 10, 1_000);
            let mut rounds = 0;
            loop {
                let asked = search.next();
                if asked.is_empty() {
                    break;
                }
                let existed = asked.iter().map(|(key, at)| *at < deleted[&key[0]]);
                search.absorb(&existed.collect::<Vec<_>>());
                rounds += 1;
            }
            prop_assert!(rounds <= 10);
            let found = search.found().into_iter().map(|it| (it.key[0], it.revision));
            prop_assert_eq!(found.collect::<BTreeMap<_, _>>(), deleted);
        }
    }
}
