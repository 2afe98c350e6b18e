//! `drill`: lists, shows and runs drills, and writes their reports.
//!
//! The crate `drills` runs them. Ctrl-C ends the current drill, which is still rolled back and
//! reported; the drills after it are not started.

pub mod arguments;
mod choice;
mod options;
mod print;
mod staging;

use drills::run::Supervisor;
use std::path::Path;
use std::process::ExitCode;
use std::sync::Arc;
use text::order::Order as _;

use anyhow::Context as _;
use arguments::{Command, Compare, Run, Show};
use drills::run::{self, rollback, run_lock};
use drills::{Drill, Report, catalogue, report};
use futures::StreamExt as _;
use playground::{Client, Home, PlaygroundError, launch};
use protocol::LaterFormat;
use protocol::drill::{DrillProgress, Verdict};
use tokio::sync::watch;

use super::interrupt;
use crate::output;

pub async fn dispatch(home: &Home, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::List(list) => {
            let drills = list.suite.map_or_else(|| Ok(catalogue::all()?), choice::of_suite)?;
            output::print(&if list.json {
                print::list_json(&drills)?
            } else if list.suite.is_some() {
                print::list(&drills)
            } else {
                print::list(&[drills, catalogue::client_suite()?].concat())
            })?;
        }
        Command::Show(arguments) => show(&arguments)?,
        Command::Run(arguments) => return run_all(home, *arguments).await,
        Command::Rollback { json } => {
            let mut messages = Vec::new();
            let outcome = roll_back(home, &mut messages).await;
            output::print_messages(json, &messages)?;
            outcome?;
        }
        Command::Compare(arguments) => compare(&arguments)?,
    }
    Ok(ExitCode::SUCCESS)
}

fn show(arguments: &Show) -> anyhow::Result<()> {
    let (drill, text) = find(&arguments.drill)?;
    output::print(&if arguments.toml { text } else { print::drill(&drill) })?;
    Ok(())
}

/// The drill with this name or in this file, and its text.
fn find(name: &str) -> anyhow::Result<(Drill, String)> {
    if let Some(text) = catalogue::text(name) {
        return Ok((Drill::parse(&format!("{name}.toml"), text)?, text.to_string()));
    }
    if !name.ends_with(".toml") && !name.contains('/') {
        let why = format!(
            "unknown drill {name}: {} shows all; the name of your own file must end in .toml",
            advice::drill_list()
        );
        return Err(PlaygroundError::Usage(why).into());
    }
    let text = text::encoding::read_file(name)
        .map_err(|error| PlaygroundError::Usage(format!("cannot read {name}: {error}")))?;
    let mut drill =
        Drill::parse(name, &text).map_err(|error| PlaygroundError::Usage(error.to_string()))?;
    drill.file = Some(name.to_owned());
    Ok((drill, text))
}

async fn run_all(home: &Home, arguments: Run) -> anyhow::Result<ExitCode> {
    let (drills, settings) = choice::of(&arguments)?;
    let jobs = settings.jobs.unwrap_or(1);
    let other = drills
        .iter()
        .find(|it| it.application.is_some_and(|own| Some(own) != arguments.application));
    // With --all such drills are reported as skipped.
    if let (Some(drill), Some(_), false) = (other, arguments.application, arguments.all) {
        let why = format!("{} runs its own application: omit --application", drill.id);
        return Err(PlaygroundError::Usage(why).into());
    }

    let (options, failover) = options::of(home, &arguments, &settings).await?;
    if let Some(out) = &arguments.out {
        std::fs::create_dir_all(out).with_context(|| format!("cannot create {}", out.display()))?;
    }
    let (stop, is_over) = (on_signal(), std::cell::Cell::new(false));
    let style = match arguments.ci {
        _ if arguments.json => Style::Json,
        true => Style::Line,
        false if settings.suite.is_some() || jobs > 1 => Style::Findings,
        false => Style::Steps,
    };
    let planned = drills.len();
    let with_login: Vec<_> =
        drills.iter().filter(|it| it.cluster.login).map(|it| it.id.clone()).collect();
    // A program that fails only with a user is no reason to expect the same in other drills.
    let could_not_start = |it: &Report| {
        it.steps.is_empty()
            && it.verdict == Verdict::Aborted
            && !it.interrupted
            && !with_login.contains(&it.drill)
    };
    let waiting = futures::stream::iter(drills).take_while(|_| std::future::ready(!is_over.get()));
    let running = waiting.map(|mut drill| {
        drill.cluster.settings.failover = failover.or(drill.cluster.settings.failover);
        drill.abort_after.0 = drill.abort_after.0.max(
            options.extras.user_program.as_ref().map_or(Default::default(), |it| 30 * it.patience),
        );
        let mut options = options.clone();
        if arguments.settings.require.contains(&drill.id) {
            options.extras.arguments.insert(0, format!("--require={}", drill.id));
        }
        one(options, drill, &stop, style)
    });
    let (mut running, mut reports) = (running.buffer_unordered(jobs), Vec::new());
    while let Some(report) = running.next().await {
        if let Some(out) = &arguments.out {
            write(out, &report)?;
        }
        // A program that does not start would abort every drill in the same way.
        let cannot_start =
            settings.suite.is_some() && reports.is_empty() && could_not_start(&report);
        is_over.set(is_over.get() || report.interrupted || cannot_start);
        reports.push(report);
    }
    let shares_machine = jobs > 1 && !settings.command.is_empty();
    explain_failed_starts(&reports, planned, shares_machine, could_not_start);
    if arguments.ci {
        print::step_summary(&reports)?;
    }
    if arguments.json {
        output::print_json(&reports)?;
    } else if reports.len() > 1 {
        output::print(&(print::advice(&reports) + &print::summary(&reports)))?;
    }
    Ok(ExitCode::from(status(&reports)))
}

