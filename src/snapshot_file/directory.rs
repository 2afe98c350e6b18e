//! Makes a database file from a data directory, etcd's or ours, and from damaged data.
//!
//! Invariant: the recovery of our member changes its files, so it runs on a copy.

use std::fs::File;
use std::io::{self, BufWriter};
use std::path::Path;

use node::backup::examination::MemberFiles;
use node::backup::file::{self, Hash};
use node::backup::rebuild::{self, Rebuilt};
use node::backup::salvage::{Evidence, salvage};
use node::backup::{self, Progress};
use node::doctor::{self, Engine};
use os::Reopenable;

use super::archive::Sparing;
use super::extracted::Extracted;
use super::{Error, SnapshotFile, Source, free_bytes};

/// How often a database is copied at most. A copy during which a member wrote to it is of no use.
const COPIES_MAX: u32 = 5;

pub struct Reading<'a> {
    pub source: &'a Source,
    pub room: &'a Path,
    pub progress: &'a Progress,
}

fn unwritable(room: &Path) -> impl Fn(io::Error) -> Error {
    |cause| Error::Write { directory: room.to_owned(), cause }
}

fn check_room(room: &Path, bytes: u64) -> io::Result<()> {
    if free_bytes(room)? / 3 < bytes { Err(io::ErrorKind::StorageFull.into()) } else { Ok(()) }
}

/// Copies a database that another process may have open, at one of its transactions.
pub fn stable_copy(from: &Path, room: &Path) -> Result<Reopenable, Error> {
    check_room(room, from.metadata().map_err(Error::Read)?.len()).map_err(unwritable(room))?;
    for _ in 0..COPIES_MAX {
        let before = file::transaction(from)?;
        let copy = Reopenable::temporary(room).map_err(unwritable(room))?;
        io::copy(&mut File::open(from).map_err(Error::Read)?, &mut &*copy)
            .map_err(unwritable(room))?;
        if file::transaction(from)? == before {
            return Ok(copy);
        }
    }
    Err(Error::Changing)
}

impl Reading<'_> {
    pub fn directory(&self, named: &Path) -> Result<SnapshotFile, Error> {
        let member = doctor::member_directory(named);
        let wal = self.source.wal_dir.clone().unwrap_or_else(|| member.join("wal"));
        if doctor::engine(named, &member, &wal)? == Engine::Builtin {
            return self.ours(&member, &wal);
        }
        let database = rebuild::database_of(&member);
        // The log is read after the database, so that it continues that of a running member too.
        let copy =
            doctor::is_locked(&database)?.then(|| stable_copy(&database, self.room)).transpose()?;
        let database = copy.as_ref().map_or(database, |copy| copy.path().to_owned());
        let files = MemberFiles { wal, snap: member.join("snap") };
        if self.source.salvage {
            return self.salvage(&database, Evidence::Log(&files), Vec::new());
        }
        let rebuilt = rebuild::rebuild(&database, Some(&files), self.progress)?;
        let gap = rebuilt.tail.gap.as_ref().map(|gap| {
            format!("writes after revision {} may be missing: {gap}", rebuilt.revision())
        });
        self.write(rebuilt, Vec::from_iter(gap))
    }

    pub fn salvage_file(&self, database: &Path) -> Result<SnapshotFile, Error> {
        if matches!(Hash::of(database), Ok(Hash::Ignore)) {
            self.salvage(database, Evidence::Nothing, Vec::new())
        } else if file::verify(database, self.progress).is_ok() {
            self.salvage(database, Evidence::Hash, Vec::new())
        } else {
            let loss = "its SHA-256 is wrong or cut off, and values have no checksums of their own";
            self.salvage(database, Evidence::Nothing, vec![loss.to_owned()])
        }
    }

    fn salvage(
        &self,
        database: &Path,
        evidence: Evidence<'_>,
        mut losses: Vec<String>,
    ) -> Result<SnapshotFile, Error> {
        let (rebuilt, lost) = salvage(database, evidence, self.progress)?;
        losses.extend(lost.iter().map(ToString::to_string));
        self.write(rebuilt, losses)
    }

    pub fn write(
        &self,
        mut rebuilt: Rebuilt,
        mut losses: Vec<String>,
    ) -> Result<SnapshotFile, Error> {
        losses.extend(rebuilt.findings.flaws.iter().map(ToString::to_string));
        let file = Reopenable::temporary(self.room).map_err(unwritable(self.room))?;
        let mut out = Sparing { file, room: self.room };
        rebuilt.write(&mut BufWriter::with_capacity(1 << 20, &mut out), self.progress)?;
        let log = tui::LogTail {
            writes: rebuilt.tail.revisions,
            uncommitted: rebuilt.tail.uncommitted,
            has_gap: !losses.is_empty(),
        };
        Ok(SnapshotFile {
            revision: Some(rebuilt.revision()),
            log,
            losses,
            unconfirmed: rebuilt.findings.unconfirmed.iter().map(ToString::to_string).collect(),
            ..SnapshotFile::of_copy(out.file)
        })
    }

    fn ours(&self, member: &Path, wal: &Path) -> Result<SnapshotFile, Error> {
        let work = Extracted::new(self.room).map_err(unwritable(self.room))?;
        let (copy, file) = (work.path().join("copy"), work.path().join("db"));
        drop(doctor::private_copy(member, wal, &mut |bytes| {
            check_room(self.room, bytes).map(|()| copy.clone())
        })?);
        let exported = backup::export_member(&copy, None, &file).map_err(|error| match error {
            backup::Error::NoLog(_) => backup::Error::NoLog(wal.to_owned()),
            error => error,
        })?;
        let log = tui::LogTail { writes: 0, uncommitted: exported.left_out, has_gap: false };
        Ok(SnapshotFile {
            revision: Some(exported.revision),
            log,
            is_ours: true,
            ..SnapshotFile::of_copy(Reopenable::adopt(&file, self.room).map_err(Error::Read)?)
        })
    }
}
