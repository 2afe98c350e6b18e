//! Growth, trends and quantiles, as Prometheus' `rate()`, `predict_linear()` and `histogram_quantile()`
//! compute them. A window
//! begins and ends with a page that was read, so nothing is extrapolated.

use crate::metrics::Histogram;

/// How much a counter has grown. A value below the one before means that the process was restarted
/// and has counted from zero.
pub fn increase(values: impl IntoIterator<Item = f64>) -> f64 {
    let mut values = values.into_iter();
    let mut last = values.next().unwrap_or(0.0);
    let mut grown = 0.0;
    for value in values {
        grown += if value < last { value } else { value - last };
        last = value;
    }
    grown
}

/// The value after some seconds, on the line that fits the values best. Each is at its time in seconds
/// from now.
pub fn predict_linear(values: &[(f64, f64)], seconds: f64) -> f64 {
    let count = values.len() as f64;
    let mean = |get: fn(&(f64, f64)) -> f64| values.iter().map(get).sum::<f64>() / count;
    let (time, value) = (mean(|it| it.0), mean(|it| it.1));
    let spread: f64 = values.iter().map(|it| (it.0 - time).powi(2)).sum();
    let joint: f64 = values.iter().map(|it| (it.0 - time) * (it.1 - value)).sum();
    let slope = if spread > 0.0 { joint / spread } else { 0.0 };
    value + slope * (seconds - time)
}

/// What a histogram has counted between the first and the last of its states.
pub fn observed(states: &[&Histogram]) -> Histogram {
    let mut observed = Histogram::default();
    for (bound, _) in states.last().map_or(&[][..], |last| last.buckets()) {
        observed.add(*bound, increase(states.iter().map(|state| state.count(*bound))));
    }
    observed
}

/// The value that this part of the observations does not exceed. Within a bucket, observations
/// count as evenly spread; above the last finite bound, that bound is returned. `None` if nothing was
/// observed.
pub fn quantile(part: f64, histogram: &Histogram) -> Option<f64> {
    let (last, finite) = histogram.buckets().split_last()?;
    // After a restart, a bucket can seem to have fewer than the one below it.
    let total = histogram.buckets().iter().map(|(_, count)| *count).fold(0.0, f64::max);
    let rank = part * total;
    if last.0 != f64::INFINITY || total <= 0.0 {
        return None;
    }
    let mut below = (0.0, 0.0);
    for (bound, count) in finite {
        let count = count.max(below.1);
        if count >= rank {
            let (lower, before) = below;
            return Some(lower + (bound - lower) * (rank - before) / (count - before));
        }
        below = (*bound, count);
    }
    finite.last().map(|(bound, _)| *bound)
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;

    /// The bounds of etcd's histograms: 1 ms, 2 ms … 8.192 s.
    fn bounds() -> impl Iterator<Item = f64> {
        (0..14).map(|power| 0.001 * f64::from(1 << power)).chain([f64::INFINITY])
    }

    fn histogram(observations: &[f64]) -> Histogram {
        let mut histogram = Histogram::default();
        for bound in bounds() {
            histogram.add(bound, observations.iter().filter(|it| **it <= bound).count() as f64);
        }
        histogram
    }

    #[test]
    fn a_trend_is_carried_on() {
        let line = [(-20.0, 1.0), (-10.0, 2.0), (0.0, 3.0)];
        assert!((predict_linear(&line, 100.0) - 13.0).abs() < 1e-9);
        assert_eq!(predict_linear(&[(0.0, 7.0)], 100.0), 7.0, "one value has no trend");
        assert_eq!(predict_linear(&[(-5.0, 7.0), (0.0, 7.0)], 100.0), 7.0);
    }

    #[test]
    fn observations_in_a_bucket_count_as_evenly_spread() {
        let half = quantile(0.5, &histogram(&[0.003; 10])).expect("a median");
        assert!((half - 0.003).abs() < 1e-9, "in the middle of 2 ms and 4 ms: {half}");
        assert_eq!(quantile(0.99, &histogram(&[100.0])), Some(8.192), "the last finite bound");
        assert_eq!(quantile(0.99, &histogram(&[])), None);
        assert_eq!(quantile(0.99, &Histogram::default()), None);
    }

    proptest! {
        /// PromQL's definition: the difference of the ends, and what was lost at each restart.
        #[test]
        fn restarts_lose_nothing_that_was_seen(values in vec(0u32..1_000, 1..40)) {
            let lost: u32 = values.windows(2).filter(|it| it[1] < it[0]).map(|it| it[0]).sum();
            let naive = f64::from(values[values.len() - 1] + lost) - f64::from(values[0]);
            prop_assert_eq!(increase(values.into_iter().map(f64::from)), naive);
        }

        /// The quantile is in the bucket of the observation that sorting finds.
        #[test]
        fn a_quantile_is_near_the_one_of_all_observations(
            times in vec(0.0..16.0f64, 1..300),
            shrink in 1.0..1_000.0f64,
            part in 0.01..0.999f64,
        ) {
            let mut times: Vec<f64> = times.into_iter().map(|time| time / shrink).collect();
            let found = quantile(part, &histogram(&times)).expect("a quantile");
            times.sort_by(f64::total_cmp);
            let exact = times[(part * times.len() as f64).ceil() as usize - 1];
            let upper = bounds().find(|bound| exact <= *bound).expect("a bound");
            let lower = bounds().take_while(|bound| *bound < exact).last().unwrap_or(0.0);
            prop_assert!(lower <= found, "{found} of {exact}");
            prop_assert!(found <= upper * 1.000_001, "{found} of {exact}");
        }

        /// Only what was observed between the first and the last page counts.
        #[test]
        fn a_window_forgets_what_was_before(
            before in vec(0.0..16.0f64, 0..50),
            during in vec(vec(0.0..16.0f64, 0..50), 1..5),
        ) {
            let mut all = before;
            let mut states = vec![histogram(&all)];
            for times in &during {
                all.extend(times);
                states.push(histogram(&all));
            }
            let states: Vec<&Histogram> = states.iter().collect();
            prop_assert_eq!(observed(&states), histogram(&during.concat()));
        }
    }
}
