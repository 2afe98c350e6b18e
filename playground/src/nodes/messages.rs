//! Orders, events and effects of [`Nodes`](super::Nodes).

use std::time::Duration;

use crate::{
    exit_reason::ExitReason,
    probe::{QuorumRead, Report},
};

/// An order of a user.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Order {
    /// Start the process.
    Start,
    /// SIGTERM, and SIGKILL after [`STOP_GRACE`](super::STOP_GRACE).
    Stop,
    /// SIGKILL.
    Kill,
    /// Stop, then start, one node after the other.
    Restart,
    /// SIGSTOP.
    Pause,
    /// SIGCONT.
    Resume,
}

/// An event of the process of one epoch.
#[derive(Clone, Debug, PartialEq)]
pub enum NodeEvent {
    /// The process was started.
    Spawned {
        /// Its pid.
        pid: u32,
    },
    /// The process could not be started.
    SpawnFailed {
        /// The reason, in one sentence.
        why: String,
    },
    /// The process has ended.
    Exited(ExitReason),
    /// A probe has ended; `None` if it was not answered.
    Probed(Option<Box<Report>>),
    /// A round of linearizable reads has ended.
    QuorumReadDone(QuorumRead),
    /// A timer that was requested by [`NodeEffect::Timer`].
    TimerFired,
}

/// A signal to a process.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
#[allow(missing_docs, reason = "the names are those of the signals")]
pub enum Signal {
    Term,
    Kill,
    Stop,
    Continue,
}

/// An action that the supervisor must carry out.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum NodeEffect {
    /// Start a process for this epoch.
    Spawn {
        /// The node.
        node: String,
        /// The epoch that its events must carry.
        epoch: u64,
    },
    /// Signal the node's process.
    Signal {
        /// The node.
        node: String,
        /// The signal.
        signal: Signal,
    },
    /// Send [`NodeEvent::TimerFired`] at this time.
    Timer {
        /// The node.
        node: String,
        /// The epoch the event must carry.
        epoch: u64,
        /// The time.
        at: Duration,
    },
    /// Add an event to the cluster's log.
    Note {
        /// The node it is about; `None` for the cluster.
        node: Option<String>,
        /// One clause.
        text: String,
        /// What it means.
        kind: protocol::EventKind,
    },
}

/// Properties of a node that do not depend on its process.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the names are etcd's")]
pub struct Identity {
    pub name: String,
    pub client_url: String,
    pub peer_url: String,
    pub log_path: String,
    /// Known from an earlier run.
    pub member_id: Option<u64>,
}
