//! Makes the time axis of the terminal UI.
//!
//! The shown and the newest changes are read from their indexes. For older ones, the next snapshot has
//! a coarse axis.
//!
//! Invariant: the number of files that are read from S3 does not grow with the age of the store.

use protocol::time_axis::{Point, PointKind, Removed};

use crate::Result;
use crate::catalog::{Catalog, Store};
use crate::coverage::{PROBES_APART_MAX_MS, Stretch};
use crate::format::{Block, ChangesName, Probe, Snapshot};

/// From one snapshot to the next.
const FINE_POINTS: usize = 5_000;
const COARSE_POINTS: usize = 36;
const DELETIONS_MAX: usize = 100;

impl Store {
    /// The oldest first. It is finest around the shown timeline and revision.
    pub fn axis(&self, shown: (u64, i64)) -> Result<Vec<Point>> {
        let (points, _) = self.reading(
            |(_, is_whole): &(Vec<Point>, bool)| *is_whole,
            |catalog| {
                let (mut points, is_whole) = self.unnamed_axis(catalog, shown)?;
                self.name_deletions(catalog, &mut points);
                points.sort_by_key(|point| (point.timeline, point.revision, point.unix_ms));
                Ok((points, is_whole))
            },
        )?;
        Ok(points)
    }

    /// How many files are read for details that the user has not asked for.
    pub(crate) fn spare_reads(&self) -> u64 {
        if self.storage.directory().is_some() { 200 } else { 30 }
    }

    fn unnamed_axis(&self, catalog: &Catalog, shown: (u64, i64)) -> Result<(Vec<Point>, bool)> {
        let snapshots = &catalog.snapshots;
        let shown =
            snapshots.iter().rposition(|snapshot| (snapshot.timeline, snapshot.revision) <= shown);
        let (mut points, mut is_whole, mut reads_left) = (Vec::new(), true, self.spare_reads());
        for (position, snapshot) in snapshots.iter().enumerate().rev() {
            points.push(point(snapshot, snapshot.probe(), PointKind::Snapshot));
            let (next, mut most) = (snapshots.get(position + 1), FINE_POINTS);
            if let Some(next) = next
                && shown != Some(position)
            {
                most = COARSE_POINTS.max(FINE_POINTS / snapshots.len());
                let is_before_next = |file: &Result<ChangesName>| {
                    !file.as_ref().is_ok_and(|file| file.first > next.first_changes)
                };
                let files: Vec<_> = catalog.chain(snapshot).take_while(is_before_next).collect();
                let is_intact =
                    next.number == snapshot.number + 1 && files.iter().all(Result::is_ok);
                if let Some(left) = reads_left.checked_sub(files.len() as u64) {
                    reads_left = left;
                } else if is_intact && let Some(coarse) = &next.axis {
                    points.extend(coarse.iter().cloned());
                    continue;
                } else if self.storage.directory().is_none() {
                    points.push(point(
                        snapshot,
                        snapshot.probe(),
                        PointKind::Unread { until_ms: next.unix_ms },
                    ));
                    continue;
                }
            }
            let stretch = Stretch::read(catalog, snapshot, &mut |file| self.index(file))?;
            is_whole &= stretch.damage.is_none();
            points.extend(points_of(catalog, snapshot, stretch, most));
        }
        Ok((points, is_whole))
    }

    /// The axis from the last snapshot to a new one.
    pub(crate) fn coarse_axis(&self, new: &Snapshot) -> Option<Vec<Point>> {
        let mut catalog = self.catalog().ok()?;
        let last = catalog.snapshots.last()?.clone();
        catalog.snapshots.push(new.clone());
        let stretch = Stretch::read(&catalog, &last, &mut |file| self.index(file)).ok()?;
        if stretch.damage.is_some() {
            return None;
        }
        // Gaps are never left out, and the description of a snapshot must stay small.
        Some(points_of(&catalog, &last, stretch, COARSE_POINTS))
            .filter(|points| points.len() < 10 * COARSE_POINTS)
    }
}

