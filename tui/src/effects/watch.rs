//! The watch: reports changes under a prefix, a few messages a second however many changes there
//! are.
//!
//! It uses one endpoint. A frozen server keeps the stream open without sending anything, so the
//! watch also ends when polling finds that the endpoint is silent or partitioned. The reducer then
//! starts it again, on another endpoint, from the revision that it has reached.

use crate::messages::msg::{Change, Msg};
use client::Pool;
use client::keys::meta;
use client::watch::{self, Watch};
use proto::etcdserverpb::WatchResponse;
use proto::mvccpb::event::EventType;
use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;
use text::order::Order as _;
use tokio::sync::mpsc;
use tokio::time::{Instant, interval, sleep_until};

const GATHER_FOR: Duration = Duration::from_millis(60);
const CREATED_WITHIN: Duration = Duration::from_secs(3);
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// With this many keys, a message is sent at once.
const CHANGES_MOST: usize = 4_096;

/// Changes for the next message: the last one of each key.
#[derive(Default)]
struct Gathered {
    changes: HashMap<Vec<u8>, Change>,
    revision: i64,
    due: Option<Instant>,
}

impl Gathered {
    fn absorb(&mut self, answer: WatchResponse) {
        for event in answer.events {
            let deleted = event.r#type() == EventType::Delete;
            let Some(kv) = event.kv else { continue };
            self.revision = self.revision.max(kv.mod_revision);
            self.changes.insert(kv.key.to_vec(), Change { meta: meta(&kv), deleted });
        }
        if !self.changes.is_empty() && self.due.is_none() {
            self.due = Some(Instant::now() + GATHER_FOR);
        }
    }

    fn take(&mut self) -> (i64, Vec<Change>) {
        let mut changes: Vec<Change> = self.changes.drain().map(|(_, change)| change).collect();
        changes.order_by_key(|change| change.meta.mod_revision);
        self.due = None;
        (self.revision, changes)
    }
}

/// The watch ended early.
#[derive(Debug, Default)]
struct Lost {
    /// Whether its start revision was compacted.
    compacted: bool,
}

pub async fn run(
    pool: Arc<Pool>,
    messages: mpsc::Sender<Msg>,
    generation: u64,
    prefix: Vec<u8>,
    revision: i64,
) {
    if let Err(Lost { compacted }) = follow(&pool, &messages, generation, &prefix, revision).await {
        // Fails only when the session has ended.
        let _ = messages.send(Msg::WatchLost { generation, compacted }).await;
    }
}

/// Reports changes until the session ends (`Ok`) or the watch is lost.
async fn follow(
    pool: &Pool,
    messages: &mpsc::Sender<Msg>,
    generation: u64,
    prefix: &[u8],
    revision: i64,
) -> Result<(), Lost> {
    let Some((url, channel)) = pool.best().into_iter().next() else {
        return Err(Lost::default());
    };
    let parts = watch::readable_parts(pool, prefix);
    let creates = parts.iter().map(|part| watch::create(part, revision)).collect();
    let mut watch =
        Watch::open(channel, creates, CREATED_WITHIN).await.map_err(|_| Lost::default())?;
    let mut gathered = Gathered::default();
    let mut check = interval(CHECK_EVERY);
    loop {
        let due = gathered.due;
        let flush = async move {
            match due {
                Some(at) => sleep_until(at).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            answer = watch.next() => match answer {
                Ok(answer) if answer.canceled => {
                    return Err(Lost { compacted: answer.compact_revision > 0 });
                }
                Ok(answer) => gathered.absorb(answer),
                Err(_) => return Err(Lost::default()),
            },
            () = flush => {}
            _ = check.tick() => {
                if pool.is_cut_off(&url) {
                    return Err(Lost::default());
                }
            }
        }
        let ready = gathered.due.is_some_and(|at| at <= Instant::now());
        if ready || gathered.changes.len() >= CHANGES_MOST {
            let (revision, changes) = gathered.take();
            let message = Msg::Changes { generation, revision, changes };
            if messages.send(message).await.is_err() {
                return Ok(());
            }
        }
    }
}
