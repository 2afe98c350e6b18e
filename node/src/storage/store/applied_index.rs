//! The applied position: the log index that the stored data corresponds to, and checksums of the
//! data.

use crate::state::mvcc::Revision;

use super::StoreError;
use super::cell::Checksums;

/// The format version of the applied state. Version 2 lacks the digest of the meta rows, and is read
/// as it is. Version 1 is rebuilt from snapshot and log.
pub(super) const VERSION: u8 = 3;

/// The log position whose effects are in the store.
///
/// Index 0 means "incomplete": a store that is being filled from a snapshot has it until the last
/// batch. If the process ends before that, the store is empty when it is opened again.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AppliedMark {
    /// Index of the last applied entry.
    pub index: u64,
    /// Term of the last applied entry.
    pub term: u64,
    /// The voters as of that entry.
    pub voters: Vec<u64>,
    /// The learners as of that entry.
    pub learners: Vec<u64>,
    /// Main revision of the key space as of that entry.
    pub kv_revision: i64,
    /// The compact revision of the key space, 0 if it was never compacted.
    pub compacted: i64,
}

/// The stored form, with additional fields for the store itself.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct StoredMark {
    pub(super) applied: AppliedMark,
    /// Revision up to which physical compaction is complete.
    pub(super) compacted: i64,
    /// The highest revision that was ever stored, even if it was compacted later.
    pub(super) last: Revision,
    pub(super) sums: Checksums,
    /// Wrapping sum of [`cell::row_digest`](super::cell::row_digest) of all cells of meta rows.
    pub(super) rows: u64,
}

impl StoredMark {
    pub(super) fn encode(&self) -> Vec<u8> {
        let applied = &self.applied;
        let mut out = vec![VERSION];
        for number in [applied.index, applied.term, self.sums.count, self.sums.bytes] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&self.sums.digest.to_le_bytes());
        for number in
            [applied.kv_revision, applied.compacted, self.compacted, self.last.main, self.last.sub]
        {
            out.extend_from_slice(&number.to_le_bytes());
        }
        for members in [&applied.voters, &applied.learners] {
            out.extend_from_slice(&(members.len() as u64).to_le_bytes());
            for member in members {
                out.extend_from_slice(&member.to_le_bytes());
            }
        }
        out.extend_from_slice(&self.rows.to_le_bytes());
        out
    }

    /// The mark, and whether it has the digest of the rows.
    pub(super) fn decode(bytes: &[u8]) -> Result<(Self, bool), StoreError> {
        let decoded = match bytes.split_first() {
            Some((2, rest)) => Self::fields(&[rest, &[0; 8]].concat()).map(|mark| (mark, false)),
            Some((&VERSION, rest)) => Self::fields(rest).map(|mark| (mark, true)),
            Some((&found, _)) => return Err(StoreError::OtherFormat(found)),
            None => None,
        };
        decoded.ok_or_else(|| StoreError::Damaged("the applied position is invalid".into()))
    }

    fn fields(rest: &[u8]) -> Option<Self> {
        let mut numbers = rest.chunks(8).map(|chunk| chunk.try_into().ok().map(u64::from_le_bytes));
        let mut next = || numbers.next().flatten();
        let mut mark = Self::default();
        mark.applied.index = next()?;
        mark.applied.term = next()?;
        mark.sums = Checksums { count: next()?, bytes: next()?, digest: next()? };
        mark.applied.kv_revision = next()? as i64;
        mark.applied.compacted = next()? as i64;
        mark.compacted = next()? as i64;
        mark.last = Revision { main: next()? as i64, sub: next()? as i64 };
        for members in [&mut mark.applied.voters, &mut mark.applied.learners] {
            for _ in 0..next()? {
                members.push(next()?);
            }
        }
        mark.rows = next()?;
        numbers.next().is_none().then_some(mark)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_is_decoded_unchanged_and_a_truncated_one_refused() {
        let mark = StoredMark {
            applied: AppliedMark {
                index: 7,
                term: 3,
                voters: vec![1, u64::MAX],
                learners: vec![9],
                kv_revision: 70,
                compacted: 60,
            },
            compacted: 50,
            last: Revision { main: 70, sub: 4 },
            sums: Checksums { count: 1, bytes: 2, digest: 3 },
            rows: 4,
        };
        let bytes = mark.encode();
        assert_eq!(StoredMark::decode(&bytes).unwrap(), (mark, true));
        for cut in 0..bytes.len() {
            assert!(StoredMark::decode(&bytes[..cut]).is_err(), "cut at {cut}");
        }
    }
}
