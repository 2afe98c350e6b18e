//! `env`: prints the variables that point etcdctl at a cluster. `run` sets the same.

use std::process::ExitCode;

use clap::Args;
use playground::{Home, PlaygroundError, spec::ClusterSpec, user_program::variables};
use serde_json::json;
use text::shell::quote;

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

pub async fn run(home: &Home, arguments: &Env) -> anyhow::Result<ExitCode> {
    let name = arguments.cluster.name();
    ClusterSpec::check_name(name)?;
    if !home.cluster(name).exists() {
        return Err(PlaygroundError::UnknownCluster(name.to_owned()).into());
    }
    let spec = ClusterSpec::load(&home.cluster(name).spec())?;
    let variables = variables(home, &spec);
    if arguments.json {
        output::print_json(
            &json!({ "cluster": name, "endpoints": spec.endpoints(), "variables": variables }),
        )?;
        return Ok(ExitCode::SUCCESS);
    }
    // etcdctl uses the v3 API unless this variable says otherwise, and since 3.6 it warns about it.
    let mut lines = vec!["unset ETCDCTL_API".to_owned()];
    lines.extend(variables.iter().map(|(name, value)| format!("export {name}={}", quote(value))));
    output::print_lines(&lines)?;
    Ok(ExitCode::SUCCESS)
}
