//! Makes changes in transactions, each repeated until its outcome is known.
//!
//! A transaction without an answer may have been made. It is sent again: its condition prevents
//! that it is made twice. If it then fails and the keys are as it leaves them, it was made before.

use super::key_change::{KeyChange, key_now, revision};
use super::leases::NewLeases;
use super::transaction::{self, BYTES_MOST, found};
use super::{ANSWER_WITHIN, Progress, disk_failure, send};
use crate::edits::{EditOutcome, KeyNow, KeySample};
use client::keys::kv;
use client::{Failure, FailureKind, Pool};
use futures::{StreamExt, stream};
use proto::etcdserverpb::{DeleteRangeRequest, RangeRequest};
use proto::mvccpb::KeyValue;
use std::collections::{BTreeMap, HashSet};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Time between two attempts.
const PAUSE: Duration = Duration::from_millis(300);
/// How long a transaction of a short edit is repeated.
pub const SHORT_PATIENCE: Duration = Duration::from_secs(3);
const LONG_PATIENCE: Duration = Duration::from_secs(60);
/// Transactions of a long edit that are under way at once.
const AT_ONCE: usize = 4;
/// The same for transactions of one object each.
const OBJECTS_AT_ONCE: usize = 16;

/// What the writes of a plan need besides its changes.
#[derive(Default)]
pub struct Schedule {
    pub leases: NewLeases,
    /// If the order matters: after how many changes a transaction begins, and the pause before it.
    pub breaks: Option<BTreeMap<usize, Duration>>,
    /// The breaks whose transaction need not wait for the previous one.
    pub concurrent: HashSet<usize>,
}

impl Schedule {
    fn pause_before(&self, change: usize) -> Option<Duration> {
        self.breaks.as_ref()?.get(&change).copied()
    }
}

#[derive(Debug, Default)]
pub struct Written {
    pub done: u64,
    pub revision: i64,
    /// The keys that other clients wrote after they were read.
    pub changed: Vec<KeyNow>,
    pub unknown: u64,
    pub failure: Option<Failure>,
    /// The keys that the failure is about.
    refused: Option<String>,
    /// The keys whose changes were surely not made, because of the failure.
    failed: Vec<Vec<u8>>,
}

/// Which changes of a saved file may have been made.
#[derive(Debug, Default)]
pub struct Attempts {
    /// How many of the first ones were sent.
    pub sent: usize,
    /// Those among them that were not made.
    pub unmade: HashSet<Vec<u8>>,
}

/// Names the keys of a transaction, of which a member has refused at least one.
fn name_keys(changes: &[KeyChange]) -> String {
    let mut keys = KeySample::default();
    changes.iter().for_each(|change| keys.add(&change.before.key));
    if keys.count == 1 { keys.to_string() } else { format!("one of {keys}") }
}

/// Changes whose transaction is to be sent.
struct Part {
    changes: Vec<KeyChange>,
    /// Whether an earlier attempt may have made them.
    unsure: bool,
}

/// Makes the changes of one transaction. If `whole`, all or none; otherwise those of keys that were
/// written after they were read are left out. A transaction that the member finds too large is divided.
pub async fn write(
    pool: &Pool,
    changes: Vec<KeyChange>,
    leases: &NewLeases,
    whole: bool,
    patience: Duration,
) -> Written {
    let deadline = Instant::now() + patience;
    let mut written = Written::default();
    let mut parts = vec![Part { changes, unsure: false }];
    while let Some(mut part) = parts.pop() {
        let count = part.changes.len();
        match send(pool, transaction::write(&part.changes)).await {
            Ok(answer) if answer.succeeded => {
                written.done += count as u64;
                let revision = answer.header.map_or(0, |header| header.revision);
                written.revision = written.revision.max(revision);
            }
            Ok(answer) => {
                part.changes = written.sort_out(part.changes, found(answer), part.unsure);
                if !part.changes.is_empty() && (!whole || written.changed.is_empty()) {
                    parts.push(part);
                }
            }
            Err(failure) if count == 1 && failure.kind == FailureKind::RequestTooLarge => {
                let keys = name_keys(&part.changes);
                if let Err(failure) = written.put_alone(pool, part).await {
                    written.unknown += u64::from(failure.kind.may_have_applied());
                    written.refused = Some(keys);
                    return written.end(failure, parts);
                }
            }
            Err(failure)
                if failure.kind == FailureKind::NoSuchLease
                    && Instant::now() < deadline
                    && leases.grant(pool, &part.changes).await =>
            {
                parts.push(part)
            }
            Err(failure)
                if failure.kind == FailureKind::NoSpace
                    && part.changes.iter().all(|change| change.after.is_none()) =>
            {
                if let Err(failure) = written.delete_each(pool, part).await {
                    return written.end(failure, parts);
                }
            }
            Err(failure) if pool.wants_fewer(&failure, count) => {
                let changes = part.changes.split_off(count / 2);
                parts.extend([Part { changes, unsure: part.unsure }, part]);
            }
            Err(failure) => {
                part.unsure |= failure.kind.may_have_applied();
                if !failure.kind.is_temporary() || Instant::now() > deadline {
                    written.unknown += if part.unsure { count as u64 } else { 0 };
                    let is_about_keys =
                        failure.kind == FailureKind::Denied || failure.kind.is_too_large();
                    written.refused = is_about_keys.then(|| name_keys(&part.changes));
                    parts.push(part);
                    return written.end(failure, parts);
                }
                parts.push(part);
                sleep(PAUSE).await;
            }
        }
    }
    written
}

