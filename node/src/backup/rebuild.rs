//! Makes a snapshot from etcd's data directory: its database, and the committed entries that it lacks.
//!
//! Invariant: the directory is only read, and the file has a SHA-256 like one that a member sends.

use std::io::{self, Write};
use std::path::{Path, PathBuf};

use ring::digest::{Context, SHA256};

use super::examination::{Findings, MemberFiles, examine};
use super::export::Hashed;
use super::file::{Backup, Hash};
use super::tail::{self, Tail};
use super::{Error, Progress, buckets};
use crate::state::apply::State;
use crate::state::mvcc::Record;

/// The contents of a snapshot that is not written yet.
pub struct Rebuilt {
    pub tail: Tail,
    pub findings: Findings,
    pub(super) state: State,
    /// A database with the records before `records`.
    pub(super) base: Option<PathBuf>,
    pub(super) records: Vec<Record>,
}

/// The database of a member. One that it has received from the leader replaces an older `db`.
pub fn database_of(member: &Path) -> PathBuf {
    let index = |path: &PathBuf| {
        let meta = Backup::open(path, Hash::Ignore, &Progress::default())
            .and_then(|mut it| it.rows(buckets::META));
        meta.map(|rows| buckets::applied_index(&rows)).ok()
    };
    let own = member.join("snap/db");
    let files =
        std::fs::read_dir(member.join("snap")).into_iter().flatten().flatten().map(|it| it.path());
    let received =
        files.filter(|it| it.is_file() && it.to_string_lossy().ends_with(".snap.db")).max();
    received
        .filter(|it| !own.is_file() || index(&own).is_some_and(|own| index(it) > Some(own)))
        .unwrap_or(own)
}

/// Reads an intact database and its log.
pub fn rebuild(
    database: &Path,
    member: Option<&MemberFiles>,
    progress: &Progress,
) -> Result<Rebuilt, Error> {
    match database.metadata() {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(Error::io("open", database)(error));
        }
        Ok(file) if file.is_file() && file.len() > 0 => {}
        _ => return Err(Error::NoDatabase),
    }
    let open = || Backup::open(database, Hash::Ignore, progress);
    let (mut state, _) = open()?.load()?;
    let (tail, records) = member
        .map(|member| tail::catch_up(Some(open()?), &mut state, &member.wal))
        .transpose()?
        .unwrap_or_default();
    let findings = examine(Some(database), member, progress)?;
    Ok(Rebuilt { tail, findings, state, base: Some(database.to_owned()), records })
}

impl Rebuilt {
    pub fn revision(&self) -> i64 {
        self.state.kv.revision()
    }

    /// Writes the file to `out`, which should have a buffer.
    pub fn write(&mut self, out: &mut dyn Write, progress: &Progress) -> Result<(), Error> {
        let failed = |error| Error::from(bbolt::Error::Io("write", error));

        let head = self.write_pages(&mut io::sink(), progress)?;
        let mut hashed = Hashed { out, hash: Context::new(&SHA256) };
        hashed.write_all(&head.pages).map_err(failed)?;
        if self.write_pages(&mut hashed, progress)? != head {
            return Err(Error::Changed);
        }
        let hash = hashed.hash.finish();
        out.write_all(hash.as_ref()).and_then(|()| out.flush()).map_err(failed)
    }

    fn write_pages(
        &mut self,
        out: &mut dyn Write,
        progress: &Progress,
    ) -> Result<bbolt::Head, Error> {
        let mut writer = bbolt::Writer::new(out);
        let mut keys = writer.begin(buckets::KEY.as_bytes());
        if let Some(base) = &self.base {
            for row in Backup::open(base, Hash::Ignore, progress)?
                .reader()
                .entries(buckets::KEY.as_bytes())
            {
                row.and_then(|(key, value)| keys.put(&key, &value))?;
            }
        }
        for (key, value) in self.records.iter().map(buckets::record_row) {
            keys.put(&key, &value)?;
        }
        keys.finish()?;
        finish(writer, &mut self.state)
    }
}

/// Writes all buckets except that of the keys.
pub(super) fn finish(
    mut writer: bbolt::Writer<&mut dyn Write>,
    state: &mut State,
) -> Result<bbolt::Head, Error> {
    // etcd 3.6 refuses a database without a term.
    state.applied.term = state.applied.term.max(1);
    state.applied.voters = state.members.voters().map(|it| it.id).collect();
    let mut tables = buckets::tables(state);
    tables.insert(buckets::LEASE, buckets::lease_rows(&buckets::leases(state)));
    for (name, rows) in &tables {
        writer.bucket(name.as_bytes(), rows)?;
    }
    Ok(writer.finish()?.0)
}
