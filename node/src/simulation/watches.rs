//! Clients that watch keys, and the production [`Hub`] of each simulated member.
//!
//! A client reads at its own pace, and resumes at another member when its own has ended. It must
//! get every event once and in order, unless it is told that the revision it needs is compacted.

use std::collections::BTreeMap;

use proto::etcdserverpb::{ResponseHeader, WatchCreateRequest, WatchResponse};
use proto::mvccpb::event::EventType;
use raft::eraftpb::Entry;

use super::checker::Checked;
use super::cluster::SimulatedCluster;
use super::threads::command_of;
use crate::state::apply::{self, ApplyError, Reply, State};
use crate::state::mvcc::{Change, History, HistoryError, KeyValue, OnPut, RecordKind, Revision};
use crate::storage::store::StoreError;
use crate::watch::{CatchUp, Hub, Limits, StreamId, WatchSpec, past_changes};

/// Revision, key, and the value unless it is a deletion.
pub type KeyEvent = (i64, Vec<u8>, Option<Vec<u8>>);

/// The ranges that the clients watch: all keys, and some.
const RANGES: [(&str, &str); 2] = [("a", "z"), ("plain0", "plain2")];

/// The hub of a running member, and the catch-up job that reads its history.
pub struct MemberHub {
    hub: Hub,
    job: Option<CatchUp>,
}

impl MemberHub {
    /// The limits are so low that watchers often fall behind.
    pub fn new(state: &State) -> Self {
        let limits = Limits {
            outbox_items: 4,
            merge_bytes: 100,
            batch_revisions: 8,
            recent_revisions: 4,
            job_revisions: 16,
            ..Limits::default()
        };
        let mut member = Self { hub: Hub::new(limits), job: None };
        member.restored(state);
        member
    }

    /// A snapshot has replaced the state.
    pub fn restored(&mut self, state: &State) {
        self.hub.restore(state.kv.revision(), state.kv.compacted(), &mut Vec::new());
    }

    /// The member has applied a round with these changes, or this compaction.
    pub fn notify(&mut self, changes: &[Vec<Change>], compacted: Option<i64>) {
        if let Some(revision) = compacted {
            self.hub.compacted(revision, &mut Vec::new());
        }
        for changes in changes.iter().filter(|changes| !changes.is_empty()) {
            self.hub.notify(changes[0].record.revision.main, changes, &mut Vec::new());
        }
    }
}

#[derive(Clone, Copy, Default)]
struct WatchClient {
    /// Member, incarnation and stream.
    connection: Option<(u64, u64, StreamId)>,
    /// It has all events up to this revision.
    seen: i64,
}

/// The clients, and the events that they have to get.
#[derive(Default)]
pub struct Watches {
    clients: [WatchClient; RANGES.len()],
    /// A state of its own that has applied all committed entries, and its events by revision.
    state: State,
    history: BTreeMap<i64, Vec<KeyEvent>>,
    puts: BTreeMap<Revision, KeyValue>,
    /// The replies of that state, by the index of the entry.
    pub replies: BTreeMap<u64, Result<Reply, ApplyError>>,
    pub events: usize,
}

impl History for Watches {
    fn puts_at(&self, revisions: &[Revision], found: OnPut<'_>) -> Result<(), HistoryError> {
        revisions
            .iter()
            .enumerate()
            .for_each(|(position, at)| found(position, self.puts[at].fields()));
        Ok(())
    }
}

impl Watches {
    /// The next entry is committed.
    pub fn committed(&mut self, entry: &Entry) {
        let Some(command) = command_of(entry) else { return };
        let apply::Applied { changes, reply, .. } = apply::apply(&mut self.state, command, true);
        self.replies.insert(entry.index, reply.map(|reply| reply.finish(self)));
        for Change { record, .. } in changes.iter().flatten() {
            let value = match &record.kind {
                RecordKind::Put(version) => {
                    self.puts.insert(record.revision, version.clone());
                    Some(version.fields().value.to_vec())
                }
                RecordKind::Tombstone(_) => None,
            };
            let revision = record.revision.main;
            self.history.entry(revision).or_default().push((
                revision,
                record.key().to_vec(),
                value,
            ));
        }
    }

    /// All events up to and including `revision`.
    pub fn events_through(&self, revision: i64) -> impl Iterator<Item = &KeyEvent> {
        self.history.range(..=revision).flat_map(|(_, events)| events)
    }

    /// The events that `client` lacks, up to `revision`.
    fn missing(&self, client: usize, revision: i64) -> Vec<KeyEvent> {
        let (start, end) = RANGES[client];
        let later = self.history.range(self.clients[client].seen + 1..);
        let due = later.take_while(|(at, _)| **at <= revision).flat_map(|(_, events)| events);
        due.filter(|(_, key, _)| (start.as_bytes()..end.as_bytes()).contains(&&key[..]))
            .cloned()
            .collect()
    }

