//! Tells the clients when to send their next call.
//!
//! Without a rate, that is after each answer. With a rate, a thread releases the calls of the
//! [`Schedule`] one by one, and the next free client takes the oldest. tokio's timers are too coarse
//! for this: their steps of 1 ms would be a large part of a latency.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;

use crate::schedule::Schedule;

/// Calls that are planned for the end of the run may still be taken this long after it.
const LATE_MAX: Duration = Duration::from_millis(100);
/// Shortest pause of the thread. Calls that are planned within it are released together.
const PAUSE_MIN: Duration = Duration::from_micros(50);
/// Longest pause, after which the thread notices that the run was stopped.
const PAUSE_MAX: Duration = Duration::from_millis(50);

/// The clock of a run. Times are since its start.
#[derive(Debug)]
pub struct Pacer {
    duration: Duration,
    schedule: Option<Schedule>,
    began: OnceLock<Instant>,
    /// When the user stopped the run before its end.
    stopped: OnceLock<Instant>,
    /// One permit for each call that was released and not taken.
    due: Semaphore,
    taken: AtomicU64,
}

impl Pacer {
    pub fn new(duration: Duration, rate: Option<u32>) -> Arc<Self> {
        Arc::new(Self {
            duration,
            schedule: rate.map(Schedule::new),
            began: OnceLock::new(),
            stopped: OnceLock::new(),
            due: Semaphore::new(0),
            taken: AtomicU64::new(0),
        })
    }

    /// Starts the run.
    ///
    /// # Errors
    /// If the thread cannot be started.
    pub fn begin(self: &Arc<Self>) -> io::Result<()> {
        self.began.get_or_init(Instant::now);
        if let Some(schedule) = self.schedule {
            let pacer = self.clone();
            thread::Builder::new()
                .name("pacer".to_owned())
                .spawn(move || pacer.release(schedule))?;
        }
        Ok(())
    }

    fn release(&self, schedule: Schedule) {
        // A late timer would count as latency.
        os::process::sharpen_timers();
        let mut released = 0;
        while !self.is_stopped() {
            let now = self.elapsed();
            let due = schedule.count_before((now + Duration::from_nanos(1)).min(self.duration));
            self.due.add_permits(usize::try_from(due - released).unwrap_or(0));
            released = due;
            if now >= self.duration + LATE_MAX {
                break;
            }
            let next = match schedule.start(released) {
                start if start < self.duration => start,
                _ => self.duration + LATE_MAX,
            };
            thread::sleep(next.saturating_sub(now).clamp(PAUSE_MIN, PAUSE_MAX));
        }
        self.due.close();
    }

    /// The start of the caller's next call; `None` at the end of the run. With a rate it is the
    /// planned start, which may be long ago if all clients were waiting for answers.
    pub async fn next(&self) -> Option<Duration> {
        let Some(schedule) = self.schedule else {
            let now = self.elapsed();
            return (now < self.duration && !self.is_stopped()).then_some(now);
        };
        self.due.acquire().await.ok()?.forget();
        Some(schedule.start(self.taken.fetch_add(1, Relaxed)))
    }

    /// Ends the run early: clients get no more calls.
    pub fn stop(&self) {
        self.stopped.get_or_init(Instant::now);
        self.due.close();
    }

    pub fn is_stopped(&self) -> bool {
        self.stopped.get().is_some()
    }

    /// Whether calls are still sent.
    pub fn is_running(&self) -> bool {
        self.elapsed() < self.duration && !self.is_stopped()
    }

    pub fn has_rate(&self) -> bool {
        self.schedule.is_some()
    }

    /// Whether the first call may have been sent.
    pub fn has_begun(&self) -> bool {
        self.began.get().is_some()
    }

    /// Time since the start of the run; zero before it.
    pub fn elapsed(&self) -> Duration {
        self.began.get().map_or(Duration::ZERO, Instant::elapsed)
    }

    /// How long calls were sent: the whole duration, or less if the run was stopped.
    pub fn sending_time(&self) -> Duration {
        let (Some(began), Some(stopped)) = (self.began.get(), self.stopped.get()) else {
            return self.duration;
        };
        stopped.saturating_duration_since(*began).min(self.duration)
    }

    /// Planned calls that no client could take before the end. Only true after it.
    pub fn unsent(&self) -> u64 {
        match self.schedule.filter(|_| self.is_stopped()) {
            // A stop leaves no time to take the newest ones.
            Some(schedule) => schedule
                .count_before(self.sending_time().saturating_sub(LATE_MAX))
                .saturating_sub(self.taken.load(Relaxed)),
            None => self.due.available_permits() as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn every_planned_call_is_taken_once_or_reported() {
        let pacer = Pacer::new(Duration::from_millis(50), Some(2000));
        pacer.begin().unwrap();
        let mut starts = Vec::new();
        while let Some(start) = pacer.next().await {
            assert!(start <= pacer.elapsed(), "not before its time");
            starts.push(start);
        }
        assert_eq!(starts.len() as u64 + pacer.unsent(), 100);
        assert!(starts.is_sorted());
    }

    #[test]
    fn calls_are_reported_if_the_thread_runs_only_after_the_end() {
        let pacer = Pacer::new(Duration::from_millis(50), Some(2000));
        pacer.began.set(Instant::now() - Duration::from_secs(1)).unwrap();
        pacer.release(Schedule::new(2000));
        assert_eq!(pacer.unsent(), 100);
    }

    #[test]
    fn the_calls_just_before_a_stop_do_not_count_as_unsent() {
        for (taken, unsent) in [(998, 0), (500, 400)] {
            let (pacer, now) = (Pacer::new(Duration::from_secs(10), Some(1000)), Instant::now());
            pacer.began.set(now).unwrap();
            pacer.stopped.set(now + Duration::from_secs(1)).unwrap();
            pacer.taken.store(taken, Relaxed);
            pacer.due.add_permits(1000 - taken as usize);
            assert_eq!(pacer.unsent(), unsent);
        }
    }

    #[tokio::test]
    async fn a_stopped_run_gives_no_more_calls() {
        for rate in [None, Some(10)] {
            let pacer = Pacer::new(Duration::from_secs(1000), rate);
            pacer.begin().unwrap();
            assert!(pacer.next().await.is_some());
            pacer.stop();
            assert_eq!(pacer.next().await, None);
            assert!(pacer.sending_time() < Duration::from_secs(1000));
        }
    }
}
