//! `fault`: makes the disk, clock, speed or power of nodes fail.

use std::process::ExitCode;

use clap::Args;
use playground::Home;
use protocol::selector::Selector;
use protocol::{NodeFault, Request, UsageError};

use super::{arguments::Nodes, perform};

#[derive(Debug, Args)]
pub struct Fault {
    #[command(flatten)]
    pub nodes: Nodes,
    /// slow PERCENT, disk-full, disk-error, fsync-delay MS, clock SECONDS, power-loss, bit-flip, or
    /// none to remove all of them
    pub fault: String,
    /// The percentage or the time of the fault, such as 50, 20ms or -1h
    #[arg(allow_hyphen_values = true)]
    pub amount: Option<String>,
}

impl Fault {
    pub fn parsed(&self) -> Result<NodeFault, UsageError> {
        NodeFault::from_args(&Vec::from_iter([&self.fault].into_iter().chain(&self.amount)))
    }
}

pub async fn run(home: &Home, arguments: Fault) -> anyhow::Result<ExitCode> {
    arguments.nodes.selector.parse::<Selector>()?;
    let fault = arguments.parsed()?;
    let Nodes { selector, of } = arguments.nodes;
    perform(home, &of.cluster, Request::Fault { selector, fault }, of.json).await
}