/// Counts the drills that were left out, and the likely cause if only some programs could not start.
fn explain_failed_starts(
    reports: &[Report],
    planned: usize,
    shares_machine: bool,
    could_not_start: impl Fn(&Report) -> bool,
) {
    if reports.len() < planned && reports.first().is_some_and(&could_not_start) {
        let left = text::count(planned - reports.len(), "drill");
        output::print_error(&format!("{left} did not run, because the first could not start"));
    }
    let has_started = reports.iter().any(|it| !it.steps.is_empty());
    if shares_machine && has_started && reports.iter().any(could_not_start) {
        output::print_error(
            "with --jobs, programs must share no port or file: use {free-port} and {directory}",
        );
    }
}

/// Becomes true at the first Ctrl-C or SIGTERM.
fn on_signal() -> watch::Receiver<bool> {
    let (stopped, stop) = watch::channel(false);
    tokio::spawn(async move {
        interrupt::stop_signal().await;
        // Fails if no drill runs; then there is nothing to stop.
        let _ = stopped.send(true);
        // The channel stays open and later signals have no effect, so that the rollback completes.
        std::future::pending::<()>().await;
    });
    stop
}

/// How much is printed about a drill.
#[derive(Clone, Copy, PartialEq)]
enum Style {
    /// A line on standard error.
    Json,
    Line,
    /// A line, and what is wrong with the user's program.
    Findings,
    Steps,
}

/// Runs one drill and prints its progress.
async fn one(
    options: run::RunOptions,
    drill: Drill,
    stop: &watch::Receiver<bool>,
    style: Style,
) -> Report {
    let (quiet, mut meter) = (style != Style::Steps, output::Meter::default());
    let (progress, mut changes) = watch::channel(DrillProgress::default());
    if !quiet {
        output::print_error(&format!("drill {}: {}", drill.id, drill.hypothesis));
    }
    let running = run::run(options, drill, stop.clone(), &progress);
    tokio::pin!(running);
    let mut printer = print::ProgressPrinter::default();
    let report = loop {
        tokio::select! {
                    report = &mut running => break report,
                    Ok(()) = changes.changed() => {
                        let lines = printer.new_lines(&changes.borrow_and_update());
                        if !quiet {
                            lines.iter().for_each(|line| output::print_error(line));
        } else if style == Style::Findings {
        meter.print(&print::activity(&changes.borrow()));
        }
                    }
                }
    };
    drop(meter);
    let text = if quiet {
        print::line(&report) + &print::findings(&report)
    } else {
        print::report(&report)
    };
    if style == Style::Json {
        output::print_error(text.trim_end());
        return report;
    }
    // A closed output is not an error: the cluster is already rolled back.
    let _ = output::print(&text);
    report
}

/// Writes the report in each format.
fn write(out: &Path, report: &Report) -> anyhow::Result<()> {
    let files = [
        ("json", report.json()),
        ("md", report::markdown::render(report)),
        ("html", report::html::render(report)),
        ("junit.xml", report::junit::render(report)),
    ];
    for (ending, text) in files {
        let path = out.join(format!("{}.{ending}", report.drill));
        std::fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
    }
    Ok(())
}

/// The exit code: the worst verdict of all. Skipped drills count only if nothing else ran. Codes 1
/// and 2 also stand for errors of the command line, so UNSAFE has a code of its own.
pub fn status(reports: &[Report]) -> u8 {
    let any = |verdict: Verdict| reports.iter().any(|report| report.verdict == verdict);
    if reports.iter().any(|report| report.interrupted) {
        130
    } else if any(Verdict::Unsafe) {
        5
    } else if any(Verdict::Fail) {
        1
    } else if any(Verdict::Aborted) || any(Verdict::Unknown) {
        3
    } else if !any(Verdict::Pass) {
        4
    } else {
        0
    }
}

