//! Runs: the unit in which records are stored.
//!
//! A *block* is a few KiB of consecutive encoded records, or one larger record. A *run* is one or
//! more blocks, and has one cell in sled, whose key is the revision of its last record. One small
//! block is the value of that cell. Any other run is in a file (`record_files`), and the cell holds
//! the [`FileIndex`]. The newest run grows until it is full, so slow writes share a file, too.
//!
//! # Invariant
//! The revisions of runs do not overlap. A [`Run`] contains only blocks that match their checksums.
//!
//! `engine` reads and writes.

use std::ops::Range;

use etcd_log::crc32c;

use super::StoreError;
use super::cell::{self, BODY_LIMIT, Checksums, Kind, Write};
use super::record_files::{FileWrite, RecordFiles, UNCACHED_BYTES_MIN};
use crate::state::mvcc::{Record, RecordKind, Revision};
use crate::storage::codec::{CodecError, Decoder, put_number, put_signed};
use crate::storage::disk::{Throttle, step_bytes};
use crate::storage::record_codec::{self, RecordView};
use crate::util::pieces::Pieces;
use crate::util::simulated;

/// A write of this size will probably grow further.
const RESERVE_FROM_BYTES: usize = 16 << 10;
/// A file of small records ends after this size, because a step of compaction reads it whole.
const FILE_BYTES: usize = 512 << 10;
/// The size at which a file of records that are larger than a block ends. With files of 512 KiB,
/// heavy writes spend a fifth of their CPU time on creating, syncing and linking them.
pub(super) const LARGE_FILE_BYTES: usize = 4 << 20;
/// Reading across this many bytes costs less than a further read.
const SKIPPED_BYTES_MAX: usize = 32 << 10;
/// Limit of blocks in one file, so that its index always fits into a cell.
const BLOCKS_MAX: usize = 200;
// So every full file of large records leaves the page cache.
const _: () = assert!(BLOCKS_MAX * BODY_LIMIT >= UNCACHED_BYTES_MIN);

fn block_bytes_max() -> usize {
    simulated::size(BODY_LIMIT, 100)
}

fn file_bytes() -> usize {
    simulated::size(FILE_BYTES, 600)
}

fn large_file_bytes() -> usize {
    simulated::size(LARGE_FILE_BYTES, 900)
}

/// Whether a file is worth keeping as it is: it is not small, and compaction has left no gap in it.
fn is_dense(used: usize, size: usize) -> bool {
    used == size && used >= file_bytes() / 2
}

/// The contents of one write.
#[derive(Default)]
pub(in crate::storage) struct Changes {
    pub(super) cells: Vec<Write>,
    pub file_writes: Vec<FileWrite>,
    /// Ids of the files that no cell refers to afterwards.
    pub(super) old_files: Vec<u64>,
}

impl From<Vec<Write>> for Changes {
    fn from(cells: Vec<Write>) -> Self {
        Self { cells, ..Self::default() }
    }
}

impl Changes {
    fn put(&mut self, last: Revision, kind: Kind, body: &[u8]) {
        let key = cell::record_key(last);
        self.cells.push((key.to_vec(), Some(cell::seal(&key, kind, &[body]))));
    }

    pub(super) fn put_cell(&mut self, cell: &RunCell) {
        self.put(cell.last, cell.kind, &cell.body);
    }

    /// Call it before adding new cells, which may have the same key.
    pub(super) fn remove_cell(&mut self, last: Revision) {
        self.cells.push((cell::record_key(last).to_vec(), None));
    }

    /// The cells of the new runs.
    pub fn run_cells(&self) -> impl Iterator<Item = Result<RunCell, StoreError>> {
        self.cells.iter().filter_map(|(key, value)| Some(RunCell::unseal(key, value.as_ref()?)))
    }

    /// Adds the cell of the file `id` with `size` bytes, of which `blocks` are in use.
    pub(super) fn put_index(&mut self, id: u64, size: usize, blocks: &Blocks) {
        let Some(Block { last, .. }) = blocks.0.last() else { return };
        let mut index = Vec::new();
        put_number(&mut index, id);
        put_number(&mut index, size as u64);
        for Block { last, range, checksum } in &blocks.0 {
            put_signed(&mut index, last.main);
            put_signed(&mut index, last.sub);
            put_number(&mut index, range.start as u64);
            put_number(&mut index, range.len() as u64);
            put_number(&mut index, (*checksum).into());
        }
        self.put(*last, Kind::InFile, &index);
    }
}

