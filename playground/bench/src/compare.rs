//! Runs the same workloads on temporary local clusters of two engines, one after the other.
//!
//! Both clusters have the defaults of their programs, so both sync every write to the disks of a
//! majority before they acknowledge it. A cluster is deleted when its runs are done, also after an
//! interruption; one whose comparison was killed is deleted by the next comparison.

use std::path::{Path, PathBuf};

use playground::launch::{self, UpRequest};
use playground::spec::{Binary, Engine, EngineChoice};
use playground::{Client, Home, PlaygroundError};
use tokio::sync::watch;

use crate::comparison::{Comparison, Row};
use crate::report::Report;
use crate::run::{BenchError, Target, run, stopped};
use crate::workload::Options;

/// How the names of the clusters begin. The pid of the comparison follows.
const NAME: &str = "bench-compare-";

/// What is compared.
#[derive(Clone, Debug)]
pub struct CompareOptions {
    pub home: Home,
    /// This program, which starts the supervisors.
    pub program: PathBuf,
    /// The engine beside our own.
    pub other: EngineChoice,
    /// Members of each cluster.
    pub nodes: usize,
    pub connections: u32,
    /// The runs on each cluster.
    pub runs: Vec<Options>,
}

/// Compares our own engine with another one.
///
/// # Errors
/// [`BenchError::Interrupted`] after a stop.
pub async fn compare(
    options: &CompareOptions,
    stop: &mut watch::Receiver<bool>,
    tell: &mut (dyn FnMut(&str) + Send),
) -> Result<Comparison, BenchError> {
    // Before the first cluster runs for minutes, because it may be missing.
    let binary = Binary::find(options.other.etcd_bin.as_deref())?;
    delete_leftovers(&options.home).await?;
    let ours = EngineChoice { engine: Some(Engine::Builtin), ..EngineChoice::default() };
    let first = measure(options, ours, stop, tell).await?;
    let second = measure(options, options.other.clone(), stop, tell).await?;
    let rows = options.runs.iter().zip(first.into_iter().zip(second));
    Ok(Comparison {
        engines: ["etcd-tui".to_owned(), format!("etcd {}", binary.version)],
        members: options.nodes,
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        rows: rows
            .map(|(run, (first, second))| Row {
                title: title(run, &options.runs),
                reports: [first, second],
            })
            .collect(),
    })
}

/// The title of a run, with the sizes in which it differs from others.
fn title(run: &Options, all: &[Options]) -> String {
    let mut title = run.title();
    if all.iter().any(|other| other.keys != run.keys) {
        title += &format!(", {} keys", text::number(run.keys));
    }
    if all.iter().any(|other| other.value_size != run.value_size) {
        title += &format!(", {} B", text::number(run.value_size as u64));
    }
    title
}

/// Starts a cluster, does all runs on it, and deletes it.
async fn measure(
    options: &CompareOptions,
    engine: EngineChoice,
    stop: &mut watch::Receiver<bool>,
    tell: &mut (dyn FnMut(&str) + Send),
) -> Result<Vec<Report>, BenchError> {
    if *stop.borrow() {
        return Err(BenchError::Interrupted);
    }
    let kind = engine.engine.unwrap_or_default().as_str();
    let request = UpRequest {
        name: format!("{NAME}{}-{kind}", std::process::id()),
        nodes: Some(options.nodes),
        ephemeral: true,
        tied: true,
        engine,
        ..UpRequest::default()
    };
    tell(&format!("{kind}: starting {} members", options.nodes));
    // A stop is noticed afterwards: a supervisor that is about to start could not be ended.
    let measured = match launch::up(&options.home, &request, &options.program, None).await {
        Ok(up) => measure_cluster(options, &up.client, kind, stop, tell).await,
        Err(error) => Err(error.into()),
    };
    let deleted = launch::down(&options.home, &request.name, true, true).await;
    let reports = measured?;
    deleted?;
    Ok(reports)
}

async fn measure_cluster(
    options: &CompareOptions,
    client: &Client,
    kind: &str,
    stop: &mut watch::Receiver<bool>,
    tell: &mut (dyn FnMut(&str) + Send),
) -> Result<Vec<Report>, BenchError> {
    tokio::select! {
        view = launch::wait_ready(client) => view?,
        () = stopped(stop) => return Err(BenchError::Interrupted),
    };
    let mut reports = Vec::new();
    for (done, options_of_run) in options.runs.iter().enumerate() {
        // Each run has connections of its own, as separate programs would.
        let target = Target::local(client, options.connections).await?;
        let place = format!("{kind} {}/{}", done + 1, options.runs.len());
        let mut tell = |line: &str| tell(&format!("{place}  {line}"));
        let report = run(options_of_run.clone(), &target, stop, &mut tell).await?;
        if report.interrupted {
            return Err(BenchError::Interrupted);
        }
        reports.push(report);
    }
    Ok(reports)
}

/// Deletes the clusters of comparisons that were killed.
async fn delete_leftovers(home: &Home) -> Result<(), PlaygroundError> {
    for name in home.cluster_names()? {
        let pid = name.strip_prefix(NAME).and_then(|rest| rest.split_once('-')?.0.parse().ok());
        if pid.is_some_and(|pid: u32| !Path::new("/proc").join(pid.to_string()).exists()) {
            launch::down(home, &name, true, true).await?;
        }
    }
    Ok(())
}
