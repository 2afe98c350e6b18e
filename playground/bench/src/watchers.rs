//! The workload `watch`: all clients watch one key, and one more client puts it.
//!
//! A value begins with the time of its put, so that each client knows the latency of an event from
//! the event alone. Without a rate, the next put follows when all clients have the event.

use client::Failure;
use std::sync::Arc;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::{BufMut as _, Bytes, BytesMut};
use futures::future::join_all;
use prost::Message as _;
use proto::etcdserverpb::watch_request::RequestUnion;
use proto::etcdserverpb::{PutRequest, WatchCreateRequest, WatchRequest, WatchResponse};
use tokio::sync::Notify;
use tokio::task::JoinSet;

use crate::clients;
use crate::line::{Line, Stream};
use crate::measurement::Measurement;

/// Events that have arrived at all clients together.
#[derive(Debug, Default)]
struct Arrivals {
    count: AtomicU64,
    /// The number that the writer waits for.
    expected: AtomicU64,
    reached: Notify,
}

impl Arrivals {
    fn add(&self, events: u64) {
        let count = self.count.fetch_add(events, Relaxed) + events;
        if count >= self.expected.load(Relaxed) {
            self.reached.notify_one();
        }
    }

    fn is_complete(&self) -> bool {
        self.count.load(Relaxed) >= self.expected.load(Relaxed)
    }

    async fn complete(&self) {
        while !self.is_complete() {
            self.reached.notified().await;
        }
    }
}

/// Opens a watch for each client.
pub async fn open(run: &Arc<Measurement>, lines: &[Line]) -> Result<Vec<Stream>, Failure> {
    let lines = lines.iter().cycle().take(run.options.clients as usize);
    join_all(lines.map(|line| run.within(watch(run, line)))).await.into_iter().collect()
}

async fn watch(run: &Measurement, line: &Line) -> Result<Stream, Failure> {
    let create = WatchCreateRequest { key: run.keys.key(0), ..WatchCreateRequest::default() };
    let create = WatchRequest { request_union: Some(RequestUnion::CreateRequest(create)) };
    let mut watch = line.stream("/etcdserverpb.Watch/Watch", create.encode_to_vec()).await?;
    client::watch::cancelled(&watch.answer().await?).map_or(Ok(watch), Err)
}

/// Puts the key until the end of the run, and waits for the last events.
pub async fn send(run: &Arc<Measurement>, watches: Vec<Stream>, line: &Line) {
    let arrivals = Arc::<Arrivals>::default();
    let clients = watches.len() as u64;
    let following = watches.into_iter().map(|it| follow(run.clone(), arrivals.clone(), it));
    let following: JoinSet<()> = following.collect();
    while let Some(start) = run.pacer.next().await {
        let value = stamped(start, &run.value);
        let put = PutRequest { key: run.keys.key(0), value, ..PutRequest::default() };
        // Before the put, because events can arrive before its answer.
        arrivals.expected.fetch_add(clients, Relaxed);
        if let Err(failure) = run.within(clients::put(line, put)).await {
            arrivals.expected.fetch_sub(clients, Relaxed);
            run.failed(&failure).await;
        } else if !run.pacer.has_rate() {
            // Events that never come are counted at the end.
            let _ = tokio::time::timeout(run.options.timeout, arrivals.complete()).await;
        }
    }
    let _ = tokio::time::timeout(run.options.timeout, arrivals.complete()).await;
    let missing = arrivals.expected.load(Relaxed).saturating_sub(arrivals.count.load(Relaxed));
    if missing > 0 {
        let now = run.pacer.elapsed();
        run.recorder.lock().failed("an event did not arrive", missing, now);
    }
    // Ends the watches.
    drop(following);
}

async fn follow(run: Arc<Measurement>, arrivals: Arc<Arrivals>, mut events: Stream) {
    // The events after the end of a stream are missing in the count, which reports them.
    while let Ok(response) = events.answer::<WatchResponse>().await {
        let values = response.events.iter().filter_map(|event| event.kv.as_ref());
        for start in values.filter_map(|kv| start_of(&kv.value)) {
            run.answered(0, start);
        }
        arrivals.add(response.events.len() as u64);
    }
}

/// The value with the time at its beginning.
fn stamped(start: Duration, value: &Bytes) -> Bytes {
    let mut stamped = BytesMut::with_capacity(value.len().max(size_of::<u64>()));
    stamped.put_u64(start.as_nanos() as u64);
    stamped.put_slice(value.get(size_of::<u64>()..).unwrap_or_default());
    stamped.freeze()
}

fn start_of(value: &[u8]) -> Option<Duration> {
    Some(Duration::from_nanos(u64::from_be_bytes(*value.first_chunk()?)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_carries_its_time_and_keeps_its_size() {
        let start = Duration::from_nanos(1_234_567_890_123);
        for (size, expected) in [(0, 8), (8, 8), (256, 256)] {
            let value = stamped(start, &vec![b'x'; size].into());
            assert_eq!((value.len(), start_of(&value)), (expected, Some(start)));
        }
        assert_eq!(start_of(b"short"), None);
    }
}