    fn received(&mut self, client: usize, response: WatchResponse) -> Checked {
        let seen = self.clients[client].seen;
        if response.canceled {
            let compacted = response.compact_revision;
            if compacted <= seen + 1 || compacted > self.state.kv.compacted() {
                return Err(format!("a watcher at {seen} was canceled: {response:?}"));
            }
            self.clients[client] = WatchClient { connection: None, seen: compacted - 1 };
            return Ok(());
        }
        if response.created {
            return Ok(());
        }
        let events = response.events.iter().filter_map(|event| {
            let kv = event.kv.as_ref()?;
            let value = (event.r#type() == EventType::Put).then(|| kv.value.to_vec());
            Some((kv.mod_revision, kv.key.to_vec(), value))
        });
        let events: Vec<KeyEvent> = events.collect();
        // Without events it is a progress notification.
        let reached = events.last().map_or(response.header.unwrap_or_default().revision, |it| it.0);
        let expected = self.missing(client, reached);
        if events != expected {
            return Err(format!("a watcher at {seen} got {events:?} instead of {expected:?}"));
        }
        self.events += events.len();
        self.clients[client].seen = seen.max(reached);
        Ok(())
    }
}

impl SimulatedCluster {
    /// One step of a random client. If it needs a member, it takes `node`.
    pub fn watch(&mut self, node: u64) -> Checked {
        let client = self.random.between(0, RANGES.len() as u64) as usize;
        self.step_watcher(client, node)
    }

    fn step_watcher(&mut self, client: usize, other: u64) -> Checked {
        let connection =
            self.watches.clients[client].connection.filter(|(node, incarnation, _)| {
                self.nodes.get(node).is_some_and(|it| it.runs() && it.incarnation == *incarnation)
            });
        let Some((node, _, stream)) = connection else {
            self.connect_watcher(client, other);
            return Ok(());
        };
        if self.member(node).paused_until > self.now {
            return Ok(());
        }
        let asks_progress = self.random.chance(100);
        let run = self.running(node);
        let MemberHub { hub, job } = &mut run.watch;
        // A job lasts until the next step, so entries and snapshots are applied meanwhile.
        if let Some(mut job) = job.take() {
            let state = crate::util::sharded::Sharded::new(std::mem::take(&mut run.state));
            let read = past_changes::read(&mut job, &run.store, &state);
            run.state = state.into_inner();
            match read {
                Ok(changes) => hub.finish_catch_up(job, &changes, &mut Vec::new()),
                Err(StoreError::Replaced) => hub.abandon_catch_up(job),
                Err(error) => {
                    hub.abandon_catch_up(job);
                    return self.explain(node, &error, true);
                }
            }
        }
        *job = hub.next_catch_up();
        // The store may delete these events at any moment.
        if let Some((from, _)) = job.as_ref().and_then(CatchUp::read)
            && from < run.state.kv.compacted()
        {
            return Err(format!("a watcher of member {node} reads the compacted revision {from}"));
        }
        if asks_progress {
            hub.progress_request(stream);
        }
        for delivery in hub.take(stream, 1000) {
            for response in delivery.into_proto(ResponseHeader::default(), usize::MAX) {
                self.watches.received(client, response)?;
            }
        }
        Ok(())
    }

    fn connect_watcher(&mut self, client: usize, node: u64) {
        let (key, range_end) = RANGES[client];
        let request = WatchCreateRequest {
            key: key.into(),
            range_end: range_end.into(),
            start_revision: self.watches.clients[client].seen + 1,
            ..WatchCreateRequest::default()
        };
        let incarnation = self.member(node).incarnation;
        let hub = &mut self.running(node).watch.hub;
        let stream = hub.open_stream();
        hub.create(stream, WatchSpec::from(&request));
        self.watches.clients[client].connection = Some((node, incarnation, stream));
    }

    /// In a settled cluster of `members`, every client must get the rest of its events.
    pub fn drain_watchers(&mut self, members: &[u64]) -> Checked {
        for client in 0..RANGES.len() {
            let connection = &mut self.watches.clients[client].connection;
            connection.take_if(|(node, ..)| !members.contains(node));
            let mut steps = 0..10 + self.watches.history.len();
            while let Some(lacking) = self.watches.missing(client, i64::MAX).first() {
                steps.next().ok_or_else(|| format!("a watcher never gets {lacking:?}"))?;
                let node = self.random.pick(members);
                self.step_watcher(client, node)?;
            }
        }
        Ok(())
    }
}
