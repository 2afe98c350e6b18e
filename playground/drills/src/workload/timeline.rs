//! The results of all requests over time, by kind, with their outages and latencies.
//!
//! # Invariant
//! Gaps shorter than [`Timeline::noticed`] are not outages, because requests are sent at intervals and the
//! machine may be busy. See [`outage`](super::outage) for the definition.

use std::collections::BTreeMap;
use std::time::Duration;

use history::record::Nanos;
use protocol::timeline::Cell;

use super::LostTime;
use super::outage::{self, GapRule, Outage};

/// Shorter gaps are not outages.
const NOTICED: Duration = Duration::from_millis(100);

/// A kind of request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum RequestKind {
    /// Writes to any member.
    Put,
    /// Linearizable reads from any member.
    Get,
    /// Writes to the member with this index.
    PutAt(usize),
    /// Linearizable reads from the member with this index.
    GetAt(usize),
    /// Serializable reads from the member with this index.
    SerializableGet(usize),
    /// Watch events from the member with this index.
    Watch(usize),
    /// Lease keepalives.
    KeepAlive,
}

/// How a request ended for its client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RequestResult {
    Ok,
    /// An error that guarantees that the request had no effect.
    Refused,
    /// No answer, or an error after which the effect is unknown.
    Unknown,
}

impl RequestResult {
    fn cell(self) -> Cell {
        match self {
            Self::Ok => Cell::Ok,
            Self::Refused => Cell::Refused,
            Self::Unknown => Cell::Unknown,
        }
    }
}

/// One request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Sample {
    pub made: Nanos,
    pub took: Nanos,
    pub result: RequestResult,
}

impl Sample {
    /// When it was answered or timed out.
    pub fn ended(&self) -> Nanos {
        self.made + self.took
    }
}

/// The results of all requests by kind.
#[derive(Clone, Debug, Default)]
pub struct Timeline {
    members: Vec<String>,
    noticed: Nanos,
    /// When the last request was sent. No watch events are expected after it.
    asked_until: Nanos,
    kinds: BTreeMap<RequestKind, Vec<Sample>>,
}

impl Timeline {
    /// A timeline for these members, with requests at this interval.
    pub fn new(members: Vec<String>, pace: Duration) -> Self {
        let noticed = NOTICED.max(pace * 4).as_nanos() as Nanos;
        Self { members, noticed, ..Self::default() }
    }

    /// The minimum length of an outage.
    pub fn noticed(&self) -> Nanos {
        self.noticed
    }

    /// The name of a kind in reports.
    pub fn name(&self, kind: RequestKind) -> String {
        let member = |index: usize| self.members.get(index).map_or("?", String::as_str);
        match kind {
            RequestKind::Put => "put".into(),
            RequestKind::Get => "linearizable get".into(),
            RequestKind::PutAt(index) => format!("put {}", member(index)),
            RequestKind::GetAt(index) => format!("linearizable get {}", member(index)),
            RequestKind::SerializableGet(index) => format!("serializable get {}", member(index)),
            RequestKind::Watch(index) => format!("watch {}", member(index)),
            RequestKind::KeepAlive => "keepalive".into(),
        }
    }

    /// All kinds with results, in order.
    pub fn kinds(&self) -> impl Iterator<Item = RequestKind> {
        self.kinds.keys().copied()
    }

    pub fn add(&mut self, kind: RequestKind, sample: Sample) {
        if !matches!(kind, RequestKind::Watch(_)) {
            self.asked_until = self.asked_until.max(sample.made);
        }
        self.kinds.entry(kind).or_default().push(sample);
    }

    /// In the order in which they ended.
    pub fn samples(&self, kind: RequestKind) -> impl Iterator<Item = &Sample> {
        self.kinds.get(&kind).into_iter().flatten()
    }

    /// All gaps of several kinds that count as one.
    fn gaps(&self, kinds: &[RequestKind]) -> Vec<Outage> {
        let is_watch = |kind: &RequestKind| matches!(kind, RequestKind::Watch(_));
        let wanted = if kinds.iter().all(is_watch) {
            GapRule::Always { until: self.asked_until }
        } else {
            GapRule::WhileWaiting
        };
        let samples = kinds.iter().flat_map(|kind| self.samples(*kind)).copied().collect();
        outage::gaps(samples, wanted)
    }

    /// The outages of a kind without the numbers of affected requests, which take long to count. This is
    /// used for the display while the load runs.
    fn drawn(&self, kind: RequestKind) -> Vec<Outage> {
        let mut outages = self.gaps(&[kind]);
        outages.retain(|outage| outage.to - outage.from >= self.noticed);
        outages
    }

    /// The outages of a kind.
    pub fn outages(&self, kind: RequestKind) -> Vec<Outage> {
        let outages = self.drawn(kind);
        let Some(samples) = self.kinds.get(&kind) else { return outages };
        outages.into_iter().map(|outage| outage.counted(samples, self.noticed)).collect()
    }

    /// The longest of [`Timeline::outages`], in milliseconds; 0 if there was none.
    pub fn longest_outage(&self, kind: RequestKind) -> u64 {
        self.drawn(kind).iter().map(Outage::millis).max().unwrap_or(0)
    }

