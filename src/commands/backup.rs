//! `backup` and `restore`: snapshots of a whole cluster on this machine.
//!
//! The supervisor does both, because it knows the nodes, their data directories and the tools of
//! their engine. `snapshot` ([`super::snapshot`]) handles files of other clusters.

use std::{path::PathBuf, process::ExitCode};

use clap::Args;
use playground::{Home, PlaygroundError};
use protocol::Request;

use super::{
    arguments::{ClusterOption, Whole},
    perform,
};

#[derive(Debug, Args)]
pub struct Restore {
    /// Snapshot file or data directory, from etcd or from etcd-tui [default: the latest backup of the cluster]
    pub file: Option<PathBuf>,
    /// Raise the revision by N, so that clients never see one twice; older revisions count as
    /// compacted
    #[arg(long, value_name = "N", default_value_t = 0)]
    pub bump_revision: u64,
    #[command(flatten)]
    pub of: ClusterOption,
}

pub async fn backup(home: &Home, Whole { cluster, json }: &Whole) -> anyhow::Result<ExitCode> {
    let lines = super::answer(home, cluster.name(), Request::Backup).await?;
    let (warnings, saved) = lines.split_at(lines.len().saturating_sub(1));
    if *json {
        let file = playground::dirs::latest(&home.cluster(cluster.name()).backups());
        let file = file.map(|it| it.display().to_string());
        crate::output::print_json(
            &serde_json::json!({ "cluster": cluster.name(), "file": file, "messages": lines }),
        )?;
    } else {
        crate::output::print_lines(saved)?;
    }
    warnings.iter().for_each(|line| crate::output::print_error(line));
    Ok(ExitCode::SUCCESS)
}

pub async fn restore(home: &Home, arguments: Restore) -> anyhow::Result<ExitCode> {
    // The supervisor has another working directory.
    let absolute = |file: PathBuf| {
        file.canonicalize().map_err(|error| {
            PlaygroundError::Usage(format!("cannot read {}: {error}", file.display()))
        })
    };
    let file = arguments.file.map(absolute).transpose()?;
    let plain = file.as_deref().map(super::snapshot::Plain::of).transpose()?;
    let file = plain.as_ref().map(|it| it.path.clone());
    let request = Request::Restore { file, bump_revision: arguments.bump_revision };
    perform(home, &arguments.of.cluster, request, arguments.of.json).await
}
