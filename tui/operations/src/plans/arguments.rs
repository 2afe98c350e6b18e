//! What a user can choose in a plan, and why a plan cannot be opened with it.
//!
//! Invariant: only the prompt of the UI parses text; commands pass an [`Argument`].

use client::Failure;

use super::Keep;
use crate::session::Backup;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Argument {
    Keep(Keep),
    /// The path, image or version of an upgrade.
    Program(String),
    /// Where a recovery takes its data from, and its first member.
    Source {
        backup: Option<Backup>,
        member: Option<String>,
    },
    Newcomer {
        name: String,
        peer_urls: Vec<String>,
    },
    PeerUrls(Vec<String>),
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PlanError {
    #[error("cannot reach {cluster}: {failure}")]
    Unreachable { cluster: String, failure: Failure },
    #[error("unknown member {name} (members: {})", members.join(", "))]
    UnknownMember { name: String, members: Vec<String> },
    #[error("{0} has this name or URL already: choose another")]
    Taken(String),
    #[error(
        "a recovery from another source has already begun: finish it with `recover` alone, or start over with --anew"
    )]
    Begun,
    /// A value that cannot be used, with what to write.
    #[error("{0}")]
    Invalid(String),
    #[error("this plan has no such argument")]
    Unexpected,
}
