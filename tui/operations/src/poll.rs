//! Polls the members once a second: the status of every endpoint, and the latency of two reads.
//!
//! Requests that need a leader are sent only while one is known.

use crate::cluster::PollResult;
use client::failure::suggest_https;
use client::members::{alarms, member_list, status};
use client::pool::{MESSAGE_BYTES_MOST, Rank};
use client::{FailureKind, Pool, within};
use futures::future::{join, join_all};
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::{Instant, MissedTickBehavior, interval};

/// Time between two rounds, if the user has not chosen another one.
pub const ROUND: Duration = Duration::from_secs(1);
/// Shorter than a round, so that rounds do not overlap.
const ANSWER_WITHIN: Duration = Duration::from_millis(900);
/// Several requests to poll now within this time are one.
const ROUNDS_APART: Duration = Duration::from_millis(150);
/// How often what rarely changes is polled.
const ROUNDS_PER_MEMBER_LIST: u64 = 2;
const ROUNDS_PER_ALARM_LIST: u64 = 5;
/// A key that is read but never written.
const PROBE_KEY: &[u8] = b"/etcd-tui/probe";

/// Polls until the receiver is gone.
pub async fn run(
    pool: Arc<Pool>,
    messages: mpsc::Sender<PollResult>,
    now: Arc<Notify>,
    every: Duration,
) {
    let mut clock = interval(every);
    clock.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let mut round = 0u64;
    loop {
        // An extra round does not count, because the samples of the charts are a second apart.
        let regular = tokio::select! {
            _ = clock.tick() => true,
            () = now.notified() => {
                tokio::time::sleep(ROUNDS_APART).await;
                false
            }
        };
        let endpoints = pool.endpoints();
        if endpoints.is_empty() {
            continue;
        }
        let members = !regular || round.is_multiple_of(ROUNDS_PER_MEMBER_LIST);
        let statuses = endpoints.iter().map(|url| poll(&pool, &messages, url, members));
        join(join_all(statuses), measure_reads(&pool, &messages, regular)).await;
        let due = !regular || round.is_multiple_of(ROUNDS_PER_ALARM_LIST);
        if due
            && pool.leader_known()
            && let Ok(alarms) = alarms(&pool).await
        {
            // A closed channel is handled at the end of the round.
            let _ = messages.send(PollResult::Alarms(alarms)).await;
        }
        // The first round counts in any case.
        if regular || round == 0 {
            round += 1;
            if messages.send(PollResult::RoundEnded).await.is_err() {
                return;
            }
        }
    }
}

/// Polls one endpoint: status, member list if it is due, and a linearizable read.
async fn poll(pool: &Pool, messages: &mpsc::Sender<PollResult>, url: &str, members: bool) {
    let report = |report: PollResult| messages.send(report);
    let (rtt_us, mut outcome) = status(pool, url).await;
    let rank = match &outcome {
        Ok(status) if status.leader == status.member_id => Rank::Leader,
        Ok(status) if status.leader == 0 => Rank::Leaderless,
        Ok(_) => Rank::Follower,
        Err(_) => Rank::Silent,
    };
    pool.set_rank(url, rank);
    match &mut outcome {
        Ok(status) => pool.set_cluster_id(status.cluster_id),
        Err(failure) if pool.cluster_id() == 0 => suggest_https(failure, url),
        Err(_) => {}
    }
    let from = outcome.as_ref().ok().map(|status| status.member_id);
    let votes = outcome.as_ref().is_ok_and(|status| status.leader != 0 && !status.learner);
    // A closed channel is handled at the end of the round.
    let _ = report(PollResult::Status { endpoint: url.to_owned(), rtt_us, outcome }).await;
    let list = async {
        if let Some(from) = from.filter(|_| members)
            && let Ok(members) = member_list(pool, url).await
        {
            let _ = report(PollResult::Members { from, members }).await;
        }
    };
    let read = async {
        if votes {
            let left = ANSWER_WITHIN.saturating_sub(Duration::from_micros(rtt_us));
            let answered = answers_read(pool, url, left).await;
            let endpoint = url.to_owned();
            let _ = report(PollResult::LinearizableRead { endpoint, answered }).await;
        }
    };
    join(list, read).await;
}

/// Whether a member answers a linearizable read. A member that receives heartbeats but cannot reach
/// the leader reports a normal status, and fails only here. A refusal is an answer as well, because
/// etcd checks permissions after the ReadIndex round.
async fn answers_read(pool: &Pool, url: &str, limit: Duration) -> bool {
    let Ok(channel) = pool.channel(url) else { return true };
    let request = RangeRequest { key: PROBE_KEY.into(), count_only: true, ..Default::default() };
    match within(limit, KvClient::new(channel).range(request)).await {
        Ok(_) => true,
        Err(failure) => !matches!(failure.kind, FailureKind::Timeout | FailureKind::NoLeader),
    }
}

/// Measures a linearizable and a serializable read.
async fn measure_reads(pool: &Pool, messages: &mpsc::Sender<PollResult>, regular: bool) {
    let Some((_, channel)) = pool.best().into_iter().next() else { return };
    if !regular {
        return;
    }
    // The login is not part of the latency. If it fails, the read reports that.
    let _ = channel.ready().await;
    let read = |serializable: bool| {
        let mut client =
            KvClient::new(channel.clone()).max_decoding_message_size(MESSAGE_BYTES_MOST);
        async move {
            let request = RangeRequest {
                key: PROBE_KEY.into(),
                serializable,
                keys_only: true,
                ..RangeRequest::default()
            };
            let started = Instant::now();
            let outcome = within(ANSWER_WITHIN, client.range(request)).await;
            let took = started.elapsed().as_micros() as u64;
            // A refusal is an answer, too: permissions are checked when the read is served.
            let outcome = match outcome {
                Err(failure) if failure.kind != FailureKind::Denied => Err(failure),
                _ => Ok(took),
            };
            let report = PollResult::ReadLatency { linearizable: !serializable, outcome };
            let _ = messages.send(report).await;
        }
    };
    join(read(true), read(false)).await;
}
