//! Finds the revision that a user asks for, and makes a snapshot of it.
//!
//! Invariant: the result is exactly that revision, or an error. Only a salvage settles for less, and says so.

use std::fs::File;
use std::path::Path;

use node::backup::Progress;

use crate::at::{At, time_text, zone_text};
use crate::catalog::{Catalog, Store};
use crate::coverage::{self, Stretch};
use crate::format::{Probe, Proof, Snapshot};
use crate::{Error, Result};

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub at: At,
    pub with_history: bool,
    pub salvage: bool,
    /// A directory for temporary files.
    pub room: &'a Path,
    pub progress: &'a Progress,
}

pub struct Restored {
    pub file: File,
    pub origin: crate::Origin,
    pub timeline: u64,
    pub revision: i64,
    pub unix_ms: u64,
    pub notes: Vec<String>,
    pub losses: Vec<String>,
}

struct Target<'a> {
    snapshot: &'a Snapshot,
    /// The revision is between these. The times of the changes decide.
    least: i64,
    most: i64,
    unix_ms: Option<u64>,
}

impl Store {
    pub fn restore(&self, request: Request<'_>) -> Result<Restored> {
        self.reading(
            |it: &Restored| it.losses.is_empty(),
            |catalog| {
                let mut losses = Vec::new();
                let mut accept = |loss: String| match request.salvage {
                    true => {
                        losses.push(loss);
                        Ok(())
                    }
                    false => Err(Error::Refused(format!(
                        "{loss}: choose another time with --at, or accept that with --salvage"
                    ))),
                };
                let mut target = match request.at {
                    At::Latest => self.latest_target(catalog, &mut accept)?,
                    At::Time(unix_ms) => self.target_at(catalog, unix_ms)?,
                    At::Revision(revision, timeline) => {
                        self.target_of(catalog, revision, timeline)?
                    }
                };
                loop {
                    let snapshot = target.snapshot;
                    let next = catalog
                        .next_in_timeline(snapshot)
                        .filter(|it| it.proof == Proof::Different);
                    next.filter(|_| target.most > snapshot.revision)
                        .map(coverage::difference)
                        .map(&mut accept)
                        .transpose()?;
                    let earlier = catalog.snapshots.iter().rfind(|it| {
                        it.number < snapshot.number && it.timeline == snapshot.timeline
                    });
                    match (self.build(catalog, &target, request), earlier) {
                        (Err(Error::CutShort(cause, last)), _) if request.salvage => {
                            accept(format!("{cause}, so the revisions after {last} are lost"))?;
                            target = Target { snapshot, least: last, most: last, unix_ms: None };
                        }
                        (Err(error @ (Error::Missing(_) | Error::Damaged(..))), Some(earlier)) => {
                            accept(format!(
                                "{error}, and the snapshot before it may have other users and roles"
                            ))?;
                            target.snapshot = earlier;
                        }
                        (restored, _) => return restored.map(|it| Restored { losses, ..it }),
                    }
                }
            },
        )
    }

