//! The report of a run, as text and for JSON.

use std::collections::BTreeMap;
use std::time::Duration;

use serde::Serialize;
use text::order::Order as _;

use crate::latency::{Bar, Latencies};
use crate::measurement::Usage;
use crate::recorder::{Recorder, Second};
use crate::table::{columns, sentence, short, time};
use crate::workload::{Options, Upkeep, Workload};

/// From this share of the time on, the generator had always something to do.
const ALWAYS: f64 = 0.9;
/// Characters of the longest bar.
const BAR_WIDTH: u64 = 40;

/// The result of a run. Scripts read its JSON.
#[derive(Clone, Debug, Serialize)]
pub struct Report {
    pub workload: &'static str,
    pub clients: u32,
    pub connections: usize,
    pub keys: u64,
    pub value_size: usize,
    pub serializable: bool,
    /// The requested rate.
    pub rate: Option<u32>,
    pub seconds: f64,
    /// Whether the user ended it early.
    pub interrupted: bool,
    /// Calls that were answered without an error.
    pub calls: u64,
    pub calls_per_second: f64,
    pub operations: Vec<Operation>,
    /// Failed calls by kind.
    pub errors: BTreeMap<String, u64>,
    /// Calls of the requested rate that could not be sent before the end.
    pub unsent: u64,
    /// Of the workload `failover`: the longest time without an acknowledged put.
    pub longest_gap_us: Option<f64>,
    /// The same after each kill of the leader, in their order.
    pub failover_gaps_us: Vec<f64>,
    pub generator: Generator,
    /// CPU time of all members per call, if they run on this machine.
    pub members_cpu_us_per_call: Option<f64>,
    /// Bytes that all members have written to disk per call, and resident bytes of the largest at the end.
    pub members_disk_bytes_per_call: Option<f64>,
    pub member_memory_bytes: Option<u64>,
    /// The compactions that ended during the run, each with its defragmentations.
    pub compactions: u64,
    /// Each whole second of the run.
    pub each_second: Vec<Second>,
    /// The prefix of keys that could not be deleted, and the reason.
    pub keys_left: Option<(String, String)>,
    /// The nodes of a local cluster that did not run at the start.
    pub members_left_out: Vec<String>,
    /// Whether a call failed because the database is full.
    #[serde(skip)]
    pub is_full: bool,
    #[serde(skip)]
    title: String,
    #[serde(skip)]
    pub(crate) upkeep: Option<Upkeep>,
}

/// The calls of one kind.
#[derive(Clone, Debug, Serialize)]
pub struct Operation {
    pub name: &'static str,
    pub calls: u64,
    pub p50_us: f64,
    pub p90_us: f64,
    pub p99_us: f64,
    pub p999_us: f64,
    pub max_us: f64,
    pub latencies: Vec<Bar>,
}

/// What the generator itself needed.
#[derive(Clone, Copy, Debug, Serialize)]
pub struct Generator {
    pub cpu_us_per_call: f64,
    /// Share of the time in which its thread ran.
    pub busy: f64,
    /// Share of the time in which its thread waited for a processor.
    pub waiting: f64,
    /// Share of the processors' time that the host of a virtual machine took.
    pub stolen: f64,
    /// What more calls per second would have needed, if it was not a faster cluster.
    pub limit: Option<Limit>,
}

/// Why the figures are not those of the cluster.
#[derive(Clone, Copy, Debug, Eq, PartialEq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum Limit {
    /// Its thread was always busy.
    Generator,
    /// Its thread often waited for a processor.
    Machine,
}

impl Operation {
    fn new(name: &'static str, latencies: &Latencies) -> Self {
        Self {
            name,
            calls: latencies.count(),
            p50_us: latencies.quantile_us(0.5),
            p90_us: latencies.quantile_us(0.9),
            p99_us: latencies.quantile_us(0.99),
            p999_us: latencies.quantile_us(0.999),
            max_us: latencies.max_us(),
            latencies: latencies.bars(),
        }
    }

    /// A bar for each range of latencies, with the number of calls in it.
    fn picture(&self) -> String {
        let most = self.latencies.iter().map(|bar| bar.calls).max().unwrap_or(0);
        let label = |bar: &Bar| format!("{} – {}", border(bar.from_us), border(bar.to_us));
        let row = |bar: &Bar| vec![label(bar), text::number(bar.calls), blocks(bar.calls, most)];
        text::table_with(&self.latencies.iter().map(row).collect::<Vec<_>>(), |column| column < 2)
    }
}

