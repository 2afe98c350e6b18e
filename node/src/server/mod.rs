//! The composition root: opens data directory, ports and store, starts the server's threads, and
//! stops them again.
//!
//! | thread | what runs there |
//! |---|---|
//! | main | signals, start and stop; never work on behalf of clients |
//! | clients | gRPC, HTTP, watch streams; more of them under load ([`ClientThreads`]) |
//! | duties | lease expiry, corruption check, cluster version, compaction (a runtime of its own) |
//! | peers | messages between members (a runtime of its own) |
//! | raft | [`SharedRaft`] |
//! | wal | [`LogThread`] |
//! | apply | [`Applier`] |
//! | store | writes the applied state to disk (started by the store) |
//!
//! Shutdown: open calls of clients end while the leader transfers its leadership, both within a
//! time limit. Then the threads `raft`, `wal` and `apply` stop in this order, and the applied state
//! is synced so that the next start need not replay the log. Shutdown never joins a `clients`
//! thread, which a slow request can occupy.

mod ports;

use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot, watch};

use crate::api;
use crate::authn::Login;
use crate::bootstrap::{self, Bootstrapped, Error};
use crate::config::Config;
use crate::config::features::Feature;
use crate::consensus::catch_up::{LogLimits, Retention};
use crate::consensus::core::RaftCore;
use crate::consensus::handle::{Handle, HandleParts};
use crate::consensus::inputs::{ApplyJob, Input, Leadership, LogJob, Progress, StopReason};
use crate::consensus::log_keeper::{BaseSnapshot, LogKeeper, LogSizes};
use crate::consensus::log_view::LogView;
use crate::consensus::logger;
use crate::consensus::proposals;
use crate::consensus::raft_loop::{RaftLoop, SharedRaft};
use crate::consensus::router::Router;
use crate::consensus::transport::Transport;
use crate::consensus::wal::Wal;
use crate::consensus::wal_thread::LogThread;
use crate::context::apply_thread::Applier;
use crate::context::lease_keeper::LeaseKeeper;
use crate::context::{Directories, ServerContext};
use crate::maintenance;
use crate::maintenance::tasks;
use crate::metrics::Metrics;
use crate::metrics::spans::Spans;
use crate::server::ports::Ports;
use crate::state::apply::State;
use crate::state::auth::Tokens;
use crate::state::lease::Lessor;
use crate::storage::data_dir::{DataDir, new_directory_id};
use crate::storage::store::StoreOptions;
use crate::util::client_threads::ClientThreads;
use crate::util::mailbox::{Receiver, Sender, mailbox};
use crate::util::runtime::Runtime;
use crate::util::sharded::Sharded;
use crate::util::task;
use crate::watch::service::Watchers;

/// The most leases revoked at one tick of lease expiry (two ticks a second), as in etcd.
const REVOCATIONS_PER_TICK: usize = 500;
/// Time limit of the leadership transfer at shutdown.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(1);

/// A running etcd server: one member of a cluster.
pub struct Server {
    member: Arc<ServerContext>,
    handle: Handle,
    service: api::Service,
    inbox: Sender<Input>,
    log: Sender<LogJob>,
    applier: Sender<ApplyJob>,
    threads: Vec<JoinHandle<()>>,
    stop_reasons: mpsc::UnboundedReceiver<StopReason>,
    runtimes: Runtimes,
    ready: Option<oneshot::Receiver<()>>,
    // Last field, dropped last: the directory stays locked until everything else is closed.
    _directory: DataDir,
}

/// Why a server stopped without a signal: removed from the cluster, or damaged data.
pub type Ended = String;