impl Written {
    /// Ends with a failure. `parts` are those that are left.
    fn end(mut self, failure: Failure, parts: Vec<Part>) -> Self {
        let unmade = parts.iter().filter(|part| !part.unsure).flat_map(|part| &part.changes);
        self.failed.extend(unmade.map(|change| change.before.key.to_vec()));
        Self { failure: Some(failure), ..self }
    }

    /// Writes a value that fits into a request only without a condition. The key is compared just before.
    async fn put_alone(&mut self, pool: &Pool, part: Part) -> Result<(), Failure> {
        let keys = part.changes.iter().map(|change| &change.before.key[..]).collect();
        let now = client::keys::versions(pool, keys).await?;
        for change in self.sort_out(part.changes, now, part.unsure) {
            let too_large = || Failure::new(FailureKind::RequestTooLarge, "the key is too long");
            let put = transaction::put(&change).ok_or_else(too_large)?;
            let answer = pool.within(ANSWER_WITHIN, kv(pool.any()?).put(put)).await?;
            self.done += 1;
            self.revision = self.revision.max(answer.header.map_or(0, |header| header.revision));
        }
        Ok(())
    }

    /// A full etcd 3.5.0 to 3.5.6 refuses all transactions, also those that only read or delete. Each key
    /// is compared just before it is deleted.
    async fn delete_each(&mut self, pool: &Pool, part: Part) -> Result<(), Failure> {
        let mut deletions = Vec::new();
        for change in &part.changes {
            deletions.push(async {
                let key = change.before.key.clone();
                let read = RangeRequest { key: key.clone(), ..RangeRequest::default() };
                let now = client::keys::range(pool, read, ANSWER_WITHIN).await?.kvs.pop();
                if revision(now.as_ref()) != change.before.mod_revision {
                    return Ok(Err(key_now(&key, now)));
                }
                let request = DeleteRangeRequest { key, ..DeleteRangeRequest::default() };
                pool.within(ANSWER_WITHIN, kv(pool.any()?).delete_range(request)).await.map(Ok)
            });
        }
        let mut outcome = Ok(());
        for deleted in futures::future::join_all(deletions).await {
            match deleted {
                Ok(Ok(response)) => {
                    self.done += 1;
                    self.revision = self.revision.max(response.header.unwrap_or_default().revision);
                }
                Ok(Err(now)) => self.changed.push(now),
                Err(failure) => {
                    self.unknown += u64::from(failure.kind.may_have_applied());
                    outcome = Err(failure);
                }
            }
        }
        outcome
    }

    /// After a refused transaction: returns the changes that can still be made.
    fn sort_out(
        &mut self,
        changes: Vec<KeyChange>,
        now: Vec<Option<KeyValue>>,
        unsure: bool,
    ) -> Vec<KeyChange> {
        let mut rest = Vec::new();
        for (change, now) in changes.into_iter().zip(now) {
            if revision(now.as_ref()) == change.before.mod_revision {
                rest.push(change);
            } else if unsure && change.is_made(now.as_ref()) {
                self.done += 1;
                self.revision = self.revision.max(revision(now.as_ref()));
            } else {
                self.changed.push(key_now(&change.before.key, now));
            }
        }
        rest
    }
}

/// The changes of a file, divided into transactions.
struct Batches<I> {
    changes: I,
    next: Option<KeyChange>,
    pool: Arc<Pool>,
    schedule: Arc<Schedule>,
    taken: usize,
}

impl<I: Iterator<Item = io::Result<KeyChange>>> Iterator for Batches<I> {
    type Item = io::Result<Vec<KeyChange>>;

