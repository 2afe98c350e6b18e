//! Turns probes and watch events into files of changes, and decides when a timeline ends. Pure.
//!
//! Invariant: each revision is recorded once and whole, and a probe only after its revision.

use std::collections::{HashSet, VecDeque};

use prost::Message as _;
use proto::etcdserverpb::ResponseHeader;
use proto::mvccpb::{Event, KeyValue, event::EventType};

use crate::coverage::PROBES_APART_MAX_MS;
use crate::format::{Block, Change, Index, Position, Probe, add_to_fingerprint};
use crate::writer::Changes;

/// For a watch that is behind, etcd loads all missed revisions into memory, again for each thousand that it sends.
const BEHIND_REVISIONS_MAX: u64 = 20_000;
const BEHIND_BYTES_MAX: u64 = 64 << 20;
const BLOCK_BYTES: usize = 2 << 20;
const LEASES_MAX: usize = 100_000;

/// Why a timeline cannot continue.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Break {
    #[error("another cluster responded")]
    OtherCluster,
    #[error("the cluster was restored or recreated")]
    Restored,
    #[error("missed changes were compacted")]
    Compacted,
    #[error("too many changes were missed to fetch them safely")]
    TooFar,
    #[error("the watch skipped revisions")]
    Skipped,
    /// By so many milliseconds.
    #[error("{}", crate::clock::step_text(*.0))]
    Clock(i64),
}

#[derive(Default)]
pub struct Recorder {
    pub position: Position,
    /// Then the fingerprint, which is not encrypted, leaves keys and values out.
    is_secret: bool,
    /// A watch begins at the last recorded revision, which shows whether the history is still the same.
    awaits_overlap: bool,
    awaits_probe: bool,
    waiting: VecDeque<Probe>,
    index: Index,
    block: Block,
    plain: Vec<u8>,
    known_leases: HashSet<i64>,
    /// Those whose TTL is to be queried.
    pub new_leases: VecDeque<i64>,
}

impl Recorder {
    pub fn new(position: Position, is_secret: bool) -> Self {
        Self { position, is_secret, ..Self::default() }
    }

    /// Returns the start revision for a new watch.
    pub fn watch(&mut self) -> i64 {
        self.awaits_overlap = true;
        self.awaits_probe = true;
        self.waiting.clear();
        self.position.revision
    }

    /// Whether the timeline can continue. `known` is the revision that was recorded when the probe was sent.
    pub fn check(&self, header: &ResponseHeader, known: i64, now_ms: u64) -> Result<(), Break> {
        let at = &self.position;
        let behind = header.revision.saturating_sub(at.revision).max(0).unsigned_abs();
        match () {
            () if header.cluster_id != at.cluster_id => Err(Break::OtherCluster),
            () if header.revision < known || header.raft_term < at.term => Err(Break::Restored),
            () if now_ms + PROBES_APART_MAX_MS < at.unix_ms => {
                Err(Break::Clock(now_ms as i64 - at.unix_ms as i64))
            }
            () if behind > BEHIND_REVISIONS_MAX
                || behind.saturating_mul(at.bytes_per_revision) > BEHIND_BYTES_MAX =>
            {
                Err(Break::TooFar)
            }
            () => Ok(()),
        }
    }

    /// Missed values may be far larger than earlier ones. The databases of two members differ a little.
    pub fn check_growth(&self, revision: i64, database_bytes: u64) -> Result<(), Break> {
        let before = self.position.database_bytes;
        let growth = database_bytes.saturating_sub(before.saturating_add(before / 10));
        let at_most = revision.abs_diff(self.position.revision).saturating_mul(BLOCK_BYTES as u64);
        if before > 0 && growth.min(at_most) > BEHIND_BYTES_MAX {
            Err(Break::TooFar)
        } else {
            Ok(())
        }
    }

    pub fn on_probe(&mut self, header: &ResponseHeader, now_ms: u64) {
        (self.position.term, self.position.unix_ms) =
            (header.raft_term, self.position.unix_ms.max(now_ms));
        self.waiting.push_back(Probe {
            unix_ms: self.position.unix_ms,
            revision: header.revision.max(self.position.revision),
            is_first: std::mem::take(&mut self.awaits_probe),
        });
        self.confirm();
    }