/// The cell of a run: its block, or the index of its file. A snapshot is a list of these.
#[derive(Clone, Debug)]
pub(in crate::storage) struct RunCell {
    /// The revision of the run's last record.
    pub last: Revision,
    kind: Kind,
    body: Vec<u8>,
}

impl RunCell {
    /// Verifies an entry of sled.
    pub(super) fn unseal(key: &[u8], value: &[u8]) -> Result<Self, StoreError> {
        match (cell::parse_record_key(key), cell::unseal(key, value).map_err(StoreError::Damaged)?)
        {
            (Some(last), (kind @ (Kind::Block | Kind::InFile), body)) => {
                Ok(Self { last, kind, body: body.to_vec() })
            }
            _ => Err(StoreError::Damaged("a run has an invalid key or kind".into())),
        }
    }

    /// Its form in a snapshot.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![self.kind as u8];
        put_signed(&mut out, self.last.main);
        put_signed(&mut out, self.last.sub);
        out.extend_from_slice(&self.body);
        out
    }

    pub fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut decoder = Decoder::new(bytes);
        let tag = decoder.byte()?;
        let kind = [Kind::Block, Kind::InFile].into_iter().find(|kind| *kind as u8 == tag);
        let kind = kind.ok_or(CodecError::UnknownTag(tag))?;
        let last = Revision::new(decoder.signed()?, decoder.signed()?);
        Ok(Self { last, kind, body: bytes[decoder.position()..].to_vec() })
    }

    /// The id of the run's file, if it has one.
    pub fn file(&self) -> Result<Option<u64>, CodecError> {
        (self.kind == Kind::InFile).then(|| Decoder::new(&self.body).number()).transpose()
    }

    /// The index of the run's file, if it has one.
    fn index(&self) -> Result<Option<FileIndex>, CodecError> {
        (self.kind == Kind::InFile).then(|| FileIndex::decode(&self.body)).transpose()
    }

    /// The records of the run, if they are known without its file.
    pub(super) fn large_records(&self) -> Result<Option<LargeRecords>, CodecError> {
        Ok(self.index()?.and_then(FileIndex::large_records))
    }

    /// Reads and verifies the run, or a part of it.
    pub fn read(&self, files: &RecordFiles, part: Option<Part<'_>>) -> Result<Run, StoreError> {
        self.read_with(files, part, &mut Throttle::off())
    }

    /// The same, with this throttle.
    pub(super) fn read_with(
        &self,
        files: &RecordFiles,
        part: Option<Part<'_>>,
        throttle: &mut Throttle,
    ) -> Result<Run, StoreError> {
        let Some(mut index) = self.index()? else {
            let blocks = std::iter::once(0..self.body.len()).collect();
            return Ok(Run { last: self.last, file: None, bytes: self.body.clone(), blocks });
        };
        let last = part.and_then(|part| index.narrow_to(part)).unwrap_or(self.last);
        let bytes = files.read(index.id, index.range.clone(), Vec::new(), throttle)?;
        if part.is_none() && bytes.len() >= UNCACHED_BYTES_MIN {
            files.uncache(index.id);
        }
        index.verify(last, bytes)
    }

    /// Finds the same damage as a read of the whole run, in small steps that share `buffer`.
    pub(super) fn verify_in_steps(
        &self,
        files: &RecordFiles,
        buffer: &mut Vec<u8>,
        mut after_step: impl FnMut(),
    ) -> Result<(), StoreError> {
        let Some(mut rest) = self.index()? else { return Ok(()) };
        let (id, size) = (rest.id, rest.range.end);
        let throttle = &mut Throttle::off();
        // The file may end with a gap, which no step reads.
        files.read(id, size..size, Vec::new(), throttle)?;
        while let Some(step) = rest.take_step() {
            let bytes = files.read(id, step.range.clone(), std::mem::take(buffer), throttle)?;
            *buffer = step.verify(self.last, bytes)?.bytes;
            after_step();
        }
        if size >= UNCACHED_BYTES_MIN {
            files.uncache(id);
        }
        Ok(())
    }
}

