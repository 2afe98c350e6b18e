//! The supervisor: the process that runs the nodes of one cluster.
//!
//! It holds the lock of the cluster while it runs, and carries out what the state machines decide
//! ([`crate::nodes`], the autopilot). One task owns all state and handles one input at a time.
//! Connections, probes and requests to the members have their own tasks and send their results to it.
//! If the supervisor is killed, the kernel kills every node.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, BinaryHeap, HashMap},
    fs::File,
    path::PathBuf,
    process::Child,
    sync::Arc,
    time::Duration,
};

use client::{Session, Wire};
use link_proxies::LinkProxies;
use protocol::{Refusal, Reply, Request};
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::{mpsc, oneshot};
use tokio::time::Instant;

use crate::{
    PlaygroundError,
    autopilot::Autopilot,
    client_proxies::{ClientProxies, StartProxies},
    dirs::ClusterDirs,
    event_log::EventLog,
    lifetime,
    membership::RunChange,
    nodes::{Identity, NodeEvent, Nodes, Order, Signal},
    owner_session,
    probe::{QuorumRead, Report},
    process::{ProcessIdentity, Spawner},
    spec::{ClusterSpec, Engine},
};

mod clients;
mod connection;
mod effects;
mod faults;
mod host;
mod links;
mod login;
mod measurements;
mod membership;
mod recovery;
mod requests;
mod state;

use membership::ActiveChange;
use requests::Pending;

/// Inputs that may wait. When the queue is full, senders wait.
const INBOX: usize = 64;
/// How often the sizes of logs are checked for rotation.
const ROTATION_INTERVAL: Duration = Duration::from_secs(5);
/// How long a new supervisor waits for the lock, which clients take for a moment to test it.
const LOCK_TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) type Answered = oneshot::Sender<Result<Reply, Refusal>>;

/// An input of the main task.
pub(crate) enum Input {
    /// A request of a client.
    Call(Request, Answered),
    /// A subscription to events after a number.
    Subscribe(u64, oneshot::Sender<connection::Subscription>),
    /// The result of a probe of a node in an epoch.
    Probed(String, u64, Option<Box<Report>>),
    /// The result of a round of linearizable reads from a node in an epoch, and how long the latest
    /// took that was answered.
    QuorumReadDone(String, u64, QuorumRead, Option<Duration>),
    /// The change in progress has ended.
    Changed(Result<String, Refusal>),
    /// A sentence for the event log.
    Noted(String),
    /// A backup has ended.
    Saved(recovery::Saved),
    /// The preparation of a restore has ended.
    Restored(recovery::Restored),
}

/// A timer.
#[derive(Debug, Eq, PartialEq, Ord, PartialOrd)]
enum Deadline {
    Node(String, u64),
    Duty(String, u64),

    Pending,
    Rotation,
    Measurement,
}

/// A process that has not been waited for.
struct Process {
    child: Child,
    epoch: u64,
    identity: Option<ProcessIdentity>,
    /// Size of the log file when it was started.
    log_start: u64,
    prober: tokio::task::JoinHandle<()>,
    killed: bool,
    /// The member id in the state file.
    recorded: Option<u64>,
}

struct Supervisor {
    dirs: ClusterDirs,
    programs: Programs,
    spec: ClusterSpec,
    nodes: Nodes,
    processes: BTreeMap<String, Process>,
    channels: HashMap<String, Wire>,
    /// The session for requests to the nodes.
    session: Arc<Session>,
    spawner: Spawner,
    events: EventLog,
    measurements: measurements::Measurements,
    due: BinaryHeap<Reverse<(Duration, Deadline)>>,
    pending: Vec<Pending>,
    active: Option<ActiveChange>,
    faults: faults::Faults,
    proxies: Option<LinkProxies>,
    clients: Option<Arc<dyn ClientProxies>>,
    autopilot: Option<Autopilot>,
    inbox: mpsc::Sender<Input>,
    started: Instant,
    _lock: File,
}

