//! Third-party client libraries with three of our nodes: plain, with TLS and client certificates,
//! and with authentication. Also Patroni, an application that depends on etcd.
//!
//! The checks are scripts in the language of each client, next to this file. A script prints one
//! line for each check, and its exit code is the result. They also pass on real etcd 3.5.1.
//! `.ci/run` installs the libraries in pinned versions below `target/tools/clients`.

mod etcdctl;
mod patroni;
mod script;
mod world;

use crate::support::tools::{self, Ctl};
use script::Client;
use world::{LIMITED, ROOT, Wire, World};

/// Runs the client's checks.
fn all_checks_hold(client: Client, wire: Wire) {
    with_world(client, wire, |world| client.run(&world.arguments()));
}

/// Runs the client's checks, and repeats them with authentication on.
fn all_checks_hold_with_users(client: Client, wire: Wire) {
    with_world(client, wire, |world| {
        client.run(&world.arguments());
        world.enable_auth();
        let mut words = world.arguments();
        words.push(format!("--user={ROOT}"));
        words.push(format!("--limited={LIMITED}"));
        client.run(&words);
    });
}

fn with_world(client: Client, wire: Wire, check: impl FnOnce(&World)) {
    if tools::are_there([client.program(), Ctl::V35.program()]) {
        check(&World::start(wire));
    }
}

#[test]
fn python_etcd3() {
    all_checks_hold_with_users(Client::Python("etcd3"), Wire::Plain);
}

#[test]
fn python_etcd3_with_tls() {
    all_checks_hold_with_users(Client::Python("etcd3"), Wire::Tls);
}

/// This client does not support TLS.
#[test]
fn python_aetcd() {
    all_checks_hold_with_users(Client::Python("aetcd"), Wire::Plain);
}

#[test]
fn python_etcd3gw() {
    all_checks_hold_with_users(Client::Python("etcd3gw"), Wire::Plain);
}

#[test]
fn python_etcd3gw_with_tls() {
    all_checks_hold(Client::Python("etcd3gw"), Wire::Tls);
}

#[test]
fn python_etcd3gw_with_tls_and_users() {
    all_checks_hold_with_users(Client::Python("etcd3gw"), Wire::TlsWithoutName);
}

/// This client uses the v2 API, which has users of its own.
#[test]
fn python_etcd() {
    all_checks_hold(Client::Python("python_etcd"), Wire::Plain);
}

#[test]
fn python_etcd_with_tls() {
    all_checks_hold(Client::Python("python_etcd"), Wire::Tls);
}

#[test]
fn node_etcd3() {
    all_checks_hold_with_users(Client::Node, Wire::Plain);
}

#[test]
fn node_etcd3_with_tls() {
    all_checks_hold_with_users(Client::Node, Wire::Tls);
}

#[test]
fn rust_etcd_client() {
    all_checks_hold_with_users(Client::Rust, Wire::Plain);
}

#[test]
fn rust_etcd_client_with_tls() {
    all_checks_hold_with_users(Client::Rust, Wire::Tls);
}
