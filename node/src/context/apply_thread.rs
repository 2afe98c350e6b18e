//! The apply thread: applies committed entries in log order and delivers the results.
//!
//! One [`Round`] applies queued entries under one write lock of the state, passes their changes to
//! the store as one batch, and only then notifies watchers, waiting clients and raft. The pure
//! function [`apply::apply`] decides every result. The store writes the batch in the background: it
//! may lag behind, because the WAL already holds the entries.
//!
//! While this thread is idle, the thread that runs raft applies a few short commands itself, with
//! the same code. It never waits for the state or the store: heartbeats depend on it.
//!
//! This thread also creates and installs snapshots, since both need a state that does not change
//! in that time. To create one it copies only the small tables; a thread of its own then links the
//! store's files. To install one it frees the old key space first, so that two are never in memory.
//!
//! # Invariant
//! Whoever sees a revision in the state can read its records. The store gets them before the lock is
//! released. The responses of transactions, which may read the disk, are built after that.

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use prost::Message as _;
use proto::command::{Command, MemberChange, command::Kind, member_change};
use raft::eraftpb::{ConfChange, Entry, SnapshotMetadata};
use tokio::sync::watch;

use crate::consensus::entry::{decode_change, entry_bytes, entry_origin, is_change};
use crate::consensus::handle::Replies;
use crate::consensus::inputs::{ApplyJob, Input, LogJob};
use crate::consensus::raft_loop::{ApplyInline, SharedRaft};
use crate::context::ServerContext;
use crate::context::round::{Decoded, ROUND_BYTES, Round, decode};
use crate::metrics::op_name;
use crate::state::apply::{self, Reply};
use crate::state::mvcc::check;
use crate::storage::snapshots::SnapshotJob;
use crate::storage::store::Batch;
use crate::util::mailbox::{Receiver, Sender};
use crate::util::sharded::WriteGuard;

/// Limits of what is applied on the thread that runs raft. More is worth waking the apply thread.
const INLINE_ENTRIES_MAX: usize = 16;
const INLINE_TXN_OPS_MAX: usize = 2;
const INLINE_BYTES_MAX: usize = 16 << 10;

/// The state of the apply thread.
pub struct Applier {
    pub member: Arc<ServerContext>,
    pub jobs: Receiver<ApplyJob>,
    pub raft: Arc<SharedRaft>,
    pub log: Sender<LogJob>,
    pub replies: Replies,
    pub applied: watch::Sender<u64>,
    /// Held by the thread that applies entries or handles a snapshot.
    pub applying: Mutex<()>,
}

impl Applier {
    /// Runs until [`ApplyJob::Stop`]. An error of the store ends the process: the state in memory
    /// would otherwise diverge from the one on disk.
    pub fn run(&self) {
        let mut jobs = Vec::new();
        loop {
            self.jobs.take(&mut jobs);
            let _applying = self.applying.lock();
            let mut rest = jobs.drain(..).peekable();
            while let Some(job) = rest.next() {
                match job {
                    ApplyJob::Entries(mut entries) => {
                        gather(&mut entries, &mut rest);
                        self.entries(entries);
                    }
                    ApplyJob::Install(meta) => self.install(&meta),
                    ApplyJob::Snapshot => self.snapshot(),
                    ApplyJob::Stop => return,
                }
            }
            if let Some(why) = self.member.store.is_failed() {
                fatal(&format!("the applied state cannot be written: {why}"));
            }
        }
    }

    fn entries(&self, entries: Vec<Entry>) {
        self.member.before_entries(&entries);
        let begin = Instant::now();
        let count = entries.len();
        let mut rest = entries.into_iter().peekable();
        while rest.peek().is_some() {
            let mut commands = Vec::new();
            while let Some(entry) = rest.next_if(|entry| !is_change(entry)) {
                commands.push(entry);
            }
            if !commands.is_empty() {
                self.commands(commands);
            }
            if let Some(entry) = rest.next() {
                self.change(&entry);
            }
        }
        self.member.after_entries();
        report_if_slow(&self.member, begin.elapsed(), count);
    }

