//! Compacts and defragments a cluster during a run, as its operator would.
//!
//! Invariant: one member at a time is defragmented.

use std::time::Duration;

use client::{Failure, FailureKind, Wire, within};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{CompactionRequest, DefragmentRequest, StatusRequest};
use tokio::time::{Instant, sleep_until};

use crate::measurement::{Measurement, kind};
use crate::workload::Upkeep;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Never ends. `members` has one connection to each.
pub async fn keep_up(run: &Measurement, upkeep: Upkeep, members: &[&Wire]) {
    let mut due = Instant::now();
    loop {
        due += upkeep.interval;
        sleep_until(due).await;
        let done = once(upkeep, members).await;
        run.recorder.lock().compactions += u64::from(done.is_ok());
        if let Err(failure) = done {
            let kind = format!("compacting or defragmenting: {}", kind(&failure));
            run.recorder.lock().failed(&kind, 1, run.pacer.elapsed());
        }
    }
}

async fn once(upkeep: Upkeep, members: &[&Wire]) -> Result<(), Failure> {
    let Some(first) = members.first() else { return Ok(()) };
    compact(first).await?;
    for &member in members.iter().filter(|_| upkeep.defragments) {
        within(TIMEOUT, MaintenanceClient::new(member.clone()).defragment(DefragmentRequest {}))
            .await?;
    }
    Ok(())
}

/// Removes all history, and waits until this member has done so.
pub async fn compact(wire: &Wire) -> Result<(), Failure> {
    let status =
        within(TIMEOUT, MaintenanceClient::new(wire.clone()).status(StatusRequest {})).await?;
    let revision = status.header.unwrap_or_default().revision;
    let request = CompactionRequest { revision, physical: true };
    match within(TIMEOUT, KvClient::new(wire.clone()).compact(request)).await {
        Err(failure) if failure.kind != FailureKind::Compacted => Err(failure),
        _ => Ok(()),
    }
}
