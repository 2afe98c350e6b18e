//! Builds the [`DrillProgress`] of a run from its state: what the command line and the terminal UI
//! show while a drill runs.

use std::time::Duration;

use protocol::drill::{DrillPhase, DrillProgress, DrillStep, StepState};
use protocol::timeline::{CELL_MS, FaultSpan, FeedLine, Series, Timeline};
use text::order::Order as _;

use super::observer;
use super::{RunState, RunningLoad};
use crate::applications::Application;
use crate::format::Step;
use crate::state_machine::DrillMachine;
use crate::workload;

/// The progress at this moment.
pub fn progress(state: &RunState, machine: &DrillMachine) -> DrillProgress {
    let load = state.load.lock();
    let mut progress = DrillProgress {
        id: state.drill.id.clone(),
        title: state.drill.title.clone(),
        cluster: state.cluster.clone(),
        own_cluster: state.options.cluster.is_none(),
        phase: machine.phase,
        steps: steps(state, machine, load.as_ref()),
        ..DrillProgress::default()
    };
    let Some(load) = load.as_ref() else { return progress };
    progress.elapsed_ms = observer::millis(load.origin);
    let elapsed = progress.elapsed_ms;
    progress.application = match state.application.lock().as_ref() {
        Some(last) => Some(last.clone()),
        None => load.context.uses.get().map(Application::report),
    };
    let seen = load.seen.lock();
    progress.timeline = Timeline {
        cell_ms: CELL_MS,
        from_ms: 0,
        series: load.monitor.with(|timeline| series(timeline, elapsed)),
        faults: faults(&progress.steps),
        leaders: seen.leaders.spans(),
    };
    progress.feed.clone_from(&seen.feed);
    drop(seen);
    if let Some(application) = &progress.application {
        // The application starts a moment after the load, so its times are slightly early.
        progress.feed.extend(application.happened.iter().cloned());
        progress.feed.order_by_key(|line: &FeedLine| line.at_ms);
    }
    progress
}

fn steps(state: &RunState, machine: &DrillMachine, load: Option<&RunningLoad>) -> Vec<DrillStep> {
    let began = load.map_or(Duration::ZERO, |load| load.began);
    let millis = |at: Duration| at.saturating_sub(began).as_millis() as u64;
    let step = |(index, step): (usize, &Step)| {
        let record = machine.records.iter().find(|record| record.step == index);
        let runs = machine.phase == DrillPhase::Steps && machine.next_step() == index;
        let text = step.action.to_string();
        DrillStep {
            text: load.map_or_else(|| text.clone(), |load| load.context.substitute(&text)),
            fault: step.action.is_fault(),
            state: match record {
                Some(record) if record.ok => StepState::Done,
                Some(_) => StepState::Failed,
                None if runs => StepState::Running,
                None => StepState::Waiting,
            },
            started_ms: record.map(|record| millis(record.started)),
            finished_ms: record.map(|record| millis(record.finished)),
            result: record.map(|record| record.said.clone()).unwrap_or_default(),
        }
    };
    state.drill.steps.iter().enumerate().map(step).collect()
}

/// Each fault lasts until the next one begins.
fn faults(steps: &[DrillStep]) -> Vec<FaultSpan> {
    let mut spans: Vec<FaultSpan> = Vec::new();
    for step in steps.iter().filter(|step| step.fault) {
        let Some(from_ms) = step.started_ms else { continue };
        if let Some(before) = spans.last_mut() {
            before.to_ms = Some(from_ms);
        }
        spans.push(FaultSpan { from_ms, to_ms: None, label: step.text.clone() });
    }
    spans
}

/// How every kind of request was served, from the beginning of the load.
pub fn series(timeline: &workload::Timeline, until_ms: u64) -> Vec<Series> {
    let (width, until) = (CELL_MS * 1_000_000, until_ms.saturating_mul(1_000_000));
    let series = timeline.kinds().map(|kind| Series {
        name: timeline.name(kind),
        cells: timeline.cells(kind, width, until),
    });
    series.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_fault_lasts_until_the_next_one() {
        let step = |text: &str, fault: bool, started_ms: Option<u64>| DrillStep {
            text: text.into(),
            fault,
            started_ms,
            ..DrillStep::default()
        };
        let steps = [
            step("kill n1", true, Some(1_000)),
            step("wait 3s", false, Some(1_100)),
            step("start n1", true, Some(4_000)),
            step("kill n2", true, None),
        ];
        let spans: Vec<_> = faults(&steps).iter().map(|it| (it.from_ms, it.to_ms)).collect();
        assert_eq!(spans, [(1_000, Some(4_000)), (4_000, None)]);
    }
}
