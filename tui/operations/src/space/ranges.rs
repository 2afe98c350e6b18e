//! Measures by reading the keys, for users who may take no snapshot.
//!
//! Invariant: keys and their bytes are exact, and history is an estimate. The keys are read at the
//! present and at some earlier revisions side by side. Their version numbers say how many versions lie
//! between two readings, and those are taken to be of the sizes that were seen.

use super::tally::{Tally, shortened};
use super::{History, Progress, Space, SpaceRequest, Usage, peak};
use crate::history::{first_revision, present_revision};
use client::key_range::{KeyRange, range_start};
use client::pages::Pages;
use client::{Failure, FailureKind, Pool, rights};
use proto::mvccpb::KeyValue;
use std::collections::VecDeque;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep};

/// Small pages, because the sizes of the next values are not known, and a member holds a whole page
/// in memory.
const PAGE_KEYS_MAX: i64 = 1_000;
const PAGE_BYTES: usize = 2 << 20;
/// After a page the member rests half as long as it took, but on a slow link no longer than this.
const PAUSE_MAX: Duration = Duration::from_millis(200);
/// How far back the readings between the oldest and the present revision are, in 1,024ths of the way.
const READINGS_BACK: [i64; 6] = [768, 512, 256, 64, 16, 1];
/// All but that of the [`peak`] end when they have read so many keys, or bytes.
const BETWEEN_MAX: (u64, u64) = (300_000, 256 << 20);
/// How often it begins anew after a compaction.
const RESTARTS_MAX: usize = 2;
/// How often a page is requested again of a member that is behind.
const RETRIES_MAX: usize = 4;
const RETRY_AFTER: Duration = Duration::from_millis(500);

pub async fn measure(
    pool: &Pool,
    request: &SpaceRequest,
    progress: &watch::Sender<Progress>,
) -> Result<Space, Failure> {
    let all = KeyRange::of_prefix(&request.prefix);
    // The first page shows whether the user may read all of it.
    pool.set_readable(None);
    Reading::new(&request.prefix, 0, false).next_page(pool).await?;
    let Some(first) = pool.readable_part(&range_start(&all.start), &all.end) else {
        let text = format!("this user may not read {all}, nor a part of it");
        return Err(Failure::new(FailureKind::Denied, text));
    };
    let mut restarts = 0;
    loop {
        let attempt = async {
            let now = present_revision(pool, &first.start, true).await?;
            if restarts == RESTARTS_MAX {
                return read(pool, request, &[now], None, true, progress).await;
            }
            let oldest = first_revision(pool, &first.start, now, true).await?;
            let peak = peak::find(pool, &all, oldest, now).await?;
            read(pool, request, &readings(oldest, peak, now), peak, false, progress).await
        };
        match attempt.await {
            Err(failure) if failure.kind == FailureKind::Compacted && restarts < RESTARTS_MAX => {
                restarts += 1;
            }
            outcome => return outcome,
        }
    }
}

/// The revisions to read, from the oldest to the present.
pub(super) fn readings(oldest: i64, peak: Option<i64>, now: i64) -> Vec<i64> {
    let back = |share: i64| ((now - oldest) as i128 * i128::from(share) / 1_024) as i64;
    let between = READINGS_BACK.map(|share| (now - back(share).max(1)).max(oldest));
    let mut revisions = [&[oldest][..], &between, peak.as_slice(), &[now]].concat();
    revisions.sort_unstable();
    revisions.dedup();
    revisions
}

