//! The log in use: appending, syncing, truncating.
//!
//! The writer keeps the log's state twice. `staged` includes appended items that are still in
//! memory; `durable` only includes what has been synced. The header of a new segment repeats the
//! durable state, because a commit index must not reach the disk before its entries.

use std::collections::VecDeque;
use std::path::{Path, PathBuf};

use raft::eraftpb::{Entry, HardState};

use super::record::{HEADER_BYTES, PAYLOAD_BYTES_MAX, framed_bytes};
use super::recover::{self, Resume};
use super::segment::{FullSegment, Header, Name, Segment, ZeroedFile};
use super::spans::{RecordAt, Spans, Written};
use super::spare::Spares;
use super::state::LogState;
use super::zeros::{LARGE_RECORD_BYTES, RecentRecords, Zeros};
use super::{Identity, Recovered, SnapshotMarker, WalError, WalOptions, batch};
use crate::storage::disk::{Clock, Job, Throttle};
use crate::storage::files;
use crate::util::pieces::Pieces;
use crate::util::simulated;

/// A buffer that has grown beyond this is freed after its sync.
const BUFFER_BYTES_KEPT: usize = 4 << 20;

/// The write-ahead log of one member, open for appending.
#[derive(Debug)]
pub struct Wal {
    dir: PathBuf,
    options: WalOptions,
    identity: Identity,
    segments: Segments,
    staged: LogState,
    durable: LogState,
    spans: Spans,
    pending: Unsynced,
    poisoned: bool,
}

#[derive(Debug)]
struct Segments {
    active: Segment,
    /// The earlier segments, oldest first.
    full: VecDeque<FullSegment>,
    spares: Spares,
    recent: RecentRecords,
    /// Offset in the active segment at which the first spare file is prepared; `None` after that.
    spare_from: Option<u64>,
    /// Size of the records after the one with the last snapshot marker.
    bytes_since_snapshot: u64,
}

/// The record that the next sync will write.
#[derive(Debug, Default)]
struct Unsynced {
    payload: Pieces,
    has_marker: bool,
    written: Written,
}

impl Unsynced {
    fn is_empty(&self) -> bool {
        self.payload.size() == 0
    }

    fn clear(&mut self) {
        self.payload.clear_and_keep(BUFFER_BYTES_KEPT);
        self.has_marker = false;
        self.written = Written::default();
    }
}

impl Wal {
    /// Whether `dir` holds a log. Returns false if the directory is missing.
    pub fn exists(dir: &Path) -> Result<bool, WalError> {
        Ok(!recover::list(dir)?.is_empty())
    }

    /// Creates the log of a new member, and the directory if necessary. The log exists completely
    /// when this returns, and not at all if it fails or the machine crashes.
    pub fn create(dir: &Path, identity: &Identity, options: WalOptions) -> Result<Self, WalError> {
        files::create_directory(dir).map_err(WalError::io("create directory", dir))?;
        if Self::exists(dir)? {
            return Err(WalError::AlreadyExists { dir: dir.to_owned() });
        }
        recover::remove_temporary_files(dir)?;
        let path = dir.join("first.tmp");
        let throttle = &mut Throttle::urgent(Job::SEGMENT, Clock::of(dir));
        let zeroed = ZeroedFile::prepare(path, options, Zeros::FIRST, throttle, &false.into())?;
        let header = Header {
            identity: *identity,
            name: Name { sequence: 1, first_index: 1 },
            epoch: new_epoch(),
            previous: 0,
            hard_state: HardState::default(),
            marker: None,
        };
        let active = Segment::begin(zeroed, dir, &header, 0, options)?;
        let resume = Resume {
            identity: *identity,
            active,
            full: VecDeque::new(),
            state: LogState::default(),
            spans: Spans::default(),
            bytes_since_snapshot: 0,
        };
        Self::resume(dir, options, resume)
    }

    /// Verifies the log in `dir` and opens it for reading and appending.
    pub fn open(dir: &Path, options: WalOptions) -> Result<(Self, Recovered), WalError> {
        let (resume, recovered) = recover::recover(dir, options)?;
        Ok((Self::resume(dir, options, resume)?, recovered))
    }

    fn resume(dir: &Path, options: WalOptions, resume: Resume) -> Result<Self, WalError> {
        let Resume { identity, active, full, state, spans, bytes_since_snapshot } = resume;
        let spares = Spares::start(dir, options)?;
        let recent = RecentRecords::default();
        let soon = active.offset as u64 + active.bytes / 16;
        let spare_from = Some(soon.min(active.bytes / 4 * 3));
        Ok(Self {
            dir: dir.to_owned(),
            options,
            identity,
            segments: Segments { active, full, spares, recent, spare_from, bytes_since_snapshot },
            staged: state.clone(),
            durable: state,
            spans,
            pending: Unsynced::default(),
            poisoned: false,
        })
    }