/// The programs that a supervisor starts.
#[derive(Clone, Debug)]
pub struct Programs {
    /// The program whose subcommand `node` is our own node.
    pub node: PathBuf,
    /// This program, which replaces itself with an etcd.
    pub guard: PathBuf,
    /// Runs in the supervisor, if the cluster has proxies for clients.
    pub client_proxies: StartProxies,
    /// The engine for plans.
    pub run_change: RunChange,
    /// Saves a backup.
    pub save_snapshot: recovery::SaveSnapshot,
}

/// Runs the supervisor of a cluster until the cluster is stopped.
pub async fn supervise(dirs: ClusterDirs, programs: Programs) -> Result<(), PlaygroundError> {
    let lock = take_lock(&dirs).await?;
    let spec = ClusterSpec::load(&dirs.spec())?;
    let known = state::load(&dirs.state());
    state::end_leftovers(&known, &dirs.state());
    let (inbox, inputs) = mpsc::channel(INBOX);
    let socket = dirs.announce_socket()?;
    let listener = connection::listen(&socket)?;
    tokio::spawn(connection::accept(listener, inbox.clone()));

    let mut nodes = Nodes::of(&spec.name);
    for node in &spec.nodes {
        dirs.create_node(&node.name)?;
        nodes.enroll(Identity {
            name: node.name.clone(),
            client_url: node.client_url(),
            peer_url: node.peer_url(),
            log_path: dirs.log(&node.name).display().to_string(),
            member_id: known.member_id(&node.name),
        });
    }
    if spec.engine == Engine::Builtin {
        owner_session::create_token(&dirs)?;
    }
    let mut supervisor = Supervisor {
        session: owner_session::session(&dirs),
        events: EventLog::open(&dirs.events()),
        measurements: measurements::Measurements::default(),
        spawner: Spawner::new()
            .map_err(PlaygroundError::file("start a thread for", dirs.path()))?,
        dirs,
        programs,
        spec,
        nodes,
        processes: BTreeMap::new(),
        channels: HashMap::new(),
        due: BinaryHeap::new(),
        pending: Vec::new(),
        active: None,
        faults: faults::Faults::default(),
        proxies: Supervisor::start_proxies(),
        clients: None,
        autopilot: None,
        inbox,
        started: Instant::now(),
        _lock: lock,
    };
    supervisor.start_client_proxies()?;
    let ended = supervisor.run(inputs).await;
    // The lock is released last: when it is free, there is no socket and no process.
    let _ = std::fs::remove_file(&socket);
    ended.and(lifetime::delete_if_abandoned(&supervisor.dirs))
}

