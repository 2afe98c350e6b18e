//! Receives the snapshot of a member.
//!
//! Invariant: a stream that stalls, or that ends before the announced size, is a failure.

use crate::pool::MESSAGE_BYTES_MOST;
use crate::{Failure, FailureKind, Wire, in_time, within};
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{SnapshotRequest, SnapshotResponse};
use std::fs::File;
use std::time::Duration;
use tokio::io::{AsyncWriteExt as _, BufWriter};

/// The longest pause of a member, unless the user sets a timeout.
pub const PART_WITHIN: Duration = Duration::from_secs(120);

pub struct Download {
    parts: tonic::Streaming<SnapshotResponse>,
    part_within: Duration,
    /// The bytes so far, and those that the member has announced.
    pub received: u64,
    pub size: u64,
}

impl Download {
    /// `part_within` is the longest pause of the member. Ours reads its whole store before the first part.
    pub async fn start(wire: Wire, part_within: Duration) -> Result<Self, Failure> {
        let mut member = MaintenanceClient::new(wire).max_decoding_message_size(MESSAGE_BYTES_MOST);
        let parts = within(part_within, member.snapshot(SnapshotRequest {})).await?;
        Ok(Self { parts, part_within, received: 0, size: 0 })
    }

    /// Writes all parts to an empty file; returns the storage version. `on_part` gets `received` and `size`.
    pub async fn write_to<E: From<Failure>>(
        mut self,
        file: &File,
        on_part: &mut (dyn FnMut(u64, u64) -> Result<(), E> + Send),
    ) -> Result<String, E> {
        let failed = |error| Failure::local(format!("cannot write the file: {error}"));
        let file = tokio::fs::File::from_std(file.try_clone().map_err(failed)?);
        let (mut file, mut version) = (BufWriter::with_capacity(1 << 20, file), String::new());
        while let Some(part) = self.next().await? {
            on_part(self.received, self.size)?;
            file.write_all(&part.blob).await.map_err(failed)?;
            version = part.version;
        }
        Ok(file.flush().await.map(|()| version).map_err(failed)?)
    }

    /// The next part; `None` after the last.
    pub async fn next(&mut self) -> Result<Option<SnapshotResponse>, Failure> {
        let part = in_time(self.part_within, async { Ok(self.parts.message().await?) }).await?;
        if let Some(part) = &part {
            self.received += part.blob.len() as u64;
            self.size = self.size.max(self.received.saturating_add(part.remaining_bytes));
        } else if self.received < self.size {
            return Err(Failure::new(FailureKind::Broken, "it was truncated"));
        }
        Ok(part)
    }
}
