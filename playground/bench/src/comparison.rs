//! Two engines side by side: the same workloads, with the medians of their pairs of runs.
//!
//! Invariant: a ratio is the median of the ratios within pairs, and above 1 the first engine is better.

use serde::Serialize;
use text::order::Order as _;

use crate::recorder::Second;
use crate::report::{Limit, Report, blocks};
use crate::table::{columns_within, sentence, short};
use crate::workload::Sender;

/// From runs of so many seconds on, their single seconds are compared too.
const LONG_RUN: usize = 10;

/// From this share of stolen time on, it is reported.
const STOLEN_MIN: f64 = 0.1;
/// The same for a single second. Linux counts in steps of 10 ms, so less may be from earlier seconds.
const STOLEN_SECOND_MIN: f64 = 0.01;

/// The result of [`crate::compare()`].
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    /// The names of both engines, with versions.
    pub engines: [String; 2],
    /// Members of each cluster.
    pub members: usize,
    /// Processors that members and generator shared.
    pub processors: usize,
    pub generator: Sender,
    /// Whether both engines had their load at the same time.
    pub together: bool,
    pub rows: Vec<Row>,
}

/// One workload on both engines. Reports are in the order of the engines.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub title: String,
    /// The pair with the median ratio of calls per second.
    pub reports: [Report; 2],
    /// All pairs, by that ratio.
    pub pairs: Vec<[Report; 2]>,
}

impl Comparison {
    /// The table for people, in parts if it is wider than `width`.
    pub fn text(&self, width: usize) -> String {
        let [first, second] = &self.engines;
        let (members, processors) =
            (text::count(self.members, "member"), text::count(self.processors, "processor"));
        let pairs = self.rows.first().map_or(0, |row| row.pairs.len());
        let generator = if self.generator == Sender::Light { "light generator" } else { "library" };
        let runs =
            if pairs == 1 { "one pair".to_owned() } else { format!("medians of {pairs} pairs") };
        let when = if self.together { ", both engines at the same time" } else { "" };
        let mut text = format!(
            "{first} / {second}: {members} each, on {processors} with the {generator}; {runs}{when}\n\n"
        );
        let head =
            ["", "calls/s", "ratio", "spread", "p99 ms", "CPU µs", "CPU ratio", "MiB", "disk B"];
        let rows = self.rows.iter().map(Row::cells);
        let rows: Vec<_> = [head.map(str::to_owned).to_vec()].into_iter().chain(rows).collect();
        text += &columns_within(&rows, width);
        text += &format!(
            "\nratio: above 1, {first} is better. spread: the lowest and highest ratio of a pair.\n\
             CPU, disk: used and written by all members, per call. MiB: resident memory of the largest member.\n"
        );
        for remark in self.rows.iter().flat_map(|row| row.remarks(&self.engines)) {
            text += &format!("{remark}\n");
        }
        text
    }

    /// The calls per second of all rows as bars on one scale.
    pub fn picture(&self) -> String {
        let rate = |report: &Report| report.calls_per_second.round() as u64;
        let most = self.rows.iter().flat_map(|row| &row.reports).map(rate).max().unwrap_or(0);
        let width = self.engines.iter().map(String::len).max().unwrap_or(0);
        let mut text = String::new();
        for row in &self.rows {
            text += &format!("{}\n", row.title);
            for (engine, rate) in self.engines.iter().zip(row.reports.iter().map(rate)) {
                text += &format!(
                    "  {engine:width$}  {} {}/s\n",
                    blocks(rate, most),
                    text::number(rate)
                );
            }
        }
        text
    }
}

/// The lower one of two in the middle; `None` if any value is unknown.
fn median(values: &mut dyn Iterator<Item = Option<f64>>) -> Option<f64> {
    let mut values: Vec<f64> = values.collect::<Option<_>>()?;
    values.order_by(f64::total_cmp);
    values.get(values.len().saturating_sub(1) / 2).copied()
}

/// `None` if nothing was measured.
fn ratio(better: f64, worse: f64) -> Option<f64> {
    Some(better / worse).filter(|ratio| ratio.is_finite() && *ratio > 0.0)
}

