//! Estimates which prefixes need most space.
//!
//! etcd does not know. It counts the keys of a range quickly, so some keys of each prefix are read, and
//! the others are taken to be as large.

use crate::client::pool::Pool;
use crate::client::reads::{self, range};
use crate::key_range::prefix_end;
use crate::messages::effect::ListQuery;
use crate::messages::maintenance::PrefixUsage;
use crate::messages::msg::{Child, Reply};
use proto::etcdserverpb::RangeRequest;
use std::time::Duration;

/// Without an answer until then, the user is told how to find out.
const WITHIN: Duration = Duration::from_secs(4);
const PREFIXES_MOST: usize = 40;
/// Keys that are measured for each prefix.
const MEASURED: i64 = 20;
/// Directories that are entered because they are the only one.
const DEPTH_MOST: usize = 3;
const SHOWN: usize = 4;

/// The largest prefixes first; none if it takes too long.
pub async fn largest(pool: &Pool) -> Vec<PrefixUsage> {
    tokio::time::timeout(WITHIN, measure(pool)).await.ok().flatten().unwrap_or_default()
}

async fn measure(pool: &Pool) -> Option<Vec<PrefixUsage>> {
    let mut found = Vec::new();
    for child in children(pool).await? {
        let (range_end, prefix) = match child {
            Child::Directory(prefix) => (prefix_end(&prefix), prefix),
            Child::Key(meta) => (Vec::new(), meta.key),
        };
        let request = RangeRequest {
            range_end: range_end.into(),
            key: prefix.clone().into(),
            limit: MEASURED,
            serializable: true,
            ..RangeRequest::default()
        };
        let answer = range(pool, request, WITHIN).await.ok()?;
        let measured = answer.kvs.len().max(1) as f64;
        let bytes: usize = answer.kvs.iter().map(|kv| kv.key.len() + kv.value.len()).sum();
        let bytes = (bytes as f64 / measured * answer.count as f64) as i64;
        found.push(PrefixUsage { prefix, keys: answer.count, bytes });
    }
    found.sort_by_key(|usage| -usage.bytes);
    found.truncate(SHOWN);
    Some(found)
}

/// The first directories and keys that have neighbours.
async fn children(pool: &Pool) -> Option<Vec<Child>> {
    let mut prefix = Vec::new();
    for _ in 0..DEPTH_MOST {
        let query = ListQuery {
            from: prefix.clone(),
            prefix,
            flat: false,
            want: PREFIXES_MOST,
            revision: 0,
            serializable: true,
        };
        let Reply::Listing { mut children, .. } = reads::list(pool, &query).await.ok()? else {
            return None;
        };
        let [Child::Directory(only)] = &children[..] else {
            children.sort_by_key(|child| matches!(child, Child::Key(_)));
            children.truncate(PREFIXES_MOST);
            return Some(children);
        };
        prefix = only.clone();
    }
    Some(vec![Child::Directory(prefix)])
}