/// A border between two bars, which is a round number.
fn border(us: f64) -> String {
    match us {
        us if us < 1000.0 => format!("{us} µs"),
        us if us < 1_000_000.0 => format!("{} ms", us / 1000.0),
        us => format!("{} s", us / 1_000_000.0),
    }
}

/// A bar in eighths of a character. Any call at all is visible.
pub(crate) fn blocks(calls: u64, most: u64) -> String {
    const PARTS: [&str; 8] = ["", "▏", "▎", "▍", "▌", "▋", "▊", "▉"];
    let eighths = (calls * BAR_WIDTH * 8).checked_div(most).unwrap_or(0).max(calls.min(1));
    "█".repeat((eighths / 8) as usize) + PARTS[(eighths % 8) as usize]
}

impl Generator {
    fn new(used: Usage, seconds: f64, calls: u64) -> Self {
        let share = |time: Duration| time.as_secs_f64() / seconds.max(0.001);
        let (busy, waiting) = (share(used.generator.thread), share(used.generator.waiting));
        let limit = match busy {
            busy if busy >= ALWAYS => Some(Limit::Generator),
            busy if busy + waiting >= ALWAYS => Some(Limit::Machine),
            _ => None,
        };
        let cpu_us_per_call = per_call_us(used.generator.process, calls);
        Self { cpu_us_per_call, busy, waiting, stolen: share(used.generator.stolen), limit }
    }

    fn limit_sentence(&self) -> Option<String> {
        let percent = |share: f64| format!("{:.0} %", share * 100.0);
        Some(match self.limit? {
            Limit::Generator => format!(
                "The generator was the limit, not the cluster: its thread was busy {} of the time. \
                 Several runs at once measure more.",
                percent(self.busy)
            ),
            Limit::Machine => format!(
                "This machine was the limit: the generator waited {} of the time for a processor. \
                 On a machine without members it measures more.",
                percent(self.waiting)
            ),
        })
    }
}

fn per_call_us(time: Duration, calls: u64) -> f64 {
    time.as_secs_f64() * 1e6 / calls.max(1) as f64
}

impl Report {
    /// The report of a run that sent calls for this long and needed this CPU time.
    pub fn new(
        options: &Options,
        connections: usize,
        recorder: &Recorder,
        sending: Duration,
        used: Usage,
    ) -> Self {
        // Late answers lengthen the run. The wait for calls that fail does not.
        let (seconds, calls) = (sending.max(recorder.last_answer).as_secs_f64(), recorder.calls());
        let names = options.workload.operations().iter().zip(&recorder.operations);
        let written = used.members.and_then(|it| it.written);
        let us = |gap: &Duration| gap.as_secs_f64() * 1e6;
        let longest = recorder.failovers.iter().copied().fold(recorder.gap(sending), Duration::max);
        Self {
            workload: options.workload.as_str(),
            clients: options.clients,
            connections,
            keys: options.keys,
            value_size: options.value_size,
            serializable: options.serializable,
            rate: options.rate,
            seconds,
            interrupted: false,
            calls,
            calls_per_second: calls as f64 / seconds.max(0.001),
            operations: names.map(|(name, it)| Operation::new(name, it)).collect(),
            errors: recorder.errors.clone(),
            unsent: 0,
            longest_gap_us: (options.workload == Workload::Failover).then(|| us(&longest)),
            failover_gaps_us: recorder.failovers.iter().map(us).collect(),
            generator: Generator::new(used, sending.max(recorder.last).as_secs_f64(), calls),
            members_cpu_us_per_call: used.members.map(|it| per_call_us(it.cpu, calls)),
            members_disk_bytes_per_call: written.map(|bytes| bytes as f64 / calls.max(1) as f64),
            member_memory_bytes: used.members.and_then(|it| it.memory),
            compactions: recorder.compactions,
            each_second: recorder.seconds(sending),
            keys_left: None,
            members_left_out: Vec::new(),
            is_full: recorder.is_full,
            title: options.title(),
            upkeep: options.upkeep,
        }
    }

    /// The highest p99 of its operations.
    pub fn p99_us(&self) -> f64 {
        self.operations.iter().map(|operation| operation.p99_us).fold(0.0, f64::max)
    }

    /// The report for people.
    pub fn text(&self) -> String {
        let (title, connections) = (&self.title, text::count(self.connections, "connection"));
        let planned = self.planned();
        let rate =
            self.rate.map(|it| format!(", {} {planned}s/s planned", text::number(it.into())));
        let (rate, seconds) = (rate.unwrap_or_default(), short(self.seconds));
        let end = if self.interrupted { "interrupted after " } else { "" };
        let (figures, remarks) = (self.figures(), self.remarks().join("\n"));
        format!("{title} on {connections}{rate}, {end}{seconds} s\n\n{figures}\n{remarks}\n")
    }

