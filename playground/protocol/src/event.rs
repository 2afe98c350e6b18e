//! One entry of a cluster's event log.

use serde::{Deserialize, Serialize};

/// An event of the cluster or of one node, such as an election or the end of a process.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct ClusterEvent {
    /// Number of the event, from 1.
    pub seq: u64,
    /// Time in milliseconds since 1970.
    pub unix_ms: u64,
    /// The node it is about; `None` for the whole cluster.
    pub node: Option<String>,
    /// A clause whose subject is the node: `is ready`.
    pub text: String,
    /// What it means. Supervisors of earlier releases do not say.
    #[serde(default, skip_serializing_if = "EventKind::is_plain")]
    pub kind: EventKind,
}

/// What an event means to a program, which never reads its text.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum EventKind {
    /// A process was killed or has ended by itself, or something could not be done.
    Failure,
    /// A snapshot was saved.
    Backup,
    /// Any other, also a kind of a later release.
    #[default]
    #[serde(other)]
    Plain,
}

impl EventKind {
    fn is_plain(&self) -> bool {
        *self == Self::Plain
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_of_earlier_and_later_releases_are_read() {
        let kind = |more: &str| {
            let json = format!(r#"{{"seq":1,"unix_ms":2,"node":null,"text":"x"{more}}}"#);
            serde_json::from_str::<ClusterEvent>(&json).unwrap().kind
        };
        let kinds = ["", r#","kind":"new""#, r#","kind":"failure""#].map(kind);
        assert_eq!(kinds, [EventKind::Plain, EventKind::Plain, EventKind::Failure]);
    }
}
