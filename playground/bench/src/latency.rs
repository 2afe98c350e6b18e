//! The latencies of one operation: percentiles, and bars for a picture.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde::Serialize;

/// Longer latencies count as this one.
const LONGEST: Duration = Duration::from_secs(3600);
/// Digits that are kept of each latency.
const DIGITS: u8 = 3;
/// More bars than this are replaced by wider ones.
const BARS_MAX: usize = 16;
/// Borders between bars in every power of ten, in tenths of it.
const NARROW: &[u64] = &[10, 15, 20, 30, 50, 70];
const WIDE: &[u64] = &[10, 20, 50];

/// Latencies in nanoseconds.
#[derive(Debug)]
pub struct Latencies(Histogram<u64>);

/// The number of calls with a latency in a range.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub struct Bar {
    pub from_us: f64,
    pub to_us: f64,
    pub calls: u64,
}

impl Default for Latencies {
    fn default() -> Self {
        let longest = LONGEST.as_nanos() as u64;
        Self(Histogram::new_with_max(longest, DIGITS).expect("constants within the limits"))
    }
}

impl Latencies {
    pub fn record(&mut self, latency: Duration) {
        self.0.saturating_record(u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX));
    }

    pub fn clear(&mut self) {
        self.0.reset();
    }

    pub fn count(&self) -> u64 {
        self.0.len()
    }

    /// The latency in microseconds that this share of the calls did not exceed.
    pub fn quantile_us(&self, share: f64) -> f64 {
        self.0.value_at_quantile(share) as f64 / 1000.0
    }

    pub fn max_us(&self) -> f64 {
        self.0.max() as f64 / 1000.0
    }

    /// Bars from the shortest to the longest latency, on a logarithmic scale.
    pub fn bars(&self) -> Vec<Bar> {
        let recorded = self.0.iter_recorded();
        let recorded: Vec<(u64, u64)> =
            recorded.map(|step| (step.value_iterated_to(), step.count_at_value())).collect();
        let (Some((low, _)), Some((high, _))) = (recorded.first(), recorded.last()) else {
            return Vec::new();
        };
        let mut borders = borders(NARROW, *low, *high);
        if borders.len() > BARS_MAX + 1 {
            borders = self::borders(WIDE, *low, *high);
        }
        let us = |border: u64| border as f64 / 1000.0;
        let pairs = borders.windows(2);
        let mut bars: Vec<Bar> =
            pairs.map(|it| Bar { from_us: us(it[0]), to_us: us(it[1]), calls: 0 }).collect();
        for (latency, calls) in recorded {
            let above = borders.partition_point(|border| *border <= latency);
            if let Some(bar) = bars.get_mut(above.saturating_sub(1)) {
                bar.calls += calls;
            }
        }
        bars
    }
}

/// Borders in nanoseconds, of which the first is not above `low` and the last is above `high`.
fn borders(steps: &[u64], low: u64, high: u64) -> Vec<u64> {
    let power = |power: u32| steps.iter().map(move |step| step * 10u64.pow(power));
    let all: Vec<u64> = (0..=12).flat_map(power).collect();
    let first = all.partition_point(|border| *border <= low).saturating_sub(1);
    let last = all.partition_point(|border| *border <= high).clamp(first + 1, all.len() - 1);
    all[first..=last].to_vec()
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn of(nanos: &[u64]) -> Latencies {
        let mut latencies = Latencies::default();
        nanos.iter().for_each(|it| latencies.record(Duration::from_nanos(*it)));
        latencies
    }

    proptest! {
        #[test]
        fn percentiles_are_those_of_the_sorted_calls(
            mut nanos in prop::collection::vec(1000..10_000_000_000u64, 1..300),
            share in 0.01..1.0f64,
        ) {
            let latencies = of(&nanos);
            nanos.sort_unstable();
            let rank = (share * nanos.len() as f64).ceil() as usize;
            let exact = nanos[rank.max(1) - 1] as f64 / 1000.0;
            let found = latencies.quantile_us(share);
            prop_assert!((found / exact - 1.0).abs() < 0.002, "{found} for {exact}");
            prop_assert!(found <= latencies.max_us());
        }

        #[test]
        fn every_call_is_in_one_bar(nanos in prop::collection::vec(0..5_000_000_000_000u64, 1..300)) {
            let bars = of(&nanos).bars();
            prop_assert!(bars.len() <= 40);
            prop_assert_eq!(bars.iter().map(|bar| bar.calls).sum::<u64>(), nanos.len() as u64);
            prop_assert!(bars.windows(2).all(|it| it[0].to_us == it[1].from_us));
            prop_assert!(bars[0].calls > 0 && bars[bars.len() - 1].calls > 0);
        }
    }

    #[test]
    fn bars_have_round_borders() {
        let bar = |from_us, to_us, calls| Bar { from_us, to_us, calls };
        let expected = [bar(700.0, 1000.0, 2), bar(1000.0, 1500.0, 0), bar(1500.0, 2000.0, 1)];
        assert_eq!(of(&[800_000, 900_000, 1_600_000]).bars(), expected);
        assert!(of(&[]).bars().is_empty());
    }
}
