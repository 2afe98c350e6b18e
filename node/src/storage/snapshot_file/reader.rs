//! Reads a snapshot item by item: from a stream, or from a file that was verified as a whole.

use std::io::{BufReader, Read, Seek};
use std::path::Path;

use super::block::{BlockReader, Kind};
use super::meta::{self, Footer};
use super::{Fingerprint, Format, SnapshotError, SnapshotMeta};
use crate::state::mvcc::{Record, Revision};
use crate::storage::codec::{CodecError, Decoder};
use crate::storage::disk::File;
use crate::storage::record_codec::{self, RecordView};

/// Largest encoding of an item's length.
const LENGTH_BYTES_MAX: usize = 10;

/// The items of a snapshot. Each comes from verified blocks, but only the end tells that the
/// snapshot is whole. As an iterator it yields records, and nothing after an error.
#[derive(Debug)]
pub struct SnapshotReader<R = BufReader<File>> {
    blocks: BlockReader<R>,
    meta: SnapshotMeta,
    /// Bytes read and not yet decoded, from `at` on.
    bytes: Vec<u8>,
    at: usize,
    block: Vec<u8>,
    /// Set when the last block has been read.
    footer: Option<Footer>,
    items: u64,
    last: Option<Revision>,
    failed: bool,
}

impl SnapshotReader {
    /// Opens a file and verifies all of it.
    pub fn open(path: &Path) -> Result<Self, SnapshotError> {
        let mut file = File::open(path).map_err(SnapshotError::io("open", path))?;
        let mut check = SnapshotReader::begin(BufReader::new(&file), path)?;
        while check.next_item()?.is_some() {}
        drop(check);
        file.rewind().map_err(SnapshotError::io("read", path))?;
        Self::begin(BufReader::new(file), path)
    }
}

impl<R: Read> SnapshotReader<R> {
    /// Reads the meta section. `path` is the name of the source in errors.
    pub fn begin(source: R, path: &Path) -> Result<Self, SnapshotError> {
        let mut reader = Self {
            blocks: BlockReader::begin(source, path)?,
            meta: SnapshotMeta::default(),
            bytes: Vec::new(),
            at: 0,
            block: Vec::new(),
            footer: None,
            items: 0,
            last: None,
            failed: false,
        };
        let mut encoded = Vec::new();
        while reader.next_block()? == Kind::Meta {
            encoded.extend_from_slice(&reader.block);
        }
        reader.meta = meta::decode(&encoded).map_err(|error| reader.blocks.undecodable(error))?;
        Ok(reader)
    }

    pub fn format(&self) -> Format {
        self.blocks.format()
    }

    pub fn meta(&self) -> &SnapshotMeta {
        &self.meta
    }

    /// Size and hash of what was read so far.
    pub fn fingerprint(&self) -> Fingerprint {
        Fingerprint { size: self.blocks.offset(), sha256: self.blocks.hash() }
    }

    /// The next item; `None` at the end of a snapshot that is whole.
    pub fn next_item(&mut self) -> Result<Option<&[u8]>, SnapshotError> {
        Ok(self.advance()?.map(|start| &self.bytes[start..self.at]))
    }

    /// The next item as a record, and its bytes.
    pub fn next_record(&mut self) -> Result<Option<(RecordView<'_>, &[u8])>, SnapshotError> {
        if self.format() != Format::Records {
            return Err(self.blocks.corrupt("it names record files instead of holding records"));
        }
        let Some(start) = self.advance()? else { return Ok(None) };
        let encoded = &self.bytes[start..self.at];
        let (record, used) = record_codec::view(encoded).map_err(|e| self.blocks.undecodable(e))?;
        if used != encoded.len() {
            return Err(self.blocks.undecodable(CodecError::LeftOver(encoded.len() - used)));
        }
        let after = record.revision;
        if let Some(before) = self.last.replace(after).filter(|before| *before >= after) {
            return Err(SnapshotError::RecordOutOfOrder { before, after });
        }
        Ok(Some((record, encoded)))
    }

    /// Moves past the next item, and returns where it begins.
    fn advance(&mut self) -> Result<Option<usize>, SnapshotError> {
        if !self.fill(1)? {
            let expected = (self.meta.index, self.meta.term, self.items);
            return match self.footer.as_ref().map(|it| (it.index, it.term, it.records)) {
                Some(found) if found == expected => Ok(None),
                _ => Err(self.blocks.corrupt("the footer belongs to another snapshot")),
            };
        }
        self.fill(LENGTH_BYTES_MAX)?;
        let mut decoder = Decoder::new(&self.bytes[self.at..]);
        let length = decoder.number().map_err(|error| self.blocks.undecodable(error))?;
        self.at += decoder.position();
        let length = usize::try_from(length).unwrap_or(usize::MAX);
        if !self.fill(length)? {
            return Err(self.blocks.undecodable(CodecError::Truncated));
        }
        self.at += length;
        self.items += 1;
        Ok(Some(self.at - length))
    }

    /// Reads blocks until `wanted` bytes are available; returns whether they are.
    fn fill(&mut self, wanted: usize) -> Result<bool, SnapshotError> {
        while self.bytes.len() - self.at < wanted && self.footer.is_none() {
            if self.next_block()? == Kind::Meta {
                return Err(self.blocks.corrupt("a block is outside its section"));
            }
        }
        Ok(self.bytes.len() - self.at >= wanted)
    }

    /// Reads a block, and takes its contents unless it belongs to the meta section.
    fn next_block(&mut self) -> Result<Kind, SnapshotError> {
        let hash_before = self.blocks.hash();
        let kind = self.blocks.next(&mut self.block)?;
        match kind {
            Kind::Meta => {}
            Kind::Records => {
                self.bytes.drain(..std::mem::take(&mut self.at));
                self.bytes.extend_from_slice(&self.block);
            }
            Kind::Footer => {
                self.blocks.expect_end()?;
                let footer = Footer::decode(&self.block).map_err(|e| self.blocks.undecodable(e))?;
                if footer.sha256 != hash_before {
                    return Err(self.blocks.corrupt("it does not match the SHA-256 in its footer"));
                }
                self.footer = Some(footer);
            }
        }
        Ok(kind)
    }
}

impl<R: Read> Iterator for SnapshotReader<R> {
    type Item = Result<Record, SnapshotError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let next = self.next_record().map(|next| next.map(|(record, _)| record.to_record()));
        self.failed = !matches!(next, Ok(Some(_)));
        next.transpose()
    }
}
