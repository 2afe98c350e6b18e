//! The commands: a file for each, or for a few that do one thing, with their arguments.
//!
//! Most of them send a request to the supervisor of a cluster and print its answer: [`perform`].

pub mod app;
pub mod arguments;
pub mod attach;
pub mod backup;
pub mod backup_to;
pub mod bench;
pub mod check;
pub mod clients;
pub mod completions;
pub mod config;
pub mod connect;
pub mod context;
pub mod diff;
pub mod doctor;
pub mod down;
pub mod drill;
pub mod du;
pub mod edits;
mod engine_arguments;
pub mod env;
pub mod fault;
pub mod free_space;
pub mod guard;
pub mod home;
pub mod interrupt;
pub mod keeper;
pub mod keys;
pub mod learn;
pub mod links;
mod local_change;
pub mod login;
pub mod logs;
pub mod ls;
pub mod man;
pub mod membership;
mod new_cluster;
mod next_step;
pub mod node;
pub mod node_action;
pub mod open;
mod open_cluster;
mod past;
mod plan;
pub mod proxy;
pub mod ps;
pub mod put_back;
pub mod renew;
pub mod report;
mod request;
pub mod rescue;
pub mod resize;
pub mod restore;
pub mod run;
pub mod snapshot;
pub mod supervise;
pub mod target;
pub mod up;
pub mod wait;

use std::process::ExitCode;

use playground::{Client, Home, launch, spec::ClusterSpec};
use protocol::Request;

use crate::output;

/// Connects to the supervisor of a cluster.
async fn supervisor(home: &Home, cluster: &str) -> anyhow::Result<Client> {
    env::warn_of_other_cluster(home, cluster);
    unwarned_supervisor(home, cluster).await
}

/// The same for a command that follows `ETCDCTL_ENDPOINTS` if it names no cluster.
async fn unwarned_supervisor(home: &Home, cluster: &str) -> anyhow::Result<Client> {
    ClusterSpec::check_name(cluster)?;
    Ok(Client::connect(home, cluster).await?)
}

/// Sends a request to the supervisor of a cluster and prints the answer.
async fn perform(
    home: &Home,
    cluster: &str,
    request: Request,
    as_json: bool,
) -> anyhow::Result<ExitCode> {
    print_result(home, cluster, &answer(home, cluster, request).await?, as_json).await
}

/// Prints what was done to a local cluster; as JSON, with its state afterwards.
async fn print_result(
    home: &Home,
    cluster: &str,
    messages: &[String],
    as_json: bool,
) -> anyhow::Result<ExitCode> {
    match as_json {
        true => output::print_json(&ps::result(&launch::view(home, cluster).await?, messages))?,
        false => output::print_lines(messages)?,
    }
    Ok(ExitCode::SUCCESS)
}

/// The answer of a cluster's supervisor to a request.
async fn answer(home: &Home, cluster: &str, request: Request) -> anyhow::Result<Vec<String>> {
    let client = supervisor(home, cluster).await?;
    let continues =
        || format!("cluster {cluster} continues with it; {} shows its state", advice::ps(cluster));
    interrupt::or_interrupted(client.perform(request), continues).await
}