    /// Number of requests of these kinds that were sent in a time window.
    pub fn asked(&self, kinds: &[RequestKind], from: Nanos, to: Nanos) -> usize {
        let samples = kinds.iter().flat_map(|kind| self.samples(*kind));
        samples.filter(|sample| (from..to).contains(&sample.made)).count()
    }

    /// The longest part of an outage within a time window, for all these kinds together; 0 if there was
    /// none.
    pub fn longest_within(&self, kinds: &[RequestKind], from: Nanos, to: Nanos) -> Nanos {
        self.longest_without(&LostTime::default(), kinds, from, to)
    }

    /// The same, if lost time is no outage.
    pub fn longest_without(
        &self,
        lost: &LostTime,
        kinds: &[RequestKind],
        from: Nanos,
        to: Nanos,
    ) -> Nanos {
        let longest = outage::longest(&self.gaps(kinds), from, to, lost);
        if longest < self.noticed { 0 } else { longest }
    }

    /// A percentile of the latency of successful requests; `share` is between 0 and 1.
    pub fn percentile(&self, kind: RequestKind, share: f64) -> Option<Nanos> {
        let ok = self.samples(kind).filter(|sample| sample.result == RequestResult::Ok);
        let mut took: Vec<Nanos> = ok.map(|sample| sample.took).collect();
        took.sort_unstable();
        let last = took.len().checked_sub(1)?;
        let at = (last as f64 * share.clamp(0.0, 1.0)).round() as usize;
        took.get(at).copied()
    }

