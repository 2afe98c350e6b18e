//! The replicated state of a simulated member, with an in-memory store.
//!
//! Commands are applied by the production code, [`apply`]. A [`Saved`] state represents a snapshot
//! file, and also the contents of the applied state's files at some moment. It is loaded the same
//! way as those.

use std::collections::BTreeMap;
use std::rc::Rc;

use prost::Message as _;
use proto::command::{Command, MemberChange};
use raft::eraftpb::{ConfChange, ConfState, Entry, SnapshotMetadata};

use super::random::{hash, mix};
use crate::state::MetaRow;
use crate::state::apply::meta_rows;
use crate::state::apply::{self, ApplyError, LeaseEvent, Position, Reply, State};
use crate::state::mvcc::{Change, History, HistoryError, KeyValue, Record, RecordKind, Revision};
use crate::storage::record_codec;
use crate::storage::snapshots;

/// A saved copy of the state.
pub struct Saved {
    pub position: Position,
    pub revision: i64,
    pub compacted: i64,
    records: Vec<Record>,
    rows: Vec<MetaRow>,
}

impl Saved {
    /// The metadata that raft needs.
    pub fn meta(&self) -> SnapshotMetadata {
        let mut conf_state = ConfState::default();
        conf_state.set_voters(self.position.voters.clone());
        conf_state.set_learners(self.position.learners.clone());
        let Position { index, term, .. } = self.position;
        let mut meta = SnapshotMetadata { index, term, ..SnapshotMetadata::default() };
        meta.set_conf_state(conf_state);
        meta
    }

    /// The same contents at another log position, as in a store whose applied index and contents
    /// were not written together.
    pub fn with_position(&self, position: Position) -> Self {
        let (records, rows) = (self.records.clone(), self.rows.clone());
        Self { position, revision: self.revision, compacted: self.compacted, records, rows }
    }
}

#[derive(Default)]
struct Store(BTreeMap<Revision, Record>);

impl History for Store {
    fn put_at(&self, revision: Revision) -> Result<Option<KeyValue>, HistoryError> {
        Ok(self.0.get(&revision).and_then(|record| match &record.kind {
            RecordKind::Put(value) => Some(value.clone()),
            RecordKind::Tombstone(_) => None,
        }))
    }
}

/// The result of applying an entry.
pub struct Outcome {
    /// A hash of the reply and of the store's revisions after it.
    pub reply: u64,
    /// A configuration change to be passed on to raft.
    pub change: Option<(ConfChange, MemberChange)>,
    /// What the watch hub and the lessor are told.
    pub changes: Vec<Vec<Change>>,
    pub compacted: Option<i64>,
    pub leases: Vec<LeaseEvent>,
}

/// The state and its store; see the module's documentation.
#[derive(Default)]
pub struct Applied {
    pub state: State,
    store: Store,
}

impl Applied {
    /// Loads a snapshot file or the applied state's files.
    pub fn load(saved: &Saved) -> Self {
        let mut applied = Self::default();
        for record in &saved.records {
            applied.state.kv.restore_record(record);
            applied.store.0.insert(record.revision, record.clone());
        }
        applied.state.kv.restore_marks(saved.revision, saved.compacted);
        applied.state.applied = saved.position.clone();
        let bytes = meta_rows::encode_rows(&saved.rows);
        for row in meta_rows::decode_rows(&bytes) {
            let row = row.expect("rows just encoded");
            let value = row.value.unwrap_or_default();
            meta_rows::load(&mut applied.state, row.table, &row.key, &value)
                .expect("rows just encoded");
        }
        snapshots::attach_leases(&mut applied.state);
        applied
    }

    pub fn save(&self) -> Rc<Saved> {
        Rc::new(Saved {
            position: self.state.applied.clone(),
            revision: self.state.kv.revision(),
            compacted: self.state.kv.compacted(),
            records: self.store.0.values().cloned().collect(),
            rows: meta_rows::dump(&self.state).collect(),
        })
    }

    /// Applies one entry as the apply thread does. The caller updates the configuration in the
    /// position, because that needs raft's answer.
    pub fn apply(&mut self, entry: &Entry, is_change: bool) -> Outcome {
        self.state.applied.index = entry.index;
        self.state.applied.term = entry.term;
        if is_change {
            return self.change(entry);
        }
        if entry.data.is_empty() {
            return self.outcome(Ok(Reply::Done), None);
        }
        let Ok(command) = Command::decode(entry.data.clone()) else {
            return self.outcome(Err(ApplyError::Unknown), None);
        };
        let done = apply::apply(&mut self.state, &self.store, command);
        for change in done.changes.iter().flatten() {
            self.store.0.insert(change.record.revision, change.record.clone());
        }
        if let Some(revision) = done.compacted {
            let keep = self.state.kv.keep_at(revision);
            self.store.0.retain(|at, _| at.main > revision || keep.contains(at));
        }
        let apply::Applied { reply, changes, compacted, leases, .. } = done;
        Outcome { changes, compacted, leases, ..self.outcome(reply, None) }
    }

    /// The stored changes of the revisions `from` to `to`, for watchers that catch up.
    pub fn changes(&self, from: i64, to: i64) -> Vec<Change> {
        let records = self.store.0.range(Revision::new(from, 0)..Revision::new(to + 1, 0));
        records.map(|(_, record)| Change { record: record.clone(), previous: None }).collect()
    }

    fn change(&mut self, entry: &Entry) -> Outcome {
        let mut conf = ConfChange::default();
        protobuf::Message::merge_from_bytes(&mut conf, &entry.data).expect("our own change");
        let change = MemberChange::decode(conf.context.clone()).expect("our own change");
        match apply::change_members(&mut self.state, &change) {
            Ok(_) => self.outcome(Ok(Reply::Done), Some((conf, change))),
            Err(error) => self.outcome(Err(error.into()), None),
        }
    }

    fn outcome(
        &self,
        reply: Result<Reply, ApplyError>,
        change: Option<(ConfChange, MemberChange)>,
    ) -> Outcome {
        let text = format!("{reply:?}");
        let kv = &self.state.kv;
        let stand = mix(kv.revision().unsigned_abs()) ^ kv.compacted().unsigned_abs();
        let reply = hash(text.as_bytes()) ^ stand;
        Outcome { reply, change, changes: Vec::new(), compacted: None, leases: Vec::new() }
    }

    /// A hash of the whole state.
    pub fn digest(&self) -> u64 {
        let mut bytes = meta_rows::encode_rows(meta_rows::dump(&self.state));
        for value in self.state.kv.current() {
            let record = Record {
                revision: Revision::new(value.fields().mod_revision, 0),
                kind: RecordKind::Put(value.clone()),
            };
            record_codec::encode(&record, &mut bytes);
        }
        for record in self.store.0.values() {
            record_codec::encode(record, &mut bytes);
        }
        // Raft returns the members in no particular order.
        let mut position = self.state.applied.clone();
        position.voters.sort_unstable();
        position.learners.sort_unstable();
        let conf = format!("{:?} {:?}", position.voters, position.learners);
        hash(&bytes) ^ hash(conf.as_bytes()) ^ mix(position.term)
    }
}