    /// Adds entries and a new hard state. Both reach the disk with the next sync, or neither does.
    /// The entries replace existing ones from their first index on. Their indexes must be
    /// consecutive, leave no gap, and lie after the last snapshot.
    pub fn append(
        &mut self,
        entries: &[Entry],
        hard_state: Option<&HardState>,
    ) -> Result<(), WalError> {
        self.guarded(|wal| {
            if let Some(hard_state) = hard_state {
                batch::put_hard_state(wal.pending.payload.end(), hard_state);
                wal.staged.hard_state = hard_state.clone();
            }
            let Some(first) = entries.first().map(|entry| entry.index) else { return Ok(()) };
            if !wal.staged.accepts(first) {
                return Err(wal.out_of_order(first));
            }
            wal.pending.written.entries(first, wal.staged.last());
            wal.staged.extend(first, entries.iter().map(|entry| entry.term));
            let indexes = first..;
            if let Some((entry, _)) =
                entries.iter().zip(indexes).find(|(entry, index)| entry.index != *index)
            {
                return Err(wal.out_of_order(entry.index));
            }
            batch::put_entries(&mut wal.pending.payload, entries);
            Ok(())
        })
    }

    /// Adds the marker of a durable snapshot file; it reaches the disk with the next sync. A
    /// snapshot that is ahead of the log, or has a different term than the log at its index,
    /// replaces the log: the next entry is the one after it.
    pub fn mark_snapshot(&mut self, marker: &SnapshotMarker) -> Result<(), WalError> {
        self.guarded(|wal| {
            if marker.index < wal.staged.snapshot_index() {
                return Err(wal.out_of_order(marker.index));
            }
            let installed = wal.staged.is_replaced_by(marker);
            batch::put_snapshot(wal.pending.payload.end(), marker, installed);
            if installed {
                wal.pending.written.install();
            }
            wal.staged.note_snapshot(marker.clone(), installed);
            wal.pending.has_marker = true;
            Ok(())
        })
    }

    /// Continues the log after a snapshot from outside of raft, durably, and updates `recovered`.
    pub fn adopt(
        &mut self,
        marker: &SnapshotMarker,
        recovered: &mut Recovered,
    ) -> Result<(), WalError> {
        let mut hard_state = self.staged.hard_state.clone();
        if hard_state.term < marker.term {
            (hard_state.term, hard_state.vote) = (marker.term, 0);
        }
        hard_state.commit = hard_state.commit.max(marker.index);
        self.mark_snapshot(marker)?;
        self.append(&[], Some(&hard_state))?;
        self.sync()?;
        recovered.markers.push(marker.clone());
        (recovered.hard_state, recovered.terms) = (hard_state, self.durable.terms());
        (recovered.first_index, recovered.last_index) = (self.first_index(), self.last_index());
        Ok(())
    }

    /// Bytes that the next [`Wal::sync`] will write.
    pub fn pending_bytes(&self) -> usize {
        if self.pending.is_empty() { 0 } else { HEADER_BYTES + self.pending.payload.size() }
    }

    /// Makes everything that was appended durable, as one record with one `fdatasync`. Does nothing
    /// if there is nothing to write.
    pub fn sync(&mut self) -> Result<(), WalError> {
        self.guarded(|wal| {
            wal.segments.spares.check()?;
            if wal.pending.is_empty() {
                return Ok(());
            }
            let payload = wal.pending.payload.size();
            if payload > PAYLOAD_BYTES_MAX {
                return Err(WalError::TooLarge { bytes: payload });
            }
            let record_bytes = framed_bytes(payload);
            wal.segments.recent.add(record_bytes);
            if !wal.segments.active.has_room_for(record_bytes) {
                wal.roll(record_bytes)?;
            }
            let Segment { name, offset, chain, .. } = wal.segments.active;
            wal.segments.active.write(&wal.pending.payload, wal.options)?;
            if record_bytes >= LARGE_RECORD_BYTES {
                // The log is seldom read, and the kernel reuses these pages faster than it finds new ones.
                wal.segments.active.file.uncache(wal.segments.active.offset);
            }
            let range = offset..wal.segments.active.offset;
            wal.spans.add(wal.pending.written, RecordAt { segment: name, range, chain });
            let written = wal.segments.active.offset as u64;
            wal.segments.spares.set_has_time(written < wal.segments.active.bytes / 2);
            if wal.segments.spare_from.take_if(|from| written >= *from).is_some() {
                wal.segments.spares.start_preparing(wal.segments.recent.choose_zeros());
            }
            let since = &mut wal.segments.bytes_since_snapshot;
            *since = if wal.pending.has_marker { 0 } else { *since + record_bytes as u64 };
            wal.durable.clone_from(&wal.staged);
            wal.pending.clear();
            Ok(())
        })
    }

