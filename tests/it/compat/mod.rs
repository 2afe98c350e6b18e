//! The compatibility suite: every command of `etcdctl` 3.4 and 3.5, with the same assertions for
//! our node and for real etcd.
//!
//! Each scenario is a function of a [`Setup`]; [`against_every_engine`] creates a test for each
//! pair of server and client. A scenario explains every assertion that has to differ. All
//! assertions were made on etcd first: if etcd fails a scenario, the scenario is wrong.

mod auth;
mod auth_wire;
mod backup;
mod bad_input;
mod cluster;
mod compression;
mod concurrency;
mod downgrade_and_corruption;
mod gateway;
mod gateway_auth;
mod graceful_stop;
mod kv;
mod large;
mod lease;
mod maintenance;
mod members;
mod memory_limit;
mod metrics;
mod process;
mod profiles;
mod range_stream;
mod recipes;
mod recovery;
mod refusals;
mod regressions;
mod stale_data;
mod traces;
mod txn;
pub mod v2;
mod watch;
mod wire;
mod wire_watch;

use crate::support::cluster::Cluster;
use crate::support::etcdctl::Etcdctl;
use crate::support::tools::{self, Ctl, Engine};

/// A server version and a client version.
#[derive(Clone, Copy)]
pub struct Setup {
    pub engine: Engine,
    pub ctl: Ctl,
}

impl Setup {
    /// A new node, and its client.
    pub fn single(self) -> (Cluster, Etcdctl) {
        self.start(1, &[])
    }

    /// A new cluster, and a client of all its nodes.
    pub fn start(self, count: usize, flags: &[&str]) -> (Cluster, Etcdctl) {
        let cluster = Cluster::start(self.engine, count, flags);
        let ctl = Etcdctl::new(self.ctl, &cluster.endpoints());
        (cluster, ctl)
    }

    /// A client of one node only.
    pub fn client_of(self, cluster: &Cluster, index: usize) -> Etcdctl {
        Etcdctl::new(self.ctl, &[cluster.nodes[index].client_url()])
    }
}

fn run(engine: Engine, ctl: Ctl, scenario: fn(Setup)) {
    if tools::are_there([engine.program(), ctl.program()]) {
        scenario(Setup { engine, ctl });
    }
}

/// Runs a scenario that uses gRPC and needs no etcdctl.
fn run_on_wire(engine: Engine, scenario: fn(Engine)) {
    if tools::are_there([engine.program()]) {
        scenario(engine);
    }
}

/// Creates a test for each scenario and each server.
macro_rules! against_every_server {
    ($($scenario:ident),+ $(,)?) => {
        mod ours {
            $(#[test] fn $scenario() {
                crate::compat::run_on_wire(crate::compat::Engine::Ours, super::$scenario);
            })+
        }
        mod etcd35 {
            $(#[test(Reference)] fn $scenario() {
                crate::compat::run_on_wire(crate::compat::Engine::Etcd35, super::$scenario);
            })+
        }
        mod etcd34 {
            $(#[test(Reference)] fn $scenario() {
                crate::compat::run_on_wire(crate::compat::Engine::Etcd34, super::$scenario);
            })+
        }
    };
}
pub(crate) use against_every_server;

/// Creates a test for each scenario and each pair of server and client.
macro_rules! against_every_engine {
    ($($scenario:ident),+ $(,)?) => {
        mod ours {
            $(#[test] fn $scenario() {
                crate::compat::run(crate::compat::Engine::Ours, crate::compat::Ctl::V35, super::$scenario);
            })+
        }
        mod ours_with_etcdctl34 {
            $(#[test] fn $scenario() {
                crate::compat::run(crate::compat::Engine::Ours, crate::compat::Ctl::V34, super::$scenario);
            })+
        }
        mod etcd35 {
            $(#[test(Reference)] fn $scenario() {
                crate::compat::run(crate::compat::Engine::Etcd35, crate::compat::Ctl::V35, super::$scenario);
            })+
        }
        mod etcd35_with_etcdctl34 {
            $(#[test(Reference)] fn $scenario() {
                crate::compat::run(crate::compat::Engine::Etcd35, crate::compat::Ctl::V34, super::$scenario);
            })+
        }
        mod etcd34 {
            $(#[test(Reference)] fn $scenario() {
                crate::compat::run(crate::compat::Engine::Etcd34, crate::compat::Ctl::V34, super::$scenario);
            })+
        }
    };
}
pub(crate) use against_every_engine;
