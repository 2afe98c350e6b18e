//! What a diagnosis needs besides the polls: the evidence of plans, and the state of each host.
//!
//! Invariant: it holds only facts. What could not be found out is absent.

use hosts::Condition;

use super::Evidence;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Examination {
    pub evidence: Evidence,
    /// By the name of the member.
    pub conditions: Vec<(String, Condition)>,
    pub rivals: Vec<Rival>,
    /// The voters that refuse a token which another one accepts.
    pub refusing_tokens: Vec<String>,
    /// Whether the revision before the present one can be read, and whether the first one can.
    pub has_history: Option<bool>,
    pub has_all_history: Option<bool>,
    /// The quota of each member that reports one, in bytes.
    pub quotas: Vec<(String, i64)>,
    /// The number of voters that the cluster is remembered to have had.
    pub voters_before: usize,
}

/// A present or former member that serves a second cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Rival {
    pub name: String,
    pub revision: Option<i64>,
}

impl Examination {
    pub fn condition(&self, name: &str) -> Option<&Condition> {
        self.conditions.iter().find(|(own, _)| own == name).map(|(_, condition)| condition)
    }
}