fn rate_ratio([first, second]: &[Report; 2]) -> Option<f64> {
    ratio(first.calls_per_second, second.calls_per_second)
}

/// Whether the first engine has the higher p99. A second without an answer is the slowest.
fn is_slower(both: &[Second; 2]) -> bool {
    let [first, second] = both.map(|it| it.p99_us.unwrap_or(f64::INFINITY));
    first > second
}

fn shown(ratio: Option<f64>) -> String {
    ratio.map_or("-".to_owned(), |ratio| format!("{ratio:.1}"))
}

impl Row {
    /// `None` without a pair.
    pub(crate) fn new(title: String, mut pairs: Vec<[Report; 2]>) -> Option<Self> {
        let key = |pair: &[Report; 2]| rate_ratio(pair).unwrap_or(0.0);
        pairs.order_by(|a, b| key(a).total_cmp(&key(b)));
        Some(Self { title, reports: pairs.get(pairs.len().saturating_sub(1) / 2)?.clone(), pairs })
    }

    /// The medians of both engines.
    fn both(&self, of: fn(&Report) -> Option<f64>) -> String {
        let side = |at: usize| median(&mut self.pairs.iter().map(|pair| of(&pair[at])));
        let figure = |value: f64| if value == 0.0 { "0".to_owned() } else { short(value) };
        [0, 1].map(|at| side(at).map_or("-".to_owned(), figure)).join(" / ")
    }

    fn cells(&self) -> Vec<String> {
        let [least, most] =
            [self.pairs.first(), self.pairs.last()].map(|it| shown(it.and_then(rate_ratio)));
        let cpu = |[first, second]: &[Report; 2]| {
            ratio(second.members_cpu_us_per_call?, first.members_cpu_us_per_call?)
        };
        vec![
            self.title.clone(),
            self.both(|it| Some(it.calls_per_second)),
            shown(rate_ratio(&self.reports)),
            if self.pairs.len() > 1 { format!("{least}–{most}") } else { "-".to_owned() },
            self.both(|it| (it.calls > 0).then(|| it.p99_us() / 1000.0)),
            self.both(|it| it.members_cpu_us_per_call),
            shown(median(&mut self.pairs.iter().map(cpu))),
            self.both(|it| Some(it.member_memory_bytes? as f64 / f64::from(1 << 20))),
            self.both(|it| it.members_disk_bytes_per_call),
        ]
    }

    /// The worst seconds of long runs, and how often the first engine was behind in the same second.
    fn seconds(&self, engine: &str) -> Option<String> {
        let both = |[first, second]: &[Report; 2]| -> Vec<[Second; 2]> {
            first.each_second.iter().zip(&second.each_second).map(|(a, b)| [*a, *b]).collect()
        };
        let all: Vec<[Second; 2]> = self.pairs.iter().flat_map(both).collect();
        if all.len() < LONG_RUN * self.pairs.len() {
            return None;
        }
        let worst = |at: usize| {
            let calls = all.iter().map(|it| it[at].calls).min().unwrap_or(0);
            let p99_us = all.iter().filter_map(|it| it[at].p99_us).fold(0.0, f64::max);
            (text::number(calls), short(p99_us / 1000.0))
        };
        let ((calls, p99), (other_calls, other_p99)) = (worst(0), worst(1));
        let slower = all.iter().filter(|both| is_slower(both)).count();
        let mut text = format!(
            "{}: fewest calls in a second {calls} / {other_calls}, highest p99 of a second {p99} / \
             {other_p99} ms. Of {} seconds, {engine} had the higher p99 in {slower}",
            self.title,
            all.len()
        );
        // With a rate, the engine that was behind answers more calls when it catches up.
        if self.reports[0].rate.is_none() {
            let fewer = all.iter().filter(|[first, second]| first.calls < second.calls).count();
            text += &format!(" and fewer calls in {fewer}");
        }
        text += ".";
        let disturbed =
            |at: usize| all.iter().filter(move |it| it[at].stolen >= Some(STOLEN_SECOND_MIN));
        let [ours, other] = [0, 1].map(|at| disturbed(at).count());
        if ours + other > 0 {
            text += &format!(
                " There was CPU steal in {ours} / {other} seconds; \
                 {engine} had the higher p99 in {} of its {ours}.",
                disturbed(0).filter(|both| is_slower(both)).count()
            );
        }
        Some(text)
    }

