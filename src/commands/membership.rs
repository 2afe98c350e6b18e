//! `replace`, `grow`, `shrink`: membership changes of a cluster.
//!
//! They take a while, so the events of the cluster are printed to standard error meanwhile.

use std::process::ExitCode;

use clap::Args;
use playground::Home;
use playground::spec::ClusterSpec;
use protocol::selector::Selector;
use protocol::{ClusterView, Request};

use super::{
    arguments::{ClusterName, Nodes},
    interrupt::or_interrupted,
    supervisor,
};
use crate::output;

#[derive(Debug, Args)]
pub struct Resize {
    #[command(flatten)]
    pub cluster: ClusterName,
    /// Number of nodes after the change [default: the next odd number]
    #[arg(short, long, value_name = "N", allow_negative_numbers = true)]
    pub nodes: Option<usize>,
}

pub async fn replace(home: &Home, nodes: Nodes) -> anyhow::Result<ExitCode> {
    nodes.selector.parse::<Selector>()?;
    change(home, &nodes.of.cluster, Request::Replace { selector: nodes.selector }).await
}

pub async fn grow(home: &Home, arguments: Resize) -> anyhow::Result<ExitCode> {
    let Resize { cluster, nodes } = arguments;
    nodes.map(ClusterSpec::check_count).transpose()?;
    change(home, cluster.name(), Request::Grow { nodes }).await
}

pub async fn shrink(home: &Home, arguments: Resize) -> anyhow::Result<ExitCode> {
    let Resize { cluster, nodes } = arguments;
    nodes.map(ClusterSpec::check_count).transpose()?;
    change(home, cluster.name(), Request::Shrink { nodes }).await
}

/// Performs a membership change and prints its progress.
async fn change(home: &Home, cluster: &str, request: Request) -> anyhow::Result<ExitCode> {
    let client = supervisor(home, cluster).await?;
    let before = client.view().await?;
    let mut events = client.subscribe(before.event_seq).await?;
    let done = or_interrupted(client.perform(request.clone()), || continues(&before, &request));
    tokio::pin!(done);
    // The latest event is held back: it may be the outcome, which is printed below.
    let mut latest = None;
    let outcome = loop {
        tokio::select! {
            // Events first, so that the outcome is printed last.
            biased;
            Some(event) = events.recv() => {
                if let Some(earlier) = latest.replace(event) {
                    output::print_error(&line(&earlier));
                }
            }
            outcome = &mut done => break outcome,
        }
    };
    let text = match &outcome {
        Ok(lines) => lines.join("; "),
        Err(error) => error.to_string(),
    };
    if let Some(event) = latest.filter(|event| !text.contains(&event.text)) {
        output::print_error(&line(&event));
    }
    output::print_lines(&outcome?)?;
    Ok(ExitCode::SUCCESS)
}

/// The message after Ctrl-C: the change continues, and how to undo it.
fn continues(before: &ClusterView, request: &Request) -> String {
    let cluster = &before.cluster;
    let nodes = before.nodes.len().to_string();
    let undo = match request {
        Request::Grow { .. } => Some(advice::shrink_to(&nodes, cluster)),
        Request::Shrink { .. } => Some(advice::grow_to(&nodes, cluster)),
        _ => None,
    };
    let undo = undo.map(|undo| format!(", {undo} undoes it when it is done"));
    format!(
        "the cluster continues the change; {} shows its state{}, {} stops the cluster",
        advice::ps(cluster),
        undo.unwrap_or_default(),
        advice::down(cluster)
    )
}

fn line(event: &protocol::ClusterEvent) -> String {
    match &event.node {
        Some(node) => format!("  {node} {}", event.text),
        None => format!("  {}", event.text),
    }
}
