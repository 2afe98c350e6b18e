//! What polling finds out.

use client::Failure;
use client::members::{Alarm, Member, MemberStatus};

/// One result of polling the members.
#[derive(Clone, Debug, PartialEq)]
pub enum PollResult {
    Status {
        endpoint: String,
        rtt_us: u64,
        outcome: Result<MemberStatus, Failure>,
    },
    /// Whether a member that reports a leader answered a linearizable read.
    LinearizableRead {
        endpoint: String,
        answered: bool,
    },
    Members {
        from: u64,
        members: Vec<Member>,
    },
    Alarms(Vec<Alarm>),
    /// The latency of a read through the best endpoint, in microseconds.
    ReadLatency {
        linearizable: bool,
        outcome: Result<u64, Failure>,
    },
    /// Every endpoint has answered or timed out.
    RoundEnded,
}
