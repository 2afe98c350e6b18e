//! Writes the [`Report`] of a run, and deletes the temporary cluster.

use crate::format::Drill;
use std::time::{SystemTime, UNIX_EPOCH};

use playground::launch;
use protocol::drill::Verdict;
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;

use super::observer::Observations;
use super::{RunState, RunningLoad, progress};
use crate::judge::{self, Evidence, doubts};
use crate::report::{
    Consistency, LogExcerpt, OutageReport, Report, Row, SCHEMA_VERSION, SeriesReport, StepReport,
};
use crate::state_machine::{DrillMachine, Ended};
use crate::workload::{self, Recording, Timeline};

/// Log lines are shown that were written this long before or after a fault.
const AROUND_MS: u64 = 2000;
/// Log lines of a node for each fault.
const LINES: usize = 6;

/// The report of a run that has ended.
pub async fn report(state: &RunState, machine: &DrillMachine, started: Instant) -> Report {
    let load = state.load.lock().take();
    let recording = state.recording.lock().take();
    let duration_ms = started.elapsed().as_millis() as u64;
    let mut report = head(state, machine, duration_ms);
    if let Some(load) = load {
        load.observer.abort();
        fill(&mut report, state, machine, &load, recording.as_ref());
        if let Some(Recording { history, .. }) = recording {
            check_history(&mut report, state, machine, history).await;
        }
    }
    take_down(state).await;
    let put_back = machine.rollback.as_ref().is_none_or(Result::is_ok);
    if let Some(mark) = state.mark.lock().take()
        && (put_back || state.options.cluster.is_none())
    {
        mark.clear();
    }
    if let Some(application) = &mut report.application {
        application.excused.clone_from(&state.drill.workload.promises_may_break);
    }
    let application = report.application.as_ref();
    let (verdict, why) =
        judge::verdict(&state.drill, machine, &report.table, &report.consistency, application);
    (report.verdict, report.why) = match verdict {
        Verdict::Pass if report.interrupted => (Verdict::Aborted, "it was interrupted".into()),
        _ => (verdict, why),
    };
    judge_program(&mut report, state, machine);
    let is_required =
        state.options.extras.user_program.iter().any(|it| it.required.contains(&report.drill));
    if is_required && report.verdict == Verdict::Skipped {
        (report.verdict, report.why) =
            (Verdict::Unknown, format!("it is required, but did not apply: {}", report.why));
    }
    report
}

/// A bug of the user's program fails the drill, and is its reason. What is undecided never passes.
fn judge_program(report: &mut Report, state: &RunState, machine: &DrillMachine) {
    let Some(program) = report
        .program
        .as_ref()
        .filter(|_| !report.interrupted && report.verdict != Verdict::Unsafe)
    else {
        return;
    };
    if !program.findings.is_empty() {
        // The waits for the program have allowed for the load already.
        report.table.iter_mut().for_each(|row| row.undecided = None);
    }
    for row in report.table.iter_mut().filter(|row| !row.observed.is_empty()) {
        if let Some(why) = program.undecided.iter().find(|it| it.starts_with(&row.observed)) {
            (row.ok, row.undecided) = (false, Some(why.clone()));
        }
    }
    let has_failed = report.table.iter().any(Row::failed);
    (report.verdict, report.why) =
        match (program.findings.first(), program.undecided.first(), report.verdict) {
            // A cluster that is not whole explains any failure after the rollback.
            _ if state.drill.is_of_suite()
                && !report.rolled_back
                && machine.ended == Ended::Completed =>
            {
                (
                    Verdict::Aborted,
                    format!("the cluster could not be restored: {}", report.rollback),
                )
            }
            (Some(finding), ..) => {
                (Verdict::Fail, format!("{}: {}", finding.bug.name(), finding.what))
            }
            (_, Some(why), verdict) if !has_failed && verdict != Verdict::Aborted => {
                (Verdict::Unknown, why.clone())
            }
            (.., Verdict::Pass) if state.drill.program => match state.untested.lock().take() {
                Some(why) => (Verdict::Skipped, why),
                None => (Verdict::Pass, proven(report, state).unwrap_or(report.why.clone())),
            },
            _ => return,
        };
}

/// What the steps have shown of the program, or else what it has regained.
fn proven(report: &Report, state: &RunState) -> Option<String> {
    let is_judged = |(index, _): &(usize, &StepReport)| {
        state.drill.steps[*index].action.conduct().is_some()
            && !state.left_out.lock().contains(index)
    };
    let mut all: Vec<String> =
        report.steps.iter().enumerate().filter(is_judged).map(|it| it.1.said.clone()).collect();
    if all.is_empty() {
        all.clone_from(&state.regained.lock());
    }
    // A condition that is checked twice is named where it was checked last.
    let last = all.iter().enumerate().filter(|(at, it)| !all[at + 1..].contains(it));
    last.map(|it| it.1.clone()).reduce(|all, next| format!("{all}; {next}"))
}

