//! Runs a drill: carries out the effects of [`DrillMachine`] on a real cluster.
//!
//! At most one effect is in progress. When it is abandoned its future is dropped, but requests to the
//! supervisor are not cancelled; the rollback handles their outcome.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use text::order::Order as _;

use playground::spec::{Engine, EngineChoice};
use playground::{Client, Home, PlaygroundError};
use protocol::application::{ApplicationKind, ApplicationReport};
use protocol::drill::{DrillPhase, DrillProgress};
use protocol::{ClusterView, NodeView};
use tokio::sync::watch;
use tokio::time::Instant;

mod conditions;
mod context;
mod finish;
mod identity;
mod leaders;
mod links;
mod member_api;
mod observer;
mod perform;
mod program;
mod progress;
mod proofs;
mod reports;
pub mod rollback;
pub mod run_lock;
mod supervisor;
mod temporary;
pub mod wait;

use context::Context;
use member_api::DRILL_PREFIX;
use observer::Observations;
use run_lock::RunRecord;
pub use supervisor::{MemberCall, Supervisor};
pub use temporary::{Extras, Fill};

use crate::applications::Application;
use crate::applications::run::Setup;
use crate::format::Drill;
use crate::placement;
use crate::program::Shell;
use crate::report::{Report, Row, program::ProgramReport};
use crate::state_machine::{CannotRun, DrillEffect, DrillEvent, DrillMachine, Ended, StepOutcome};
use crate::workload::{self, Monitor, Recording, Target, Timeline, Workload};

/// Interval between two updates of the progress.
const PROGRESS_INTERVAL: Duration = Duration::from_millis(200);
/// Interval between two requests of a client that uses one member only.
const EACH_PACE: Duration = Duration::from_millis(100);

/// Options of a run.
#[derive(Clone, Debug)]
pub struct RunOptions {
    pub home: Home,
    /// This program, which starts the supervisor of a temporary cluster.
    pub program: PathBuf,
    pub version: String,
    /// A running cluster; `None` for a temporary one.
    pub cluster: Option<String>,
    /// Set if that is a remote cluster, and its name that of a context.
    pub remote: Option<Arc<dyn Supervisor>>,
    /// The programs of the temporary cluster.
    pub engine: EngineChoice,
    pub seed: u64,
    /// The application, if the drill has none of its own.
    pub application: Option<ApplicationKind>,
    /// Client URLs of proxies in front of nodes, by node.
    pub detours: BTreeMap<String, String>,
    pub extras: Extras,
}

/// The state of one run.
pub(super) struct RunState {
    pub options: RunOptions,
    pub drill: Drill,
    pub cluster: String,
    pub load: Mutex<Option<RunningLoad>>,
    pub recording: Mutex<Option<Recording>>,
    /// The final report of the application.
    pub application: Mutex<Option<ApplicationReport>>,
    pub program: Mutex<Option<ProgramReport>>,
    /// What was checked after the rollback.
    pub rows: Mutex<Vec<Row>>,
    /// The optional steps that did not apply.
    pub left_out: Mutex<Vec<usize>>,
    /// What the program had again after the rollback.
    pub regained: Mutex<Vec<String>>,
    /// Set if the program had nothing that the drill could judge.
    pub untested: Mutex<Option<String>>,
    pub stop: watch::Receiver<bool>,
    pub members_after: Mutex<Vec<String>>,
    pub mark: Mutex<Option<run_lock::RunLock>>,
}

/// Everything that runs during the steps.
pub(super) struct RunningLoad {
    pub context: Arc<Context>,
    pub workload: Option<Workload>,
    pub monitor: Monitor,
    pub members: Vec<String>,
    /// Start of the load, on the clock of the state machine.
    pub began: Duration,
    pub origin: Instant,
    pub seen: Arc<Mutex<Observations>>,
    pub observer: tokio::task::JoinHandle<()>,
    pub engine: (String, String),
}

impl RunningLoad {
    /// The time in which the machine did not run the drill or its nodes.
    fn lost(&self) -> Duration {
        self.context.clock.lost(self.origin.into_std())
    }
}

type RunningEffect = Pin<Box<dyn Future<Output = DrillEvent> + Send>>;

