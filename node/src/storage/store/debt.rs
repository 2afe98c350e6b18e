//! Decides when writes wait for a step of compaction. Pure.
//!
//! Without that, history could grow to the quota although it is compacted.
//!
//! # Invariant
//! A compaction scans four bytes for each byte that is written meanwhile. Only freed bytes count in
//! advance, so the writes that need not wait take less space than was freed.

use crate::util::simulated;

/// Encoded size of the records that a step reads.
const STEP_BYTES: usize = 1 << 20;
const SCANNED_PER_WRITTEN: i64 = 4;
/// Steps that a write waits for at most, after a pause or a large write.
const OWED_STEPS_MAX: i64 = 8;

pub(super) fn step_bytes() -> u64 {
    simulated::size(STEP_BYTES, 800) as u64
}

/// Bytes that a compaction has to scan before the next write; negative while it is ahead.
#[derive(Default)]
pub(super) struct Debt(i64);

impl Debt {
    pub(super) fn is_due(&self) -> bool {
        self.0 >= step_bytes() as i64
    }

    pub(super) fn add_write(&mut self, bytes: u64) {
        let most = OWED_STEPS_MAX * step_bytes() as i64;
        self.0 = most.min(self.0 + SCANNED_PER_WRITTEN * bytes as i64);
    }

    pub(super) fn add_step(&mut self, scanned: u64, freed: u64) {
        let least = self.0.min(0) - freed as i64;
        self.0 = least.max(self.0 - scanned.max(step_bytes()) as i64);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_freed_bytes_spare_later_writes_the_wait() {
        let writes_until_due = |freed| {
            let mut debt = Debt::default();
            debt.add_step(40 << 20, freed);
            (1..).find(|_| {
                debt.add_write(1 << 20);
                debt.is_due()
            })
        };
        assert_eq!([0, 8 << 20, 40 << 20].map(writes_until_due), [1, 3, 11].map(Some));
    }
}
