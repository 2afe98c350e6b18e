//! Compares expectations with observations and decides the verdict. Pure.
//!
//! # Invariants
//! - UNSAFE needs proof: a violation found by the history checker or by the checker of an
//!   application. It overrides everything else. If a drill destroys data on purpose, a broken guarantee
//!   of an application proves nothing against the cluster: then it is FAIL, unless the drill allows it.
//! - FAIL needs a failure that the load of the machine cannot explain ([`doubts`]); else it is UNKNOWN.
//! - PASS needs every expectation, no interruption, a successful rollback, and a history without
//!   violations (or a drill that states why its history cannot be checked).

use std::collections::BTreeMap;
use std::time::Duration;

use history::record::Nanos;
use protocol::{application::ApplicationReport, drill::Verdict};

use crate::format::{Drill, Expectation, ExpectedRequest};
use crate::report::{Consistency, Row};
use crate::state_machine::{DrillMachine, Ended};
use crate::workload::{LostTime, RequestKind, RequestResult, Timeline};

pub mod doubts;

/// Requests that succeed within this time after a fault were probably sent before it.
const GRACE: Nanos = 300_000_000;

/// Everything that the comparison needs.
pub struct Evidence<'a> {
    pub drill: &'a Drill,
    pub machine: &'a DrillMachine,
    /// The nodes behind the names that steps have assigned.
    pub aliases: &'a BTreeMap<String, Vec<String>>,
    /// The members that received the load, in the order of their request kinds.
    pub members: &'a [String],
    pub timeline: &'a Timeline,
    /// When the load began, on the clock of the state machine.
    pub load_began: Duration,
    pub doubts: &'a doubts::Doubts,
}