    /// Applies commands in one or more rounds.
    fn commands(&self, entries: Vec<Entry>) {
        let mut entries = decode(&entries);
        while !entries.is_empty() {
            // Under the lock, this wait would stop all reads.
            self.member.store.wait_for_room();
            self.round(self.member.state.write(), &mut entries);
        }
    }

    /// Applies the commands that fit into one round, and delivers the results.
    fn round(&self, mut locked: WriteGuard<'_, apply::State>, entries: &mut VecDeque<Decoded<'_>>) {
        let timed = |state: &mut apply::State, command: Command, is_answered: bool| {
            let (op, begin) = (command.kind.as_ref().map_or("Unknown", op_name), Instant::now());
            let applied = apply::apply(state, command, is_answered);
            self.member.metrics.applied(op, &applied, begin.elapsed());
            applied
        };
        let mut round = Round::run(&mut locked, self.member.id(), entries, timed);
        if let Some(revision) = round.compacted {
            // Before records are deleted: watchers that still need them are cancelled.
            self.member.watchers.compacted(revision);
            self.member.sweeper.wanted.notify_one();
        }
        self.store(round.take_batch(&locked));
        let index = locked.applied.index;
        drop(locked);
        self.publish(round, index);
    }

    /// Applies a membership change. Raft must apply or reject the ConfChange before any later entry
    /// is applied. The state does not depend on its answer: at a shutdown, raft has stopped already.
    fn change(&self, entry: &Entry) {
        let mut round = Round::default();
        let (origin, id) = entry_origin(entry);
        let change = decode_change(entry);
        let (outcome, before) = {
            let mut state = self.member.state.write();
            (state.applied.index, state.applied.term) = (entry.index, entry.term);
            let id = change.as_ref().map_or(0, |(_, change)| change.member_id);
            let before = state.members.get(id).cloned();
            let outcome = match &change {
                Some((_, change)) => apply::change_members(&mut state, change),
                None => Err(crate::state::membership::ClusterError::NotFound),
            };
            (outcome, before)
        };
        let accepted = outcome.is_ok();
        let reply = match outcome {
            Ok(rows) => {
                round.meta_rows = rows;
                Ok(Reply::Done)
            }
            Err(error) => Err(error.into()),
        };
        let for_raft = change.as_ref().filter(|_| accepted).map(|(conf, _)| conf.clone());
        self.apply_conf_change(for_raft);
        if origin == self.member.id() {
            round.reply(id, reply, &self.member.state.read());
        }
        let batch = round.take_batch(&self.member.state.read());
        self.store(batch);
        self.publish(round, entry.index);
        self.member.members_changed();
        if let Some((_, change)) = change.filter(|_| accepted) {
            self.log_change(&change, before);
            if change.kind() == member_change::Kind::Remove && change.member_id == self.member.id()
            {
                self.member.removed();
            }
        }
    }

    /// Logs the membership change with etcd's messages and fields.
    fn log_change(&self, change: &MemberChange, before: Option<crate::state::membership::Member>) {
        let identity = &self.member.identity;
        let [cluster_id, local_member_id, id] =
            [identity.cluster_id, identity.member_id, change.member_id].map(|id| format!("{id:x}"));
        match change.kind() {
            member_change::Kind::Add => tracing::info!(
                cluster_id,
                local_member_id,
                added_peer_id = id,
                added_peer_peer_urls = ?change.peer_urls,
                added_peer_is_learner = change.is_learner,
                "added member"
            ),
            member_change::Kind::Remove => {
                let before = before.unwrap_or_default();
                tracing::info!(
                    cluster_id,
                    local_member_id,
                    removed_remote_peer_id = id,
                    removed_remote_peer_urls = ?before.peer_urls,
                    removed_remote_peer_is_learner = before.is_learner,
                    "removed member"
                );
            }
            member_change::Kind::Update => tracing::info!(
                cluster_id,
                local_member_id,
                updated_remote_peer_id = id,
                updated_remote_peer_urls = ?change.peer_urls,
                "updated member"
            ),
            member_change::Kind::Promote => {
                tracing::info!(
                    cluster_id,
                    local_member_id,
                    promoted_member_id = id,
                    "promote member"
                );
            }
        }
    }

