//! The pages that a member has returned, and the values that follow from them.
//!
//! Times are the p99 of a minute and traffic is that of 10 seconds. What etcd measures or counts
//! rarely has longer windows. At most about 60 pages are kept, each of a bounded size.

use crate::cluster::samples::{Sample, Samples};
use crate::time::Now;
use client::metrics::quantile::{increase, observed, predict_linear, quantile};
use client::metrics::{Histogram, MetricsPage, Requests};
use health::rules::{Level, METRICS, Metric, RULES, Rule, Unit};
use std::cmp::Reverse;
use std::collections::{BTreeSet, VecDeque};
use text::order::Order as _;

const MINUTE_MS: u64 = 60_000;
const RATE_MS: u64 = 10_000;
/// etcd measures round trips every 30 s.
const ROUND_TRIP_MS: u64 = 5 * MINUTE_MS;
const KEPT_MS: u64 = 15 * MINUTE_MS;
/// Pages older than a minute are this far apart.
const APART_MS: u64 = 30_000;
/// After a longer time without a page, the charts have a gap.
const GAP_MS: u64 = 10_000;
const PART: f64 = 0.99;
/// Failures among fewer requests say nothing.
const REQUESTS_LEAST: f64 = 10.0;
/// A shorter time says nothing about the next hours.
const FORECAST_FROM_S: f64 = 300.0;
const FORECAST_S: f64 = 4.0 * 3_600.0;
/// As in etcd's alert: free pages in a small database do not matter.
const UNUSED_FROM_BYTES: f64 = 104_857_600.0;

#[derive(Debug, Default)]
pub struct Readings {
    pages: VecDeque<(Now, MetricsPage)>,
    /// By [`Metric`]; all are `None` if the last page could not be read.
    values: [Option<f64>; METRICS],
    history: [Samples; METRICS],
    round_trips: Vec<f64>,
    /// Whether the member has the clock of this machine, so that its age is known.
    pub is_local: bool,
}

impl Readings {
    /// Adds a page. `lag` is what the screen Cluster shows, if it is known.
    pub fn add(&mut self, now: Now, page: MetricsPage, lag: Option<u64>) {
        if self.pages.back().is_some_and(|(last, _)| now.since(*last) > GAP_MS) {
            self.history.iter_mut().for_each(|samples| samples.push(Sample::Gap));
        }
        self.pages.push_back((now, page));
        let mut kept: Option<Now> = None;
        self.pages.retain(|(at, _)| {
            let age = now.since(*at);
            let is_apart = kept.is_none_or(|last| at.since(last) >= APART_MS);
            let keeps = age <= MINUTE_MS || (age <= KEPT_MS && is_apart);
            if keeps {
                kept = Some(*at);
            }
            keeps
        });
        self.round_trips = self.measure_round_trips();
        for rule in &RULES {
            let value = self.measure(rule.metric, lag);
            self.values[rule.metric as usize] = value;
            self.history[rule.metric as usize].push(value.map_or(Sample::Gap, Sample::Value));
        }
    }

    /// The page could not be read, so nothing is known now.
    pub fn fail(&mut self) {
        self.values = Default::default();
        self.round_trips.clear();
        self.history.iter_mut().for_each(|samples| samples.push(Sample::Failed));
    }

    pub fn value(&self, metric: Metric) -> Option<f64> {
        self.values[metric as usize]
    }

    pub fn history(&self, metric: Metric) -> &Samples {
        &self.history[metric as usize]
    }

    /// Whether the member leads, as it says itself.
    pub fn leads(&self) -> bool {
        self.pages.back().is_some_and(|(_, page)| page.leads == Some(1.0))
    }

    /// Whether rates can be computed.
    pub fn has_rates(&self) -> bool {
        self.pages.len() > 1
    }

    /// The seconds that the times of writes are about: a minute at most, 0 if they are not known.
    pub fn watched_s(&self) -> u64 {
        let ends = self.window(MINUTE_MS).next().zip(self.pages.back());
        let is_read = self.values.iter().any(Option::is_some);
        ends.filter(|_| is_read).map_or(0, |((first, _), (last, _))| last.since(*first) / 1_000)
    }

