//! Which times and revisions a store can restore.
//!
//! Invariant: the time between two probes is covered only if they are close and of one watch, or have the same
//! revision. Changes that were fetched after an outage can be restored only by revision.

use std::collections::HashMap;

use serde::Serialize;

use crate::Result;
use crate::at::time_text;
use crate::catalog::{Catalog, Store, noting};
use crate::format::{Block, ChangesName, Index, Probe, Proof, Snapshot};

pub const PROBES_APART_MAX_MS: u64 = 3_000;

/// A covered time.
#[derive(Clone, Debug, Serialize)]
pub struct Span {
    pub timeline: u64,
    pub from: Probe,
    pub until: Probe,
    /// Why the time before it is not covered.
    pub gap_before: String,
    /// Whether the revisions in that gap are there.
    pub gap_has_revisions: bool,
}

impl Span {
    /// Its first and last whole second. A single snapshot stands for the next one.
    pub fn seconds(&self) -> (u64, u64) {
        let first = self.from.unix_ms.next_multiple_of(1_000);
        (first, first.max(self.until.unix_ms / 1_000 * 1_000))
    }

    pub fn contains(&self, unix_ms: u64) -> bool {
        (self.from.unix_ms..=self.until.unix_ms.max(self.seconds().0)).contains(&unix_ms)
    }
}

/// What is known from one snapshot to the next.
pub struct Stretch {
    /// In order. The first is the snapshot.
    pub probes: Vec<Probe>,
    pub blocks: Vec<Block>,
    pub damage: Option<crate::Error>,
}

impl Snapshot {
    pub(crate) fn probe(&self) -> Probe {
        Probe { unix_ms: self.unix_ms, revision: self.revision, is_first: false }
    }
}

impl Stretch {
    pub fn read(
        catalog: &Catalog,
        snapshot: &Snapshot,
        index: &mut dyn FnMut(&ChangesName) -> Result<Index>,
    ) -> Result<Self> {
        let next = catalog.next_in_timeline(snapshot).map(Snapshot::probe);
        let end = next.unwrap_or(Probe { unix_ms: u64::MAX, revision: i64::MAX, is_first: false });
        let mut it = Self { probes: vec![snapshot.probe()], blocks: Vec::new(), damage: None };
        let mut reached = snapshot.revision;
        for file in catalog.chain(snapshot) {
            let index = match file.and_then(|file| index(&file)) {
                Err(error) if error.is_damage() => return Ok(Self { damage: Some(error), ..it }),
                index => index?,
            };
            it.probes.extend(index.probes.iter().filter(|it| {
                (snapshot.unix_ms..end.unix_ms).contains(&it.unix_ms)
                    && it.revision >= snapshot.revision
            }));
            it.blocks.extend(
                index
                    .blocks
                    .iter()
                    .filter(|it| it.revision > snapshot.revision && it.revision <= end.revision),
            );
            reached = index.end.revision;
            if reached >= end.revision && index.end.unix_ms >= end.unix_ms {
                break;
            }
        }
        it.probes.extend(next.filter(|next| reached >= next.revision));
        Ok(it)
    }

    /// Adds its times. `gap` is the reason if they do not continue the last span.
    pub fn extend(&self, timeline: u64, gap: &str, spans: &mut Vec<Span>) {
        for (at, probe) in self.probes.iter().copied().enumerate() {
            let continues = |last: &Probe| match at {
                0 => *last == probe,
                _ => {
                    last.revision == probe.revision
                        || !probe.is_first
                            && last.unix_ms.abs_diff(probe.unix_ms) <= PROBES_APART_MAX_MS
                }
            };
            match spans.last_mut().filter(|it| it.timeline == timeline && continues(&it.until)) {
                Some(span) => span.until = probe,
                None => {
                    let why = if at == 0 {
                        gap
                    } else {
                        "the changes were fetched later, so only their revisions are known"
                    };
                    spans.push(Span {
                        timeline,
                        from: probe,
                        until: probe,
                        gap_before: why.to_owned(),
                        gap_has_revisions: at > 0,
                    });
                }
            }
        }
    }
}

#[derive(Default)]
pub struct Coverage {
    pub spans: Vec<Span>,
    /// With their timelines.
    pub blocks: Vec<(u64, Block)>,
    pub problems: Vec<String>,
}

pub fn difference(snapshot: &Snapshot) -> String {
    format!("{} differs from the previous snapshot plus the changes", snapshot.name())
}

impl Store {
    /// Reads all indexes, and with `verify` every byte.
    pub(crate) fn coverage(&self, catalog: &Catalog, verify: bool) -> Result<Coverage> {
        let mut all = Coverage { problems: catalog.problems.clone(), ..Coverage::default() };
        let read = |file: &ChangesName| {
            if verify { self.blocks(file, &mut |_, _| Ok(())) } else { self.index(file) }
        };
        let mut indexes = HashMap::new();
        // The newest first, before the writer merges them.
        for file in catalog.changes.iter().rev() {
            indexes.extend(noting(&mut all.problems, read(file))?.map(|it| (file.first, it)));
        }
        let mut gap = None;
        for snapshot in &catalog.snapshots {
            let mut stretch = Stretch::read(catalog, snapshot, &mut |file| {
                indexes.get(&file.first).cloned().map_or_else(|| read(file), Ok)
            })?;
            let checked =
                if verify { self.copy_snapshot(snapshot, &mut std::io::sink()) } else { Ok(()) };
            if noting(&mut all.problems, checked)?.is_none() {
                gap = all.problems.last().cloned();
                continue;
            }
            let different =
                catalog.next_in_timeline(snapshot).filter(|it| it.proof == Proof::Different);
            if different.is_some() {
                (stretch.probes, stretch.blocks) = (vec![snapshot.probe()], Vec::new());
            }
            stretch.extend(
                snapshot.timeline,
                gap.as_ref().unwrap_or(&snapshot.reason),
                &mut all.spans,
            );
            all.blocks.extend(stretch.blocks.iter().map(|it| (snapshot.timeline, *it)));
            gap = stretch.damage.map(|it| it.to_string()).or(different.map(difference));
            all.problems.extend(gap.clone().filter(|it| !all.problems.contains(it)));
        }
        Ok(all)
    }
}

/// Why `wanted` is not covered, and what is nearest. `place` gives the time or the revision of a probe.
pub fn refusal(spans: &[Span], wanted: u64, place: fn(&Probe) -> u64) -> String {
    let before =
        spans.iter().filter(|it| place(&it.until) < wanted).max_by_key(|it| place(&it.until));
    let after = spans.iter().filter(|it| place(&it.from) > wanted).min_by_key(|it| place(&it.from));
    let end =
        |it: &Span| format!("{} or revision {}", time_text(it.seconds().1), it.until.revision);
    let start =
        |it: &Span| format!("{} or revision {}", time_text(it.seconds().0), it.from.revision);
    match (before, after) {
        (Some(before), Some(after)) => {
            format!(
                "is in a gap ({}): the nearest are {} before it, and {} after it",
                after.gap_before,
                end(before),
                start(after)
            )
        }
        (Some(before), None) => {
            format!("is after the end of the backup: the nearest is {}", end(before))
        }
        (None, Some(after)) => {
            format!("is before the beginning of the backup: the nearest is {}", start(after))
        }
        (None, None) => "is not covered: `snapshot status` lists what is".to_owned(),
    }
}