    /// Passes the change to raft and waits until it is done; `None` rejects the change.
    fn apply_conf_change(&self, change: Option<ConfChange>) {
        let (done, conf_state) = crossbeam_channel::bounded(1);
        if self.raft.inbox.send(Input::Change { change, done }).is_ok() {
            let _ = conf_state.recv();
        }
    }

    /// Passes a round's changes to the store.
    fn store(&self, batch: Batch) {
        if let Err(error) = self.member.store.enqueue(batch) {
            fatal(&error.to_string());
        }
    }

    /// Tells watchers, clients and raft about a round that ended with the entry `index`.
    fn publish(&self, mut round: Round, index: u64) {
        self.member.publish(&round.changes, &round.leases, &round.auth);
        self.member.v2.publish(&round.v2);
        self.applied.send_replace(index);
        for (id, outcome) in round.take_outcomes(&self.member.store) {
            self.replies.send(id, outcome);
        }
        let _ = self.raft.inbox.add([Input::Applied(index)]);
        self.raft.handle_queued(self.jobs.is_empty());
    }

    /// Installs a snapshot received from the leader.
    fn install(&self, meta: &SnapshotMetadata) {
        tracing::info!(
            incoming_leader_snapshot_index = meta.index,
            incoming_leader_snapshot_term = meta.term,
            "applying snapshot"
        );
        let ServerContext { metrics, directories, store, .. } = &*self.member;
        let begin = Instant::now();
        metrics.snapshots_installing.store(1, Ordering::Relaxed);
        self.member.installing.send_replace(true);
        let replacement = store.begin_replacement();
        let old = self.member.state.write().kv.unload();
        drop(old);
        let snapshot = directories.snapshots.open((meta.index, meta.term));
        let (size, state) = match snapshot.and_then(|it| Ok((it.size(), it.load_into(store)?))) {
            Ok(loaded) => loaded,
            Err(error) => fatal(&format!("a received snapshot cannot be installed: {error}")),
        };
        let (revision, compacted) = (state.kv.revision(), state.kv.compacted());
        *self.member.state.write() = state;
        self.member.restored(revision, compacted);
        drop(replacement);
        self.member.installing.send_replace(false);
        metrics.snapshots_installing.store(0, Ordering::Relaxed);
        metrics.snapshot_install.observe(begin.elapsed());
        self.applied.send_replace(meta.index);
        let _ = self.raft.inbox.send(Input::Applied(meta.index));
        let _ = self.log.send(LogJob::Snapshot { meta: meta.clone(), size, is_installed: true });
    }

    /// Creates a snapshot in the background.
    fn snapshot(&self) {
        let ServerContext { store, state, directories, .. } = &*self.member;
        let job = directories.snapshots.begin(store, &state.read());
        let (inbox, log, member) = (self.raft.inbox.clone(), self.log.clone(), self.member.clone());
        let spawned = std::thread::Builder::new().name("snapshot".to_owned()).spawn(move || {
            let begin = Instant::now();
            match job.and_then(SnapshotJob::write) {
                Ok((meta, size)) => {
                    member.metrics.snapshot_save.observe(begin.elapsed());
                    tracing::info!(snapshot_index = meta.index, "saved snapshot to disk");
                    let _ = log.send(LogJob::Snapshot { meta, size, is_installed: false });
                }
                Err(error) => {
                    tracing::error!(%error, "cannot create a snapshot");
                    let _ = inbox.send(Input::SnapshotFailed);
                }
            }
        });
        if let Err(error) = spawned {
            tracing::error!(%error, "cannot create a snapshot");
            let _ = self.raft.inbox.send(Input::SnapshotFailed);
        }
    }
}

impl ApplyInline for Applier {
    fn try_apply(&self, entries: &[Entry]) -> bool {
        let ServerContext { state, store, watchers, .. } = &*self.member;
        let Some(_applying) = self.applying.try_lock() else { return false };
        if !(self.jobs.is_idle() && are_short(entries) && store.has_room() && watchers.are_few()) {
            return false;
        }
        let Some(state) = state.try_write() else { return false };
        let (begin, mut rest) = (Instant::now(), decode(entries));
        self.round(state, &mut rest);
        assert_eq!(rest.len(), 0, "short commands change no meta rows, and fit into one round");
        report_if_slow(&self.member, begin.elapsed(), entries.len());
        true
    }
}

