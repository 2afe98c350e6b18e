//! Counters and histograms of a member, written in the text format of Prometheus.
//!
//! Names, labels and buckets are etcd's, so that existing dashboards and alerts work. Metrics of
//! bbolt's or Go's internals have no equivalent here and are omitted. Events are counted in
//! [`Metrics`] when they happen; values that can be computed on request are in `api::metrics_page`.

pub mod applied;
pub mod health;
pub mod latency;
pub mod peers;
pub mod process;
pub mod request_times;
pub mod rpc_counts;
pub mod spans;
pub mod v2_stats;

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

pub use applied::op_name;
pub use peers::PeerCounts;
pub use request_times::{TimesByKind, request_type};

pub use crate::util::poll_times::PollTimes;
pub use crate::util::prometheus::{Histogram, Page};

/// Metrics of physical compactions.
#[derive(Debug)]
pub struct CompactionCounts {
    pub keys: AtomicU64,
    /// When the last compaction ended, in seconds since 1970.
    pub last: AtomicU64,
    /// Duration of one step.
    pub pause: Histogram,
    /// Duration of a whole compaction.
    pub total: Histogram,
}

impl Default for CompactionCounts {
    fn default() -> Self {
        Self {
            keys: AtomicU64::new(0),
            last: AtomicU64::new(0),
            pause: Histogram::doubling(1.0, 13),
            total: Histogram::doubling(100.0, 14),
        }
    }
}

impl CompactionCounts {
    /// Records the end of a compaction.
    pub fn ended(&self) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        self.last.store(now.as_secs(), Ordering::Relaxed);
    }
}

/// Metrics of the write-ahead log.
#[derive(Debug, Default)]
pub struct WalCounts {
    pub fsync: Histogram,
    pub bytes: AtomicU64,
}

/// Everything that is counted when it happens.
pub struct Metrics {
    pub wal: Arc<WalCounts>,
    pub backend_commit: Arc<Histogram>,
    pub compaction: Arc<CompactionCounts>,
    pub index_compaction: Histogram,
    pub apply_times: TimesByKind,
    /// Requests from their arrival to their response.
    pub request_times: TimesByKind,
    pub watch_events_sent: Histogram,
    pub watch_event_sent: Histogram,
    pub watch_control_sent: Histogram,
    pub watch_progress: Histogram,
    pub range_done: Histogram,
    pub range_refused: Histogram,
    pub hash: Histogram,
    pub hash_rev: Histogram,
    pub defrag: Histogram,
    pub defrag_running: AtomicU64,
    pub backup: Histogram,
    pub snapshot_save: Histogram,
    pub snapshot_install: Histogram,
    pub snapshots_installing: AtomicU64,
    pub lease_ttl: Histogram,
    pub proposals_failed: AtomicU64,
    pub reads_failed: AtomicU64,
    pub puts: AtomicU64,
    pub put_bytes: AtomicU64,
    pub deletes: AtomicU64,
    pub ranges: AtomicU64,
    pub txns: AtomicU64,
    pub leases_granted: AtomicU64,
    pub leases_revoked: AtomicU64,
    pub leases_renewed: AtomicU64,
    pub leases_expired: AtomicU64,
    pub client_received_bytes: AtomicU64,
    pub client_sent_bytes: AtomicU64,
    pub health_successes: AtomicU64,
    pub health_failures: AtomicU64,
    pub slow_applies: AtomicU64,
    pub promoted: AtomicU64,
    pub events: AtomicU64,
    pub scrapes: AtomicU64,
    pub checks: health::Checks,
    pub polls: Arc<PollTimes>,
    pub rpcs: rpc_counts::RpcCounts,
}

/// Smallest bucket and number of buckets of etcd's range and apply histograms: 0.1 ms to 52 s.
const APPLY_BOUNDS: (f64, i32) = (0.0001, 20);

impl Default for Metrics {
    fn default() -> Self {
        let requests = || {
            let (first, count) = APPLY_BOUNDS;
            Histogram::doubling(first, count)
        };
        let zero = || AtomicU64::new(0);
        Self {
            wal: Arc::default(),
            backend_commit: Arc::default(),
            compaction: Arc::default(),
            index_compaction: Histogram::doubling(0.5, 14),
            apply_times: TimesByKind::new(APPLY_BOUNDS.0, APPLY_BOUNDS.1),
            request_times: TimesByKind::new(0.001, 14),
            watch_events_sent: Histogram::default(),
            watch_event_sent: Histogram::default(),
            watch_control_sent: Histogram::default(),
            watch_progress: Histogram::default(),
            range_done: requests(),
            range_refused: requests(),
            hash: Histogram::doubling(0.01, 15),
            hash_rev: Histogram::doubling(0.01, 15),
            defrag: Histogram::doubling(0.1, 13),
            defrag_running: zero(),
            backup: Histogram::doubling(0.01, 17),
            snapshot_save: Histogram::default(),
            snapshot_install: Histogram::doubling(0.1, 10),
            snapshots_installing: zero(),
            lease_ttl: Histogram::doubling(1.0, 24),
            proposals_failed: zero(),
            reads_failed: zero(),
            puts: zero(),
            put_bytes: zero(),
            deletes: zero(),
            ranges: zero(),
            txns: zero(),
            leases_granted: zero(),
            leases_revoked: zero(),
            leases_renewed: zero(),
            leases_expired: zero(),
            client_received_bytes: zero(),
            client_sent_bytes: zero(),
            health_successes: zero(),
            health_failures: zero(),
            slow_applies: zero(),
            promoted: zero(),
            events: zero(),
            scrapes: zero(),
            checks: health::Checks::default(),
            polls: Arc::default(),
            rpcs: rpc_counts::RpcCounts::default(),
        }
    }
}

