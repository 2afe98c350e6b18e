//! Decides how the next segment gets its zeros. Pure.
//!
//! Written zeros save time in each sync, and cost time for each byte. So the mean size of a record
//! decides: a few large records do not slow down the syncs of many small ones.
//!
//! # Invariant
//! The choice affects only speed. Both kinds of file read as zeros, also after a power loss.

use crate::util::simulated;

/// From this size on, the bytes of a record cost more than the metadata of its sync. On ext4 with a
/// journal, one writer loses calls without written zeros at 34 kB, and none at 64 KiB.
pub(super) const LARGE_RECORD_BYTES: usize = 48 << 10;

/// How a file gets its zeros.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Zeros {
    /// They are written. A later sync of a record then has no metadata to write.
    #[default]
    Written,
    /// The space is only allocated, as in etcd. That halves the bytes that the log writes.
    Allocated,
}

impl Zeros {
    /// Those of a new log. Tests start a thousand members of a debug build, which hardly write.
    pub(super) const FIRST: Self =
        if cfg!(debug_assertions) { Self::Allocated } else { Self::Written };
}

/// The records since the last choice.
#[derive(Debug, Default)]
pub(super) struct RecentRecords {
    count: usize,
    bytes: usize,
}

impl RecentRecords {
    pub(super) fn add(&mut self, record_bytes: usize) {
        self.count += 1;
        self.bytes += record_bytes;
    }

    /// Chooses the zeros that suit these records, and forgets them.
    pub(super) fn choose_zeros(&mut self) -> Zeros {
        let Self { count, bytes } = std::mem::take(self);
        let are_large = bytes / count.max(1) >= simulated::size(LARGE_RECORD_BYTES, 128);
        if are_large { Zeros::Allocated } else { Zeros::Written }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mean_size_since_the_last_choice_decides() {
        let mut recent = RecentRecords::default();
        let mut choice = |records: &[(usize, usize)]| {
            for &(count, bytes) in records {
                (0..count).for_each(|_| recent.add(bytes));
            }
            recent.choose_zeros()
        };
        assert_eq!(choice(&[(1000, 300), (10, 1 << 20)]), Zeros::Written);
        assert_eq!(choice(&[(100, 64 << 10), (1, 300)]), Zeros::Allocated);
        assert_eq!(choice(&[(1, 8000)]), Zeros::Written);
        assert_eq!(choice(&[]), Zeros::Written);
    }
}
