//! Finds entries in the segments, and reads them.
//!
//! A *span* is a few hundred KiB of consecutive records in one segment. The list of spans is all
//! that the log keeps in memory about the place of its entries.
//!
//! # Invariant
//! The first indexes of the spans increase. The valid entry with an index is in the last span that
//! begins at or before it, and is the last one written there with that index.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;

use bytes::Bytes;
use raft::eraftpb::Entry;

use super::WalError;
use super::batch::{self, Item};
use super::record::{self, Chain};
use super::segment::Name;
use crate::storage::disk::File;

/// A span ends with the record that reaches this size.
const SPAN_BYTES: usize = if cfg!(test) { 1 << 10 } else { 256 << 10 };

/// What a record does to the entries of the log.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Written {
    /// The lowest index of its valid entries.
    first: Option<u64>,
    overwrites: bool,
    installs: bool,
}

impl Written {
    /// Entries from `first` on are added to a log that ends at `last`.
    pub(super) fn entries(&mut self, first: u64, last: u64) {
        self.overwrites |= first <= last;
        self.first = Some(self.first.map_or(first, |earlier| earlier.min(first)));
    }

    /// A snapshot replaces the log.
    pub(super) fn install(&mut self) {
        *self = Self { installs: true, ..Self::default() };
    }
}

/// The place of records, and the chain before the first of them.
#[derive(Clone, Debug)]
pub(super) struct RecordAt {
    pub segment: Name,
    pub range: Range<usize>,
    pub chain: Chain,
}

#[derive(Debug)]
struct Span {
    first: u64,
    at: RecordAt,
    /// [`Spans::total`] before it.
    before: u64,
}

/// The spans of all durable entries, oldest first.
#[derive(Debug, Default)]
pub(super) struct Spans {
    spans: VecDeque<Span>,
    /// Size of all records that were added.
    total: u64,
}

impl Spans {
    /// Adds the record after the last one.
    pub(super) fn add(&mut self, written: Written, at: RecordAt) {
        let before = self.total;
        self.total += at.range.len() as u64;
        if written.installs {
            self.spans.clear();
        }
        let Some(first) = written.first else { return };
        while self.spans.pop_back_if(|span| span.first >= first).is_some() {}
        let has_room = |span: &&mut Span| {
            span.at.segment == at.segment && at.range.start - span.at.range.start < SPAN_BYTES
        };
        match self.spans.back_mut().filter(|_| !written.overwrites).filter(has_room) {
            Some(span) => span.at.range.end = at.range.end,
            None => self.spans.push_back(Span { first, at, before }),
        }
    }

    /// Drops the spans of the segments before this one.
    pub(super) fn forget_before(&mut self, segment: Name) {
        while self.spans.pop_front_if(|it| it.at.segment.sequence < segment.sequence).is_some() {}
    }

    /// Size of the records from the span of `index` on.
    pub(super) fn bytes_from(&self, index: u64) -> u64 {
        self.spans.get(self.position(index)).map_or(0, |span| self.total - span.before)
    }

    pub(super) fn index_with_bytes_after(&self, bytes: u64) -> u64 {
        let enough = self.spans.partition_point(|span| self.total - span.before >= bytes);
        enough.checked_sub(1).map_or(0, |at| self.spans[at].first - 1)
    }

    /// Reads the entries from `from` on, span by span, until `bytes` are read.
    pub(super) fn read(&self, dir: &Path, from: u64, bytes: u64) -> Result<Vec<Entry>, WalError> {
        let (mut entries, mut read) = (Vec::new(), 0);
        for at in self.position(from)..self.spans.len() {
            let span = &self.spans[at];
            let end = self.spans.get(at + 1).map_or(u64::MAX, |next| next.first);
            let wanted = from.max(span.first)..end;
            let found = read_records(dir, &span.at)?;
            entries.extend(found.into_iter().filter(|entry| wanted.contains(&entry.index)));
            read += span.at.range.len() as u64;
            if read >= bytes {
                break;
            }
        }
        Ok(entries)
    }

    fn position(&self, index: u64) -> usize {
        self.spans.partition_point(|span| span.first <= index).saturating_sub(1)
    }
}

/// The entries that the records leave.
fn read_records(dir: &Path, at: &RecordAt) -> Result<Vec<Entry>, WalError> {
    let path = dir.join(at.segment.file_name());
    let mut bytes = vec![0; at.range.len()];
    let read = File::open(&path).and_then(|it| it.read_exact_at(&mut bytes, at.range.start as u64));
    read.map_err(WalError::io("read", &path))?;
    let bytes = Bytes::from(bytes);
    let (mut entries, mut offset, mut chain) = (Vec::<Entry>::new(), at.range.start, at.chain);
    while offset < at.range.end {
        let bad =
            || WalError::corrupt(&path, offset, "the record has changed since it was written");
        let rest = &bytes[offset - at.range.start..];
        let framed = record::parse_first(rest, offset, chain).map_err(|_| bad())?;
        for item in batch::decode(framed.payload).map_err(|_| bad())? {
            match item {
                Item::Entries { first, entries: views } => {
                    entries.truncate(entries.partition_point(|entry| entry.index < first));
                    let numbered = (first..).zip(views);
                    entries.extend(numbered.map(|(index, view)| view.to_entry(index, &bytes)));
                }
                Item::Snapshot { installed: true, .. } => entries.clear(),
                Item::Snapshot { .. } | Item::HardState(_) => {}
            }
        }
        (offset, chain) = (framed.end, framed.chain);
    }
    Ok(entries)
}
