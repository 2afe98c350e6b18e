//! Metrics of RPCs: started and completed calls, messages and durations of each method.

use std::collections::BTreeMap;
use std::time::Duration;

use parking_lot::Mutex;
use tonic::Code;

use super::{Histogram, Page};
use crate::rpc_methods::{Flow, METHODS, RpcMethod};
use crate::util::prometheus::page::escaped;

/// Calls by method and result. A single lock is enough: each call takes it twice, for nanoseconds.
#[derive(Default)]
pub struct RpcCounts {
    /// By [`RpcMethod::index`].
    methods: Mutex<BTreeMap<usize, Counts>>,
    /// Number of calls by kind and by the version that the client reports.
    versions: Mutex<BTreeMap<(&'static str, String), u64>>,
}

#[derive(Default)]
struct Counts {
    started: u64,
    handled: BTreeMap<&'static str, u64>,
    received: u64,
    sent: u64,
    times: Option<Histogram>,
}

/// Buckets of the duration histogram, as in Go's gRPC library.
const TIME_BOUNDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
/// Limit of distinct versions, because clients can send any text.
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
        self.methods.lock().entry(method.index()).or_default().started += 1;
        self.count_version(if method.is_unary() { "unary" } else { "stream" }, version);
    }

    /// Records the end of a call.
    pub fn handled(&self, method: &RpcMethod, call: &EndedCall) {
        let mut methods = self.methods.lock();
        let counts = methods.entry(method.index()).or_default();
        *counts.handled.entry(code_name(call.code)).or_default() += 1;
        counts.received += call.received;
        counts.sent += call.sent;
        if let Some(took) = call.took {
            let times = counts.times.get_or_insert_with(|| Histogram::of(TIME_BOUNDS.to_vec()));
            times.observe(took);
        }
    }

    fn count_version(&self, kind: &'static str, version: &str) {
        let mut versions = self.versions.lock();
        let full = versions.len() >= VERSIONS_MAX;
        let key = (kind, version.to_owned());
        let key =
            if full && !versions.contains_key(&key) { (kind, "other".to_owned()) } else { key };
        *versions.entry(key).or_default() += 1;
    }

    /// Writes all metrics. As in etcd every method and code has a series from the start, because a
    /// rate would miss the first call of a series that appears later. Only the services `Lock` and
    /// `Election` appear with their first call.
    pub fn write(&self, page: &mut Page, extensive: bool) {
        let counts = self.methods.lock();
        let (mut received, mut sent) = (Vec::new(), Vec::new());
        let mut started = Vec::new();
        let mut handled = Vec::new();
        let mut times = Vec::new();
        for method in METHODS {
            let labels = labels(method);
            let counts = counts.get(&method.index());
            if counts.is_none() && method.service.starts_with("v3") {
                continue;
            }
            for code in CODES.map(code_name) {
                let count = counts.and_then(|counts| counts.handled.get(code));
                let labels = format!("grpc_code=\"{code}\",{labels}");
                handled.push((labels, count.copied().unwrap_or(0) as f64));
            }
            if extensive {
                let known = counts.and_then(|counts| counts.times.as_ref());
                times.push((labels.clone(), known));
            }
            let of = |pick: fn(&Counts) -> u64| counts.map_or(0, pick) as f64;
            received.push((labels.clone(), of(|counts| counts.received)));
            sent.push((labels.clone(), of(|counts| counts.sent)));
            started.push((labels, of(|counts| counts.started)));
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
        let versions = self.versions.lock();
        let rows = versions.iter().map(|((kind, version), count)| {
            let version = escaped(version);
            (format!("client_api_version=\"{version}\",type=\"{kind}\""), *count as f64)
        });
        page.labelled(
            "etcd_server_client_requests_total",
            "counter",
            "The total number of client requests per client version.",
            &rows.collect::<Vec<_>>(),
        );
    }
}
