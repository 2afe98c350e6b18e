//! Computes outages: times in which requests waited and none was answered.
//!
//! # Definition
//! An outage lies between two successful answers. It begins when the first request was sent that was still
//! waiting after the earlier answer. So a request that is answered after a second counts as an outage of
//! one second, and time without requests does not count. Requests are sent at fixed intervals, independent
//! of the cluster.
//!
//! [`Timeline`](super::Timeline) decides how long an outage is at least.

use history::record::Nanos;

use super::LostTime;
use super::timeline::{RequestResult, Sample};

/// An outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Outage {
    pub from: Nanos,
    pub to: Nanos,
    /// Number of requests that waited in it and failed.
    pub failed: usize,
    /// Number of requests that waited in it and were answered after it.
    pub late: usize,
    /// Whether it lasted until the end of the load.
    pub open: bool,
}

impl Outage {
    /// Whole milliseconds.
    pub fn millis(&self) -> u64 {
        (self.to - self.from) / 1_000_000
    }

    /// Whether the outage delayed the answer to this request by at least `noticed`. The request whose
    /// answer ends an outage may have been sent just before it and not been delayed.
    pub fn delayed(&self, sample: &Sample, noticed: Nanos) -> bool {
        sample.result == RequestResult::Ok
            && sample.took >= noticed
            && sample.made < self.to
            && sample.ended() >= self.to
    }

    fn failed(&self, sample: &Sample) -> bool {
        sample.result != RequestResult::Ok && sample.made < self.to && sample.ended() > self.from
    }

    /// The same outage with the numbers of affected requests.
    pub fn counted(self, samples: &[Sample], noticed: Nanos) -> Self {
        let failed = samples.iter().filter(|sample| self.failed(sample)).count();
        let late = samples.iter().filter(|sample| self.delayed(sample, noticed)).count();
        Self { failed, late, ..self }
    }
}

/// When a gap between answers counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GapRule {
    /// Only while a request waits.
    WhileWaiting,
    /// All the time until this moment. For watches, which need no request.
    Always { until: Nanos },
}

/// All gaps of any length, without the numbers of affected requests.
pub fn gaps(mut samples: Vec<Sample>, wanted: GapRule) -> Vec<Outage> {
    // Nearly sorted already.
    samples.sort_by_key(Sample::ended);
    // For each sample the earliest start among it and all later ones.
    let mut earliest: Vec<Nanos> = samples.iter().map(|sample| sample.made).collect();
    for at in (1..earliest.len()).rev() {
        earliest[at - 1] = earliest[at - 1].min(earliest[at]);
    }
    let mut answered = 0;
    // The first sample that ended after that answer.
    let mut waiting = 0;
    let mut gaps = Vec::new();
    let begun = |answered: Nanos, waiting: usize| match wanted {
        GapRule::Always { .. } => Some(answered),
        GapRule::WhileWaiting => earliest.get(waiting).map(|made| answered.max(*made)),
    };
    let gap = |from: Nanos, to: Nanos, open: bool| Outage { from, to, failed: 0, late: 0, open };
    for (at, sample) in samples.iter().enumerate().filter(|(_, it)| it.result == RequestResult::Ok)
    {
        if let Some(from) = begun(answered, waiting) {
            gaps.push(gap(from, sample.ended().max(from), false));
        }
        (answered, waiting) = (sample.ended(), at + 1);
    }
    let end = match wanted {
        GapRule::Always { until } => until,
        GapRule::WhileWaiting => samples.last().map_or(0, Sample::ended),
    };
    if let Some(from) = begun(answered, waiting).filter(|from| *from < end) {
        gaps.push(gap(from, end, true));
    }
    gaps
}

/// The longest part of a gap within a time window, without the lost time.
pub fn longest(gaps: &[Outage], from: Nanos, to: Nanos, lost: &LostTime) -> Nanos {
    let within = |gap: &Outage| {
        let (from, to) = (gap.from.max(from), gap.to.min(to));
        to.saturating_sub(from) - lost.within(from, to)
    };
    gaps.iter().map(within).max().unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(made: Nanos, took: Nanos, result: RequestResult) -> Sample {
        Sample { made, took, result }
    }

    fn longest(gaps: &[Outage], from: Nanos, to: Nanos) -> Nanos {
        super::longest(gaps, from, to, &LostTime::default())
    }

    fn spans(samples: &[Sample]) -> Vec<(Nanos, Nanos)> {
        let gaps = gaps(samples.to_vec(), GapRule::WhileWaiting);
        gaps.iter().map(|gap| (gap.from, gap.to)).collect()
    }

    #[test]
    fn a_request_with_a_late_answer_counts_as_an_outage() {
        let samples = [
            sample(0, 5, RequestResult::Ok),
            sample(10, 905, RequestResult::Ok),
            sample(20, 900, RequestResult::Ok),
            sample(930, 5, RequestResult::Ok),
        ];
        assert_eq!(spans(&samples), [(0, 5), (10, 915), (915, 920), (930, 935)]);
        let outage = gaps(samples.to_vec(), GapRule::WhileWaiting)[1].counted(&samples, 100);
        assert_eq!((outage.failed, outage.late, outage.open), (0, 2, false));
    }

    #[test]
    fn an_outage_ends_with_a_success_not_with_a_failure() {
        let samples = [
            sample(0, 5, RequestResult::Ok),
            sample(10, 1000, RequestResult::Unknown),
            sample(20, 1, RequestResult::Refused),
            sample(400, 5, RequestResult::Ok),
            sample(500, 1000, RequestResult::Unknown),
        ];
        // The first failed request waits until after 405, so the last outage begins there.
        assert_eq!(spans(&samples), [(0, 5), (10, 405), (405, 1500)]);
        let all = gaps(samples.to_vec(), GapRule::WhileWaiting);
        assert_eq!(all[1].counted(&samples, 100).failed, 2);
        assert!(all[2].open && !all[1].open);
    }

    #[test]
    fn without_requests_there_is_no_outage() {
        let samples = [sample(0, 5, RequestResult::Ok), sample(5000, 3, RequestResult::Ok)];
        assert_eq!(spans(&samples), [(0, 5), (5000, 5003)]);
        // A watch always expects events.
        let told = gaps(samples.to_vec(), GapRule::Always { until: 6000 });
        assert_eq!(longest(&told, 0, Nanos::MAX), 4998);
        assert_eq!(longest(&told, 4900, 5010), 103);
        let silent = gaps(Vec::new(), GapRule::Always { until: 50 });
        assert_eq!(longest(&silent, 10, 90), 40);
        assert!(gaps(Vec::new(), GapRule::WhileWaiting).is_empty());
    }

    #[test]
    fn only_the_part_in_the_window_counts() {
        let gaps = gaps(
            vec![sample(10, 90, RequestResult::Ok), sample(95, 400, RequestResult::Unknown)],
            GapRule::WhileWaiting,
        );
        assert_eq!(longest(&gaps, 0, 1000), 395);
        assert_eq!(longest(&gaps, 20, 60), 40);
        assert_eq!(longest(&gaps, 90, 200), 100);
        assert_eq!(longest(&gaps, 600, 900), 0);
    }
}