/// The records of a file, as its index lists them.
pub(super) struct LargeRecords {
    pub(super) file: u64,
    pub(super) file_bytes: usize,
    /// The revision of each record, and its position in the file.
    pub(super) places: Vec<(Revision, Range<usize>)>,
    pub(super) sums: Checksums,
}

impl LargeRecords {
    pub(super) fn is_dense(&self) -> bool {
        is_dense(self.sums.bytes as usize, self.file_bytes)
    }
}

/// The blocks of a run that a read needs.
#[derive(Clone, Copy)]
pub(in crate::storage) enum Part<'a> {
    /// The block that may contain `from`, and further ones until they have `bytes`.
    From { from: Revision, bytes: usize },
    /// The blocks that may contain these ascending revisions, up to a large gap or a full step.
    Around(&'a [Revision]),
}

/// The position of a block in its run, and the revision of its last record.
#[derive(Debug)]
struct Block {
    last: Revision,
    range: Range<usize>,
    checksum: u32,
}

/// The part of a file that holds these blocks.
fn span(blocks: &[Block]) -> Range<usize> {
    let ranges = blocks.iter().map(|block| block.range.clone());
    ranges.reduce(|a, b| a.start.min(b.start)..a.end.max(b.end)).unwrap_or(0..0)
}

/// Divides records into blocks.
#[derive(Default)]
pub(super) struct Blocks(Vec<Block>);

impl Blocks {
    /// Adds the record that begins at `start` and consists of `parts`. A gap before it starts a new
    /// block.
    pub(super) fn push(&mut self, last: Revision, start: usize, parts: &[&[u8]]) {
        let end = parts.iter().fold(start, |end, part| end + part.len());
        let has_room = |block: &mut Block| {
            block.range.end == start && end - block.range.start <= block_bytes_max()
        };
        let begun = self.0.pop_if(has_room).map(|block| (block.range.start, block.checksum));
        let (start, checksum) = begun.unwrap_or((start, 0));
        let checksum = parts.iter().fold(checksum, |sum, part| crc32c::crc32c_append(sum, part));
        self.0.push(Block { last, range: start..end, checksum });
    }

    /// Where the last block ends.
    fn end(&self) -> usize {
        self.0.last().map_or(0, |block| block.range.end)
    }

    /// The size at which a new file with these blocks ends.
    fn file_bytes(&self) -> usize {
        let are_small = self.end() <= self.0.len() * block_bytes_max();
        if are_small { file_bytes() } else { large_file_bytes() }
    }

    /// Whether the index of a file can take no further block.
    pub(super) fn is_full(&self) -> bool {
        self.0.len() >= BLOCKS_MAX
    }

    /// Size of all records.
    pub(super) fn bytes(&self) -> usize {
        self.0.iter().map(|block| block.range.len()).sum()
    }
}

/// The blocks of a file that are in use. Compaction leaves gaps between them.
pub(super) struct FileIndex {
    pub(super) id: u64,
    /// The part of the file to read.
    pub(super) range: Range<usize>,
    blocks: Vec<Block>,
}

impl FileIndex {
    /// Decodes what [`Changes::put_index`] wrote.
    pub(super) fn decode(bytes: &[u8]) -> Result<Self, CodecError> {
        let mut decoder = Decoder::new(bytes);
        let (id, size) = (decoder.number()?, decoder.number()? as usize);
        let mut blocks = Vec::new();
        while decoder.remaining() > 0 {
            let last = Revision::new(decoder.signed()?, decoder.signed()?);
            let (start, length) = (decoder.number()? as usize, decoder.number()? as usize);
            let end = start.checked_add(length).filter(|end| *end <= size);
            let range = start..end.ok_or(CodecError::Truncated)?;
            let checksum = u32::try_from(decoder.number()?).map_err(|_| CodecError::OutOfRange)?;
            blocks.push(Block { last, range, checksum });
        }
        Ok(Self { id, range: 0..size, blocks })
    }

    /// What the index tells, if each record is so large that it is a block of its own.
    fn large_records(self) -> Option<LargeRecords> {
        let mut sums = Checksums::default();
        for Block { last, range, .. } in &self.blocks {
            let size = Some(range.len()).filter(|size| *size > block_bytes_max())?;
            sums.add(Checksums::of(*last, size));
        }
        let places = self.blocks.into_iter().map(|block| (block.last, block.range)).collect();
        Some(LargeRecords { file: self.id, file_bytes: self.range.len(), places, sums })
    }

