//! Makes the time axis of the terminal UI from the indexes.
//!
//! Invariant: however long the backup is, changes are summed up in about [`POINTS_MAX`] points.

use protocol::time_axis::{Point, PointKind};

use crate::Result;
use crate::catalog::Store;
use crate::coverage::PROBES_APART_MAX_MS;
use crate::format::Block;

const POINTS_MAX: usize = 5_000;
const DELETIONS_MAX: usize = 100;

impl Store {
    /// The oldest first.
    pub fn axis(&self) -> Result<Vec<Point>> {
        let (points, _) = self.reading(
            |it: &(Vec<Point>, bool)| it.1,
            |catalog| {
                let coverage = self.coverage(catalog, false)?;
                let point =
                    |timeline, unix_ms, revision, kind| Point { unix_ms, timeline, revision, kind };
                let mut points = Vec::new();
                let timelines = coverage.blocks.chunk_by(|a, b| a.0 == b.0);
                for blocks in
                    timelines.flat_map(|it| it.chunks(coverage.blocks.len().div_ceil(POINTS_MAX)))
                {
                    let sum =
                        |of: fn(&Block) -> u32| blocks.iter().map(|it| u64::from(of(&it.1))).sum();
                    let kind = PointKind::Changes {
                        writes: sum(|it| it.puts),
                        deletions: sum(|it| it.deletions),
                    };
                    points.extend(
                        blocks
                            .last()
                            .map(|(timeline, it)| point(*timeline, it.unix_ms, it.revision, kind)),
                    );
                }
                points.extend(
                    catalog
                        .snapshots
                        .iter()
                        .map(|it| point(it.timeline, it.unix_ms, it.revision, PointKind::Snapshot)),
                );
                for (before, after) in coverage.spans.iter().zip(coverage.spans.iter().skip(1)) {
                    let kind = PointKind::Gap {
                        until_ms: after.from.unix_ms,
                        why: after.gap_before.clone(),
                    };
                    points.push(point(
                        before.timeline,
                        before.until.unix_ms,
                        before.until.revision,
                        kind,
                    ));
                }
                let seconds = coverage
                    .spans
                    .iter()
                    .map(|it| it.until.unix_ms.abs_diff(it.from.unix_ms) / 1_000)
                    .sum();
                let has_base = |point: &Point| {
                    catalog
                        .snapshots
                        .iter()
                        .any(|it| it.timeline == point.timeline && it.revision <= point.revision)
                };
                points.extend(
                    large_deletions(&coverage.blocks, seconds).into_iter().filter(has_base),
                );
                points.sort_by_key(|it| (it.timeline, it.revision, it.unix_ms));
                Ok((points, coverage.problems.is_empty()))
            },
        )?;
        Ok(points)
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
        kind: PointKind::BeforeDeletion(keys),
    };
    runs.into_iter().take(DELETIONS_MAX).map(point).collect()
}