    /// The metrics that are above a limit, the worst first.
    pub fn findings(&self) -> Vec<(&'static Rule, f64)> {
        let high =
            |rule: &&Rule| self.value(rule.metric).is_some_and(|it| rule.level(it) > Level::Fine);
        let mut found: Vec<(&'static Rule, f64)> = RULES
            .iter()
            .filter(high)
            .filter_map(|rule| Some((rule, self.value(rule.metric)?)))
            .collect();
        found.order_by_key(|(rule, value)| Reverse(rule.level(*value)));
        found
    }

    /// The p99 of the round trips to each other member, the shortest first.
    pub fn round_trips(&self) -> &[f64] {
        &self.round_trips
    }

    /// The value with its unit. A number of events names the time that it covers: `1 in 42s`.
    pub fn shown(&self, rule: &Rule) -> Option<String> {
        let value = show(rule.unit, self.value(rule.metric)?);
        Some(match self.count(rule.metric) {
            Some((_, seconds @ ..100.0)) => format!("{value} in {seconds:.0}s"),
            Some((_, seconds)) => format!("{value} in {:.0}m", seconds / 60.0),
            None => value,
        })
    }

    /// A number of events, and the seconds in which they were counted.
    fn count(&self, metric: Metric) -> Option<(f64, f64)> {
        match metric {
            Metric::SlowApplies => self.growth(MINUTE_MS, |page| page.slow_applies),
            Metric::LeaderChanges => {
                let seen = self.growth(KEPT_MS, |page| page.leader_changes);
                self.leaders_since_start()
                    .filter(|(_, age)| seen.is_none_or(|(_, seconds)| seconds < *age))
                    .or(seen)
            }
            _ => None,
        }
    }

    /// The counter of a young member also covers the time before the first page. Its first leader is no change.
    fn leaders_since_start(&self) -> Option<(f64, f64)> {
        let (now, page) = self.pages.back().filter(|_| self.is_local)?;
        let age = now.unix_ms as f64 / 1_000.0 - page.started?;
        (0.0..KEPT_MS as f64 / 1_000.0)
            .contains(&age)
            .then_some(((page.leader_changes? - 1.0).max(0.0), age))
    }

    fn measure(&self, metric: Metric, lag: Option<u64>) -> Option<f64> {
        let (_, page) = self.pages.back()?;
        match metric {
            Metric::Write => self.p99(|page| &page.writes),
            Metric::DiskSync => self.p99(|page| &page.disk_sync),
            Metric::BackendCommit => self.p99(|page| &page.backend_commit),
            Metric::RoundTrip => self.round_trips.last().copied(),
            Metric::SlowApplies | Metric::LeaderChanges => self.count(metric).map(|(it, _)| it),
            // It is 0 until the first change after a start, and then the index in the log.
            Metric::Committed => self.rate(RATE_MS, |page| page.committed.filter(|it| *it > 0.0)),
            Metric::Pending => page.pending,
            Metric::Failed => self.rate(MINUTE_MS, |page| page.failed),
            Metric::FailedRequests => self.failed_requests(),
            Metric::Lag => match lag {
                Some(lag) => Some(lag as f64),
                None => Some((page.committed? - page.applied?).max(0.0)),
            },

            Metric::Quota => {
                Some(page.database? * 100.0 / page.quota.filter(|quota| *quota > 0.0)?)
            }
            Metric::Forecast => {
                Some(self.predicted_size()? * 100.0 / page.quota.filter(|quota| *quota > 0.0)?)
            }
            Metric::Unused => {
                let in_use = page.in_use.filter(|in_use| *in_use > UNUSED_FROM_BYTES)?;
                Some((1.0 - in_use / page.database?).max(0.0) * 100.0)
            }
            Metric::Database => page.database,
            Metric::Memory => page.memory,
            Metric::Watchers => page.watchers,
            Metric::Received => self.rate(RATE_MS, |page| page.received),
            Metric::Sent => self.rate(RATE_MS, |page| page.sent),
        }
    }

    /// The percentage of failures, of the kind of request that fails most.
    fn failed_requests(&self) -> Option<f64> {
        let (_, last) =
            self.pages.back().filter(|(_, it)| self.has_rates() && !it.requests.is_empty())?;
        let percentage = |method: &String| {
            let grown = |get: fn(&Requests) -> f64| {
                let pages = self.window(ROUND_TRIP_MS);
                increase(pages.map(|(_, page)| page.requests.get(method).map_or(0.0, get)))
            };
            let all = grown(|requests| requests.all);
            (all >= REQUESTS_LEAST).then(|| grown(|requests| requests.failed) * 100.0 / all)
        };
        Some(last.requests.keys().filter_map(percentage).fold(0.0, f64::max))
    }

    /// The size of the database in some hours, as Prometheus' `predict_linear()` computes it.
    fn predicted_size(&self) -> Option<f64> {
        let (now, _) = self.pages.back()?;
        let size = |(at, page): &(Now, MetricsPage)| {
            Some((now.since(*at) as f64 / -1_000.0, page.database?))
        };
        let sizes: Vec<(f64, f64)> = self.pages.iter().filter_map(size).collect();
        let long_enough = sizes.first().is_some_and(|(seconds, _)| *seconds <= -FORECAST_FROM_S);
        long_enough.then(|| predict_linear(&sizes, FORECAST_S))
    }

    fn measure_round_trips(&self) -> Vec<f64> {
        let window = || self.window(ROUND_TRIP_MS);
        let peers: BTreeSet<&String> =
            window().flat_map(|(_, page)| page.round_trips.keys()).collect();
        let none = Histogram::default();
        let p99 = |peer: &String| {
            let states: Vec<&Histogram> =
                window().map(|(_, page)| page.round_trips.get(peer).unwrap_or(&none)).collect();
            quantile(PART, &observed(&states))
        };
        let mut trips: Vec<f64> = peers.into_iter().filter_map(p99).collect();
        trips.order_by(f64::total_cmp);
        trips
    }

    /// The pages of the last milliseconds, oldest first.
    fn window(&self, ms: u64) -> impl Iterator<Item = &(Now, MetricsPage)> {
        let now = self.pages.back().map(|(now, _)| *now).unwrap_or_default();
        self.pages.iter().filter(move |(at, _)| now.since(*at) <= ms)
    }

    /// How much a counter has grown, and in how many seconds.
    fn growth(&self, ms: u64, get: fn(&MetricsPage) -> Option<f64>) -> Option<(f64, f64)> {
        let seen = || self.window(ms).filter_map(|(at, page)| Some((*at, get(page)?)));
        let (first, last) = (seen().next()?.0, seen().last()?.0);
        let seconds = last.since(first) as f64 / 1_000.0;
        (seconds > 0.0).then(|| (increase(seen().map(|(_, value)| value)), seconds))
    }

    fn rate(&self, ms: u64, get: fn(&MetricsPage) -> Option<f64>) -> Option<f64> {
        self.growth(ms, get).map(|(grown, seconds)| grown / seconds)
    }

    fn p99(&self, get: fn(&MetricsPage) -> &Histogram) -> Option<f64> {
        self.quantile(PART, get)
    }

    fn quantile(&self, part: f64, get: fn(&MetricsPage) -> &Histogram) -> Option<f64> {
        let states: Vec<&Histogram> = self.window(MINUTE_MS).map(|(_, page)| get(page)).collect();
        quantile(part, &observed(&states))
    }

    /// How long syncing the log to disk takes in half of all cases.
    pub fn typical_sync(&self) -> Option<f64> {
        self.quantile(0.5, |page| &page.disk_sync)
    }
}

/// `syncing its log to disk takes 48 ms`
pub fn finding(rule: &Rule, value: f64) -> String {
    rule.finding.replace("{}", &show(rule.unit, value))
}

/// A value with its unit.
pub fn show(unit: Unit, value: f64) -> String {
    match unit {
        Unit::Seconds => text::latency((value * 1_000_000.0) as u64),
        Unit::PerSecond if value > 0.0 && value < 10.0 => format!("{value:.1}/s"),
        Unit::PerSecond => format!("{}/s", text::number(value.round() as u64)),
        Unit::Count => text::number(value.round() as u64),
        Unit::Percent => format!("{value:.0} %"),
        Unit::Bytes => text::size(value as i64),
        Unit::BytesPerSecond => format!("{}/s", text::size(value as i64)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(seconds: u64) -> Now {
        Now::default().plus_ms(seconds * 1_000)
    }

    #[test]
    fn memory_is_bounded_and_slow_counters_reach_back_15_minutes() {
        let mut readings = Readings::default();
        for second in (0..3_600).step_by(2) {
            let changes = Some((second / 60) as f64);
            let page = MetricsPage { leader_changes: changes, ..MetricsPage::default() };
            readings.add(at(second), page, None);
            assert!(readings.pages.len() <= 62, "{}", readings.pages.len());
        }
        let changes = readings.value(Metric::LeaderChanges).expect("a value");
        assert!((14.0..=15.0).contains(&changes), "{changes}");
    }

    #[test]
    fn a_restarted_member_has_no_negative_and_no_huge_rates() {
        let mut readings = Readings::default();
        for (second, committed, sent) in
            [(0, 900.0, 5_000.0), (2, 920.0, 7_000.0), (4, 0.0, 0.0), (6, 940.0, 2_000.0)]
        {
            let page = MetricsPage {
                committed: Some(committed),
                sent: Some(sent),
                ..MetricsPage::default()
            };
            readings.add(at(second), page, None);
        }
        assert_eq!(readings.value(Metric::Committed), Some(40.0 / 6.0));
        assert_eq!(readings.value(Metric::Sent), Some(4_000.0 / 6.0));
    }

    #[test]
    fn failures_count_by_the_kind_of_request_that_fails_most() {
        let mut readings = Readings::default();
        for second in (0..=20).step_by(2) {
            let count = f64::from(second);
            let mut page = MetricsPage::default();
            for (method, all, failed) in
                [("Put", 10.0, 0.2), ("Range", 100.0, 0.0), ("Hash", 0.1, 0.1)]
            {
                let requests = Requests { all: count * all, failed: count * failed };
                page.requests.insert(method.to_owned(), requests);
            }
            readings.add(at(second as u64), page, None);
        }
        let failed = readings.value(Metric::FailedRequests).expect("a value");
        assert!(
            (failed - 2.0).abs() < 1e-9,
            "2 % of the puts; one hash alone says nothing: {failed}"
        );
    }

    #[test]
    fn a_database_that_grows_fast_is_foretold_after_some_minutes() {
        let mut readings = Readings::default();
        let mib = 1_048_576.0;
        for second in (0..600).step_by(2) {
            // 10 MiB a minute.
            let database = Some((100.0 + second as f64 / 6.0) * mib);
            let page =
                MetricsPage { database, quota: Some(2_048.0 * mib), ..MetricsPage::default() };
            readings.add(at(second), page, None);
            assert_eq!(readings.value(Metric::Forecast).is_some(), second >= 300, "{second}");
        }
        let forecast = readings.value(Metric::Forecast).expect("a value");
        assert!((forecast - (200.0 + 2_400.0) / 20.48).abs() < 0.1, "{forecast}");
        assert_eq!(Metric::Forecast.rule().level(forecast), Level::Alarm);
    }

    #[test]
    fn free_pages_matter_in_large_databases_only() {
        let unused = |in_use: f64, database: f64| {
            let mut readings = Readings::default();
            let page = MetricsPage {
                in_use: Some(in_use * 1e6),
                database: Some(database * 1e6),
                ..MetricsPage::default()
            };
            readings.add(at(0), page, None);
            readings.value(Metric::Unused)
        };
        assert_eq!(unused(50.0, 500.0), None);
        assert_eq!(unused(200.0, 800.0), Some(75.0));
    }

    #[test]
    fn after_a_failure_nothing_is_known() {
        let mut readings = Readings::default();
        let page = MetricsPage { memory: Some(1.0), ..MetricsPage::default() };
        readings.add(at(0), page, Some(7));
        assert_eq!(
            (readings.value(Metric::Memory), readings.value(Metric::Lag)),
            (Some(1.0), Some(7.0))
        );
        readings.fail();
        assert!(RULES.iter().all(|rule| readings.value(rule.metric).is_none()));
        assert_eq!(readings.history(Metric::Memory).last(), Some(Sample::Failed));
    }

    #[test]
    fn a_count_names_the_time_that_it_covers() {
        for (is_local, expected) in [(false, "0 in 2s"), (true, "1 in 62s")] {
            let mut readings = Readings { is_local, ..Readings::default() };
            for ms in [60_000, 62_000] {
                let page = MetricsPage {
                    leader_changes: Some(2.0),
                    started: Some(0.0),
                    ..MetricsPage::default()
                };
                readings.add(Now { mono_ms: ms, unix_ms: ms }, page, None);
            }
            assert_eq!(readings.shown(Metric::LeaderChanges.rule()).unwrap(), expected);
        }
    }
}
