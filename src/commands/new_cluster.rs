//! The options of a new cluster. `up` and `run` have the same.

use std::path::PathBuf;

use clap::Args;
use playground::{
    Home, PlaygroundError,
    launch::{self, Up, UpRequest},
};

use super::{
    engine_arguments::{EngineArguments, SettingsArguments},
    snapshot,
};
use crate::output;

#[derive(Debug, Args)]
pub struct NewCluster {
    /// Number of nodes of a new cluster, 1 to 9 [default: 3]
    #[arg(short, long, value_name = "N", allow_negative_numbers = true)]
    pub nodes: Option<usize>,
    /// First port of a new cluster [default: the first free block from 23790]
    #[arg(long, value_name = "P")]
    pub base_port: Option<u16>,
    /// Start a new cluster with the data of a snapshot file, from etcd or from etcd-tui
    #[arg(long, value_name = "FILE")]
    pub from_snapshot: Option<PathBuf>,
    #[command(flatten)]
    pub engine: EngineArguments,
    #[command(flatten)]
    pub settings: SettingsArguments,
}

impl NewCluster {
    pub fn request(&self, name: &str) -> Result<UpRequest, PlaygroundError> {
        Ok(UpRequest {
            name: name.to_owned(),
            nodes: self.nodes,
            base_port: self.base_port,
            settings: self.settings.settings(),
            engine: self.engine.choice()?,
            ..UpRequest::default()
        })
    }

    /// Creates or starts the cluster, and prints where it differs from the request.
    pub async fn up(&self, home: &Home, request: &UpRequest) -> anyhow::Result<Up> {
        let seed = self.from_snapshot.as_deref().map(snapshot::seed);
        up(home, request, seed.as_ref().map(|seed| seed as launch::Seed)).await
    }
}

/// The same for a request that needs no options.
pub async fn up(
    home: &Home,
    request: &UpRequest,
    seed: Option<launch::Seed<'_>>,
) -> anyhow::Result<Up> {
    let up = launch::up(home, request, &std::env::current_exe()?, seed).await?;
    for remark in &up.remarks {
        output::print_error(&format!("etcd-tui: {remark}"));
    }
    Ok(up)
}
