//! Arguments of `drill`.

use crate::commands::new_cluster::LikeProduction;
use crate::commands::new_cluster::drill_settings::{DrillSettings, Suite};

use std::path::PathBuf;

use clap::{Args, Subcommand};
use protocol::application::ApplicationKind;

use crate::commands::engine_arguments::{EngineArguments, FailoverName};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// List the drills
    List(List),
    /// Print a drill: hypothesis, steps, expectations, and what it teaches
    Show(Show),
    /// Run drills; exits 0 pass, 1 fail, 3 aborted, 4 skipped, 5 unsafe
    Run(Box<Run>),
    /// Undo what an interrupted drill left behind on its cluster
    Rollback {
        /// Print JSON
        #[arg(long)]
        json: bool,
    },
    /// Compare two JSON reports of a drill, or all reports of several runs in a table
    Compare(Compare),
}

#[derive(Debug, Args)]
pub struct List {
    /// List the drills of a suite instead
    #[arg(long)]
    pub suite: Option<Suite>,
    /// Print JSON
    #[arg(long)]
    pub json: bool,
}

#[derive(Debug, Args)]
pub struct Show {
    /// Name of the drill, or the path of your own drill file
    pub drill: String,
    /// Print the drill file
    #[arg(long)]
    pub toml: bool,
}

#[derive(Debug, Args)]
#[command(group = clap::ArgGroup::new("named").args(["cluster", "context"]))]
pub struct Run {
    /// Names of drills, or paths of your own drill files
    pub drills: Vec<String>,
    /// Run all drills that come with etcd-tui
    #[arg(long, conflicts_with = "drills")]
    pub all: bool,

    /// Run on this local cluster or saved context [default: a temporary cluster for each drill]
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Run on this remote cluster, whose context allows changes and reaches its hosts
    #[arg(long, value_name = "NAME", conflicts_with = "cluster")]
    pub context: Option<String>,
    /// Allow drills to break the remote cluster
    #[arg(long, requires = "named")]
    pub write: bool,
    /// If in doubt, assume that the context still points to the same cluster
    #[arg(long, requires = "write")]
    pub same_cluster: bool,
    #[command(flatten)]
    pub engine: EngineArguments,
    /// What builtin nodes do when the leader dies [default: etcd with an application, else fast]
    #[arg(long, value_name = "KIND", conflicts_with_all = ["cluster", "context"])]
    pub failover: Option<FailoverName>,
    /// Run an application on the cluster during the drill (see `etcd-tui app list`)
    #[arg(long, value_name = "NAME")]
    pub application: Option<ApplicationKind>,
    /// A number: seed for keys, requests and random choices [default: 1]. A file: the first keys of
    /// the temporary cluster, in any format that import reads
    #[arg(long, value_name = "N|FILE")]
    pub seed: Vec<String>,
    #[command(flatten)]
    pub like: LikeProduction,

    /// Print one line for each drill, and write the summary of a GitHub Actions step
    #[arg(long)]
    pub ci: bool,
    /// Print the reports as a JSON array
    #[arg(long)]
    pub json: bool,
    /// Write the reports here, each as JSON, Markdown, HTML and JUnit
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    #[command(flatten)]
    pub settings: DrillSettings,
}

#[derive(Debug, Args)]
pub struct Compare {
    /// Two reports, or directories written by `drill run --out`
    #[arg(required = true, value_name = "REPORT|DIR")]
    pub reports: Vec<PathBuf>,
}
