//! The load during a drill: a steady stream of requests whose outcomes are recorded.
//!
//! Puts, linearizable reads, serializable reads at every member, watches and leases run concurrently.
//! Each kind of request is an open loop: it sends at a fixed interval and does not wait for earlier
//! answers, so that an outage is measured with its real length. The results go into a [`Timeline`], which
//! measures outages, and into a [`history::History`], which is checked for consistency.
//!
//! # Invariants
//! - A request is sent once and to one member. There are no retries that could hide an error or write
//!   twice.
//! - An outcome is `Refused` only if the error guarantees that the request had no effect; otherwise it is
//!   `Unknown`.
//! - All keys have one prefix, so that other users of the cluster are not affected.

pub mod calls;
mod clock;
pub mod collect;
mod generate;
mod lost_time;
mod open_loops;
pub mod outage;
pub mod timeline;
mod watcher;

use client::{Failure, FailureKind};
use std::sync::Arc;
use std::time::{Duration, Instant};

use client::{Session, Wire};
use history::History;
use history::record::{MemberHash, Nanos, Operation, Outcome, Put, Request, Watch};
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub use clock::Clock;
pub use lost_time::LostTime;
pub use outage::Outage;
pub use timeline::{RequestKind, RequestResult, Sample, Timeline};
pub(crate) use watcher::watch_event;

/// A member that receives requests.
#[derive(Clone, Debug)]
pub struct Target {
    pub name: String,
    pub channel: Wire,
}

impl Target {
    /// A member at a client URL. Requests use the credentials of the session; the connection is opened on
    /// first use.
    ///
    /// # Errors
    /// If the URL is invalid.
    pub fn new(name: &str, url: &str, session: Arc<Session>) -> Result<Self, Failure> {
        let channel = Wire::new(playground::probe::channel(url)?, session);
        Ok(Self { name: name.to_string(), channel })
    }
}

/// Options of the load.
#[derive(Clone, Debug)]
pub struct WorkloadOptions {
    /// The prefix of all keys.
    pub prefix: String,
    /// Decides keys and kinds of requests.
    pub seed: u64,
    /// Interval between two requests of a client.
    pub pace: Duration,
    /// Time limit of a request.
    pub timeout: Duration,
    /// The interval for clients that use one member only; `None` for no such clients.
    pub each: Option<Duration>,
    /// For the time limits at the end.
    pub clock: Clock,
}

impl Default for WorkloadOptions {
    fn default() -> Self {
        Self {
            prefix: "drill/".into(),
            seed: 1,
            pace: Duration::from_millis(20),
            timeout: Duration::from_secs(1),
            each: None,
            clock: Clock::default(),
        }
    }
}

/// Records the results of all clients.
pub(crate) struct Recorder {
    origin: Instant,
    stop: watch::Sender<bool>,
    operations: Mutex<Vec<Operation>>,
    watches: Mutex<Vec<Watch>>,
    timeline: Mutex<Timeline>,
}

impl Recorder {
    fn now(&self) -> Nanos {
        // 584 years of nanoseconds fit.
        self.origin.elapsed().as_nanos() as Nanos
    }

    fn is_stopping(&self) -> bool {
        *self.stop.borrow()
    }

    /// Waits this long, or until the load ends.
    async fn pause(&self, length: Duration) {
        // Both results mean that the pause is over.
        let _ = tokio::time::timeout(length, self.stop.subscribe().wait_for(|stop| *stop)).await;
    }
}

/// A running load.
pub struct Workload {
    recorder: Arc<Recorder>,
    targets: Vec<Target>,
    options: WorkloadOptions,
    start: collect::StoreState,
    clients: JoinSet<()>,
    watchers: JoinSet<()>,
}

/// A view of a running load.
#[derive(Clone)]
pub struct Monitor {
    recorder: Arc<Recorder>,
}

impl Monitor {
    /// Nanoseconds since the load began, on the clock of everything it records.
    pub fn now(&self) -> Nanos {
        self.recorder.now()
    }

    /// When the load began.
    pub fn origin(&self) -> Instant {
        self.recorder.origin
    }

    /// A copy of the results so far.
    pub fn timeline(&self) -> Timeline {
        self.recorder.timeline.lock().clone()
    }

    /// Reads the results so far. Recording waits meanwhile.
    pub fn with<T>(&self, look: impl FnOnce(&Timeline) -> T) -> T {
        look(&self.recorder.timeline.lock())
    }

