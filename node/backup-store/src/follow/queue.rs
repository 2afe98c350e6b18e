//! The thread that stores changes, and the queue before it.
//!
//! Invariant: files are stored in order. One that fails is retried unchanged, since it may exist already.

use std::sync::{Arc, mpsc};
use std::time::{Duration, Instant};

use tokio::sync::watch;

use super::{Backup, Event, on_thread};
use crate::Result;
use crate::format::ChangesName;
use crate::writer::Changes;

const QUEUED_BYTES_MAX: u64 = 32 << 20;
const FILE_BYTES: u64 = 4 << 20;
/// S3 charges for each request.
const S3_COLLECTS_FOR: Duration = Duration::from_secs(4);
/// While there are only probes, nothing can be lost.
const S3_IDLES_FOR: Duration = Duration::from_secs(20);
const RETRY_AFTER: Duration = Duration::from_secs(1);
const FILES_PER_ROOT: u64 = 10;

pub struct Queue {
    sender: mpsc::Sender<Changes>,
    pushed: u64,
    stored: watch::Receiver<(ChangesName, u64)>,
}

fn weight(plain: &Changes) -> u64 {
    plain.blocks.len() as u64 + 512
}

impl Queue {
    pub fn push(&mut self, plain: Changes) {
        self.pushed += weight(&plain);
        // If the thread has ended, its result says why.
        let _ = self.sender.send(plain);
    }

    pub fn is_full(&self) -> bool {
        self.pushed - self.stored.borrow().1 > QUEUED_BYTES_MAX
    }

    pub async fn drained(&mut self) {
        drop(self.stored.wait_for(|it| self.pushed - it.1 < QUEUED_BYTES_MAX / 2).await);
    }
}

/// The future ends when the queue is dropped and stored, or when the lock is lost.
pub fn start(backup: Arc<Backup>) -> (Queue, impl Future<Output = Result<()>>) {
    let (sender, queue) = mpsc::channel();
    (
        Queue { sender, pushed: 0, stored: backup.stored.subscribe() },
        on_thread(move || store_all(&backup, &queue)),
    )
}

fn store_all(backup: &Backup, queue: &mpsc::Receiver<Changes>) -> Result<()> {
    let writer = &backup.writer;
    let is_local = writer.store.storage.directory().is_some();
    let deadline = |Changes { index, blocks }: &Changes| {
        let is_idle = blocks.is_empty()
            && index.leases.is_empty()
            && !index.probes.iter().any(|probe| probe.is_first);
        Instant::now()
            + match (is_local, is_idle) {
                (true, _) => Duration::ZERO,
                (false, true) => S3_IDLES_FOR,
                (false, false) => S3_COLLECTS_FOR,
            }
    };
    let every_ms = backup.options.snapshot_every.as_millis() as u64;
    writer
        .update_root(|root| root.snapshot_every_ms = Some(every_ms))
        .unwrap_or_else(|error| backup.warn(error.to_string()));
    let (mut number, mut next, mut recent) = (backup.stored.borrow().0.last, None, Vec::new());
    while let Some(first) = next.take().or_else(|| queue.recv().ok()) {
        let (mut until, mut bytes, mut file) =
            (deadline(&first), weight(&first), writer.seal(first)?);
        while bytes < FILE_BYTES
            && let Ok(more) = queue.recv_timeout(until.saturating_duration_since(Instant::now()))
        {
            if more.index.end.timeline != file.index.end.timeline {
                next = Some(more);
                break;
            }
            until = until.min(deadline(&more));
            bytes += weight(&more);
            file.append(&writer.seal(more)?);
        }
        number += 1;
        let name = store(backup, number, &file)?;
        backup.metrics.lock().on_stored(&file.index);
        backup.stored.send_modify(|it| *it = (name, it.1 + bytes));
        let is_noted = number % FILES_PER_ROOT == 0 || is_local && !file.blocks.is_empty();
        recent.push((name, file));
        let noted =
            if is_noted { writer.update_root(|it| it.last_changes = number) } else { Ok(()) };
        if let Err(error) = writer.merge(&mut recent).and(noted) {
            backup.warn(error.to_string());
        }
    }
    writer.delete_replaced().unwrap_or_else(|error| backup.warn(error.to_string()));
    writer.update_root(|root| (root.last_changes, root.snapshot_every_ms) = (number, None))
}

fn store(backup: &Backup, number: u64, file: &Changes) -> Result<ChangesName> {
    let mut warning = String::new();
    loop {
        match backup.writer.put_changes((number, number), file) {
            Err(error) if error.is_temporary() => {
                backup.warn_once(&mut warning, format!("{error}; retrying"))
            }
            Ok(name) if !warning.is_empty() => {
                backup.report(Event::Storing { revision: name.revision });
                return Ok(name);
            }
            outcome => return outcome,
        }
        std::thread::sleep(RETRY_AFTER);
    }
}