type Counter = fn(&Metrics) -> &AtomicU64;

/// Name, help text and value of each counter.
const COUNTERS: [(&str, &str, Counter); 18] = [
    (
        "etcd_network_client_grpc_received_bytes_total",
        "The total number of bytes received from grpc clients.",
        |metrics| &metrics.client_received_bytes,
    ),
    (
        "etcd_network_client_grpc_sent_bytes_total",
        "The total number of bytes sent to grpc clients.",
        |metrics| &metrics.client_sent_bytes,
    ),
    (
        "etcd_server_proposals_failed_total",
        "The total number of failed proposals seen.",
        |metrics| &metrics.proposals_failed,
    ),
    (
        "etcd_server_read_indexes_failed_total",
        "The total number of failed read indexes seen.",
        |metrics| &metrics.reads_failed,
    ),
    ("etcd_mvcc_put_total", "Total number of puts seen by this member.", |metrics| &metrics.puts),
    ("etcd_mvcc_delete_total", "Total number of deletes seen by this member.", |metrics| {
        &metrics.deletes
    }),
    ("etcd_mvcc_range_total", "Total number of ranges seen by this member.", |metrics| {
        &metrics.ranges
    }),
    ("etcd_mvcc_txn_total", "Total number of txns seen by this member.", |metrics| &metrics.txns),
    ("etcd_debugging_lease_granted_total", "The total number of granted leases.", |metrics| {
        &metrics.leases_granted
    }),
    ("etcd_debugging_lease_revoked_total", "The total number of revoked leases.", |metrics| {
        &metrics.leases_revoked
    }),
    (
        "etcd_debugging_lease_renewed_total",
        "The number of renewed leases seen by the leader.",
        |metrics| &metrics.leases_renewed,
    ),
    (
        "etcd_debugging_server_lease_expired_total",
        "The total number of expired leases.",
        |metrics| &metrics.leases_expired,
    ),
    ("etcd_server_health_success", "The total number of successful health checks", |metrics| {
        &metrics.health_successes
    }),
    ("etcd_server_health_failures", "The total number of failed health checks", |metrics| {
        &metrics.health_failures
    }),
    (
        "etcd_server_slow_apply_total",
        "The total number of slow apply requests (likely overloaded from slow disk).",
        |metrics| &metrics.slow_applies,
    ),
    (
        "etcd_server_learner_promote_successes",
        "The total number of successful learner promotions while this member is leader.",
        |metrics| &metrics.promoted,
    ),
    (
        "etcd_debugging_mvcc_events_total",
        "Total number of events sent by this member.",
        |metrics| &metrics.events,
    ),
    (
        "etcd_debugging_mvcc_db_compaction_keys_total",
        "Total number of db keys compacted.",
        |metrics| &metrics.compaction.keys,
    ),
];

/// Name, help text and value of each gauge.
const GAUGES: [(&str, &str, Counter); 5] = [
    ("etcd_disk_wal_write_bytes_total", "Total number of bytes written in WAL.", |metrics| {
        &metrics.wal.bytes
    }),
    (
        "etcd_disk_defrag_inflight",
        "Whether or not defrag is active on the member. 1 means active, 0 means not.",
        |metrics| &metrics.defrag_running,
    ),
    (
        "etcd_server_snapshot_apply_in_progress_total",
        "1 if the server is applying the incoming snapshot. 0 if none.",
        |metrics| &metrics.snapshots_installing,
    ),
    (
        "etcd_debugging_mvcc_total_put_size_in_bytes",
        "The total size of put kv pairs seen by this member.",
        |metrics| &metrics.put_bytes,
    ),
    (
        "etcd_debugging_mvcc_db_compaction_last",
        "The unix time of the last db compaction. Resets to 0 on start.",
        |metrics| &metrics.compaction.last,
    ),
];

type Times = fn(&Metrics) -> &Histogram;

