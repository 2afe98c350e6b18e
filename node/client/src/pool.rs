//! The connections to one cluster, and the order in which they are used.
//!
//! A connection is opened when it is first used, and again after it broke. Each answer to Status ranks
//! its endpoint.
//!
//! Invariant: no call goes to an endpoint that has not shown the cluster id of the session.

use crate::identity::Identity;
use crate::key_range::{KeyRange, first_part};
use crate::{Credentials, Failure, FailureKind, User, Wire};
use parking_lot::Mutex;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use text::order::Order as _;
use tokio::time::Instant;

/// Larger than any page of keys and values that is requested here.
pub const MESSAGE_BYTES_MOST: usize = 256 * 1024 * 1024;
/// What etcd accepts in one transaction, unless `--max-txn-ops` says otherwise.
pub const OPERATIONS_MOST: usize = 128;
/// How long a long operation repeats a read: an election, or the restart of a member.
const PATIENCE: Duration = Duration::from_secs(30);
const PAUSE: Duration = Duration::from_millis(300);

/// How suitable an endpoint is; the best sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Leader,
    Follower,
    /// An answer is overdue.
    Slow,
    /// Answers, but reports no leader.
    Leaderless,
    /// Answers, but not this user's question for its status.
    Denied,
    Learner,
    #[default]
    Unknown,
    Silent,
}

struct Endpoint {
    url: String,
    wire: Result<Wire, Failure>,
    rank: Rank,
}

pub struct Pool {
    identity: Mutex<Arc<Identity>>,
    credentials: Credentials,
    endpoints: Mutex<Vec<Endpoint>>,
    /// The ranges that the user may read, if those are known not to be all keys.
    readable: Mutex<Option<Vec<KeyRange>>>,
    operations_most: AtomicUsize,
}

impl Pool {
    pub fn new(credentials: Credentials) -> Self {
        Self {
            identity: Mutex::new(Identity::new(credentials.clone())),
            credentials,
            endpoints: Mutex::default(),
            readable: Mutex::default(),
            operations_most: AtomicUsize::new(OPERATIONS_MOST),
        }
    }

    /// Closes all connections, and belongs to the next cluster that answers. The caller has ended all
    /// work on the old one.
    pub fn forget_cluster(&self) {
        self.endpoints.lock().clear();
        self.credentials.session.forget_token();
        *self.identity.lock() = Identity::new(self.credentials.clone());
        self.set_readable(None);
    }

    pub(crate) fn identity(&self) -> Arc<Identity> {
        self.identity.lock().clone()
    }

    /// Runs a call within the timeout that the user set, or else within the usual one and some round
    /// trips.
    pub async fn within<T>(
        &self,
        usual: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        self.identity().deadlines.within(usual, call).await
    }

    /// The time that [`Self::within`] waits now.
    pub fn limit(&self, usual: Duration) -> Duration {
        self.identity().deadlines.limit(usual)
    }

    /// How long the slowest of the recent small calls took.
    pub fn round_trip(&self) -> Duration {
        self.identity().deadlines.round_trip()
    }