    /// Keeps only the blocks of `part`; returns the revision of their last record.
    fn narrow_to(&mut self, part: Part<'_>) -> Option<Revision> {
        match part {
            Part::From { from, bytes } => self.keep_from(from, bytes),
            Part::Around(revisions) => self.keep_around(revisions),
        }
        self.range = span(&self.blocks);
        self.blocks.last().map(|block| block.last)
    }

    fn keep_from(&mut self, from: Revision, bytes: usize) {
        let mut kept = 0usize;
        self.blocks.retain(|block| {
            let is_wanted = block.last >= from && kept < bytes.max(1);
            kept = kept.saturating_add(if is_wanted { block.range.len() } else { 0 });
            is_wanted
        });
    }

    fn keep_around(&mut self, mut rest: &[Revision]) {
        let mut read: Option<Range<usize>> = None;
        self.blocks.retain(|Block { last, range, .. }| {
            if rest.first().is_none_or(|wanted| wanted > last) {
                return false;
            }
            let read = read.get_or_insert(range.start..range.start);
            if range.start.abs_diff(read.end) > SKIPPED_BYTES_MAX || read.len() >= step_bytes() {
                rest = &[];
                return false;
            }
            read.end = range.end;
            rest = &rest[rest.partition_point(|wanted| wanted <= last)..];
            true
        });
    }

    /// Takes the first block, and those that end within a step of its start.
    fn take_step(&mut self) -> Option<Self> {
        let end = self.blocks.first()?.range.start.saturating_add(step_bytes());
        let count = self.blocks.iter().take_while(|block| block.range.end <= end).count();
        let blocks: Vec<Block> = self.blocks.drain(..count.max(1)).collect();
        Some(Self { id: self.id, range: span(&blocks), blocks })
    }

    /// Verifies `bytes`, which were read from [`FileIndex::range`].
    pub(super) fn verify(self, last: Revision, bytes: Vec<u8>) -> Result<Run, StoreError> {
        let mut blocks = Vec::with_capacity(self.blocks.len());
        for Block { range, checksum, .. } in self.blocks {
            let range = range.start - self.range.start..range.end - self.range.start;
            if crc32c::crc32c(&bytes[range.clone()]) != checksum {
                let why = format!("record file {:016x} does not match its checksum", self.id);
                return Err(StoreError::Damaged(why));
            }
            blocks.push(range);
        }
        Ok(Run { last, file: Some(self.id), bytes, blocks })
    }
}

/// A run that was read, or a part of one.
pub(in crate::storage) struct Run {
    /// The revision of its last record. For a whole run, that is the key of its cell.
    pub(super) last: Revision,
    pub(super) file: Option<u64>,
    pub bytes: Vec<u8>,
    blocks: Vec<Range<usize>>,
}

/// A record in a [`Run`].
pub(in crate::storage) struct Stored<'a> {
    pub record: RecordView<'a>,
    /// Its position in [`Run::bytes`].
    pub range: Range<usize>,
}

impl Stored<'_> {
    pub(super) fn sums(&self) -> Checksums {
        Checksums::of(self.record.revision, self.range.len())
    }
}

impl Run {
    /// The bytes of one of its records.
    pub fn encoded(&self, stored: &Stored<'_>) -> &[u8] {
        &self.bytes[stored.range.clone()]
    }

    pub(super) fn is_dense(&self) -> bool {
        is_dense(self.blocks.iter().map(Range::len).sum(), self.bytes.len())
    }

    /// Size of its file.
    pub(super) fn file_bytes(&self) -> u64 {
        self.file.map_or(0, |_| self.bytes.len() as u64)
    }

    /// Its records, in revision order.
    pub fn records(&self) -> Result<Vec<Stored<'_>>, StoreError> {
        let mut records: Vec<Stored<'_>> = Vec::new();
        for mut rest in self.blocks.iter().cloned() {
            while !rest.is_empty() {
                let (record, length) = record_codec::view(&self.bytes[rest.clone()])?;
                let previous = records.last().map(|stored| stored.record.revision);
                if previous >= Some(record.revision) || record.revision > self.last {
                    return Err(StoreError::Damaged("records are stored out of order".into()));
                }
                records.push(Stored { record, range: rest.start..rest.start + length });
                rest.start += length;
            }
        }
        Ok(records)
    }
}

