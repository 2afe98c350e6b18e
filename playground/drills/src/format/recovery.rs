//! Steps and conditions about backup, restore and the identity of a cluster.
//!
//! # Invariant
//! The text of each parses to the same value.

use std::fmt;

use protocol::{InitialClusterState, Request};

/// A step.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum RecoveryAction {
    /// Saves a snapshot beside the cluster's data.
    Backup,
    /// Creates a new cluster of all nodes from the latest backup. All nodes must be down.
    Restore { bump_revision: u64 },
    /// Gets a lost quorum back with the plan of the command `recover`.
    Recover,
    /// Turns the autopilot on or off.
    Autopilot(bool),
    /// Starts nodes without data with another cluster token.
    Bootstrap { nodes: String, state: InitialClusterState, token: String },
}

/// A condition that compares with the beginning of the drill.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum IdentityCondition {
    /// The cluster id of the nodes.
    ClusterId { same: bool, at: Option<String> },
    /// The member ids of the nodes.
    MemberId { same: bool, at: Option<String> },
    /// Whether revisions that steps have received are used again for other writes.
    Revision { back: bool },
}

const STATES: [InitialClusterState; 2] = [InitialClusterState::New, InitialClusterState::Existing];

impl RecoveryAction {
    /// Parses a step; `None` if it is another one.
    pub fn parse(word: &str, rest: &str) -> Option<Result<Self, String>> {
        let words: Vec<&str> = rest.split_whitespace().collect();
        let wrong = |example: &str| Err(format!("{word} {rest:?}: write it as in `{example}`"));
        Some(match (word, words.as_slice()) {
            ("backup", []) => Ok(Self::Backup),
            ("restore", []) => Ok(Self::Restore { bump_revision: 0 }),
            ("restore", ["bump", count]) => match count.parse() {
                Ok(bump_revision) if bump_revision > 0 => Ok(Self::Restore { bump_revision }),
                _ => wrong("restore bump 1000000"),
            },
            ("bootstrap", [nodes, state, token]) => {
                match STATES.into_iter().find(|known| known.as_str() == *state) {
                    Some(state) => Ok(Self::Bootstrap {
                        nodes: (*nodes).into(),
                        state,
                        token: (*token).into(),
                    }),
                    None => wrong("bootstrap {victim} new another-token"),
                }
            }
            ("recover", []) => Ok(Self::Recover),
            ("autopilot", [state @ ("on" | "off")]) => Ok(Self::Autopilot(*state == "on")),
            ("recover", _) => wrong("recover"),
            ("autopilot", _) => wrong("autopilot on"),
            ("backup", _) => wrong("backup"),
            ("restore", _) => wrong("restore"),
            ("bootstrap", _) => wrong("bootstrap {victim} new another-token"),
            _ => return None,
        })
    }

    /// The required capability.
    pub fn capability(&self) -> Option<&'static str> {
        match self {
            Self::Backup => None,
            Self::Recover => Some("restore"),
            Self::Autopilot(_) => Some("learner"),
            Self::Restore { bump_revision: 0 } => Some("restore"),
            Self::Restore { .. } => Some("restore.bump"),
            Self::Bootstrap { .. } => Some("proc.kill"),
        }
    }

    /// The selector of its nodes.
    pub fn nodes(&self) -> Option<&str> {
        match self {
            Self::Bootstrap { nodes, .. } => Some(nodes),
            _ => None,
        }
    }

    /// The request to the supervisor. `names` are the selected nodes.
    pub fn request(&self, names: &[String]) -> Request {
        match self {
            Self::Backup => Request::Backup,
            Self::Recover => Request::Recover,
            Self::Autopilot(is_on) => Request::Autopilot(*is_on),
            Self::Restore { bump_revision } => {
                Request::Restore { file: None, bump_revision: *bump_revision }
            }
            Self::Bootstrap { state, token, .. } => Request::Bootstrap {
                selector: names.join(","),
                state: *state,
                token: token.clone(),
            },
        }
    }
}

impl fmt::Display for RecoveryAction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Backup => f.write_str("backup"),
            Self::Recover => f.write_str("recover"),
            Self::Autopilot(is_on) => write!(f, "autopilot {}", if *is_on { "on" } else { "off" }),
            Self::Restore { bump_revision: 0 } => f.write_str("restore"),
            Self::Restore { bump_revision } => write!(f, "restore bump {bump_revision}"),
            Self::Bootstrap { nodes, state, token } => {
                write!(f, "bootstrap {nodes} {} {token}", state.as_str())
            }
        }
    }
}

impl IdentityCondition {
    /// Parses a condition; `None` if it is another one.
    pub fn parse(words: &[&str]) -> Option<Self> {
        let (same, at) = match words {
            ["revision", "back"] => return Some(Self::Revision { back: true }),
            ["revision", "onward"] => return Some(Self::Revision { back: false }),
            [_, same @ ("same" | "other")] => (*same == "same", None),
            [_, same @ ("same" | "other"), "at", nodes @ ..] if !nodes.is_empty() => {
                (*same == "same", Some(nodes.join(" ")))
            }
            _ => return None,
        };
        match words.first() {
            Some(&"cluster-id") => Some(Self::ClusterId { same, at }),
            Some(&"member-id") => Some(Self::MemberId { same, at }),
            _ => None,
        }
    }

    /// The selector of its nodes.
    pub fn nodes(&self) -> Option<&str> {
        match self {
            Self::ClusterId { at, .. } | Self::MemberId { at, .. } => at.as_deref(),
            Self::Revision { .. } => None,
        }
    }
}

impl fmt::Display for IdentityCondition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (word, same, at) = match self {
            Self::Revision { back: true } => return f.write_str("revision back"),
            Self::Revision { back: false } => return f.write_str("revision onward"),
            Self::ClusterId { same, at } => ("cluster-id", same, at),
            Self::MemberId { same, at } => ("member-id", same, at),
        };
        write!(f, "{word} {}", if *same { "same" } else { "other" })?;
        at.as_ref().map_or(Ok(()), |nodes| write!(f, " at {nodes}"))
    }
}

#[cfg(test)]
mod tests {
    use super::super::action::Action;

    #[test]
    fn printing_and_parsing_are_inverse() {
        let lines = [
            "backup",
            "restore",
            "restore bump 1000",
            "recover",
            "autopilot on",
            "autopilot off",
            "bootstrap {victim} existing another",
            "check cluster-id other",
            "await cluster-id same at {victim} within 5s",
            "check member-id other at n1,n2",
            "check revision back",
            "check revision onward",
        ];
        for line in lines {
            assert_eq!(line.parse::<Action>().unwrap().to_string(), line);
        }
    }

    #[test]
    fn an_invalid_step_is_refused_with_an_example() {
        let table = [
            ("backup now", "`backup`"),
            ("restore bump 0", "restore bump 1000000"),
            ("restore yesterday", "`restore`"),
            ("bootstrap n1 old token", "new another-token"),
            ("check revision sideways", "conditions are:"),
            ("check cluster-id same at", "conditions are:"),
        ];
        for (line, part) in table {
            let error = line.parse::<Action>().unwrap_err();
            assert!(error.contains(part), "{line}: {error}");
        }
    }
}
