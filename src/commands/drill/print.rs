//! Drills, their progress and their reports as text.

use protocol::clients::Mistake;
use std::io::Write as _;
use text::order::Order as _;

use drills::{Drill, Report, report};
use playground::spec::ClusterSpec;
use protocol::drill::{DrillPhase, DrillProgress, StepState, Verdict};
use serde::Serialize;

/// An element of `drill list --json`. Scripts read it.
#[derive(Serialize)]
struct Listed<'a> {
    id: &'a str,
    number: u32,
    title: &'a str,
    level: &'a str,
    hypothesis: &'a str,
    nodes: usize,
    application: Option<&'static str>,
    engines: &'a [String],
    capabilities: Vec<String>,
}

pub fn list_json(drills: &[Drill]) -> anyhow::Result<String> {
    let listed = drills.iter().map(|drill| Listed {
        id: &drill.id,
        number: drill.number,
        title: &drill.title,
        level: drill.level.as_str(),
        hypothesis: &drill.hypothesis,
        nodes: drill.cluster.nodes,
        application: drill.application.map(|kind| kind.as_str()),
        engines: &drill.requires.engines,
        capabilities: drill.capabilities().into_iter().collect(),
    });
    Ok(serde_json::to_string_pretty(&listed.collect::<Vec<_>>())? + "\n")
}

pub fn list(drills: &[Drill]) -> String {
    let mut rows = vec![["DRILL", "LEVEL", "NODES", "WHAT"].map(str::to_owned).to_vec()];
    rows.extend(drills.iter().map(|drill| {
        vec![
            drill.id.clone(),
            if drill.program { "client" } else { drill.level.as_str() }.to_owned(),
            drill.cluster.nodes.to_string(),
            drill.title.clone(),
        ]
    }));
    text::table(&rows)
        + "\netcd-tui drill run ID runs one on a cluster of its own.\n\
     etcd-tui drill run --suite client -- ./my-service {endpoints} runs those for your program.\n"
}

/// The output of `drill show`.
pub fn drill(drill: &Drill) -> String {
    let application = drill.application;
    let application = application.map(|kind| format!("Application {kind}: {}\n\n", kind.about()));
    let application = application.unwrap_or_default();
    let mut text = format!(
        "{} — {}\nlevel {}, {}\n\nHypothesis: {}\n\n{application}Steps:\n",
        drill.id,
        drill.title,
        drill.level.as_str(),
        ClusterSpec::count(drill.cluster.nodes),
        drill.hypothesis
    );
    for (number, step) in drill.steps.iter().enumerate() {
        let alias = step.alias.as_ref().map(|alias| format!("  as {{{alias}}}"));
        let after = step.after.map(|after| format!("after {after}: "));
        let refused = step.refused.as_ref().map(|text| format!("  must be refused: {text}"));
        let rest = [alias, refused].into_iter().flatten().collect::<String>();
        let after = after.unwrap_or_default();
        text.push_str(&format!("  {:>2}. {after}{}{rest}\n", number + 1, step.action));
    }
    text.push_str(
        "  always: undo faults, start nodes, restore the membership, compare the members' data\n",
    );
    text.push_str("\nExpected:\n");
    for step in drill.steps.iter().filter(|step| step.says.is_some()) {
        let says = step.says.as_deref().unwrap_or_default();
        text.push_str(&format!("  {}: {says}\n", step.action));
    }
    for it in &drill.expectations {
        let at = if it.at == "cluster" { String::new() } else { format!(" at {}", it.at) };
        text.push_str(&format!("  {}{at}: {}\n", it.request.title(), it.says));
    }
    text.push_str(&format!("\nWhat this teaches:\n{}\n", wrapped(drill.teaches.trim(), 78)));
    if let Some(docs) = &drill.docs {
        text.push_str(&format!("\nMore: {docs}\n"));
    }
    text
}

/// Lines of at most `width`, broken at blanks.
fn wrapped(text: &str, width: usize) -> String {
    let mut lines: Vec<String> = vec![String::new()];
    for word in text.split_whitespace() {
        let line = lines.last().map_or(0, |line| line.chars().count());
        match lines.last_mut() {
            Some(last) if line == 0 => last.push_str(word),
            Some(last) if line + 1 + word.chars().count() <= width - 2 => {
                last.push(' ');
                last.push_str(word);
            }
            _ => lines.push(word.to_string()),
        }
    }
    lines.iter().map(|line| format!("  {line}")).collect::<Vec<_>>().join("\n")
}

/// Makes a line for each step that ended and for each phase that began.
#[derive(Default)]
pub struct ProgressPrinter {
    printed: usize,
    phase: Option<DrillPhase>,
}

