//! Concurrent writers that record all acknowledged writes.
//!
//! Every write has a unique key and value, so a lost or misplaced write is always visible. A write
//! without an answer may or may not have taken effect and is not checked. An acknowledged write
//! must exist at the revision in its answer.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use proto::etcdserverpb::PutRequest;
use proto::etcdserverpb::RangeRequest;
use proto::etcdserverpb::kv_client::KvClient;
use tonic::transport::{Channel, Endpoint};

use super::TIMEOUT;
use super::client::{Client, Refusal};

/// Prefix of all keys of the workload.
const PREFIX: &str = "load/";

/// One acknowledged write.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ack {
    pub key: String,
    pub value: String,
    pub revision: i64,
}

#[derive(Default)]
struct Shared {
    acks: Mutex<Vec<Ack>>,
    grown: Condvar,
    stop: AtomicBool,
    pause: Option<Duration>,
}

/// Running writers.
pub struct Load {
    shared: Arc<Shared>,
    writers: Vec<JoinHandle<()>>,
}

impl Load {
    /// Starts `writers` writers. Each begins at another endpoint and tries the next one after a
    /// failure.
    pub fn start(endpoints: &[String], writers: usize) -> Load {
        Load::with_pause(endpoints, writers, None)
    }

    /// One writer that leaves the processors to a plan of some minutes.
    pub fn steady(endpoints: &[String]) -> Load {
        Load::with_pause(endpoints, 1, Some(Duration::from_millis(20)))
    }

    fn with_pause(endpoints: &[String], writers: usize, pause: Option<Duration>) -> Load {
        // A later workload of the same test must not overwrite keys of an earlier one.
        static LOADS: AtomicUsize = AtomicUsize::new(0);
        let number = LOADS.fetch_add(1, Ordering::Relaxed);
        let shared = Arc::new(Shared { pause, ..Shared::default() });
        let spawn = |writer: usize| {
            let (shared, endpoints) = (shared.clone(), endpoints.to_vec());
            std::thread::spawn(move || {
                let runtime = tokio::runtime::Builder::new_current_thread()
                    .enable_all()
                    .build()
                    .expect("a runtime");
                runtime.block_on(write(number, writer, &endpoints, &shared));
            })
        };
        let writers = (0..writers).map(spawn).collect();
        Load { shared, writers }
    }

    /// Waits for `more` further acknowledged writes.
    pub fn wait_for(&self, more: usize) {
        let acks = self.shared.acks.lock().expect("acks");
        let wanted = acks.len() + more;
        let (acks, _) = self
            .shared
            .grown
            .wait_timeout_while(acks, TIMEOUT, |acks| acks.len() < wanted)
            .expect("acks");
        assert!(acks.len() >= wanted, "writes do not go on: {} of {wanted}", acks.len());
    }

    /// Ends the writers and returns all acknowledged writes.
    pub fn stop(mut self) -> Vec<Ack> {
        self.shared.stop.store(true, Ordering::Release);
        for writer in self.writers.drain(..) {
            writer.join().expect("a writer");
        }
        std::mem::take(&mut *self.shared.acks.lock().expect("acks"))
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Release);
    }
}

/// One writer: one put after the other until it is stopped.
async fn write(load: usize, writer: usize, endpoints: &[String], shared: &Shared) {
    let mut turn = writer;
    let mut client = connect(&endpoints[turn % endpoints.len()]);
    for number in 0u64.. {
        if shared.stop.load(Ordering::Acquire) {
            return;
        }
        let key = format!("{PREFIX}{load}/{writer}/{number:08}");
        let value = format!("value {number} of writer {writer} of load {load}");
        let request = PutRequest {
            key: key.clone().into(),
            value: value.clone().into(),
            ..Default::default()
        };
        match client.put(request).await {
            Ok(answer) => {
                let revision = answer.into_inner().header.expect("a header").revision;
                shared.acks.lock().expect("acks").push(Ack { key, value, revision });
                shared.grown.notify_all();
                if let Some(pause) = shared.pause {
                    tokio::time::sleep(pause).await;
                }
            }
            Err(_) => {
                // A dead endpoint refuses at once; the pause prevents a busy loop.
                tokio::time::sleep(Duration::from_millis(20)).await;
                turn += 1;
                client = connect(&endpoints[turn % endpoints.len()]);
            }
        }
    }
}

fn connect(url: &str) -> KvClient<Channel> {
    let endpoint = Endpoint::from_shared(url.to_string())
        .expect("a URL")
        .connect_timeout(Duration::from_secs(2))
        .timeout(Duration::from_secs(3));
    KvClient::new(endpoint.connect_lazy())
}

/// All keys of the workload on a node, with value and mod revision.
pub fn stored(client: &Client) -> Result<BTreeMap<String, (String, i64)>, Refusal> {
    let mut all = BTreeMap::new();
    let mut from = PREFIX.to_string();
    loop {
        let answer = client.range(RangeRequest {
            key: from.clone().into(),
            range_end: "load0".into(),
            limit: 5_000,
            ..Default::default()
        })?;
        for kv in &answer.kvs {
            let key = String::from_utf8_lossy(&kv.key).into_owned();
            from = format!("{key}\0");
            all.insert(key, (String::from_utf8_lossy(&kv.value).into_owned(), kv.mod_revision));
        }
        if !answer.more {
            return Ok(all);
        }
    }
}

/// Asserts that every acknowledged write exists with its value and revision, and that no revision
/// was returned twice.
#[track_caller]
pub fn assert_kept(client: &Client, acks: &[Ack]) {
    assert_eq!(loss(client, acks), None);
}

/// What [`assert_kept`] would report.
pub fn loss(client: &Client, acks: &[Ack]) -> Option<String> {
    let started = Instant::now();
    let stored = loop {
        match stored(client) {
            Ok(stored) => break stored,
            Err(refusal) if started.elapsed() > TIMEOUT => panic!("no read: {refusal:?}"),
            Err(_) => std::thread::sleep(Duration::from_millis(50)),
        }
    };
    let lost: Vec<&Ack> = acks
        .iter()
        .filter(|ack| stored.get(&ack.key) != Some(&(ack.value.clone(), ack.revision)))
        .collect();
    if !lost.is_empty() {
        let (count, all, first) = (lost.len(), acks.len(), &lost[..lost.len().min(5)]);
        return Some(format!(
            "{count} of {all} acknowledged writes are missing or changed, first {first:?}"
        ));
    }
    let mut revisions: Vec<i64> = acks.iter().map(|ack| ack.revision).collect();
    revisions.sort_unstable();
    revisions.dedup();
    (revisions.len() != acks.len()).then(|| "two writes got the same revision".to_owned())
}
