//! Metrics of RPCs: started and completed calls, messages and durations of each method.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::time::Duration;

use parking_lot::Mutex;
use tonic::Code;

use super::{Histogram, Page};
use crate::rpc_methods::{Flow, METHODS, RpcMethod};
use crate::util::per_thread::PerThread;
use crate::util::prometheus::page::escaped;

/// Calls by method and result.
pub struct RpcCounts {
    threads: PerThread<Mutex<OfThread>>,
    /// By [`RpcMethod::index`].
    times: Vec<OnceLock<Histogram>>,
}

struct OfThread {
    /// By [`RpcMethod::index`].
    methods: Vec<Counts>,
    /// The calls by the version that the client reports: unary ones, and streams.
    versions: BTreeMap<String, [u64; 2]>,
}

#[derive(Clone, Default)]
struct Counts {
    started: u64,
    /// By the number of the code.
    handled: [u64; CODES.len()],
    received: u64,
    sent: u64,
}

impl Default for RpcCounts {
    fn default() -> Self {
        let methods = vec![Counts::default(); METHODS.len()];
        let of_thread = || OfThread { methods: methods.clone(), versions: BTreeMap::new() };
        let times = METHODS.iter().map(|_| OnceLock::new()).collect();
        Self { threads: PerThread::new(|| Mutex::new(of_thread())), times }
    }
}

/// Buckets of the duration histogram, as in Go's gRPC library.
const TIME_BOUNDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// Limit of distinct versions on each thread, because clients can send any text.
const VERSIONS_MAX: usize = 64;

/// All gRPC codes, sorted by name.
const CODES: [Code; 17] = [
    Code::Aborted,
    Code::AlreadyExists,
    Code::Cancelled,
    Code::DataLoss,
    Code::DeadlineExceeded,
    Code::FailedPrecondition,
    Code::Internal,
    Code::InvalidArgument,
    Code::NotFound,
    Code::Ok,
    Code::OutOfRange,
    Code::PermissionDenied,
    Code::ResourceExhausted,
    Code::Unauthenticated,
    Code::Unavailable,
    Code::Unimplemented,
    Code::Unknown,
];

/// The name of a code in Go, as in etcd's metrics.
pub fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "OK",
        Code::Cancelled => "Canceled",
        Code::Unknown => "Unknown",
        Code::InvalidArgument => "InvalidArgument",
        Code::DeadlineExceeded => "DeadlineExceeded",
        Code::NotFound => "NotFound",
        Code::AlreadyExists => "AlreadyExists",
        Code::PermissionDenied => "PermissionDenied",
        Code::ResourceExhausted => "ResourceExhausted",
        Code::FailedPrecondition => "FailedPrecondition",
        Code::Aborted => "Aborted",
        Code::OutOfRange => "OutOfRange",
        Code::Unimplemented => "Unimplemented",
        Code::Internal => "Internal",
        Code::Unavailable => "Unavailable",
        Code::DataLoss => "DataLoss",
        Code::Unauthenticated => "Unauthenticated",
    }
}

/// A completed call.
pub struct EndedCall {
    pub code: Code,
    /// Number of messages received and sent.
    pub received: u64,
    pub sent: u64,
    /// The duration, if durations are recorded.
    pub took: Option<Duration>,
}

fn labels(method: &RpcMethod) -> String {
    let kind = match method.flow {
        Flow::Read | Flow::Write => "unary",
        Flow::ServerStream => "server_stream",
        Flow::BidiStream => "bidi_stream",
    };
    let RpcMethod { service, name, .. } = method;
    format!("grpc_method=\"{name}\",grpc_service=\"{service}\",grpc_type=\"{kind}\"")
}

impl RpcCounts {
    /// Records the start of a call; `version` is the API version that the client reports.
    pub fn started(&self, method: &RpcMethod, version: &str) {
        let OfThread { methods, versions } = &mut *self.threads.own().lock();
        methods[method.index()].started += 1;
        let kind = usize::from(!method.is_unary());
        if let Some(counts) = versions.get_mut(version) {
            return counts[kind] += 1;
        }
        let version = if versions.len() < VERSIONS_MAX { version } else { "other" };
        versions.entry(version.to_owned()).or_default()[kind] += 1;
    }

