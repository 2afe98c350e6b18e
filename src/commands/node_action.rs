//! `kill`, `stop`, `start`, `restart`, `pause`, `resume`, `wipe`: one action on the selected nodes.

use std::process::ExitCode;

use clap::Subcommand;
use playground::Home;
use protocol::Request;
use protocol::selector::Selector;

use super::{arguments::Nodes, perform};

#[derive(Debug, Subcommand)]
pub enum NodeAction {
    /// Kill nodes with SIGKILL, like a crash
    Kill(Nodes),
    /// Stop nodes with SIGTERM
    Stop(Nodes),
    /// Start stopped nodes
    Start(Nodes),
    /// Restart nodes one after the other
    Restart(Nodes),
    /// Freeze nodes with SIGSTOP
    Pause(Nodes),
    /// Continue paused nodes
    Resume(Nodes),
    /// Move the data of stopped nodes aside
    Wipe(Nodes),
}

impl NodeAction {
    fn parts(self) -> (protocol::NodeAction, Nodes) {
        match self {
            Self::Kill(nodes) => (protocol::NodeAction::Kill, nodes),
            Self::Stop(nodes) => (protocol::NodeAction::Stop, nodes),
            Self::Start(nodes) => (protocol::NodeAction::Start, nodes),
            Self::Restart(nodes) => (protocol::NodeAction::Restart, nodes),
            Self::Pause(nodes) => (protocol::NodeAction::Pause, nodes),
            Self::Resume(nodes) => (protocol::NodeAction::Resume, nodes),
            Self::Wipe(nodes) => (protocol::NodeAction::Wipe, nodes),
        }
    }
}

pub async fn run(home: &Home, action: NodeAction) -> anyhow::Result<ExitCode> {
    let (action, nodes) = action.parts();
    // A malformed selector is wrong usage, whether or not the cluster runs.
    nodes.selector.parse::<Selector>()?;
    perform(home, &nodes.of.cluster, Request::Act { action, selector: nodes.selector }).await
}
