//! Faults of links: partitions, and what they do to the quorum. A client is an end of links like a
//! node, but has none to other clients, and none of its links counts for the quorum.
//!
//! A change that cuts links is confirmed by the user. Slowing a link down and removing faults is
//! done at once.

use super::dialog::Question;
use crate::cluster::partition_effect::{Network, consequence};
use crate::cluster::shared::Shared;
use operations::cluster::Cluster;
use operations::cluster::quorum::{Consequence, Severity};
use protocol::{LinkFault, Request, Role};

/// New states of directed links.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LinkChange {
    /// What the user calls it, such as `isolate n1`.
    pub title: String,
    /// From, to, and the new state.
    pub links: Vec<(String, String, LinkFault)>,
}

impl LinkChange {
    /// Nothing passes between the sides of `n1|n2,n3`.
    pub fn partition(cluster: &Cluster, typed: &str) -> Result<Self, String> {
        let (nodes, clients) = (cluster.node_names(), cluster.client_names());
        let usage = || "write two sides, such as n1|n2,n3".to_owned();
        let (left, right) = typed.split_once('|').ok_or_else(usage)?;
        let side = |text: &str| -> Result<Vec<String>, String> {
            let side = text.split(',').map(|name| name.trim().to_owned());
            let side: Vec<String> = side.filter(|name| !name.is_empty()).collect();
            match side.iter().find(|name| !nodes.contains(name) && !clients.contains(name)) {
                Some(unknown) if !clients.is_empty() => Err(format!(
                    "unknown node or client {unknown}; the clients are {}",
                    clients.join(", ")
                )),
                Some(unknown) => Err(format!("there is no node {unknown}; write n1|n2,n3")),
                None if side.is_empty() => Err(usage()),
                None => Ok(side),
            }
        };
        let (left, right) = (side(left)?, side(right)?);
        if let Some(both) = left.iter().find(|name| right.contains(name)) {
            return Err(format!("{both} is on both sides"));
        }
        let pairs = left.iter().flat_map(|a| right.iter().map(move |b| (a, b)));
        let pairs = pairs.filter(|(a, b)| nodes.contains(a) || nodes.contains(b));
        let links = pairs.flat_map(|(a, b)| {
            [(a.clone(), b.clone(), LinkFault::Freeze), (b.clone(), a.clone(), LinkFault::Freeze)]
        });
        let links: Vec<_> = links.collect();
        if links.is_empty() {
            return Err("clients have no links to each other: name a node on one side".to_owned());
        }
        Ok(Self { title: format!("partition {typed}"), links })
    }

    /// A node or a client cut off from all other nodes; `None` if there are none.
    pub fn isolation(cluster: &Cluster, node: &str) -> Option<Self> {
        let mut others = cluster.node_names();
        others.retain(|name| name != node);
        let change = Self::partition(cluster, &format!("{node}|{}", others.join(","))).ok()?;
        Some(Self { title: format!("isolate {node}"), ..change })
    }

    /// `n1 n2 via n3`: two sides that are both connected to a third.
    pub fn bridge(cluster: &Cluster, typed: &str) -> Result<Self, String> {
        let sides = typed.split(" via ").next().unwrap_or_default().trim();
        let change = Self::partition(cluster, &sides.replacen(' ', "|", 1));
        let change = change.map_err(|_| "write two sides and the third, such as n1 n2 via n3");
        Ok(Self { title: format!("bridge {typed}"), ..change? })
    }

    pub fn is_harmless(&self) -> bool {
        let cuts = |fault: LinkFault| fault.is_cut() || matches!(fault, LinkFault::Flap { .. });
        !self.links.iter().any(|(.., fault)| cuts(*fault))
    }

    pub fn requests(self) -> Vec<Request> {
        let request = |(from, to, fault)| Request::Link { from, to, fault };
        self.links.into_iter().map(request).collect()
    }
}

/// Why links cannot be changed; `None` if they can.
pub fn refusal(shared: &Shared) -> Option<String> {
    if !shared.session.local {
        let up = advice::first_up();
        return Some(format!("links between nodes can be cut in a cluster started here ({up})"));
    }
    shared.supervisor_refusal().or_else(|| shared.missing_capability("link"))
}

/// The voters and their links now.
fn network(shared: &Shared) -> Network {
    let rows = shared.cluster.rows();
    let voters = rows.iter().filter(|row| row.voter);
    let cut = shared.cluster.view.links.iter().filter(|link| link.fault.is_cut());
    Network {
        voters: voters.clone().count(),
        healthy: voters.filter(|row| row.healthy()).map(|row| row.name.clone()).collect(),
        leader: rows.iter().find(|row| row.role == Role::Leader).map(|row| row.name.clone()),
        cut: cut.map(|link| (link.from.clone(), link.to.clone())).collect(),
    }
}

pub fn question(shared: &Shared, change: &LinkChange) -> Question {
    let before = network(shared);
    let mut after = before.clone();
    let mut flaps = false;
    for (from, to, fault) in &change.links {
        after.cut.retain(|(f, t)| (f, t) != (from, to));
        // The effect of a flapping link is that of its frozen phase.
        let flapping = matches!(fault, LinkFault::Flap { .. });
        flaps |= flapping;
        if fault.is_cut() || flapping {
            after.cut.push((from.clone(), to.clone()));
        }
    }
    let what = match change.links.as_slice() {
        _ if flaps => "The link opens and freezes in turn.".to_owned(),
        [(from, to, LinkFault::Reset)] => format!(
            "The link from {from} to {to} is reset: connections break, and new ones are refused."
        ),
        [(from, to, _)] => format!(
            "The link from {from} to {to} freezes: what is sent waits, and nothing is lost."
        ),
        links => {
            format!("{} directed links freeze: nothing passes between the sides.", links.len())
        }
    };
    let undo = "h on the screen Links heals all links. Processes and data are not touched.";
    let clients = shared.cluster.client_names();
    let of_client =
        |(from, to, _): &(String, String, _)| clients.contains(from) || clients.contains(to);
    let effect = match change.links.iter().all(of_client) {
        true => Consequence::new(
            Severity::Harmless,
            "the quorum is not affected: other clients continue",
        ),
        false => consequence(&before, &after),
    };
    let sentence = match flaps {
        true => format!("while it is frozen: {}", effect.sentence),
        false => effect.sentence,
    };
    Question {
        title: format!("{}?", change.title),
        lines: vec![what, undo.to_owned(), sentence],
        severity: effect.severity,
    }
}
