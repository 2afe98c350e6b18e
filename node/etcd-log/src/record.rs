//! The records of the log and their frames.
//!
//! Invariant: the memory for a record grows with the bytes that arrive, not with the length it claims.

use std::io::{self, Read};

use bytes::Bytes;
use prost::Message;

use crate::crc32c;

pub(crate) const METADATA: i64 = 1;
pub(crate) const ENTRY: i64 = 2;
pub(crate) const STATE: i64 = 3;
pub(crate) const CHECKSUM: i64 = 4;
pub(crate) const SNAPSHOT: i64 = 5;

/// Size of the length before a record, and the multiple to which a record is padded.
pub(crate) const WORD: usize = 8;
/// Far above any request that etcd accepts; a longer record is a damaged length.
const RECORD_BYTES_MAX: u64 = 128 << 20;
/// A disk writes this many bytes, or none of them.
const SECTOR: u64 = 512;

#[derive(Clone, PartialEq, Message)]
pub(crate) struct Record {
    #[prost(int64, tag = "1")]
    pub kind: i64,
    #[prost(uint32, required, tag = "2")]
    pub checksum: u32,
    #[prost(bytes = "bytes", tag = "3")]
    pub data: Bytes,
}

#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct Metadata {
    #[prost(uint64, tag = "1")]
    pub member_id: u64,
    #[prost(uint64, tag = "2")]
    pub cluster_id: u64,
}

/// What the data of an [`Entry`] is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, prost::Enumeration)]
#[repr(i32)]
pub enum EntryKind {
    /// A request, or nothing: the first entry of a leader.
    Normal = 0,
    ConfChange = 1,
    ConfChangeV2 = 2,
}

/// An entry of raft's log.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Entry {
    #[prost(enumeration = "EntryKind", tag = "1")]
    pub kind: i32,
    #[prost(uint64, tag = "2")]
    pub term: u64,
    #[prost(uint64, tag = "3")]
    pub index: u64,
    #[prost(bytes = "bytes", tag = "4")]
    pub data: Bytes,
}

/// What raft must remember. etcd does not sync a change of `commit` alone, so it can lag.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct HardState {
    #[prost(uint64, required, tag = "1")]
    pub term: u64,
    #[prost(uint64, required, tag = "2")]
    pub vote: u64,
    #[prost(uint64, required, tag = "3")]
    pub commit: u64,
}

/// The member has made or received a snapshot up to this entry.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct SnapshotMarker {
    #[prost(uint64, tag = "1")]
    pub index: u64,
    #[prost(uint64, tag = "2")]
    pub term: u64,
}

/// What stands at an offset of a segment.
pub(crate) enum Frame {
    /// The end of the file, or a length of zero.
    End,
    /// The file ends inside the frame, after these bytes of its message.
    Cut(Vec<u8>),
    TooLong,
    /// A message of `length` bytes and its padding.
    Whole {
        padded: Bytes,
        length: usize,
    },
}

/// The length of a message without and with its padding.
pub(crate) fn lengths(word: u64) -> (u64, u64) {
    // The top bit says that the top byte holds the number of padding bytes.
    let length = word & (u64::MAX >> 8);
    (length, length + if word >> 63 == 1 { (word >> 56) & 7 } else { 0 })
}

pub(crate) fn read_frame(input: &mut impl Read) -> io::Result<Frame> {
    let mut head = Vec::with_capacity(WORD);
    input.by_ref().take(WORD as u64).read_to_end(&mut head)?;
    let word = match <[u8; WORD]>::try_from(head.as_slice()) {
        Ok(word) => u64::from_le_bytes(word),
        Err(_) if head.is_empty() => 0,
        Err(_) => return Ok(Frame::Cut(Vec::new())),
    };
    if word == 0 {
        return Ok(Frame::End);
    }
    let (length, size) = lengths(word);
    if length > RECORD_BYTES_MAX {
        return Ok(Frame::TooLong);
    }
    let mut padded = Vec::with_capacity(size.min(1 << 16) as usize);
    input.by_ref().take(size).read_to_end(&mut padded)?;
    if (padded.len() as u64) < size {
        return Ok(Frame::Cut(padded));
    }
    Ok(Frame::Whole { padded: padded.into(), length: length as usize })
}

/// The frame of a record that follows the checksum `chain`, which it advances.
pub fn frame(kind: i64, data: Vec<u8>, chain: &mut u32) -> Vec<u8> {
    *chain = crc32c::crc32c_append(*chain, &data);
    let message = Record { kind, checksum: *chain, data: data.into() }.encode_to_vec();
    let padding = message.len().next_multiple_of(WORD) - message.len();
    let top = if padding == 0 { 0 } else { (0x80 | padding as u64) << 56 };
    [&(top | message.len() as u64).to_le_bytes()[..], &message, &[0; WORD][..padding]].concat()
}

/// Whether the part of `bytes` in some sector is all zeros, as after an interrupted write at `offset`.
pub(crate) fn has_unwritten_sector(bytes: &[u8], offset: u64) -> bool {
    let (first, rest) = bytes.split_at(bytes.len().min((SECTOR - offset % SECTOR) as usize));
    let mut parts = std::iter::once(first).chain(rest.chunks(SECTOR as usize));
    parts.any(|part| !part.is_empty() && part.iter().all(|byte| *byte == 0))
}

pub(crate) fn without_trailing_zeros(mut bytes: &[u8]) -> &[u8] {
    static ZEROS: [u8; 4096] = [0; 4096];
    for step in [ZEROS.len(), 1] {
        while let Some(shorter) = bytes.strip_suffix(&ZEROS[..step]) {
            bytes = shorter;
        }
    }
    bytes
}

/// Reads `input` to its end, and appends it to `rest` without most of the zeros at its end.
pub(crate) fn read_rest(input: &mut impl io::BufRead, rest: &mut Vec<u8>) -> io::Result<()> {
    let mut length = rest.len();
    loop {
        let bytes = match input.fill_buf() {
            Ok([]) => return Ok(()),
            Ok(bytes) => bytes,
            Err(error) if error.kind() == io::ErrorKind::Interrupted => continue,
            Err(error) => return Err(error),
        };
        if rest.len() < RECORD_BYTES_MAX as usize && !without_trailing_zeros(bytes).is_empty() {
            rest.resize(length.min(RECORD_BYTES_MAX as usize), 0);
            rest.extend(bytes);
        }
        let read = bytes.len();
        length += read;
        input.consume(read);
    }
}
