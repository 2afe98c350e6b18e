//! `env`: prints the variables that point etcdctl at a cluster. `run` sets the same.

use std::path::PathBuf;
use std::process::ExitCode;

use clap::Args;
use playground::launch::default_name;
use playground::{Home, PlaygroundError, spec::ClusterSpec, user_program::variables};
use serde_json::json;
use text::shell::quote;

use super::arguments::ClusterName;
use crate::client_arguments::is_typed;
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
    let stale = left_over(home).filter(|name| !variables.contains_key(name));
    lines.extend(stale.map(|name| format!("unset {name}")));
    lines.extend(variables.iter().map(|(name, value)| format!("export {name}={}", quote(value))));
    output::print_lines(&lines)?;
    Ok(ExitCode::SUCCESS)
}

/// The plans of all local clusters that can be read.
fn plans(home: &Home) -> impl Iterator<Item = ClusterSpec> {
    let names = home.cluster_names().unwrap_or_default().into_iter();
    names.filter_map(|name| ClusterSpec::load(&home.cluster(&name).spec()).ok())
}

/// Whether these are the endpoints that `env` prints for a cluster that runs.
pub fn is_running_here(endpoints: &[String]) -> bool {
    let Ok(home) = crate::state_dir::open() else { return false };
    plans(&home).any(|spec| spec.endpoints() == endpoints && home.cluster(&spec.name).is_locked())
}

/// The variables that an earlier `env` has set. Those that the user has set stay.
fn left_over(home: &Home) -> impl Iterator<Item = &'static str> {
    let is_ours = |name: &&str| {
        let path = std::env::var_os(name).map(PathBuf::from).unwrap_or_default();
        let cluster = path.ancestors().nth(2).and_then(|it| it.file_name()?.to_str());
        cluster.is_some_and(|name| path.starts_with(home.cluster(name).tls()))
    };
    let user = std::env::var("ETCDCTL_USER").ok();
    let is_ours_too = user.is_some() && plans(home).any(|spec| spec.access.user == user);
    let files = ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"].into_iter().filter(is_ours);
    files.chain(is_ours_too.then_some("ETCDCTL_USER"))
}

/// Warns if a command that names no cluster acts on `cluster`, while `env` has pointed the shell at
/// another.
pub fn warn_of_other_cluster(home: &Home, cluster: &str) {
    let Ok(endpoints) = std::env::var("ETCDCTL_ENDPOINTS") else { return };
    if cluster != default_name() || ["cluster", "name", "by_option"].into_iter().any(is_typed) {
        return;
    }
    let is_meant = |spec: &ClusterSpec| {
        endpoints.split(',').any(|url| spec.endpoints().iter().any(|it| it == url))
    };
    let meant: Vec<String> = plans(home).filter(is_meant).map(|spec| spec.name).collect();
    if let Some(other) = meant.first().filter(|_| !meant.iter().any(|name| name == cluster)) {
        output::print_error(&format!(
            "warning: this acts on cluster {cluster}, but ETCDCTL_ENDPOINTS points at {other}: \
             add --cluster {other}, or export ETCD_TUI_CLUSTER={other}"
        ));
    }
}
