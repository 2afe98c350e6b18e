//! Runs the same workloads on temporary local clusters of two engines, in alternating pairs or
//! at the same time.
//!
//! Both clusters have the defaults of their programs, so both sync every write to the disks of a
//! majority before they acknowledge it. Their members call each other directly, without the proxies
//! for faults. Each workload gets new clusters. Both run, so that the runs of a pair follow each
//! other closely: the speed of a machine changes within a minute.
//!
//! Invariant: a cluster is deleted when its runs are done, also after an interruption; one whose
//! comparison was killed is deleted by the next comparison.

use std::path::PathBuf;
use std::time::Duration;

use parking_lot::Mutex;
use playground::launch::{self, UpRequest};
use playground::spec::{Binary, Engine, EngineChoice, Settings};
use playground::{Client, Home, PlaygroundError};
use tokio::sync::{Barrier, watch};

use crate::comparison::{Comparison, Row};
use crate::progress::Progress;
use crate::report::Report;
use crate::run::{BenchError, Target, run, stopped};
use crate::upkeep;
use crate::usage::MembersUsage;
use crate::workload::{Options, Sender, Workload};

/// How the names of the clusters begin. The pid of the comparison follows.
const NAME: &str = "bench-compare-";

/// The longest run that is not counted, with which each cluster begins.
const WARM_UP: Duration = Duration::from_millis(500);
/// A run begins when both clusters have used at most a tenth of a processor for this long.
const CALM: Duration = Duration::from_millis(200);
const CALM_CHECKS_MAX: u32 = 50;
/// The calls that our node allows on one connection.
const STREAMS_MAX: u32 = 30_000;

type Tell<'a> = &'a mut (dyn FnMut(&str) + Send);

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
    /// How often each run is made on both engines.
    pub pairs: u32,
    /// Whether the runs of a pair are made at the same time.
    pub together: bool,
    pub sender: Sender,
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
    let mut rows = Vec::new();
    for (done, run) in options.runs.iter().enumerate() {
        let place = format!("{}/{}", done + 1, options.runs.len());
        let mut tell = |line: &str| tell(&format!("{place} {line}"));
        let sender = sender(run, options.sender);
        let pairs = measure(options, &Options { sender, ..run.clone() }, stop, &mut tell).await?;
        rows.extend(Row::new(title(run, &options.runs), pairs));
    }
    let is_used = options.runs.iter().any(|run| sender(run, options.sender) == options.sender);
    Ok(Comparison {
        engines: ["etcd-tui".to_owned(), format!("etcd {}", binary.version)],
        members: options.nodes,
        processors: std::thread::available_parallelism().map_or(1, usize::from),
        generator: if is_used { options.sender } else { Sender::Library },
        together: options.together,
        rows,
    })
}

/// The light generator does not connect again, and does not wait for a free stream.
fn sender(run: &Options, wanted: Sender) -> Sender {
    let is_crowded = run.clients.div_ceil(run.connections) > STREAMS_MAX;
    if run.workload == Workload::Failover || is_crowded { Sender::Library } else { wanted }
}

/// The title of a run, with the sizes in which it differs from others. What most have is left out.
fn title(run: &Options, all: &[Options]) -> String {
    let differs = |of: fn(&Options) -> u64| {
        let alike = all.iter().filter(|other| of(other) == of(run)).count();
        (2 * alike <= all.len()).then(|| text::number(of(run)))
    };
    let mut title = run.title();
    title.extend(differs(|it| it.connections.into()).map(|count| format!(", {count} connections")));
    title.extend(differs(|it| it.keys).map(|count| format!(", {count} keys")));
    title.extend(differs(|it| it.value_size as u64).map(|size| format!(", {size} B")));
    title
}

/// Starts both clusters, makes the pairs of one run on them, and deletes them.
async fn measure(
    options: &CompareOptions,
    run: &Options,
    stop: &mut watch::Receiver<bool>,
    tell: Tell<'_>,
) -> Result<Vec<[Report; 2]>, BenchError> {
    if *stop.borrow() {
        return Err(BenchError::Interrupted);
    }
    let ours = EngineChoice { engine: Some(Engine::Builtin), ..EngineChoice::default() };
    let requests = [ours, options.other.clone()].map(|engine| UpRequest {
        name: format!(
            "{NAME}{}-{}",
            std::process::id(),
            engine.engine.unwrap_or_default().as_str()
        ),
        nodes: Some(options.nodes),
        ephemeral: true,
        tied: true,
        settings: Settings { direct_links: true, ..Settings::default() },
        engine,
        ..UpRequest::default()
    });
    tell(&format!("starting {} of each engine", text::count(options.nodes, "member")));
    // A stop is noticed afterwards: a supervisor that is about to start could not be ended.
    let measured = async {
        let mut clients = Vec::new();
        for request in &requests {
            clients.push(launch::up(&options.home, request, &options.program, None).await?.client);
        }
        measure_pairs(options, run, &clients, stop, tell).await
    };
    let measured = measured.await;
    let mut deleted = Ok(());
    for request in &requests {
        deleted =
            deleted.and(launch::down(&options.home, &request.name, true, true).await.map(drop));
    }
    let pairs = measured?;
    deleted?;
    Ok(pairs)
}

