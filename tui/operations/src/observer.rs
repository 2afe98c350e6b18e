//! Observes a cluster without a screen: polls its members, and keeps what they say.

use crate::cluster::{Cluster, PollResult, Polling, on_host};
use crate::poll;
use crate::session::ClusterSession;
use crate::time::{Clock, Now};
use client::members::Member;
use client::{Credentials, Failure, FailureKind, Pool};
use hosts::Control;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc, watch};
use tokio::task::JoinSet;

const RESULTS_WAITING: usize = 64;
const SURVEY_ROUNDS_MIN: u64 = 4;
const SURVEY_ROUNDS_MAX: u64 = 60;

/// Polls until it is dropped.
pub struct Observer {
    pub pool: Arc<Pool>,
    pub cluster: Cluster,
    /// Why the cluster is not the one that was observed first. All calls of the pool fail from then on.
    pub gone: Option<String>,
    /// Whether a cluster that takes the place of the observed one is observed in turn.
    pub follows_any: bool,
    /// The session whose memory must not get the members of a doubted cluster.
    pub guards: Option<ClusterSession>,
    /// What runs the members, and the name of the cluster.
    control: Option<(Arc<dyn Control>, String)>,
    /// The members that it was last told.
    told: Vec<Member>,
    pub clock: Clock,
    poll_now: Arc<Notify>,
    source: Source,
}

enum Source {
    Polls(Polls),
    /// What another observer has found.
    Mirror(watch::Receiver<Cluster>),
}

/// The task that polls one cluster. It remembers how far that has come.
struct Polls {
    results: mpsc::Receiver<PollResult>,
    every: Duration,
    _task: JoinSet<()>,
}

impl Polls {
    fn start(pool: &Arc<Pool>, now: &Arc<Notify>, every: Duration) -> Self {
        let (sender, results) = mpsc::channel(RESULTS_WAITING);
        let mut task = JoinSet::new();
        task.spawn(poll::run(pool.clone(), sender, now.clone(), every));
        Self { results, every, _task: task }
    }
}

impl Observer {
    pub fn start(endpoints: Vec<String>, credentials: Credentials, every: Duration) -> Self {
        let pool = Arc::new(Pool::new(credentials));
        let poll_now = Arc::new(Notify::new());
        let mut cluster = Cluster::default();
        cluster.given = endpoints;
        let first = cluster.sync_endpoints();
        let polls = Polls::start(&pool, &poll_now, every);
        let mut observer = Self {
            pool,
            cluster,
            gone: None,
            follows_any: false,
            guards: None,
            control: None,
            told: Vec::new(),
            clock: Clock::default(),
            poll_now,
            source: Source::Polls(polls),
        };
        observer.follow(first);
        observer
    }

    /// Follows another observer, which has this pool and this clock. It needs no survey of its own.
    pub fn mirror(source: watch::Receiver<Cluster>, pool: Arc<Pool>, clock: Clock) -> Self {
        let cluster = source.borrow().clone();
        let (source, told, poll_now) = (Source::Mirror(source), Vec::new(), Arc::default());
        Self {
            pool,
            cluster,
            gone: None,
            follows_any: false,
            guards: None,
            control: None,
            told,
            clock,
            poll_now,
            source,
        }
    }

    /// Tells `control` the members from now on, and takes their sites into the cluster.
    pub fn control_by(&mut self, control: Arc<dyn Control>, title: &str) {
        self.control = Some((control, title.to_owned()));
        self.take_sites();
    }

    pub fn take_sites(&mut self) {
        let Some((control, title)) = &self.control else { return };
        // Observers share the control. Sending an unchanged list again could replace a newer one.
        if !self.cluster.members.is_empty() && self.told != self.cluster.members {
            self.told.clone_from(&self.cluster.members);
            let is_doubted = self.guards.as_ref().map(|session| session.doubts(&self.cluster));
            if is_doubted == Some(true) {
                control.set_doubted(true);
            }
            control.clone().expect(self.told.iter().map(on_host).collect());
            if is_doubted == Some(false) {
                control.set_doubted(false);
            }
        }
        self.cluster.sites = control.sites();
        let view = self.cluster.view_of_hosts(title);
        let polling = self.cluster.on_view(self.clock.now(), view);
        self.follow(polling);
    }

    pub fn now(&self) -> Now {
        self.clock.now()
    }

    /// Waits for one result, and takes it into the cluster. Returns whether it ended a round.
    pub async fn next(&mut self) -> bool {
        let result = match &mut self.source {
            Source::Polls(polls) => polls.results.recv().await,
            Source::Mirror(source) => {
                match source.wait_for(|it| it.rounds != self.cluster.rounds).await {
                    Ok(cluster) => {
                        self.cluster = cluster.clone();
                        return true;
                    }
                    Err(_) => None,
                }
            }
        };
        let Some(result) = result else {
            return std::future::pending().await;
        };
        let is_last = result == PollResult::RoundEnded;
        let polling = self.cluster.on_poll(self.clock.now(), result);
        self.follow(polling);
        self.take_sites();
        is_last
    }

    /// Waits for the end of a round.
    pub async fn round(&mut self) {
        while !self.next().await {}
    }

    /// Waits until a member answers, and fails when all endpoints have.
    pub async fn connect(&mut self) -> Result<(), Failure> {
        loop {
            self.next().await;
            let is_voter = self.cluster.answers().any(|status| !status.learner);
            match self.cluster.unreachable() {
                // Keys may be readable nevertheless.
                Some(failure) if failure.kind == FailureKind::Denied => return Ok(()),
                Some(failure) => return Err(failure.clone()),
                None if is_voter || self.cluster.is_surveyed() => return Ok(()),
                None => {}
            }
        }
    }

    /// Waits until all members were asked everything once. A cluster that is not healthy gets some more
    /// rounds, in which an election ends.
    pub async fn survey(&mut self) {
        let mut rounds = 0;
        while rounds < SURVEY_ROUNDS_MAX {
            rounds += u64::from(self.next().await);
            let is_healthy = self.cluster.health().state == health::State::Healthy;
            if self.cluster.is_surveyed() && (is_healthy || rounds >= SURVEY_ROUNDS_MIN) {
                return;
            }
        }
    }

    pub fn follow(&mut self, polling: Vec<Polling>) {
        for order in polling {
            match order {
                Polling::Endpoints(urls) if self.gone.is_none() => self.pool.set_endpoints(&urls),
                Polling::Anew { why, .. } if self.follows_any || self.cluster.is_recovering() => {
                    self.pool.forget_cluster();
                    if let Source::Polls(polls) = &mut self.source {
                        *polls = Polls::start(&self.pool, &self.poll_now, polls.every);
                    }
                    let polling = self.cluster.begin_anew(&why);
                    self.follow(polling);
                }
                Polling::Anew { why, .. } => {
                    self.pool.set_endpoints(&[]);
                    self.gone = Some(why);
                }
                Polling::Endpoints(_) | Polling::Now => {}
            }
            self.poll_now.notify_one();
        }
    }
}
