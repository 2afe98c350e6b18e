//! `down`: stops a cluster and its supervisor.

use std::process::ExitCode;

use clap::Args;
use playground::{Home, PlaygroundError, launch};

use super::arguments::ClusterName;
use crate::output;

#[derive(Debug, Args)]
pub struct Down {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Kill all nodes at once with SIGKILL
    #[arg(long)]
    pub now: bool,
    /// Delete the cluster with its data
    #[arg(long)]
    pub purge: bool,
    /// Every cluster of the state directory
    #[arg(long, conflicts_with_all = ["name", "by_option"])]
    pub all: bool,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(home: &Home, arguments: &Down) -> anyhow::Result<ExitCode> {
    if arguments.all {
        return all(home, arguments).await;
    }
    let name = arguments.cluster.name();
    let outcome = launch::down(home, name, arguments.now, arguments.purge).await?;
    output::print_messages(arguments.json, &outcome)?;
    Ok(ExitCode::SUCCESS)
}

/// A cluster that cannot be stopped does not keep the others running.
async fn all(home: &Home, arguments: &Down) -> anyhow::Result<ExitCode> {
    let (mut status, mut said) = (ExitCode::SUCCESS, Vec::new());
    for name in home.cluster_names()? {
        match launch::down(home, &name, arguments.now, arguments.purge).await {
            Ok(outcome) => said.extend(outcome),
            // A temporary cluster may have been deleted since it was listed.
            Err(PlaygroundError::UnknownCluster(_)) => {}
            Err(error) => {
                output::print_error(&format!("etcd-tui: {error}"));
                status = ExitCode::FAILURE;
            }
        }
    }
    // Not earlier: a closed output ends the program.
    output::print_messages(arguments.json, &said)?;
    Ok(status)
}
