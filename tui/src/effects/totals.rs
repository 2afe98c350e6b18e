//! Counts the keys of a row of the tree, and adds up the sizes of their values.
//!
//! Invariant: the cost is bounded. A large directory gets one read of a few keys, whose answer has the count.
//! Other directories are read until about [`BYTES_MAX`] of values have arrived.

use crate::messages::totals::{Glimpse, Size, Subject, Total};
use client::key_range::{prefix_end, range_start};
use client::keys::{LONG_ANSWER_WITHIN, range};
use client::{Failure, Pool};
use proto::etcdserverpb::{RangeRequest, RangeResponse};

/// The size of a directory with more keys is not found out.
const KEYS_MAX: u64 = 5_000;
const BYTES_MAX: u64 = 1024 * 1024;
/// The keys of the first read, before anything is known about their sizes.
const PAGE_MIN: u64 = 16;
const GLIMPSES_MAX: usize = 48;
const GLIMPSE_BYTES: usize = 160;

pub async fn read(
    pool: &Pool,
    subject: &Subject,
    revision: i64,
    serializable: bool,
) -> Result<Total, Failure> {
    let (mut from, end) = match subject {
        Subject::Key(key) => (key.clone(), [&key[..], &[0]].concat()),
        Subject::Directory(prefix) => (range_start(prefix), prefix_end(prefix)),
    };
    let mut request = RangeRequest { revision, serializable, ..RangeRequest::default() };
    let mut sum = Sum::default();
    while let Some(part) = pool.readable_part(&from, &end) {
        (request.key, request.range_end) = (part.start.into(), part.end.clone().into());
        request.limit = sum.page() as i64;
        let answer = range(pool, request.clone(), LONG_ANSWER_WITHIN).await?;
        if request.revision == 0 {
            request.revision = client::keys::revision(&answer);
        }
        from = match sum.add(&answer) {
            Some(next) => next,
            None if part.end == end => break,
            None => part.end,
        };
    }
    Ok(sum.total())
}

#[derive(Default)]
struct Sum {
    /// The keys that were read, and the bytes of their values.
    read: u64,
    bytes: u64,
    /// The keys that were only counted.
    skipped: u64,
    first: Vec<Glimpse>,
}

impl Sum {
    /// As many keys as fit into the bytes that are left. Pages grow slowly, since later values may be larger.
    fn page(&self) -> u64 {
        let fit = BYTES_MAX.saturating_sub(self.bytes) * self.read / self.bytes.max(1);
        fit.min(self.read * 4).max(PAGE_MIN)
    }

    /// Takes a page of a range. Returns the key from which the range is to be read on.
    fn add(&mut self, answer: &RangeResponse) -> Option<Vec<u8>> {
        self.read += answer.kvs.len() as u64;
        self.bytes += answer.kvs.iter().map(|kv| kv.value.len() as u64).sum::<u64>();
        let glimpses = answer.kvs.iter().take(GLIMPSES_MAX - self.first.len());
        self.first
            .extend(glimpses.map(|kv| Glimpse { key: kv.key.to_vec(), text: line(&kv.value) }));
        let left = (answer.count.max(0) as u64).saturating_sub(answer.kvs.len() as u64);
        if left == 0 || self.skipped > 0 || self.read + left > KEYS_MAX || self.bytes >= BYTES_MAX {
            self.skipped += left;
            return None;
        }
        answer.kvs.last().map(|last| [&last.key[..], &[0]].concat())
    }

    fn total(self) -> Total {
        let size = match (self.skipped, self.bytes) {
            (0, bytes) => Size::Exact(bytes),
            (_, bytes @ BYTES_MAX..) => Size::MoreThan(bytes),
            _ => Size::Unknown,
        };
        Total { keys: self.read + self.skipped, size, first: self.first }
    }
}

/// The beginning of a value in one line, if it is text.
fn line(value: &[u8]) -> Option<String> {
    let beginning = &value[..value.len().min(GLIMPSE_BYTES)];
    let valid = beginning.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    // The cut may be inside a character.
    let is_whole = valid.len() == value.len() || valid.len() + 4 > GLIMPSE_BYTES;
    let is_text = is_whole && valid.chars().all(|c| !c.is_control() || c.is_whitespace());
    is_text.then(|| text::printable(&valid.split_whitespace().collect::<Vec<_>>().join(" ")))
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::mvccpb::KeyValue;

    /// Reads a directory of equal values. Returns its total, and how many keys were sent.
    fn directory(keys: u64, bytes: usize) -> (u64, Size, u64) {
        let mut sum = Sum::default();
        loop {
            let left = keys - sum.read;
            let kv = KeyValue { value: vec![b'x'; bytes].into(), ..KeyValue::default() };
            let kvs = vec![kv; sum.page().min(left) as usize];
            let answer = RangeResponse { kvs, count: left as i64, ..RangeResponse::default() };
            if sum.add(&answer).is_none() {
                let (sent, total) = (sum.read, sum.total());
                return (total.keys, total.size, sent);
            }
        }
    }

    #[test]
    fn the_count_is_exact_and_the_size_as_far_as_it_is_cheap() {
        assert_eq!(directory(0, 10), (0, Size::Exact(0), 0));
        assert_eq!(directory(3_000, 10), (3_000, Size::Exact(30_000), 3_000));
        assert_eq!(directory(3_000, 8_192), (3_000, Size::MoreThan(BYTES_MAX), 128));
        assert_eq!(directory(1_000_000, 10), (1_000_000, Size::Unknown, PAGE_MIN));
    }

    #[test]
    fn only_text_is_shown_and_in_one_line() {
        assert_eq!(line(b"a: 1\n  b: 2\n").as_deref(), Some("a: 1 b: 2"));
        assert_eq!(line("鍵".repeat(99).as_bytes()), Some("鍵".repeat(53)));
        assert_eq!([&b"k8s\0\n"[..], b"a\xff", b"\x1b[2J"].map(line), [None, None, None]);
    }
}
