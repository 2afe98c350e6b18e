//! `ls`: lists the clusters on this machine.

use std::process::ExitCode;

use clap::Args;
use playground::{Home, launch};

use crate::output;

#[derive(Debug, Args)]
pub struct Ls {
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(home: &Home, arguments: &Ls) -> anyhow::Result<ExitCode> {
    let clusters = launch::list(home).await?;
    if arguments.json {
        output::print(&(serde_json::to_string_pretty(&clusters)? + "\n"))?;
        return Ok(ExitCode::SUCCESS);
    }
    if clusters.is_empty() {
        output::print(&format!("there are no clusters yet: {} creates one\n", advice::first_up()))?;
        return Ok(ExitCode::SUCCESS);
    }
    let heading = ["CLUSTER", "ENGINE", "STATE", "HEALTH", "NODES", "ENDPOINTS"].map(str::to_owned);
    let mut rows = vec![heading.to_vec()];
    rows.extend(clusters.iter().map(|it| {
        vec![
            it.cluster.clone(),
            it.engine.clone(),
            it.state.to_owned(),
            it.health.map_or("-", health::State::as_str).to_owned(),
            format!("{}/{}", it.running, it.nodes),
            it.endpoints.join(","),
        ]
    }));
    output::print(&text::table(&rows))?;
    Ok(ExitCode::SUCCESS)
}