    /// What the rate counts.
    fn planned(&self) -> &'static str {
        if self.workload == Workload::Watch.as_str() { "put" } else { "call" }
    }

    fn figures(&self) -> String {
        if self.calls == 0 {
            return "No call was served.\n".to_owned();
        }
        let head = ["", "calls", "calls/s", "p50", "p90", "p99", "p99.9", "max"];
        let mut rows = vec![head.map(str::to_owned).to_vec()];
        rows.extend(self.operations.iter().map(|it| {
            let latencies = [it.p50_us, it.p90_us, it.p99_us, it.p999_us, it.max_us];
            let latencies = latencies.map(|us| if it.calls > 0 { time(us) } else { "-".into() });
            let rate = short(it.calls as f64 / self.seconds.max(0.001));
            [it.name.to_owned(), text::number(it.calls), rate]
                .into_iter()
                .chain(latencies)
                .collect()
        }));
        let mut text = columns(&rows);
        for operation in self.operations.iter().filter(|operation| operation.calls > 0) {
            text += &format!("\nLatency of {}\n{}", operation.name, operation.picture());
        }
        text
    }

    /// How long writes stopped, in words; only for the workload `failover`.
    pub fn gaps(&self) -> Option<String> {
        let longest = format!("longest gap {}", time(self.longest_gap_us?));
        let mut gaps = self.failover_gaps_us.clone();
        gaps.order_by(f64::total_cmp);
        let text = match gaps[..] {
            [] => format!("{longest}; no kill of a leader was measured"),
            [gap] => format!("{longest}; after the kill of the leader {}", time(gap)),
            [least, .., most] => {
                let kills = gaps.len();
                let median = gaps[(kills - 1) / 2].midpoint(gaps[kills / 2]);
                let [least, median, most] = [least, median, most].map(time);
                format!(
                    "{longest}; after {kills} kills of the leader {least} to {most}, median {median}"
                )
            }
        };
        // A gap includes the wait for the next put.
        let least = gaps.first().copied().or(self.longest_gap_us)?;
        let apart = self.rate.map(|rate| 1e6 / f64::from(rate)).filter(|us| *us > least / 10.0);
        let apart = apart.map(|us| format!("; at this rate puts are {} apart", time(us)));
        Some(text + &apart.unwrap_or_default())
    }

    /// Says that so many planned calls were not sent.
    pub(crate) fn not_sent(&self, count: u64) -> String {
        let planned = text::count_with_commas(count, &format!("planned {}", self.planned()));
        format!("{planned} {} not sent", if count == 1 { "was" } else { "were" })
    }

    /// Errors, CPU times, and what limits the meaning of the figures.
    fn remarks(&self) -> Vec<String> {
        let mut remarks = vec![match self.errors.values().sum() {
            0 => "No errors.".to_owned(),
            count => {
                let kinds = self
                    .errors
                    .iter()
                    .map(|(kind, count)| format!("{} × {kind}", text::number(*count)));
                sentence(format!(
                    "{}: {}",
                    text::count_with_commas(count, "error"),
                    kinds.collect::<Vec<_>>().join(", ")
                ))
            }
        }];
        remarks.extend(self.gaps().map(|gaps| format!("Writes: {gaps}.")));
        if self.unsent > 0 {
            remarks.push(format!(
                "{}: the responses came too slowly for this rate. With more time the latencies would \
                 be longer.",
                self.not_sent(self.unsent)
            ));
        }
        if !self.members_left_out.is_empty() {
            let names = self.members_left_out.join(", ");
            remarks.push(format!("Not running, and not measured: {names}."));
        }
        if self.calls > 0 {
            let members =
                self.members_cpu_us_per_call.map(|us| format!("all members {}, ", time(us)));
            let generator = time(self.generator.cpu_us_per_call);
            let members = members.unwrap_or_default();
            remarks.push(format!("CPU time per call: {members}generator {generator}."));
        }
        remarks.extend(self.generator.limit_sentence());
        if let Some((prefix, reason)) = &self.keys_left {
            remarks.push(format!(
                "The keys below {prefix} could not be deleted: {reason}. Delete them with \
                 etcdctl del --prefix {prefix}"
            ));
        }
        remarks
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::usage::{GeneratorTime, MembersUsage};

    fn options() -> Options {
        Options::of_one_client(Workload::Mixed)
    }

    fn report(busy_ms: u64, waiting_ms: u64) -> Report {
        let at = Duration::from_millis;
        let mut recorder = Recorder::new(2);
        (0..3).for_each(|_| recorder.answered(0, at(0), at(1)));
        recorder.answered(1, at(0), at(8));
        recorder.failed("no leader", 2, at(9));
        let generator = GeneratorTime {
            process: at(4),
            thread: at(busy_ms),
            waiting: at(waiting_ms),
            stolen: at(0),
        };
        let cpu = Usage {
            generator,
            members: Some(MembersUsage {
                cpu: at(10),
                written: None,
                machine_written: None,
                memory: None,
            }),
        };
        Report::new(&options(), 1, &recorder, Duration::from_secs(2), cpu)
    }

    #[test]
    fn the_report_has_the_figures_of_each_operation() {
        let report = report(100, 100);
        assert_eq!((report.calls, report.calls_per_second), (4, 2.0));
        assert!((report.p99_us() / 8000.0 - 1.0).abs() < 0.001);
        let text = report.text();
        let expected = "\
mixed, 1 client on 1 connection, 2.00 s

     calls  calls/s      p50      p90      p99    p99.9      max
get      3     1.50  1.00 ms  1.00 ms  1.00 ms  1.00 ms  1.00 ms
put      1     0.50  8.00 ms  8.00 ms  8.00 ms  8.00 ms  8.00 ms

Latency of get
1 ms – 1.5 ms  3  ████████████████████████████████████████

Latency of put
7 ms – 10 ms  1  ████████████████████████████████████████

2 errors: 2 × no leader.
CPU time per call: all members 2.50 ms, generator 1.00 ms.
";
        assert_eq!(text, expected);
    }

    #[test]
    fn the_report_says_when_the_figures_are_not_those_of_the_cluster() {
        assert_eq!(report(1000, 700).generator.limit, None);
        assert!(report(1900, 0).text().contains("The generator was the limit"));
        assert!(report(1000, 900).text().contains("This machine was the limit"));
        let mut late = report(0, 0);
        late.unsent = 1234;
        late.keys_left = Some(("a/".into(), "no leader".into()));
        let text = late.text();
        assert!(text.contains("1,234 planned calls were not sent"), "{text}");
        assert!(text.contains("etcdctl del --prefix a/"), "{text}");
    }

    #[test]
    fn a_run_without_calls_has_a_report() {
        let nothing = Recorder::new(2);
        let report = Report::new(&options(), 1, &nothing, Duration::ZERO, Usage::default());
        let text = Report { interrupted: true, ..report.clone() }.text();
        assert!(text.ends_with("after 0.00 s\n\nNo call was served.\n\nNo errors.\n"), "{text}");
        let json = serde_json::to_string(&report).unwrap();
        assert!(json.contains(r#""calls_per_second":0.0"#), "{json}");
    }

    #[test]
    fn the_wait_for_calls_that_fail_is_no_gap_and_lowers_no_rate() {
        let (at, mut recorder) = (Duration::from_millis, Recorder::new(1));
        for now in (10..=1000).step_by(10).map(at) {
            recorder.answered(0, now, now);
            recorder.end_gap(now);
        }
        recorder.failed("is it running?", 1, at(6000));
        let options = Options { rate: Some(100), ..Options::of_one_client(Workload::Failover) };
        let mut report = Report::new(&options, 1, &recorder, at(1000), Usage::default());
        assert_eq!((report.calls_per_second, report.longest_gap_us), (100.0, Some(10_000.0)));
        assert!(report.text().contains("\n1 error: 1 × is it running?\n"), "{}", report.text());
        report.failover_gaps_us = vec![40_000.0, 20_000.0];
        let gaps = report.gaps().unwrap();
        assert!(gaps.ends_with("median 30.0 ms; at this rate puts are 10.0 ms apart"), "{gaps}");
    }

    #[test]
    fn the_rate_of_a_watch_counts_puts() {
        let options = Options { rate: Some(5), ..Options::of_one_client(Workload::Watch) };
        let report = Report::new(&options, 1, &Recorder::new(1), Duration::ZERO, Usage::default());
        let text = Report { unsent: 1, ..report }.text();
        assert!(text.contains("5 puts/s planned") && text.contains("1 planned put was not"));
    }

    #[test]
    fn one_call_among_many_is_visible() {
        assert_eq!(blocks(1, 1_000_000), "▏");
        assert_eq!((blocks(0, 5), blocks(0, 0)), (String::new(), String::new()));
        assert_eq!(blocks(5, 5).chars().count() as u64, BAR_WIDTH);
    }
}
