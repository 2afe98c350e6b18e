//! Polls the members once a second: the status of every endpoint, and the latency of two reads.
//!
//! Invariant: a slow endpoint delays no other. Each question waits for its own answer, is reported as
//! overdue in the rounds between, and is not asked again before it has ended.

use crate::cluster::PollResult;
use client::keys::{PROBE_KEY, kv};
use client::members::{MemberStatus, alarms, member_list, status};
use client::pool::Rank;
use client::{FailureKind, Pool};
use futures::StreamExt as _;
use futures::future::BoxFuture;
use futures::stream::FuturesUnordered;
use proto::etcdserverpb::RangeRequest;
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, MissedTickBehavior, interval, sleep_until};

/// Time between two rounds, if the user has not chosen another one.
pub const ROUND: Duration = Duration::from_secs(1);
/// A round ends after this time, without the answers that are missing.
const ROUND_MAX: Duration = Duration::from_millis(900);
/// An answer is overdue after this time and two round trips.
const OVERDUE_AFTER: Duration = Duration::from_millis(1_500);
/// etcd's own limit for a read that waits for the leader is 7 s.
const READ_WITHIN: Duration = Duration::from_secs(5);
/// Several requests to poll now within this time are one.
const ROUNDS_APART: Duration = Duration::from_millis(150);
/// How often what rarely changes is polled.
const ROUNDS_PER_MEMBER_LIST: u64 = 2;
const ROUNDS_PER_ALARM_LIST: u64 = 5;

#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Question {
    Status(String),
    Members(String),
    /// Whether this endpoint answers a linearizable read.
    Read(String),
    Latency {
        linearizable: bool,
    },
    Alarms,
    V2Keys,
}

/// How far a member has come. Only a restore takes it back.
#[derive(Clone, Copy, Debug, Default)]
struct Progress {
    revision: i64,
    index: u64,
}

impl Progress {
    fn is_ahead_of(self, status: &MemberStatus) -> bool {
        // A member may report its index a little late. A restore begins a new log.
        let index = status.commit_index.max(status.progress());
        status.revision < self.revision || index + index / 4 + 2 < self.index
    }
}

struct Poller {
    pool: Arc<Pool>,
    asked: HashMap<Question, Instant>,
    answers: FuturesUnordered<BoxFuture<'static, (Question, Vec<PollResult>)>>,
    round: u64,
    /// The endpoints that are asked for the members after their next status, in whichever round it comes.
    wants_members: HashSet<String>,
    wants_alarms: bool,
    wants_v2_keys: bool,
    /// The errors in the last status of each endpoint. They change with the alarms.
    errors: HashMap<String, Vec<String>>,
    /// By member: one that has skipped writes stays behind the others.
    progress: HashMap<u64, Progress>,
}

/// Polls until the receiver is gone.
pub async fn run(
    pool: Arc<Pool>,
    results: mpsc::Sender<PollResult>,
    now: Arc<Notify>,
    every: Duration,
) {
    let mut poller = Poller::new(pool);
    let mut clock = interval(every);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let (mut ends, mut extra): (Option<Instant>, Option<Instant>) = (None, None);
    loop {
        let mut found = Vec::new();
        tokio::select! {
            biased;
            Some((question, answers)) = poller.answers.next() => {
                poller.asked.remove(&question);
                answers.iter().for_each(|answer| poller.follow_up(answer));
                found = answers;
            }
            () = until(ends) => {}
            // An extra round does not count, because the samples of the charts are a second apart.
            () = until(extra) => {
                extra = None;
                if poller.begin(true) && poller.round == 0 {
                    ends.get_or_insert(Instant::now() + ROUND_MAX);
                }
            }
            _ = clock.tick(), if ends.is_none() => {
                ends = poller.begin(false).then(|| Instant::now() + ROUND_MAX.min(every));
            }
            () = now.notified() => drop(extra.get_or_insert(Instant::now() + ROUNDS_APART)),
        }
        if ends.take_if(|ends| poller.asked.is_empty() || *ends <= Instant::now()).is_some() {
            found.extend(poller.end_round());
        }
        for result in found {
            if results.send(result).await.is_err() {
                return;
            }
        }
    }
}

