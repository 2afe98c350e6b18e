//! Finds the revision that a user asks for, and makes a snapshot of it.
//!
//! Invariant: the result is exactly that revision, or an error. Only a salvage settles for less, and says so.

use std::path::Path;

use node::backup::Progress;
use os::Reopenable;

use crate::at::{At, now_ms, time_text, zone_text};
use crate::catalog::{Catalog, Store};
use crate::coverage::{self, Stretch};
use crate::format::{Probe, Proof, Snapshot};
use crate::{Error, Result, Selection, clock};

#[derive(Clone, Copy)]
pub struct Request<'a> {
    pub at: At,
    /// With it, [`At::Latest`] means the last state before this Kubernetes namespace was deleted.
    pub deleted_namespace: Option<&'a str>,
    /// `None` for all keys.
    pub selection: Option<&'a Selection>,
    pub with_history: bool,
    pub salvage: bool,
    /// A directory for temporary files.
    pub room: &'a Path,
    pub progress: &'a Progress,
}

pub struct Restored {
    pub file: Reopenable,
    pub origin: crate::Origin,
    pub timeline: u64,
    pub revision: i64,
    pub unix_ms: u64,
    pub notes: Vec<String>,
    pub warnings: Vec<String>,
    pub losses: Vec<String>,
}

struct Target<'a> {
    snapshot: &'a Snapshot,
    /// The revision is between these. The times of the changes decide.
    least: i64,
    most: i64,
    unix_ms: Option<u64>,
}

/// Why the state may not be the one that the user means.
fn warnings(catalog: &Catalog, at: At, base: &Snapshot) -> impl Iterator<Item = String> {
    let last = catalog.snapshots.last().unwrap_or(base);
    let mut all = match at {
        At::Latest => vec![catalog.copy_warning()],
        At::Time(_) => vec![
            clock::step_warning(&catalog.snapshots, base.timeline),
            clock::future_warning(last.unix_ms, now_ms()),
        ],
        At::Revision(..) => Vec::new(),
    };
    if base.timeline == last.timeline {
        all.push(catalog.emptied_warning());
    }
    all.into_iter().flatten()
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
                let (at, prelude) = match (request.at, request.deleted_namespace) {
                    (At::Latest, Some(name)) => self.before_deletion(catalog, name, request)?,
                    (at, _) => (at, None),
                };
                let mut target = match at {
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
                        (restored, _) => {
                            let mut restored = Restored { losses, ..restored? };
                            restored
                                .warnings
                                .extend(prelude.into_iter().chain(warnings(catalog, at, snapshot)));
                            return Ok(restored);
                        }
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
        let mut found: Option<Target<'a>> = None;
        let mut is_newest = true;
        for timeline in catalog.snapshots.chunk_by(|a, b| a.timeline == b.timeline).rev() {
            let Some(snapshot) = timeline.iter().rfind(|snapshot| snapshot.unix_ms <= unix_ms)
            else {
                continue;
            };
            let is_its_second =
                found.is_none() && unix_ms <= snapshot.unix_ms.next_multiple_of(1_000);
            if !(std::mem::take(&mut is_newest)
                || is_its_second
                || self.lasts_until(catalog, snapshot, unix_ms)?)
            {
                continue;
            }
            match (self.target_after(catalog, snapshot, unix_ms)?, &found) {
                (Some(earlier), Some(later)) => {
                    let [first, second] = [&earlier, later].map(|target| {
                        format!("--at {}@{}", target.least, target.snapshot.timeline)
                    });
                    return Err(Error::Refused(format!(
                        "{} occurred twice, because the clock was set back: choose {first} for the first time, or {second} for the second",
                        time_text(unix_ms)
                    )));
                }
                (target, None) => found = target,
                (None, Some(_)) => {}
            }
        }
        match found {
            Some(target) => Ok(target),
            None => self.refuse(catalog, &time_text(unix_ms), unix_ms, |probe| probe.unix_ms),
        }
    }

    /// Whether the timeline of a snapshot may reach a time.
    fn lasts_until(&self, catalog: &Catalog, snapshot: &Snapshot, unix_ms: u64) -> Result<bool> {
        let last = catalog.changes.iter().rfind(|file| file.timeline == snapshot.timeline);
        match last.map(|file| self.index(file)) {
            None => Ok(false),
            Some(Err(error)) if error.is_damage() => Ok(true),
            Some(index) => Ok(index?.end.unix_ms > unix_ms),
        }
    }

    fn target_after<'a>(
        &self,
        catalog: &Catalog,
        snapshot: &'a Snapshot,
        unix_ms: u64,
    ) -> Result<Option<Target<'a>>> {
        let stretch = Stretch::read(catalog, snapshot, &mut |file| self.index(file))?;
        Ok(stretch.spans(snapshot).iter().find(|span| span.contains(unix_ms)).map(|span| {
            let least = stretch
                .probes
                .iter()
                .rfind(|probe| probe.unix_ms <= unix_ms)
                .unwrap_or(&span.from)
                .revision;
            let most = stretch
                .probes
                .iter()
                .find(|probe| probe.unix_ms > unix_ms)
                .unwrap_or(&span.until)
                .revision;
            Target { snapshot, least, most: most.max(least), unix_ms: Some(unix_ms) }
        }))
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
        // The neighbours of what is wanted. Times and revisions may go back between two snapshots.
        let mut near: Vec<&Snapshot> = Vec::new();
        let is_before = |snapshot: &Snapshot| place(&snapshot.probe()) <= wanted;
        for run in catalog.snapshots.chunk_by(|a, b| place(&a.probe()) <= place(&b.probe())) {
            let after = run.partition_point(is_before);
            near.extend(&run[after.saturating_sub(1)..run.len().min(after + 1)]);
        }
        let coverage = self.coverage(catalog, &near, false)?;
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
        request.progress.expect(snapshot.bytes.saturating_mul(if request.selection.is_some() {
            2
        } else {
            3
        }));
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
        if let Some(selection) = request.selection {
            replay.select(selection, request.room)?;
        }
        let (file, of_leases) = match revision == replay.base_revision {
            true => (replay.base, None),
            false => replay.write(request.with_history, request.room)?,
        };
        let (word, unix_ms) = target.unix_ms.map_or(("seen at", seen_ms), |it| ("as of", it));
        let found =
            format!("revision {revision}, {word} {} ({})", time_text(unix_ms), zone_text(unix_ms));
        let notes = [found].into_iter().chain(of_leases).collect();
        Ok(Restored {
            file,
            origin: snapshot.origin(),
            timeline: snapshot.timeline,
            revision,
            unix_ms,
            notes,
            warnings: catalog.problems.clone(),
            losses: Vec::new(),
        })
    }
}
