//! The v2 API: HTTP requests, `ETCDCTL_API=2 etcdctl`, and the keys after membership changes and
//! crashes.
//!
//! Compared with etcd 3.4. etcd 3.5 still has the API, but can no longer change the TTL of a
//! directory.

mod etcdctl;
pub mod http;
pub mod level;
mod members;
mod survival;
mod table;
mod ttl;
mod users;
mod watch;

use crate::support::cluster::Cluster;
use crate::support::etcdctl::Etcdctl;
use crate::support::tools::{self, Ctl, Engine};
use http::{Answer, request};

/// Creates two tests for each scenario: with our node, and with etcd 3.4.
macro_rules! against_both {
    ($($scenario:ident),+ $(,)?) => {
        mod ours {
            $(#[test] fn $scenario() {
                crate::compat::v2::run(crate::compat::Engine::Ours, super::$scenario);
            })+
        }
        mod etcd34 {
            $(#[test(Reference)] fn $scenario() {
                crate::compat::v2::run(crate::compat::Engine::Etcd34, super::$scenario);
            })+
        }
    };
}
use against_both;

fn run(engine: Engine, scenario: fn(Engine)) {
    if tools::are_there([engine.program(), Ctl::V34.program()]) {
        scenario(engine);
    }
}

/// A node that serves the v2 API.
fn start(engine: Engine, count: usize) -> Cluster {
    let cluster = Cluster::start(engine, count, &["--enable-v2=true"]);
    cluster.wait_for_version();
    cluster
}

/// `ETCDCTL_API=2 etcdctl` of all nodes.
fn ctl(cluster: &Cluster) -> Etcdctl {
    Etcdctl::of_v2(Ctl::V34, &cluster.endpoints())
}

/// Sends a form to `/v2/keys` of a node.
fn form(cluster: &Cluster, node: usize, method: &str, key: &str, fields: &str) -> Answer {
    let kind = ("Content-Type", "application/x-www-form-urlencoded");
    let url = cluster.nodes[node].client_url();
    request(&url, method, &format!("/v2/keys{key}"), &[kind], fields.as_bytes())
}

/// Reads `/v2/keys` of a node.
fn get(cluster: &Cluster, node: usize, key_and_query: &str) -> Answer {
    let path = format!("/v2/keys{key_and_query}");
    request(&cluster.nodes[node].client_url(), "GET", &path, &[], b"")
}
