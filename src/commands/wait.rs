//! `wait`: returns when a condition of the drills holds on a local cluster.

use std::{process::ExitCode, sync::Arc, time::Duration};

use clap::Args;
use drills::run::wait::{self, Awaited};
use playground::{Home, PlaygroundError};

use super::{arguments::ClusterOption, print_result, supervisor};

#[derive(Debug, Args)]
#[command(after_help = "Exit codes: 0 the condition holds, 1 it did not in time, 2 wrong usage.")]
pub struct Wait {
    /// healthy, leader, leader other than n1, node n2 running, put works, put fails at n3,
    /// value KEY VALUE, no value KEY, caught-up n2, voters 5, alarm NOSPACE, logged n1 TEXT
    #[arg(required = true)]
    pub condition: Vec<String>,
    /// How long to wait; 0 checks once
    #[arg(long, value_name = "DURATION", default_value = "60s", value_parser = text::parse::duration)]
    pub timeout: Duration,
    #[command(flatten)]
    pub of: ClusterOption,
}

pub async fn run(home: &Home, arguments: &Wait) -> anyhow::Result<ExitCode> {
    let words = arguments.condition.join(" ");
    let condition: Awaited = words.parse().map_err(PlaygroundError::Usage)?;
    let client = Arc::new(supervisor(home, &arguments.of.cluster).await?);
    match wait::until(client, &condition, arguments.timeout).await {
        Ok(evidence) => {
            print_result(home, &arguments.of.cluster, &[evidence], arguments.of.json).await
        }
        Err(evidence) => anyhow::bail!("{words:?} was not met in time: {evidence}"),
    }
}
