//! Applies the tail of etcd's log: the committed entries that its database file lacks.
//!
//! An entry is committed if the log's commit index covers it, or if the member is the only voter.
//!
//! # Invariant
//! The result is a state that the cluster had. Entries are applied without a gap from the index of
//! the database on, and [`Tail::gap`] says why if that ends early.

use std::fs::File;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use etcd_log::{Damage, Entry, Reader, SegmentName, Summary};
use proto::command::{MemberAttributes, MemberChange, member_change};
use text::order::Order as _;

use super::Error;
use super::file::Backup;
use super::request::{self, Request};
use crate::state::apply::{self, State};
use crate::state::membership::ClusterError;
use crate::state::mvcc::{Kv, Record};
use crate::storage::snapshots;

/// What the log has added to a database.
#[derive(Debug, Default)]
pub struct Tail {
    /// Changes of keys, counted in revisions.
    pub revisions: u64,
    /// Entries at the end that the member does not know to be committed. They are left out.
    pub uncommitted: u64,
    pub gap: Option<Gap>,
}

/// Why committed entries may be missing.
#[derive(Debug, thiserror::Error)]
pub enum Gap {
    #[error("there is no log in {}", .0.display())]
    NoLog(PathBuf),
    #[error(transparent)]
    Unreadable(Error),
    #[error(transparent)]
    Damaged(Damage),
    #[error("the log does not continue the database, which ends with entry {0}")]
    NotContinued(u64),
    #[error("entry {0} of the log cannot be decoded")]
    Request(u64),
}

/// A file of etcd's log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Segment {
    pub numbers: SegmentName,
    pub name: String,
}

/// The segments in a directory, oldest first; none if it is missing.
pub(crate) fn segments(directory: &Path) -> Result<Vec<Segment>, Error> {
    let files = match std::fs::read_dir(directory) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        files => files.map_err(Error::io("list", directory))?,
    };
    let mut segments = Vec::new();
    for file in files {
        let file = file.map_err(Error::io("list", directory))?;
        let name = file.file_name().to_string_lossy().into_owned();
        // Reading a pipe or a device may never end.
        let numbers = SegmentName::parse(&name).filter(|_| file.path().is_file());
        segments.extend(numbers.map(|numbers| Segment { numbers, name }));
    }
    segments.order();
    Ok(segments)
}

/// Passes the entries before the first damage to `take`.
pub(super) fn read_entries(
    directory: &Path,
    segments: &[Segment],
    take: &mut dyn FnMut(Entry),
) -> Result<Summary, Error> {
    let mut reader = Reader::default();
    for Segment { name, .. } in segments {
        let path = directory.join(name);
        let file = File::open(&path).map_err(Error::io("open", &path))?;
        reader.read_segment(name, file, &mut *take)?;
    }
    Ok(reader.finish())
}

/// A log with its entries after some index.
pub(crate) struct Log {
    pub summary: Summary,
    pub entries: Vec<Entry>,
}

impl Log {
    pub fn read(directory: &Path, segments: &[Segment], after: u64) -> Result<Self, Error> {
        let mut entries = Vec::new();
        let summary =
            read_entries(directory, segments, &mut |entry| keep(&mut entries, after, entry))?;
        Ok(Self { summary, entries })
    }

    /// Whether the cluster began without data.
    pub(super) fn has_whole_history(&self) -> bool {
        self.entries.first().is_some_and(|it| it.index == 1) && !is_restored(&self.summary)
    }

    /// Whether the entries follow the index `applied`. Those before a snapshot from the leader may
    /// be of a deposed one, although the commit index covers them.
    pub(super) fn continues(&self, applied: u64) -> bool {
        let term_at = |index| {
            let found = self.entries.binary_search_by_key(&index, |entry| entry.index);
            found.ok().map(|at| self.entries[at].term)
        };
        let Summary { snapshots, hard_state, .. } = &self.summary;
        let mut later =
            snapshots.iter().filter(|it| applied < it.index && it.index <= hard_state.commit);
        later.all(|marker| term_at(marker.index) == Some(marker.term))
    }
}

/// `etcdutl snapshot restore` also writes a log that begins at entry 1, but with a snapshot in the first term.
pub(crate) fn is_restored(log: &Summary) -> bool {
    log.snapshots.iter().any(|it| it.term == 1)
}

/// Adds an entry, which replaces those from its index on.
pub(super) fn keep(entries: &mut Vec<Entry>, after: u64, entry: Entry) {
    entries.truncate(entries.partition_point(|kept| kept.index < entry.index));
    if entry.index > after {
        entries.push(entry);
    }
}

/// Applies the log in `directory` to `state`, which [`Backup::load`] has made of the same file as
/// `database`. Returns the new records too. The keys are loaded only if the log has later entries.
pub(crate) fn catch_up(
    database: Option<Backup>,
    state: &mut State,
    directory: &Path,
) -> Result<(Tail, Vec<Record>), Error> {
    let log = match needed(directory, state.applied.index) {
        Ok(log) => log,
        Err(gap) => return Ok((Tail { gap: Some(gap), ..Tail::default() }, Vec::new())),
    };
    if let Some(mut database) = database.filter(|_| !log.entries.is_empty()) {
        let marks = std::mem::replace(&mut state.kv, Kv::new());
        database.records(&mut |record| {
            state.kv.restore_record(&record);
            Ok(())
        })?;
        state.kv.restore_marks(marks.revision(), marks.compacted());
        snapshots::attach_leases(state);
    }
    Ok(replay(state, &log))
}