impl ProgressPrinter {
    /// The lines since the last call.
    pub fn new_lines(&mut self, progress: &DrillProgress) -> Vec<String> {
        let mut lines = Vec::new();
        let ended = |state: StepState| matches!(state, StepState::Done | StepState::Failed);
        while let Some(step) = progress.steps.get(self.printed).filter(|step| ended(step.state)) {
            let tick = if step.state == StepState::Done { "ok  " } else { "FAIL" };
            let at = step.started_ms.unwrap_or(0) as f64 / 1000.0;
            lines.push(format!("  {at:6.2}s {tick} {}: {}", step.text, step.result));
            self.printed += 1;
        }
        if self.phase != Some(progress.phase) {
            let text = match progress.phase {
                DrillPhase::Preflight => "preparing the cluster",
                DrillPhase::WarmUp => "starting the load",
                DrillPhase::Steps => "",
                DrillPhase::Rollback => "rolling back",
                DrillPhase::Settle => "waiting until the members agree, reading the history",
                DrillPhase::Checks | DrillPhase::Done => "checking the history",
            };
            lines.extend((!text.is_empty()).then(|| format!("          … {text}")));
            self.phase = Some(progress.phase);
        }
        lines
    }
}

/// The report in one line, for `--ci`.
pub fn line(report: &Report) -> String {
    let seconds = report.duration_ms as f64 / 1000.0;
    format!("{:<8} {:<24} {seconds:5.1}s  {}\n", report.verdict.as_str(), report.drill, report.why)
}

/// What a drill does now, for a line that is replaced.
pub fn activity(progress: &DrillProgress) -> String {
    let step = progress.steps.iter().find(|step| step.state == StepState::Running);
    let other = if progress.phase == DrillPhase::Preflight { "starting" } else { "" };
    text::fit(
        &format!("…        {:<24} {}", progress.id, step.map_or(other, |step| &step.text)),
        78,
    )
}

/// What follows the line of a drill whose program has a bug, or a risk.
pub fn findings(report: &Report) -> String {
    let Some(program) = &report.program else { return String::new() };
    let text = program.text();
    // The first finding is the reason in the line above.
    let lines = text.lines().skip(usize::from(!program.findings.is_empty()));
    let again = (report.verdict == Verdict::Fail).then(|| format!("  again: {}", report.repeat));
    let indented =
        |line: &str| format!("{}{line}\n", if line.starts_with(' ') { "" } else { "  " });
    lines.chain(again.as_deref()).map(indented).collect()
}

/// The advice of all drills about the user's program, each once. Storms are findings.
pub fn advice(reports: &[Report]) -> String {
    let programs: Vec<_> = reports.iter().filter_map(|report| report.program.as_ref()).collect();
    let mut all: Vec<_> = programs.iter().flat_map(|program| &program.advice).collect();
    // The drills that fail a member show better whether it can change to another.
    all.retain(|it| !matches!(it.mistake, Mistake::RetriesWithoutPause | Mistake::OneEndpoint));
    all.order_by_key(|it| it.mistake);
    all.dedup_by_key(|it| it.mistake);
    all.iter().map(|it| format!("advice: {} {}\n", it.seen, it.fix)).collect()
}

/// The report: expectations, violations, verdict.
pub fn report(report: &Report) -> String {
    let mut rows = vec![["", "WHAT", "EXPECTED", "OBSERVED"].map(str::to_owned).to_vec()];
    rows.extend(report.table.iter().map(|row| {
        let tick = row.tick("ok", "NO");
        let cell = |cell: &str| text::fit(cell, 70);
        vec![tick.into(), cell(&row.what), cell(&row.expected), cell(&row.observed)]
    }));
    let table = if report.table.is_empty() { String::new() } else { text::table(&rows) + "\n" };
    let application = report.application.as_ref();
    let application = application
        .map(|it| format!("application {}: {}\n  {}\n", it.application, it.verdict(), it.counts()));
    let violations: String =
        report.consistency.violations.iter().map(|it| format!("{it}\n")).collect();
    let program = report.program.as_ref().map(|it| it.text()).unwrap_or_default();
    format!(
        "{table}{}{program}{violations}{}: {}\nrollback: {}\nagain: {}\n",
        application.unwrap_or_default(),
        report.verdict.as_str(),
        report.why,
        report.rollback,
        report.repeat
    )
}

/// How many drills had which verdict.
pub fn summary(reports: &[Report]) -> String {
    let count = |verdict: Verdict| reports.iter().filter(|it| it.verdict == verdict).count();
    let all = [
        Verdict::Pass,
        Verdict::Fail,
        Verdict::Unsafe,
        Verdict::Aborted,
        Verdict::Skipped,
        Verdict::Unknown,
    ];
    let words = all.iter().filter(|verdict| count(**verdict) > 0);
    let words: Vec<String> = words.map(|it| format!("{} {}", count(*it), it.as_str())).collect();
    format!("{} drills: {}\n", reports.len(), words.join(", "))
}

/// Appends the reports to the summary of a GitHub Actions step, if this runs in one.
pub fn step_summary(reports: &[Report]) -> std::io::Result<()> {
    let Some(path) = std::env::var_os("GITHUB_STEP_SUMMARY").filter(|path| !path.is_empty()) else {
        return Ok(());
    };
    let mut file = std::fs::OpenOptions::new().append(true).create(true).open(path)?;
    reports.iter().try_for_each(|it| file.write_all(report::markdown::render(it).as_bytes()))
}