    /// Repeats a read on the best endpoint while it fails for a passing reason.
    pub async fn patiently<T, F>(
        &self,
        usual: Duration,
        read: impl Fn(Wire) -> F,
    ) -> Result<T, Failure>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let until = Instant::now() + PATIENCE;
        loop {
            match self.within(usual, read(self.any()?)).await {
                Err(failure) if failure.kind.is_temporary() && Instant::now() < until => {
                    tokio::time::sleep(PAUSE).await
                }
                outcome => return outcome,
            }
        }
    }

    /// How many operations a transaction may have, as far as is known.
    pub fn operations_most(&self) -> usize {
        self.operations_most.load(Ordering::Relaxed)
    }

    /// Learns from the refusal of a transaction with this many operations. Returns whether one with
    /// half of them may succeed.
    pub fn wants_fewer(&self, failure: &Failure, operations: usize) -> bool {
        if failure.kind == FailureKind::TooManyOperations {
            self.operations_most.fetch_min((operations / 2).max(1), Ordering::Relaxed);
        }
        operations > 1 && failure.kind.is_too_large()
    }

    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// The best endpoint.
    pub fn any(&self) -> Result<Wire, Failure> {
        self.best().into_iter().next().map(|(_, wire)| wire).ok_or_else(no_endpoint)
    }

    /// The id of the cluster; 0 until a member has shown it.
    pub fn cluster_id(&self) -> u64 {
        self.identity().id().unwrap_or(0)
    }

    /// The user of the requests.
    pub fn user_name(&self) -> Option<String> {
        self.credentials.user_name()
    }

    /// Whether requests carry a token of this user, and do not rely on a client certificate.
    pub fn logs_in_as(&self, user: &str) -> bool {
        self.credentials.session.user_name().as_deref() == Some(user)
    }

    /// Makes all further requests as another user.
    pub fn become_user(&self, user: User) {
        self.credentials.session.become_user(user);
        self.set_readable(None);
    }

    /// Makes all further requests without a user.
    pub fn forget_user(&self) {
        self.credentials.session.forget_user();
        self.set_readable(None);
    }

    pub fn readable(&self) -> Option<Vec<KeyRange>> {
        self.readable.lock().clone()
    }

    pub fn set_readable(&self, ranges: Option<Vec<KeyRange>>) {
        *self.readable.lock() = ranges;
    }

    /// Whether the user may read a key, as far as is known.
    pub fn may_read(&self, key: &[u8]) -> bool {
        self.readable_part(key, &[key, &[0]].concat()).is_some()
    }

    /// The first part of a range that may be read in one request.
    pub fn readable_part(&self, from: &[u8], end: &[u8]) -> Option<KeyRange> {
        match self.readable() {
            Some(ranges) => first_part(&ranges, from, end),
            None => Some(KeyRange { start: from.to_vec(), end: end.to_vec() }),
        }
    }

    /// The first endpoints are those that the user gave; later ones come from the member list.
    pub fn set_endpoints(&self, urls: &[String]) {
        let mut endpoints = self.endpoints.lock();
        let mut old = std::mem::take(&mut *endpoints);
        let is_given = old.is_empty();
        for url in urls {
            endpoints.push(match old.iter().position(|endpoint| endpoint.url == *url) {
                Some(at) => old.swap_remove(at),
                None => Endpoint {
                    url: url.clone(),
                    wire: self.wire(url, is_given),
                    rank: Rank::Unknown,
                },
            });
        }
    }

    fn wire(&self, url: &str, is_given: bool) -> Result<Wire, Failure> {
        let (identity, address) = (self.identity(), url.to_owned());
        let channel = self.credentials.connector.checked_channel(url, move || {
            Box::pin(identity.clone().verify(address.clone(), is_given))
        });
        Ok(Wire::new(channel?, self.credentials.session.clone()))
    }

    /// A connection of its own to an address of this cluster.
    pub fn own_wire(&self, url: &str) -> Result<Wire, Failure> {
        self.wire(url, false)
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.endpoints.lock().iter().map(|endpoint| endpoint.url.clone()).collect()
    }

    pub fn set_rank(&self, url: &str, rank: Rank) {
        if let Some(endpoint) = self.endpoints.lock().iter_mut().find(|it| it.url == url) {
            endpoint.rank = rank;
        }
    }

    /// Replaces the connection to an endpoint, so that its cluster is checked again.
    pub(crate) fn distrust(&self, url: &str) {
        if let Some(endpoint) = self.endpoints.lock().iter_mut().find(|it| it.url == url) {
            endpoint.wire = self.wire(url, false);
        }
    }

    pub fn rank(&self, url: &str) -> Rank {
        self.endpoints.lock().iter().find(|it| it.url == url).map(|it| it.rank).unwrap_or_default()
    }

    pub fn leader_known(&self) -> bool {
        self.endpoints.lock().iter().any(|endpoint| endpoint.rank <= Rank::Follower)
    }

    /// Whether no endpoint answers in time.
    pub(crate) fn is_silent(&self) -> bool {
        let is_silent =
            |it: &Endpoint| matches!(it.rank, Rank::Slow | Rank::Unknown | Rank::Silent);
        self.endpoints.lock().iter().all(is_silent)
    }

    /// Whether a watch on this endpoint would miss changes that another one has.
    pub fn is_cut_off(&self, url: &str) -> bool {
        match self.rank(url) {
            Rank::Silent => true,
            Rank::Slow | Rank::Leaderless => self.leader_known(),
            _ => false,
        }
    }

    pub fn channel(&self, url: &str) -> Result<Wire, Failure> {
        match self.endpoints.lock().iter().find(|it| it.url == url) {
            Some(endpoint) => endpoint.wire.clone(),
            None => Err(Failure::new(FailureKind::Address, "this endpoint is not used any more")),
        }
    }

    /// The endpoints with a valid address, best first.
    pub fn best(&self) -> Vec<(String, Wire)> {
        let endpoints = self.endpoints.lock();
        let mut ranked: Vec<&Endpoint> = endpoints.iter().collect();
        ranked.order_by_key(|endpoint| endpoint.rank);
        ranked.into_iter().filter_map(|it| Some((it.url.clone(), it.wire.clone().ok()?))).collect()
    }
}

pub fn no_endpoint() -> Failure {
    Failure::new(FailureKind::Address, "no endpoint is available")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_leader_is_asked_first_and_the_silent_last() {
        let pool = Pool::new(Credentials::default());
        let urls: Vec<String> = (1..=3).map(|p| format!("http://127.0.0.1:{p}")).collect();
        pool.set_endpoints(&urls);
        pool.set_rank(&urls[0], Rank::Silent);
        pool.set_rank(&urls[2], Rank::Leader);
        let order: Vec<String> = pool.best().into_iter().map(|(url, _)| url).collect();
        assert_eq!(order, [urls[2].clone(), urls[1].clone(), urls[0].clone()]);
    }
}