impl Server {
    /// Starts a server on threads of its own. The calling runtime runs none of its tasks, so it
    /// always responds to signals.
    ///
    /// This future is compiled in the caller's crate, which is not optimised. So it leaves the
    /// start of all tasks to functions that are not async.
    pub async fn start(config: Config) -> Result<Self, Error> {
        bootstrap::foreign::refuse_etcds(&config.data_dir, config.wal_dir.as_deref())?;
        let directory = DataDir::open(&config.data_dir, config.wal_dir.as_deref())?;
        for path in [directory.root(), &directory.wal()] {
            if let Some(why) = os::disk::durability_risk(path) {
                tracing::warn!(directory = %path.display(), why, "this file system may lose acknowledged writes");
            }
        }
        let directories = Directories::of(&directory);
        // Ports first: a port in use is reported before anything is written to disk.
        let ports = Ports::open(&config)?;
        let metrics = Metrics::default();
        let runtimes = Runtimes::start(&metrics).map_err(Error::Runtime)?;
        let login = Login::open(&config.auth)?;
        let spans = config.tracing.as_ref().map(Spans::start).transpose();
        let spans = spans.map_err(Error::Tracing)?;
        let store = StoreOptions {
            writes: metrics.backend_commit.clone(),
            compactions: metrics.compaction.clone(),
            ..Default::default()
        };
        let bootstrapped = {
            let id = new_directory_id();
            bootstrap::boot(&config, &directories, id, store, &ports.dialer).await?
        };
        let (inbox, inputs) = mailbox();
        let (stop, stop_reasons) = mpsc::unbounded_channel();
        let transport = Transport::new(
            bootstrapped.identity,
            inbox.clone(),
            directories.snapshots.clone(),
            ports.dialer.clone(),
            config.timing.peer_timeout(),
            runtimes.peers.handle.clone(),
            stop.clone(),
        );
        transport.set_members(&bootstrapped.members);
        let mut server = start_threads(Open {
            config,
            directories,
            directory,
            bootstrapped,
            transport,
            inbox,
            inputs,
            runtimes,
            stop_reasons,
            stop,
            metrics,
            spans,
            login,
        })?;
        let member = server.member.clone();
        task::spawn_blocking(move || maintenance::startup_defrag::make(&member))
            .await
            .map_err(|error| Error::Runtime(error.into()))??;
        let service = server.service.clone();
        maintenance::corruption_check::before_serving(&service)
            .await
            .map_err(Error::Inconsistent)?;
        ports.serve(&server.runtimes.peers.handle, &server.runtimes.clients, &service);
        server.start_tasks(&service);
        Ok(server)
    }

    /// A channel that receives one message when this member has joined its cluster and serves
    /// clients. `None` after the first call.
    pub fn take_ready(&mut self) -> Option<oneshot::Receiver<()>> {
        self.ready.take()
    }

    fn start_tasks(&mut self, service: &api::Service) {
        let (ready, became_ready) = oneshot::channel();
        self.ready = Some(became_ready);
        let _duties = self.runtimes.duties.handle.enter();
        task::spawn(tasks::publish(self.member.clone(), self.handle.clone(), ready));
        task::spawn(tasks::serve_without_leader(self.member.clone()));
        task::spawn(tasks::lease_clock(self.member.clone(), self.handle.clone()));
        task::spawn(tasks::catch_up_watchers(self.member.clone()));
        task::spawn(tasks::compact_index(self.member.clone()));
        task::spawn(tasks::watch_progress(self.member.clone()));
        task::spawn(tasks::watch_clients_thread(self.member.clone()));
        task::spawn(tasks::auto_compaction(self.member.clone(), self.handle.clone()));
        task::spawn(crate::maintenance::v2_expiry::run(self.member.clone(), self.handle.clone()));
        maintenance::start(service);
    }

    /// Waits until this server must stop without a signal, and returns the reason.
    pub async fn ended(&mut self) -> Ended {
        match self.stop_reasons.recv().await {
            Some(StopReason(why)) => why,
            None => std::future::pending().await,
        }
    }

    /// Stops gracefully, in about two seconds at most. The caller may set a time limit and drop
    /// the future: joining threads blocks on another thread, never on the caller's.
    pub async fn stop(self) {
        let runtime = tokio::runtime::Handle::current();
        let stopped = task::spawn_blocking(move || runtime.block_on(self.shut_down()));
        if let Err(error) = stopped.await {
            tracing::warn!(%error, "stopping failed");
        }
    }

    async fn shut_down(self) {
        tokio::join!(self.service.stop_serving(), self.transfer_leadership());
        let _ = self.inbox.send(Input::Stop);
        let Self { log, applier, threads, member, runtimes, _directory, .. } = self;
        let mut threads = threads.into_iter();
        // In the order of the data flow: raft, WAL, apply.
        join(threads.next());
        let _ = log.send(LogJob::Stop);
        join(threads.next());
        let _ = applier.send(ApplyJob::Stop);
        join(threads.next());
        if let Err(error) = member.store.flush() {
            tracing::warn!(%error, "the applied state was not synced; the next start rebuilds it");
        }
        if member.spans.is_some() {
            let stop = move || member.spans.as_ref().map(Spans::stop);
            let _ = task::spawn_blocking(stop).await;
        }
        drop(runtimes);
    }

    /// Transfers leadership to the voter whose log is the most complete, so that the cluster need
    /// not wait for an election timeout.
    async fn transfer_leadership(&self) {
        if !self.handle.leadership().is_leader {
            return;
        }
        let own = self.member.id();
        let voters = self.member.state.read().applied.voters.clone();
        let progress = self.handle.inspect().await;
        let transferee = progress
            .iter()
            .filter(|other| other.member != own && voters.contains(&other.member))
            .filter(|other| self.member.transport.connected_for(other.member).is_some())
            .max_by_key(|other| (other.recently_active, other.matched));
        let Some(transferee) = transferee else { return };
        tracing::info!(to = %format!("{:x}", transferee.member), "transferring leadership");
        let _ =
            tokio::time::timeout(TRANSFER_TIMEOUT, self.handle.transfer(transferee.member)).await;
    }
}

