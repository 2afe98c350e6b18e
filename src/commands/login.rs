//! `login`: gives the supervisor of a cluster a user.
//!
//! An unmodified etcd with authentication on refuses membership changes and backups without one.

use std::process::ExitCode;

use clap::Args;
use client::User;
use playground::Home;
use protocol::Request;

use super::{arguments::ClusterName, connect, perform};

#[derive(Debug, Args)]
pub struct Login {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// User with the role root; ETCDCTL_PASSWORD can hold the password
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub user: String,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

pub async fn run(home: &Home, arguments: Login) -> anyhow::Result<ExitCode> {
    let User { name, password } = connect::user(&arguments.user)?;
    perform(home, arguments.cluster.name(), Request::Login { name, password }, arguments.json).await
}
