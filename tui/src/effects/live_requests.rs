//! Sends the live requests of the course: one of each kind every tenth of a second, without waiting
//! for the earlier ones.
//!
//! A request is sent once. Only if the connection is refused it is sent to the next endpoint, as
//! etcd's own clients do; every other failure is a result.

use crate::messages::msg::{FinishedRequest, Msg, REQUEST_KINDS};
use client::pool::Rank;
use client::{Pool, Wire};
use proto::etcdserverpb::kv_client::KvClient;
use proto::etcdserverpb::{PutRequest, RangeRequest};
use protocol::timeline::{CELL_MS, Cell};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};
use tonic::{Code, Status};

const ANSWER_WITHIN: Duration = Duration::from_secs(1);
/// The only key that the course writes.
const KEY: &[u8] = b"/etcd-tui/learn";

/// Runs until the receiver is gone.
pub async fn run(pool: Arc<Pool>, messages: mpsc::Sender<Msg>) {
    let origin = Instant::now();
    let mut clock = interval(Duration::from_millis(CELL_MS));
    clock.set_missed_tick_behavior(MissedTickBehavior::Skip);
    let mut sent: JoinSet<FinishedRequest> = JoinSet::new();
    let mut number = 0u64;
    loop {
        clock.tick().await;
        let mut finished = Vec::new();
        while let Some(ended) = sent.try_join_next() {
            finished.extend(ended);
        }
        let now_ms = origin.elapsed().as_millis() as u64;
        if messages.send(Msg::LiveRequests { now_ms, finished }).await.is_err() {
            return;
        }
        number += 1;
        for kind in 0..REQUEST_KINDS.len() {
            let pool = pool.clone();
            sent.spawn(async move {
                let result = send(&pool, kind, number).await;
                let ended = origin.elapsed().as_millis() as u64;
                FinishedRequest {
                    kind,
                    sent_ms: now_ms,
                    took_ms: ended.saturating_sub(now_ms),
                    result,
                }
            });
        }
    }
}

async fn send(pool: &Pool, kind: usize, number: u64) -> Cell {
    let endpoints = targets(pool, number);
    let tries = async {
        for channel in endpoints {
            match send_to(channel, kind, number).await {
                Ok(()) => return Cell::Ok,
                Err(status) if is_refused(&status) => {}
                Err(status) => return result_of(&status),
            }
        }
        Cell::Refused
    };
    tokio::time::timeout(ANSWER_WITHIN, tries).await.unwrap_or(Cell::Unknown)
}

/// All endpoints: first those that answer, beginning with a different one each time.
fn targets(pool: &Pool, number: u64) -> Vec<Wire> {
    let best = pool.best();
    let answering = best.iter().filter(|(url, _)| pool.rank(url) < Rank::Silent).count();
    let mut channels: Vec<Wire> = best.into_iter().map(|(_, channel)| channel).collect();
    if answering > 0 {
        channels[..answering].rotate_left(number as usize % answering);
    }
    channels
}

async fn send_to(channel: Wire, kind: usize, number: u64) -> Result<(), Status> {
    let mut client = KvClient::new(channel);
    if kind == 0 {
        let value = number.to_string().into_bytes();
        let put = PutRequest { key: KEY.into(), value: value.into(), ..PutRequest::default() };
        return client.put(put).await.map(|_| ());
    }
    let range =
        RangeRequest { key: KEY.into(), serializable: kind == 2, ..RangeRequest::default() };
    client.range(range).await.map(|_| ())
}

/// Whether the connection was refused, so that nothing was sent.
fn is_refused(status: &Status) -> bool {
    let mut cause = std::error::Error::source(status);
    while let Some(error) = cause {
        if let Some(error) = error.downcast_ref::<std::io::Error>() {
            return error.kind() == std::io::ErrorKind::ConnectionRefused;
        }
        cause = error.source();
    }
    false
}

/// `Refused` for an error that guarantees that nothing was done.
fn result_of(status: &Status) -> Cell {
    match status.code() {
        Code::ResourceExhausted | Code::InvalidArgument | Code::FailedPrecondition => Cell::Refused,
        Code::Unavailable
            if client::Failure::from(status).kind == client::FailureKind::NoLeader =>
        {
            Cell::Refused
        }
        _ => Cell::Unknown,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_connection_is_a_certain_failure() {
        let pool = Pool::new(crate::Credentials::default());
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let port = listener.local_addr().expect("an address").port();
        drop(listener);
        pool.set_endpoints(&[format!("http://127.0.0.1:{port}")]);
        for kind in 0..REQUEST_KINDS.len() {
            assert_eq!(send(&pool, kind, 1).await, Cell::Refused);
        }
    }

    #[test]
    fn only_errors_that_guarantee_it_are_refusals() {
        assert_eq!(result_of(&Status::unavailable("etcdserver: no leader")), Cell::Refused);
        assert_eq!(result_of(&Status::unavailable("transport error")), Cell::Unknown);
        assert_eq!(result_of(&Status::unavailable("etcdserver: request timed out")), Cell::Unknown);
    }
}