fn join(thread: Option<JoinHandle<()>>) {
    if let Some(thread) = thread {
        let _ = thread.join();
    }
}

/// The tokio runtimes of a server. Each has a thread of its own, so that client requests cannot
/// delay lease expiry or messages between members.
struct Runtimes {
    clients: ClientThreads,
    duties: Runtime,
    peers: Runtime,
}

impl Runtimes {
    fn start(metrics: &Metrics) -> std::io::Result<Self> {
        let start = |name| Runtime::start(name, Box::new(|run| run()));
        let clients = ClientThreads::start(metrics.polls.clone())?;
        Ok(Self { clients, duties: start("duties")?, peers: start("peers")? })
    }
}

fn raft_config(config: &Config, id: u64, applied: u64) -> raft::Config {
    raft::Config {
        id,
        election_tick: config.timing.election_ticks(),
        heartbeat_tick: 1,
        applied,
        // 0 would mean one entry per message.
        max_size_per_msg: 1 << 20,
        max_inflight_msgs: 256,
        check_quorum: true,
        pre_vote: config.pre_vote,
        read_only_option: raft::ReadOnlyOption::Safe,
        batch_append: true,
        max_uncommitted_size: 64 << 20,
        max_committed_size_per_ready: 16 << 20,
        ..raft::Config::default()
    }
}

/// The opened resources of a server whose threads are not started yet.
struct Open {
    config: Config,
    directories: Directories,
    directory: DataDir,
    bootstrapped: Bootstrapped,
    transport: Arc<Transport>,
    inbox: Sender<Input>,
    inputs: Receiver<Input>,
    runtimes: Runtimes,
    stop_reasons: mpsc::UnboundedReceiver<StopReason>,
    stop: mpsc::UnboundedSender<StopReason>,
    metrics: Metrics,
    spans: Option<Spans>,
    login: Login,
}

/// The job queues of the WAL thread and the apply thread.
struct Queues {
    log: Sender<LogJob>,
    log_jobs: Receiver<LogJob>,
    applier: Sender<ApplyJob>,
    apply_jobs: Receiver<ApplyJob>,
}

impl Queues {
    fn new() -> Self {
        let (log, log_jobs) = mailbox();
        let (applier, apply_jobs) = mailbox();
        Self { log, log_jobs, applier, apply_jobs }
    }
}

fn raft_core(
    config: &Config,
    id: u64,
    state: &State,
    log: LogView,
    alone: bool,
) -> Result<RaftCore, Error> {
    let raft_config = raft_config(config, id, state.applied.index);
    let mut core = RaftCore::new(&raft_config, log, &logger::slog_to_tracing())?;
    if alone {
        core.campaign();
    } else if config.timing.advance_first_election {
        // Shortens the first election timeout (etcd's --initial-election-tick-advance). Pre-vote
        // keeps this from disturbing an existing leader.
        core.advance_election(raft_config.election_tick.saturating_sub(1));
    }
    Ok(core)
}

fn lease_keeper(config: &Config) -> LeaseKeeper {
    let enabled = |feature| config.maintenance.features.enabled(feature);
    let lessor =
        Lessor::new(REVOCATIONS_PER_TICK).with_checkpoints(enabled(Feature::LeaseCheckpoint));
    LeaseKeeper::new(lessor, config.timing.election, enabled(Feature::FastLeaseKeepAlive))
}

