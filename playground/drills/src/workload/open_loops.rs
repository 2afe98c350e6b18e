//! The clients of the load. Each sends requests at a fixed interval without waiting for earlier answers.
//!
//! In addition, a write that one member has acknowledged is read from another member at once. This detects a
//! member that wrongly answers linearizable reads from its own data while it is slightly behind.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use history::record::{Answer, Get, KeyRange, Nanos, Operation, Outcome, Request};
use tokio::task::JoinSet;
use tokio::time::MissedTickBehavior;

use super::generate::Generator;
use super::timeline::{RequestKind, RequestResult, Sample};
use super::{Recorder, Target, WorkloadOptions, calls};

/// Outstanding requests of a client. More would only measure this program.
const IN_FLIGHT_MAX: usize = 256;

/// Added to the number of a client for its additional reads.
const READER: u32 = 100;

/// TTL of leases that are kept alive, in seconds.
const KEPT_TTL: i64 = 5;

/// TTL of leases that are left to expire, in seconds.
const FORGOTTEN_TTL: i64 = 2;

/// A client.
#[derive(Clone)]
struct LoadClient {
    client: u32,
    kind: RequestKind,
    targets: Vec<Target>,
    /// The current member; the next one after a failure.
    turn: Arc<AtomicUsize>,
    recorder: Arc<Recorder>,
    timeout: Duration,
    in_flight: Arc<AtomicUsize>,
    /// The members for additional reads, used in turn.
    readers: Vec<Target>,
}

/// Starts all clients.
pub fn spawn(
    tasks: &mut JoinSet<()>,
    recorder: &Arc<Recorder>,
    targets: &[Target],
    options: &WorkloadOptions,
) {
    let one = |client: u32, kind: RequestKind, targets: &[Target]| LoadClient {
        client,
        kind,
        targets: targets.to_vec(),
        turn: Arc::new(AtomicUsize::new(client as usize)),
        recorder: recorder.clone(),
        timeout: options.timeout,
        in_flight: Arc::default(),
        readers: Vec::new(),
    };
    let generator = |client| Generator::new(&options.prefix, client, options.seed);
    for client in 0..3 {
        let mut requests = generator(client);
        tasks.spawn(
            one(client, RequestKind::Put, targets).run(options.pace, move || requests.write()),
        );
        let client = client + 10;
        let mut requests = generator(client);
        let get = one(client, RequestKind::Get, targets);
        tasks.spawn(get.run(options.pace, move || requests.read(false)));
    }
    if let Some(pace) = options.each {
        for (index, target) in targets.iter().enumerate() {
            let only = std::slice::from_ref(target);
            let client = 40 + index as u32;
            let (mut puts, mut gets) = (generator(client), generator(client + 20));
            let readers = others(targets, index);
            let put = LoadClient { readers, ..one(client, RequestKind::PutAt(index), only) };
            tasks.spawn(put.run(pace, move || puts.write_at(index)));
            let get = one(client + 20, RequestKind::GetAt(index), only);
            // Reads the keys that are written at another member.
            let other = (index + 1) % targets.len();
            tasks.spawn(get.run(pace, move || gets.read_at(other)));
        }
    }
    for (index, target) in targets.iter().enumerate() {
        let client = 20 + index as u32;
        let mut requests = generator(client);
        let kind = RequestKind::SerializableGet(index);
        let get = one(client, kind, std::slice::from_ref(target));
        tasks.spawn(get.run(options.pace, move || requests.read(true)));
    }
    tasks.spawn(keep(one(90, RequestKind::KeepAlive, targets), generator(90)));
    tasks.spawn(forget(one(91, RequestKind::Put, targets), generator(91)));
}

/// All targets except one, beginning with the next.
fn others(targets: &[Target], index: usize) -> Vec<Target> {
    let rest = targets.iter().cycle().skip(index + 1);
    rest.take(targets.len().saturating_sub(1)).cloned().collect()
}