/// Reads all keys at these revisions. With `goes_on`, a compaction does not end it.
async fn read(
    pool: &Pool,
    request: &SpaceRequest,
    revisions: &[i64],
    peak: Option<i64>,
    goes_on: bool,
    progress: &watch::Sender<Progress>,
) -> Result<Space, Failure> {
    let reading = |revision: &i64| Reading::new(&request.prefix, *revision, goes_on);
    let mut readings: Vec<Reading> = revisions.iter().map(reading).collect();
    let mut tally = Tally::new(&request.prefix, request.separator);
    let (mut seen, mut keys, mut between) = (Vec::new(), 0, (0, 0));
    loop {
        for reading in readings.iter_mut().filter(|it| it.page.is_empty() && !it.has_ended) {
            reading.next_page(pool).await?;
        }
        let heads = readings.iter().filter_map(|it| Some(&it.page.front()?.key));
        let Some(key) = heads.min().cloned() else { break };
        seen.clear();
        seen.extend(readings.iter_mut().map(|it| it.take(&key)));
        let usage = estimate(&seen, key.len() as u64);
        tally.add(&shortened(&key), usage);
        keys += usage.keys;
        let present = readings.len() - 1;
        if keys % 256 == 1 {
            progress.send_replace(Progress::Listing(keys, readings[present].pages.total));
        }
        for version in seen.iter().take(present).skip(1).flatten() {
            between = (between.0 + 1, between.1 + version.bytes);
        }
        if between.0 > BETWEEN_MAX.0 || between.1 > BETWEEN_MAX.1 {
            let kept = [revisions.first().copied(), peak, revisions.last().copied()];
            readings.retain(|it| kept.contains(&Some(it.pages.revision)));
        }
    }
    let mut space = tally.finish();
    let (present, began) = (&readings[readings.len() - 1].pages, revisions[revisions.len() - 1]);
    (space.revision, space.partial) = (present.revision, present.partial);
    if let Some(readable) = pool.readable().filter(|_| present.partial) {
        let mut names: Vec<String> = readable.iter().take(5).map(ToString::to_string).collect();
        names.extend((readable.len() > names.len()).then(|| "…".to_owned()));
        space.notes.push(format!("Only keys that this user may read: {}.", names.join(", ")));
    }
    space.history = if goes_on { History::Unknown } else { History::Estimated };
    if goes_on {
        space.notes.push("History is unknown: it was compacted each time it was read.".to_owned());
    }
    if present.revision != began {
        let last = present.revision;
        space.notes.push(format!("So the keys are of several revisions, from {began} to {last}."));
    }
    Ok(space)
}

/// The keys at one revision.
struct Reading {
    pages: Pages,
    page: VecDeque<KeyValue>,
    has_ended: bool,
    goes_on: bool,
}

impl Reading {
    fn new(prefix: &[u8], revision: i64, goes_on: bool) -> Self {
        let pages = Pages::new(vec![KeyRange::of_prefix(prefix)], revision);
        let pages = pages.gently(PAGE_KEYS_MAX, PAGE_BYTES);
        Self { pages, page: VecDeque::new(), has_ended: false, goes_on }
    }

    async fn next_page(&mut self, pool: &Pool) -> Result<(), Failure> {
        let mut retries = 0;
        loop {
            let asked = Instant::now();
            match self.pages.next(pool).await {
                Ok(page) => {
                    self.has_ended = page.is_none();
                    self.page = page.unwrap_or_default().into();
                    sleep((asked.elapsed() / 2).min(PAUSE_MAX)).await;
                    return Ok(());
                }
                Err(failure) if failure.kind == FailureKind::Compacted && self.goes_on => {
                    self.pages.revision = 0;
                }
                Err(failure) if failure.kind == FailureKind::Denied => {
                    let ranges = rights::readable(pool).await;
                    if ranges.is_none() || ranges == pool.readable() {
                        return Err(failure);
                    }
                    pool.set_readable(ranges);
                }
                Err(failure)
                    if retries < RETRIES_MAX && failure.kind == FailureKind::FutureRevision =>
                {
                    retries += 1;
                    sleep(RETRY_AFTER).await;
                }
                Err(failure) => return Err(failure),
            }
        }
    }

    /// The version of the key, if it is the next one here.
    fn take(&mut self, key: &[u8]) -> Option<Version> {
        let it = self.page.pop_front_if(|next| next.key == key)?;
        let bytes = (it.key.len() + it.value.len()) as u64;
        Some(Version { created: it.create_revision, number: it.version.max(1) as u64, bytes })
    }
}

/// A key as one reading has it.
#[derive(Clone, Copy, Debug)]
pub(super) struct Version {
    pub created: i64,
    pub number: u64,
    pub bytes: u64,
}

/// What a key takes, from what each reading has of it. The first reading is the oldest revision.
pub(super) fn estimate(seen: &[Option<Version>], key_bytes: u64) -> Usage {
    let (mut versions, mut bytes) = seen[0].map_or((0, 0), |oldest| (1, oldest.bytes));
    for pair in seen.windows(2) {
        let before = pair[0].filter(|it| pair[1].is_some_and(|later| later.created == it.created));
        if pair[0].is_some() && before.is_none() {
            // The mark of its deletion.
            (versions, bytes) = (versions + 1, bytes + key_bytes);
        }
        let Some(later) = pair[1] else { continue };
        let new = later.number.saturating_sub(before.map_or(0, |it| it.number));
        if new > 0 {
            let usual = before.map_or(later.bytes, |it| it.bytes.midpoint(later.bytes));
            (versions, bytes) = (versions + new, bytes + later.bytes + (new - 1) * usual);
        }
    }
    let (keys, present) = seen[seen.len() - 1].map_or((0, 0), |it| (1, it.bytes));
    let history_bytes = bytes.saturating_sub(present);
    Usage { keys, bytes: present, old_versions: versions - keys, history_bytes }
}