/// Creates the shared [`ServerContext`] and the queues, and starts the threads.
fn start_threads(open: Open) -> Result<Server, Error> {
    let Open { config, directories, directory, bootstrapped, transport, .. } = open;
    let Bootstrapped { identity, wal, store, state, log, base, alone, .. } = bootstrapped;
    let replayed = (log.last(), raft::Storage::term(&log, log.last()).unwrap_or(u64::MAX));
    let core = raft_core(&config, identity.member_id, &state, log, alone)?;
    let queues = Queues::new();
    let (leadership, leadership_seen) = watch::channel(Default::default());
    let (applied_now, applied_seen) = watch::channel(state.applied.index);
    let member = Arc::new(ServerContext {
        lease_keeper: Mutex::new(lease_keeper(&config)),
        leadership: leadership_seen,
        tokens: Sharded::new(Tokens::new(config.auth.token_ttl)),
        config,
        identity,
        directories,
        watchers: Arc::new(Watchers::new(state.kv.revision(), state.kv.compacted())),
        state: Sharded::new(state),
        store,
        sweeper: Default::default(),
        login: open.login,
        replayed,
        v2: Default::default(),
        metrics: open.metrics,
        spans: open.spans,
        transport,
        started: Instant::now(),
        stop: open.stop,
        serving: watch::Sender::new(true),
        caught_up: watch::Sender::new(false),
        installing: watch::Sender::new(false),
        skipped: watch::Sender::new(()),
        size: Default::default(),
    });
    let inputs = (open.inbox.clone(), open.inputs);
    let (raft, parts) =
        shared_raft(&member, core, &queues, inputs, leadership, applied_seen, &open.runtimes);
    let (handle, replies) = Handle::new(parts, proposals::first_id(rand::random()));
    let wal = log_thread(&member, wal, &base, queues.log_jobs, &raft);
    let apply_thread = Arc::new(Applier {
        member: member.clone(),
        jobs: queues.apply_jobs,
        raft: raft.clone(),
        log: queues.log.clone(),
        replies,
        applied: applied_now,
        applying: Mutex::default(),
    });
    Ok(Server {
        service: api::Service::new(member.clone(), handle.clone()),
        member,
        handle,
        inbox: open.inbox,
        log: queues.log,
        applier: queues.applier,
        threads: spawn_consensus(raft, wal, apply_thread)?,
        stop_reasons: open.stop_reasons,
        runtimes: open.runtimes,
        ready: None,
        _directory: directory,
    })
}

/// Starts the threads, in the order of the data flow.
fn spawn_consensus(
    raft: Arc<SharedRaft>,
    wal: LogThread,
    applier: Arc<Applier>,
) -> Result<Vec<JoinHandle<()>>, Error> {
    raft.apply_with(Arc::downgrade(&applier));
    Ok(vec![
        spawn("raft", move || raft.run())?,
        spawn("wal", move || wal.run())?,
        spawn("apply", move || applier.run())?,
    ])
}

fn log_thread(
    member: &ServerContext,
    wal: Wal,
    base: &BaseSnapshot,
    jobs: Receiver<LogJob>,
    raft: &Arc<SharedRaft>,
) -> LogThread {
    let keeper = LogKeeper::new(wal, member.store.clone(), base, LogSizes::default());
    let (transport, counts) = (member.transport.clone(), member.metrics.wal.clone());
    LogThread { keeper, jobs, raft: raft.clone(), transport, counts, pruning: None }
}

/// Raft, and the ends of its channels that a [`Handle`] needs.
fn shared_raft(
    member: &ServerContext,
    core: RaftCore,
    queues: &Queues,
    (inbox, inputs): (Sender<Input>, Receiver<Input>),
    leadership: watch::Sender<Leadership>,
    applied_seen: watch::Receiver<u64>,
    runtimes: &Runtimes,
) -> (Arc<SharedRaft>, HandleParts) {
    let (answers, answered) = mpsc::unbounded_channel();
    let progress = Arc::<Progress>::default();
    let Config { timing, limits, .. } = &member.config;
    let applied = member.state.read().applied.index;
    let proposal_ticks = ticks(timing.request_timeout(), timing.heartbeat);
    let retention =
        Retention { snapshot_count: limits.snapshot_count, catch_up: limits.catch_up_entries };
    let limits = LogLimits::new(limits.counts_entries.then_some(retention));
    let raft = RaftLoop {
        router: Router::new(member.id(), core, applied, proposal_ticks, limits)
            .with_fast_failover(member.config.fast_failover),
        transport: member.transport.clone(),
        log: queues.log.clone(),
        applier: queues.applier.clone(),
        inline: None,
        answers,
        leadership,
        progress: progress.clone(),
        tick: timing.heartbeat,
        started: member.started,
    };
    let raft = SharedRaft::new(inbox.clone(), inputs, raft);
    member.transport.deliver_to(&raft);
    let running = raft.clone();
    let parts = HandleParts {
        inbox,
        run_raft: Arc::new(move || running.handle_queued(true)),
        timeout: timing.request_timeout(),
        leadership: member.leadership.clone(),
        applied: applied_seen,
        progress,
        answers: answered,
        clients: runtimes.clients.first.clone(),
    };
    (raft, parts)
}

fn ticks(time: Duration, tick: Duration) -> u64 {
    u64::try_from(time.as_millis() / tick.as_millis().max(1)).unwrap_or(u64::MAX)
}

fn spawn(name: &str, run: impl FnOnce() + Send + 'static) -> Result<JoinHandle<()>, Error> {
    std::thread::Builder::new().name(name.to_owned()).spawn(run).map_err(Error::Runtime)
}
