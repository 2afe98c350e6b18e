//! Receives a snapshot from another member, and stores it as runs that the store can take over.
//!
//! A member that lags has most of the records already. Where the arriving records equal a run of its
//! own newest snapshot, the new snapshot names that run, and nothing is written.
//!
//! # Invariant
//! A snapshot gets its name only if all of it has arrived and is verified. Otherwise the files that
//! were written for it are removed.

use std::io::Read;
use std::path::Path;

use raft::eraftpb::SnapshotMetadata;

use super::{Error, Item, Snapshot, Snapshots, raft_meta};
use crate::state::mvcc::Revision;
use crate::storage::disk::Throttle;
use crate::storage::snapshot_file::{Fingerprint, Format, SnapshotReader, SnapshotWriter};
use crate::storage::store::{Checksums, Packer, RecordFiles, Run, RunCell};

impl Snapshots {
    /// Reads `source` to its end. `is_announced` gets the metadata before the first record, and
    /// again with the fingerprint after the last.
    pub fn receive(
        &self,
        source: impl Read,
        is_announced: impl Fn(&SnapshotMetadata, Option<Fingerprint>) -> bool,
    ) -> Result<SnapshotMetadata, Error> {
        let mut reader = SnapshotReader::begin(source, Path::new("the received snapshot"))?;
        let metadata = raft_meta(reader.meta());
        if !is_announced(&metadata, None) {
            return Err(Error::NotAsAnnounced);
        }
        let _writing = self.enter(None);
        self.files.create_directory()?;
        let mut new_files = NewFiles { files: &self.files, ids: Vec::new() };
        let mut runs = Runs {
            writer: SnapshotWriter::create_in(Format::Runs, &self.dir, reader.meta())?,
            packer: Packer::default(),
            new_files: &mut new_files,
            own: self.places()?.into_iter().find_map(|place| self.open(place).ok()),
            next_own: None,
            candidate: None,
        };
        let mut sums = Checksums::default();
        while let Some((record, encoded)) = reader.next_record()? {
            sums.add(Checksums::of(record.revision, encoded.len()));
            runs.push(record.revision, encoded)?;
        }
        if !is_announced(&metadata, Some(reader.fingerprint())) {
            return Err(Error::NotAsAnnounced);
        }
        let mut writer = runs.finish()?;
        writer.push_item(&Item::encode_sums(sums))?;
        new_files.ids.iter().try_for_each(|id| self.files.sync(*id))?;
        self.files.sync_names()?;
        // From here on the snapshot may have its name even if an error follows.
        new_files.ids.clear();
        writer.finish()?;
        Ok(metadata)
    }
}

/// Record files that are removed when this is dropped.
struct NewFiles<'a> {
    files: &'a RecordFiles,
    ids: Vec<u64>,
}

impl Drop for NewFiles<'_> {
    fn drop(&mut self) {
        // What stays is removed with the next old snapshot.
        self.ids.iter().for_each(|id| drop(self.files.remove(*id, &mut Throttle::off())));
    }
}

/// A run of this member that the arriving records have matched so far.
struct Candidate {
    cell: RunCell,
    run: Run,
    /// Revision and position of each record.
    records: Vec<(Revision, std::ops::Range<usize>)>,
    matched: usize,
}

/// Turns records into the runs of the new snapshot.
struct Runs<'a, 'f> {
    writer: SnapshotWriter,
    packer: Packer,
    new_files: &'a mut NewFiles<'f>,
    /// This member's newest snapshot, and the first of its runs that was not tried.
    own: Option<Snapshot>,
    next_own: Option<RunCell>,
    candidate: Option<Candidate>,
}

impl Runs<'_, '_> {
    fn push(&mut self, revision: Revision, encoded: &[u8]) -> Result<(), Error> {
        if self.candidate.as_ref().is_some_and(|it| !it.expects(encoded)) {
            self.give_up_candidate();
        }
        if self.candidate.is_none() {
            self.candidate = self.own_run_at(revision, encoded);
        }
        match &mut self.candidate {
            Some(candidate) => candidate.matched += 1,
            None => self.packer.push_encoded(revision, encoded),
        }
        let Some(whole) = self.candidate.take_if(|it| it.matched == it.records.len()) else {
            return self.write_packed();
        };
        self.packer.end_run();
        self.write_packed()?;
        Ok(self.writer.push_item(&whole.cell.encode())?)
    }

    /// This member's run that begins with the record. A run is tried once, with the first record
    /// that could be in it. One that cannot be read is not there.
    fn own_run_at(&mut self, revision: Revision, encoded: &[u8]) -> Option<Candidate> {
        let mut is_new = false;
        while self.next_own.as_ref().is_none_or(|cell| cell.last < revision) {
            self.next_own = self.own.as_mut()?.next_run().ok().flatten();
            if self.next_own.is_none() {
                self.own = None;
            }
            is_new = true;
        }
        let cell = self.next_own.as_ref().filter(|_| is_new)?.clone();
        let run = cell.read(self.new_files.files, None).ok()?;
        let records = run.records().ok()?;
        let records = records.into_iter().map(|it| (it.record.revision, it.range)).collect();
        Some(Candidate { cell, run, records, matched: 0 }).filter(|it| it.expects(encoded))
    }

    fn give_up_candidate(&mut self) {
        let Some(Candidate { run, records, matched, .. }) = self.candidate.take() else { return };
        for (revision, range) in records.into_iter().take(matched) {
            self.packer.push_encoded(revision, &run.bytes[range]);
        }
    }

    /// Writes the runs that the packer has completed.
    fn write_packed(&mut self) -> Result<(), Error> {
        let changes = std::mem::take(&mut self.packer.changes);
        for write in &changes.file_writes {
            self.new_files.ids.push(write.id);
            self.new_files.files.write(write, &mut Throttle::off())?;
        }
        changes.run_cells().try_for_each(|cell| Ok(self.writer.push_item(&cell?.encode())?))
    }

    fn finish(mut self) -> Result<SnapshotWriter, Error> {
        self.give_up_candidate();
        self.packer.end_run();
        self.write_packed()?;
        Ok(self.writer)
    }
}

impl Candidate {
    fn expects(&self, encoded: &[u8]) -> bool {
        let next = self.records.get(self.matched);
        next.is_some_and(|(_, range)| self.run.bytes[range.clone()] == *encoded)
    }
}