const HISTOGRAMS: [(&str, &str, Times); 16] = [
    (
        "etcd_disk_wal_fsync_duration_seconds",
        "The latency distributions of fsync called by WAL.",
        |metrics| &metrics.wal.fsync,
    ),
    (
        "etcd_disk_backend_commit_duration_seconds",
        "The latency distributions of commit called by backend.",
        |metrics| &metrics.backend_commit,
    ),
    (
        "etcd_disk_backend_defrag_duration_seconds",
        "The latency distribution of backend defragmentation.",
        |metrics| &metrics.defrag,
    ),
    (
        "etcd_disk_backend_snapshot_duration_seconds",
        "The latency distribution of backend snapshots.",
        |metrics| &metrics.backup,
    ),
    (
        "etcd_debugging_snap_save_total_duration_seconds",
        "The total latency distributions of save called by snapshot.",
        |metrics| &metrics.snapshot_save,
    ),
    (
        "etcd_snap_db_save_total_duration_seconds",
        "The total latency distributions of v3 snapshot save",
        |metrics| &metrics.snapshot_install,
    ),
    (
        "etcd_mvcc_hash_duration_seconds",
        "The latency distribution of storage hash operation.",
        |metrics| &metrics.hash,
    ),
    (
        "etcd_mvcc_hash_rev_duration_seconds",
        "The latency distribution of storage hash by revision operation.",
        |metrics| &metrics.hash_rev,
    ),
    ("etcd_debugging_lease_ttl_total", "Bucketed histogram of lease TTLs.", |metrics| {
        &metrics.lease_ttl
    }),
    (
        "etcd_debugging_mvcc_index_compaction_pause_duration_milliseconds",
        "Bucketed histogram of index compaction pause duration.",
        |metrics| &metrics.index_compaction,
    ),
    (
        "etcd_debugging_mvcc_db_compaction_pause_duration_milliseconds",
        "Bucketed histogram of db compaction pause duration.",
        |metrics| &metrics.compaction.pause,
    ),
    (
        "etcd_debugging_mvcc_db_compaction_total_duration_milliseconds",
        "Bucketed histogram of db compaction total duration.",
        |metrics| &metrics.compaction.total,
    ),
    (
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_seconds",
        "The total duration in seconds of running through the send loop watch stream response all events.",
        |metrics| &metrics.watch_events_sent,
    ),
    (
        "etcd_debugging_server_watch_send_loop_watch_stream_duration_per_event_seconds",
        "The average duration in seconds of running through the send loop watch stream response, per event.",
        |metrics| &metrics.watch_event_sent,
    ),
    (
        "etcd_debugging_server_watch_send_loop_control_stream_duration_seconds",
        "The total duration in seconds of running through the send loop control stream response.",
        |metrics| &metrics.watch_control_sent,
    ),
    (
        "etcd_debugging_server_watch_send_loop_progress_duration_seconds",
        "The total duration in seconds of running through the progress loop control stream response.",
        |metrics| &metrics.watch_progress,
    ),
];

impl Metrics {
    /// Records responses that a watch stream sent together. A control message is the response to a
    /// request, or a progress notification.
    pub fn watch_sent(&self, events: usize, has_control: bool, took: Duration) {
        if has_control {
            self.watch_control_sent.observe(took);
        }
        if events == 0 {
            return;
        }
        Self::add(&self.events, events as u64);
        self.watch_events_sent.observe(took);
        self.watch_event_sent.observe(took / u32::try_from(events).unwrap_or(u32::MAX));
    }

    /// Increments a counter.
    pub fn count(counter: &AtomicU64) {
        Self::add(counter, 1);
    }

    /// Adds a number to a counter.
    pub fn add(counter: &AtomicU64, by: u64) {
        counter.fetch_add(by, Ordering::Relaxed);
    }

    /// Writes all metrics.
    pub fn write(&self, page: &mut Page) {
        for (name, help, counter) in COUNTERS {
            page.counter(name, help, counter(self).load(Ordering::Relaxed) as f64);
        }
        for (name, help, gauge) in GAUGES {
            page.gauge(name, help, gauge(self).load(Ordering::Relaxed) as f64);
        }
        for (name, help, times) in HISTOGRAMS {
            times(self).write(page, name, help);
        }
        let family = (
            "etcd_server_apply_duration_seconds",
            "The latency distributions of v2 apply called by backend.",
        );
        self.apply_times.write(page, family, |op, success| {
            let version = if op == "V2" { "v2" } else { "v3" };
            format!("op=\"{op}\",success=\"{success}\",version=\"{version}\"")
        });
        let family = (
            "etcd_server_request_duration_seconds",
            "Response latency distribution in seconds for each type.",
        );
        self.request_times
            .write(page, family, |kind, success| format!("success=\"{success}\",type=\"{kind}\""));
        let name = "etcd_server_range_duration_seconds";
        page.head(name, "histogram", "The latency distributions of txn.Range");
        self.range_done.write_series(page, name, "success=\"true\"");
        self.range_refused.write_series(page, name, "success=\"false\"");
        self.checks.write(page);
        self.polls.write(page);
    }
}
