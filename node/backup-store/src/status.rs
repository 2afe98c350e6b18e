//! Verifies a store: all of it for `snapshot status`, and its latest state for `check`.
//!
//! Invariant: what was not compared is reported as such.

use std::path::Path;

use node::backup::Progress;
use serde::Serialize;

use crate::at::{now_ms, time_text, zone_text};
use crate::catalog::{Catalog, Store, noting};
use crate::coverage::{Span, Stretch, difference};
use crate::format::{FORMAT, Flaw, Proof, Snapshot};
use crate::{Error, Origin, Result, clock};

/// A snapshot of a large database may take this long.
const SNAPSHOT_WITHIN_MS: u64 = 30 * 60_000;

/// The document of `snapshot status --json`.
#[derive(Serialize)]
pub struct Status {
    format: u64,
    bytes: u64,
    covered: Vec<Span>,
    snapshots: Vec<Snapshot>,
    pub problems: Vec<String>,
    warnings: Vec<String>,
}

/// The newest state that can be restored.
pub struct Latest {
    pub origin: Origin,
    pub unix_ms: u64,
    pub revision: i64,
    pub is_continuous: bool,
    /// What is wrong although no file is.
    pub warnings: Vec<String>,
    pub problems: Vec<String>,
}

impl Proof {
    pub fn text(self) -> &'static str {
        match self {
            Self::First => "first of its timeline",
            Self::Equal => "equals the previous one plus the changes",
            Self::Different => "DIFFERS from the previous one plus the changes",
            Self::NotCompared => "not compared with the previous one",
        }
    }
}

impl Store {
    /// Compares the plain `file` of a snapshot with the stored files before it.
    pub(crate) fn prove(&self, snapshot: &Snapshot, file: &Path, room: &Path) -> Result<Proof> {
        let proof = self.reading(
            |_| true,
            |catalog| {
                let previous = catalog
                    .snapshots
                    .iter()
                    .rfind(|it| it.number < snapshot.number && it.timeline == snapshot.timeline);
                let Some(previous) = previous else { return Ok(snapshot.proof) };
                let is_equal = self
                    .replay(catalog, previous, snapshot.revision, room, &Progress::default())?
                    .equals(file)?;
                Ok(if is_equal { Proof::Equal } else { Proof::Different })
            },
        );
        match proof {
            Err(Error::Empty) => Ok(Proof::First),
            Err(Error::WrongIdentity(_)) => Ok(Proof::NotCompared),
            proof => proof,
        }
    }

    pub fn status(&self, room: &Path) -> Result<Status> {
        self.reading(
            |it: &Status| it.problems.is_empty(),
            |catalog| {
                let (mut coverage, mut snapshots) = (
                    self.coverage(catalog, &Vec::from_iter(&catalog.snapshots), true)?,
                    catalog.snapshots.clone(),
                );
                let last = catalog.root.last_snapshot;
                // The last one shows whether the identity fits.
                for snapshot in snapshots.iter_mut().filter(|it| {
                    it.proof == Proof::NotCompared || it.number == last && !it.recipients.is_empty()
                }) {
                    match self
                        .plain_snapshot(snapshot, room, &Progress::default())
                        .and_then(|file| self.prove(snapshot, file.path(), room))
                    {
                        Ok(proof) => snapshot.proof = proof,
                        Err(error) if error.is_damage() || matches!(error, Error::NoIdentity) => {
                            continue;
                        }
                        Err(error) => return Err(error),
                    }
                    coverage.problems.extend(Some(difference(snapshot)).filter(|it| {
                        snapshot.proof == Proof::Different && !coverage.problems.contains(it)
                    }));
                }
                let mut warnings =
                    warnings(catalog, coverage.spans.last().map_or(0, |span| span.until.unix_ms));
                warnings.extend(catalog.copy_warning());
                warnings.extend(clock::step_warning(&catalog.snapshots, 0));
                let bytes = catalog.sizes.values().sum();
                Ok(Status {
                    format: FORMAT,
                    bytes,
                    covered: coverage.spans,
                    snapshots: snapshots.iter().map(Snapshot::for_printing).collect(),
                    warnings,
                    problems: coverage.problems,
                })
            },
        )
    }

    /// Monitoring calls this often, so from S3 it downloads only indexes.
    pub fn latest(&self) -> Result<Latest> {
        self.reading(
            |it: &Latest| it.problems.is_empty(),
            |catalog| {
                let (mut latest, snapshot) = (self.latest_in(catalog)?, catalog.snapshots.last());
                latest.problems.extend(catalog.problems.clone());
                latest
                    .problems
                    .extend(snapshot.filter(|it| it.proof == Proof::Different).map(difference));
                for snapshot in &catalog.snapshots {
                    noting(&mut latest.problems, check_size(catalog, snapshot))?;
                    noting(
                        &mut latest.problems,
                        catalog.chain(snapshot).try_for_each(|it| it.map(drop)),
                    )?;
                }
                Ok(latest)
            },
        )
    }