/// The part of the open run that is in the changes already.
#[derive(Clone, Copy)]
struct StoredPart {
    last: Revision,
    file: Option<u64>,
    bytes: usize,
}

/// Packs records, given in revision order, into runs.
#[derive(Default)]
pub(in crate::storage) struct Packer {
    /// The complete runs.
    pub changes: Changes,
    /// The checksums of the records added since the last [`Packer::take`].
    pub sums: Checksums,
    /// The open run, and its bytes that are in no file yet.
    blocks: Blocks,
    bytes: Pieces,
    stored: Option<StoredPart>,
}

impl Packer {
    pub(super) fn push(&mut self, record: &Record) {
        self.reserve();
        let (start, copied) = (self.blocks.end(), self.bytes.end().len());
        let value = record_codec::encode_head(record.into(), self.bytes.end());
        self.blocks.push(record.revision, start, &[&self.bytes.end()[copied..], value]);
        if let RecordKind::Put(version) = &record.kind {
            self.bytes.append(value, || version.shared().slice_ref(value));
        }
        self.count(record.revision, start);
    }

    /// Adds a record that is encoded already.
    pub fn push_encoded(&mut self, revision: Revision, encoded: &[u8]) {
        let start = self.blocks.end();
        self.reserve();
        self.blocks.push(revision, start, &[encoded]);
        self.bytes.end().extend_from_slice(encoded);
        self.count(revision, start);
    }

    /// Adds records of another run.
    pub(super) fn copy(&mut self, run: &Run, records: &[Stored<'_>], throttle: &mut Throttle) {
        for stored in records {
            self.push_encoded(stored.record.revision, run.encoded(stored));
            throttle.after_step();
        }
    }

    /// Prepares the buffer for a further record.
    fn reserve(&mut self) {
        let buffer = self.bytes.end();
        if buffer.len() >= RESERVE_FROM_BYTES {
            // Reserves room for a whole file, because each doubling would copy the bytes again.
            buffer.reserve_exact(
                (self.blocks.file_bytes() + FILE_BYTES).saturating_sub(buffer.len()),
            );
        }
    }

    /// Counts the record that was added at `start` of the open run, and ends a run that is full.
    fn count(&mut self, revision: Revision, start: usize) {
        self.sums.add(Checksums::of(revision, self.blocks.end() - start));
        if self.blocks.end() >= self.blocks.file_bytes() || self.blocks.is_full() {
            self.end_run();
        }
    }

    /// Makes the next record start a new run.
    pub fn end_run(&mut self) {
        self.store_run(true);
        (self.bytes, self.blocks, self.stored) = Default::default();
    }

    /// The changes since the last call, and the checksums of their records. The last run is among
    /// them, and stays open: later changes replace its cell and extend its file.
    pub(super) fn take(&mut self) -> (Changes, Checksums) {
        self.store_run(false);
        (std::mem::take(&mut self.changes), std::mem::take(&mut self.sums))
    }

    /// Like [`Packer::take`], for the last time.
    pub(super) fn finish(mut self) -> (Changes, Checksums) {
        self.end_run();
        self.take()
    }

    /// The key of the open run's cell.
    pub(super) fn open_run(&self) -> Option<Revision> {
        self.stored.map(|stored| stored.last)
    }

    /// Adds what is new in the open run to the changes.
    fn store_run(&mut self, is_last: bool) {
        let (Some(&Block { last, .. }), size) = (self.blocks.0.last(), self.blocks.end()) else {
            return;
        };
        match self.stored {
            Some(stored) if stored.bytes == size => return,
            Some(stored) => self.changes.remove_cell(stored.last),
            None => {}
        }
        let file = if size <= block_bytes_max() {
            self.changes.put(last, Kind::Block, &self.bytes.to_vec());
            None
        } else {
            let begun = self.stored.and_then(|stored| Some((stored.file?, stored.bytes)));
            let (id, offset) = begun.unwrap_or_else(|| (simulated::random_number(), 0));
            self.changes.put_index(id, size, &self.blocks);
            let bytes = std::mem::take(&mut self.bytes);
            self.changes.file_writes.push(FileWrite { id, offset, bytes, is_last });
            Some(id)
        };
        self.stored = Some(StoredPart { last, file, bytes: size });
    }
}