impl Evidence<'_> {
    /// The table of expectations: first those of steps, then those about client requests.
    pub fn table(&self) -> Vec<Row> {
        // If an undecided step has ended the drill, what it did not reach is undecided too.
        let last = self.machine.records.last().filter(|_| self.machine.ended != Ended::Completed);
        let cut_short = last.and_then(|record| self.doubts.steps.get(&record.step));
        let steps = self.drill.steps.iter().enumerate().filter_map(|(index, step)| {
            let record = self.machine.records.iter().find(|record| record.step == index);
            let says = step.says.clone();
            let failed = record.is_none_or(|record| !record.ok);
            // A step without an expectation gets a row if it fails.
            if says.is_none() && (!failed || record.is_none()) {
                return None;
            }
            let what = step.action.to_string();
            Some(Row {
                expected: says.unwrap_or_else(|| match &step.refused {
                    Some(text) => format!("refused: {text}"),
                    None => "done".into(),
                }),
                observed: record.map_or_else(|| "not reached".into(), |it| it.said.clone()),
                ok: !failed,
                undecided: self
                    .doubts
                    .steps
                    .get(&index)
                    .or(cut_short.filter(|_| record.is_none()))
                    .cloned(),
                what,
                outage_ms: None,
            })
        });
        let felt = self.drill.expectations.iter().map(|it| match self.row(it) {
            row if row.failed() => Row { undecided: cut_short.cloned(), ..row },
            row => row,
        });
        steps.chain(felt).collect()
    }

    fn row(&self, it: &Expectation) -> Row {
        let what = match it.at.as_str() {
            "cluster" => it.request.title().to_string(),
            at => format!("{} at {}", it.request.title(), self.substitute(at)),
        };
        let row = |ok: bool, observed: String, outage_ms: Option<u64>| Row {
            what,
            expected: it.says.clone(),
            observed,
            ok,
            undecided: None,
            outage_ms,
        };
        let Some((from, to)) = self.window(it) else {
            return row(false, "not reached".into(), None);
        };
        let places = match self.kinds(it) {
            Ok(places) => places,
            Err(why) => return row(false, why, None),
        };
        if it.never_served {
            let served: usize = places.iter().map(|kinds| self.served(kinds, from, to)).sum();
            return row(served == 0, format!("{served} requests succeeded"), None);
        }
        // The shortest and the longest outage of all places.
        let measure = |lost: &LostTime| {
            let of =
                |kinds: &Vec<_>| self.timeline.longest_without(lost, kinds, from, to) / 1_000_000;
            (places.iter().map(of).min().unwrap_or(0), places.iter().map(of).max().unwrap_or(0))
        };
        let (best, worst) = measure(&LostTime::default());
        let (counted, surely) =
            (measure(&self.doubts.standstills).1, measure(&self.doubts.disturbed));
        let at_most = |millis: u64| it.outage_at_most.is_none_or(|limit| millis <= limit.millis());
        let at_least =
            |millis: u64| it.outage_at_least.is_none_or(|limit| millis >= limit.millis());
        let served = places.iter().all(|kinds| self.timeline.asked(kinds, from, to) > 0)
            || it.request == ExpectedRequest::Watch;
        // The words of an expectation may promise more than its limit checks.
        let limit = it.outage_at_most.map_or_else(String::new, |it| format!(" (limit {it})"));
        let observed = match (served, worst) {
            (false, _) => "no requests were sent".into(),
            (true, 0) => "no outage".into(),
            (true, ms) if at_most(ms) || ms == counted => format!("longest outage {ms} ms{limit}"),
            (true, ms) => {
                format!("longest outage {ms} ms, {counted} ms while the machine ran{limit}")
            }
        };
        let ok = served && at_most(counted) && at_least(surely.0);
        let is_refuted = match served {
            true => !at_most(surely.1) || !at_least(best),
            false => !self.doubts.disturbed.is_too_slow(from, to),
        };
        let undecided =
            (!ok && !is_refuted).then(|| doubts::too_slow(&self.doubts.disturbed, from, to));
        Row { undecided, ..row(ok, observed, Some(worst)) }
    }

    /// The time that the expectation is about, on the clock of the load.
    fn window(&self, it: &Expectation) -> Option<(Nanos, Nanos)> {
        let records = &self.machine.records;
        let named = |name: &String| {
            let index = self.drill.steps.iter().position(|s| s.name.as_ref() == Some(name))?;
            records.iter().find(|record| record.step == index).map(|record| record.started)
        };
        let first_fault = || {
            let is_fault = |step: usize| self.drill.steps[step].action.is_fault();
            records.iter().find(|record| is_fault(record.step)).map(|record| record.started)
        };
        let from = it.from.as_ref().map_or_else(first_fault, named)?;
        let to = match &it.to {
            Some(name) => named(name)?,
            None => self.machine.rolled_back_at?,
        };
        let nanos = |at: Duration| at.saturating_sub(self.load_began).as_nanos() as Nanos;
        Some((nanos(from), nanos(to)))
    }

    fn served(&self, kinds: &[RequestKind], from: Nanos, to: Nanos) -> usize {
        // Requests sent just before the end may be answered after it.
        let timeout = self.drill.workload.timeout.0.as_nanos() as Nanos;
        // A fault is in force when its step has ended, which takes long on a busy machine.
        let nanos = |at: Duration| at.saturating_sub(self.load_began).as_nanos() as Nanos;
        let mut records = self.machine.records.iter();
        let fault = records
            .find(|it| nanos(it.started) == from && self.drill.steps[it.step].action.is_fault());
        let in_force = fault.map_or(from, |record| nanos(record.finished));
        let window = in_force.max(from + GRACE)..to.saturating_sub(timeout);
        let samples = kinds.iter().flat_map(|kind| self.timeline.samples(*kind));
        let answered = samples.filter(|it| it.result == RequestResult::Ok && it.ended() <= to);
        answered.filter(|it| window.contains(&it.made)).count()
    }

    /// `{victim}` replaced by its nodes.
    fn substitute(&self, text: &str) -> String {
        self.aliases.iter().fold(text.to_string(), |text, (name, nodes)| {
            text.replace(&format!("{{{name}}}"), &nodes.join(","))
        })
    }

    /// The request kinds of the expectation; those in one group count together.
    fn kinds(&self, it: &Expectation) -> Result<Vec<Vec<RequestKind>>, String> {
        let at = |index: usize| match it.request {
            ExpectedRequest::Put => RequestKind::PutAt(index),
            ExpectedRequest::Get => RequestKind::GetAt(index),
            ExpectedRequest::SerializableGet => RequestKind::SerializableGet(index),
            ExpectedRequest::Watch => RequestKind::Watch(index),
            ExpectedRequest::Keepalive => RequestKind::KeepAlive,
        };
        let all = 0..self.members.len();
        let text = self.substitute(&it.at);
        let named = |list: &str| -> Result<Vec<usize>, String> {
            let place = |name: &str| self.members.iter().position(|member| member == name);
            let wrong = |name: &str| format!("the load sent no requests to {name}");
            list.split(',').map(|name| place(name).ok_or_else(|| wrong(name))).collect()
        };
        match (text.as_str(), it.request) {
            ("cluster", ExpectedRequest::Put) => Ok(vec![vec![RequestKind::Put]]),
            ("cluster", ExpectedRequest::Get) => Ok(vec![vec![RequestKind::Get]]),
            ("cluster", ExpectedRequest::Keepalive) => Ok(vec![vec![RequestKind::KeepAlive]]),
            ("cluster", _) => Ok(vec![all.map(at).collect()]),
            ("each", _) => Ok(all.map(|index| vec![at(index)]).collect()),
            (text, _) => match text.strip_prefix("not ") {
                Some(list) => {
                    let without = named(list)?;
                    Ok(all.filter(|it| !without.contains(it)).map(|it| vec![at(it)]).collect())
                }
                None => Ok(named(text)?.into_iter().map(|index| vec![at(index)]).collect()),
            },
        }
    }
}