/// Runs a drill and returns its report. Setting `stop` to true interrupts it; `watchers` receives the
/// progress.
pub async fn run(
    options: RunOptions,
    drill: Drill,
    mut stop: watch::Receiver<bool>,
    watchers: &watch::Sender<DrillProgress>,
) -> Report {
    let started = Instant::now();
    let cluster = options.cluster.clone().unwrap_or_else(|| temporary::name(&drill));
    let state = Arc::new(RunState {
        options,
        drill: drill.clone(),
        cluster,
        load: Mutex::default(),
        recording: Mutex::default(),
        application: Mutex::default(),
        program: Mutex::default(),
        rows: Mutex::default(),
        left_out: Mutex::default(),
        regained: Mutex::default(),
        untested: Mutex::default(),
        stop: stop.clone(),
        members_after: Mutex::default(),
        mark: Mutex::default(),
    });
    let mut machine = DrillMachine::new(&drill);
    let mut effects = machine.on(DrillEvent::Begin, Duration::ZERO);
    let (mut running, mut wake): (Option<RunningEffect>, Option<Duration>) = (None, None);
    let mut tell = tokio::time::interval(PROGRESS_INTERVAL);
    // On a busy machine updates are skipped, not sent in a burst.
    tell.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    while machine.phase != DrillPhase::Done {
        for effect in effects.drain(..) {
            match effect {
                DrillEffect::WakeAt(at) => wake = Some(at),
                DrillEffect::Abandon => running = None,
                DrillEffect::Finish => {}
                effect => running = Some(begin(effect, &state, &machine, started)),
            }
        }
        let deadline = [wake, machine.deadline()].into_iter().flatten().min();
        let event = tokio::select! {
            biased;
            event = answered(&mut running) => { running = None; Some(event) }
            () = stopped(&mut stop) => Some(DrillEvent::Interrupted),
            () = until(deadline, started) => {
                wake.take_if(|at| *at <= started.elapsed()).map(|_| DrillEvent::Woke)
            }
            _ = tell.tick() => None,
        };
        machine.lost = state.load.lock().as_ref().map_or(Duration::ZERO, RunningLoad::lost);
        let has_expired = machine.deadline().is_some_and(|at| at <= started.elapsed());
        if let Some(event) = event.or(has_expired.then_some(DrillEvent::Woke)) {
            effects = machine.on(event, started.elapsed());
        }
        watchers.send_replace(progress::progress(&state, &machine));
    }
    finish::report(&state, &machine, started).await
}

/// The event that ends the current effect; pending forever if there is none.
async fn answered(running: &mut Option<RunningEffect>) -> DrillEvent {
    match running {
        Some(running) => running.await,
        None => std::future::pending().await,
    }
}

/// Returns once, when the drill is interrupted.
async fn stopped(stop: &mut watch::Receiver<bool>) {
    match stop.changed().await {
        Ok(()) if *stop.borrow_and_update() => {}
        _ => std::future::pending().await,
    }
}

async fn until(at: Option<Duration>, started: Instant) {
    match at {
        Some(at) => tokio::time::sleep_until(started + at).await,
        None => std::future::pending().await,
    }
}

/// The future that carries out an effect.
fn begin(
    effect: DrillEffect,
    state: &Arc<RunState>,
    machine: &DrillMachine,
    started: Instant,
) -> RunningEffect {
    let (state, completed) = (state.clone(), machine.ended == Ended::Completed);
    match effect {
        DrillEffect::Prepare => Box::pin(async move {
            match prepare(&state, started).await {
                Ok(load) => {
                    *state.load.lock() = Some(load);
                    DrillEvent::Ready(Ok(()))
                }
                Err(unfit) => DrillEvent::Ready(Err(unfit)),
            }
        }),
        DrillEffect::Perform(step) => Box::pin(async move {
            let context = state.load.lock().as_ref().map(|load| load.context.clone());
            match (context, state.drill.steps.get(step)) {
                (Some(context), Some(it)) => {
                    match program::step(&context, &state.drill, it).await {
                        DrillEvent::Answered(StepOutcome { ok: false, said })
                        | DrillEvent::Concluded(_, Ended::Skipped(said))
                            if it.optional =>
                        {
                            state.left_out.lock().push(step);
                            DrillEvent::Answered(StepOutcome {
                                ok: true,
                                said: format!("left out: {said}"),
                            })
                        }
                        event => event,
                    }
                }
                // The state machine requests only existing steps, after the cluster is ready.
                _ => DrillEvent::Answered(StepOutcome {
                    ok: false,
                    said: "there is no such step".into(),
                }),
            }
        }),
        DrillEffect::RollBack => {
            Box::pin(async move { DrillEvent::RolledBack(roll_back(&state, completed).await) })
        }
        DrillEffect::Settle => Box::pin(async move {
            let context = state.load.lock().as_ref().map(|load| load.context.clone());
            let judged = match context {
                Some(context) => proofs::settle(&state, &context, completed).await,
                None => Ok(()),
            };
            let settled = judged.and(settle(&state, completed).await);
            DrillEvent::Settled(settled.and(delete_traces(&state).await))
        }),
        // The checks are part of writing the report.
        _ => Box::pin(std::future::ready(DrillEvent::Judged)),
    }
}

