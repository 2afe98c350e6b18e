//! Known bugs that a test can put back into the production code, to prove that it finds them.
//!
//! Invariant: outside of this crate's unit tests, [`is_planted`] is the constant `false`. A bug is
//! planted for one thread, so tests that run at the same time do not see it.

/// A bug that can be planted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A configuration change is applied before its commit index is on disk.
    ChangeNotSaved,
    /// A leader removes itself from two voters, and goes on answering reads.
    RemovedLeaderReads,
    /// The only voter campaigns while its disk still writes entries.
    CampaignBeforeSync,
    /// A leader renews leases without confirming that it still leads.
    RenewalUnconfirmed,
    /// A new leader renews leases before it has applied the entries of earlier terms.
    LessorPromotedEarly,
    /// A member refuses every peer that is not in its member list.
    UnknownLeaderRefused,
    /// Readers of the store do not notice that a snapshot replaces it.
    BackupDuringInstall,
    /// An applied state that is ahead of the log is rebuilt.
    LogBehindState,
    /// Segments that are missing between the snapshot and the log are not noticed.
    GapInLogUnnoticed,
    /// The log is not held for the receiver of a snapshot.
    SnapshotLoop,
    /// A compaction is applied in one round with the writes before it.
    CompactionSharesRound,
}

#[cfg(test)]
thread_local! {
    static PLANTED: std::cell::Cell<Option<Bug>> = const { std::cell::Cell::new(None) };
}

/// Plants `bug` on this thread, instead of the one before.
#[cfg(test)]
pub fn plant(bug: Option<Bug>) {
    PLANTED.set(bug);
}

/// Whether a test has planted `bug` on this thread.
#[cfg(test)]
pub fn is_planted(bug: Bug) -> bool {
    PLANTED.get() == Some(bug)
}

/// No bug is planted in the program.
#[cfg(not(test))]
pub const fn is_planted(_: Bug) -> bool {
    false
}
