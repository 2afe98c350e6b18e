//! TLS and listeners with real processes: our node, and etcd 3.5.1 where its rules are the same.
//!
//! Each test generates its certificates.

// In a test an unwrap is an assertion.
#![allow(clippy::unwrap_used)]

#[macro_use]
extern crate test_attribute;

#[path = "../support/mod.rs"]
mod support;

mod certificates;
mod clients;
mod member;
mod peers;
mod pki;
mod plain;
mod registry;
mod sections;

use support::harness::main;
use support::tools::{Engine, are_there};

/// The available engines; the first is ours.
fn engines() -> Vec<Engine> {
    let mut engines = vec![Engine::Ours];
    if are_there([Engine::Etcd35.program()]) {
        engines.push(Engine::Etcd35);
    }
    engines
}
