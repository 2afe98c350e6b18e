//! Observes a cluster without a screen: polls its members, and keeps what they say.

use crate::cluster::{Cluster, PollResult, Polling};
use crate::poll;
use crate::time::{Clock, Now};
use client::{Credentials, Pool};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::task::JoinSet;

const RESULTS_WAITING: usize = 64;

/// Polls until it is dropped.
pub struct Observer {
    pub pool: Arc<Pool>,
    pub cluster: Cluster,
    clock: Clock,
    poll_now: Arc<Notify>,
    results: mpsc::Receiver<PollResult>,
    _polling: JoinSet<()>,
}

impl Observer {
    pub fn start(endpoints: Vec<String>, credentials: Credentials, every: Duration) -> Self {
        let pool = Arc::new(Pool::new(credentials));
        let poll_now = Arc::new(Notify::new());
        let (sender, results) = mpsc::channel(RESULTS_WAITING);
        let mut cluster = Cluster::default();
        cluster.given = endpoints;
        let first = cluster.sync_endpoints();
        let mut polling = JoinSet::new();
        polling.spawn(poll::run(pool.clone(), sender, poll_now.clone(), every));
        let observer =
            Self { pool, cluster, clock: Clock::default(), poll_now, results, _polling: polling };
        observer.follow(first);
        observer
    }

    pub fn now(&self) -> Now {
        self.clock.now()
    }

    /// Waits for one result, and takes it into the cluster. Returns whether it ended a round.
    pub async fn next(&mut self) -> bool {
        let Some(result) = self.results.recv().await else { return std::future::pending().await };
        let is_last = result == PollResult::RoundEnded;
        let polling = self.cluster.on_poll(self.clock.now(), result);
        self.follow(polling);
        is_last
    }

    pub fn follow(&self, polling: Vec<Polling>) {
        for order in polling {
            if let Polling::Endpoints(urls) = order {
                self.pool.set_endpoints(&urls);
            }
            self.poll_now.notify_one();
        }
    }
}