async fn roll_back(home: &Home, messages: &mut Vec<String>) -> anyhow::Result<()> {
    let (interrupted, running) = run_lock::found(home);
    for mark in &running {
        messages.push(format!(
            "drill {} still runs on cluster {} and rolls it back itself",
            mark.drill, mark.cluster
        ));
    }
    if interrupted.is_empty() {
        messages.push("no drill was interrupted".to_owned());
    }
    for mark in interrupted {
        let name = &mark.cluster;
        let outcome = if mark.temporary {
            match launch::down(home, name, true, true).await {
                Ok(lines) => lines.join("; "),
                Err(PlaygroundError::UnknownCluster(_)) => {
                    "its cluster does not exist any more".into()
                }
                Err(error) => return Err(error.into()),
            }
        } else {
            let client: Arc<dyn Supervisor> = match mark.is_remote {
                true => staging::open(name, true, false).await?,
                false => Arc::new(match Client::connect(home, name).await {
                    Err(PlaygroundError::NotRunning(_)) => {
                        let request =
                            launch::UpRequest { name: name.clone(), ..Default::default() };
                        launch::up(home, &request, &std::env::current_exe()?, None).await?.client
                    }
                    client => client?,
                }),
            };
            let done = rollback::everything(&*client, mark.nodes).await;
            let done = done.map_err(PlaygroundError::Refused)?;
            let deleted =
                rollback::delete_traces(&*client).await.map_err(PlaygroundError::Refused)?;
            deleted.map_or(done.clone(), |deleted| format!("{done}; {deleted}"))
        };
        run_lock::forget(home, name);
        messages.push(format!("drill {} on cluster {name} is rolled back: {outcome}", mark.drill));
    }
    Ok(())
}

fn compare(arguments: &Compare) -> anyhow::Result<()> {
    let paths = &arguments.reports;
    let are_directories = paths.iter().all(|path| path.is_dir());
    let text = if are_directories {
        let runs = paths.iter().map(|path| reports_in(path)).collect::<anyhow::Result<Vec<_>>>()?;
        let order: Vec<String> = catalogue::all()?.into_iter().map(|drill| drill.id).collect();
        report::overview::render(&runs, &order)
    } else if let [left, right] = paths.as_slice() {
        report::compare::render(&read_report(left)?, &read_report(right)?)
    } else {
        let why = "usage: two reports, or any number of directories written by `drill run --out`";
        return Err(PlaygroundError::Usage(why.into()).into());
    };
    output::print(&text)?;
    Ok(())
}

const REPORT_BYTES_MAX: u64 = 256 << 20;

fn read_report(path: &Path) -> anyhow::Result<Report> {
    let wrong = |why: String| PlaygroundError::Usage(format!("{}: {why}", path.display()));
    let text =
        std::fs::File::open(path).and_then(|it| text::encoding::read_within(it, REPORT_BYTES_MAX));
    let text = text.map_err(|error| wrong(error.to_string()))?;
    let not_one = |error| wrong(format!("this is not a report of a drill: {error}"));
    // The version is checked first, because other versions may have other fields.
    let version: Versioned = serde_json::from_str(&text).map_err(not_one)?;
    LaterFormat::check(path, version.schema_version, report::SCHEMA_VERSION)
        .map_err(|later| PlaygroundError::Usage(later.to_string()))?;
    if version.schema_version != report::SCHEMA_VERSION {
        let (found, known) = (version.schema_version, report::SCHEMA_VERSION);
        let why = format!(
            "the report has schema version {found}, and etcd-tui reads {known}: run the drill \
             again"
        );
        return Err(wrong(why).into());
    }
    serde_json::from_str(&text).map_err(|error| not_one(error).into())
}

/// The field that every version of a report has.
#[derive(serde::Deserialize)]
struct Versioned {
    schema_version: u32,
}

/// All reports of a directory, under its name.
fn reports_in(directory: &Path) -> anyhow::Result<report::overview::Run> {
    let shown = || directory.display().to_string();
    let entries =
        std::fs::read_dir(directory).with_context(|| format!("cannot read {}", shown()))?;
    let mut paths: Vec<_> = entries.flatten().map(|entry| entry.path()).collect();
    paths.retain(|path| path.extension().is_some_and(|ending| ending == "json"));
    paths.order();
    if paths.is_empty() {
        let why = format!("{} contains no reports; `drill run --out` writes them", shown());
        return Err(PlaygroundError::Usage(why).into());
    }
    let reports = paths.iter().map(|path| read_report(path)).collect::<anyhow::Result<_>>()?;
    let name = directory.file_name().map_or_else(shown, |name| name.to_string_lossy().into_owned());
    Ok(report::overview::Run { name, reports })
}
