//! Applications behind the proxies of a local cluster: what is seen of them, faults of their calls, and
//! the drills that judge the services of `tests/services`.

mod drills;
mod proofs;
mod proxy;
mod settings;

use crate::support::tools::Engine;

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
