//! What a log holds, what is wrong with it, and the record that commits all of it.
//!
//! Invariant: no patch is offered for a log whose damage it would hide.

use std::fmt;

use prost::Message;

use crate::record::{self, WORD};
use crate::{HardState, SnapshotMarker, TermStart, Tip};

/// A place in a segment at which valid records end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct End {
    pub segment: String,
    pub offset: u64,
}

impl fmt::Display for End {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "byte {} of {}", self.offset, self.segment)
    }
}

/// The first thing that is wrong with a log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum Damage {
    /// A write that was interrupted. etcd drops it when it starts.
    #[error("the log ends with an incomplete write at {0}")]
    TornTail(End),
    /// etcd takes it for the end of the log, and forgets the entries after it.
    #[error("the log has a hole at {end}, and committed entries up to {commit} follow it")]
    Hole { end: End, commit: u64 },
    /// A segment before the last one ends early, or a segment is empty.
    #[error("the log breaks off at {0}")]
    Cut(End),
    #[error("the log has a wrong checksum at {0}")]
    Checksum(End),
    #[error("the log has an unreadable record at {0}")]
    Malformed(End),
    #[error("the log continues with that of another member at {0}")]
    OtherMember(End),
    #[error("the log lacks the segment before {before}")]
    MissingSegment { before: String },
    #[error("the log lacks the entries {first} to {last}")]
    MissingEntries { first: u64, last: u64 },
}

/// Bytes to write over those at an offset of a segment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Patch {
    pub segment: String,
    pub offset: u64,
    pub bytes: Vec<u8>,
}

/// The valid part of a log.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Summary {
    pub member_id: Option<u64>,
    pub cluster_id: Option<u64>,
    /// All zeros if the log has none.
    pub hard_state: HardState,
    /// Of the last entry that was not overwritten, or of a snapshot that replaced the log.
    pub last_index: u64,
    /// `None` if the segments that were read hold no entry: read an earlier one too.
    pub last_term: Option<u64>,
    /// Where each term begins among the entries that were read, after the last gap.
    pub terms: Vec<TermStart>,
    /// In the order of the log.
    pub snapshots: Vec<SnapshotMarker>,
    pub damage: Option<Damage>,
    /// `None` if no segment was read.
    pub end: Option<End>,
    /// The checksum of the last valid record.
    pub(crate) chain: u32,
    pub(crate) trail: crate::Trail,
}

impl Summary {
    /// Whether the log has no damage, or only a torn tail, which etcd repairs by itself.
    pub fn is_usable(&self) -> bool {
        matches!(self.damage, None | Some(Damage::TornTail(_)))
    }

    /// The snapshot from which etcd starts. A marker counts once its index is committed.
    pub fn snapshot(&self) -> Option<SnapshotMarker> {
        let committed = self.snapshots.iter().filter(|it| it.index <= self.hard_state.commit);
        committed.max_by_key(|it| it.index).copied()
    }

    /// The end of the log, for [`crate::rank`]. `None` if the last term is unknown.
    pub fn tip(&self) -> Option<Tip> {
        Some(Tip {
            term: self.last_term?,
            index: self.last_index,
            terms: self.terms.clone(),
            committed: self.trail.clone(),
        })
    }

    /// The record that raises the commit index to the last index, for a copy of the log from which
    /// `etcd --force-new-cluster` starts: that discards the entries above the commit index, although
    /// a leader may have acknowledged them.
    ///
    /// `None` if all entries are committed, and if the log [is not usable](Self::is_usable).
    pub fn commit_record(&self) -> Option<Patch> {
        let End { segment, offset } = self.end.clone()?;
        if !self.is_usable() || self.hard_state.commit >= self.last_index {
            return None;
        }
        let mut state = HardState { commit: self.last_index, ..self.hard_state };
        // Entries are written before the hard state of their term.
        if let Some(term) = self.last_term.filter(|term| *term > state.term) {
            (state.term, state.vote) = (term, 0);
        }
        let mut chain = self.chain;
        let mut bytes = record::frame(record::STATE, state.encode_to_vec(), &mut chain);
        // A length of zero ends the log before the remains of a torn write.
        bytes.extend([0; WORD]);
        Some(Patch { segment, offset, bytes })
    }
}