    fn confirm(&mut self) {
        // A compaction at a revision drops its deletions, so only puts are certain to come again.
        if !self.awaits_overlap || self.position.fingerprint.unwrap_or(0) == 0 {
            let reached =
                self.waiting.iter().take_while(|it| it.revision <= self.position.revision).count();
            self.index.probes.extend(self.waiting.drain(..reached));
        }
    }

    pub fn is_behind(&self) -> bool {
        !self.waiting.is_empty()
    }

    fn fingerprint(&self, events: &[Event]) -> u32 {
        let mut crc = flate2::Crc::new();
        for pair in
            events.iter().filter(|it| it.r#type() == EventType::Put).filter_map(|it| it.kv.as_ref())
        {
            add_to_fingerprint(&mut crc, pair, self.is_secret);
        }
        crc.sum()
    }

    pub fn on_events(&mut self, events: &[Event], now_ms: u64) -> Result<(), Break> {
        let revision = |event: &Event| event.kv.as_ref().map_or(0, |it| it.mod_revision);
        let mut revisions = events.chunk_by(|a, b| revision(a) == revision(b)).peekable();
        if !events.is_empty() && self.awaits_overlap {
            let found = self.fingerprint(
                revisions
                    .next_if(|it| revision(&it[0]) == self.position.revision)
                    .unwrap_or_default(),
            );
            if *self.position.fingerprint.get_or_insert(found) != found {
                return Err(Break::Restored);
            }
            self.awaits_overlap = false;
        }
        self.position.unix_ms = self.position.unix_ms.max(now_ms);
        for events in revisions {
            if self.position.revision.checked_add(1) != Some(revision(&events[0])) {
                return Err(Break::Skipped);
            }
            self.record(events);
        }
        self.confirm();
        Ok(())
    }

    fn record(&mut self, events: &[Event]) {
        let (before, seen_ms, mut deletions) = (self.plain.len(), self.position.unix_ms, 0);
        for event in events {
            let (is_deletion, pair): (_, KeyValue) =
                (event.r#type() == EventType::Delete, event.kv.clone().unwrap_or_default());
            deletions += u32::from(is_deletion);
            if pair.lease != 0 && self.known_leases.insert(pair.lease) {
                self.new_leases.push_front(pair.lease);
            }
            self.plain
                .extend(Change { is_deletion, pair, seen_ms }.encode_length_delimited_to_vec());
        }
        if self.known_leases.len() > LEASES_MAX {
            self.known_leases.clear();
            self.new_leases.truncate(LEASES_MAX);
        }
        self.position.fingerprint = Some(self.fingerprint(events));
        let (at, block) = (&mut self.position, &mut self.block);
        // One huge deletion says little about the next revisions.
        let bytes = (self.plain.len() - before).min(BLOCK_BYTES) as u64;
        at.revision += 1;
        at.bytes_per_revision = if at.bytes_per_revision == 0 {
            bytes.min(16 << 10)
        } else {
            (at.bytes_per_revision * 63 + bytes) / 64
        };
        if deletions > block.deletions.saturating_mul(3) {
            (block.deletion_revision, block.deletion_ms) = (at.revision, seen_ms);
        }
        (block.revision, block.unix_ms) = (at.revision, seen_ms);
        block.puts += events.len() as u32 - deletions;
        block.deletions += deletions;
    }

    /// A query that has failed is not repeated before the next put with that lease.
    pub fn on_lease(&mut self, id: i64, granted_ttl: Option<i64>) {
        self.new_leases.iter().position(|it| *it == id).and_then(|at| self.new_leases.remove(at));
        match granted_ttl {
            Some(ttl) => drop(self.index.leases.insert(id, ttl.max(0))),
            None => drop(self.known_leases.remove(&id)),
        }
    }

    pub fn is_due(&self) -> bool {
        !self.index.probes.is_empty() || self.plain.len() >= BLOCK_BYTES
    }

    /// What was recorded since the last call, not yet sealed.
    pub fn take(&mut self) -> Option<Changes> {
        let (mut index, blocks) =
            (std::mem::take(&mut self.index), std::mem::take(&mut self.plain));
        index.blocks.extend((!blocks.is_empty()).then(|| std::mem::take(&mut self.block)));
        (index != Index::default())
            .then(|| Changes { index: Index { end: self.position.clone(), ..index }, blocks })
    }
}
