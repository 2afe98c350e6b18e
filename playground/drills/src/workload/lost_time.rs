//! The times in which the machine did not run a drill or its nodes, and what follows from them. Pure;
//! [`Clock`](super::Clock) measures them.
//!
//! # Invariant
//! The spans are in order and do not overlap, so time in which several processes waited counts once.

use std::ops::Range;

use history::record::Nanos;

/// A span of this length is a standstill; shorter ones only slow things down.
const STANDSTILL: Nanos = 250_000_000;
/// Less lost time than this explains no failure.
const HARMLESS: Nanos = 250_000_000;
/// Spans that are kept: those of hours on a busy machine.
const SPANS_MAX: usize = 100_000;

/// Spans of lost time.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct LostTime(Vec<Range<Nanos>>);

impl FromIterator<Range<Nanos>> for LostTime {
    fn from_iter<I: IntoIterator<Item = Range<Nanos>>>(spans: I) -> Self {
        let mut lost = Self::default();
        spans.into_iter().for_each(|span| lost.add(span));
        lost
    }
}

impl LostTime {
    pub fn add(&mut self, span: Range<Nanos>) {
        if span.is_empty() {
            return;
        }
        let first = self.0.partition_point(|it| it.end < span.start);
        let after = self.0.partition_point(|it| it.start <= span.end);
        let joined = self.0[first..after]
            .iter()
            .fold(span, |all, it| all.start.min(it.start)..all.end.max(it.end));
        self.0.splice(first..after, [joined]);
        if self.0.len() > SPANS_MAX {
            self.0.drain(..SPANS_MAX / 2);
        }
    }

    /// The same on a clock that starts later by this much.
    pub fn since(&self, origin: Nanos) -> Self {
        let moved = |at: Nanos| at.saturating_sub(origin);
        self.0.iter().map(|span| moved(span.start)..moved(span.end)).collect()
    }

    /// Only the long spans.
    pub fn standstills(&self) -> Self {
        self.0.iter().filter(|span| span.end - span.start >= STANDSTILL).cloned().collect()
    }

    fn parts(&self, from: Nanos, to: Nanos) -> impl Iterator<Item = Range<Nanos>> {
        let first = self.0.partition_point(|span| span.end <= from);
        let spans = self.0[first..].iter().take_while(move |span| span.start < to);
        spans.map(move |span| span.start.max(from)..span.end.min(to))
    }

    /// How much of this time was lost.
    pub fn within(&self, from: Nanos, to: Nanos) -> Nanos {
        self.parts(from, to).map(|span| span.end.saturating_sub(span.start)).sum()
    }

    /// Whether three quarters of this time were lost. Then the time limits of nodes and supervisor,
    /// which follow the wall clock, expire without a fault.
    pub fn is_too_slow(&self, from: Nanos, to: Nanos) -> bool {
        let lost = self.within(from, to);
        lost >= HARMLESS && lost >= to.saturating_sub(from) / 4 * 3
    }

    /// Whether the machine was too slow for `length` at some moment of this time.
    pub fn was_too_slow_for(&self, length: Nanos, from: Nanos, to: Nanos) -> bool {
        // One of the worst windows begins with a span.
        let is_enough = |lost: Nanos| lost >= length / 4 * 3;
        let lost = |start: Nanos| self.within(start, to.min(start + length));
        self.parts(from, to).any(|span| is_enough(lost(span.start)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    #[test]
    fn time_in_which_several_processes_waited_counts_once() {
        let lost: LostTime = [50..60, 10..20, 15..30, 30..35, 70..70, 80..90].into_iter().collect();
        assert_eq!(lost.0, [10..35, 50..60, 80..90]);
        assert_eq!((lost.within(0, 100), lost.within(20, 55), lost.within(55, 52)), (45, 20, 0));
        assert_eq!(lost.since(55).0, [0..5, 25..35]);
    }

    #[test]
    fn many_short_waits_are_too_slow_but_no_standstill() {
        let waits = |millis: Nanos| -> LostTime {
            (10..30).map(|tick| tick * 100 * MS..(tick * 100 + millis) * MS).collect()
        };
        assert!(waits(80).is_too_slow(1000 * MS, 3000 * MS));
        assert!(!waits(80).is_too_slow(0, 9000 * MS));
        assert!(waits(80).was_too_slow_for(1000 * MS, 0, 9000 * MS));
        assert!(!waits(60).was_too_slow_for(1000 * MS, 0, 9000 * MS));
        assert_eq!(waits(80).standstills(), LostTime::default());
        assert_eq!(waits(100).standstills().within(0, Nanos::MAX), 2000 * MS);
    }
}