    /// The results of a kind in cells of `width`, for charts.
    ///
    /// A cell shows an outage if its middle is within one of [`Timeline::outages`], so chart, table
    /// and verdict agree to within one cell. Elsewhere one answered request is enough for `Ok`.
    pub fn cells(&self, kind: RequestKind, width: Nanos, until: Nanos) -> Vec<Cell> {
        let width = width.max(1);
        let count = usize::try_from(until.div_ceil(width)).unwrap_or(0);
        let mut cells = vec![Cell::Empty; count];
        let outages = self.drawn(kind);
        // The worst result of the requests in each outage; without a failure they were only late.
        let unanswered =
            if matches!(kind, RequestKind::Watch(_)) { Cell::Unknown } else { Cell::Late };
        let mut kinds = vec![unanswered; outages.len()];
        for sample in self.samples(kind) {
            let result = sample.result.cell();
            if sample.result != RequestResult::Ok {
                let first = outages.partition_point(|outage| outage.to <= sample.made);
                let waited = outages[first..].iter().take_while(|it| it.from < sample.ended());
                let last = first + waited.count();
                kinds[first..last].iter_mut().for_each(|kind| *kind = result.max(*kind));
            }
            let at = usize::try_from(sample.made / width).unwrap_or(usize::MAX);
            let Some(cell) = cells.get_mut(at) else { continue };
            *cell = match *cell {
                Cell::Empty => result,
                Cell::Ok => Cell::Ok,
                failed if result == Cell::Ok => result.min(failed),
                failed => failed.max(result),
            };
        }
        for (outage, kind) in outages.iter().zip(kinds) {
            let middles = |at: Nanos| (at + width / 2) / width;
            let (from, to) = (middles(outage.from), middles(outage.to));
            let range =
                usize::try_from(from).unwrap_or(count)..usize::try_from(to).unwrap_or(count);
            cells.iter_mut().take(range.end).skip(range.start).for_each(|cell| *cell = kind);
        }
        cells
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Nanos = 1_000_000;

    fn sample(made: Nanos, took: Nanos, result: RequestResult) -> Sample {
        Sample { made: made * MS, took: took * MS, result }
    }

    const PACE: Duration = Duration::from_millis(25);

    fn timeline(samples: &[Sample]) -> Timeline {
        let mut timeline = Timeline::new(vec!["n1".into()], PACE);
        samples.iter().for_each(|sample| timeline.add(RequestKind::Put, *sample));
        timeline
    }

    #[test]
    fn a_put_that_waits_and_is_answered_within_its_patience_is_an_outage() {
        let timeline = timeline(&[
            sample(0, 5, RequestResult::Ok),
            sample(25, 900, RequestResult::Ok),
            sample(50, 875, RequestResult::Ok),
            sample(950, 5, RequestResult::Ok),
        ]);
        assert_eq!(timeline.longest_outage(RequestKind::Put), 900);
        let outages = timeline.outages(RequestKind::Put);
        assert_eq!((outages.len(), outages[0].failed, outages[0].late), (1, 0, 2));
        assert_eq!(timeline.longest_outage(RequestKind::Get), 0);
        let cells = timeline.cells(RequestKind::Put, 400 * MS, 1200 * MS);
        assert_eq!(cells, [Cell::Late, Cell::Late, Cell::Ok]);
    }

    #[test]
    fn the_interval_between_requests_is_never_an_outage() {
        let samples: Vec<_> = (0..20).map(|n| sample(n * 400, 350, RequestResult::Ok)).collect();
        assert_eq!(timeline(&samples).longest_outage(RequestKind::Put), 350);
        let mut slow = Timeline::new(vec!["n1".into()], Duration::from_millis(400));
        samples.iter().for_each(|sample| slow.add(RequestKind::Put, *sample));
        samples.iter().for_each(|it| slow.add(RequestKind::Watch(0), Sample { took: 0, ..*it }));
        assert_eq!(slow.noticed(), 1600 * MS);
        assert_eq!(
            (slow.longest_outage(RequestKind::Put), slow.longest_outage(RequestKind::Watch(0))),
            (0, 0)
        );
    }

    #[test]
    fn outages_are_of_a_window_and_of_all_lanes_together() {
        let mut timeline = timeline(&[
            sample(0, 50, RequestResult::Refused),
            sample(100, 50, RequestResult::Ok),
            sample(200, 50, RequestResult::Unknown),
            sample(600, 50, RequestResult::Ok),
            sample(900, 50, RequestResult::Unknown),
            sample(1900, 50, RequestResult::Unknown),
        ]);
        let within = |timeline: &Timeline, kinds: &[RequestKind]| {
            timeline.longest_within(kinds, 50 * MS, 950 * MS) / MS
        };
        assert_eq!(within(&timeline, &[RequestKind::Put]), 450);
        // Another client got an answer in between.
        timeline.add(RequestKind::PutAt(1), sample(340, 10, RequestResult::Ok));
        assert_eq!(within(&timeline, &[RequestKind::Put, RequestKind::PutAt(1)]), 150);
        // An outage that continues after the window counts up to its end.
        assert_eq!(timeline.longest_within(&[RequestKind::Put], 850 * MS, 1200 * MS), 300 * MS);
        assert_eq!(
            timeline.longest_within(&[RequestKind::Put], 850 * MS, 930 * MS),
            0,
            "too short"
        );
        assert_eq!(timeline.asked(&[RequestKind::Put], 50 * MS, 900 * MS), 3);
        // A watch has no requests; the time of its last event counts.
        timeline.add(RequestKind::Watch(0), sample(250, 0, RequestResult::Ok));
        assert_eq!(within(&timeline, &[RequestKind::Watch(0)]), 700);
    }

    #[test]
    fn a_cell_is_ok_if_one_request_in_it_was_answered() {
        let timeline = timeline(&[
            sample(1, 1, RequestResult::Unknown),
            sample(2, 1, RequestResult::Ok),
            sample(3, 1, RequestResult::Refused),
            sample(41, 1, RequestResult::Refused),
            sample(42, 1, RequestResult::Unknown),
            sample(50, 1, RequestResult::Ok),
            sample(62, 1, RequestResult::Refused),
        ]);
        // None of these failures lasts long enough to be an outage.
        let cells = timeline.cells(RequestKind::Put, 20 * MS, 80 * MS);
        assert_eq!(cells, [Cell::Ok, Cell::Empty, Cell::Ok, Cell::Refused]);
    }

    proptest::proptest! {
        /// The chart shows outages with the same length as the table.
        #[test]
        fn chart_and_table_show_the_same_outages(
            requests in proptest::collection::vec((1u64..400, 0u64..1500, 0u8..4), 1..60),
            watch in proptest::bool::ANY,
        ) {
            let kind = if watch { RequestKind::Watch(0) } else { RequestKind::Put };
            let mut timeline = Timeline::new(vec!["n1".into()], PACE);
            let mut made = 0;
            for (pause, took, result) in requests {
                made += pause;
                let result = [RequestResult::Ok, RequestResult::Ok, RequestResult::Refused, RequestResult::Unknown][usize::from(result)];
                // A watch receives all events at once.
                let (took, result) = if watch { (0, RequestResult::Ok) } else { (took, result) };
                timeline.add(kind, sample(made, took, result));
                timeline.add(RequestKind::Get, sample(made, 1, RequestResult::Ok));
            }
            const WIDTH: Nanos = 100;
            let until = made + 2000;
            let cells = timeline.cells(kind, WIDTH * MS, until * MS);
            for outage in timeline.outages(kind) {
                let middle = |at: usize| (at as Nanos * WIDTH + WIDTH / 2) * MS;
                let inside = |at: &usize| (outage.from..outage.to).contains(&middle(*at));
                let shown = (0..cells.len()).filter(inside);
                let shown = shown.filter(|at| !matches!(cells[*at], Cell::Ok | Cell::Empty));
                let millis = shown.count() as u64 * WIDTH;
                proptest::prop_assert!(millis.abs_diff(outage.millis()) <= WIDTH, "{outage:?} {cells:?}");
            }
        }
    }

    #[test]
    fn percentiles_include_successful_requests_only() {
        let mut samples: Vec<_> = (1..=100).map(|n| sample(n, n, RequestResult::Ok)).collect();
        samples.push(sample(200, 5000, RequestResult::Unknown));
        let timeline = timeline(&samples);
        assert_eq!(timeline.percentile(RequestKind::Put, 0.99), Some(99 * MS));
        assert_eq!(timeline.percentile(RequestKind::Put, 1.0), Some(100 * MS));
        assert_eq!(timeline.percentile(RequestKind::Get, 0.5), None);
    }
}