/// Prepares the first step: a healthy cluster, the load and the observer.
async fn prepare(state: &RunState, started: Instant) -> Result<RunningLoad, CannotRun> {
    let broken = |error: PlaygroundError| CannotRun::Broken(error.to_string());
    let (options, drill) = (&state.options, &state.drill);
    fits_this_system(drill, options).map_err(|why| CannotRun::Skipped(why.to_string()))?;
    one_application(drill, options)?;
    let temporary = options.cluster.is_none();
    let mut mark = RunRecord {
        cluster: state.cluster.clone(),
        drill: drill.id.clone(),
        nodes: drill.cluster.nodes,
        temporary,
        is_remote: options.remote.is_some(),
    };
    // Checked first, because a killed drill also explains an unhealthy cluster.
    run_lock::check(&options.home, &state.cluster).map_err(broken)?;
    if temporary {
        *state.mark.lock() = Some(run_lock::set(&options.home, &mark).map_err(broken)?);
        temporary::create(options, drill, &state.cluster).await.map_err(broken)?;
    }
    let client: Arc<dyn Supervisor> = match options.remote.clone() {
        Some(remote) => remote,
        None => Arc::new(Client::connect(&options.home, &state.cluster).await.map_err(broken)?),
    };
    let view = reports::first_view(&*client).await.map_err(CannotRun::Broken)?;
    fit(drill, &view, temporary)?;
    if !temporary {
        mark.nodes = view.nodes.len();
        *state.mark.lock() = Some(run_lock::set(&options.home, &mark).map_err(broken)?);
    }

    let mut context = Context::new(client.clone(), drill, &view, options.seed);
    context.shell = options.remote.is_none().then(|| shell(state));
    let context = Arc::new(context);
    program::start(state, &context).await?;
    let targets = targets(&context, options, &view).map_err(CannotRun::Broken)?;
    let load = workload::WorkloadOptions {
        prefix: format!("{DRILL_PREFIX}load/{:x}/", rand::random::<u32>()),
        seed: options.seed,
        pace: drill.workload.pace.0,
        timeout: drill.workload.timeout.0,
        // A drill that judges the program alone leaves the machine to it.
        each: (!drill.program || !drill.expectations.is_empty()).then_some(EACH_PACE),
        clock: context.clock.clone(),
    };
    let workload = Workload::start(targets.clone(), load)
        .await
        .map_err(|failure| CannotRun::Broken(format!("the cluster does not respond: {failure}")))?;
    if let Some(kind) = drill.application.or(options.application) {
        let prefix = format!("{DRILL_PREFIX}application/{:x}/", rand::random::<u32>());
        let setup = Setup { targets, prefix, timeout: drill.workload.timeout.0 };
        // It is set once, here.
        let _ = context.uses.set(Application::start(kind, setup));
    }
    let (origin, seen) =
        (Instant::from_std(workload.monitor().origin()), Arc::<Mutex<Observations>>::default());
    let observer = tokio::spawn(observer::run(client, context.clock.clone(), origin, seen.clone()));
    Ok(RunningLoad {
        monitor: workload.monitor(),
        workload: Some(workload),
        members: view.nodes.iter().map(|node| node.name.clone()).collect(),
        began: origin.duration_since(started),
        origin,
        seen,
        observer,
        engine: (view.engine.clone(), version_of(&view, &options.version)),
        context,
    })
}

fn shell(RunState { options, cluster, drill, .. }: &RunState) -> Shell {
    Shell {
        own: options.program.clone(),
        home: options.home.clone(),
        cluster: cluster.clone(),
        drill: drill.id.clone(),
        template: options.extras.user_program.as_ref().and_then(|it| it.template.clone()),
    }
}

/// The targets of the load: the nodes, or proxies in front of them.
fn targets(
    context: &Context,
    options: &RunOptions,
    view: &ClusterView,
) -> Result<Vec<Target>, String> {
    let target = |node: &NodeView| match options.detours.get(&node.name) {
        Some(url) => context.client.target(&node.name, url).map_err(|error| error.to_string()),
        None => context.target(node),
    };
    view.nodes.iter().map(target).collect()
}

/// The version of this program for our own nodes; for etcd the versions that the nodes report.
fn version_of(view: &ClusterView, own: &str) -> String {
    if view.engine == Engine::Builtin.as_str() {
        return own.to_owned();
    }
    let mut versions: Vec<&str> =
        view.nodes.iter().filter_map(|node| node.version.as_deref()).collect();
    versions.order();
    versions.dedup();
    versions.join("+")
}