/// Deletes the temporary cluster.
async fn take_down(state: &RunState) {
    if state.options.cluster.is_some() {
        return;
    }
    if let Err(error) = launch::down(&state.options.home, &state.cluster, true, true).await {
        tracing::debug!(%error, "the temporary cluster cannot be deleted");
    }
}

fn head(state: &RunState, machine: &DrillMachine, duration_ms: u64) -> Report {
    let (options, drill) = (&state.options, &state.drill);
    let engine = options.engine.engine.unwrap_or_default();
    let on = match &options.cluster {
        Some(name) => format!(" --cluster {name}"),
        None => {
            let failover = drill.cluster.settings.failover;
            let failover = failover.map(|kind| format!("--failover {}", kind.as_str()));
            options.engine.args().into_iter().chain(failover).map(|it| format!(" {it}")).collect()
        }
    };
    let used = options.application.map(|kind| format!(" --application {kind}"));
    let extras =
        options.extras.arguments.iter().map(|word| format!(" {}", text::shell::quote(word)));
    let used: String = used.into_iter().chain(extras).collect();
    let unix = SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_secs());
    Report {
        schema_version: SCHEMA_VERSION,
        drill: drill.id.clone(),
        title: drill.title.clone(),
        engine: engine.as_str().into(),
        engine_version: options.version.clone(),
        tool_version: options.version.clone(),
        verdict: Verdict::Aborted,
        why: String::new(),
        hypothesis: drill.hypothesis.clone(),
        teaches: drill.teaches.clone(),
        docs: drill.docs.clone(),
        seed: options.seed,
        cluster: state.cluster.clone(),
        nodes: drill.cluster.nodes,
        interrupted: machine.ended == Ended::Interrupted
            || (matches!(machine.ended, Ended::Broken(_)) && *state.stop.borrow()),
        started_unix: unix.saturating_sub(duration_ms / 1000),
        duration_ms,
        repeat: format!(
            "etcd-tui drill run {} --seed {}{on}{}",
            text::shell::quote(drill.file.as_ref().unwrap_or(&drill.id)),
            options.seed,
            used
        ),
        table: Vec::new(),
        steps: Vec::new(),
        series: Vec::new(),
        leader: Vec::new(),
        consistency: Consistency::default(),
        application: state.application.lock().take(),
        program: state.program.lock().take(),
        members_before: Vec::new(),
        members_after: state.members_after.lock().clone(),
        rollback: match &machine.rollback {
            Some(Ok(said) | Err(said)) => said.clone(),
            None => "nothing was changed".into(),
        },
        rolled_back: machine.rollback.as_ref().is_none_or(Result::is_ok),
        rollback_ms: 0,
        logs: Vec::new(),
    }
}

fn fill(
    report: &mut Report,
    state: &RunState,
    machine: &DrillMachine,
    load: &RunningLoad,
    recording: Option<&Recording>,
) {
    let millis = |at: std::time::Duration| at.saturating_sub(load.began).as_millis() as u64;
    (report.engine, report.engine_version) = load.engine.clone();
    report.nodes = load.context.beginning.nodes;
    report.members_before.clone_from(&load.context.beginning.members);
    report.rollback_ms = machine.rolled_back_at.map_or(0, millis);
    report.steps = machine
        .records
        .iter()
        .filter_map(|record| {
            let step = state.drill.steps.get(record.step)?;
            Some(StepReport {
                text: load.context.substitute(&step.action.to_string()),
                fault: step.action.is_fault(),
                at_ms: millis(record.started),
                took_ms: millis(record.finished) - millis(record.started),
                ok: record.ok,
                said: record.said.clone(),
            })
        })
        .collect();
    let seen = load.seen.lock();
    report.leader = seen.leaders.spans();
    report.logs = excerpts(&report.steps, &seen);
    drop(seen);
    let Some(Recording { timeline, .. }) = recording else { return };
    let aliases = load.context.aliases.lock().clone();
    let lost = load.context.clock.lost_time(load.origin.into_std());
    let circumstances = doubts::Circumstances {
        drill: &state.drill,
        records: &machine.records,
        load_began: load.began,
        aliases: &aliases,
        leaders: &report.leader,
        lost: &lost,
        standstills: &load.context.clock.standstills(load.origin.into_std()),
    };
    let evidence = Evidence {
        doubts: &circumstances.doubts(),
        drill: &as_judged(state, machine),
        machine,
        aliases: &aliases,
        members: &load.members,
        timeline,
        load_began: load.began,
    };
    report.table = evidence.table();
    report.table.extend(undecided_end(report, machine, &lost, load.monitor.now()));
    if matches!(machine.ended, Ended::Skipped(_)) {
        report.table.clear();
    }
    report.table.append(&mut state.rows.lock());
    for row in &mut report.table {
        row.what = load.context.substitute(&row.what);
    }
    report.series = series(timeline, report.rollback_ms + 3000);
}

/// The drill without the expectations that say nothing about the program: those after the step that
/// it has failed, and those that were left out.
fn as_judged(state: &RunState, machine: &DrillMachine) -> Drill {
    let mut drill = state.drill.clone();
    for (index, step) in drill.steps.iter_mut().enumerate() {
        if (drill.program && index >= machine.records.len())
            || state.left_out.lock().contains(&index)
        {
            step.says = None;
        }
    }
    drill
}

