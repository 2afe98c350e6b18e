//! Measures how long single polls of tasks block the threads of clients.
//!
//! A thread switches tasks only between polls. So the longest poll is the longest time that one
//! request delayed the others of its thread.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use super::per_thread::PerThread;
use super::prometheus::histogram::Histogram;
use super::prometheus::page::Page;

/// The reported maximum covers this many slots of ten seconds, including the current one.
const SLOTS: u64 = 6;
const SLOT: Duration = Duration::from_secs(10);
/// Each slot packs its longest poll in microseconds into this many low bits, and its number above.
const LENGTH_BITS: u32 = 40;

/// Durations of polls. Client threads record them, any thread may read them.
#[derive(Debug)]
pub struct PollTimes {
    started: Instant,
    times: Histogram,
    longest: [AtomicU64; SLOTS as usize],
    /// Start of the running poll in microseconds since `started`; 0 if there is none.
    running_since: PerThread<AtomicU64>,
}

impl Default for PollTimes {
    fn default() -> Self {
        Self {
            started: Instant::now(),
            times: Histogram::doubling(0.0001, 16),
            longest: Default::default(),
            running_since: PerThread::default(),
        }
    }
}

impl PollTimes {
    /// Records the start of a poll.
    pub fn begin(&self, now: Instant) {
        let since = now.saturating_duration_since(self.started).as_micros();
        self.running_since
            .own()
            .store(u64::try_from(since).unwrap_or(u64::MAX).max(1), Ordering::Relaxed);
    }

    /// How long the oldest running poll has taken so far; `None` if there is none.
    pub fn so_far(&self, now: Instant) -> Option<Duration> {
        let all = self.running_since.all().map(|began| began.load(Ordering::Relaxed));
        let began = self.started + Duration::from_micros(all.filter(|began| *began > 0).min()?);
        Some(now.saturating_duration_since(began))
    }

    /// Records a poll that ended at `now`.
    pub fn observe(&self, now: Instant, took: Duration) {
        self.running_since.own().store(0, Ordering::Relaxed);
        self.times.observe(took);
        let number = self.slot(now);
        let length = u64::try_from(took.as_micros()).unwrap_or(u64::MAX) & ((1 << LENGTH_BITS) - 1);
        let value = number << LENGTH_BITS | length;
        let slot = &self.longest[(number % SLOTS) as usize];
        // The slot number is in the high bits, so this also replaces values of earlier slots.
        if slot.load(Ordering::Relaxed) < value {
            slot.fetch_max(value, Ordering::Relaxed);
        }
    }

    /// The longest poll of the last minute.
    pub fn longest(&self, now: Instant) -> Duration {
        let oldest = (self.slot(now) + 1).saturating_sub(SLOTS);
        let values = self.longest.iter().map(|slot| slot.load(Ordering::Relaxed));
        let recent = values.filter(|value| value >> LENGTH_BITS >= oldest);
        let lengths = recent.map(|value| value & ((1 << LENGTH_BITS) - 1));
        Duration::from_micros(lengths.max().unwrap_or(0))
    }

    fn slot(&self, now: Instant) -> u64 {
        now.saturating_duration_since(self.started).as_secs() / SLOT.as_secs()
    }

    /// Writes both metrics.
    pub fn write(&self, page: &mut Page) {
        self.times.write(
            page,
            "etcd_tui_debugging_client_thread_poll_duration_seconds",
            "How long single polls of tasks occupied a thread that serves clients.",
        );
        page.gauge(
            "etcd_tui_debugging_client_thread_longest_poll_seconds",
            "The longest poll on a thread that serves clients in the last minute.",
            self.longest(Instant::now()).as_secs_f64(),
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_poll_runs_from_begin_to_observe() {
        let times = PollTimes::default();
        let at = |seconds| times.started + Duration::from_secs(seconds);
        assert_eq!(times.so_far(at(1)), None);
        times.begin(at(2));
        assert_eq!(times.so_far(at(9)), Some(Duration::from_secs(7)));
        times.observe(at(9), Duration::from_secs(7));
        assert_eq!(times.so_far(at(10)), None);
    }

    #[test]
    fn the_longest_poll_expires_after_a_minute() {
        let times = PollTimes::default();
        let at = |seconds| times.started + Duration::from_secs(seconds);
        let ms = Duration::from_millis;
        assert_eq!(times.longest(at(0)), ms(0));
        times.observe(at(1), ms(700));
        times.observe(at(2), ms(30));
        times.observe(at(15), ms(80));
        assert_eq!(times.longest(at(15)), ms(700));
        assert_eq!(times.longest(at(59)), ms(700));
        assert_eq!(times.longest(at(60)), ms(80));
        // The same slot, a minute later.
        times.observe(at(61), ms(5));
        assert_eq!(times.longest(at(61)), ms(80));
        assert_eq!(times.longest(at(75)), ms(5));
        assert_eq!(times.longest(at(600)), ms(0));
    }
}