    /// Number of successful requests of a kind so far.
    pub fn succeeded(&self, kind: RequestKind) -> usize {
        let timeline = self.recorder.timeline.lock();
        timeline.samples(kind).filter(|sample| sample.result == RequestResult::Ok).count()
    }
}

/// The results of a load.
pub struct Recording {
    pub history: History,
    pub timeline: Timeline,
}

impl Workload {
    /// Starts all clients on the current runtime.
    ///
    /// # Errors
    /// If no member returns the initial state.
    pub async fn start(targets: Vec<Target>, options: WorkloadOptions) -> Result<Self, Failure> {
        let start = collect::state(&targets, &options.prefix).await?;
        let recorder = Arc::new(Recorder {
            origin: Instant::now(),
            stop: watch::Sender::new(false),
            operations: Mutex::default(),
            watches: Mutex::default(),
            timeline: Mutex::new(Timeline::new(
                targets.iter().map(|target| target.name.clone()).collect(),
                options.pace,
            )),
        });
        let (mut clients, mut watchers) = (JoinSet::new(), JoinSet::new());
        open_loops::spawn(&mut clients, &recorder, &targets, &options);
        for (client, target) in targets.iter().enumerate() {
            let watch = watcher::Watcher {
                client: 1000 + client as u32,
                target: target.clone(),
                prefix: options.prefix.clone(),
                from: start.revision + 1,
                recorder: recorder.clone(),
                member: client,
            };
            watchers.spawn(watch.run());
        }
        Ok(Self { recorder, targets, options, start, clients, watchers })
    }

    /// A view that can be used from any thread.
    pub fn monitor(&self) -> Monitor {
        Monitor { recorder: self.recorder.clone() }
    }

    fn now(&self) -> Nanos {
        self.recorder.now()
    }

    /// Writes a last key and returns its revision, after which no earlier write can take effect.
    async fn settle(&self) -> Result<i64, Failure> {
        let (began, clock) = (Instant::now(), &self.options.clock);
        for (attempt, target) in self.targets.iter().cycle().enumerate() {
            let request = Request::Put(Put {
                key: format!("{}end", self.options.prefix),
                value: format!("end-{attempt}"),
                lease: 0,
            });
            let invoked = self.now();
            let channel = target.channel.clone();
            // A slow machine gets more time, so that one attempt can succeed.
            let timeout = self.options.timeout + clock.lost(began);
            let outcome = calls::call(channel, &request, timeout).await;
            let finished = Some(self.now()).filter(|_| !matches!(outcome, Outcome::Unknown(_)));
            self.recorder.operations.lock().push(Operation {
                client: 999,
                member: target.name.clone(),
                invoked,
                finished,
                request,
                outcome: outcome.clone(),
            });
            match outcome {
                Outcome::Ok(response) => return Ok(response.revision),
                Outcome::Refused(why) | Outcome::Unknown(why)
                    if clock.is_over(began, collect::TIMEOUT) =>
                {
                    return Err(Failure::new(FailureKind::Broken, why));
                }
                _ => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        Err(Failure::local("there is no member to query"))
    }

    /// Ends the load without reading the final state of the cluster.
    pub async fn abandon(mut self) -> Timeline {
        self.recorder.stop.send_replace(true);
        self.clients.abort_all();
        self.watchers.abort_all();
        while self.clients.join_next().await.is_some() {}
        while self.watchers.join_next().await.is_some() {}
        self.recorder.timeline.lock().clone()
    }

    /// Ends the load, waits for the watches, and reads the final state of the restored cluster.
    ///
    /// # Errors
    /// If no member returns it.
    pub async fn finish(mut self) -> Result<Recording, Failure> {
        self.recorder.stop.send_replace(true);
        while self.clients.join_next().await.is_some() {}
        let end = self.settle().await?;
        watcher::catch_up(&self.recorder, &self.targets, end, &self.options.clock).await?;
        self.watchers.abort_all();
        while self.watchers.join_next().await.is_some() {}
        let events =
            collect::events(&self.targets, &self.options.prefix, self.start.revision, end).await?;
        let hashes: Vec<MemberHash> = collect::hashes(&self.targets, end).await;
        let history = History {
            operations: std::mem::take(&mut *self.recorder.operations.lock()),
            watches: std::mem::take(&mut *self.recorder.watches.lock()),
            start: self.start.pairs,
            start_revision: self.start.revision,
            events,
            hashes,
        };
        let timeline = self.recorder.timeline.lock().clone();
        Ok(Recording { history, timeline })
    }
}
