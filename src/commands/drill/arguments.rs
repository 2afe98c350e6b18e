//! Arguments of `drill`.

use crate::commands::new_cluster::LikeProduction;
use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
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

#[derive(Clone, Copy, Debug, ValueEnum)]
pub enum Suite {
    /// Faults that a program which uses etcd must survive
    Client,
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
    #[arg(required_unless_present_any = ["all", "suite"])]
    pub drills: Vec<String>,
    /// Run all drills that come with etcd-tui
    #[arg(long, conflicts_with = "drills")]
    pub all: bool,
    /// Run all drills of a suite
    #[arg(long, conflicts_with_all = ["drills", "all", "cluster", "context"], requires = "command")]
    pub suite: Option<Suite>,
    /// Run on this local cluster or saved context [default: a temporary cluster for each drill]
    #[arg(long, value_name = "NAME")]
    pub cluster: Option<String>,
    /// Run on this remote cluster, whose context allows changes and reaches its hosts
    #[arg(long, value_name = "NAME", conflicts_with = "cluster")]
    pub context: Option<String>,
    /// Allow drills to break the remote cluster
    #[arg(long, requires = "named")]
    pub write: bool,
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
    /// A shell command that must exit with 0 after each drill
    #[arg(long, value_name = "COMMAND", conflicts_with = "context")]
    pub check: Option<String>,
    /// Instances of your program, named a, b, …
    #[arg(long, value_name = "N", default_value_t = 1, requires = "command", value_parser = clap::value_parser!(u8).range(1..=drills::format::program::INSTANCES_MAX as i64))]
    pub instances: u8,
    /// Restart your program when it exits, as a service manager does
    #[arg(long, requires = "command")]
    pub restart: bool,
    /// How long your program may take to recover; all waits for it change in proportion
    #[arg(long, value_name = "DURATION", default_value = "10s", requires = "command", value_parser = patience)]
    pub patience: Duration,
    /// Run this many drills at once, each on a cluster of its own
    #[arg(short, long, value_name = "N", default_value_t = 1, conflicts_with_all = ["cluster", "context"], value_parser = clap::value_parser!(u8).range(1..=16))]
    pub jobs: u8,
    /// Print one line for each drill, and write the summary of a GitHub Actions step
    #[arg(long)]
    pub ci: bool,
    /// Print the reports as a JSON array
    #[arg(long)]
    pub json: bool,
    /// Write the reports here, each as JSON, Markdown, HTML and JUnit
    #[arg(long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Your program. It gets the variables of run, and {endpoints}, {user}, {password}, {instance} and
    /// {directory} in its arguments
    #[arg(last = true, value_name = "COMMAND", conflicts_with = "context")]
    pub command: Vec<OsString>,
}

#[derive(Debug, Args)]
pub struct Compare {
    /// Two reports, or directories written by `drill run --out`
    #[arg(required = true, value_name = "REPORT|DIR")]
    pub reports: Vec<PathBuf>,
}

fn patience(text: &str) -> Result<Duration, String> {
    let time = text::parse::duration(text).map_err(|error| error.to_string())?;
    let is_possible = (1..=600).contains(&time.as_secs());
    is_possible.then_some(time).ok_or_else(|| "write a time from 1s to 10m".to_owned())
}
