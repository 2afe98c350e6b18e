//! Examines a directory of etcd by the steps of its start: the log, the snapshot that the log names,
//! the database, and the entries that the database lacks.
//!
//! Invariant: a damaged log and a damaged database do not hide each other.

use std::path::{Path, PathBuf};

use etcd_log::crc32c;
use etcd_log::{Damage, SnapshotMarker, Summary};
use prost::Message;

use super::{Problem, Report, Weight, is_locked};
use crate::backup::Progress;
use crate::backup::examination::{self, MemberFiles};
use crate::backup::file::{Backup, Hash};
use crate::backup::tail::{self, Gap, Log, Segment};
use crate::state::apply::State;
use crate::state::membership::version::Version;

/// From this version on, etcd starts without the files `….snap`.
const NO_SNAP_FILES_SINCE: Version = Version { major: 3, minor: 7 };

/// `snappb.Snapshot`, the content of a file `….snap`.
#[derive(Clone, PartialEq, Message)]
struct SnapFile {
    #[prost(uint32, tag = "1")]
    checksum: u32,
    #[prost(bytes = "vec", tag = "2")]
    data: Vec<u8>,
}

/// A log, and the index with which the name of its first segment says that it begins.
struct Found {
    summary: Summary,
    first_index: u64,
}

pub(super) fn examine(member: &Path, wal: &Path, report: &mut Report) -> Result<(), Problem> {
    let (snap, segments) = (member.join("snap"), tail::segments(wal)?);
    if is_locked(&snap.join("db"))? {
        let Summary { member_id, cluster_id, .. } =
            summary(wal, &segments[segments.len().saturating_sub(1)..])?;
        (report.member_id, report.cluster_id) = (member_id, cluster_id);
        return Err(Problem::InUse);
    }
    let log = log(wal, &segments, report)?;
    let snapshot = log.as_ref().and_then(|log| log.summary.snapshot()).map_or(0, |it| it.index);
    let (database, mut state) = match database(&snap, snapshot)? {
        Some((database, state)) => (Some(database), state),
        None if report.weight() < Some(Weight::Damage)
            && (snapshot == 0 || ignores_snapshots(&snap, wal, log.as_ref())?) =>
        {
            (None, State::default())
        }
        None => return Err(Problem::NoDatabase),
    };
    let applied = state.applied.index;
    match database {
        Some(_) => {
            (report.applied, report.database_revision) = (Some(applied), Some(state.kv.revision()))
        }
        None if log.as_ref().is_some_and(|it| tail::is_restored(&it.summary)) => {
            return Err(Problem::RestoredKeysLost);
        }
        None => report.problems.push(Problem::Rebuilt),
    }
    let progress = &Progress::default();
    let files = MemberFiles { wal: wal.to_owned(), snap: snap.clone() };
    let findings = examination::examine(database.as_deref(), Some(&files), progress)?;
    report.problems.extend(findings.flaws.into_iter().map(Problem::Flaw));
    report.unconfirmed = findings.unconfirmed;
    let database = database.map(|path| Backup::open(&path, Hash::Ignore, progress)).transpose()?;
    let gap = tail::catch_up(database, &mut state, wal)?.0.gap;
    if let Some(log) = log.as_ref().filter(|log| log.summary.is_usable()) {
        report.problems.extend(mismatch(&snap, log, &state, applied));
    }
    match gap {
        None => report.revision = Some(state.kv.revision()),
        Some(Gap::Unreadable(error)) => report.problems.push(error.into()),
        Some(gap) if report.weight() < Some(Weight::Damage) => {
            report.problems.push(Problem::Tail(gap))
        }
        Some(_) => {}
    }
    report.note(&state);
    Ok(())
}

fn summary(wal: &Path, segments: &[Segment]) -> Result<Summary, Problem> {
    Ok(Log::read(wal, segments, u64::MAX)?.summary)
}

