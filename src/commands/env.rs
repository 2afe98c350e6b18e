//! `env`: prints the variables that point etcdctl at a cluster. `run` sets the same.

use std::{collections::BTreeMap, process::ExitCode};

use clap::Args;
use playground::{Home, launch};
use protocol::ClusterView;
use serde_json::json;

use super::arguments::ClusterName;
use crate::output;

#[derive(Debug, Args)]
pub struct Env {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// etcdctl's variables for a cluster.
pub fn variables(view: &ClusterView) -> BTreeMap<&'static str, String> {
    BTreeMap::from([("ETCDCTL_ENDPOINTS", view.endpoints().join(","))])
}

pub async fn run(home: &Home, arguments: &Env) -> anyhow::Result<ExitCode> {
    let view = launch::view(home, arguments.cluster.name()).await?;
    let variables = variables(&view);
    if arguments.json {
        let endpoints = view.endpoints();
        output::print_json(
            &json!({ "cluster": view.cluster, "endpoints": endpoints, "variables": variables }),
        )?;
        return Ok(ExitCode::SUCCESS);
    }
    // etcdctl uses the v3 API unless this variable says otherwise, and since 3.6 it warns about it.
    let mut lines = vec!["unset ETCDCTL_API".to_owned()];
    lines.extend(variables.iter().map(|(name, value)| format!("export {name}={value}")));
    output::print_lines(&lines)?;
    Ok(ExitCode::SUCCESS)
}
