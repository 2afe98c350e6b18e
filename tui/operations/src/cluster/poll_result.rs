//! What polling finds out.

use crate::certificates::Certificate;
use client::Failure;
use client::members::{Alarm, Member, MemberStatus};

/// One result of polling the members.
#[derive(Clone, Debug, PartialEq)]
pub enum PollResult {
    /// A member has keys of the v2 API.
    HasV2Keys,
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
    /// Why a member did not list the members.
    NoMembers(Failure),
    Alarms(Vec<Alarm>),
    NoAlarms(Failure),
    /// The endpoint has not answered Status, or a linearizable read, for longer than is usual.
    Overdue {
        endpoint: String,
        is_read: bool,
    },
    /// The cluster has lost what it had committed: its revision before, and now.
    Restored {
        before: i64,
        now: i64,
    },
    Certificates(Vec<Certificate>),
    /// The latency of a read through the best endpoint, in microseconds.
    ReadLatency {
        linearizable: bool,
        outcome: Result<u64, Failure>,
    },
    /// Every endpoint has answered, or the time of the round is over.
    RoundEnded,
}