/// The verdict and its reason.
pub fn verdict(
    drill: &Drill,
    machine: &DrillMachine,
    table: &[Row],
    consistency: &Consistency,
    application: Option<&ApplicationReport>,
) -> (Verdict, String) {
    if let Some(violation) = consistency.violations.first() {
        let first = violation.lines().next().unwrap_or_default();
        return (Verdict::Unsafe, format!("a guarantee to clients was broken: {first}"));
    }
    let application = application.filter(|it| it.excused.is_none());
    let broken =
        application.and_then(|it| Some(format!("{}: {}", it.application, it.violations.first()?)));
    if let Some(broken) = broken.clone().filter(|_| drill.workload.unjudged.is_none()) {
        return (Verdict::Unsafe, broken);
    }
    let is_decided =
        table.iter().any(Row::failed) || broken.is_some() || machine.ended == Ended::Interrupted;
    let undecided = table.iter().find_map(|row| Some((row, row.undecided.as_ref()?)));
    if let Some((row, why)) = undecided.filter(|_| !is_decided) {
        return (
            Verdict::Unknown,
            format!("{why}, so this proves nothing: {}: {}", row.what, row.observed),
        );
    }
    match &machine.ended {
        Ended::Skipped(why) => return (Verdict::Skipped, why.clone()),
        Ended::Broken(why) => return (Verdict::Aborted, why.clone()),
        Ended::Interrupted => return (Verdict::Aborted, "it was interrupted".into()),
        Ended::Expired => return (Verdict::Aborted, "it took longer than abort_after".into()),
        Ended::StepFailed(why) => return (Verdict::Fail, format!("a step failed: {why}")),
        Ended::Completed => {}
    }
    if let Some(Err(why)) = &machine.rollback {
        return (Verdict::Fail, format!("the cluster could not be restored: {why}"));
    }
    if let Some(row) = table.iter().find(|row| row.failed()) {
        let sentence =
            format!("{}: expected {}, observed {}", row.what, row.expected, row.observed);
        return (Verdict::Fail, sentence);
    }
    if let Some(record) = machine.records.iter().find(|record| !record.ok) {
        return (Verdict::Fail, record.said.clone());
    }
    if let Some(broken) = broken {
        return (Verdict::Fail, broken);
    }
    if let Some((application, unmet)) =
        application.and_then(|it| Some((&it.application, it.unmet.as_ref()?)))
    {
        return (Verdict::Fail, format!("{application}: {unmet}"));
    }
    if consistency.unjudged.is_none()
        && consistency.acknowledged_writes + consistency.linearizable_reads == 0
    {
        return (Verdict::Unknown, "no request of the load succeeded".into());
    }
    let judged = match &consistency.unjudged {
        Some(why) => format!("the history was not checked: {why}"),
        None => format!(
            "no guarantee was broken in {} writes and {} reads",
            consistency.acknowledged_writes,
            consistency.linearizable_reads + consistency.serializable_reads
        ),
    };
    (Verdict::Pass, format!("all {} expectations were met, {judged}", table.len()))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::state_machine::StepRecord;
    use crate::workload::Sample;

    const MS: Nanos = 1_000_000;

    fn drill(expectation: &str) -> Drill {
        let text = format!(
            "id = \"x\"\ntitle = \"X\"\nlevel = \"basic\"\nhypothesis = \"h\"\nteaches = \"t\"\n\
             [[step]]\ndo = \"kill leader\"\nas = \"victim\"\nname = \"kill\"\nsays = \"it dies\"\n\
             [[step]]\ndo = \"check term up\"\nname = \"check\"\n\
             [[expect]]\nlane = \"put\"\nsays = \"s\"\n{expectation}\n"
        );
        Drill::parse("x", &text).unwrap()
    }

    fn millis(millis: u64) -> Duration {
        Duration::from_millis(millis)
    }

    fn machine(drill: &Drill, oks: [bool; 2]) -> DrillMachine {
        let mut machine = DrillMachine::new(drill);
        machine.records = oks
            .into_iter()
            .enumerate()
            .map(|(step, ok)| StepRecord {
                step,
                started: millis(1000 + 2000 * step as u64),
                finished: millis(2000 + 2000 * step as u64),
                ok,
                said: "so it was".into(),
            })
            .collect();
        machine.rolled_back_at = Some(millis(5000));
        machine.rollback = Some(Ok("as it was".into()));
        machine
    }

    /// A put every 100 ms; those from 1.5 s to 2.5 s fail. Times are on the clock of the load,
    /// which began at 0.5 s.
    fn timeline() -> Timeline {
        let mut timeline = Timeline::new(vec!["n1".into(), "n2".into()], millis(25));
        for at in (0..6000).step_by(100) {
            let seen =
                if (1500..2500).contains(&at) { RequestResult::Unknown } else { RequestResult::Ok };
            timeline.add(RequestKind::Put, Sample { made: at * MS, took: MS, result: seen });
            timeline.add(
                RequestKind::PutAt(0),
                Sample { made: at * MS, took: MS, result: RequestResult::Ok },
            );
            timeline.add(RequestKind::PutAt(1), Sample { made: at * MS, took: MS, result: seen });
        }
        timeline
    }

    fn table(expectation: &str, oks: [bool; 2]) -> Vec<Row> {
        table_despite(expectation, oks, &doubts::Doubts::default())
    }

    fn table_despite(expectation: &str, oks: [bool; 2], doubts: &doubts::Doubts) -> Vec<Row> {
        let drill = drill(expectation);
        let machine = machine(&drill, oks);
        let aliases = BTreeMap::from([("victim".to_string(), vec!["n2".to_string()])]);
        let members = ["n1".to_string(), "n2".to_string()];
        let evidence = Evidence {
            drill: &drill,
            machine: &machine,
            aliases: &aliases,
            members: &members,
            timeline: &timeline(),
            load_began: millis(500),
            doubts,
        };
        evidence.table()
    }

    #[test]
    fn outages_are_compared_with_the_expectations() {
        let cases = [
            ("outage_at_most = \"4s\"", true, Some(1001)),
            ("outage_at_most = \"900ms\"", false, Some(1001)),
            ("outage_at_most = \"4s\"\noutage_at_least = \"2s\"", false, Some(1001)),
            ("outage_at_most = \"0ms\"\nto = \"check\"", false, Some(1000)),
            ("outage_at_most = \"0ms\"\nfrom = \"check\"", true, Some(0)),
            ("outage_at_most = \"0ms\"\nat = \"not {victim}\"", true, Some(0)),
            ("outage_at_most = \"0ms\"\nat = \"each\"", false, Some(1001)),
            ("never_served = true\nat = \"{victim}\"", false, None),
            ("outage_at_most = \"0ms\"\nat = \"n9\"", false, None),
        ];
        for (expectation, ok, outage) in cases {
            let rows = table(expectation, [true, true]);
            let row = rows.last().unwrap();
            assert_eq!((row.ok, row.outage_ms), (ok, outage), "{expectation}: {row:?}");
        }
    }

    #[test]
    fn lost_time_is_no_outage_and_a_slow_machine_decides_no_close_case() {
        // 600 ms of the outage of 1001 ms are lost: at once, or in short waits.
        let at_once = || std::iter::once(1700 * MS..2300 * MS).collect::<LostTime>();
        let in_parts = || (15..25).map(|at| at * 100 * MS..(at * 100 + 60) * MS).collect();
        let cases = [
            ("outage_at_most = '500ms'", at_once(), Verdict::Pass),
            ("outage_at_most = '300ms'", at_once(), Verdict::Fail),
            ("outage_at_most = '500ms'", in_parts(), Verdict::Unknown),
            ("outage_at_most = '300ms'", in_parts(), Verdict::Fail),
            ("outage_at_least = '300ms'", at_once(), Verdict::Pass),
            ("outage_at_least = '900ms'", at_once(), Verdict::Unknown),
            ("outage_at_least = '2s'", at_once(), Verdict::Fail),
        ];
        let judged = Consistency { acknowledged_writes: 1, ..Consistency::default() };
        for (expectation, disturbed, expected) in cases {
            let standstills = disturbed.standstills();
            let doubts = doubts::Doubts { standstills, disturbed, ..Default::default() };
            let (drill, rows) =
                (drill(expectation), table_despite(expectation, [true; 2], &doubts));
            let (word, why) = verdict(&drill, &machine(&drill, [true; 2]), &rows, &judged, None);
            assert_eq!(word, expected, "{expectation}: {why}");
        }
    }

    #[test]
    fn an_undecided_step_is_unknown_but_hides_no_failure() {
        let steps = BTreeMap::from([(1, "the machine was too busy".to_owned())]);
        let doubts = doubts::Doubts { steps, ..Default::default() };
        let verdict = |expectation: &str| {
            let (drill, rows) =
                (drill(expectation), table_despite(expectation, [true, false], &doubts));
            verdict(&drill, &machine(&drill, [true, false]), &rows, &Consistency::default(), None)
        };
        let why = "the machine was too busy, so this proves nothing: check term up: so it was";
        assert_eq!(verdict("outage_at_most = '4s'"), (Verdict::Unknown, why.into()));
        assert_eq!(verdict("outage_at_most = '1ms'").0, Verdict::Fail);
    }

    #[test]
    fn requests_before_a_slow_fault_took_effect_may_be_served() {
        // The step takes from 0.5 s to 1.5 s of the load, and nothing is served after it.
        let rows = table(
            "never_served = true\nat = '{victim}'\nto = 'check'\n[workload]\ntimeout = '100ms'",
            [true, true],
        );
        assert!(rows[1].ok, "{rows:?}");
    }

    #[test]
    fn a_step_without_a_row_gets_one_when_it_fails() {
        let rows = table("outage_at_most = \"4s\"", [true, true]);
        assert_eq!(rows.len(), 2);
        assert_eq!((rows[0].expected.as_str(), rows[0].ok), ("it dies", true));
        let rows = table("outage_at_most = \"4s\"", [true, false]);
        assert_eq!((rows.len(), rows[1].what.as_str(), rows[1].ok), (3, "check term up", false));
    }

    #[test]
    fn the_most_severe_result_decides_the_verdict() {
        let drill = drill("outage_at_most = \"4s\"");
        let judged = Consistency { acknowledged_writes: 1, ..Consistency::default() };
        let broken = Consistency { violations: vec!["LostWrite: x".into()], ..judged.clone() };
        let good = table("outage_at_most = \"4s\"", [true, true]);
        let bad = table("outage_at_most = \"1ms\"", [true, true]);
        let verdict = |change: fn(&mut DrillMachine), table: &[Row], consistency: &Consistency| {
            let mut machine = machine(&drill, [true, true]);
            change(&mut machine);
            super::verdict(&drill, &machine, table, consistency, None).0
        };
        assert_eq!(verdict(|_| {}, &good, &judged), Verdict::Pass);
        assert_eq!(verdict(|_| {}, &bad, &judged), Verdict::Fail);
        assert_eq!(verdict(|_| {}, &good, &Consistency::default()), Verdict::Unknown);
        assert_eq!(verdict(|_| {}, &bad, &broken), Verdict::Unsafe);
        assert_eq!(verdict(|it| it.ended = Ended::Interrupted, &good, &judged), Verdict::Aborted);
        assert_eq!(verdict(|it| it.ended = Ended::Expired, &good, &broken), Verdict::Unsafe);
        assert_eq!(
            verdict(|it| it.rollback = Some(Err("no".into())), &good, &judged),
            Verdict::Fail
        );
        let skipped = |it: &mut DrillMachine| it.ended = Ended::Skipped("no".into());
        assert_eq!(verdict(skipped, &[], &Consistency::default()), Verdict::Skipped);
    }

    #[test]
    fn a_broken_guarantee_of_the_application_fails_the_drill_unless_allowed() {
        let mut drill = drill("outage_at_most = \"4s\"");
        let machine = machine(&drill, [true, true]);
        let table = table("outage_at_most = \"4s\"", [true, true]);
        let mut broken = ApplicationReport {
            application: "lock".into(),
            violations: vec!["two holders".into()],
            ..ApplicationReport::default()
        };
        let judged = Consistency { acknowledged_writes: 1, ..Consistency::default() };
        let verdict = |drill: &Drill, consistency: &Consistency, it: &ApplicationReport| {
            super::verdict(drill, &machine, &table, consistency, Some(it))
        };
        assert_eq!(verdict(&drill, &judged, &broken).0, Verdict::Unsafe);
        drill.workload.unjudged = Some("it destroys data".into());
        let unjudged = Consistency { unjudged: Some("so".into()), ..Consistency::default() };
        let (word, why) = verdict(&drill, &unjudged, &broken);
        assert_eq!((word, why.as_str()), (Verdict::Fail, "lock: two holders"));
        let restless = ApplicationReport {
            unmet: Some("a waits".into()),
            violations: Vec::new(),
            ..broken.clone()
        };
        assert_eq!(verdict(&drill, &unjudged, &restless).0, Verdict::Fail);
        broken.excused = Some("its data is gone".into());
        assert_eq!(verdict(&drill, &unjudged, &broken).0, Verdict::Pass);
        assert!(
            broken.verdict().starts_with("guarantee broken, as expected here (its data is gone)")
        );
        assert!(broken.is_well() && !broken.held() && !restless.is_well());
    }
}
