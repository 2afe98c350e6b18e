//! Runs: the unit in which records are stored.
//!
//! A *block* is a few KiB of consecutive encoded records, or one larger record. A *run* is one or
//! more blocks, and has one cell in sled, whose key is the revision of its last record. A small run
//! is the value of that cell. A larger one is in a file (`record_files`), and the cell holds the
//! [`FileIndex`].
//!
//! # Invariant
//! The revisions of runs do not overlap. A [`Run`] contains only blocks that match their checksums.
//!
//! `engine` reads and writes.

use std::ops::Range;

use super::StoreError;
use super::cell::{self, BODY_LIMIT, Checksums, Kind, Write};
use crate::state::mvcc::{Record, Revision};
use crate::storage::codec::{CodecError, Decoder, put_number, put_signed};
use crate::storage::record_codec::{self, RecordView};

/// From this size on, a file costs less than cells.
const FILE_BYTES_MIN: usize = 16 << 10;
/// A file ends after this size, because scans read it as a whole.
const FILE_BYTES_MAX: usize = 512 << 10;
/// Limit of blocks in one file, so that its index always fits into a cell.
const BLOCKS_MAX: usize = 200;

/// The contents of one write.
#[derive(Default)]
pub(super) struct Changes {
    pub(super) cells: Vec<Write>,
    /// Ids and contents of the files to create.
    pub(super) new_files: Vec<(u64, Vec<u8>)>,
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

    /// Adds the cell of the file `id` with the contents `bytes`, of which `blocks` are in use.
    pub(super) fn put_index(&mut self, id: u64, bytes: &[u8], blocks: &Blocks) {
        let Some(Block { last, .. }) = blocks.0.last() else { return };
        let mut index = Vec::new();
        put_number(&mut index, id);
        put_number(&mut index, bytes.len() as u64);
        for Block { last, range } in &blocks.0 {
            put_signed(&mut index, last.main);
            put_signed(&mut index, last.sub);
            put_number(&mut index, range.start as u64);
            put_number(&mut index, range.len() as u64);
            put_number(&mut index, crc32c::crc32c(&bytes[range.clone()]).into());
        }
        self.put(*last, Kind::InFile, &index);
    }
}

/// The position of a block in its run, and the revision of its last record.
#[derive(Debug)]
struct Block {
    last: Revision,
    range: Range<usize>,
}

/// Divides records into blocks.
#[derive(Default)]
pub(super) struct Blocks(Vec<Block>);

impl Blocks {
    /// Adds the record at `range`. A gap before it starts a new block.
    pub(super) fn push(&mut self, last: Revision, mut range: Range<usize>) {
        let has_room = |block: &mut Block| {
            block.range.end == range.start && range.end - block.range.start <= BODY_LIMIT
        };
        if let Some(block) = self.0.pop_if(has_room) {
            range.start = block.range.start;
        }
        self.0.push(Block { last, range });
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

/// The blocks of a file that are in use, with their checksums. Compaction leaves gaps between them.
pub(super) struct FileIndex {
    pub(super) id: u64,
    /// The part of the file to read.
    pub(super) range: Range<usize>,
    blocks: Vec<(Block, u64)>,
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
            blocks.push((Block { last, range }, decoder.number()?));
        }
        Ok(Self { id, range: 0..size, blocks })
    }

    /// Keeps only the block that may contain `revision`.
    pub(super) fn narrow_to(&mut self, revision: Revision) {
        let found = self.blocks.drain(..).find(|(block, _)| block.last >= revision);
        self.range = found.as_ref().map_or(0..0, |(block, _)| block.range.clone());
        self.blocks.extend(found);
    }

    /// Verifies `bytes`, which were read from [`FileIndex::range`].
    pub(super) fn verify(self, last: Revision, bytes: Vec<u8>) -> Result<Run, StoreError> {
        let mut blocks = Vec::with_capacity(self.blocks.len());
        for (Block { range, .. }, checksum) in self.blocks {
            let range = range.start - self.range.start..range.end - self.range.start;
            if u64::from(crc32c::crc32c(&bytes[range.clone()])) != checksum {
                let why = format!("record file {:016x} does not match its checksum", self.id);
                return Err(StoreError::Damaged(why));
            }
            blocks.push(range);
        }
        Ok(Run { last, file: Some(self.id), bytes, blocks })
    }
}

/// A run that was read.
pub(super) struct Run {
    /// The revision in the key of its cell.
    pub(super) last: Revision,
    pub(super) file: Option<u64>,
    pub(super) bytes: Vec<u8>,
    blocks: Vec<Range<usize>>,
}

/// A record in a [`Run`].
pub(super) struct Stored<'a> {
    pub(super) record: RecordView<'a>,
    /// Its position in [`Run::bytes`].
    pub(super) range: Range<usize>,
}

impl Stored<'_> {
    pub(super) fn sums(&self) -> Checksums {
        Checksums::of(self.record.revision, self.range.len())
    }
}

impl Run {
    /// The run that is the value of a cell.
    pub(super) fn in_cell(last: Revision, block: &[u8]) -> Self {
        let blocks = std::iter::once(0..block.len()).collect();
        Self { last, file: None, bytes: block.to_vec(), blocks }
    }

    /// Its records, in revision order.
    pub(super) fn records(&self) -> Result<Vec<Stored<'_>>, StoreError> {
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

/// Packs records, given in revision order, into runs.
#[derive(Default)]
pub(super) struct Packer {
    /// The complete runs.
    pub(super) changes: Changes,
    /// The checksums of all records added so far.
    pub(super) sums: Checksums,
    bytes: Vec<u8>,
    blocks: Blocks,
}

impl Packer {
    pub(super) fn push(&mut self, record: &Record) {
        self.add(record.revision, |bytes| record_codec::encode(record, bytes));
    }

    /// Adds a record of another run.
    pub(super) fn copy(&mut self, run: &Run, stored: &Stored<'_>) {
        let encoded = &run.bytes[stored.range.clone()];
        self.add(stored.record.revision, |bytes| bytes.extend_from_slice(encoded));
    }

    fn add(&mut self, revision: Revision, encode: impl FnOnce(&mut Vec<u8>)) {
        let start = self.bytes.len();
        if start >= FILE_BYTES_MIN {
            // Reserves room for a whole file, because each doubling would copy the bytes again.
            self.bytes.reserve_exact(2 * FILE_BYTES_MAX - start);
        }
        encode(&mut self.bytes);
        let end = self.bytes.len();
        self.sums.add(Checksums::of(revision, end - start));
        self.blocks.push(revision, start..end);
        if end >= FILE_BYTES_MAX || self.blocks.is_full() {
            self.end_run();
        }
    }

    /// Makes the next record start a new run.
    pub(super) fn end_run(&mut self) {
        let (bytes, blocks) = (std::mem::take(&mut self.bytes), std::mem::take(&mut self.blocks));
        let fits_cell = |block: &Block| block.range.len() <= BODY_LIMIT;
        if bytes.len() < FILE_BYTES_MIN && blocks.0.iter().all(fits_cell) {
            for Block { last, range } in blocks.0 {
                self.changes.put(last, Kind::Block, &bytes[range]);
            }
        } else {
            let id = rand::random();
            self.changes.put_index(id, &bytes, &blocks);
            self.changes.new_files.push((id, bytes));
        }
    }

    /// The changes, and the checksums of all records.
    pub(super) fn finish(mut self) -> (Changes, Checksums) {
        self.end_run();
        (self.changes, self.sums)
    }
}
