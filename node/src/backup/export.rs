//! Writes the applied state of a running member to an etcd database file.
//!
//! [`begin`] copies the small tables and the log position under one lock of the state.
//! [`BackupJob::write`] then reads the mvcc records at that revision from the store, while later
//! compactions wait. So the member keeps applying entries while the file is written.

use std::collections::BTreeMap;
use std::io::{BufWriter, Seek, Write};
use std::ops::ControlFlow;

use super::Error;
use super::buckets::{self, Rows};
use crate::state::apply::State;
use crate::state::mvcc::RevisionSet;
use crate::storage::store::CompactionPause;

const BUFFER_BYTES: usize = 256 << 10;

/// A backup with a fixed revision that is not written yet.
pub struct BackupJob {
    tables: BTreeMap<&'static str, Rows>,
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
    BackupJob { tables: buckets::tables(state), revision: state.kv.revision(), compacted, pause }
}

impl BackupJob {
    /// The compact revision of the backup.
    pub fn compacted(&self) -> i64 {
        self.compacted
    }

    /// Writes the backup to the empty `file`, and returns the file with its size in bytes. Blocks.
    /// `keep` has the changes that a compaction at [`BackupJob::compacted`] keeps.
    pub fn write<F: Write + Seek>(self, keep: &RevisionSet, file: F) -> Result<(F, u64), Error> {
        let file = BufWriter::with_capacity(BUFFER_BYTES, file);
        let mut writer = bbolt::Writer::new(file)?;
        let mut keys = writer.begin(buckets::KEY.as_bytes());
        let mut failed = None;
        self.pause.scan(self.revision, &mut |record| {
            let at = record.revision;
            if at.main <= self.compacted && !keep.contains(&at) {
                return ControlFlow::Continue(());
            }
            let (key, value) = buckets::record_row(&record.to_record());
            match keys.put(key, value) {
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
        for (name, rows) in self.tables {
            writer.bucket::<bbolt::Error>(name.as_bytes(), rows.into_iter().map(Ok))?;
        }
        let (file, size) = writer.finish()?;
        let file =
            file.into_inner().map_err(|error| bbolt::Error::Io("write", error.into_error()))?;
        Ok((file, size))
    }
}
