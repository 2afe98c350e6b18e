//! TLS and listeners with real processes: our node, and etcd 3.5.1 where its rules are the same.
//!
//! Each test generates its certificates.

mod certificates;
mod clients;
mod peers;
mod plain;
mod registry;
mod sections;

use crate::support::tools::{Engine, are_there};

/// The available engines; the first is ours.
fn engines() -> Vec<Engine> {
    let mut engines = vec![Engine::Ours];
    if are_there([Engine::Etcd35.program()]) {
        engines.push(Engine::Etcd35);
    }
    engines
}
