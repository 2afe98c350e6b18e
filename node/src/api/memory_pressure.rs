//! Decides when a member is too near its memory limit to take more data. Pure.
//!
//! The current version of every key is in memory. Below each limit a reserve stays free, for
//! requests, a restart and a catch-up. Memory in the reserve stops writes only if data is added or
//! if it lasts: a large read alone must not raise an alarm that an operator has to disarm.
//!
//! # Invariant
//! Between two measurements, no more bytes are admitted than fit in with all their copies.

use std::time::Duration;

use crate::util::memory_limit::MemoryUse;

/// What a restart or a catch-up takes beyond running (128 MiB), and some for requests.
const RESERVE_BYTES: u64 = 160 << 20;
/// Memory for each byte of a write: the request, its entry in the log, the key and its index.
const COPIES: u64 = 4;
/// Writes stop when this part of the reserve was written while the reserve is in use.
const GRACE_DIVISOR: u64 = 32;
/// Writes stop when the reserve is in use for this long.
const GRACE_TIME: Duration = Duration::from_secs(5);

/// The result of a measurement.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Headroom {
    Unlimited,
    /// This many bytes may be written before the next measurement.
    Bytes(u64),
    /// Writes are refused because of this limit.
    Exhausted(MemoryUse),
}

/// The part of a limit that is kept free: a third of a small one, a sixteenth of a large one.
pub fn reserve(limit: u64) -> u64 {
    RESERVE_BYTES.max(limit / 16).min(limit / 3)
}

/// The limit with the least room below its reserve, and that room.
pub fn tightest(uses: &[MemoryUse]) -> Option<(MemoryUse, u64)> {
    let room = |of: &MemoryUse| (of.limit - reserve(of.limit)).saturating_sub(of.used);
    uses.iter().map(|of| (*of, room(of))).min_by_key(|(_, room)| *room)
}

#[derive(Default)]
pub struct MemoryPressure {
    /// While the reserve is in use: since when, and the bytes written in that time.
    in_reserve: Option<(Duration, u64)>,
}

impl MemoryPressure {
    /// Takes a measurement, and the bytes that were `written` since the last one.
    pub fn observe(&mut self, uses: &[MemoryUse], written: u64, now: Duration) -> Headroom {
        let before = self.in_reserve.take();
        let Some((tightest, room)) = tightest(uses) else { return Headroom::Unlimited };
        let grace = reserve(tightest.limit) / GRACE_DIVISOR;
        if room > 0 {
            return Headroom::Bytes(grace + room / COPIES);
        }
        let (since, written) = before.map_or((now, 0), |(since, sum)| (since, sum + written));
        self.in_reserve = Some((since, written));
        if written >= grace || now >= since + GRACE_TIME {
            return Headroom::Exhausted(tightest);
        }
        Headroom::Bytes(grace - written)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::util::memory_limit::LimitKind;

    const MIB: u64 = 1 << 20;

    fn of_700(used: u64) -> MemoryUse {
        MemoryUse { kind: LimitKind::ControlGroup, used: used * MIB, limit: 700 * MIB }
    }

    fn exhausted(pressure: &mut MemoryPressure, used: u64, written: u64, second: u64) -> bool {
        let headroom = pressure.observe(&[of_700(used)], written, Duration::from_secs(second));
        headroom == Headroom::Exhausted(of_700(used))
    }

    #[test]
    fn the_reserve_follows_the_limit() {
        let reserves = [0, 150, 700, 2560, 16_000].map(|limit| reserve(limit * MIB) / MIB);
        assert_eq!(reserves, [0, 50, 160, 160, 1000]);
    }

    #[test]
    fn the_tightest_limit_counts() {
        let wide = MemoryUse { kind: LimitKind::Data, used: 900 * MIB, limit: 2000 * MIB };
        assert_eq!(tightest(&[wide, of_700(500)]), Some((of_700(500), 40 * MIB)));
        assert_eq!(MemoryPressure::default().observe(&[], 9, Duration::ZERO), Headroom::Unlimited);
    }

    #[test]
    fn a_short_peak_is_tolerated_and_a_lasting_one_is_not() {
        let pressure = &mut MemoryPressure::default();
        for (used, second) in [(650, 0), (650, 4), (300, 5), (650, 6), (650, 10)] {
            assert!(!exhausted(pressure, used, 1000, second), "{second}");
        }
        assert!(exhausted(pressure, 650, 0, 11));
        assert!(!exhausted(pressure, 500, 0, 12), "memory was freed");
    }

    #[test]
    fn a_writer_that_uses_all_it_is_allowed_leaves_most_of_the_reserve() {
        for limit in [100, 700, 8000].map(|limit| limit * MIB) {
            let (mut pressure, mut used, mut written) = (MemoryPressure::default(), 0, 0);
            let kind = LimitKind::Data;
            while let Headroom::Bytes(bytes) =
                pressure.observe(&[MemoryUse { kind, used, limit }], written, Duration::ZERO)
            {
                (used, written) = (used + bytes * COPIES, bytes);
            }
            let (free, reserve) = (limit - used, reserve(limit));
            assert!((reserve * 7 / 10..=reserve).contains(&free), "{limit}: {free}");
        }
    }
}