/// A row for a cluster or an application that did not recover while the machine was too slow.
fn undecided_end(
    report: &Report,
    machine: &DrillMachine,
    lost: &workload::LostTime,
    now: u64,
) -> Option<Row> {
    let unmet = report.application.as_ref().and_then(|it| it.unmet.as_ref());
    let observed = match (&machine.rollback, &machine.ended) {
        (Some(Err(why)), _) | (_, Ended::Broken(why)) => why,
        _ => unmet?,
    };
    let from = report.rollback_ms * 1_000_000;
    lost.is_too_slow(from, now).then(|| Row {
        what: "rollback".into(),
        expected: "the cluster and its clients recover".into(),
        observed: observed.clone(),
        ok: false,
        undecided: Some(doubts::too_slow(lost, from, now)),
        outage_ms: None,
    })
}

async fn check_history(
    report: &mut Report,
    state: &RunState,
    machine: &DrillMachine,
    history: history::History,
) {
    if let Some(why) = &state.drill.workload.unjudged {
        report.consistency.unjudged = Some(why.clone());
    } else if machine.ended != Ended::Completed {
        report.consistency.unjudged = Some("the drill was not completed".into());
    } else if let Some(checked) =
        unless_stopped(state.stop.clone(), move || history::check(&history)).await
    {
        report.consistency = consistency(&checked);
    } else {
        report.consistency.unjudged = Some("the check of the history was interrupted".into());
        report.interrupted = true;
    }
}

/// The work gets a thread of its own, because the runtime would wait for a blocking task before it exits.
async fn unless_stopped<T: Send + 'static>(
    mut stop: watch::Receiver<bool>,
    work: impl FnOnce() -> T + Send + 'static,
) -> Option<T> {
    let (sender, result) = oneshot::channel();
    std::thread::spawn(move || sender.send(work()));
    tokio::select! {
        result = result => result.ok(),
        Ok(_) = stop.wait_for(|is_stopped| *is_stopped) => None,
    }
}

fn consistency(report: &history::Report) -> Consistency {
    Consistency {
        unjudged: None,
        acknowledged_writes: report.acknowledged_writes,
        linearizable_reads: report.linearizable_reads,
        serializable_reads: report.serializable_reads,
        watch_events: report.watch_events,
        unknown: report.unknown,
        keys_searched: report.keys_searched,
        equal_hashes: report.hashes,
        violations: report.violations.iter().map(ToString::to_string).collect(),
        undecided: report.undecided.clone(),
    }
}

fn series(timeline: &Timeline, until_ms: u64) -> Vec<SeriesReport> {
    let pictures = progress::series(timeline, until_ms);
    let series = timeline.kinds().zip(pictures).map(|(kind, picture)| {
        let count = |result: workload::RequestResult| {
            timeline.samples(kind).filter(|sample| sample.result == result).count()
        };
        let millis =
            |share: f64| timeline.percentile(kind, share).map_or(0.0, |nanos| nanos as f64 / 1e6);
        let outage = |it: &workload::Outage| OutageReport {
            from_ms: it.from / 1_000_000,
            ms: it.millis(),
            failed: it.failed,
            late: it.late,
            open: it.open,
        };
        SeriesReport {
            name: timeline.name(kind),
            ok: count(workload::RequestResult::Ok),
            refused: count(workload::RequestResult::Refused),
            unknown: count(workload::RequestResult::Unknown),
            longest_outage_ms: timeline.longest_outage(kind),
            outages: timeline.outages(kind).iter().map(outage).collect(),
            p50_ms: millis(0.5),
            p99_ms: millis(0.99),
            p999_ms: millis(0.999),
            picture,
        }
    });
    series.collect()
}

/// Log lines around each fault.
fn excerpts(steps: &[StepReport], seen: &Observations) -> Vec<LogExcerpt> {
    let mut excerpts = Vec::new();
    for step in steps.iter().filter(|step| step.fault) {
        let end = step.at_ms + step.took_ms + AROUND_MS;
        let window = step.at_ms.saturating_sub(AROUND_MS)..end;
        for (node, lines) in &seen.logs {
            let near = lines.iter().filter(|line| window.contains(&line.at_ms));
            let lines: Vec<String> = near.take(LINES).map(|line| line.text.clone()).collect();
            if !lines.is_empty() {
                excerpts.push(LogExcerpt { step: step.text.clone(), node: node.clone(), lines });
            }
        }
    }
    excerpts
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_signal_ends_the_wait_for_a_check_that_goes_on() {
        let (signal, stop) = watch::channel(false);
        assert_eq!(unless_stopped(stop.clone(), || 7).await, Some(7));
        let (_open, never) = std::sync::mpsc::channel::<()>();
        let check = move || {
            signal.send_replace(true);
            never.recv()
        };
        assert_eq!(unless_stopped(stop, check).await, None);
    }
}