/// Reads the segments that can hold entries after `applied`.
fn needed(directory: &Path, applied: u64) -> Result<Log, Gap> {
    let all = segments(directory).map_err(Gap::Unreadable)?;
    if all.is_empty() {
        return Err(Gap::NoLog(directory.to_owned()));
    }
    let first = all.iter().rposition(|it| it.numbers.first_index.saturating_sub(1) <= applied);
    let first = first.ok_or(Gap::NotContinued(applied))?;
    Log::read(directory, &all[first..], applied).map_err(Gap::Unreadable)
}

pub(super) fn replay(state: &mut State, log: &Log) -> (Tail, Vec<Record>) {
    let (summary, before) = (&log.summary, state.kv.revision());
    let (mut records, mut gap) = (Vec::new(), None);
    let first = log.entries.partition_point(|it| it.index <= state.applied.index);
    let entries = if log.continues(state.applied.index) { &log.entries[first..] } else { &[] };
    for entry in entries {
        let is_alone = state.members.voters().map(|it| it.id).eq(summary.member_id);
        let is_committed = entry.index <= summary.hard_state.commit || is_alone;
        if !is_committed || entry.index - 1 != state.applied.index {
            break;
        }
        if !apply_entry(state, entry, &mut records) {
            gap = Some(Gap::Request(entry.index));
            break;
        }
    }
    let (applied, commit) = (state.applied.index, summary.hard_state.commit);
    let damage = summary.damage.clone().filter(|_| !summary.is_usable()).map(Gap::Damaged);
    let tail = Tail {
        revisions: state.kv.revision().abs_diff(before),
        uncommitted: summary.last_index.saturating_sub(applied.max(commit)),
        gap: gap.or(damage).or((applied < commit).then_some(Gap::NotContinued(applied))),
    };
    (tail, records)
}

/// Adds the new records to `records`. `false` if the entry cannot be decoded.
pub(super) fn apply_entry(state: &mut State, entry: &Entry, records: &mut Vec<Record>) -> bool {
    match request::decode(entry) {
        Some(Request::Command(command)) => {
            let changes = apply::apply(state, command, false).changes;
            records.extend(changes.into_iter().flatten().map(|change| change.record));
        }
        Some(Request::Members(change, attributes)) => change_members(state, &change, &attributes),
        Some(Request::Version(version)) => state.cluster_version = version,
        Some(Request::Other) => {}
        None => return false,
    }
    (state.applied.index, state.applied.term) = (entry.index, entry.term);
    true
}

fn change_members(state: &mut State, change: &MemberChange, attributes: &MemberAttributes) {
    // etcd takes URLs of sockets, and --force-new-cluster may remove the last voter first.
    let checked = state.members.check(change);
    if matches!(checked, Ok(()) | Err(ClusterError::BadUrls | ClusterError::NotEnoughStarted)) {
        state.members.apply(change);
        if change.kind() == member_change::Kind::Add {
            state.members.publish(attributes);
        }
    }
}

#[cfg(test)]
mod tests {
    use etcd_log::{HardState, SnapshotMarker};

    use super::*;
    use crate::state::membership::{Member, Members};

    /// Replays puts with these terms from index 1 on, as member 1 of `voters`.
    fn replayed(voters: u64, terms: &[u64], commit: u64, markers: &[(u64, u64)]) -> Tail {
        let data = bytes::Bytes::from_static(b"\x22\x03\x0a\x01k");
        let entry =
            |(index, term): (u64, &u64)| Entry { kind: 0, term: *term, index, data: data.clone() };
        let mut summary = Summary::default();
        summary.member_id = Some(1);
        summary.hard_state = HardState { commit, ..HardState::default() };
        summary.last_index = commit.max(terms.len() as u64);
        summary.snapshots =
            markers.iter().map(|&(index, term)| SnapshotMarker { index, term }).collect();
        let members = Members::new(1, (1..=voters).map(|id| Member { id, ..Member::default() }));
        let log = Log { summary, entries: (1..).zip(terms).map(entry).collect() };
        replay(&mut State { members, ..State::default() }, &log).0
    }

    #[test]
    fn entries_above_the_commit_index_count_only_for_the_only_voter() {
        for (voters, expected) in [(3, (1, 2)), (1, (3, 0))] {
            let tail = replayed(voters, &[2, 2, 2], 1, &[]);
            assert_eq!((tail.revisions, tail.uncommitted), expected);
            assert!(tail.gap.is_none());
        }
    }

    #[test]
    fn entries_that_a_snapshot_of_the_leader_has_replaced_are_not_applied() {
        assert_eq!(replayed(3, &[2, 2, 2], 3, &[(2, 2)]).revisions, 3);
        for marker in [(2, 3), (9, 3)] {
            let tail = replayed(3, &[2, 2, 2], marker.0, &[marker]);
            assert!(matches!(tail, Tail { revisions: 0, gap: Some(Gap::NotContinued(0)), .. }));
        }
    }
}