    /// Deletes segments that only hold entries up to `index`, in the background. Segments that are
    /// not covered by a durable snapshot marker and the active one are always kept.
    pub fn release(&mut self, index: u64) -> Result<(), WalError> {
        self.guarded(|wal| {
            let index = index.min(wal.durable.snapshot_index());
            let Segments { active, full, spares, .. } = &mut wal.segments;
            while !full.is_empty() {
                // The valid entries of a segment are below the first index of the next one.
                let next = full.get(1).map_or(active.name, |segment| segment.name);
                if next.first_index > index.saturating_add(1) {
                    break;
                }
                if let Some(segment) = full.pop_front() {
                    spares.retire(segment.path);
                }
                wal.spans.forget_before(next);
                wal.staged.forget_through(next.first_index.saturating_sub(1));
                wal.durable.forget_through(next.first_index.saturating_sub(1));
            }
            Ok(())
        })
    }

    /// Reads durable entries from `from` on, until they have about `bytes`: at least one, unless
    /// the log ends before it. They share buffers of about that size. An error leaves the log usable.
    pub fn read(&self, from: u64, bytes: u64) -> Result<Vec<Entry>, WalError> {
        if from < self.first_index() {
            return Err(WalError::MissingEntries { needed: from, first: self.first_index() });
        }
        self.spans.read(&self.dir, from, bytes)
    }

    /// The first index that [`Wal::read`] accepts.
    pub fn first_index(&self) -> u64 {
        self.durable.base() + 1
    }

    /// About the size of the durable records with the entries after `index`.
    pub fn bytes_after(&self, index: u64) -> u64 {
        if index >= self.durable.last() { 0 } else { self.spans.bytes_from(index + 1) }
    }

    /// The highest index after which the log has at least `bytes`; 0 if it is smaller.
    pub fn index_with_bytes_after(&self, bytes: u64) -> u64 {
        self.spans.index_with_bytes_after(bytes)
    }

    /// Bytes that may still be written to the log's file system, if that is known.
    pub fn free_bytes(&self) -> Option<u64> {
        crate::storage::disk::free_bytes(&self.dir).ok()
    }

    /// Index of the last appended entry (durable or not), or of the snapshot that replaced it.
    pub fn last_index(&self) -> u64 {
        self.staged.last()
    }

    /// Index of the last snapshot marker (durable or not); 0 if there is none.
    pub fn snapshot_index(&self) -> u64 {
        self.staged.snapshot_index()
    }

    /// Index of the last durable entry, or of the snapshot that replaced it.
    pub fn durable_index(&self) -> u64 {
        self.durable.last()
    }

    pub fn identity(&self) -> &Identity {
        &self.identity
    }

    /// Bytes written since the last snapshot marker. Decides when to make the next snapshot.
    pub fn bytes_since_snapshot(&self) -> u64 {
        self.segments.bytes_since_snapshot
    }

    /// Size of the contents of all segments.
    pub fn bytes(&self) -> u64 {
        let full: u64 = self.segments.full.iter().map(|segment| segment.used).sum();
        full + self.segments.active.offset as u64
    }

    /// Why the next segment cannot be prepared; usually the disk is full. The current segment still
    /// accepts records. When it is full, [`Wal::sync`] fails.
    #[cfg(test)]
    pub fn preparation_error(&self) -> Option<String> {
        self.segments.spares.preparation_error()
    }

    /// On a simulated disk: retires one segment, or prepares the next one.
    #[cfg(test)]
    pub fn step_spares(&self) {
        self.segments.spares.step();
    }

    fn roll(&mut self, record_bytes: usize) -> Result<(), WalError> {
        let old = &self.segments.active;
        let header = Header {
            identity: self.identity,
            name: Name { sequence: old.name.sequence + 1, first_index: self.durable.last() + 1 },
            epoch: new_epoch(),
            previous: old.chain.previous,
            hard_state: self.durable.hard_state.clone(),
            marker: self.durable.marker.as_deref().cloned(),
        };
        let zeroed = self.segments.spares.take(self.segments.recent.choose_zeros())?;
        let new = Segment::begin(zeroed, &self.dir, &header, record_bytes, self.options)?;
        let old = std::mem::replace(&mut self.segments.active, new);
        let used = old.offset as u64;
        self.segments.full.push_back(FullSegment { path: old.path, name: old.name, used });
        Ok(())
    }

    fn out_of_order(&self, index: u64) -> WalError {
        let (last, snapshot) = (self.staged.last(), self.staged.snapshot_index());
        WalError::OutOfOrder { index, last, snapshot }
    }

    /// Runs one call. After the first error, all later calls fail.
    fn guarded<T>(
        &mut self,
        call: impl FnOnce(&mut Self) -> Result<T, WalError>,
    ) -> Result<T, WalError> {
        if self.poisoned {
            return Err(WalError::Poisoned);
        }
        let result = call(self);
        self.poisoned = result.is_err();
        result
    }
}

/// Random, so that a recycled file never gets the same epoch again. Never 0, the epoch of headers.
fn new_epoch() -> u64 {
    simulated::random_number() | 1
}