impl LoadClient {
    /// Sends a request at every interval until the load ends.
    async fn run(self, pace: Duration, mut next: impl FnMut() -> Request) {
        let mut ticks = tokio::time::interval(pace);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Skip);
        let mut asked = JoinSet::new();
        let mut number = 0;
        while !self.recorder.is_stopping() {
            ticks.tick().await;
            while asked.try_join_next().is_some() {}
            if self.in_flight.load(Ordering::Relaxed) >= IN_FLIGHT_MAX {
                continue;
            }
            self.in_flight.fetch_add(1, Ordering::Relaxed);
            number += 1;
            let (this, request) = (self.clone(), next());
            let back = self.reader(number, &request);
            asked.spawn(async move {
                let outcome = this.ask(request).await;
                if let (Outcome::Ok(_), Some((reader, read))) = (outcome, back) {
                    this.send(&reader, this.client + READER, read).await;
                }
                this.in_flight.fetch_sub(1, Ordering::Relaxed);
            });
        }
        while asked.join_next().await.is_some() {}
    }

    /// Sends a request to one member and records the result.
    async fn ask(&self, request: Request) -> Outcome {
        let turn = self.turn.load(Ordering::Relaxed);
        let target = &self.targets[turn % self.targets.len()];
        let (outcome, made, took) = self.send(target, self.client, request).await;
        let result = match &outcome {
            Outcome::Ok(_) => RequestResult::Ok,
            Outcome::Refused(_) => RequestResult::Refused,
            Outcome::Unknown(_) => RequestResult::Unknown,
        };
        if result != RequestResult::Ok {
            // Only the first of several failures changes the member.
            let _ =
                self.turn.compare_exchange(turn, turn + 1, Ordering::Relaxed, Ordering::Relaxed);
        }
        self.recorder.timeline.lock().add(self.kind, Sample { made, took, result });
        outcome
    }

    /// The additional read for a put, and its member.
    fn reader(&self, number: usize, request: &Request) -> Option<(Target, Request)> {
        let reader = self.readers.get(number % self.readers.len().max(1))?;
        let Request::Put(put) = request else { return None };
        let range = KeyRange::one(put.key.clone());
        let get = Get { range, serializable: false, revision: 0 };
        Some((reader.clone(), Request::Get(get)))
    }

    /// Sends a request and adds it to the history. Returns the outcome, the start and the duration.
    async fn send(&self, to: &Target, client: u32, request: Request) -> (Outcome, Nanos, Nanos) {
        let made = self.recorder.now();
        let outcome = calls::call(to.channel.clone(), &request, self.timeout).await;
        let finished = self.recorder.now();
        let is_known = !matches!(outcome, Outcome::Unknown(_));
        self.recorder.operations.lock().push(Operation {
            client,
            member: to.name.clone(),
            invoked: made,
            finished: is_known.then_some(finished),
            request,
            outcome: outcome.clone(),
        });
        (outcome, made, finished - made)
    }

    /// Repeats a request until it succeeds or the load ends.
    async fn insist(&self, request: impl Fn() -> Request) -> bool {
        while !self.recorder.is_stopping() {
            match self.ask(request()).await {
                Outcome::Ok(_) => return true,
                Outcome::Refused(_) => return false,
                Outcome::Unknown(_) => tokio::time::sleep(Duration::from_millis(50)).await,
            }
        }
        false
    }
}

/// Keeps a lease alive, five times as often as necessary. Requests a new one when it is lost.
async fn keep(client: LoadClient, mut requests: Generator) {
    while !client.recorder.is_stopping() {
        let lease = requests.lease();
        let grant = Request::Grant { lease, ttl_seconds: KEPT_TTL };
        if !matches!(client.ask(grant).await, Outcome::Ok(_)) {
            tokio::time::sleep(Duration::from_millis(100)).await;
            continue;
        }
        let leased = requests.leased(lease);
        client.ask(leased).await;
        while !client.recorder.is_stopping() {
            let sent = std::time::Instant::now();
            match client.ask(Request::KeepAlive { lease }).await {
                Outcome::Ok(response) if matches!(response.answer, Answer::Ttl(1..)) => {}
                Outcome::Ok(_) => break,
                _ => {}
            }
            let interval = Duration::from_secs(KEPT_TTL as u64) / 5;
            client.recorder.pause(interval.saturating_sub(sent.elapsed())).await;
        }
    }
}

/// Creates leases and lets them expire.
async fn forget(client: LoadClient, mut requests: Generator) {
    while !client.recorder.is_stopping() {
        let lease = requests.lease();
        let grant = || Request::Grant { lease, ttl_seconds: FORGOTTEN_TTL };
        if client.insist(grant).await {
            let leased = requests.leased(lease);
            client.ask(leased).await;
        }
        client.recorder.pause(Duration::from_secs(FORGOTTEN_TTL as u64 / 2)).await;
    }
}

#[cfg(test)]
mod tests {
    use history::record::Put;
    use parking_lot::Mutex;

    use super::*;
    use crate::workload::Timeline;

    #[tokio::test]
    async fn acknowledged_writes_are_read_from_each_other_member_in_turn() {
        let target = |name: &str| {
            let session = client::Session::new(None);
            Target::new(name, "http://127.0.0.1:1", session).unwrap()
        };
        let targets = ["n1", "n2", "n3"].map(target);
        let recorder = Recorder {
            origin: std::time::Instant::now(),
            stop: tokio::sync::watch::Sender::new(false),
            operations: Mutex::default(),
            watches: Mutex::default(),
            timeline: Mutex::new(Timeline::new(Vec::new(), Duration::ZERO)),
        };
        let put = LoadClient {
            client: 41,
            kind: RequestKind::PutAt(1),
            targets: vec![targets[1].clone()],
            turn: Arc::default(),
            recorder: Arc::new(recorder),
            timeout: Duration::ZERO,
            in_flight: Arc::default(),
            readers: others(&targets, 1),
        };
        let request = Request::Put(Put { key: "k".into(), value: "v".into(), lease: 0 });
        let mut asked = Vec::new();
        for number in 0..4 {
            let (reader, read) = put.reader(number, &request).expect("a reader");
            let range = KeyRange::one("k");
            assert_eq!(read, Request::Get(Get { range, serializable: false, revision: 0 }));
            assert_eq!(put.reader(number, &read).map(|_| ()), None, "a read is not read back");
            asked.push(reader.name);
        }
        assert_eq!(asked, ["n3", "n1", "n3", "n1"]);
        assert!(others(&targets[..1], 0).is_empty());
    }
}
