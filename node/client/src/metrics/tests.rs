//! Tests with the pages of real members. Each is of a member of three that has had 50 puts.

use super::*;
use crate::metrics::quantile::quantile;
use flate2::read::GzDecoder;
use std::io::Read;

const PAGES: [(&str, &[u8]); 4] = [
    ("etcd 3.4", include_bytes!("../../testdata/metrics/etcd-3.4.txt.gz")),
    ("etcd 3.5", include_bytes!("../../testdata/metrics/etcd-3.5.txt.gz")),
    ("etcd 3.7", include_bytes!("../../testdata/metrics/etcd-3.7.txt.gz")),
    ("etcd-tui", include_bytes!("../../testdata/metrics/etcd-tui.txt.gz")),
];

fn pages() -> impl Iterator<Item = (&'static str, String)> {
    PAGES.into_iter().map(|(name, packed)| {
        let mut page = String::new();
        GzDecoder::new(packed).read_to_string(&mut page).expect("a page");
        (name, page)
    })
}

#[test]
fn pages_of_all_versions_have_all_numbers() {
    for (name, text) in pages() {
        let page = parse(&text);
        assert!(page.member.is_some_and(|id| id > 0), "{name}: {:?}", page.member);
        let histograms = [("sync", &page.disk_sync), ("commit", &page.backend_commit)];
        for (what, histogram) in
            histograms.into_iter().chain(page.round_trips.iter().map(|it| (&**it.0, it.1)))
        {
            assert!(histogram.count(f64::INFINITY) > 0.0, "{name}: {what}: {histogram:?}");
            assert!(
                histogram.buckets().is_sorted_by(|a, b| a.0 < b.0 && a.1 <= b.1),
                "{name}: {what}"
            );
        }
        assert_eq!(page.round_trips.len(), 2, "{name}");
        let is_new = !matches!(name, "etcd 3.4" | "etcd 3.5");
        assert_eq!(page.writes.count(f64::INFINITY), if is_new { 50.0 } else { 0.0 }, "{name}");
        let numbers = [
            page.committed,
            page.applied,
            page.pending,
            page.failed,
            page.leader_changes,
            page.slow_applies,
            page.quota,
            page.database,
            page.in_use,
            page.memory,
            page.watchers,
            page.received,
            page.sent,
        ];
        assert!(numbers.iter().all(Option::is_some), "{name}: {page:?}");
        let puts = page.requests.get("etcdserverpb.KV/Put").copied().unwrap_or_default();
        assert_eq!((puts.all, puts.failed), (50.0, 0.0), "{name}: {:?}", page.requests);
        assert!(page.committed >= Some(50.0) && page.database > Some(10_000.0), "{name}: {page:?}");
    }
}

/// Prometheus' own parser for Python and the definition of `histogram_quantile()` give these figures.
#[test]
fn figures_are_those_of_prometheus() {
    // Samples, answered requests, and the p99 of log syncs and of backend commits.
    let figures = [
        (1290, 108.0, 0.091_52, 0.060_693),
        (1375, 109.0, 0.091_52, 0.118_4),
        (1609, 104.0, 0.045_44, 0.054_72),
        (1456, 104.0, 0.085_12, 0.003_62),
    ];
    for ((name, text), (count, requests, sync, commit)) in pages().zip(figures) {
        let page = parse(&text);
        let answered: f64 = page.requests.values().map(|it| it.all).sum();
        assert_eq!((samples(&text).count(), answered), (count, requests), "{name}");
        for (histogram, p99) in [(&page.disk_sync, sync), (&page.backend_commit, commit)] {
            let found = quantile(0.99, histogram).expect("a quantile");
            assert!((found - p99).abs() < 1e-6, "{name}: {found}, not {p99}");
        }
    }
}

#[test]
fn every_line_of_a_page_is_a_sample_or_a_comment() {
    for (name, text) in pages() {
        let lines = text.lines().filter(|line| !line.starts_with('#')).count();
        assert_eq!(samples(&text).count(), lines, "{name}");
    }
}

#[test]
fn a_damaged_page_of_any_size_leaves_a_small_result() {
    let line = |at: usize| {
        format!(
            "etcd_network_peer_round_trip_time_seconds_bucket{{To=\"{at}\",le=\"{at}\"}} {at}\n\
                 etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"{at}\"}} NaN\n\
                 etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"{at}\"}} 1\netcd_server_id{{serv\n"
        )
    };
    let page = parse(&(0..20_000).map(line).collect::<String>());
    assert_eq!(page.round_trips.len(), PEERS_MOST);
    assert_eq!(page.disk_sync.buckets().len(), BUCKETS_MOST);
    assert_eq!(page.member, None);
    assert_eq!(parse("<html>502 Bad Gateway</html>"), MetricsPage::default());
}

#[test]
fn a_snapshot_that_has_arrived_is_not_under_way() {
    let page = parse(
        "etcd_network_snapshot_send_inflights_total{To=\"a1\"} 0\n\
         etcd_network_snapshot_send_inflights_total{To=\"b2\"} 1\n",
    );
    assert_eq!(page.snapshots_to, [0xb2]);
}

#[test]
fn a_stream_that_its_client_cancels_has_not_failed() {
    for (kind, failed) in [("bidi_stream", 0.0), ("unary", 9.0)] {
        let labels = format!(
            r#"grpc_code="Unavailable",grpc_method="M",grpc_service="S",grpc_type="{kind}""#
        );
        assert_eq!(
            parse(&format!("grpc_server_handled_total{{{labels}}} 9\n")).requests["S/M"].failed,
            failed
        );
    }
}
