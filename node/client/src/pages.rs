//! Reads all keys of some ranges with their values, page by page, at one revision.
//!
//! There are few, large pages, because etcd counts keys for each (see [`KeyWalk`]).
//!
//! Invariant: no page of several keys exceeds [`PAGE_BYTES_MOST`]. etcd limits only the number of keys, so a
//! larger response is dropped when its length arrives, and its keys are read in smaller pages.

use crate::key_range::{KeyRange, range_start};
use crate::key_walk::KeyWalk;
use crate::keys::kv;
use crate::pool::MESSAGE_BYTES_MOST;
use crate::{Failure, Pool};
use prost::Message;
use proto::etcdserverpb::{RangeRequest, ResponseHeader};
use proto::mvccpb::KeyValue;
use std::collections::VecDeque;
use std::time::Duration;

const ANSWER_WITHIN: Duration = Duration::from_secs(20);
/// The size that a page is to have.
const PAGE_BYTES: usize = 8 * 1024 * 1024;
const PAGE_KEYS_MOST: i64 = 10_000;
const PAGE_BYTES_MOST: usize = 2 * PAGE_BYTES;

/// The keys of a response that was too large. Pages stay small until all of them are read, because the large
/// values may be the last, and the member has to build each response that is dropped.
struct Oversized {
    keys_left: i64,
    limit: i64,
}

pub struct Pages {
    ranges: VecDeque<KeyRange>,
    /// 0 until the first page was read.
    pub revision: i64,
    limit: i64,
    /// How many keys there are in the ranges that were reached.
    pub total: u64,
    /// Whether keys that the user may not read were left out.
    pub partial: bool,
    /// Whether the next page begins a range.
    begins: bool,
    walk: KeyWalk,
    /// Of a page.
    keys_most: i64,
    bytes: usize,
    oversized: Vec<Oversized>,
    serializable: bool,
    keys_only: bool,
    /// That of the first page.
    pub header: Option<ResponseHeader>,
}

impl Pages {
    /// Reads at this revision, or at the present one if it is 0.
    pub fn new(ranges: Vec<KeyRange>, revision: i64) -> Self {
        let walk = KeyWalk::new(PAGE_KEYS_MOST);
        Self {
            ranges: ranges.into(),
            revision,
            limit: 100,
            total: 0,
            partial: false,
            begins: true,
            walk,
            keys_most: PAGE_KEYS_MOST,
            bytes: PAGE_BYTES,
            oversized: Vec::new(),
            serializable: false,
            keys_only: false,
            header: None,
        }
    }

    /// The pages of a request that neither sorts nor filters. The caller stops at its limit.
    pub fn of_request(request: &RangeRequest) -> Self {
        let all = Self::new(
            vec![KeyRange::of_permission(&request.key, &request.range_end)],
            request.revision,
        );
        let keys_most =
            if request.limit > 0 { request.limit.min(all.keys_most) } else { all.keys_most };
        let RangeRequest { serializable, keys_only, .. } = *request;
        // Ten values of etcd's largest size still make a small page.
        Self { keys_most, limit: keys_most.min(10), serializable, keys_only, ..all }
    }

    /// For a cluster that may be in trouble: pages of at most this many keys and about this many bytes,
    /// which need no quorum.
    pub fn gently(self, keys_most: i64, bytes: usize) -> Self {
        let limit = self.limit.min(keys_most / 100).max(1);
        Self {
            keys_most,
            bytes,
            limit,
            serializable: true,
            walk: KeyWalk::new(2 * keys_most),
            ..self
        }
    }

    /// The next page; `None` after the last.
    pub async fn next(&mut self, pool: &Pool) -> Result<Option<Vec<KeyValue>>, Failure> {
        while let Some(range) = self.ranges.front_mut() {
            let start = range_start(&range.start);
            let Some(part) = pool.readable_part(&start, &range.end) else {
                self.partial = true;
                self.ranges.pop_front();
                self.begins = true;
                continue;
            };
            self.partial |= part.start != start;
            // The first page counts the keys of the whole part.
            let end = match self.begins {
                true => part.end.clone(),
                false => self.walk.page(&part).end,
            };
            let request = RangeRequest {
                key: part.start.into(),
                range_end: end.clone().into(),
                limit: self.limit,
                revision: self.revision,
                serializable: self.serializable,
                keys_only: self.keys_only,
                ..RangeRequest::default()
            };
            let request = &request;
            let bytes_most = if self.limit > 1 { PAGE_BYTES_MOST } else { MESSAGE_BYTES_MOST };
            let read = |wire| async move {
                kv(wire).max_decoding_message_size(bytes_most).range(request.clone()).await
            };
            let answer = match pool.patiently(ANSWER_WITHIN, read).await {
                Err(failure) if self.limit > 1 && failure.kind.is_too_large() => {
                    let keys_left = self.limit;
                    self.limit = keys_left.isqrt();
                    self.oversized.push(Oversized { keys_left, limit: self.limit });
                    continue;
                }
                answer => answer.map_err(|it| it.of_read_at(0))?,
            };
            self.header = self.header.or(answer.header);
            if self.revision == 0 {
                self.revision = answer.header.map_or(0, |header| header.revision);
            }
            if std::mem::take(&mut self.begins) {
                self.total += answer.count.max(0) as u64;
            }
            let ends = answer.kvs.first().zip(answer.kvs.last());
            self.walk.learn(ends.map(|(a, b)| (&a.key[..], &b.key[..])), answer.count);
            match answer.kvs.last() {
                Some(last) if answer.more => range.start = [&last.key[..], &[0]].concat(),
                _ if end == range.end => {
                    self.ranges.pop_front();
                    self.begins = true;
                }
                _ => {
                    self.begins = end == part.end;
                    range.start = end;
                }
            }
            if let Some(average) = average_size(&answer.kvs) {
                self.adapt_limit(answer.kvs.len() as i64, average);
                return Ok(Some(answer.kvs));
            }
        }
        Ok(None)
    }

    /// After a page with this many keys, of this average size.
    fn adapt_limit(&mut self, keys: i64, average: usize) {
        let fits = (self.bytes / average).max(1) as i64;
        self.limit = fits.min(self.limit * 10).min(self.keys_most);
        self.oversized.retain(|response| response.keys_left > keys);
        for response in &mut self.oversized {
            response.keys_left -= keys;
            self.limit = self.limit.min(response.limit);
        }
    }
}

fn average_size(kvs: &[KeyValue]) -> Option<usize> {
    let size: usize = kvs.iter().map(Message::encoded_len).sum();
    size.checked_div(kvs.len()).map(|size| size.max(1))
}
