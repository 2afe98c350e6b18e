//! `__supervise NAME`: the supervisor process of one cluster, parent of its nodes.
//!
//! `up` starts it; it is not for use by hand. Its standard error is the cluster's `supervisor.log`.

use std::{ffi::OsString, path::PathBuf, process::ExitCode};

use anyhow::Context;
use playground::{
    launch,
    supervisor::{self, Programs},
};
use tracing_subscriber::filter::LevelFilter;

use crate::state_dir;

/// Path of the program to run as a node instead of this one; for tests.
const NODE_PROGRAM: &str = "ETCD_TUI_NODE_BIN";

/// The name of the cluster, if these are the arguments of a supervisor.
pub fn cluster(arguments: &[OsString]) -> Option<&str> {
    match arguments {
        [command, name] if command == "__supervise" => name.to_str(),
        _ => None,
    }
}

pub async fn run(cluster: &str) -> anyhow::Result<ExitCode> {
    let home = state_dir::open()?;
    launch::detach();
    tracing_subscriber::fmt()
        .with_writer(std::io::stderr)
        .with_ansi(false)
        .with_max_level(LevelFilter::INFO)
        .init();
    let guard = std::env::current_exe().context("cannot locate the etcd-tui executable")?;
    let node = node_program().unwrap_or_else(|| guard.clone());
    let programs = Programs {
        node,
        guard,
        client_proxies: client_proxy::Proxies::local,
        run_change: super::local_change::run,
        save_snapshot: crate::download::for_supervisor,
    };
    supervisor::supervise(home.cluster(cluster), programs).await?;
    Ok(ExitCode::SUCCESS)
}

fn node_program() -> Option<PathBuf> {
    std::env::var_os(NODE_PROGRAM).filter(|program| !program.is_empty()).map(PathBuf::from)
}
