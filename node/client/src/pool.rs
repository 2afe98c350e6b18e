//! One connection for each endpoint, and the order in which endpoints are used.
//!
//! A connection is opened when it is first used, and again after it broke. Polling ranks the
//! endpoints.

use crate::key_range::{KeyRange, first_part};
use crate::{Credentials, Failure, FailureKind, User, Wire};
use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Mutex, PoisonError};
use std::time::Duration;

/// Larger than any page of keys and values that is requested here.
pub const MESSAGE_BYTES_MOST: usize = 256 * 1024 * 1024;

/// How suitable an endpoint is; the best sorts first.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rank {
    Leader,
    Follower,
    /// Answers, but reports no leader.
    Leaderless,
    #[default]
    Unknown,
    Silent,
}

#[derive(Default)]
struct Known {
    order: Vec<String>,
    channels: HashMap<String, Result<Wire, Failure>>,
    ranks: HashMap<String, Rank>,
}

pub struct Pool {
    credentials: Credentials,
    known: Mutex<Known>,
    /// The ranges that the user may read, if those are known not to be all keys.
    readable: Mutex<Option<Vec<KeyRange>>>,
    /// 0 until a member has answered.
    cluster_id: AtomicU64,
}

impl Pool {
    pub fn new(credentials: Credentials) -> Self {
        Self {
            credentials,
            known: Mutex::default(),
            readable: Mutex::default(),
            cluster_id: AtomicU64::default(),
        }
    }

    /// Runs a call within the timeout that the user set, or else within the usual one.
    pub async fn within<T>(
        &self,
        usual: Duration,
        call: impl Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    ) -> Result<T, Failure> {
        crate::within(self.credentials.request_timeout.unwrap_or(usual), call).await
    }

    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// The best endpoint.
    pub fn any(&self) -> Result<Wire, Failure> {
        self.best().into_iter().next().map(|(_, wire)| wire).ok_or_else(no_endpoint)
    }

    /// The id of the cluster that answered last.
    pub fn cluster_id(&self) -> u64 {
        self.cluster_id.load(Ordering::Relaxed)
    }

    pub fn set_cluster_id(&self, id: u64) {
        self.cluster_id.store(id, Ordering::Relaxed);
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
        self.readable.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    pub fn set_readable(&self, ranges: Option<Vec<KeyRange>>) {
        *self.readable.lock().unwrap_or_else(PoisonError::into_inner) = ranges;
    }

    /// The first part of a range that may be read in one request.
    pub fn readable_part(&self, from: &[u8], end: &[u8]) -> Option<KeyRange> {
        match self.readable() {
            Some(ranges) => first_part(&ranges, from, end),
            None => Some(KeyRange { start: from.to_vec(), end: end.to_vec() }),
        }
    }

    fn known(&self) -> std::sync::MutexGuard<'_, Known> {
        // No panic leaves this half changed.
        self.known.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn set_endpoints(&self, urls: &[String]) {
        let mut known = self.known();
        known.order = urls.to_vec();
        known.channels.retain(|url, _| urls.contains(url));
        known.ranks.retain(|url, _| urls.contains(url));
        for url in urls {
            if !known.channels.contains_key(url) {
                let channel = self.credentials.connector.channel(url);
                let wire =
                    channel.map(|channel| Wire::new(channel, self.credentials.session.clone()));
                known.channels.insert(url.clone(), wire);
            }
        }
    }

    pub fn endpoints(&self) -> Vec<String> {
        self.known().order.clone()
    }

    pub fn set_rank(&self, url: &str, rank: Rank) {
        let mut known = self.known();
        if let Some(old) = known.ranks.get_mut(url) {
            *old = rank;
        } else {
            known.ranks.insert(url.to_owned(), rank);
        }
    }

    pub fn rank(&self, url: &str) -> Rank {
        self.known().ranks.get(url).copied().unwrap_or_default()
    }

    pub fn leader_known(&self) -> bool {
        let known = self.known();
        known.ranks.values().any(|rank| *rank <= Rank::Follower)
    }

    /// Whether a watch on this endpoint would miss changes: it is silent, or partitioned.
    pub fn is_cut_off(&self, url: &str) -> bool {
        match self.rank(url) {
            Rank::Silent => true,
            Rank::Leaderless => self.leader_known(),
            _ => false,
        }
    }

    pub fn channel(&self, url: &str) -> Result<Wire, Failure> {
        match self.known().channels.get(url) {
            Some(wire) => wire.clone(),
            None => Err(Failure::new(FailureKind::Address, "this endpoint is not used any more")),
        }
    }

    /// The endpoints with a valid address, best first.
    pub fn best(&self) -> Vec<(String, Wire)> {
        let known = self.known();
        let mut found: Vec<(Rank, String, Wire)> = known
            .order
            .iter()
            .filter_map(|url| {
                let channel = known.channels.get(url)?.as_ref().ok()?.clone();
                Some((known.ranks.get(url).copied().unwrap_or_default(), url.clone(), channel))
            })
            .collect();
        found.sort_by_key(|(rank, ..)| *rank);
        found.into_iter().map(|(_, url, channel)| (url, channel)).collect()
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
