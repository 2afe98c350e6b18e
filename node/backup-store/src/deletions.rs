//! Finds out what a deletion has removed, and when the deletion of a Kubernetes namespace began.
//!
//! Invariant: that deletion begins when the namespace is marked as terminating, which is seconds before
//! its first object goes. A state after the mark would be deleted again.

use std::cmp::Reverse;

use client::kubernetes::{self, Metadata, ObjectKey};
use node::backup::rows;
use protocol::time_axis::{Point, PointKind, Removed};

use crate::catalog::{Catalog, Store};
use crate::format::{self, Block, Change, ChangesName, Snapshot};
use crate::{At, Error, Request, Result};

/// What happens within this time before a deletion may be part of it.
const PRELUDE_MS: u64 = 60_000;
const SAMPLED_KEYS: u64 = 10_000;
/// These come and go by themselves.
const SHORT_LIVED: [&str; 4] = ["events", "pods", "leases", "endpointslices"];

fn is_live(change: &Change) -> bool {
    !change.is_deletion && !Metadata::is_terminating(&change.pair.value)
}

/// The namespace or the longest prefix that most keys have.
fn describe(mut keys: Vec<Vec<u8>>) -> (Option<String>, Removed) {
    let mut homes: Vec<_> =
        keys.iter().map(|key| ObjectKey::of(key)?.home().map(str::to_owned)).collect();
    homes.sort();
    keys.sort();
    let Some(middle) = keys.get(keys.len() / 2) else { return (None, Removed::Unknown) };
    let is_common = |prefix: &&[u8]| {
        5 * keys.iter().filter(|key| key.starts_with(prefix)).count() >= 4 * keys.len()
    };
    let ends = (2..=middle.len().min(200))
        .rev()
        .filter(|end| *end == middle.len() || !middle[end - 1].is_ascii_alphanumeric());
    let prefix = ends.map(|end| &middle[..end]).find(is_common);
    let removed = prefix.map_or(Removed::Unknown, |prefix| Removed::Prefix(text::escape(prefix)));
    (homes.swap_remove(keys.len() / 2), removed)
}

impl Store {
    /// Passes the changes of the wanted blocks to `take`.
    fn changes_in(
        &self,
        file: &ChangesName,
        is_wanted: &mut dyn FnMut(&Block) -> bool,
        take: &mut dyn FnMut(Change),
    ) -> Result<()> {
        let name = file.to_string();
        let mut decode = |block: &Block, bytes| {
            if is_wanted(block) {
                let plain = self.plain_block(file, block, bytes)?;
                for change in format::changes(&plain).map_err(Error::of_file(&name))? {
                    take(change.map_err(Error::of_file(&name))?);
                }
            }
            Ok(())
        };
        self.blocks(file, &mut decode).map(drop)
    }

    /// Names the largest deletions. One whose file cannot be read keeps its number alone.
    pub(crate) fn name_deletions(&self, catalog: &Catalog, points: &mut Vec<Point>) {
        let size = |point: &Point| match point.kind {
            PointKind::BeforeDeletion { keys, .. } => keys,
            _ => 0,
        };
        let mut deletions: Vec<Point> = points.extract_if(.., |point| size(point) > 0).collect();
        deletions.sort_by_key(|point| Reverse(size(point)));
        let mut reads_left = self.spare_reads() / 2;
        for point in &mut deletions {
            if reads_left > 0
                && let Ok(named) = self.named(catalog, point, size(point), &mut reads_left)
            {
                *point = named;
            }
        }
        // A namespace goes in several bursts.
        deletions.sort_by_key(|point| (point.timeline, point.revision));
        for bursts in
            deletions.chunk_by(|a, b| (a.timeline, a.revision) == (b.timeline, b.revision))
        {
            let mut point = bursts[0].clone();
            if let PointKind::BeforeDeletion { keys, .. } = &mut point.kind {
                *keys = bursts.iter().map(size).sum();
            }
            points.push(point);
        }
    }

    fn named(
        &self,
        catalog: &Catalog,
        point: &Point,
        keys: u64,
        reads_left: &mut u64,
    ) -> Result<Point> {
        let files: Vec<_> =
            catalog.changes.iter().filter(|file| file.timeline == point.timeline).collect();
        let first = files.partition_point(|file| file.revision <= point.revision);
        let (mut deleted, wanted) = (Vec::new(), keys.min(SAMPLED_KEYS) as usize);
        let mut unread = wanted;
        for file in &files[first..] {
            if unread == 0 || *reads_left == 0 {
                break;
            }
            *reads_left -= 1;
            let mut is_wanted = |block: &Block| {
                let is_wanted = unread > 0 && block.revision > point.revision;
                if is_wanted {
                    unread = unread.saturating_sub(block.deletions as usize);
                }
                is_wanted
            };
            self.changes_in(file, &mut is_wanted, &mut |change| {
                if change.is_deletion
                    && change.pair.mod_revision > point.revision
                    && deleted.len() < wanted
                {
                    deleted.push(change.pair.key.to_vec());
                }
            })?;
        }
        let (namespace, removed) = describe(deleted);
        if let Some(namespace) = namespace
            && let Some(mark) = self.mark_before(point, &files[..=first], &namespace, reads_left)?
        {
            let kind = PointKind::BeforeDeletion { keys, removed: Removed::Namespace(namespace) };
            let earlier = Point {
                unix_ms: mark.seen_ms,
                revision: mark.pair.mod_revision - 1,
                kind,
                ..*point
            };
            if catalog.has_base(&earlier) {
                return Ok(earlier);
            }
        }
        Ok(Point { kind: PointKind::BeforeDeletion { keys, removed }, ..*point })
    }

