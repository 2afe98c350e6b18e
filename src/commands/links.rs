//! `link`, `partition`, `isolate`, `bridge`, `heal`: faults of the network between nodes.
//!
//! Selectors like `leader` are resolved here, once for all links of a command, so that a change of
//! leader in the middle cannot split it. The supervisor gets the names of nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    process::ExitCode,
};

use clap::{Args, Subcommand};
use playground::{Home, PlaygroundError, link_selector::LinkSelector};
use protocol::{ClusterView, LinkFault, LinkView, Request};

use super::{
    arguments::{ClusterOption, Whole},
    perform, print_result, supervisor,
};

#[derive(Debug, Subcommand)]
pub enum NetworkFault {
    /// Cut all links between groups of nodes: 'leader|rest'
    Partition(Partition),
    /// Cut all links between nodes and the rest
    Isolate(Isolate),
    /// Cut two groups off from each other, but not from a third
    Bridge(Bridge),
    /// Cut, delay, slow down or break a single link: 'n1>n2' freeze
    Link(Link),
    /// Remove the faults of all links and calls
    Heal(Whole),
}

#[derive(Debug, Args)]
pub struct Link {
    /// The direction: 'n1>n2', 'leader>rest', or 'n1<>n2' for both; one end may be a client
    pub link: String,
    /// ok, freeze, reset, delay MS[±MS], rate KB_PER_SECOND, flap UP_MS/DOWN_MS
    #[arg(required = true, num_args = 1..=2, allow_negative_numbers = true)]
    pub fault: Vec<String>,
    #[command(flatten)]
    pub of: ClusterOption,
}

#[derive(Debug, Args)]
pub struct Partition {
    /// The groups, as 'leader|rest' or separate words: n2, n1,n3, leader, follower:2, minority,
    /// majority, rest
    #[arg(required = true)]
    pub sides: Vec<String>,
    #[command(flatten)]
    pub of: ClusterOption,
}

#[derive(Debug, Args)]
pub struct Bridge {
    /// A B via C: A and B are nodes or selectors that cannot reach each other, and C reaches both
    #[arg(required = true)]
    pub sides: Vec<String>,
    #[command(flatten)]
    pub of: ClusterOption,
}

#[derive(Debug, Args)]
pub struct Isolate {
    /// Nodes: n2 (or n1,n3), leader, follower, follower:2, followers, minority, majority; or clients
    pub selector: String,
    #[command(flatten)]
    pub of: ClusterOption,
}

pub async fn run(home: &Home, command: NetworkFault) -> anyhow::Result<ExitCode> {
    let (of, selector, fault) = match command {
        NetworkFault::Link(Link { link, fault, of }) => {
            (of, LinkSelector::link(&link)?, fault.join(" ").parse::<LinkFault>()?)
        }
        NetworkFault::Partition(Partition { sides, of }) => {
            (of, LinkSelector::partition(&sides)?, LinkFault::Freeze)
        }
        NetworkFault::Isolate(Isolate { selector, of }) => {
            (of, LinkSelector::isolate(&selector)?, LinkFault::Freeze)
        }
        NetworkFault::Bridge(Bridge { sides, of }) => (of, bridge(&sides)?, LinkFault::Freeze),
        NetworkFault::Heal(Whole { cluster, json }) => {
            return perform(home, cluster.name(), Request::Heal, json).await;
        }
    };
    let client = match supervisor(home, &of.cluster).await {
        Ok(client) => client,
        Err(error) => {
            selector.check_without_clients()?;
            return Err(error);
        }
    };
    let view = client.view().await?;
    let pairs = selector.resolve(&view)?;
    let earlier = earlier_faults(&view, &pairs);
    let mut targets: BTreeMap<String, Vec<String>> = BTreeMap::new();
    for (from, to) in pairs {
        targets.entry(from).or_default().push(to);
    }
    let mut messages = Vec::new();
    for (from, to) in targets {
        let request = Request::Link { from, to: to.join(","), fault };
        messages.extend(client.perform(request).await?);
    }
    if !earlier.is_empty() {
        let (links, heal) = (earlier.join(", "), advice::heal(&of.cluster));
        messages.push(format!("earlier faults stay: {links} ({heal} removes all)"));
    }
    print_result(home, &of.cluster, &messages, of.json).await
}

/// Faults of links other than `pairs`. They stay, so the network then differs from what the command
/// alone describes.
fn earlier_faults(view: &ClusterView, pairs: &BTreeSet<(String, String)>) -> Vec<String> {
    let is_target = |link: &LinkView| pairs.contains(&(link.from.clone(), link.to.clone()));
    let others = view.links.iter().chain(&view.client_links);
    let others = others.filter(|link| link.fault != LinkFault::Ok && !is_target(link));
    others.map(|link| format!("{}>{} {}", link.from, link.to, link.fault.state())).collect()
}

fn bridge(sides: &[String]) -> Result<LinkSelector, PlaygroundError> {
    match sides {
        [one, other, via, third] if via == "via" => LinkSelector::bridge(one, other, third),
        _ => Err(PlaygroundError::Usage(
            "usage: bridge A B via C, for example bridge n1 n2 via n3".to_owned(),
        )),
    }
}
