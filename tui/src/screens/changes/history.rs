//! The changes that were received, in a buffer that is bounded by number and bytes, and which of
//! them are shown.

use super::summary::describe;
use crate::messages::change_feed::ValueChange;
use crate::widgets::canvas::Piece;
use std::collections::VecDeque;

const ROWS_MOST: usize = 5_000;
const BYTES_MOST: usize = 32 * 1024 * 1024;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RowKind {
    Change(ValueChange),
    /// What was not received, and why.
    Gap(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    /// Rows are numbered as they arrive.
    number: u64,
    pub kind: RowKind,
    /// When the change happened, if that was seen.
    pub unix_ms: Option<u64>,
    /// What has changed, in one line. Written when the row is shown first.
    pub summary: Vec<Piece>,
    passes: bool,
}

impl Row {
    fn bytes(&self) -> usize {
        let RowKind::Change(change) = &self.kind else { return 0 };
        let values = [&change.old, &change.new].into_iter().flatten();
        change.meta.key.len() + values.map(|it| it.bytes.len()).sum::<usize>()
    }
}

/// The changes, oldest first.
#[derive(Clone, Debug, Default)]
pub struct ChangeHistory {
    rows: VecDeque<Row>,
    bytes: usize,
    filter: String,
    last_number: u64,
    /// The newest row that is shown, while the list is paused.
    paused_at: Option<u64>,
    /// Changes that found no room while the list was paused.
    dropped: u64,
}

/// Whether a change passes the filter: its key does, or one of its values contains the text.
fn passes(kind: &RowKind, filter: &str) -> bool {
    let RowKind::Change(change) = kind else { return true };
    if filter.is_empty() || text::finds(&change.meta.key, filter) {
        return true;
    }
    let mut values = [&change.old, &change.new].into_iter().flatten();
    !filter.starts_with('!')
        && values.any(|it| text::passes(&String::from_utf8_lossy(&it.bytes), filter))
}

impl ChangeHistory {
    pub fn add(&mut self, kind: RowKind, unix_ms: Option<u64>) {
        self.last_number += 1;
        let passes = passes(&kind, &self.filter);
        let row = Row { number: self.last_number, kind, unix_ms, summary: Vec::new(), passes };
        while self.rows.len() >= ROWS_MOST || self.bytes + row.bytes() > BYTES_MOST {
            if self.paused_at.is_some() {
                self.dropped += 1;
                return;
            }
            self.make_room();
        }
        self.bytes += row.bytes();
        self.rows.push_back(row);
    }

    /// Drops what the filter hides or, if that is little, the oldest tenth.
    fn make_room(&mut self) {
        let hidden = self.rows.iter().filter(|row| !row.passes).count();
        if hidden > self.rows.len() / 10 {
            self.rows.retain(|row| row.passes);
        } else {
            let oldest = self.rows.len().div_ceil(10);
            self.rows.drain(..oldest);
        }
        self.bytes = self.rows.iter().map(Row::bytes).sum();
    }

    /// Removes the changes after a revision, because they will be received again.
    pub fn forget_after(&mut self, revision: i64) {
        self.rows.retain(|row| match &row.kind {
            RowKind::Change(change) => change.meta.mod_revision <= revision,
            RowKind::Gap(_) => true,
        });
    }

    pub fn filter(&self) -> &str {
        &self.filter
    }

    pub fn set_filter(&mut self, filter: &str) {
        filter.clone_into(&mut self.filter);
        for row in &mut self.rows {
            row.passes = passes(&row.kind, filter);
        }
    }

    pub fn is_paused(&self) -> bool {
        self.paused_at.is_some()
    }

    pub fn pause(&mut self) {
        self.paused_at.get_or_insert(self.last_number);
    }

    pub fn resume(&mut self) {
        self.paused_at = None;
        let dropped = std::mem::take(&mut self.dropped);
        if dropped > 0 {
            let dropped = text::number(dropped);
            let text = format!("{dropped} changes were dropped while the list was paused");
            self.add(RowKind::Gap(text), None);
        }
    }

    fn is_shown(&self, row: &Row) -> bool {
        row.passes && self.paused_at.is_none_or(|newest| row.number <= newest)
    }

    /// How many changes have arrived since the list was paused.
    pub fn newer(&self) -> u64 {
        let Some(newest) = self.paused_at else { return 0 };
        let waiting = self.rows.iter().rev().take_while(|row| row.number > newest);
        waiting.filter(|row| row.passes).count() as u64 + self.dropped
    }

    /// How many rows are shown.
    pub fn len(&self) -> usize {
        self.rows.iter().filter(|row| self.is_shown(row)).count()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    /// The rows that are shown, newest first.
    pub fn newest(&self) -> impl Iterator<Item = &Row> {
        self.rows.iter().rev().filter(|row| self.is_shown(row))
    }

    /// Writes the summaries of the shown rows from `first` on.
    pub fn summarize(&mut self, first: usize, rows: usize) {
        let numbers: Vec<u64> =
            self.newest().skip(first).take(rows).map(|row| row.number).collect();
        let Some((newest, oldest)) = numbers.first().zip(numbers.last()) else { return };
        for row in self.rows.iter_mut().rev().skip_while(|row| row.number > *newest) {
            if row.number < *oldest {
                break;
            }
            if let (true, RowKind::Change(change)) =
                (row.summary.is_empty() && row.passes, &row.kind)
            {
                row.summary = describe(change);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::change_feed::Excerpt;
    use crate::testing::key;

    fn change(name: &str, revision: i64, value: &[u8]) -> RowKind {
        let new = Some(Excerpt { bytes: value.to_vec(), size: value.len() });
        RowKind::Change(ValueChange { meta: key(name, revision), new, ..ValueChange::default() })
    }

    fn revisions(history: &ChangeHistory) -> Vec<i64> {
        let revision = |row: &Row| match &row.kind {
            RowKind::Change(change) => change.meta.mod_revision,
            RowKind::Gap(_) => 0,
        };
        history.newest().map(revision).collect()
    }

    #[test]
    fn the_buffer_is_bounded_and_keeps_what_the_filter_shows_longest() {
        let mut history = ChangeHistory::default();
        history.set_filter("wanted");
        for revision in 1..=30_000 {
            let name = if revision % 100 == 0 { "/wanted" } else { "/noise" };
            history.add(change(name, revision, b""), None);
        }
        assert!(history.rows.len() <= ROWS_MOST);
        assert_eq!(history.len(), 300);
        history.set_filter("");
        assert!(history.len() > 300);
        let big = vec![0; 1024 * 1024];
        for revision in 0..100 {
            history.add(change("/big", revision, &big), None);
        }
        assert!(history.bytes <= BYTES_MOST, "{}", history.bytes);
    }

    #[test]
    fn a_paused_list_stands_still_and_says_what_it_lost() {
        let mut history = ChangeHistory::default();
        history.add(change("/a", 1, b""), None);
        history.pause();
        for revision in 2..=6_000 {
            history.add(change("/a", revision, b""), None);
        }
        assert_eq!(revisions(&history), [1]);
        assert_eq!(history.newer(), 5_999);
        history.resume();
        assert_eq!(revisions(&history)[..2], [0, 5_000]);
        let RowKind::Gap(text) = &history.newest().next().expect("a row").kind else { panic!() };
        assert_eq!(text, "1,000 changes were dropped while the list was paused");
    }

    #[test]
    fn the_filter_finds_keys_and_values() {
        let mut history = ChangeHistory::default();
        history.add(change("/pods/web", 1, b"Running"), None);
        history.add(change("/pods/db", 2, b"Pending"), None);
        for (filter, found) in
            [("web", vec![1]), ("pending", vec![2]), ("!web", vec![2]), ("pods", vec![2, 1])]
        {
            history.set_filter(filter);
            assert_eq!(revisions(&history), found, "{filter}");
        }
    }
}
