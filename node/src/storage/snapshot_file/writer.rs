//! Writes a snapshot item by item, to a file or to a stream.

use std::io::Write;
use std::path::{Path, PathBuf};

use sha2::{Digest, Sha256};

use super::block::{self, Kind, PAYLOAD_BYTES_MAX};
use super::meta::{self, Footer};
use super::temporary::Temporary;
use super::{Fingerprint, Format, SnapshotError, SnapshotInfo, SnapshotMeta, file_name};
use crate::state::mvcc::{Record, Revision};
use crate::storage::codec::put_number;
use crate::storage::record_codec;

/// A snapshot that is being written. A file is removed if this is dropped before
/// [`SnapshotWriter::finish`].
pub struct SnapshotWriter<W = Temporary> {
    sink: W,
    /// The name of the sink in errors.
    path: PathBuf,
    index: u64,
    term: u64,
    items: u64,
    last: Option<Revision>,
    hasher: Sha256,
    size: u64,
    /// Number, kind and contents of the current block.
    number: u64,
    kind: Kind,
    payload: Vec<u8>,
}

impl SnapshotWriter {
    /// Starts a file in `dir` that holds its records.
    pub fn create(dir: &Path, meta: &SnapshotMeta) -> Result<Self, SnapshotError> {
        Self::create_in(Format::Records, dir, meta)
    }

    /// Starts a file of any format in `dir`.
    pub fn create_in(
        format: Format,
        dir: &Path,
        meta: &SnapshotMeta,
    ) -> Result<Self, SnapshotError> {
        let temporary = Temporary::create(dir)?;
        let path = temporary.path().to_owned();
        Self::begin(temporary, &path, format, meta)
    }

    /// Completes the file, makes it durable, and gives it its final name. An existing snapshot of
    /// the same index and term is replaced.
    pub fn finish(self) -> Result<SnapshotInfo, SnapshotError> {
        let (index, term) = (self.index, self.term);
        let (temporary, Fingerprint { size, .. }) = self.end()?;
        let path = temporary.publish(&file_name(index, term))?;
        Ok(SnapshotInfo { path, index, term, size })
    }
}

impl<W: Write> SnapshotWriter<W> {
    /// Writes the meta section.
    pub fn begin(
        sink: W,
        path: &Path,
        format: Format,
        meta: &SnapshotMeta,
    ) -> Result<Self, SnapshotError> {
        let mut writer = Self {
            sink,
            path: path.to_owned(),
            index: meta.index,
            term: meta.term,
            items: 0,
            last: None,
            hasher: Sha256::new(),
            size: 0,
            number: 0,
            kind: Kind::Meta,
            payload: Vec::new(),
        };
        writer.write(&block::preamble(format))?;
        writer.put(&meta::encode(meta))?;
        writer.end_section(Kind::Records)?;
        Ok(writer)
    }

    /// Adds a record. Revisions must increase.
    pub fn push(&mut self, record: &Record) -> Result<(), SnapshotError> {
        let after = record.revision;
        if let Some(before) = self.last.replace(after).filter(|before| *before >= after) {
            return Err(SnapshotError::RecordOutOfOrder { before, after });
        }
        let mut encoded = Vec::new();
        record_codec::encode(record, &mut encoded);
        self.push_item(&encoded)
    }

    /// Adds an item that is encoded already.
    pub fn push_item(&mut self, item: &[u8]) -> Result<(), SnapshotError> {
        self.items += 1;
        let mut length = Vec::with_capacity(10);
        put_number(&mut length, item.len() as u64);
        self.put(&length)?;
        self.put(item)
    }

    /// Writes the footer.
    pub fn end(mut self) -> Result<(W, Fingerprint), SnapshotError> {
        self.end_section(Kind::Footer)?;
        let sha256 = self.hasher.clone().finalize().into();
        let footer = Footer { index: self.index, term: self.term, records: self.items, sha256 };
        self.put(&footer.encode())?;
        self.flush_block()?;
        self.sink.flush().map_err(SnapshotError::io("write to", &self.path))?;
        Ok((self.sink, Fingerprint { size: self.size, sha256: self.hasher.finalize().into() }))
    }

    fn put(&mut self, mut bytes: &[u8]) -> Result<(), SnapshotError> {
        while !bytes.is_empty() {
            if self.payload.len() == PAYLOAD_BYTES_MAX {
                self.flush_block()?;
            }
            let room = PAYLOAD_BYTES_MAX - self.payload.len();
            let (now, later) = bytes.split_at(room.min(bytes.len()));
            self.payload.extend_from_slice(now);
            bytes = later;
        }
        Ok(())
    }

    fn end_section(&mut self, next: Kind) -> Result<(), SnapshotError> {
        if !self.payload.is_empty() {
            self.flush_block()?;
        }
        self.kind = next;
        Ok(())
    }

    fn flush_block(&mut self) -> Result<(), SnapshotError> {
        let mut payload = std::mem::take(&mut self.payload);
        self.write(&block::header(self.number, self.kind, &payload))?;
        self.write(&payload)?;
        payload.clear();
        self.payload = payload;
        self.number += 1;
        Ok(())
    }

    fn write(&mut self, bytes: &[u8]) -> Result<(), SnapshotError> {
        self.hasher.update(bytes);
        self.size += bytes.len() as u64;
        self.sink.write_all(bytes).map_err(SnapshotError::io("write to", &self.path))
    }
}