fn point(snapshot: &Snapshot, Probe { unix_ms, revision, .. }: Probe, kind: PointKind) -> Point {
    Point { unix_ms, timeline: snapshot.timeline, revision, kind }
}

/// The changes after a snapshot in at most so many points, and their gaps and large deletions.
fn points_of(
    catalog: &Catalog,
    snapshot: &Snapshot,
    mut stretch: Stretch,
    most: usize,
) -> Vec<Point> {
    let problem = stretch.keep_reliable(catalog, snapshot);
    let (spans, mut points) = (stretch.spans(snapshot), Vec::new());
    for blocks in stretch.blocks.chunks(stretch.blocks.len().div_ceil(most).max(1)) {
        let sum = |count: fn(&Block) -> u32| blocks.iter().map(count).map(u64::from).sum();
        let kind = PointKind::Changes {
            writes: sum(|block| block.puts),
            deletions: sum(|block| block.deletions),
        };
        let Block { unix_ms, revision, .. } = blocks[blocks.len() - 1];
        points.push(Point { unix_ms, timeline: snapshot.timeline, revision, kind });
    }
    for [before, after] in spans.array_windows() {
        let kind = PointKind::Gap { until_ms: after.from.unix_ms, why: after.gap_before.clone() };
        points.push(point(snapshot, before.until, kind));
    }
    if let Some(next) = catalog.snapshots.iter().find(|next| next.number > snapshot.number)
        && let Some(last) = spans.last()
        && (last.timeline, last.until) != (next.timeline, next.probe())
    {
        let why = problem.unwrap_or_else(|| next.reason.clone());
        points.push(point(snapshot, last.until, PointKind::Gap { until_ms: next.unix_ms, why }));
    }
    let seconds =
        spans.iter().map(|span| span.until.unix_ms.abs_diff(span.from.unix_ms) / 1_000).sum();
    let blocks: Vec<_> = stretch.blocks.iter().map(|block| (snapshot.timeline, *block)).collect();
    let deletions = large_deletions(&blocks, seconds).into_iter();
    points.extend(deletions.filter(|point| catalog.has_base(point)).take(most / 4));
    points
}

impl Catalog {
    pub fn has_base(&self, point: &Point) -> bool {
        self.snapshots.iter().any(|snapshot| {
            snapshot.timeline == point.timeline && snapshot.revision <= point.revision
        })
    }
}

/// Runs of seconds with more than three times the median number of deletions; the largest first.
pub fn large_deletions(blocks: &[(u64, Block)], seconds: u64) -> Vec<Point> {
    let mut counts: Vec<u32> = blocks.iter().map(|it| it.1.deletions).collect();
    counts.sort_unstable_by(|a, b| b.cmp(a));
    let usual = counts.get(counts.len().max(seconds as usize).max(10) / 2).copied().unwrap_or(0);
    let large: Vec<_> =
        blocks.iter().filter(|it| it.1.deletions > usual.saturating_mul(3)).collect();
    let mut runs = Vec::new();
    // A few deletions before a far larger one are not part of it.
    let continues = |a: &Block, b: &Block| {
        a.unix_ms.abs_diff(b.deletion_ms) < PROBES_APART_MAX_MS / 2
            && (b.deletions / 10 < a.deletions
                || b.deletion_revision == a.revision + 1 && a.unix_ms.abs_diff(b.deletion_ms) < 100)
    };
    for run in large.chunk_by(|a, b| a.0 == b.0 && continues(&a.1, &b.1)) {
        runs.push((run.iter().map(|it| u64::from(it.1.deletions)).sum::<u64>(), *run[0]));
    }
    runs.sort_by_key(|it| std::cmp::Reverse(it.0));
    let point = |(keys, (timeline, first)): (u64, (u64, Block))| Point {
        unix_ms: first.deletion_ms,
        timeline,
        revision: first.deletion_revision.saturating_sub(1),
        kind: PointKind::BeforeDeletion { keys, removed: Removed::Unknown },
    };
    runs.into_iter().take(DELETIONS_MAX).map(point).collect()
}
