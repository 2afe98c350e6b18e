//! Applications behind the proxies of a local cluster: what is seen of them, faults of their calls, and
//! the drills that judge the services of `tests/services`.

#![allow(clippy::unwrap_used, reason = "a failed step of a test is a failed test")]

#[macro_use]
extern crate test_attribute;

mod drills;
mod proxy;
#[path = "../support/mod.rs"]
mod support;

use support::harness::main;
use support::tools::Engine;

/// The options that choose an engine.
fn options(engine: Engine) -> Vec<String> {
    match engine {
        Engine::Ours => Vec::new(),
        etcd => vec![
            "--engine=etcd".into(),
            format!("--etcd-bin={}", etcd.program().unwrap().display()),
        ],
    }
}
