//! The clients of the load. Together they send 1,000 calls a second, a tenth of them writes.
//!
//! A member is *ready* until a call to it fails, and again when a probe succeeds. Callers share the
//! ready members, and know nothing of what the supervisor does to them.
//!
//! Invariant: each write has a key of its own, so a retry is harmless, and no later write hides a loss.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;

use client::key_range::prefix_end;
use client::keys::kv;
use client::{Failure, Session, Wire, within};
use futures::future::join_all;
use parking_lot::Mutex;
use proto::etcdserverpb::{DeleteRangeRequest, PutRequest, RangeRequest};
use protocol::ClusterView;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::incident::Counts;
use crate::keys::Keys;

pub const CALLERS: usize = 20;
const CALL_EVERY: Duration = Duration::from_millis(20);
const ATTEMPT_WITHIN: Duration = Duration::from_secs(1);
/// A call fails if no attempt has succeeded in this time, which is etcdctl's.
const CALL_WITHIN: Duration = Duration::from_secs(5);
const RETRY_AFTER: Duration = Duration::from_millis(10);
const PROBE_EVERY: Duration = Duration::from_millis(200);
const PAGE_KEYS: usize = 2_000;

pub struct Callers {
    pub keys: Keys,
    session: Arc<Session>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// By client URL.
    members: BTreeMap<String, Wire>,
    not_ready: BTreeSet<String>,
    counts: Counts,
    /// The time of the last response.
    last: Option<Instant>,
    /// The number of the last key that was sent, and those of the acknowledged writes.
    sent: u64,
    acknowledged: BTreeSet<u64>,
    is_stopped: bool,
}

impl State {
    fn member(&self, turn: usize) -> Option<(String, Wire)> {
        let all = self.members.iter();
        let mut ready = all.clone().filter(|(url, _)| !self.not_ready.contains(*url)).cycle();
        ready
            .nth(turn)
            .or_else(|| all.cycle().nth(turn))
            .map(|(url, wire)| (url.clone(), wire.clone()))
    }

    fn succeed(&mut self, term: u64, written: Option<u64>) {
        self.counts.succeeded += 1;
        self.counts.written += u64::from(written.is_some());
        self.acknowledged.extend(written);
        let is_new_term = std::mem::replace(&mut self.counts.term, term) != term;
        if let Some(at) = self.last.replace(Instant::now()).filter(|_| is_new_term) {
            self.counts.leaderless += at.elapsed();
        }
    }
}

impl Callers {
    pub fn new(session: Arc<Session>) -> Self {
        Self { keys: Keys::new(rand::random(), 1), session, state: Mutex::default() }
    }

    pub fn counts(&self) -> Counts {
        self.state.lock().counts
    }

    pub fn stop(&self) {
        self.state.lock().is_stopped = true;
    }

    pub fn set_members(&self, view: &ClusterView) {
        let (mut state, urls) = (self.state.lock(), view.endpoints());
        state.members.retain(|url, _| urls.contains(url));
        for url in urls {
            if !state.members.contains_key(&url)
                && let Ok(channel) = playground::probe::channel(&url)
            {
                state.not_ready.insert(url.clone());
                state.members.insert(url, Wire::new(channel, self.session.clone()));
            }
        }
    }

    /// Sends a request to one member after the other. `turn` selects the first.
    async fn call<T, F>(&self, turn: usize, send: impl Fn(Wire) -> F) -> Result<T, Failure>
    where
        F: Future<Output = Result<tonic::Response<T>, tonic::Status>>,
    {
        let (until, mut retries) = (Instant::now() + CALL_WITHIN, 0);
        loop {
            let (url, wire) =
                self.state.lock().member(turn + retries).ok_or_else(client::pool::no_endpoint)?;
            let outcome = within(ATTEMPT_WITHIN, send(wire)).await;
            {
                let mut state = self.state.lock();
                if outcome.is_ok()
                    || Instant::now() >= until
                    || state.is_stopped && retries >= state.members.len().min(2)
                {
                    return outcome;
                }
                state.not_ready.insert(url);
                state.counts.retried += u64::from(retries == 0);
            }
            retries += 1;
            sleep(RETRY_AFTER * retries.min(10) as u32).await;
        }
    }

    /// One caller, until the load is stopped.
    pub async fn run(&self, caller: usize) {
        let mut clock =
            interval_at(Instant::now() + CALL_EVERY * caller as u32 / CALLERS as u32, CALL_EVERY);
        clock.set_missed_tick_behavior(MissedTickBehavior::Skip);
        for round in (caller..).take_while(|_| !self.state.lock().is_stopped) {
            clock.tick().await;
            let writes = round.is_multiple_of(10);
            let number = {
                let mut state = self.state.lock();
                state.sent += u64::from(writes);
                state.sent
            };
            let key = &self.keys.key(number);
            let send = |wire| async move {
                match writes {
                    true => Ok(kv(wire)
                        .put(PutRequest {
                            key: key.clone(),
                            value: key.clone(),
                            ..Default::default()
                        })
                        .await?
                        .map(|it| it.header)),
                    false => Ok(kv(wire)
                        .range(RangeRequest { key: key.clone(), ..Default::default() })
                        .await?
                        .map(|it| it.header)),
                }
            };
            match self.call(caller, send).await {
                Ok(header) => self
                    .state
                    .lock()
                    .succeed(header.unwrap_or_default().raft_term, writes.then_some(number)),
                Err(_) => self.state.lock().counts.failed += 1,
            }
        }
    }

    /// Makes members ready again, for ever.
    pub async fn probe(&self) {
        loop {
            let members = self.state.lock().members.clone();
            let probe = |(url, wire): (String, Wire)| async move {
                let read = RangeRequest { key: self.keys.key(0), ..Default::default() };
                let is_ready = !self.state.lock().not_ready.contains(&url);
                if !is_ready && within(ATTEMPT_WITHIN, kv(wire).range(read)).await.is_ok() {
                    self.state.lock().not_ready.remove(&url);
                }
            };
            join_all(members.into_iter().map(probe)).await;
            sleep(PROBE_EVERY).await;
        }
    }

    /// Reads all acknowledged writes. Returns their number, and how many of them are missing.
    pub async fn verify(&self) -> Result<(u64, u64), Failure> {
        let acknowledged = Vec::from_iter(self.state.lock().acknowledged.iter().copied());
        let mut missing = 0;
        for page in acknowledged.chunks(PAGE_KEYS) {
            let (key, range_end) =
                (self.keys.key(page[0]), self.keys.key(page[page.len() - 1] + 1));
            let read = &RangeRequest { key, range_end, ..Default::default() };
            let kvs =
                self.call(0, |wire| async move { kv(wire).range(read.clone()).await }).await?.kvs;
            let found: HashSet<_> =
                kvs.into_iter().filter(|it| it.key == it.value).map(|it| it.key).collect();
            missing +=
                page.iter().filter(|number| !found.contains(&self.keys.key(**number))).count();
        }
        Ok((acknowledged.len() as u64, missing as u64))
    }

    pub async fn delete_keys(&self) -> Result<(), Failure> {
        let prefix = self.keys.prefix.clone().into_bytes();
        let delete = &DeleteRangeRequest {
            range_end: prefix_end(&prefix).into(),
            key: prefix.into(),
            prev_kv: false,
        };
        self.call(0, |wire| async move { kv(wire).delete_range(delete.clone()).await })
            .await
            .map(drop)
    }
}
