//! Reads the page `/metrics` of a member, and keeps what is shown or judged.
//!
//! The result has a bounded size, whatever the page contains.

pub mod exposition;
mod page;
pub mod quantile;
#[cfg(test)]
mod tests;

use super::pool::Pool;
use crate::{Failure, FailureKind};
use exposition::{Sample, samples};

pub use page::{Histogram, MetricsPage, Requests};

const READ_WITHIN: std::time::Duration = std::time::Duration::from_secs(5);
/// etcd's histograms have up to 20 buckets.
const BUCKETS_MOST: usize = 64;
/// The other members that round trips are kept of.
const PEERS_MOST: usize = 64;
/// etcd has about 50 kinds of requests.
const METHODS_MOST: usize = 128;
/// The codes that etcd's own alert counts as failures.
const FAILURES: [&str; 7] = [
    "Unknown",
    "FailedPrecondition",
    "ResourceExhausted",
    "Internal",
    "Unavailable",
    "DataLoss",
    "DeadlineExceeded",
];

/// Reads the page of the member at this URL.
pub async fn read(pool: &Pool, url: &str) -> Result<MetricsPage, Failure> {
    let page = pool.credentials().connector.page(url, "/metrics", pool.limit(READ_WITHIN)).await?;
    // A large page takes some milliseconds.
    let parsed = tokio::task::spawn_blocking(move || parse(&String::from_utf8_lossy(&page))).await;
    match parsed {
        Ok(page) if page != MetricsPage::default() => Ok(page),
        _ => Err(Failure::new(FailureKind::NotEtcd, "the page has no metrics of etcd")),
    }
}

fn parse(page: &str) -> MetricsPage {
    let mut found = MetricsPage::default();
    for sample in samples(page) {
        match sample.name.strip_suffix("_bucket") {
            Some(name) => take_bucket(&mut found, name, &sample),
            None => take_number(&mut found, &sample),
        }
    }
    found
}

fn take_number(page: &mut MetricsPage, sample: &Sample<'_>) {
    let number = match sample.name {
        "etcd_server_id" => {
            let id = sample.label("server_id");
            page.member = id.and_then(|id| u64::from_str_radix(&id, 16).ok());
            return;
        }
        "grpc_server_handled_total" => return take_requests(page, sample),
        "etcd_network_snapshot_send_inflights_total" => {
            let to = sample.label("To").and_then(|id| u64::from_str_radix(&id, 16).ok());
            let has_room = page.snapshots_to.len() < PEERS_MOST;
            return page.snapshots_to.extend(to.filter(|_| sample.value > 0.0 && has_room));
        }
        "etcd_network_active_peers" => {
            let peer = sample.label("Remote").and_then(|id| u64::from_str_radix(&id, 16).ok());
            let has_room = page.connected_peers.len() < PEERS_MOST;
            return page.connected_peers.extend(peer.filter(|_| sample.value > 0.0 && has_room));
        }
        "etcd_debugging_auth_revision" => &mut page.auth_revision,
        "etcd_debugging_mvcc_compact_revision" => &mut page.compact_revision,
        "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds_count" => {
            &mut page.compactions_begun
        }
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds_count" => {
            &mut page.compactions_ended
        }
        "etcd_server_is_leader" => &mut page.leads,
        "etcd_server_proposals_committed_total" => &mut page.committed,
        "etcd_server_proposals_applied_total" => &mut page.applied,
        "etcd_server_proposals_pending" => &mut page.pending,
        "etcd_server_proposals_failed_total" => &mut page.failed,
        "etcd_server_leader_changes_seen_total" => &mut page.leader_changes,
        "etcd_server_slow_apply_total" => &mut page.slow_applies,
        "etcd_server_quota_backend_bytes" => &mut page.quota,
        "etcd_mvcc_db_total_size_in_bytes" => &mut page.database,
        "etcd_mvcc_db_total_size_in_use_in_bytes" => &mut page.in_use,
        "process_resident_memory_bytes" => &mut page.memory,
        "process_start_time_seconds" => &mut page.started,
        "etcd_debugging_mvcc_watcher_total" => &mut page.watchers,
        "etcd_network_client_grpc_received_bytes_total" => &mut page.received,
        "etcd_network_client_grpc_sent_bytes_total" => &mut page.sent,
        "etcd_disk_defrag_inflight" => &mut page.defragmenting,
        "etcd_disk_backend_defrag_duration_seconds_sum" => &mut page.defragmented_seconds,
        "etcd_mvcc_hash_rev_duration_seconds_sum" => &mut page.hashed_seconds,
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds_sum" => {
            &mut page.compaction_pauses_ms
        }
        "process_cpu_seconds_total" => &mut page.cpu_seconds,
        "process_open_fds" => &mut page.open_files,
        "process_max_fds" => &mut page.files_max,
        name => {
            page.is_ours |= name.starts_with("etcd_tui_");
            if let Some(name) = name.strip_suffix("_sum").filter(|_| sample.value.is_finite())
                && let Some(histogram) = histogram_of(page, name, sample)
            {
                histogram.sum += sample.value;
            }
            return;
        }
    };
    *number = Some(sample.value).filter(|value| value.is_finite());
}

fn take_requests(page: &mut MetricsPage, sample: &Sample<'_>) {
    let label = |name| sample.label(name).unwrap_or_default();
    let method = format!("{}/{}", label("grpc_service"), label("grpc_method"));
    let has_room = page.requests.len() < METHODS_MOST || page.requests.contains_key(&method);
    if has_room && sample.value.is_finite() {
        let requests = page.requests.entry(method).or_default();
        requests.all += sample.value;
        // etcd counts a stream that its client cancels as Unavailable: see `LeaseKeepAlive` in v3rpc/lease.go.
        let may_be_cancelled =
            label("grpc_type") == "bidi_stream" && label("grpc_code") == "Unavailable";
        if FAILURES.contains(&&*label("grpc_code")) && !may_be_cancelled {
            requests.failed += sample.value;
        }
    }
}

fn histogram_of<'a>(
    page: &'a mut MetricsPage,
    name: &str,
    sample: &Sample<'_>,
) -> Option<&'a mut Histogram> {
    match name {
        "etcd_server_request_duration_seconds" => {
            let is_write = matches!(&*sample.label("type")?, "Put" | "DeleteRange" | "Txn");
            is_write.then_some(&mut page.writes)
        }
        "etcd_disk_wal_fsync_duration_seconds" => Some(&mut page.disk_sync),
        "etcd_disk_backend_commit_duration_seconds" => Some(&mut page.backend_commit),
        "etcd_network_peer_round_trip_time_seconds" => {
            let peer = sample.label("To")?;
            if page.round_trips.len() >= PEERS_MOST && !page.round_trips.contains_key(&*peer) {
                return None;
            }
            Some(page.round_trips.entry(peer.into_owned()).or_default())
        }
        _ => None,
    }
}

fn take_bucket(page: &mut MetricsPage, name: &str, sample: &Sample<'_>) {
    let Some(histogram) = histogram_of(page, name, sample) else { return };
    let bound = sample.label("le").and_then(|bound| bound.parse::<f64>().ok());
    if let Some(bound) = bound
        && !bound.is_nan()
        && sample.value.is_finite()
        && histogram.buckets().len() < BUCKETS_MOST
    {
        histogram.add(bound, sample.value);
    }
}
