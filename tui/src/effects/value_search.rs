//! Searches the values of all keys under a prefix.
//!
//! Keys are listed first, without values, and then read in parts of about two megabytes at the same
//! revision. So neither this program nor the member ever holds many values, and the number of keys is
//! counted once for each long list and not for each part.

use crate::effects::reads::{MATCHES_MOST, Scan, page};
use crate::messages::key_search::KeySearch;
use crate::messages::msg::{Msg, ScanProgress};
use client::key_range::{prefix_end, range_start};
use client::key_walk::{KeyWalk, PAGE};
use client::keys::{KeyMeta, LONG_ANSWER_WITHIN, meta, range, revision};
use client::{Failure, FailureKind, Pool};
use proto::etcdserverpb::RangeRequest;
use proto::mvccpb::KeyValue;
use std::sync::Arc;
use tokio::sync::mpsc;

/// Bytes that a part should have.
const PART_BYTES: usize = 2 * 1024 * 1024;
/// With the largest values that etcd accepts by default, this many need 384 MiB.
const PART_KEYS: usize = 256;

struct Search {
    pool: Arc<Pool>,
    messages: mpsc::Sender<Msg>,
    scan: Scan,
    /// The revision of all reads; 0 before the first one.
    at: i64,
    progress: ScanProgress,
    found: usize,
    /// Keys in the next part.
    keys: usize,
}

/// Reads every value under the prefix at one revision, and reports the keys of those that match.
pub async fn run(pool: Arc<Pool>, messages: mpsc::Sender<Msg>, scan: Scan) {
    let progress = ScanProgress::default();
    let at = scan.revision;
    let mut search = Search { pool, messages, scan, at, progress, found: 0, keys: 16 };
    let outcome = search.run().await;
    search.progress.done = true;
    search.progress.stopped = outcome.err().map(|failure| failure.text);
    search.report(Vec::new()).await;
}

impl Search {
    async fn run(&mut self) -> Result<(), Failure> {
        let end = prefix_end(&self.scan.prefix);
        let mut from = range_start(&self.scan.prefix);
        let mut walk = KeyWalk::new(PAGE);
        while let Some(readable) = self.pool.readable_part(&from, &end) {
            let part = walk.page(&readable);
            let request = page(&self.scan, &part, self.at);
            let answer = range(&self.pool, request, LONG_ANSWER_WITHIN).await?;
            if self.at == 0 {
                self.at = revision(&answer);
            }
            let total = self.progress.scanned + answer.count.max(0) as u64;
            self.progress.total = self.progress.total.max(total);
            let keys: Vec<&[u8]> = answer.kvs.iter().map(|kv| &kv.key[..]).collect();
            walk.learn(keys.first().copied().zip(keys.last().copied()), answer.count);
            self.search_keys(&keys).await?;
            match answer.kvs.last().filter(|_| answer.more) {
                Some(last) => from = [&last.key[..], &[0]].concat(),
                None if part.end == end => break,
                None => from = part.end,
            }
        }
        Ok(())
    }

    /// Reads the values of these keys, which follow one another. While one part is searched, the next
    /// one is read.
    async fn search_keys(&mut self, mut keys: &[&[u8]]) -> Result<(), Failure> {
        let mut values = Vec::new();
        loop {
            let (part, rest) = keys.split_at(keys.len().min(self.keys));
            let search = self.scan.search.clone();
            let searching = tokio::task::spawn_blocking(move || matching(&search, &values));
            let (next, found) = tokio::join!(self.read(part), searching);
            let matches =
                found.map_err(|_| Failure::new(FailureKind::Server, "the search failed"))?;
            self.report(matches).await;
            if self.found >= MATCHES_MOST {
                let text = "too many matches, narrow it down";
                return Err(Failure::new(FailureKind::Server, text));
            }
            if part.is_empty() {
                return Ok(());
            }
            values = next?;
            self.progress.scanned += part.len() as u64;
            let bytes: usize = values.iter().map(|kv| kv.value.len()).sum();
            let fitting = part.len() * PART_BYTES / bytes.max(1);
            self.keys = fitting.clamp(1, PART_KEYS.min(part.len() * 2).max(16));
            keys = rest;
        }
    }

    async fn read(&self, keys: &[&[u8]]) -> Result<Vec<KeyValue>, Failure> {
        let (Some(first), Some(last)) = (keys.first(), keys.last()) else { return Ok(Vec::new()) };
        let request = RangeRequest {
            key: first.to_vec().into(),
            range_end: [last, &[0][..]].concat().into(),
            revision: self.at,
            serializable: self.scan.serializable,
            ..RangeRequest::default()
        };
        Ok(range(&self.pool, request, LONG_ANSWER_WITHIN).await?.kvs)
    }

    async fn report(&mut self, matches: Vec<KeyMeta>) {
        self.found += matches.len();
        let progress = ScanProgress { matches, ..self.progress.clone() };
        let generation = self.scan.generation;
        // Fails only when the session has ended.
        let _ = self.messages.send(Msg::ScanProgress { generation, progress }).await;
    }
}

fn matching(search: &KeySearch, values: &[KeyValue]) -> Vec<KeyMeta> {
    values
        .iter()
        .map(|kv| (meta(kv), kv))
        .filter(|(meta, kv)| search.finds(meta, &kv.value))
        .map(|(meta, _)| meta)
        .collect()
}
