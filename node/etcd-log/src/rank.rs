//! Compares the logs of one cluster as an election does: by the term of the last entry, then by its index.
//!
//! Invariant: in one history, two logs that hold an entry of the same index and term are equal up to it.

use std::cmp::Reverse;

/// The first known entry of a term.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TermStart {
    pub term: u64,
    pub index: u64,
}

/// A checksum of each of some successive entries. Requests have unique ids, so two histories differ in them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Trail {
    first_index: u64,
    checksums: Vec<u32>,
}

impl Trail {
    pub(crate) fn push(&mut self, entry: &crate::Entry) {
        self.end_before(entry.index);
        if self.end() != entry.index {
            *self = Self { first_index: entry.index, checksums: Vec::new() };
        }
        self.checksums.push(crate::crc32c::crc32c_append(entry.term as u32, &entry.data));
    }

    pub(crate) fn end_before(&mut self, index: u64) {
        self.checksums.truncate(index.saturating_sub(self.first_index) as usize);
    }

    fn end(&self) -> u64 {
        self.first_index.saturating_add(self.checksums.len() as u64)
    }

    /// Whether they have the same entries; `None` if they have no index in common.
    fn agrees_with(&self, other: &Self) -> Option<bool> {
        let mut common = self.first_index.max(other.first_index)..self.end().min(other.end());
        let at = |trail: &Self, index: u64| trail.checksums[(index - trail.first_index) as usize];
        (!common.is_empty()).then(|| common.all(|index| at(self, index) == at(other, index)))
    }
}

/// The end of a log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Tip {
    pub term: u64,
    pub index: u64,
    /// Ascending; empty if only the last entry is known.
    pub terms: Vec<TermStart>,
    /// Its last committed entries, if they were read.
    pub committed: Trail,
}

impl Tip {
    pub fn new(term: u64, index: u64) -> Self {
        Self { term, index, terms: Vec::new(), committed: Trail::default() }
    }

    /// Whether it would win an election against a log that has committed entries beyond its end, or has
    /// committed other entries than that. Raft excludes both, unless members have lost their data and
    /// bootstrapped again with their old ids.
    pub fn contradicts(&self, other: &Tip, commit_of_other: u64) -> bool {
        self.term > other.term && self.index < commit_of_other
            || self.committed.agrees_with(&other.committed) == Some(false)
    }

    /// Whether entries of both were read, and are too far apart to show that they are of one history.
    pub fn is_apart_from(&self, other: &Tip) -> bool {
        [self, other].iter().all(|tip| !tip.committed.checksums.is_empty())
            && self.committed.agrees_with(&other.committed).is_none()
    }

    /// Each known term with its last index, the newest first.
    fn term_ends(&self) -> impl Iterator<Item = (u64, u64)> {
        let earlier = self.terms.windows(2).rev();
        let earlier = earlier.map(|pair| (pair[0].term, pair[1].index.saturating_sub(1)));
        std::iter::once((self.term, self.index)).chain(earlier)
    }

    /// The last index up to which both logs are equal, if they show a common term.
    fn shared_with(&self, other: &Tip) -> Option<u64> {
        let theirs: std::collections::BTreeMap<u64, u64> = other.term_ends().collect();
        self.term_ends().find_map(|(term, end)| Some(end.min(*theirs.get(&term)?)))
    }
}

/// The place of one copy.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ranked {
    /// Its position in the input.
    pub copy: usize,
    /// Entries of the best copy that it does not have.
    pub lacks: u64,
    /// If not, it lacks at least that many: the logs show no common term.
    pub exact: bool,
}

/// The copies, the best first. Equal ones keep their order.
pub fn rank(copies: &[Tip]) -> Vec<Ranked> {
    let mut order: Vec<(usize, &Tip)> = copies.iter().enumerate().collect();
    order.sort_by_key(|(_, tip)| Reverse((tip.term, tip.index)));
    let Some(&(_, best)) = order.first() else { return Vec::new() };
    let place = |(copy, tip): (usize, &Tip)| match tip.shared_with(best) {
        Some(shared) => Ranked { copy, lacks: best.index.saturating_sub(shared), exact: true },
        None => Ranked { copy, lacks: best.index.saturating_sub(tip.index).max(1), exact: false },
    };
    order.into_iter().map(place).collect()
}
