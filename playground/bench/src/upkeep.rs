//! Compacts and defragments a cluster during a run, as its operator would.
//!
//! Invariant: one member at a time is defragmented.

use std::time::Duration;

use client::{Failure, Wire, within};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::maintenance_client::MaintenanceClient;
use proto::etcdserverpb::{CompactionRequest, DefragmentRequest, StatusRequest};
use tokio::time::{Instant, sleep_until};

use crate::measurement::{Measurement, kind};
use crate::workload::Upkeep;

const TIMEOUT: Duration = Duration::from_secs(120);

/// Never ends. `members` has one connection to each.
pub async fn keep_up(run: &Measurement, upkeep: Upkeep, members: &[&Wire]) {
    let (mut due, mut compacted) = (Instant::now(), 0);
    loop {
        due += upkeep.interval;
        sleep_until(due).await;
        if let Err(failure) = once(upkeep, members, &mut compacted).await {
            let kind = format!("compacting or defragmenting: {}", kind(&failure));
            run.recorder.lock().failed(&kind, 1, run.pacer.elapsed());
        }
    }
}

async fn once(upkeep: Upkeep, members: &[&Wire], compacted: &mut i64) -> Result<(), Failure> {
    let Some(&first) = members.first() else { return Ok(()) };
    let status =
        within(TIMEOUT, MaintenanceClient::new(first.clone()).status(StatusRequest {})).await?;
    let revision = status.header.unwrap_or_default().revision;
    if revision > std::mem::replace(compacted, revision) {
        let request = CompactionRequest { revision, physical: true };
        within(TIMEOUT, KvClient::new(first.clone()).compact(request)).await?;
    }
    for &member in members.iter().filter(|_| upkeep.defragments) {
        within(TIMEOUT, MaintenanceClient::new(member.clone()).defragment(DefragmentRequest {}))
            .await?;
    }
    Ok(())
}