async fn take_lock(dirs: &ClusterDirs) -> Result<File, PlaygroundError> {
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        if let Some(lock) = dirs.try_lock()? {
            return Ok(lock);
        }
        if Instant::now() >= deadline {
            return Err(PlaygroundError::Refused(format!(
                "{} already has a supervisor",
                dirs.path().display()
            )));
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

impl Supervisor {
    async fn run(&mut self, mut inputs: mpsc::Receiver<Input>) -> Result<(), PlaygroundError> {
        let handler = |kind| {
            signal(kind).map_err(PlaygroundError::file("handle signals for", self.dirs.path()))
        };
        let mut child = handler(SignalKind::child())?;
        let mut terminate = handler(SignalKind::terminate())?;
        let mut interrupt = handler(SignalKind::interrupt())?;
        // The supervisor outlives the terminal.
        let mut hangup = handler(SignalKind::hangup())?;
        let mut abandoned = std::pin::pin!(lifetime::abandoned(self.dirs.clone()));
        let mut is_abandoned = false;

        self.events.note(None, format!("supervisor started, pid {}", std::process::id()));
        self.due.push(Reverse((ROTATION_INTERVAL, Deadline::Rotation)));
        self.due.push(Reverse((measurements::INTERVAL, Deadline::Measurement)));
        let everyone = self.nodes.names();
        let now = self.now();
        match self.nodes.order(Order::Start, &everyone, now) {
            Ok(effects) => self.execute(effects).await,
            Err(why) => self.events.record(protocol::EventKind::Failure, None, why),
        }
        self.save_state();
        while !self.nodes.is_closed() {
            let next = self.due.peek().map(|Reverse((at, _))| self.started + *at);
            let wake = async {
                match next {
                    Some(at) => tokio::time::sleep_until(at).await,
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                // The channel cannot close: this task holds a sender.
                Some(input) = inputs.recv() => self.on_input(input).await,
                _ = child.recv() => self.reap().await,
                _ = terminate.recv() => self.close(false).await,
                _ = interrupt.recv() => self.close(false).await,
                _ = hangup.recv() => {}
                () = &mut abandoned, if !is_abandoned => {
                    is_abandoned = true;
                    self.close(true).await;
                }
                () = wake => self.on_due().await,
            }
            self.settle_pending();
        }
        self.events.note(None, "supervisor exits, every node is down".to_owned());
        self.save_state();
        // Answers to `down` are written by other tasks: give them time to reach the socket.
        self.pending.clear();
        tokio::time::sleep(Duration::from_millis(20)).await;
        Ok(())
    }

    fn now(&self) -> Duration {
        self.started.elapsed()
    }

    async fn on_input(&mut self, input: Input) {
        match input {
            Input::Call(request, answered) => self.on_request(request, answered).await,
            Input::Subscribe(since, reply) => {
                // The client may have gone already.
                let _ = reply.send(self.events.subscribe(since));
            }
            Input::Probed(node, epoch, report) => {
                self.feed(&node, epoch, NodeEvent::Probed(report)).await;
                self.refresh_identity(&node);
            }
            Input::QuorumReadDone(node, epoch, touch, took) => {
                if let Some(took) = took {
                    self.measurements.read_answered(took);
                }
                self.feed(&node, epoch, NodeEvent::QuorumReadDone(touch)).await;
            }
            Input::Changed(result) => self.on_changed(result),
            Input::Noted(text) => self.events.note(None, text),
            Input::Saved(saved) => self.on_saved(saved),
            Input::Restored(restored) => self.on_restored(restored),
        }
    }

    async fn on_due(&mut self) {
        let now = self.now();
        while let Some(Reverse((at, _))) = self.due.peek()
            && *at <= now
        {
            let Some(Reverse((_, due))) = self.due.pop() else { return };
            match due {
                Deadline::Node(node, epoch) => self.feed(&node, epoch, NodeEvent::TimerFired).await,
                Deadline::Duty(node, number) => self.take_duty(&node, number),

                Deadline::Pending => {}
                Deadline::Measurement => {
                    self.steer();
                    self.measurements.end_second(self.nodes.revision());
                    self.due.push(Reverse((now + measurements::INTERVAL, Deadline::Measurement)));
                }
                Deadline::Rotation => {
                    self.rotate_logs();
                    self.due.push(Reverse((now + ROTATION_INTERVAL, Deadline::Rotation)));
                }
            }
        }
    }

    /// Passes an event to the state machine and carries out its effects.
    async fn feed(&mut self, node: &str, epoch: u64, event: NodeEvent) {
        let effects = self.nodes.step(node, epoch, event, self.now());
        self.execute(effects).await;
    }

    async fn close(&mut self, at_once: bool) {
        self.autopilot = None;
        self.on_changed(Err(requests::refuse("the cluster is going down")));
        let effects = self.nodes.close(at_once, self.now());
        self.execute(effects).await;
    }
}

/// The member ids in the state file of the last supervisor.
pub(crate) fn known_member_ids(dirs: &ClusterDirs) -> impl Fn(&str) -> Option<u64> {
    let known = state::load(&dirs.state());
    move |name| known.member_id(name)
}

/// Kills nodes that have outlived their supervisor. No supervisor may run now.
pub(crate) fn end_leftovers(dirs: &ClusterDirs) {
    state::end_leftovers(&state::load(&dirs.state()), &dirs.state());
}

/// Kills a supervisor that does not answer, and its nodes. Fails with its pid where the system cannot
/// prove that this is still the supervisor's.
pub(crate) fn end_by_force(dirs: &ClusterDirs) -> Result<(), u32> {
    let known = state::load(&dirs.state());
    if let Some(supervisor) = &known.supervisor
        && !supervisor.signal(Signal::Kill)
        && !supervisor.has_ended()
    {
        return Err(supervisor.pid);
    }
    state::end_leftovers(&known, &dirs.state());
    Ok(())
}
