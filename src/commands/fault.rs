//! `fault`: makes the disk, clock, speed or power of nodes fail.

use std::process::ExitCode;

use clap::Args;
use playground::Home;
use protocol::selector::Selector;
use protocol::{NodeFault, Request};

use super::{arguments::Nodes, perform};

#[derive(Debug, Args)]
pub struct Fault {
    #[command(flatten)]
    pub nodes: Nodes,
    /// slow PERCENT, disk-full, disk-error, fsync-delay MS, clock SECONDS, power-loss, bit-flip, or
    /// none to remove all of them
    #[arg(required = true, num_args = 1..=2, allow_negative_numbers = true)]
    pub fault: Vec<String>,
}

pub async fn run(home: &Home, arguments: Fault) -> anyhow::Result<ExitCode> {
    let Nodes { selector, of } = arguments.nodes;
    selector.parse::<Selector>()?;
    let fault = NodeFault::from_args(&arguments.fault)?;
    perform(home, &of.cluster, Request::Fault { selector, fault }).await
}
