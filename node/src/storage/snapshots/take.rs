//! Makes a snapshot from the store, by linking its files.
//!
//! # Invariant
//! A record file is synced before it is linked. So a file that has its link needs no further sync.

use raft::eraftpb::SnapshotMetadata;

use super::{Error, Item, Snapshots, header, raft_meta};
use crate::state::apply::State;
use crate::storage::snapshot_file::{Format, SnapshotMeta, SnapshotWriter};
use crate::storage::store::{RunCell, SealedRuns, Store};

/// A snapshot whose position is fixed and that is not written yet.
pub struct SnapshotJob {
    snapshots: Snapshots,
    meta: SnapshotMeta,
    runs: SealedRuns,
}

impl Snapshots {
    /// Starts a snapshot of `state`. Call it while nothing is applied, and after all its changes
    /// are enqueued in `store`.
    pub fn begin(&self, store: &Store, state: &State) -> Result<SnapshotJob, Error> {
        Ok(SnapshotJob { snapshots: self.clone(), runs: store.seal()?, meta: header(state) })
    }
}

impl SnapshotJob {
    /// Writes the snapshot; returns raft's metadata and the size of its own file.
    pub fn write(self) -> Result<(SnapshotMetadata, u64), Error> {
        let Snapshots { dir, files, .. } = &self.snapshots;
        let _writing = self.snapshots.enter(None);
        files.create_directory()?;
        let mut writer = SnapshotWriter::create_in(Format::Runs, dir, &self.meta)?;
        let push = |cell: &RunCell| writer.push_item(&cell.encode()).map_err(Error::from);
        let sums = self.runs.share_with(files, push)?;
        writer.push_item(&Item::encode_sums(sums))?;
        files.sync_names()?;
        Ok((raft_meta(&self.meta), writer.finish()?.size))
    }
}
