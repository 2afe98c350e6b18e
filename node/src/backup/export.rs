//! Writes the applied state of a running member to an etcd database file.
//!
//! [`begin`] copies the small tables and the log position under one lock of the state.
//! Two passes then read the mvcc records at that revision from the store.
//! [`BackupJob::measure`] finds the size and the first pages of the file.
//! [`MeasuredBackup::write`] writes the file from its first byte to its last.
//! Later compactions wait for both passes. Writes do not.
//!
//! # Invariant
//! A file gets its SHA-256 only if both passes found the same first pages and number of records.

use std::collections::BTreeMap;
use std::io::{self, Write};
use std::ops::ControlFlow;

use ring::digest::{Context, Digest, SHA256};

use super::Error;
use super::buckets::{self, LeaseRow, Rows};
use crate::state::apply::State;
use crate::state::mvcc::RevisionSet;
use crate::storage::store::CompactionPause;

/// A backup with a fixed revision that is not written yet.
pub struct BackupJob {
    tables: BTreeMap<&'static str, Rows>,
    leases: Vec<LeaseRow>,
    revision: i64,
    compacted: i64,
    pause: CompactionPause,
}

/// Fixes the revision of a backup. Create `pause` before locking `state`: otherwise compaction
/// could delete records that the backup needs.
pub fn begin(state: &State, mut pause: CompactionPause) -> BackupJob {
    let compacted = state.kv.compacted();
    // Otherwise backups that follow each other would starve a compaction.
    pause.allow_compaction(compacted);
    let (tables, leases) = (buckets::tables(state), buckets::leases(state));
    BackupJob { tables, leases, revision: state.kv.revision(), compacted, pause }
}

impl BackupJob {
    /// The compact revision of the backup.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Blocks. `keep` has the changes that a compaction at [`BackupJob::compacted`] keeps.
    pub fn measure(mut self, keep: RevisionSet) -> Result<MeasuredBackup, Error> {
        self.tables.insert(buckets::LEASE, buckets::lease_rows(&self.leases));
        let (head, records) = self.write_pages(&keep, &mut io::sink())?;
        Ok(MeasuredBackup { job: self, keep, head, records })
    }

    /// Also returns the number of records.
    fn write_pages(
        &self,
        keep: &RevisionSet,
        out: &mut dyn Write,
    ) -> Result<(bbolt::Head, u64), Error> {
        let mut writer = bbolt::Writer::new(out);
        let mut keys = writer.begin(buckets::KEY.as_bytes());
        let (mut failed, mut records) = (None, 0);
        self.pause.scan(self.revision, &mut |record| {
            let at = record.revision;
            if at.main <= self.compacted && !keep.contains(&at) {
                return ControlFlow::Continue(());
            }
            records += 1;
            let record = record.to_record();
            let (key, value) = buckets::record_row(&record);
            match keys.put(&key, &value) {
                Ok(()) => ControlFlow::Continue(()),
                Err(error) => {
                    failed = Some(error);
                    ControlFlow::Break(())
                }
            }
        })?;
        if let Some(error) = failed {
            return Err(error.into());
        }
        keys.finish()?;
        for (name, rows) in &self.tables {
            writer.bucket(name.as_bytes(), rows)?;
        }
        Ok((writer.finish()?.0, records))
    }
}

/// A backup whose size is known.
pub struct MeasuredBackup {
    job: BackupJob,
    keep: RevisionSet,
    head: bbolt::Head,
    records: u64,
}

impl MeasuredBackup {
    /// Compactions of later revisions wait for this backup.
    pub fn compacted(&self) -> i64 {
        self.job.compacted
    }

    /// The size of the database in bytes.
    pub fn size(&self) -> u64 {
        self.head.size
    }

    /// Writes the database to `out`, which should have a buffer, and returns its SHA-256. Blocks.
    pub fn write(self, out: &mut dyn Write) -> Result<Digest, Error> {
        let failed = |error| bbolt::Error::Io("write", error);
        let mut out = Hashed { out, hash: Context::new(&SHA256) };
        out.write_all(&self.head.pages).map_err(failed)?;
        if self.job.write_pages(&self.keep, &mut out)? != (self.head, self.records) {
            return Err(Error::Changed);
        }
        out.flush().map_err(failed)?;
        Ok(out.hash.finish())
    }
}

pub(super) struct Hashed<'a> {
    pub out: &'a mut dyn Write,
    pub hash: Context,
}

impl Write for Hashed<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes).inspect(|count| self.hash.update(&bytes[..*count]))
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