/// Why the drill does not apply to this cluster; `None` if it does.
fn skipped(drill: &Drill, view: &ClusterView, temporary: bool) -> Option<String> {
    let elsewhere = || {
        let why = placement::unsuitable(drill, view).filter(|_| !temporary)?;
        let flag = if placement::is_remote(view) { "--context" } else { "--cluster" };
        Some(format!("{why}: run it without {flag}"))
    };
    placement::unsupported(drill, view).or_else(elsewhere)
}

fn fits_this_system(drill: &Drill, options: &RunOptions) -> Result<(), os::NeedsLinux> {
    if options.extras.user_program.is_some() || options.extras.check.is_some() {
        placement::can_run_commands()?;
    }
    placement::fits_this_system(drill)
}

/// Checks that the requested application does not replace that of the drill, and that a drill for
/// a program has one.
fn one_application(drill: &Drill, options: &RunOptions) -> Result<(), CannotRun> {
    match (drill.application, options.application) {
        _ if drill.program && options.extras.user_program.is_none() => {
            Err(CannotRun::Skipped("it judges your program: name that after --".to_owned()))
        }
        (Some(own), Some(wanted)) if own != wanted => {
            Err(CannotRun::Skipped(format!("it has its own application: {own}")))
        }
        _ => Ok(()),
    }
}

/// Checks that the drill can begin on this cluster.
fn fit(drill: &Drill, view: &ClusterView, temporary: bool) -> Result<(), CannotRun> {
    if let Some(why) = skipped(drill, view, temporary) {
        return Err(CannotRun::Skipped(why));
    }
    match placement::not_ready(view) {
        Some(why) => Err(CannotRun::Broken(format!("{why}; a drill needs a healthy cluster"))),
        None => Ok(()),
    }
}

async fn roll_back(state: &RunState, completed: bool) -> Result<String, String> {
    let Some(context) = state.load.lock().as_ref().map(|load| load.context.clone()) else {
        return Ok("nothing was touched".into());
    };
    // Its temporary cluster is deleted next, and nothing is read from it any more.
    if state.drill.program
        && state.drill.workload.unjudged.is_some()
        && state.options.cluster.is_none()
        && !completed
    {
        return Ok("not needed".into());
    }
    let mut failed = Vec::new();
    for undo in &state.drill.rollback {
        if let Err(why) = perform::action(&context, &undo.action, None).await {
            failed.push(format!("{}: {why}", undo.action));
        }
    }
    let rest = rollback::everything(&*context.client, context.beginning.nodes).await;
    match (failed.is_empty(), rest) {
        (true, rest) => rest,
        // The general rollback may have succeeded where a step of the drill failed.
        (false, Ok(said)) => Ok(format!("{said} (but {})", failed.join("; "))),
        (false, Err(why)) => Err(format!("{why}; {}", failed.join("; "))),
    }
}

/// Deletes the keys of the drill from a cluster of the user, after the history was read.
async fn delete_traces(state: &RunState) -> Result<(), String> {
    if state.options.cluster.is_none() {
        return Ok(());
    }
    let context = state.load.lock().as_ref().map(|load| load.context.clone());
    let Some(context) = context else { return Ok(()) };
    let deleted = rollback::delete_traces(&*context.client).await;
    deleted.map(drop).map_err(|why| format!("the keys of the drill could not be deleted: {why}"))
}

/// Ends the load. The keys of the restored cluster are read only if the history will be checked, and
/// the application gets time to settle only if it must keep its guarantee.
async fn settle(state: &RunState, completed: bool) -> Result<(), String> {
    let whole = completed && state.drill.workload.unjudged.is_none();
    let bound = completed && state.drill.workload.promises_may_break.is_none();
    let taken = state
        .load
        .lock()
        .as_mut()
        .and_then(|load| Some((load.workload.take()?, load.context.clone())));
    let Some((workload, context)) = taken else { return Ok(()) };
    if let Ok(view) = context.view().await {
        *state.members_after.lock() = context::members(&view);
    }
    let application = match context.uses.get() {
        Some(application) if bound => Some(application.finish().await),
        Some(application) => {
            let report = application.report();
            application.end().await;
            Some(report)
        }
        None => None,
    };
    *state.application.lock() = application;
    if !whole {
        let timeline = workload.abandon().await;
        *state.recording.lock() =
            Some(Recording { history: history::History::default(), timeline });
        return Ok(());
    }
    let monitor = workload.monitor();
    match workload.finish().await {
        Ok(recording) => {
            *state.recording.lock() = Some(recording);
            Ok(())
        }
        Err(failure) => {
            let timeline: Timeline = monitor.timeline();
            let history = history::History::default();
            *state.recording.lock() = Some(Recording { history, timeline });
            Err(format!("the keys of the restored cluster could not be read: {failure}"))
        }
    }
}
