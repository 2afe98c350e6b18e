//! Decides the health of a cluster: what its clients can do, and why.
//!
//! The supervisor (`ps`, `ls`, `--json`, drills) and the terminal UI collect [`Facts`] in different ways, and
//! show the [`Health`] that follows from them.
//!
//! # Invariants
//! - Only a member that has stopped ([`Seen::Lost`]) counts as a loss. One that cannot be reached from here,
//!   or whose status this user may not read, is [`Seen::Unseen`].
//! - An answered linearizable read proves a quorum, whatever else is unknown.
//! - A cluster with unseen members is never `healthy`.
//!
//! [`rules`] has the limits of single metrics, for members that serve.
//!
//! Pure: no clock, no network. Ages are arguments.

pub mod rules;
mod sentence;
pub mod sides;
#[cfg(test)]
mod tests;

use std::time::Duration;

use serde::{Deserialize, Serialize};

/// How long an answered read proves a quorum. Reads are made once a second.
const PROOF_FOR: Duration = Duration::from_secs(3);

/// What clients can do.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum State {
    /// Reads and writes work, every voter takes part, and one may fail. A cluster of one voter is
    /// healthy, too: it was made without redundancy.
    Healthy,
    /// Reads and writes work. Some voters cannot be seen from here, so how many may fail is not
    /// known.
    Working,
    /// Reads and writes work, voters are lost, and at least one more may fail.
    Degraded,
    /// Reads and writes work, and the next loss stops them.
    AtRisk,
    /// There is a quorum, but an alarm makes the cluster refuse writes.
    WritesRefused,
    /// Enough voters answer, but there is no leader: requests wait for an election.
    NoLeader,
    /// Too few voters are left: writes and linearizable reads fail.
    NoQuorum,
    /// The members form two clusters or have two versions of the data, and clients may reach either.
    Split,
    /// The state cannot be determined from here.
    #[default]
    Unknown,
}

impl State {
    /// Every state.
    pub const ALL: [Self; 9] = [
        Self::Healthy,
        Self::Working,
        Self::Degraded,
        Self::AtRisk,
        Self::WritesRefused,
        Self::NoLeader,
        Self::NoQuorum,
        Self::Split,
        Self::Unknown,
    ];

    /// The word in tables, JSON and drill files.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Working => "working",
            Self::Degraded => "degraded",
            Self::AtRisk => "at-risk",
            Self::WritesRefused => "writes-refused",
            Self::NoLeader => "no-leader",
            Self::NoQuorum => "no-quorum",
            Self::Split => "split",
            Self::Unknown => "unknown",
        }
    }

    /// The same for people, on a screen.
    pub fn label(self) -> &'static str {
        match self {
            Self::AtRisk => "at risk",
            Self::WritesRefused => "writes refused",
            Self::NoLeader => "no leader",
            Self::NoQuorum => "no quorum",
            Self::Unknown => "unknown from here",
            _ => self.as_str(),
        }
    }
}

/// What is known about one voter.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub enum Seen {
    /// It answers, and has contact with the leader if there is one.
    Serves,
    /// It does not serve: its process has ended or is suspended, it does not answer, or it has lost contact
    /// with the quorum.
    Lost,
    /// Unknown, with the reason: it was never reached, or this user may not read its status.
    Unseen(String),
}

/// A voter of the most recent member list.
#[derive(Clone, Debug, Eq, PartialEq, Serialize, Deserialize)]
pub struct Voter {
    /// Its name in sentences.
    pub name: String,
    /// Whether it serves.
    pub seen: Seen,
}

/// An alarm that is raised.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Alarm {
    /// `NOSPACE` or `CORRUPT`.
    pub kind: String,
    /// The member it names.
    pub member: String,
}

/// The facts that decide the health.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Facts {
    /// All voters.
    pub voters: Vec<Voter>,
    /// Whether a leader is known.
    pub led: bool,
    /// Time since a linearizable read was last answered.
    pub read: Option<Duration>,
    /// Alarms of the whole cluster.
    pub alarms: Vec<Alarm>,
}

/// The state of a cluster, and the reason in one sentence.
#[derive(Clone, Debug, Default, Eq, PartialEq, Serialize, Deserialize)]
pub struct Health {
    /// What clients can do.
    pub state: State,
    /// Why, and what may still fail.
    pub reason: String,
}

/// The size of a quorum.
pub fn quorum(voters: usize) -> usize {
    voters / 2 + 1
}

impl Facts {
    /// What follows from the facts.
    pub fn health(&self) -> Health {
        let state = self.state();
        Health { state, reason: self.sentence(state) }
    }

    /// Number of serving voters.
    pub fn serving(&self) -> usize {
        self.voters.iter().filter(|voter| voter.seen == Seen::Serves).count()
    }

    fn lost(&self) -> usize {
        self.voters.iter().filter(|voter| voter.seen == Seen::Lost).count()
    }

    fn unseen(&self) -> usize {
        self.voters.len() - self.serving() - self.lost()
    }

    fn state(&self) -> State {
        let (total, serving) = (self.voters.len(), self.serving());
        let quorum = quorum(total);
        let proven = self.led && self.read.is_some_and(|age| age < PROOF_FOR);
        if total == 0 {
            // The voters are not known, and a read still needs most of them.
            let read = self.read.is_some_and(|age| age < PROOF_FOR);
            return match (self.alarms.is_empty(), read) {
                (false, _) => State::WritesRefused,
                (true, true) => State::Working,
                (true, false) => State::Unknown,
            };
        }
        if serving < quorum && !proven {
            return match total - self.lost() < quorum {
                true => State::NoQuorum,
                false if serving > 0 && !self.led => State::NoLeader,
                false => State::Unknown,
            };
        }
        if !self.led {
            return State::NoLeader;
        }
        if !self.alarms.is_empty() {
            return State::WritesRefused;
        }
        if self.unseen() > 0 || serving < quorum {
            return State::Working;
        }
        match serving - quorum {
            0 if total > 1 => State::AtRisk,
            _ if serving == total => State::Healthy,
            _ => State::Degraded,
        }
    }
}
