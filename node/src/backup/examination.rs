//! Checks etcd's database, its log and the names of its snapshots against each other. `doctor`,
//! `snapshot status`, the export and the salvage all judge by this.
//!
//! Invariant: what nothing could confirm is named in an [`Unconfirmed`], and is no [`Flaw`].

use std::path::{Path, PathBuf};

use etcd_log::{Damage, SegmentName, Summary};

use super::file::{Backup, Hash};
use super::overlap::{Compared, Overlap};
use super::{Error, Progress, buckets, tail};
use crate::state::apply::State;

/// etcd begins the next segment when one has this size.
const SEGMENT_BYTES: u64 = 64_000_000;

/// The directories of a member beside its database.
#[derive(Clone, Debug)]
pub struct MemberFiles {
    pub wal: PathBuf,
    pub snap: PathBuf,
}

/// How files that can each be read contradict themselves or each other.
#[derive(Debug, thiserror::Error)]
pub enum Flaw {
    #[error("the list of free pages does not fit the database ({0})")]
    FreePages(bbolt::Error),
    #[error("the database differs from the log in {}, first at revision {first}", text::count(*count, "record"))]
    Different { count: usize, first: i64 },
    #[error("the database has applied entry {0} of the log, but lacks its write")]
    LostWrite(u64),
    #[error("whole sectors of the value of revision {0} are zeros")]
    Zeroed(i64),
    #[error(
        "the database has applied entry {applied}, but the log ends with entry {last}, so the member has forgotten entries"
    )]
    DatabaseAhead { applied: u64, last: u64 },
    #[error(
        "member/snap has a snapshot of entry {snapshot}, but the log ends with entry {last}, so the member has forgotten entries"
    )]
    SnapshotAhead { snapshot: u64, last: u64 },
}

/// A part that shows no damage, and in which damage would not show.
#[derive(Debug, thiserror::Error)]
pub enum Unconfirmed {
    #[error(
        "nothing confirms {} last written up to revision {until}, because only the log has checksums",
        text::keys(*count)
    )]
    Keys { count: u64, until: i64 },
    #[error(
        "nothing confirms that the log ended with entry {0}: its last write or segment is incomplete"
    )]
    EndOfLog(u64),
}

#[derive(Debug, Default)]
pub struct Findings {
    pub flaws: Vec<Flaw>,
    pub unconfirmed: Vec<Unconfirmed>,
}

impl Compared {
    pub(super) fn flaw(&self) -> Option<Flaw> {
        match self.different.first() {
            Some(first) => Some(Flaw::Different { count: self.different.len(), first: first.main }),
            None => self.lost_write.map(Flaw::LostWrite),
        }
    }

    pub(super) fn unconfirmed(&self) -> Option<Unconfirmed> {
        match self.unconfirmed_keys {
            0 => None,
            count => Some(Unconfirmed::Keys { count, until: self.unconfirmed_until }),
        }
    }
}

impl MemberFiles {
    /// Whether the leader has sent a database of this index, which the log notes only afterwards.
    fn has_received(&self, index: u64) -> bool {
        self.snap.join(format!("{index:016x}.snap.db")).is_file()
    }

    /// The highest index in the names `TERM-INDEX.snap`.
    fn last_snapshot(&self) -> u64 {
        let index = |file: std::fs::DirEntry| {
            let name = file.file_name().into_string().ok()?;
            Some(SegmentName::parse(&format!("{}.wal", name.strip_suffix(".snap")?))?.first_index)
        };
        let indexes =
            std::fs::read_dir(&self.snap).into_iter().flatten().flatten().filter_map(index);
        indexes.filter(|index| !self.has_received(*index)).max().unwrap_or(0)
    }

    /// What shows that the log was longer. `applied` is the index of the database.
    pub(super) fn lost_end(&self, log: &Summary, applied: u64) -> Option<Flaw> {
        let (last, snapshot) = (log.last_index, self.last_snapshot());
        if applied > last && !self.has_received(applied) {
            Some(Flaw::DatabaseAhead { applied, last })
        } else if snapshot > last {
            Some(Flaw::SnapshotAhead { snapshot, last })
        } else {
            None
        }
    }

    /// A crash leaves such an end too. etcd pads the last segment with zeros until it begins the next.
    pub(super) fn doubtful_end(&self, log: &Summary) -> Option<Unconfirmed> {
        let end = log.end.as_ref()?;
        let is_unpadded =
            self.wal.join(&end.segment).metadata().is_ok_and(|file| file.len() == end.offset);
        let is_cut = is_unpadded && (end.offset >= SEGMENT_BYTES || end.offset.is_multiple_of(512));
        if is_cut || matches!(log.damage, Some(Damage::TornTail(_))) {
            return Some(Unconfirmed::EndOfLog(log.last_index));
        }
        None
    }
}

/// Opens a database, and reads all buckets except that of the keys.
fn read_tables(path: &Path, progress: &Progress) -> Result<(Backup, State), Error> {
    let mut database = Backup::open(path, Hash::Ignore, progress)?;
    let mut unread = database.reader().buckets();
    let tables = buckets::state(&mut |bucket| {
        unread.retain(|name| name != bucket.as_bytes());
        database.rows(bucket)
    })?;
    for bucket in unread.iter().filter(|name| *name != buckets::KEY.as_bytes()) {
        database.reader().entries(bucket).try_for_each(|row| row.map(drop))?;
    }
    Ok((database, tables))
}

/// Fails if the database cannot be read. Whoever applies the log reports its damage.
pub fn examine(
    database: Option<&Path>,
    member: Option<&MemberFiles>,
    progress: &Progress,
) -> Result<Findings, Error> {
    let (database, tables) = database.map(|path| read_tables(path, progress)).transpose()?.unzip();
    let (tables, mut findings) = (tables.unwrap_or_default(), Findings::default());
    let (mut overlap, mut log) = (Overlap::new(&tables), Summary::default());
    if let Some(member) = member {
        let read = |all: Vec<_>| {
            tail::read_entries(&member.wal, &all, &mut |entry| overlap.add_entry(&entry))
        };
        log = tail::segments(&member.wal).and_then(read).unwrap_or_default();
        if log.end.is_some() && log.is_usable() {
            findings.flaws.extend(member.lost_end(&log, tables.applied.index));
            findings.unconfirmed.extend(member.doubtful_end(&log));
        }
    }
    let Some(mut database) = database else { return Ok(findings) };
    database.records(&mut |record| {
        if member.is_some() {
            overlap.add_record(&record);
        }
        Ok(())
    })?;
    match database.reader().check_free_pages() {
        Err(error @ bbolt::Error::Io(..)) => return Err(error.into()),
        Err(error) => findings.flaws.push(Flaw::FreePages(error)),
        Ok(()) => {}
    }
    if member.is_some() {
        let compared = overlap.compare(&log);
        let zeroed = (database.reader().with_zeroed_sectors.iter())
            .flat_map(|key| buckets::parse_revision_key(key))
            .find(|(revision, _)| compared.confirmed.binary_search(revision).is_err());
        findings
            .flaws
            .extend(compared.flaw().or(zeroed.map(|(revision, _)| Flaw::Zeroed(revision.main))));
        findings.unconfirmed.extend(compared.unconfirmed());
    }
    Ok(findings)
}

/// The examination of a database without a log. A flaw is an error.
pub fn check_database(path: &Path, progress: &Progress) -> Result<(), Error> {
    match examine(Some(path), None, progress)?.flaws.pop() {
        Some(flaw) => Err(Error::Flaw(flaw)),
        None => Ok(()),
    }
}
