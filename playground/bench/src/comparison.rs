//! Two engines side by side: the same workloads, with ratios.

use serde::Serialize;

use crate::report::{Limit, Report, blocks};
use crate::table::{columns, short};

/// The result of [`crate::compare()`].
#[derive(Clone, Debug, Serialize)]
pub struct Comparison {
    /// The names of both engines, with versions.
    pub engines: [String; 2],
    /// Members of each cluster.
    pub members: usize,
    /// Processors that members and generator shared.
    pub processors: usize,
    pub rows: Vec<Row>,
}

/// One workload on both engines.
#[derive(Clone, Debug, Serialize)]
pub struct Row {
    pub title: String,
    /// In the order of the engines.
    pub reports: [Report; 2],
}

impl Comparison {
    /// The table for people.
    pub fn text(&self) -> String {
        let [first, second] = &self.engines;
        let (members, processors) = (self.members, self.processors);
        let mut text = format!(
            "{first} beside {second}: {members} members each, one cluster after the other, on \
             {processors} processors with the generator\n\n"
        );
        let mut head = vec![String::new()];
        for measure in ["calls/s", "p99 ms", "CPU µs"] {
            head.extend([measure, "other", "ratio"].map(str::to_owned));
        }
        let rows = self.rows.iter().map(Row::cells);
        text += &columns(&std::iter::once(head).chain(rows).collect::<Vec<_>>());
        text += &format!(
            "\nother: {second}. CPU: of all members, per call. ratio: above 1, {first} is better.\n"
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

impl Row {
    fn cells(&self) -> Vec<String> {
        let [first, second] = &self.reports;
        let rates = [first, second].map(|report| report.calls_per_second);
        let latencies = [first, second].map(|report| report.p99_us() / 1000.0);
        let cpu = [first, second].map(|report| report.members_cpu_us_per_call.unwrap_or(0.0));
        let rate = [short(rates[0]), short(rates[1]), ratio(rates[0], rates[1])];
        let less = [latencies, cpu]
            .map(|[first, second]| [short(first), short(second), ratio(second, first)]);
        let cells = std::iter::once(rate).chain(less).flatten();
        std::iter::once(self.title.clone()).chain(cells).collect()
    }

    /// What makes the figures of a row doubtful.
    fn remarks(&self, engines: &[String; 2]) -> Vec<String> {
        let mut remarks = Vec::new();
        for (engine, report) in engines.iter().zip(&self.reports) {
            let mut add = |what: String| remarks.push(format!("{}, {engine}: {what}.", self.title));
            report.gaps().into_iter().for_each(&mut add);
            let errors: u64 = report.errors.values().sum();
            if let Some(kind) = report.errors.keys().next() {
                add(format!("{} errors, among them: {kind}", text::number(errors)));
            }
            if report.unsent > 0 {
                add(format!("{} planned calls were not sent", text::number(report.unsent)));
            }
            if report.generator.limit == Some(Limit::Generator) {
                add("the generator was the limit".to_owned());
            }
        }
        remarks
    }
}

/// `-` if one of them is unknown or nothing was measured.
fn ratio(better: f64, worse: f64) -> String {
    match better / worse {
        ratio if ratio.is_finite() && ratio > 0.0 => format!("{ratio:.2}"),
        _ => "-".to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cpu::GeneratorTime;
    use crate::measurement::CpuTimes;
    use crate::recorder::Recorder;
    use crate::workload::{Options, Workload};

    fn report(calls: u64, latency_ms: u64, members_ms: u64) -> Report {
        let options = Options {
            workload: Workload::Put,
            duration: Duration::from_secs(1),
            rate: None,
            clients: 1,
            keys: 1,
            value_size: 1,
            range_keys: 1,
            serializable: false,
            timeout: Duration::from_secs(1),
        };
        let mut recorder = Recorder::new(1);
        let latency = Duration::from_millis(latency_ms);
        (0..calls).for_each(|_| recorder.answered(0, Duration::ZERO, latency));
        let members = Some(Duration::from_millis(members_ms));
        let cpu = CpuTimes { generator: GeneratorTime::default(), members };
        Report::new(&options, 1, &recorder, Duration::from_secs(1), cpu)
    }

    #[test]
    fn a_ratio_above_one_means_that_the_first_engine_is_better() {
        let mut slower = report(50, 4, 10);
        slower.errors.insert("no leader".to_owned(), 3);
        let row = Row { title: "put".to_owned(), reports: [report(100, 2, 10), slower] };
        let cells = row.cells();
        assert_eq!(cells[..4], ["put", "100", "50.0", "2.00"]);
        assert_eq!(cells[6..], ["2.00", "100", "200", "2.00"]);
        let engines = ["a".to_owned(), "b".to_owned()];
        assert_eq!(row.remarks(&engines), ["put, b: 3 errors, among them: no leader."]);
        let comparison = Comparison { engines, members: 3, processors: 2, rows: vec![row] };
        assert!(comparison.text().contains("above 1, a is better"));
    }

    #[test]
    fn nothing_measured_has_no_ratio() {
        assert_eq!([ratio(0.0, 0.0), ratio(1.0, 0.0), ratio(0.0, 1.0)], ["-"; 3]);
    }
}
