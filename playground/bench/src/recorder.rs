//! Counts the results of calls: latencies of each operation, errors by kind.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;

use crate::latency::Latencies;

/// Kinds of errors that are counted separately; an error may contain text that always differs.
const KINDS_MAX: usize = 20;

/// The calls that were answered in one second.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub struct Second {
    pub calls: u64,
    /// Unknown without calls.
    pub p99_us: Option<f64>,
    /// The share of the processors' time that the host of a virtual machine took, if it is known.
    pub stolen: Option<f64>,
}

/// The results so far. Times are since the start of the run.
#[derive(Debug, Default)]
pub struct Recorder {
    /// In the order of the workload's operations.
    pub operations: Vec<Latencies>,
    pub errors: BTreeMap<String, u64>,
    /// Whether a call failed because the database is full.
    pub is_full: bool,
    /// When the last call ended.
    pub last: Duration,
    /// When the last call was answered.
    pub last_answer: Duration,
    /// When the current time without an answer began, and the longest one before it.
    gap_began: Duration,
    longest_gap: Duration,
    /// The longest time without an answer after each kill of the leader.
    pub failovers: Vec<Duration>,
    /// The compactions during the run, each with its defragmentations.
    pub compactions: u64,
    /// The stolen time of the machine at the start, and at the end of each second.
    pub stolen: Vec<Option<Duration>>,
    /// The seconds before that of the last answer, and the latencies in that one.
    seconds: Vec<Second>,
    second: Latencies,
}

impl Recorder {
    pub fn new(operations: usize) -> Self {
        let operations = (0..operations).map(|_| Latencies::default()).collect();
        Self { operations, ..Self::default() }
    }

    /// A call of this operation that started, or should have started, at `start`.
    pub fn answered(&mut self, operation: usize, start: Duration, now: Duration) {
        (self.last, self.last_answer) = (now, now);
        while (self.seconds.len() as u64) < now.as_secs() {
            self.seconds.push(self.last_second());
            self.second.clear();
        }
        self.second.record(now.saturating_sub(start));
        if let Some(latencies) = self.operations.get_mut(operation) {
            latencies.record(now.saturating_sub(start));
        }
    }

    fn last_second(&self) -> Second {
        let calls = self.second.count();
        Second { calls, p99_us: (calls > 0).then(|| self.second.quantile_us(0.99)), stolen: None }
    }

    /// The whole seconds of a run in which calls were sent for this time.
    pub fn seconds(&self, length: Duration) -> Vec<Second> {
        let mut seconds = [&self.seconds[..], &[self.last_second()]].concat();
        seconds.resize(length.as_secs() as usize, Second::default());
        for (second, ends) in seconds.iter_mut().zip(self.stolen.windows(2)) {
            second.stolen =
                ends[0].zip(ends[1]).map(|(from, to)| to.saturating_sub(from).as_secs_f64());
        }
        seconds
    }

    /// Calls that failed for the same reason.
    pub fn failed(&mut self, kind: &str, calls: u64, now: Duration) {
        self.last = now;
        let is_new = !self.errors.contains_key(kind);
        let kind = if is_new && self.errors.len() >= KINDS_MAX { "other errors" } else { kind };
        *self.errors.entry(kind.to_owned()).or_default() += calls;
    }

    /// An answer has come. `at` is at most the end of sending: after that, none is to be expected.
    pub fn end_gap(&mut self, at: Duration) {
        (self.longest_gap, self.gap_began) = (self.gap(at), at);
    }

    /// The longest time without an answer since [`Recorder::reset_gap`], also if it still lasts.
    pub fn gap(&self, now: Duration) -> Duration {
        self.longest_gap.max(now.saturating_sub(self.gap_began))
    }

    pub fn reset_gap(&mut self) {
        self.longest_gap = Duration::ZERO;
    }

    pub fn calls(&self) -> u64 {
        self.operations.iter().map(Latencies::count).sum()
    }

    pub fn error_count(&self) -> u64 {
        self.errors.values().sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn latency_counts_from_the_planned_start() {
        let at = Duration::from_millis;
        let mut recorder = Recorder::new(2);
        recorder.answered(1, at(10), at(30));
        assert_eq!((recorder.calls(), recorder.last), (1, at(30)));
        let latency = recorder.operations[1].quantile_us(1.0);
        assert!((latency / 20_000.0 - 1.0).abs() < 0.001, "{latency}");
    }

    #[test]
    fn seconds_without_an_answer_are_listed_and_a_part_of_one_is_not() {
        let at = Duration::from_millis;
        let mut recorder = Recorder::new(1);
        for now in [10, 999, 2500] {
            recorder.answered(0, at(0), at(now));
        }
        let calls = |ms| recorder.seconds(at(ms)).iter().map(|it| it.calls).collect::<Vec<_>>();
        assert_eq!((calls(2600), calls(4000)), (vec![2, 0], vec![2, 0, 1, 0]));
        assert_eq!(recorder.seconds(at(2000))[1].p99_us, None);
    }

    #[test]
    fn a_second_has_the_time_that_was_stolen_in_it_if_both_its_ends_are_known() {
        let mut recorder = Recorder::new(1);
        recorder.stolen =
            [Some(50), Some(50), Some(300), None].map(|it| it.map(Duration::from_millis)).into();
        let stolen = recorder.seconds(Duration::from_secs(4)).into_iter().map(|it| it.stolen);
        assert_eq!(Vec::from_iter(stolen), [Some(0.0), Some(0.25), None, None]);
    }

    #[test]
    fn errors_that_always_differ_do_not_fill_the_memory() {
        let mut recorder = Recorder::new(1);
        for number in 0..1000 {
            recorder.failed(&format!("error {number}"), 1, Duration::ZERO);
        }
        assert_eq!((recorder.errors.len(), recorder.error_count()), (KINDS_MAX + 1, 1000));
    }

    #[test]
    fn only_an_answer_ends_a_gap() {
        let at = Duration::from_millis;
        let mut recorder = Recorder::new(1);
        recorder.end_gap(at(900));
        recorder.reset_gap();
        recorder.failed("no leader", 1, at(950));
        assert_eq!(recorder.gap(at(1000)), at(100));
        recorder.end_gap(at(1200));
        recorder.end_gap(at(1201));
        assert_eq!(recorder.gap(at(1210)), at(300));
    }
}
