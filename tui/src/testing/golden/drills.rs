//! Golden screens of drills.

use super::check;
use crate::messages::supervisor::SupervisorUpdate;
use crate::screens::drills::tests::{drilled, elsewhere};
use crate::testing::*;
use protocol::application::{ApplicationReport, ClientReport, ClientState, Counter};
use protocol::drill::{DrillPhase, DrillProgress, DrillStep, StepState, Verdict};
use protocol::timeline::{Cell, FaultSpan, FeedLine, LeaderSpan, Series, Timeline};

/// A drill half a second into an outage of writes.
pub fn drilling() -> Scene {
    let mut scene = drilled();
    scene.press(&["enter", "right", "enter"]);
    let step = |text: &str, state, started_ms| DrillStep {
        text: text.into(),
        state,
        fault: text.starts_with("kill"),
        started_ms,
        finished_ms: None,
        result: String::new(),
    };
    let cells = |bad: Cell| [vec![Cell::Ok; 20], vec![bad; 5]].concat();
    let series = |name: &str, bad| Series { name: name.into(), cells: cells(bad) };
    let leader = |from_ms, node: Option<&str>, term| LeaderSpan {
        from_ms,
        node: node.map(str::to_owned),
        term,
    };
    let progress = DrillProgress {
        id: "kill-leader".into(),
        title: "About kill-leader".into(),
        cluster: "default".into(),
        phase: DrillPhase::Steps,
        elapsed_ms: 2_500,
        steps: vec![
            step("kill leader", StepState::Done, Some(2_000)),
            step("await leader within 10s", StepState::Running, None),
        ],
        timeline: Timeline {
            cell_ms: 100,
            series: vec![
                series("put", Cell::Unknown),
                series("linearizable get", Cell::Refused),
                series("serializable get n2", Cell::Ok),
            ],
            faults: vec![FaultSpan { from_ms: 2_000, to_ms: None, label: "kill leader".into() }],
            leaders: vec![leader(0, Some("n1"), 3), leader(2_100, None, 3)],
            ..Timeline::default()
        },
        feed: vec![FeedLine { at_ms: 2_001, text: "n1 killed on request (SIGKILL)".into() }],
        ..DrillProgress::default()
    };
    scene.supervisor(SupervisorUpdate::Drill(Box::new(progress)));
    scene
}

/// The drill's progress with a change.
fn progressed(scene: &mut Scene, change: impl FnOnce(&mut DrillProgress)) {
    let mut progress = scene.model.shared.drills.progress.clone().expect("a drill runs");
    change(&mut progress);
    scene.supervisor(SupervisorUpdate::Drill(Box::new(progress)));
}

#[test]
fn drills_catalogue() {
    check("drills-catalogue", &mut drilled());
}

#[test]
fn drill_preflight() {
    let mut scene = drilled();
    scene.press(&["enter"]);
    check("drill-preflight", &mut scene);
}

#[test]
fn drill_elsewhere() {
    let mut scene = drilled();
    scene.supervisor(SupervisorUpdate::Drills(vec![elsewhere()]));
    check("drill-elsewhere", &mut scene);
    scene.press(&["enter"]);
    check("drill-elsewhere-preflight", &mut scene);
}

#[test]
fn drill_running_elsewhere() {
    let mut scene = drilling();
    progressed(&mut scene, |it| {
        it.cluster = "drill-kill-leader-1a2b3c4d".into();
        it.own_cluster = true;
    });
    check("drill-running-elsewhere", &mut scene);
}

#[test]
fn drill_running() {
    check("drill-running", &mut drilling());
}

/// Two clients that both believe to hold the lock.
pub fn applied() -> Scene {
    let mut scene = drilling();
    let client = |name: &str, state, active, text: &str| ClientReport {
        name: name.into(),
        state,
        active,
        text: text.into(),
    };
    let fact = |name: &str, count| Counter { name: name.into(), count, most: None };
    let application = ApplicationReport {
        application: "fenced-lock".into(),
        clients: vec![
            client("a", ClientState::Paused, true, "has the lock, token 57"),
            client("b", ClientState::Running, true, "has the lock, token 61"),
            client("c", ClientState::Crashed, false, ""),
        ],
        outside: Some("resource: 12, by b with token 61; refuses tokens below 61".into()),
        facts: vec![
            fact("holders", 2),
            fact("writes", 12),
            fact("stale-writes", 0),
            fact("refused-writes", 0),
            fact("lost-updates", 0),
        ],
        ..ApplicationReport::default()
    };
    progressed(&mut scene, |it| it.application = Some(application));
    scene
}

/// The outage of a drill is over. The documentation shows this one.
#[test]
fn drill_recovered() {
    let mut scene = drilling();
    let step = |text: &str, started_ms, result: &str| DrillStep {
        text: text.into(),
        state: StepState::Done,
        fault: text.starts_with("kill"),
        started_ms: Some(started_ms),
        finished_ms: None,
        result: result.into(),
    };
    let series = |name: &str, outage| Series {
        name: name.into(),
        cells: [vec![Cell::Ok; 20], vec![outage; 14], vec![Cell::Ok; 21]].concat(),
    };
    progressed(&mut scene, |it| {
        it.title = "Kill the leader".into();
        it.elapsed_ms = 5_500;
        it.steps = vec![
            step("kill leader", 2_000, "n1 is killed (it was the leader)"),
            step("await leader other than n1 within 10s", 2_010, "n2 leads term 4"),
            step("await put works within 5s", 3_420, "served by n2, n3"),
            step("start n1", 4_500, "n1 is ready"),
        ];
        it.timeline.series = vec![
            series("put", Cell::Unknown),
            series("linearizable get", Cell::Refused),
            series("serializable get n2", Cell::Ok),
        ];
        it.timeline.faults[0].to_ms = Some(4_500);
        let leads = LeaderSpan { from_ms: 3_400, node: Some("n2".into()), term: 4 };
        it.timeline.leaders.push(leads);
    });
    check("drill-recovered", &mut scene);
}

#[test]
fn drill_application() {
    check("drill-application", &mut applied());
}

#[test]
fn drill_report() {
    let mut scene = drilling();
    let done = DrillStep {
        text: "wait 1s".into(),
        state: StepState::Done,
        fault: false,
        started_ms: Some(2_000),
        finished_ms: None,
        result: String::new(),
    };
    progressed(&mut scene, |it| it.steps = vec![done; 20]);
    let text = "# PASS: About kill-leader\n\n| what | expected |\n|--|--|\n| put | an outage |\n";
    let report = drill_ended("kill-leader", Verdict::Pass, "all expectations hold", text);
    scene.supervisor(report);
    check("drill-verdict", &mut scene);
    scene.press(&["enter"]);
    check("drill-report", &mut scene);
}