async fn measure_pairs(
    &CompareOptions { pairs, together, .. }: &CompareOptions,
    options: &Options,
    clusters: &[Client],
    stop: &mut watch::Receiver<bool>,
    tell: Tell<'_>,
) -> Result<Vec<[Report; 2]>, BenchError> {
    let warm_up =
        Options { duration: options.duration.min(WARM_UP), upkeep: None, ..options.clone() };
    let (mut measured, start, tell) = (Vec::new(), Barrier::new(2), Mutex::new(tell));
    for pair in 0..=pairs {
        let (options, place) = match pair {
            0 => (&warm_up, "warming up".to_owned()),
            _ => (options, format!("pair {pair} of {pairs}")),
        };
        let (start, place, tell) = (together.then_some(&start), &place, &tell);
        let [ours, other] = [(0, "etcd-tui"), (1, "etcd")].map(|(side, engine)| {
            let mut stop = stop.clone();
            async move {
                // Two lines of progress would replace each other.
                let is_shown = !together || side == 0;
                let mut tell = |line: &str| {
                    if is_shown {
                        tell.lock()(&format!("{engine}, {place}  {line}"));
                    }
                };
                run_once(options, (&clusters[side], clusters), start, &mut stop, &mut tell).await
            }
        });
        let reports = if together {
            tokio::try_join!(ours, other)?.into()
        } else if pair % 2 == 1 {
            [ours.await?, other.await?]
        } else {
            let other = other.await?;
            [ours.await?, other]
        };
        measured.extend((pair > 0).then_some(reports));
    }
    Ok(measured)
}

/// One run on `cluster`, with connections of its own, as a separate program would have.
async fn run_once(
    options: &Options,
    (cluster, all): (&Client, &[Client]),
    start: Option<&Barrier>,
    stop: &mut watch::Receiver<bool>,
    tell: Tell<'_>,
) -> Result<Report, BenchError> {
    let target = tokio::select! {
        target = when_calm(cluster, all, options) => Target { start, ..target? },
        () = stopped(stop) => return Err(BenchError::Interrupted),
    };
    let mut tell = |progress: Progress| tell(&progress.to_string());
    let mut report = run(options.clone(), &target, stop, &mut tell).await?;
    // The count of a process is too high, and that of the machine includes the other engine.
    report.members_disk_bytes_per_call.take_if(|_| start.is_some());
    if report.interrupted {
        return Err(BenchError::Interrupted);
    }
    // Otherwise the faster engine would come to its quota first.
    tokio::select! {
        done = upkeep::compact(&target.connections[0].wire) => done.map_err(BenchError::Compaction)?,
        () = stopped(stop) => return Err(BenchError::Interrupted),
    }
    Ok(report)
}

/// Connects to a cluster when all have finished the work that their start or last run has left.
async fn when_calm<'a>(
    cluster: &'a Client,
    all: &[Client],
    options: &Options,
) -> Result<Target<'a>, PlaygroundError> {
    let mut pids = Vec::new();
    for cluster in all {
        pids.extend(launch::wait_ready(cluster).await?.nodes.iter().filter_map(|node| node.pid));
    }
    for _ in 0..CALM_CHECKS_MAX {
        let before = MembersUsage::now(&pids);
        tokio::time::sleep(CALM).await;
        let used = MembersUsage::now(&pids).zip(before).map(|(now, before)| now.since(before));
        if used.is_none_or(|used| used.cpu <= CALM / 10) {
            break;
        }
    }
    Target::local(cluster, options.connections).await
}

/// Deletes the clusters of comparisons that were killed.
async fn delete_leftovers(home: &Home) -> Result<(), PlaygroundError> {
    for name in home.cluster_names()? {
        let pid = name.strip_prefix(NAME).and_then(|rest| rest.split_once('-')?.0.parse().ok());
        if pid.is_some_and(os::process::has_ended) {
            launch::down(home, &name, true, true).await?;
        }
    }
    Ok(())
}
