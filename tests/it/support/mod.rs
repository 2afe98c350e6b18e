//! Support for the integration tests: real processes of three engines, two versions of `etcdctl`,
//! and a gRPC client that records acknowledged writes.
//!
//! The engines are our node, etcd 3.5.1 and etcd 3.4. A test that passes on all of them checks the
//! API's contract; one that runs on ours alone checks only our node. Every process ends when its
//! owner is dropped, listens on loopback only, and uses ports below the ephemeral range, which
//! outgoing connections cannot occupy.
//!
//! A test counts as ignored if a tool is missing ([`harness`]). It fails instead with `CI=true` or
//! `ETCD_TUI_REQUIRE_TOOLS=1`.

mod admission;
pub mod blackhole;
pub mod client;
pub mod cluster;
pub mod etcdctl;
pub mod gzip;
pub mod harness;
pub mod http;
pub mod https;
mod inconclusive;
pub mod load;
pub mod machine;
pub mod node;
pub mod pki;
pub mod polls;
pub mod ports;
pub mod staging;
mod suites;
pub mod terminal;
pub mod tools;

use std::time::{Duration, Instant};

/// Time limit of every wait. Only a failure reaches it; it measures nothing.
pub const TIMEOUT: Duration = Duration::from_secs(90);

/// Repeats `probe` until it succeeds; panics with its last error at the time limit.
pub fn eventually<T>(what: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    within(TIMEOUT, what, attempt)
}

pub fn within<T>(limit: Duration, what: &str, mut attempt: impl FnMut() -> Result<T, String>) -> T {
    let deadline = Instant::now() + limit;
    loop {
        match attempt() {
            Ok(value) => return value,
            Err(seen) if Instant::now() > deadline => panic!("{what}: not in time; {seen}"),
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    }
}

/// The seed that `variable` asks for, if it is set: a number, or a new one for `random`.
pub fn seed(variable: &str) -> Option<u64> {
    Some(match std::env::var(variable).ok()?.as_str() {
        "random" => rand::random(),
        text => text.parse().unwrap_or_else(|_| panic!("{variable} is a number or `random`")),
    })
}
