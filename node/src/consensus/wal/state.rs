//! The log's metadata without the contents of entries: bounds, terms, hard state and last snapshot.
//!
//! The writer keeps it twice (as appended, and as durable), and recovery builds it from the same
//! items in the same order. So both apply the same rules for gaps, overwritten entries, and
//! snapshots that replace the log. Pure.

use std::sync::Arc;

use raft::eraftpb::HardState;

use super::SnapshotMarker;

/// Consecutive entries of one term.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct TermRun {
    first: u64,
    term: u64,
}

/// Bounds, terms, hard state and last snapshot of a log.
#[derive(Clone, Debug, Default)]
pub(super) struct LogState {
    /// The index before the first entry.
    base: u64,
    last: u64,
    /// Terms of the entries from `base + 1` to `last`, oldest first.
    runs: Vec<TermRun>,
    pub hard_state: HardState,
    pub marker: Option<Arc<SnapshotMarker>>,
}

impl LogState {
    /// The state at the start of a segment, from the values in its header.
    pub(super) fn resumed(
        first_index: u64,
        hard_state: HardState,
        marker: Option<SnapshotMarker>,
    ) -> Self {
        let base = first_index.saturating_sub(1);
        let marker = marker.map(Arc::new);
        Self { base, last: base, runs: Vec::new(), hard_state, marker }
    }

    pub(super) fn base(&self) -> u64 {
        self.base
    }

    pub(super) fn last(&self) -> u64 {
        self.last
    }

    /// The first index and the term of each run of entries, oldest first.
    pub(super) fn terms(&self) -> Vec<(u64, u64)> {
        self.runs.iter().map(|run| (run.first, run.term)).collect()
    }

    /// Index of the last snapshot; 0 without one.
    pub(super) fn snapshot_index(&self) -> u64 {
        self.marker.as_ref().map_or(0, |marker| marker.index)
    }

    /// Whether entries may be written from `first` on. They must lie after the last snapshot (the
    /// entries it covers are committed and never change) and leave no gap.
    pub(super) fn accepts(&self, first: u64) -> bool {
        first > self.snapshot_index() && first <= self.last.saturating_add(1)
    }

    /// Writes entries with these terms from `first` on, replacing all later ones.
    pub(super) fn extend(&mut self, first: u64, terms: impl Iterator<Item = u64>) {
        debug_assert!(self.accepts(first));
        self.runs.retain(|run| run.first < first);
        self.base = self.base.min(first - 1);
        self.last = first - 1;
        for term in terms {
            self.last += 1;
            if self.runs.last().is_none_or(|run| run.term != term) {
                self.runs.push(TermRun { first: self.last, term });
            }
        }
    }

    /// Whether a snapshot replaces the log: it is ahead of the log, or the log has a different term
    /// at its index. A snapshot older than the first entry does not.
    pub(super) fn is_replaced_by(&self, marker: &SnapshotMarker) -> bool {
        marker.index > self.last
            || self.term_at(marker.index).is_some_and(|term| term != marker.term)
    }

    pub(super) fn note_snapshot(&mut self, marker: SnapshotMarker, installed: bool) {
        if installed {
            self.base = marker.index;
            self.last = marker.index;
            self.runs.clear();
        }
        self.marker = Some(Arc::new(marker));
    }

    /// Drops the terms of entries that are no longer in any segment.
    pub(super) fn forget_through(&mut self, index: u64) {
        let index = index.min(self.last);
        if index <= self.base {
            return;
        }
        self.base = index;
        let gone = self.runs.partition_point(|run| run.first <= index);
        // The run that contains `index` continues after it.
        self.runs.drain(..gone.saturating_sub(1));
        if let Some(run) = self.runs.first_mut() {
            run.first = run.first.max(index + 1);
        }
        if self.base == self.last {
            self.runs.clear();
        }
    }

    fn term_at(&self, index: u64) -> Option<u64> {
        if index <= self.base || index > self.last {
            return None;
        }
        let after = self.runs.partition_point(|run| run.first <= index);
        after.checked_sub(1).map(|at| self.runs[at].term)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn marker(index: u64, term: u64) -> SnapshotMarker {
        SnapshotMarker { index, term, ..Default::default() }
    }

    #[test]
    fn a_snapshot_replaces_the_log_only_when_they_disagree() {
        let mut state = LogState::default();
        state.extend(1, [1, 1, 2, 2].into_iter());
        assert!(!state.is_replaced_by(&marker(2, 1)));
        assert!(state.is_replaced_by(&marker(2, 3)), "another term at its index");
        assert!(state.is_replaced_by(&marker(5, 2)), "ahead of the log");
        state.note_snapshot(marker(9, 4), true);
        assert_eq!((state.base(), state.last()), (9, 9));
        assert!(!state.is_replaced_by(&marker(9, 4)));
        assert!(!state.accepts(9) && state.accepts(10) && !state.accepts(11));
    }

    proptest! {
        /// Compares with a plain list of (index, term).
        #[test]
        fn terms_agree_with_a_list(
            steps in prop::collection::vec((any::<bool>(), 0u64..12, 0usize..6, 1u64..4), 1..40)
        ) {
            let mut state = LogState::default();
            let mut list: Vec<(u64, u64)> = Vec::new();
            let (mut last, mut base) = (0u64, 0u64);
            for (forget, back, count, term) in steps {
                if forget {
                    let index = last.saturating_sub(back);
                    state.forget_through(index);
                    list.retain(|(at, _)| *at > index);
                    base = base.max(index);
                    continue;
                }
                let first = (last + 1).saturating_sub(back).max(1);
                prop_assert!(state.accepts(first));
                state.extend(first, std::iter::repeat_n(term, count));
                list.retain(|(at, _)| *at < first);
                list.extend((0..count as u64).map(|at| (first + at, term)));
                last = first + count as u64 - 1;
                base = base.min(first - 1);
            }
            prop_assert_eq!(state.last(), last);
            prop_assert_eq!(state.base(), base);
            for index in 0..last + 3 {
                let expected = list.iter().find(|(at, _)| *at == index).map(|(_, term)| *term);
                prop_assert_eq!(state.term_at(index), expected, "index {}", index);
            }
        }
    }
}