    /// The write that has marked a namespace as terminating, shortly before a point.
    fn mark_before(
        &self,
        point: &Point,
        files: &[&ChangesName],
        namespace: &str,
        reads_left: &mut u64,
    ) -> Result<Option<Change>> {
        let keys = kubernetes::under_roots(&format!("namespaces/{namespace}"));
        let (mut versions, mut is_far) = (Vec::new(), false);
        // At most one file is written each second.
        for file in files.iter().rev().take(PRELUDE_MS as usize / 1_000) {
            *reads_left = reads_left.saturating_sub(1);
            let mut is_near = |block: &Block| {
                is_far |= block.unix_ms + PRELUDE_MS < point.unix_ms;
                block.unix_ms.abs_diff(point.unix_ms) <= PRELUDE_MS
            };
            self.changes_in(file, &mut is_near, &mut |change| {
                if change.pair.mod_revision <= point.revision
                    && keys.iter().any(|key| *key == change.pair.key)
                {
                    versions.push(change);
                }
            })?;
            if is_far {
                break;
            }
        }
        versions.sort_by_key(|change| Reverse(change.pair.mod_revision));
        Ok(versions.into_iter().take_while(|change| !is_live(change)).last())
    }

    fn is_live_in(
        &self,
        snapshot: &Snapshot,
        keys: &[Vec<u8>],
        request: Request<'_>,
    ) -> Result<bool> {
        request.progress.expect(snapshot.bytes.saturating_mul(4));
        let (file, mut is_there) =
            (self.plain_snapshot(snapshot, request.room, request.progress)?, false);
        rows::read::<Error>(file.path(), request.progress, &mut |row| {
            if keys.iter().any(|key| *key == row.pair.key) {
                is_there =
                    is_live(&Change { is_deletion: row.is_deletion, pair: row.pair, seen_ms: 0 });
            }
            Ok(())
        })?;
        Ok(is_there)
    }

    /// The last state before the last deletion of a namespace began, and a note on objects that went earlier.
    pub(crate) fn before_deletion(
        &self,
        catalog: &Catalog,
        namespace: &str,
        request: Request<'_>,
    ) -> Result<(At, Option<String>)> {
        let keys = kubernetes::under_roots(&format!("namespaces/{namespace}"));
        // The search goes back in time, to a state without the namespace, and on to one with it.
        let (mut was_gone, mut found) = (false, (At::Latest, None));
        for (position, snapshot) in catalog.snapshots.iter().enumerate().rev() {
            let (timeline, next) = (snapshot.timeline, catalog.next_in_timeline(snapshot));
            let end = next.map_or_else(|| catalog.end_of(timeline), |next| next.revision);
            if next.is_none() {
                found = (At::Revision(end, Some(timeline)), None);
            }
            let history = self.history(catalog, (snapshot, end), namespace)?;
            for version in history.versions.iter().rev() {
                if !version.is_live {
                    was_gone = true;
                    found = (
                        At::Revision(version.revision - 1, Some(timeline)),
                        history.prelude(version, timeline),
                    );
                } else if was_gone {
                    return Ok(found);
                }
            }
            let earlier = &catalog.snapshots[..position];
            let begins_timeline = earlier.last().is_none_or(|earlier| earlier.timeline != timeline);
            if begins_timeline || was_gone && (next.is_none() || !history.versions.is_empty()) {
                if !self.is_live_in(snapshot, &keys, request)? {
                    was_gone = true;
                } else if was_gone {
                    return Ok(found);
                }
            }
        }
        Err(Error::Refused(format!(
            "it has no deletion of a namespace {namespace}: check the name, or choose a time with --at"
        )))
    }

    /// From a snapshot to a revision.
    fn history(
        &self,
        catalog: &Catalog,
        (snapshot, end): (&Snapshot, i64),
        namespace: &str,
    ) -> Result<History> {
        let (mut history, mut reached, mut files) =
            (History::default(), snapshot.revision, catalog.chain(snapshot));
        while reached < end
            && let Some(file) = files.next()
        {
            let file = file?;
            self.changes_in(&file, &mut |block| block.revision > reached, &mut |change| {
                let (revision, key) =
                    (change.pair.mod_revision, ObjectKey::of(&change.pair.key).unwrap_or_default());
                if revision <= reached || revision > end || key.home() != Some(namespace) {
                    return;
                }
                let version =
                    || Version { revision, seen_ms: change.seen_ms, is_live: is_live(&change) };
                if key.is_namespace() {
                    history.versions.push(version());
                } else if change.is_deletion && !SHORT_LIVED.contains(&key.resource) {
                    history.deleted_objects.push(version());
                }
            })?;
            reached = reached.max(file.revision);
        }
        Ok(history)
    }
}

struct Version {
    revision: i64,
    seen_ms: u64,
    is_live: bool,
}

/// Of one namespace.
#[derive(Default)]
struct History {
    versions: Vec<Version>,
    deleted_objects: Vec<Version>,
}

impl History {
    /// `kubectl delete -f` and Helm delete objects before their namespace.
    fn prelude(&self, mark: &Version, timeline: u64) -> Option<String> {
        let is_near = |object: &&Version| {
            object.revision < mark.revision && mark.seen_ms.abs_diff(object.seen_ms) <= PRELUDE_MS
        };
        let objects: Vec<_> = self.deleted_objects.iter().filter(is_near).collect();
        Some(format!(
            "the namespace lost {} in the minute before its deletion: --missing --at {}@{timeline} has those too",
            text::count(objects.len(), "object"),
            objects.first()?.revision - 1
        ))
    }
}