    fn latest_target<'a>(
        &self,
        catalog: &'a Catalog,
        accept: &mut dyn FnMut(String) -> Result<()>,
    ) -> Result<Target<'a>> {
        let snapshot = catalog.snapshots.last().ok_or(Error::Empty)?;
        if snapshot.number < catalog.root.last_snapshot {
            accept(catalog.problems.join(", "))?;
        }
        let stretch = Stretch::read(catalog, snapshot, &mut |file| self.index(file))?;
        let most = stretch.blocks.last().map_or(snapshot.revision, |it| it.revision);
        stretch
            .damage
            .map(|it| accept(format!("{it}, so the backup ends at revision {most}")))
            .transpose()?;
        let unix_ms =
            stretch.probes[1..].last().filter(|it| it.revision == most).map(|it| it.unix_ms);
        Ok(Target { snapshot, least: most, most, unix_ms })
    }

    fn target_at<'a>(&self, catalog: &'a Catalog, unix_ms: u64) -> Result<Target<'a>> {
        if let Some(snapshot) = catalog.snapshots.iter().rfind(|it| it.unix_ms <= unix_ms) {
            let (stretch, mut spans) =
                (Stretch::read(catalog, snapshot, &mut |file| self.index(file))?, Vec::new());
            stretch.extend(snapshot.timeline, "", &mut spans);
            if let Some(span) = spans.iter().find(|it| it.contains(unix_ms)) {
                let least = stretch
                    .probes
                    .iter()
                    .rfind(|it| it.unix_ms <= unix_ms)
                    .unwrap_or(&span.from)
                    .revision;
                let most = stretch
                    .probes
                    .iter()
                    .find(|it| it.unix_ms > unix_ms)
                    .unwrap_or(&span.until)
                    .revision;
                return Ok(Target {
                    snapshot,
                    least,
                    most: most.max(least),
                    unix_ms: Some(unix_ms),
                });
            }
        }
        self.refuse(catalog, &time_text(unix_ms), unix_ms, |it| it.unix_ms)
    }

    fn target_of<'a>(
        &self,
        catalog: &'a Catalog,
        revision: i64,
        timeline: Option<u64>,
    ) -> Result<Target<'a>> {
        let is_before = |it: &&Snapshot| {
            it.revision <= revision && timeline.is_none_or(|wanted| wanted == it.timeline)
        };
        let mut bases: Vec<&Snapshot> = catalog.snapshots.iter().rev().filter(is_before).collect();
        bases.dedup_by_key(|it| it.timeline);
        bases.retain(|it| {
            it.revision == revision || catalog.chain(it).flatten().any(|it| it.revision >= revision)
        });
        // Snapshots of an idle cluster.
        bases.dedup_by(|a, b| {
            [a.revision, b.revision] == [revision; 2]
                && (&a.cluster_id, a.keys) == (&b.cluster_id, b.keys)
        });
        let choice = |it: &Snapshot| {
            format!(
                "--at {revision}@{} (from {})",
                it.timeline,
                time_text(it.unix_ms.next_multiple_of(1_000))
            )
        };
        match bases[..] {
            [] if timeline.is_some() => Err(Error::Refused(format!(
                "that timeline has no revision {revision}: `snapshot status` lists what is covered"
            ))),
            [] => self.refuse(
                catalog,
                &format!("revision {revision}"),
                revision.unsigned_abs(),
                |it| it.revision.unsigned_abs(),
            ),
            [snapshot] => Ok(Target { snapshot, least: revision, most: revision, unix_ms: None }),
            [newest, .., oldest] => Err(Error::Refused(format!(
                "revision {revision} is in {} timelines: choose one, such as {} or {}",
                bases.len(),
                choice(oldest),
                choice(newest)
            ))),
        }
    }

    fn refuse<T>(
        &self,
        catalog: &Catalog,
        what: &str,
        wanted: u64,
        place: fn(&Probe) -> u64,
    ) -> Result<T> {
        let coverage = self.coverage(catalog, false)?;
        let why = coverage::refusal(&coverage.spans, wanted, place);
        let problems: String = coverage
            .problems
            .iter()
            .filter(|it| !why.contains(*it))
            .take(3)
            .map(|it| format!("; {it}"))
            .collect();
        Err(Error::Refused(format!("{what} {why}{problems}")))
    }

    fn build(
        &self,
        catalog: &Catalog,
        target: &Target<'_>,
        request: Request<'_>,
    ) -> Result<Restored> {
        let snapshot = target.snapshot;
        let mut replay =
            self.replay(catalog, snapshot, target.most, request.room, request.progress)?;
        let (mut revision, mut seen_ms) = (target.least, snapshot.unix_ms);
        replay.changes(snapshot.revision.max(target.least - 1), &mut |change| {
            if target.unix_ms.is_none_or(|it| change.seen_ms < it) {
                (revision, seen_ms) = (change.pair.mod_revision, change.seen_ms);
            }
            Ok(())
        })?;
        replay.revision = revision;
        let (file, of_leases) = match revision == replay.base_revision {
            true => (replay.base, None),
            false => replay.write(request.with_history, request.room)?,
        };
        let (word, unix_ms) = target.unix_ms.map_or(("seen at", seen_ms), |it| ("as of", it));
        let found =
            format!("revision {revision}, {word} {} ({})", time_text(unix_ms), zone_text(unix_ms));
        let notes = [found]
            .into_iter()
            .chain(of_leases)
            .chain(catalog.problems.iter().map(|it| format!("warning: {it}")))
            .collect();
        Ok(Restored {
            file,
            origin: snapshot.origin(),
            timeline: snapshot.timeline,
            revision,
            unix_ms,
            notes,
            losses: Vec::new(),
        })
    }
}
