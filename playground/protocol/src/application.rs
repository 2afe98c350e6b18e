//! The applications that can use a cluster during a drill, and the report of one.
//!
//! Each application is a few small clients, such as three that compete for a lock. The crate
//! `drills` runs them; [`ApplicationReport`] is its state at one moment, or at the end.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::timeline::FeedLine;

/// The applications there are.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
#[allow(missing_docs, reason = "see `about`")]
pub enum ApplicationKind {
    Lock,
    FencedLock,
    Discovery,
    Configuration,
    Election,
}

impl ApplicationKind {
    /// Every application.
    pub const ALL: [Self; 5] =
        [Self::Lock, Self::FencedLock, Self::Discovery, Self::Configuration, Self::Election];

    /// The name in drill files and on the command line.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Lock => "lock",
            Self::FencedLock => "fenced-lock",
            Self::Discovery => "discovery",
            Self::Configuration => "configuration",
            Self::Election => "election",
        }
    }

    /// What its clients do.
    pub fn about(self) -> &'static str {
        match self {
            Self::Lock => "three clients take turns at a resource that accepts any writer",
            Self::FencedLock => {
                "three clients take turns at a resource that rejects outdated fencing tokens"
            }
            Self::Discovery => {
                "three instances register under leases, and two consumers keep a list of them"
            }
            Self::Configuration => {
                "two editors change a key by compare-and-swap, and three consumers watch it"
            }
            Self::Election => {
                "three candidates, each connected to its own member, and an observer of the leader"
            }
        }
    }

    /// The guarantee that must hold whatever happens to the cluster.
    pub fn claim(self) -> &'static str {
        match self {
            Self::Lock => {
                "no client gets the lock while another client's lease is valid (what a holder \
                 does after its lease has expired is not covered)"
            }
            Self::FencedLock => {
                "the resource accepts no older token after a newer one, and no update is lost"
            }
            Self::Discovery => {
                "no instance leaves a list while its lease is valid, and in the end every list \
                 has exactly the live instances"
            }
            Self::Configuration => {
                "every consumer receives every version once and in order, and no edit of an \
                 outdated version is accepted"
            }
            Self::Election => {
                "leaders follow one another in the order of revisions, and no candidate is \
                 elected while another leader's lease is valid"
            }
        }
    }
}

impl fmt::Display for ApplicationKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

impl FromStr for ApplicationKind {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        Self::ALL.into_iter().find(|kind| kind.as_str() == text).ok_or_else(|| {
            let names = Self::ALL.map(Self::as_str).join(", ");
            format!("unknown application {text:?}: use one of {names}")
        })
    }
}

impl TryFrom<String> for ApplicationKind {
    type Error = String;

    fn try_from(text: String) -> Result<Self, String> {
        text.parse()
    }
}

impl From<ApplicationKind> for String {
    fn from(kind: ApplicationKind) -> Self {
        kind.as_str().into()
    }
}

/// State of a client process.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum ClientState {
    /// It runs.
    #[default]
    Running,
    /// It does nothing and receives nothing, as during a long garbage collection.
    Paused,
    /// It has ended without cleaning up.
    Crashed,
}

impl ClientState {
    /// Written before what the client does; empty for a running client.
    pub fn prefix(self) -> &'static str {
        match self {
            Self::Running => "",
            Self::Paused => "paused: ",
            Self::Crashed => "crashed: ",
        }
    }
}

/// One client of an application.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ClientReport {
    /// Its name, such as `holder` or `editor 1`.
    pub name: String,
    /// Whether it runs.
    pub state: ClientState,
    /// Whether it has what the clients compete for: the lock, the leadership, a registration.
    pub active: bool,
    /// What it is doing.
    pub text: String,
}

/// An application at one moment, or at the end.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct ApplicationReport {
    /// Its name, as in [`ApplicationKind::as_str`].
    pub application: String,
    /// What its clients do.
    pub about: String,
    /// The guarantee that must hold.
    pub claim: String,
    /// In a fixed order.
    pub clients: Vec<ClientReport>,
    /// State outside the cluster, such as the resource that a lock protects.
    pub outside: Option<String>,
    /// Counters.
    pub facts: Vec<Counter>,
    /// Broken guarantees, each with its proof.
    pub violations: Vec<String>,
    /// What did not settle after the cluster was healed.
    pub unmet: Option<String>,
    /// Why the guarantee may be broken in this drill, if it may.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub excused: Option<String>,
    /// Important events, in order.
    pub happened: Vec<FeedLine>,
}

/// A counter of an application.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Counter {
    /// What it counts.
    pub name: String,
    /// Its value now.
    pub count: u64,
    /// For counts that go up and down: the highest value so far.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub most: Option<u64>,
}

impl fmt::Display for Counter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.name, self.count)?;
        self.most.map_or(Ok(()), |most| write!(f, " (at most {most})"))
    }
}

impl ApplicationReport {
    /// Whether the guarantee was kept, in one sentence.
    pub fn verdict(&self) -> String {
        match (self.violations.first(), &self.unmet) {
            (Some(violation), _) if let Some(why) = &self.excused => {
                format!("guarantee broken, as expected here ({why}): {violation}")
            }
            (Some(violation), _) => format!("guarantee broken: {violation}"),
            (None, Some(unmet)) => format!("did not settle: {unmet}"),
            (None, None) => "guarantee kept".into(),
        }
    }

    /// Whether the guarantee was kept, or did not have to be.
    pub fn is_well(&self) -> bool {
        self.held() || self.excused.is_some()
    }

    /// Whether no guarantee was broken and everything settled.
    pub fn held(&self) -> bool {
        self.violations.is_empty() && self.unmet.is_none()
    }

    /// All counters in one line.
    pub fn counts(&self) -> String {
        self.facts.iter().map(Counter::to_string).collect::<Vec<_>>().join(", ")
    }
}
