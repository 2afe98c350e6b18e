//! Finds the revision before the largest deletion, by counting keys at earlier revisions.
//!
//! Keys that were created and deleted since the last compaction can be read only at a revision in
//! between. Invariant: the search reads no values, and ends after a fixed time.

use client::key_range::{KeyRange, range_start};
use client::keys::{LONG_ANSWER_WITHIN, range};
use client::{Failure, Pool};
use proto::etcdserverpb::RangeRequest;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The way from the oldest to the present revision is halved so often.
const HALVINGS: u32 = 6;
/// For the even counts, and as much again for finding the deletion exactly.
const COUNT_FOR: Duration = Duration::from_secs(3);

/// The revision with most keys that are gone later, if the counts show one.
pub async fn find(
    pool: &Pool,
    keys: &KeyRange,
    oldest: i64,
    now: i64,
) -> Result<Option<i64>, Failure> {
    let mut counts = BTreeMap::from([(now, count(pool, keys, now).await?)]);
    let until = Instant::now() + COUNT_FOR;
    // Coarse first, so that the counts are even whenever the time ends.
    let shares =
        (1..=HALVINGS).flat_map(|it| (1..1 << it).step_by(2).map(move |part| (part, 1 << it)));
    for (part, parts) in shares {
        let revision = oldest + (i128::from(now - oldest) * part / parts) as i64;
        if Instant::now() < until && !counts.contains_key(&revision) {
            counts.insert(revision, count(pool, keys, revision).await?);
        }
    }
    let pairs = counts.iter().zip(counts.iter().skip(1));
    let falls = pairs.filter(|((_, before), (_, after))| before > after);
    let steepest = falls.max_by_key(|((_, before), (_, after))| *before - *after);
    let Some(((full, most), (emptier, _))) = steepest else { return Ok(None) };
    let (mut full, most, mut emptier) = (*full, *most, *emptier);
    while emptier - full > 1 && Instant::now() < until + COUNT_FOR {
        let middle = full.midpoint(emptier);
        match count(pool, keys, middle).await? >= most {
            true => full = middle,
            false => emptier = middle,
        }
    }
    Ok(Some(full))
}

/// The keys at a revision that the user may read. The member rests as long as it took.
async fn count(pool: &Pool, keys: &KeyRange, revision: i64) -> Result<i64, Failure> {
    let (mut from, mut count, asked) = (range_start(&keys.start), 0, Instant::now());
    while let Some(part) = pool.readable_part(&from, &keys.end) {
        let request = RangeRequest {
            key: part.start.into(),
            range_end: part.end.clone().into(),
            revision,
            count_only: true,
            serializable: true,
            ..RangeRequest::default()
        };
        count += range(pool, request, LONG_ANSWER_WITHIN).await?.count;
        if part.end == keys.end {
            break;
        }
        from = part.end;
    }
    sleep(asked.elapsed().min(COUNT_FOR)).await;
    Ok(count)
}