    fn next(&mut self) -> Option<Self::Item> {
        let (mut batch, mut size) = (Vec::new(), 0);
        while let Some(change) = self.next.take().map(Ok).or_else(|| self.changes.next()) {
            let change = match change {
                Ok(change) => change,
                Err(error) => return Some(Err(error)),
            };
            size += change.size();
            let is_break = self.schedule.pause_before(self.taken).is_some();
            if !batch.is_empty()
                && (is_break || size > BYTES_MOST || batch.len() >= self.pool.operations_most())
            {
                self.next = Some(change);
                break;
            }
            batch.push(change);
            self.taken += 1;
        }
        (!batch.is_empty()).then_some(Ok(batch))
    }
}

impl<I: Iterator<Item = io::Result<KeyChange>>> Batches<I> {
    /// The next transaction, and those that may be sent with it.
    fn next_group(&mut self) -> Option<Vec<io::Result<Vec<KeyChange>>>> {
        let mut group = vec![self.next()?];
        while group.len() < OBJECTS_AT_ONCE
            && group.iter().all(Result::is_ok)
            && self.schedule.concurrent.contains(&self.taken)
            && let Some(batch) = self.next()
        {
            group.push(batch);
        }
        Some(group)
    }
}

/// Makes all changes of a saved file. When `stop` is set, the transactions under way are the last.
pub async fn write_all(
    pool: &Arc<Pool>,
    changes: impl Iterator<Item = io::Result<KeyChange>>,
    (total, schedule): (u64, &Arc<Schedule>),
    stop: &Arc<AtomicBool>,
    progress: &mut Progress,
    attempts: &mut Attempts,
) -> EditOutcome {
    let stopped = stop.clone();
    let mut batches =
        Batches { changes, next: None, pool: pool.clone(), schedule: schedule.clone(), taken: 0 };
    let groups = std::iter::from_fn(move || batches.next_group())
        .take_while(move |_| !stopped.load(Ordering::Relaxed));
    let Attempts { sent, unmade } = attempts;
    let mut attempt = |batch: io::Result<Vec<KeyChange>>| {
        let (pool, pause, schedule) =
            (pool.clone(), schedule.pause_before(*sent), schedule.clone());
        *sent += batch.as_ref().map_or(0, Vec::len);
        async move {
            if let Some(pause) = pause
                && !pause.is_zero()
            {
                sleep(pause).await;
            }
            match batch {
                Ok(changes) => write(&pool, changes, &schedule.leases, false, LONG_PATIENCE).await,
                Err(error) => {
                    Written { failure: Some(disk_failure("read", &error)), ..Written::default() }
                }
            }
        }
    };
    let mut results = stream::iter(groups)
        .map(|group| futures::future::join_all(group.into_iter().map(&mut attempt)))
        .buffer_unordered(if schedule.breaks.is_some() { 1 } else { AT_ONCE })
        .flat_map(stream::iter);
    let mut outcome = EditOutcome { total, ..EditOutcome::default() };
    while let Some(written) = results.next().await {
        outcome.done += written.done;
        outcome.unknown += written.unknown;
        outcome.revision = outcome.revision.max(written.revision);
        written.changed.iter().for_each(|now| outcome.changed.add(&now.key));
        if schedule.breaks.is_some() {
            outcome.derived += written
                .changed
                .iter()
                .filter(|now| super::kubernetes::is_derived(&now.key))
                .count() as u64;
        }
        unmade.extend(written.changed.into_iter().map(|now| now.key).chain(written.failed));
        if let Some(failure) = written.failure {
            outcome.failure.get_or_insert(match written.refused {
                Some(keys) => format!("{keys}: {}", failure.text),
                None => failure.text,
            });
            stop.store(true, Ordering::Relaxed);
        }
        progress.report(outcome.done + outcome.changed.count, total).await;
    }
    outcome
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::edits::Content;

    fn kv(version: i64, value: &str) -> KeyValue {
        KeyValue {
            key: b"k".to_vec().into(),
            mod_revision: 10 + version,
            version,
            value: value.as_bytes().to_vec().into(),
            ..KeyValue::default()
        }
    }

    #[test]
    fn after_a_lost_answer_the_keys_tell_whether_the_change_was_made() {
        let new = Some(Content { value: b"b".to_vec(), lease: 0 });
        let change = KeyChange::new(b"k", Some(kv(1, "a")), new);
        let sort_out = |now: KeyValue, unsure| {
            let mut written = Written::default();
            let rest = written.sort_out(vec![change.clone()], vec![Some(now)], unsure);
            (rest.len(), written.done, written.changed.len())
        };
        assert_eq!(sort_out(kv(1, "a"), true), (1, 0, 0), "not made: it is sent again");
        assert_eq!(sort_out(kv(2, "b"), true), (0, 1, 0), "made by the first attempt");
        assert_eq!(sort_out(kv(2, "b"), false), (0, 0, 1), "made by another client");
        assert_eq!(sort_out(kv(3, "b"), true), (0, 0, 1), "written since");
    }
}
