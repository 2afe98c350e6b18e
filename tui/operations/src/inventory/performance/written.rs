//! Finds the keys that are written most, by watching all keys for a moment.
//!
//! Invariant: the watch begins at the present revision, so the member reads no history, and it ends after a few MiB.

use std::collections::HashMap;
use std::time::Duration;

use client::watch::{self, Watch};
use client::{Pool, kubernetes};
use tokio::time::{Instant, timeout_at};

const WATCH_FOR: Duration = Duration::from_secs(1);
const BYTES_MAX: usize = 4 << 20;

/// The Kubernetes resource of a key, or else its first two directories.
pub fn prefix_of(key: &[u8]) -> &[u8] {
    let separators = key.iter().enumerate().skip(1).filter(|(_, byte)| **byte == b'/');
    let directories = separators.take(2).last().map(|(at, _)| &key[..=at]);
    kubernetes::prefix(key).or(directories).unwrap_or(key)
}

/// The prefix that gets more than half of the written bytes, if this user may see it.
pub async fn main_prefix(pool: &Pool) -> Option<String> {
    let until = Instant::now() + WATCH_FOR + pool.round_trip() * 2;
    // What is not seen may be more.
    if pool.readable().is_some() {
        return None;
    }
    let creates =
        Vec::from_iter(watch::readable_parts(pool, b"").iter().map(|part| watch::create(part, 0)));
    let mut watch = Watch::open(pool.any().ok()?, creates, until - Instant::now()).await.ok()?;
    let mut written: HashMap<Vec<u8>, usize> = HashMap::new();
    let mut total = 0;
    while total < BYTES_MAX
        && let Ok(Ok(answer)) = timeout_at(until, watch.next()).await
        && !answer.canceled
    {
        for pair in answer.events.into_iter().filter_map(|event| event.kv) {
            let bytes = pair.key.len() + pair.value.len();
            *written.entry(prefix_of(&pair.key).to_vec()).or_default() += bytes;
            total += bytes;
        }
    }
    let (prefix, _) = written.into_iter().find(|(_, bytes)| bytes * 2 > total)?;
    Some(text::escape(&prefix))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_prefix_is_a_resource_or_two_directories() {
        for (key, prefix) in [
            ("/registry/pods/shop/web-1", "/registry/pods/"),
            ("/registry/cert-manager.io/orders/a/b", "/registry/cert-manager.io/orders/"),
            ("/jobs/state/worker/7", "/jobs/state/"),
            ("jobs/7", "jobs/"),
            ("/flag", "/flag"),
        ] {
            assert_eq!(prefix_of(key.as_bytes()), prefix.as_bytes());
        }
    }
}