async fn until(time: Option<Instant>) {
    match time {
        Some(time) => sleep_until(time).await,
        None => std::future::pending().await,
    }
}

impl Poller {
    fn new(pool: Arc<Pool>) -> Self {
        Self {
            pool,
            asked: HashMap::new(),
            answers: FuturesUnordered::new(),
            round: 0,
            wants_members: HashSet::new(),
            wants_alarms: true,
            wants_v2_keys: true,
            errors: HashMap::new(),
            progress: HashMap::new(),
        }
    }

    fn ask(
        &mut self,
        question: Question,
        answer: impl Future<Output = Vec<PollResult>> + Send + 'static,
    ) {
        if !self.asked.contains_key(&question) {
            self.asked.insert(question.clone(), Instant::now());
            self.answers.push(Box::pin(async move { (question, answer.await) }));
        }
    }

    /// Begins a round; returns whether there is an endpoint.
    fn begin(&mut self, is_extra: bool) -> bool {
        self.wants_alarms |= is_extra || self.round.is_multiple_of(ROUNDS_PER_ALARM_LIST);
        let endpoints = self.pool.endpoints();
        if is_extra || self.round.is_multiple_of(ROUNDS_PER_MEMBER_LIST) {
            self.wants_members = endpoints.iter().cloned().collect();
        }
        for endpoint in endpoints.iter().cloned() {
            let pool = self.pool.clone();
            self.ask(Question::Status(endpoint.clone()), async move {
                let (rtt_us, outcome) = status(&pool, &endpoint).await;
                vec![PollResult::Status { endpoint, rtt_us, outcome }]
            });
        }
        for linearizable in [false, true].into_iter().filter(|_| !is_extra) {
            self.ask(Question::Latency { linearizable }, latency(self.pool.clone(), linearizable));
        }
        !endpoints.is_empty()
    }

    /// Asks what a member can answer, now that its status is known.
    fn follow_up(&mut self, result: &PollResult) {
        let PollResult::Status { endpoint, outcome: Ok(status), .. } = result else { return };
        let (url, from) = (endpoint.clone(), status.member_id);
        let errors = self.errors.insert(url.clone(), status.errors.clone());
        self.wants_alarms |= errors.is_some_and(|errors| errors != status.errors);
        if std::mem::take(&mut self.wants_v2_keys) {
            let (connector, url) = (self.pool.credentials().connector.clone(), url.clone());
            self.ask(Question::V2Keys, async move {
                Vec::from_iter(
                    client::v2::has_keys(&connector, &url).await.then_some(PollResult::HasV2Keys),
                )
            });
        }
        if self.wants_members.remove(&url) {
            let (pool, url) = (self.pool.clone(), url.clone());
            self.ask(Question::Members(url.clone()), async move {
                vec![match member_list(&pool, &url).await {
                    Ok(members) => PollResult::Members { from, members },
                    Err(failure) => PollResult::NoMembers(failure),
                }]
            });
        }
        let before = self.progress.get(&from).copied().unwrap_or_default();
        if status.leader != 0 && !status.learner {
            let suspect = before.is_ahead_of(status).then_some((from, before));
            self.ask(Question::Read(url.clone()), read(self.pool.clone(), url, suspect));
            if std::mem::take(&mut self.wants_alarms) {
                let pool = self.pool.clone();
                self.ask(Question::Alarms, async move {
                    vec![alarms(&pool).await.map_or_else(PollResult::NoAlarms, PollResult::Alarms)]
                });
            }
        }
        self.progress.insert(
            from,
            Progress {
                revision: before.revision.max(status.revision),
                index: before.index.max(status.commit_index),
            },
        );
    }

