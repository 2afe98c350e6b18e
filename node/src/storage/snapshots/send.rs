//! Writes a snapshot with all its records to a stream, for another member.
//!
//! # Invariant
//! Every record is verified before it is written, and only a whole snapshot gets its footer. The
//! same snapshot always gives the same bytes. Nothing is written to the disk.

use std::io::Write;
use std::path::Path;

use super::{Error, Snapshot};
use crate::storage::disk::Throttle;
use crate::storage::snapshot_file::{Fingerprint, Format, SnapshotWriter};
use crate::storage::store::StoreError;

impl Snapshot {
    /// Needs memory for the meta rows and one run. A record file that is damaged loses its link, so
    /// that the next snapshot takes the store's file.
    pub fn send(mut self, sink: impl Write) -> Result<Fingerprint, Error> {
        let name = Path::new("the connection");
        let mut writer = SnapshotWriter::begin(sink, name, Format::Records, self.reader.meta())?;
        if self.holds_records() {
            while let Some(item) = self.reader.next_item()? {
                writer.push_item(item)?;
            }
        }
        let files = self.in_use.snapshots.files.clone();
        while let Some(cell) = self.next_run()? {
            let run = cell.read(&files, None);
            if let (Err(StoreError::Damaged(_)), Some(id)) = (&run, cell.file()?) {
                let _ = files.remove(id, &mut Throttle::off());
            }
            let run = run?;
            run.records()?.iter().try_for_each(|stored| writer.push_item(run.encoded(stored)))?;
        }
        Ok(writer.end()?.1)
    }
}