/// Whether applying the entries takes little time whatever the state holds, and reads no disk.
fn are_short(entries: &[Entry]) -> bool {
    let is_short = |entry: &Entry| match Command::decode(entry.data.clone()).map(|it| it.kind) {
        Ok(Some(Kind::Put(put))) => check::is_short_put(&put),
        Ok(Some(Kind::Txn(txn))) => {
            txn.success.len().max(txn.failure.len()) <= INLINE_TXN_OPS_MAX
                && check::is_short_txn(&txn)
        }
        _ => false,
    };
    entries.len() <= INLINE_ENTRIES_MAX
        && entries.iter().map(entry_bytes).sum::<usize>() <= INLINE_BYTES_MAX
        && entries.iter().all(|entry| !is_change(entry) && is_short(entry))
}

/// Appends further queued entries, up to [`ROUND_BYTES`].
fn gather(entries: &mut Vec<Entry>, jobs: &mut std::iter::Peekable<std::vec::Drain<'_, ApplyJob>>) {
    let mut bytes: usize = entries.iter().map(entry_bytes).sum();
    while bytes < ROUND_BYTES
        && let Some(ApplyJob::Entries(more)) =
            jobs.next_if(|job| matches!(job, ApplyJob::Entries(_)))
    {
        bytes += more.iter().map(entry_bytes).sum::<usize>();
        entries.extend(more);
    }
}

fn report_if_slow(member: &ServerContext, took: Duration, entries: usize) {
    let expected_duration = member.config.slow.apply;
    if took > expected_duration {
        crate::metrics::Metrics::count(&member.metrics.slow_applies);
        tracing::warn!(?took, ?expected_duration, entries, "apply request took too long");
    }
}

fn fatal(why: &str) -> ! {
    tracing::error!(error = why, "the server stops after a fatal error");
    std::process::exit(1)
}

#[cfg(test)]
mod tests {
    use proto::etcdserverpb::request_op::Request;
    use proto::etcdserverpb::{
        Compare, DeleteRangeRequest, PutRequest, RangeRequest, RequestOp, TxnRequest,
    };

    use super::*;

    fn entry(kind: Kind) -> Entry {
        let command = Command { kind: Some(kind), ..Command::default() };
        Entry { data: command.encode_to_vec().into(), ..Entry::default() }
    }

    fn put(size: usize, lease: i64) -> Entry {
        entry(Kind::Put(PutRequest { value: vec![0; size].into(), lease, ..Default::default() }))
    }

    fn txn(request: Request) -> Entry {
        let failure = vec![RequestOp { request: Some(request) }];
        entry(Kind::Txn(TxnRequest { failure, ..Default::default() }))
    }

    #[test]
    fn work_that_grows_with_the_state_is_left_to_the_apply_thread() {
        let get = |end: &'static str, revision| {
            let range = RangeRequest { range_end: end.into(), revision, ..Default::default() };
            txn(Request::RequestRange(range))
        };
        assert!(are_short(&[put(256, 0), get("", 0)]));
        assert!(!are_short(&vec![put(1, 0); INLINE_ENTRIES_MAX + 1]));
        let delete = DeleteRangeRequest { range_end: "z".into(), ..Default::default() };
        let compare = vec![Compare { range_end: "z".into(), ..Default::default() }];
        let op = RequestOp { request: Some(Request::RequestPut(PutRequest::default())) };
        let success = vec![op; INLINE_TXN_OPS_MAX + 1];
        for long in [
            entry(Kind::Txn(TxnRequest { success, ..Default::default() })),
            entry(Kind::Put(PutRequest { ignore_value: true, ..Default::default() })),
            put(INLINE_BYTES_MAX, 0),
            put(1, 7),
            get("z", 0),
            get("", 2),
            txn(Request::RequestDeleteRange(delete.clone())),
            entry(Kind::DeleteRange(delete)),
            entry(Kind::Txn(TxnRequest { compare, ..Default::default() })),
            entry(Kind::Compaction(Default::default())),
            Entry { entry_type: raft::eraftpb::EntryType::EntryConfChange, ..put(1, 0) },
        ] {
            assert!(!are_short(&[put(1, 0), long.clone()]), "{long:?}");
        }
    }
}
