//! Faults of a node's disk, clock, speed and power: entries of the palette.
//!
//! The supervisor reports which faults the nodes' program supports. The others stay listed, with
//! the reason.

use super::Entry;
use super::dialog::Question;
use super::nodes::{effect_on, entry};
use super::operation::Operation;
use crate::cluster::shared::Shared;
use operations::cluster::quorum::{Consequence, MemberAction, Severity};
use protocol::{NodeAction, NodeFault};

/// The faults that the palette offers.
const FAULTS: [NodeFault; 6] = [
    NodeFault::Slow { percent: 50 },
    NodeFault::DiskFull,
    NodeFault::FsyncDelay { ms: 200 },
    NodeFault::ClockOffset { seconds: 3_600 },
    NodeFault::PowerLoss,
    NodeFault::None,
];

fn about(fault: NodeFault) -> String {
    match fault {
        NodeFault::Slow { percent } => format!("frozen for {percent} % of the time"),
        NodeFault::DiskFull => "writes fail because the disk is full".to_owned(),
        NodeFault::FsyncDelay { ms } => format!("every fsync of its log takes {ms} ms longer"),
        NodeFault::DiskError => "writes to its log fail".to_owned(),
        NodeFault::PowerLoss => "the process dies, and unsynced data is lost".to_owned(),
        NodeFault::ClockOffset { seconds } => format!("its wall clock is {seconds} s ahead"),
        NodeFault::BitFlip => "one bit of its log is flipped".to_owned(),
        NodeFault::None => "remove its faults".to_owned(),
    }
}

/// The palette's entries; none before the supervisor has reported what it supports.
pub fn entries(shared: &Shared) -> Vec<Entry> {
    if shared.cluster.view.capabilities.is_empty() {
        return Vec::new();
    }
    let nodes = shared.cluster.node_names();
    let of_node = |fault: NodeFault, node: &String| {
        let operation = Operation::Fault { node: node.clone(), fault };
        entry(shared, operation.to_string(), about(fault), operation)
    };
    FAULTS.iter().flat_map(|fault| nodes.iter().map(|node| of_node(*fault, node))).collect()
}

pub fn refusal(shared: &Shared, fault: NodeFault) -> Option<String> {
    shared.supervisor_refusal().or_else(|| shared.missing_capability(fault.capability()?))
}

pub fn question(shared: &Shared, node: &str, fault: NodeFault) -> Question {
    // A slow member, or one with a wrong clock, still answers.
    let ends = matches!(fault, NodeFault::DiskFull | NodeFault::DiskError | NodeFault::PowerLoss);
    let effect = match shared.cluster.row(node).filter(|_| ends) {
        Some(row) => effect_on(shared, MemberAction::Node(NodeAction::Kill), &row),
        None => Consequence::new(Severity::Harmless, "it serves more slowly; writes continue"),
    };
    let lines = vec![
        format!("{node}: {}.", about(fault)),
        format!("`fault {node} none` in the palette removes the fault, and so does a restart."),
        effect.sentence,
    ];
    Question { title: format!("{fault} at {node}?"), lines, severity: effect.severity }
}