    /// With a rate both engines answer as many calls, so only their latencies differ.
    fn latency_ratio(&self) -> Option<String> {
        self.reports[0].rate?;
        let p99 = |[first, second]: &[Report; 2]| ratio(second.p99_us(), first.p99_us());
        let ratio = shown(Some(median(&mut self.pairs.iter().map(p99))?));
        Some(format!("{}: the rate is fixed, and the ratio of p99 is {ratio}.", self.title))
    }

    fn upkeep(&self, [first, second]: &[String; 2]) -> Option<String> {
        let with = if self.reports[0].upkeep?.defragments { " with defragmentation" } else { "" };
        let sum = |at: usize| self.pairs.iter().map(|pair| pair[at].compactions).sum::<u64>();
        Some(format!(
            "{}: compactions{with} under load: {} on {first}, {} on {second}.",
            self.title,
            sum(0),
            sum(1)
        ))
    }

    /// What the table does not show, and what makes its figures doubtful.
    fn remarks(&self, engines: &[String; 2]) -> Vec<String> {
        let mut remarks = Vec::from_iter(
            [self.latency_ratio(), self.upkeep(engines), self.seconds(&engines[0])]
                .into_iter()
                .flatten(),
        );
        for (at, engine) in engines.iter().enumerate() {
            let mut add =
                |what: String| remarks.push(sentence(format!("{}, {engine}: {what}", self.title)));
            let reports = || self.pairs.iter().map(|pair| &pair[at]);
            let mut all = self.reports[at].clone();
            all.failover_gaps_us = reports().flat_map(|it| it.failover_gaps_us.clone()).collect();
            all.longest_gap_us = reports().filter_map(|it| it.longest_gap_us).reduce(f64::max);
            all.gaps().into_iter().for_each(&mut add);
            let errors: u64 = reports().flat_map(|it| it.errors.values()).sum();
            if let Some(kind) = reports().flat_map(|it| it.errors.keys()).next() {
                add(format!("{}, among them: {kind}", text::count_with_commas(errors, "error")));
            }
            let unsent: u64 = reports().map(|it| it.unsent).sum();
            if unsent > 0 {
                add(all.not_sent(unsent));
            }
            if self.reports[at].generator.limit == Some(Limit::Generator) {
                add("the generator was the limit".to_owned());
            }
        }
        let stolen = median(&mut self.pairs.iter().flatten().map(|it| Some(it.generator.stolen)));
        remarks.extend(stolen.filter(|share| *share >= STOLEN_MIN).map(|share| {
            let (title, percent) = (&self.title, share * 100.0);
            format!("{title}: CPU steal was {percent:.0} %.")
        }));
        remarks
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::measurement::Usage;
    use crate::recorder::Recorder;
    use crate::usage::{GeneratorTime, MembersUsage};
    use crate::workload::{Options, Upkeep, Workload};

    /// A run with these calls in each second, in which the members used 10 ms.
    fn report(calls: &[u64], latency_ms: u64) -> Report {
        let duration = Duration::from_secs(calls.len() as u64);
        let options = Options { duration, ..Options::of_one_client(Workload::Put) };
        let mut recorder = Recorder::new(1);
        for (start, calls) in (0..).map(Duration::from_secs).zip(calls) {
            let end = start + Duration::from_millis(latency_ms);
            (0..*calls).for_each(|_| recorder.answered(0, start, end));
        }
        let cpu = Duration::from_millis(10);
        let members =
            Some(MembersUsage { cpu, written: None, machine_written: None, memory: Some(3 << 20) });
        let used = Usage { generator: GeneratorTime::default(), members };
        Report::new(&options, 1, &recorder, duration, used)
    }

    #[test]
    fn a_row_has_medians_the_spread_and_the_errors_of_all_pairs() {
        let mut pairs = [200, 60, 100].map(|calls| [report(&[calls], 2), report(&[50], 4)]);
        pairs[0][1].errors.insert("no leader".to_owned(), 3);
        let row = Row::new("put".to_owned(), pairs.to_vec()).unwrap();
        assert_eq!(
            row.cells().join("|"),
            "put|100 / 50.0|2.0|1.2–4.0|2.00 / 4.00|100 / 200|2.0|3.00 / 3.00|- / -"
        );
        let engines = ["a".to_owned(), "b".to_owned()];
        assert_eq!(row.remarks(&engines), ["put, b: 3 errors, among them: no leader."]);
    }

    #[test]
    fn of_two_pairs_the_worse_counts_and_the_gaps_of_both() {
        let mut pairs = [200, 100].map(|calls| [report(&[calls], 2), report(&[50], 4)]);
        for (pair, gap) in pairs.iter_mut().zip([9000.0, 1000.0]) {
            (pair[0].longest_gap_us, pair[0].failover_gaps_us) = (Some(gap), vec![gap]);
        }
        let row = Row::new("failover".to_owned(), pairs.to_vec()).unwrap();
        assert_eq!(row.cells()[2], "2.0");
        let remarks = row.remarks(&["a".to_owned(), "b".to_owned()]);
        assert!(remarks[0].contains("longest gap 9.00 ms; after 2 kills"), "{remarks:?}");
    }

    #[test]
    fn a_stall_in_a_long_run_is_shown_although_the_average_is_better() {
        let stalls = report(&[9, 9, 9, 0, 9, 9, 9, 9, 9, 9], 2);
        let row = Row::new("put".to_owned(), vec![[stalls, report(&[3; 10], 4)]]).unwrap();
        assert_eq!(
            row.seconds("a").unwrap(),
            "put: fewest calls in a second 0 / 3, highest p99 of a second 2.00 / 4.00 ms. \
             Of 10 seconds, a had the higher p99 in 1 and fewer calls in 1."
        );
    }

    #[test]
    fn slower_seconds_in_which_the_host_took_time_are_named_and_still_count() {
        let mut stalls = report(&[0, 0, 0, 9, 9, 9, 9, 9, 9, 9], 2);
        for (at, stolen) in [(0, 0.2), (1, 0.005), (5, 0.01)] {
            stalls.each_second[at].stolen = Some(stolen);
        }
        let row = Row::new("put".to_owned(), vec![[stalls, report(&[3; 10], 4)]]).unwrap();
        let text = row.seconds("a").unwrap();
        assert!(text.contains("had the higher p99 in 3 "), "{text}");
        assert!(text.ends_with("in 2 / 0 seconds; a had the higher p99 in 1 of its 2."), "{text}");
    }

    #[test]
    fn a_fixed_rate_and_the_upkeep_are_reported() {
        let mut pair = [report(&[9], 2), report(&[9], 5)];
        let upkeep = Some(Upkeep { interval: Duration::from_secs(1), defragments: true });
        for (report, compactions) in pair.iter_mut().zip([3, 2]) {
            (report.rate, report.upkeep, report.compactions) = (Some(9), upkeep, compactions);
        }
        let row = Row::new("put".to_owned(), vec![pair]).unwrap();
        assert_eq!(row.cells()[3], "-", "one pair has no spread");
        assert_eq!(
            row.remarks(&["a".to_owned(), "b".to_owned()]),
            [
                "put: the rate is fixed, and the ratio of p99 is 2.5.",
                "put: compactions with defragmentation under load: 3 on a, 2 on b."
            ]
        );
    }

    #[test]
    fn a_busy_host_is_reported() {
        let mut pair = [report(&[9], 2), report(&[3], 4)];
        pair.iter_mut().for_each(|it| it.generator.stolen = 0.25);
        let row = Row::new("put".to_owned(), vec![pair]).unwrap();
        assert_eq!(row.remarks(&["a".to_owned(), "b".to_owned()]), ["put: CPU steal was 25 %."]);
    }

    #[test]
    fn nothing_measured_has_no_ratio() {
        assert_eq!([ratio(0.0, 0.0), ratio(1.0, 0.0), ratio(0.0, 1.0)], [None; 3]);
    }
}