    /// Records the end of a call.
    pub fn handled(&self, method: &RpcMethod, call: &EndedCall) {
        if let Some(took) = call.took {
            let times = &self.times[method.index()];
            times.get_or_init(|| Histogram::of(TIME_BOUNDS.to_vec())).observe(took);
        }
        let counts = &mut self.threads.own().lock().methods[method.index()];
        counts.handled[call.code as usize] += 1;
        counts.received += call.received;
        counts.sent += call.sent;
    }

    /// The rows of the metric of versions.
    fn versions(&self) -> Vec<(String, f64)> {
        let mut sums = BTreeMap::<String, [u64; 2]>::new();
        for thread in self.threads.all() {
            for (version, [unary, streams]) in &thread.lock().versions {
                let sum = sums.entry(version.clone()).or_default();
                *sum = [sum[0] + unary, sum[1] + streams];
            }
        }
        let mut rows = Vec::new();
        for (at, kind) in [(1, "stream"), (0, "unary")] {
            for (version, counts) in sums.iter().filter(|(_, counts)| counts[at] > 0) {
                let labels = format!("client_api_version=\"{}\",type=\"{kind}\"", escaped(version));
                rows.push((labels, counts[at] as f64));
            }
        }
        rows
    }

    /// Writes all metrics. As in etcd every method and code has a series from the start, because a
    /// rate would miss the first call of a series that appears later. Only the services `Lock` and
    /// `Election` appear with their first call.
    pub fn write(&self, page: &mut Page, extensive: bool) {
        let threads: Vec<_> = self.threads.all().map(|it| it.lock().methods.clone()).collect();
        let (mut received, mut sent) = (Vec::new(), Vec::new());
        let mut started = Vec::new();
        let mut handled = Vec::new();
        let mut times = Vec::new();
        for method in METHODS {
            let labels = labels(method);
            let of = |pick: &dyn Fn(&Counts) -> u64| {
                threads.iter().map(|counts| pick(&counts[method.index()])).sum::<u64>() as f64
            };
            if of(&|counts| counts.started) == 0.0 && method.service.starts_with("v3") {
                continue;
            }
            for code in CODES {
                let labels = format!("grpc_code=\"{}\",{labels}", code_name(code));
                handled.push((labels, of(&|counts| counts.handled[code as usize])));
            }
            if extensive {
                times.push((labels.clone(), self.times[method.index()].get()));
            }
            received.push((labels.clone(), of(&|counts| counts.received)));
            sent.push((labels.clone(), of(&|counts| counts.sent)));
            started.push((labels, of(&|counts| counts.started)));
        }
        page.labelled(
            "grpc_server_started_total",
            "counter",
            "Total number of RPCs started on the server.",
            &started,
        );
        page.labelled(
            "grpc_server_handled_total",
            "counter",
            "Total number of RPCs completed on the server, regardless of success or failure.",
            &handled,
        );
        let help = "Total number of RPC stream messages received on the server.";
        page.labelled("grpc_server_msg_received_total", "counter", help, &received);
        let help = "Total number of gRPC stream messages sent by the server.";
        page.labelled("grpc_server_msg_sent_total", "counter", help, &sent);
        if extensive {
            let name = "grpc_server_handling_seconds";
            let help = "Histogram of response latency (seconds) of gRPC that had been \
                        application-level handled by the server.";
            page.head(name, "histogram", help);
            let unused = Histogram::of(TIME_BOUNDS.to_vec());
            for (labels, times) in times {
                times.unwrap_or(&unused).write_series(page, name, &labels);
            }
        }
        page.labelled(
            "etcd_server_client_requests_total",
            "counter",
            "The total number of client requests per client version.",
            &self.versions(),
        );
    }
}
