//! Arguments that several commands share.

use clap::Args;
use playground::launch::default_name;

/// The cluster of a command about a whole cluster: `ps NAME`.
#[derive(Debug, Args)]
pub struct ClusterName {
    /// Local cluster; $ETCD_TUI_CLUSTER changes the default
    #[arg(default_value = default_name())]
    name: String,
    /// The same as the argument NAME
    #[arg(long = "cluster", value_name = "NAME", conflicts_with = "name")]
    by_option: Option<String>,
}

impl ClusterName {
    pub fn name(&self) -> &str {
        self.by_option.as_ref().unwrap_or(&self.name)
    }
}

/// The cluster of a command about nodes: `kill n2 --cluster NAME`.
#[derive(Debug, Args)]
pub struct ClusterOption {
    /// Local cluster; $ETCD_TUI_CLUSTER changes the default
    #[arg(long, value_name = "NAME", default_value = default_name())]
    pub cluster: String,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

/// For a command that needs nothing but a cluster.
#[derive(Debug, Args)]
pub struct Whole {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Nodes {
    /// Nodes: n2 (or n1,n3), leader, follower, follower:2, followers, minority, majority, all
    pub selector: String,
    #[command(flatten)]
    pub of: ClusterOption,
}

/// For the terminal UI on a local cluster.
#[derive(Debug, Args)]
pub struct KeysUser {
    /// User to read and write keys as, if authentication is on; ETCDCTL_PASSWORD can hold the
    /// password
    #[arg(long, value_name = "NAME[:PASSWORD]")]
    pub user: Option<String>,
}

#[derive(Debug, Args)]
pub struct Frame {
    /// Print one frame of the terminal UI instead of opening it, e.g. 120x36 cluster
    #[arg(long, alias = "snapshot", num_args = 2, value_names = ["WxH", "SCREEN"])]
    pub frame: Option<Vec<String>>,
}