    /// Only with the problems of the files that it needs.
    pub(crate) fn latest_in(&self, catalog: &Catalog) -> Result<Latest> {
        let (snapshot, is_local) =
            (catalog.snapshots.last().ok_or(Error::Empty)?, self.storage.directory().is_some());
        let stretch = Stretch::read(catalog, snapshot, &mut |file| {
            if is_local { self.blocks(file, &mut |_, _| Ok(())) } else { self.index(file) }
        })?;
        let mut problems = Vec::from_iter(stretch.damage.map(|it| it.to_string()));
        noting(
            &mut problems,
            if is_local { self.verify_snapshot(snapshot) } else { check_size(catalog, snapshot) },
        )?;
        let last = stretch.probes.last().copied().unwrap_or_default();
        let is_continuous =
            catalog.changes.last().is_some_and(|it| it.timeline >= snapshot.timeline);
        Ok(Latest {
            origin: snapshot.origin(),
            unix_ms: last.unix_ms,
            revision: last.revision,
            is_continuous,
            warnings: warnings(catalog, last.unix_ms),
            problems,
        })
    }
}

fn warnings(catalog: &Catalog, latest_ms: u64) -> Vec<String> {
    let mut all = Vec::from_iter(catalog.emptied_warning());
    let age_ms = catalog.snapshots.last().map_or(0, |last| latest_ms.saturating_sub(last.unix_ms));
    if let Some(failure) = &catalog.root.snapshot_failure {
        all.push(format!("the backup cannot take a snapshot: {failure}"));
    } else if catalog
        .root
        .snapshot_every_ms
        .is_some_and(|every| age_ms > every.saturating_add(SNAPSHOT_WITHIN_MS))
    {
        all.push(format!(
            "the backup has taken no snapshot for {}: check its log",
            text::duration(age_ms / 1_000)
        ));
    }
    all.extend(clock::future_warning(latest_ms, now_ms()));
    all
}

fn check_size(catalog: &Catalog, snapshot: &Snapshot) -> Result<()> {
    match catalog.sizes.get(&snapshot.name()) {
        None => Err(Error::Missing(snapshot.name())),
        Some(bytes) if *bytes < snapshot.bytes => {
            Err(Error::of_file(&snapshot.name())(Flaw::Truncated))
        }
        Some(_) => Ok(()),
    }
}

impl Status {
    pub fn text(&self) -> String {
        let heading =
            |cells: &[&str]| vec![cells.iter().map(ToString::to_string).collect::<Vec<_>>()];
        let mut spans =
            heading(&["COVERED FROM", "UNTIL", "REVISIONS", "TIMELINE", "GAP BEFORE IT"]);
        for (at, it) in self.covered.iter().enumerate() {
            let (revisions, gap) = (
                format!("{} to {}", it.from.revision, it.until.revision),
                if at == 0 { "" } else { &it.gap_before },
            );
            spans.push(vec![
                time_text(it.seconds().0),
                time_text(it.seconds().1),
                revisions,
                it.timeline.to_string(),
                gap.to_owned(),
            ]);
        }
        let mut snapshots = heading(&["SNAPSHOT", "TIME", "REVISION", "KEYS", "PROOF"]);
        snapshots.extend(self.snapshots.iter().map(|it| {
            vec![
                it.name(),
                time_text(it.unix_ms.next_multiple_of(1_000)),
                it.revision.to_string(),
                text::number(it.keys),
                it.proof.text().to_owned(),
            ]
        }));
        let age = self
            .covered
            .last()
            .map(|it| text::duration(now_ms().saturating_sub(it.until.unix_ms) / 1_000));
        let mut lines = vec![text::table(&spans), text::table(&snapshots)];
        lines.extend(age.map(|age| {
            format!(
                "{}; the latest state is {age} old; times are in {}",
                text::size(self.bytes as i64),
                zone_text(now_ms())
            )
        }));
        lines.extend(self.warnings.iter().map(|warning| format!("warning: {warning}")));
        lines.extend(self.problems.iter().map(|it| format!("PROBLEM: {it}")));
        lines.extend(
            self.problems
                .is_empty()
                .then(|| "verified: no file is missing, and all checksums are correct".to_owned()),
        );
        if self
            .snapshots
            .iter()
            .any(|it| it.proof == Proof::NotCompared && !it.recipients.is_empty())
        {
            lines.push("--identity compares the remaining snapshots".to_owned());
        }
        lines.join("\n") + "\n"
    }
}
