//! Risks: what a user must accept before a step runs.
//!
//! Invariant: a [`RiskKind`] holds the facts that were confirmed, so consent does not cover a risk whose
//! facts have changed.

use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Risk {
    pub kind: RiskKind,
    /// For the prompt.
    pub text: String,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum RiskKind {
    /// Writes stop without `targets`, because the voters `absent` are not proven to serve.
    Outage {
        targets: Vec<String>,
        absent: Vec<String>,
    },
    RemovesServing(u64),
    Compaction,
    NewCluster {
        source: String,
        losses: Vec<String>,
    },
    /// The assumption that this member of the old cluster is off and stays off.
    StaysOff(String),
    /// The assumption that this member has its data.
    HasData(String),
    /// The assumption that these are all the members.
    UnconfirmedMembers(Vec<String>),
    /// A learner is added at these peer URLs, whose host does not respond.
    DeadAddress(Vec<String>),
    /// The members' data differs without a majority, and that of these members is kept.
    KeepsDataOf(Vec<String>),
    /// These members are removed, and no other one is proven to have their keys.
    GivesUpDataOf(Vec<String>),
    /// The new host with this site has the data of this member, which is moved aside.
    ClearsHost(String, hosts::Ids),
    /// The cluster that a backup was taken from may serve beside the restored one.
    OriginMayServe,
    /// The pod of this member may not come back as it is.
    Pod(String, hosts::Hazard),
    /// These pods may bootstrap an empty cluster.
    EmptyMajority(Vec<String>),
    /// These are the only pods behind the Service.
    LastReady(Vec<String>),
    WipesRunning(String),
    /// The plan cannot be resumed after an interruption.
    NotSaved,
}

impl RiskKind {
    /// Whether a command line accepts it by naming the command. The UI prompts for these too.
    pub fn is_implied(&self) -> bool {
        matches!(self, Self::RemovesServing(_) | Self::Compaction)
    }

    /// Whether it is asked before the first step, and not only before the one that it is about. By then
    /// a member would be removed.
    pub fn is_asked_early(&self) -> bool {
        match self {
            // The steps before it may make the other pods ready.
            Self::Pod(_, hosts::Hazard::WaitsFor(_) | hosts::Hazard::RestoresSnapshot) => false,
            Self::DeadAddress(_) | Self::ClearsHost(..) | Self::Pod(..) => true,
            _ => false,
        }
    }

    /// Whether a resumed plan keeps the consent.
    pub fn is_saved(&self) -> bool {
        matches!(self, Self::StaysOff(_))
    }

    /// Whether it is an outage that was foreseen by someone who knew these voters to be absent.
    pub fn is_outage_without(&self, known: &[String]) -> bool {
        matches!(self, Self::Outage { absent, .. } if absent.iter().all(|name| known.contains(name)))
    }
}

/// Each text once: first what is lost, then outages, then assumptions.
pub fn statements(risks: &[Risk]) -> Vec<&str> {
    let mut ordered = Vec::from_iter(risks);
    ordered.sort_by_key(|risk| match risk.kind {
        RiskKind::NewCluster { .. }
        | RiskKind::GivesUpDataOf(_)
        | RiskKind::KeepsDataOf(_)
        | RiskKind::Compaction => 0,
        RiskKind::ClearsHost(..) | RiskKind::WipesRunning(_) | RiskKind::RemovesServing(_) => 1,
        RiskKind::Outage { .. } => 2,
        _ => 3,
    });
    let mut texts = Vec::new();
    for risk in ordered {
        if !texts.contains(&risk.text.as_str()) {
            texts.push(risk.text.as_str());
        }
    }
    texts
}

/// All risks as one text, without the last full stop.
pub fn describe(risks: &[Risk]) -> String {
    Vec::from_iter(statements(risks).into_iter().map(text::capitalized)).join(". ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_loss_comes_first_and_a_shared_assumption_once() {
        let risks = [
            (RiskKind::StaysOff("a".into()), "off"),
            (RiskKind::StaysOff("b".into()), "off"),
            (RiskKind::Compaction, "lost"),
        ];
        assert_eq!(
            describe(&risks.map(|(kind, text)| Risk { kind, text: text.into() })),
            "Lost. Off"
        );
    }
}
