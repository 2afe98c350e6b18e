//! The entries that have left the memory and are still in the log on disk.
//!
//! Raft must not wait for a disk. When it wants such entries for a follower, it gets "not now", the
//! thread of the log reads them, and raft is asked to send again. Only their terms stay in memory.
//!
//! Invariant: these entries are applied, so they never change.

use std::cell::Cell;
use std::collections::VecDeque;

use raft::eraftpb::Entry;

/// Number of reads that are kept: one for each follower of a cluster of five.
const READS_KEPT: usize = 4;

/// The part of the log before the first entry in memory.
pub struct OldEntries {
    /// The index before the first entry that followers can get.
    start: u64,
    /// First index and term of each run of entries with one term. The first run includes `start`.
    terms: VecDeque<(u64, u64)>,
    fetched: VecDeque<Vec<Entry>>,
    wanted: Cell<Option<u64>>,
}

impl OldEntries {
    /// No entries; `term` is that of the entry `start`.
    pub fn after(start: u64, term: u64) -> Self {
        let terms = VecDeque::from([(start, term)]);
        Self { start, terms, fetched: VecDeque::new(), wanted: Cell::new(None) }
    }

    pub fn start(&self) -> u64 {
        self.start
    }

    /// The entries from `index` on have `term`.
    pub fn extend(&mut self, index: u64, term: u64) {
        if self.terms.back().is_none_or(|(_, last)| *last != term) {
            self.terms.push_back((index, term));
        }
    }

    /// The term at `index`, which is not below `start`.
    pub fn term(&self, index: u64) -> u64 {
        self.terms[self.terms.partition_point(|(first, _)| *first <= index) - 1].1
    }

    /// The entries up to `index` are gone.
    pub fn forget_through(&mut self, index: u64) {
        self.start = self.start.max(index);
        while self.terms.get(1).is_some_and(|(first, _)| *first <= self.start) {
            self.terms.pop_front();
        }
    }

    /// The entries from `index` on that were read. If there are none, they are wanted.
    pub fn from(&self, index: u64) -> Option<&[Entry]> {
        let found = self.fetched.iter().find_map(|entries| {
            let at = usize::try_from(index.checked_sub(entries.first()?.index)?).ok()?;
            entries.get(at..).filter(|rest| !rest.is_empty())
        });
        if found.is_none() && self.wanted.get().is_none() {
            self.wanted.set(Some(index));
        }
        found
    }

    /// The index from which raft wants entries. Resets the request.
    pub fn take_wanted(&self) -> Option<u64> {
        self.wanted.take()
    }

    /// Keeps consecutive entries that were read from the disk.
    pub fn fetched(&mut self, entries: Vec<Entry>) {
        self.fetched.push_front(entries);
        self.fetched.truncate(READS_KEPT);
    }

    /// Frees the entries that were read.
    pub fn drop_fetched(&mut self) {
        self.fetched.clear();
    }
}

impl Default for OldEntries {
    fn default() -> Self {
        Self::after(0, 0)
    }
}