    fn end_round(&mut self) -> Vec<PollResult> {
        self.round += 1;
        let limit = OVERDUE_AFTER + 2 * self.pool.round_trip();
        let mut results = Vec::new();
        for (question, _) in self.asked.iter().filter(|(_, since)| since.elapsed() > limit) {
            let (Question::Status(url) | Question::Read(url)) = question else { continue };
            if self.pool.rank(url) < Rank::Slow {
                self.pool.set_rank(url, Rank::Slow);
            }
            let is_read = matches!(question, Question::Read(_));
            results.push(PollResult::Overdue { endpoint: url.clone(), is_read });
        }
        results.push(PollResult::RoundEnded);
        results
    }
}

fn probe(serializable: bool) -> RangeRequest {
    RangeRequest { key: PROBE_KEY.into(), serializable, count_only: true, ..Default::default() }
}

/// Whether a member answers a linearizable read. A member that receives heartbeats but cannot reach
/// the leader reports a normal status, and fails only here. A refusal is an answer as well, because
/// etcd checks permissions after the ReadIndex round.
///
/// After such a read a member has all that was committed before. A `suspect` that is still behind was
/// restored.
async fn read(
    pool: Arc<Pool>,
    endpoint: String,
    suspect: Option<(u64, Progress)>,
) -> Vec<PollResult> {
    let Ok(wire) = pool.channel(&endpoint) else { return Vec::new() };
    let outcome = pool.within(READ_WITHIN, kv(wire).range(probe(false))).await;
    let (answered, is_current) = match (outcome, suspect) {
        (Ok(answer), Some((member, _))) => {
            (true, answer.header.is_some_and(|it| it.member_id == member))
        }
        (Ok(_), None) => (true, true),
        (Err(it), _) => (
            !matches!(it.kind, FailureKind::Timeout | FailureKind::NoLeader),
            it.kind.proves_quorum(),
        ),
    };
    let mut results = Vec::new();
    if let Some((member, before)) = suspect.filter(|_| is_current)
        && let (_, Ok(now)) = status(&pool, &endpoint).await
        && now.member_id == member
        && before.is_ahead_of(&now)
    {
        results.push(PollResult::Restored { before: before.revision, now: now.revision });
    }
    results.push(PollResult::LinearizableRead { endpoint, answered });
    results
}

/// Measures a read through the best endpoint.
async fn latency(pool: Arc<Pool>, linearizable: bool) -> Vec<PollResult> {
    let Ok(wire) = pool.any() else { return Vec::new() };
    let mut took = Duration::ZERO;
    let read = async {
        // The login is not part of the latency.
        wire.ready().await?;
        let started = Instant::now();
        let answer = kv(wire).range(probe(!linearizable)).await;
        took = started.elapsed();
        answer
    };
    let outcome = match pool.within(READ_WITHIN, read).await {
        Err(failure) if failure.kind == FailureKind::Learner => return Vec::new(),
        // A refusal is an answer, too: permissions are checked when the read is served.
        Err(failure) if failure.kind != FailureKind::Denied => Err(failure),
        _ => Ok(took.as_micros() as u64),
    };
    vec![PollResult::ReadLatency { linearizable, outcome }]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_shows_in_the_revision_or_in_the_log() {
        let seen = Progress { revision: 500, index: 600 };
        let is_behind = |revision, commit_index| {
            seen.is_ahead_of(&MemberStatus { revision, commit_index, ..Default::default() })
        };
        assert!(!is_behind(500, 599));
        assert!(is_behind(499, 600));
        assert!(is_behind(1_000_000_000, 8), "restored with --bump-revision");
    }

    #[tokio::test]
    async fn a_status_that_takes_a_round_is_followed_by_the_member_list() {
        let (pool, endpoint) =
            (Arc::new(Pool::new(Default::default())), "http://127.0.0.1:9".to_owned());
        pool.set_endpoints(std::slice::from_ref(&endpoint));
        let mut poller = Poller::new(pool);
        poller.begin(false);
        poller.end_round();
        poller.begin(false);
        poller.follow_up(&PollResult::Status {
            endpoint: endpoint.clone(),
            rtt_us: 0,
            outcome: Ok(MemberStatus::default()),
        });
        assert!(poller.asked.contains_key(&Question::Members(endpoint)));
    }
}
