//! Which times and revisions a store can restore.
//!
//! Invariant: the time between two probes is covered only if they are close and of one watch, or have the same
//! revision. Changes that were fetched after an outage can be restored only by revision.

use std::collections::HashSet;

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
                    .filter(|it| it.revision > reached && it.revision <= end.revision),
            );
            reached = reached.max(index.end.revision);
            if reached >= end.revision && index.end.unix_ms >= end.unix_ms {
                break;
            }
        }
        it.probes.extend(next.filter(|next| reached >= next.revision));
        Ok(it)
    }

    /// The covered times. The first begins at the snapshot.
    pub fn spans(&self, snapshot: &Snapshot) -> Vec<Span> {
        let continues = |last: &Probe, probe: &Probe| {
            last.revision == probe.revision
                || !probe.is_first && last.unix_ms.abs_diff(probe.unix_ms) <= PROBES_APART_MAX_MS
        };
        let span = |(position, probes): (usize, &[Probe])| Span {
            timeline: snapshot.timeline,
            from: probes[0],
            until: probes[probes.len() - 1],
            gap_before: match position {
                0 => snapshot.reason.clone(),
                _ => "the changes were fetched later, so only their revisions are known".to_owned(),
            },
            gap_has_revisions: position > 0,
        };
        self.probes.chunk_by(continues).enumerate().map(span).collect()
    }

    /// Drops the changes if the next snapshot disproves them. Returns the problem that ends it early.
    pub fn keep_reliable(&mut self, catalog: &Catalog, snapshot: &Snapshot) -> Option<String> {
        let different =
            catalog.next_in_timeline(snapshot).filter(|next| next.proof == Proof::Different);
        if different.is_some() {
            (self.probes, self.blocks) = (vec![snapshot.probe()], Vec::new());
        }
        self.damage.as_ref().map(ToString::to_string).or(different.map(difference))
    }
}

#[derive(Default)]
pub struct Coverage {
    pub spans: Vec<Span>,
    pub problems: Vec<String>,
}

pub fn difference(snapshot: &Snapshot) -> String {
    format!("{} differs from the previous snapshot plus the changes", snapshot.name())
}

impl Store {
    /// Reads the indexes after these snapshots, and with `verify` every byte of the store.
    pub(crate) fn coverage(
        &self,
        catalog: &Catalog,
        snapshots: &[&Snapshot],
        verify: bool,
    ) -> Result<Coverage> {
        let mut all = Coverage { problems: catalog.problems.clone(), ..Coverage::default() };
        let (mut verified, mut stretches) = (HashSet::new(), Vec::new());
        // The newest first, before the writer merges them.
        for snapshot in snapshots.iter().rev() {
            let mut stretch = Stretch::read(catalog, snapshot, &mut |file| {
                let is_due = verify && !verified.contains(&file.first);
                let index =
                    if is_due { self.blocks(file, &mut |_, _| Ok(())) } else { self.index(file) }?;
                verified.insert(file.first);
                Ok(index)
            })?;
            let problem = stretch.keep_reliable(catalog, snapshot);
            stretches.push((snapshot, stretch.spans(snapshot), problem));
        }
        let mut gap = None;
        for (snapshot, mut spans, problem) in stretches.into_iter().rev() {
            if verify && noting(&mut all.problems, self.verify_snapshot(snapshot))?.is_none() {
                gap = all.problems.last().cloned();
                continue;
            }
            if let Some(last) = all.spans.last_mut()
                && (last.timeline, last.until) == (snapshot.timeline, snapshot.probe())
            {
                last.until = spans.remove(0).until;
            } else if let Some(gap) = gap {
                spans[0].gap_before = gap;
            }
            all.spans.extend(spans);
            gap = problem;
            all.problems.extend(gap.clone().filter(|problem| !all.problems.contains(problem)));
        }
        for file in catalog.changes.iter().filter(|file| verify && !verified.contains(&file.first))
        {
            noting(&mut all.problems, self.blocks(file, &mut |_, _| Ok(())))?;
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