/// Reads the log into the report.
fn log(wal: &Path, segments: &[Segment], report: &mut Report) -> Result<Option<Found>, Problem> {
    let Some(first) = segments.first() else {
        report.problems.push(Problem::NoLog(wal.to_owned()));
        return Ok(None);
    };
    let mut log =
        Found { summary: summary(wal, segments)?, first_index: first.numbers.first_index };
    if let Some(damage) = log.summary.damage.clone().filter(|_| !log.summary.is_usable()) {
        match after_damage(wal, segments, &log.summary)? {
            Some((first_good, rest)) => {
                report.problems.push(Problem::OldSegment { damage, first_good });
                log = rest;
            }
            None => report.problems.push(match damage {
                Damage::Cut(end)
                    if end.offset == 0
                        && segments[1..].last().is_some_and(|last| last.name == end.segment) =>
                {
                    Problem::EmptySegment(end.segment)
                }
                damage => Problem::EtcdLog(damage),
            }),
        }
    }
    let summary = &log.summary;
    if matches!(summary.damage, Some(Damage::TornTail(_))) {
        report.problems.push(Problem::TornTail);
    }
    (report.member_id, report.cluster_id) = (summary.member_id, summary.cluster_id);
    report.tip = summary.tip();
    report.commit = summary.member_id.map(|_| summary.hard_state.commit);
    Ok(Some(log))
}

/// The segments after all damage with the name of the first, if they hold a snapshot to start from.
fn after_damage(
    wal: &Path,
    mut segments: &[Segment],
    damaged: &Summary,
) -> Result<Option<(String, Found)>, Problem> {
    let mut rest = damaged.clone();
    while !rest.is_usable() {
        let ended_in = |it: &Segment| rest.end.as_ref().is_some_and(|end| end.segment == it.name);
        segments = segments.iter().position(ended_in).map_or(&[], |at| &segments[at + 1..]);
        rest = summary(wal, segments)?;
    }
    let has_snapshot = |first: &&Segment| {
        rest.snapshot().is_some_and(|marker| first.numbers.first_index <= marker.index)
    };
    let first = segments.first().filter(has_snapshot);
    Ok(first
        .map(|it| (it.name.clone(), Found { summary: rest, first_index: it.numbers.first_index })))
}

/// The database with which etcd starts. One from the leader replaces `db` if that is older.
fn database(snap: &Path, snapshot: u64) -> Result<Option<(PathBuf, State)>, Problem> {
    let load = |name: &str| {
        let path = snap.join(name);
        if !path.metadata().is_ok_and(|file| file.is_file() && file.len() > 0) {
            return Ok::<_, Problem>(None);
        }
        let (state, _) = Backup::open(&path, Hash::Ignore, &Progress::default())?.load()?;
        Ok(Some((path, state)))
    };
    let own = load("db")?;
    if own.as_ref().map_or(0, |(_, state)| state.applied.index) >= snapshot {
        return Ok(own);
    }
    Ok(load(&format!("{snapshot:016x}.snap.db"))?.or(own))
}

/// How a whole log and a whole database fail to fit each other.
fn mismatch(snap: &Path, log: &Found, state: &State, applied: u64) -> Option<Problem> {
    let Summary { snapshots, hard_state, .. } = &log.summary;
    let needs_file = needs_snap_files(state);
    let mut committed = snapshots.iter().rev().filter(|it| it.index <= hard_state.commit);
    let snapshot = committed.find(|it| !needs_file || has_file(snap, it)).map_or(0, |it| it.index);
    // Entries before a snapshot from the leader may be missing.
    let first = log.summary.terms.first().map_or(0, |start| start.index);
    if snapshot < log.first_index || snapshot < first.saturating_sub(1) {
        Some(Problem::NoSnapshot(log.first_index.max(first)))
    } else if applied < snapshot {
        Some(Problem::DatabaseBehind { applied, snapshot })
    } else {
        None
    }
}

fn needs_snap_files(state: &State) -> bool {
    Version::parse(&state.cluster_version).is_some_and(|it| it < NO_SNAP_FILES_SINCE)
}

/// Whether etcd replays the log from its first entry, because the files of all snapshots are gone.
fn ignores_snapshots(snap: &Path, wal: &Path, log: Option<&Found>) -> Result<bool, Problem> {
    let is_gone = |marker: &SnapshotMarker| !has_file(snap, marker);
    if !log.is_some_and(|it| it.first_index == 0 && it.summary.snapshots.iter().all(is_gone)) {
        return Ok(false);
    }
    let mut state = State::default();
    Ok(tail::catch_up(None, &mut state, wal)?.0.gap.is_none() && needs_snap_files(&state))
}

fn has_file(snap: &Path, marker: &SnapshotMarker) -> bool {
    let path = snap.join(format!("{:016x}-{:016x}.snap", marker.term, marker.index));
    let bytes = if path.is_file() { std::fs::read(path).unwrap_or_default() } else { Vec::new() };
    let file = SnapFile::decode(&bytes[..]).unwrap_or_default();
    !file.data.is_empty() && crc32c::crc32c(&file.data) == file.checksum
}
