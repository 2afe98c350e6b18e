//! The Prometheus metrics of a continuous backup.
//!
//! Invariant: the covered time advances only when it can be restored: its changes are stored, and
//! their timeline has a snapshot.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use hyper::{Request, Response, StatusCode, header};
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::net::TcpListener;
use tokio::task::JoinSet;

use super::Event;
use crate::format::{Index, Probe, Proof, Snapshot};

const CONNECTIONS_MAX: usize = 16;
const SCRAPE_WITHIN: Duration = Duration::from_secs(5);

#[derive(Default)]
pub struct Metrics {
    covered: Probe,
    snapshot: Snapshot,
    proved_ms: u64,
    gaps: u64,
    errors: u64,
    pub is_snapshot_failing: bool,
    pub is_data_lost: bool,
}

impl Metrics {
    pub fn on_snapshot(&mut self, snapshot: &Snapshot) {
        if snapshot.timeline != self.snapshot.timeline || snapshot.unix_ms > self.covered.unix_ms {
            self.covered = snapshot.probe();
        }
        if snapshot.proof == Proof::Equal {
            self.proved_ms = snapshot.unix_ms;
        }
        (self.snapshot, self.is_snapshot_failing) = (snapshot.for_printing(), false);
    }

    pub fn on_stored(&mut self, index: &Index) {
        if index.end.timeline == self.snapshot.timeline
            && let Some(probe) = index.probes.last()
        {
            self.covered = *probe;
        }
    }

    pub fn on_event(&mut self, event: &Event) {
        match event {
            Event::Snapshot(snapshot) => self.on_snapshot(snapshot),
            Event::Gap { .. } => self.gaps += 1,
            Event::Warning { .. } => self.errors += 1,
            Event::Following { .. }
            | Event::Metrics { .. }
            | Event::Pruned { .. }
            | Event::Storing { .. }
            | Event::Stopped { .. } => {}
        }
    }

    fn text(&self) -> String {
        let Self { covered, snapshot, .. } = self;
        let all = [
            (
                "covered_until_timestamp_seconds",
                covered.unix_ms / 1_000,
                "The latest time that can be restored",
            ),
            ("covered_revision", covered.revision.unsigned_abs(), "The revision at that time"),
            (
                "last_snapshot_timestamp_seconds",
                snapshot.unix_ms / 1_000,
                "The time of the last snapshot",
            ),
            ("last_snapshot_size_bytes", snapshot.bytes, "The size of the last snapshot"),
            ("last_snapshot_keys", snapshot.keys, "The keys in the last snapshot"),
            (
                "last_proof_timestamp_seconds",
                self.proved_ms / 1_000,
                "The time of the last snapshot that equalled the replay",
            ),
            (
                "snapshot_differs",
                (snapshot.proof == Proof::Different).into(),
                "1 if the last snapshot differs from the replay",
            ),
            (
                "snapshot_failing",
                self.is_snapshot_failing.into(),
                "1 if the last attempt to take a snapshot failed",
            ),
            (
                "cluster_lost_data",
                self.is_data_lost.into(),
                "1 if the cluster seems to have started again without its data",
            ),
            ("gaps_total", self.gaps, "Gaps that this process has recorded"),
            ("errors_total", self.errors, "Warnings that this process has logged"),
        ];
        let lines = |(name, value, help): (&str, u64, &str)| {
            let kind = if name.ends_with("_total") { "counter" } else { "gauge" };
            let name = format!("etcd_tui_backup_{name}");
            format!("# HELP {name} {help}.\n# TYPE {name} {kind}\n{name} {value}\n")
        };
        all.map(lines).concat()
    }
}

pub async fn serve(listener: TcpListener, metrics: Arc<Mutex<Metrics>>) {
    let mut scrapes = JoinSet::new();
    loop {
        if scrapes.len() == CONNECTIONS_MAX {
            scrapes.join_next().await;
        }
        let Ok((socket, _)) = listener.accept().await else {
            // There may be no file descriptor left.
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        };
        let metrics = metrics.clone();
        let respond = hyper::service::service_fn(move |request: Request<_>| {
            let (status, body) = match request.uri().path() {
                "/metrics" => (StatusCode::OK, metrics.lock().text()),
                _ => (StatusCode::NOT_FOUND, "the metrics are at /metrics\n".to_owned()),
            };
            let mut response = Response::new(body);
            *response.status_mut() = status;
            let format = header::HeaderValue::from_static("text/plain; version=0.0.4");
            response.headers_mut().insert(header::CONTENT_TYPE, format);
            std::future::ready(Ok::<_, Infallible>(response))
        });
        let scrape = hyper::server::conn::http1::Builder::new()
            .keep_alive(false)
            .serve_connection(TokioIo::new(socket), respond);
        scrapes.spawn(tokio::time::timeout(SCRAPE_WITHIN, scrape));
    }
}
