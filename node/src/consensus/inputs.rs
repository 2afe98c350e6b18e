//! Messages between the threads of consensus: inputs of the raft loop, jobs for the write-ahead log
//! and for the apply thread, requests to stop the server, and counters that other threads read.

use std::sync::atomic::AtomicU64;

use proto::peer::frame;
use raft::eraftpb::{ConfChange, ConfState, Entry, Message, SnapshotMetadata};
use tokio::sync::oneshot;

use super::catch_up::Hold;
use super::core::{FollowerProgress, Persist};
use super::log_keeper::Prune;
use super::proposals::Proposal;

/// An input of the raft loop.
pub enum Input {
    /// A command or membership change that a client sent to this member.
    Propose(Proposal),
    /// A command that is valid only while this member leads the given term.
    ProposeInTerm {
        term: u64,
        proposal: Proposal,
    },
    /// A linearizable read at this member needs a read index; the answer carries this number.
    Read(u64),
    /// A validated raft message.
    Message(Message),
    /// A frame of another member that is not a raft message.
    Frame {
        from: u64,
        frame: frame::Kind,
    },
    /// The write-ahead log has made the record with this number durable.
    Persisted(u64),
    /// The state machine has applied everything up to this index.
    Applied(u64),
    /// The state machine has accepted a committed configuration change, or refused it (`None`).
    Change {
        change: Option<ConfChange>,
        done: crossbeam_channel::Sender<Option<ConfState>>,
    },
    /// Entries that were read from the log on disk; none if that has failed.
    Fetched(Vec<Entry>),
    /// The log on disk has no entries up to this index any more.
    LogReleased(u64),
    /// The log, or a member with damaged data, needs a new snapshot.
    SnapshotWanted,
    /// The snapshot at this index cannot be read.
    SnapshotDamaged(u64),
    /// A new snapshot is complete, and has its marker in the log.
    SnapshotBuilt(SnapshotMetadata),
    /// A snapshot could not be made; it is requested again when needed.
    SnapshotFailed,
    /// Whether a snapshot reached a member.
    SnapshotSent {
        member: u64,
        ok: bool,
    },
    /// Messages to a member were lost.
    Unreachable(u64),
    /// The process of a member has ended, as far as its connections tell.
    ProcessEnded(u64),
    /// It is this member's turn to replace a leader whose process has ended.
    ReplaceLeader,
    /// Transfer leadership to a member.
    Transfer(u64),
    /// Replication progress of all members; empty unless this member is the leader.
    Inspect(oneshot::Sender<Vec<FollowerProgress>>),
    Stop,
}

/// A job for the thread of the write-ahead log.
pub enum LogJob {
    Persist(Persist),
    /// A snapshot is complete, or installed: write its marker. `size` is that of its own file.
    Snapshot {
        meta: SnapshotMetadata,
        size: u64,
        is_installed: bool,
    },
    /// Read about `bytes` of entries for a follower.
    Fetch {
        from: u64,
        bytes: u64,
    },
    /// Decide whether a snapshot is due, and delete segments that nobody needs. Sent at each tick.
    Trim(Vec<Hold>),
    /// Old snapshots were removed.
    Pruned(Prune),
    Stop,
}

/// A job for the apply thread.
pub enum ApplyJob {
    Entries(Vec<Entry>),
    Install(SnapshotMetadata),
    /// Make a snapshot of the current state.
    Snapshot,
    Stop,
}

/// Requests that this server stops, with the reason: this member was removed from the cluster, it
/// lost entries that it had acknowledged, or its applied state is damaged.
#[derive(Clone, Debug)]
pub struct StopReason(pub String);

/// The current leader and term, as this member sees them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Leadership {
    pub leader: u64,
    pub term: u64,
    pub is_leader: bool,
    /// There is no leader, but the fast failover is about to elect one.
    pub expects_leader: bool,
}

/// Counters of the raft loop that other threads read.
#[derive(Default)]
pub struct Progress {
    /// Copies from [`Leadership`] for every call of a client, which take no lock.
    pub leader: AtomicU64,
    pub term: AtomicU64,
    pub commit: AtomicU64,
    pub last_index: AtomicU64,
    pub pending_proposals: AtomicU64,
    pub leader_changes: AtomicU64,
    pub transferee: AtomicU64,
    /// Ticks of a leader that came more than one heartbeat interval late.
    pub late_heartbeats: AtomicU64,
    /// ReadIndex requests that had to be repeated.
    pub slow_reads: AtomicU64,
}
