//! One segment file: its name, its header, and writing records to it.
//!
//! A segment begins with a preamble (file type and format version, readable in every version) and a
//! header record (identity, segment number, and the state at the end of the previous segment). It
//! is created from a file full of zeros and gets its name when both are durable. So recovery may
//! refuse any file that does not begin correctly.

use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};

use etcd_log::crc32c;
use raft::eraftpb::HardState;

use super::batch::{self, Item};
use super::record::{self, Chain, Kind};
use super::zeros::Zeros;
use super::{FORMAT_VERSION, Identity, SnapshotMarker, WalError, WalOptions};
use crate::storage::codec::{CodecError, Decoder, put_number};
use crate::storage::disk::{self, File, Throttle};
use crate::util::pieces::Pieces;

pub(super) const MAGIC: &[u8; 8] = b"ETUI-WAL";
/// Size of the preamble: magic, version, and a checksum of both.
pub(super) const PREAMBLE_BYTES: usize = 16;
/// Chain of the header record. The header contains the epoch for all other records.
const HEADER_CHAIN: Chain = Chain { epoch: 0, previous: 0 };
/// Size of one write of zeros. Linux sizes the folios of the page cache by it, and each later sync
/// looks at all blocks of a folio.
const ZERO_CHUNK_BYTES: usize = 32 << 10;

/// The numbers in the name of a segment file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Name {
    pub sequence: u64,
    pub first_index: u64,
}

impl Name {
    pub(super) fn file_name(self) -> String {
        format!("{:016x}-{:016x}.wal", self.sequence, self.first_index)
    }

    /// Accepts only the exact form that [`Name::file_name`] produces.
    pub(super) fn parse(file_name: &str) -> Option<Self> {
        let (sequence, first_index) = file_name.strip_suffix(".wal")?.split_once('-')?;
        let name = Self {
            sequence: u64::from_str_radix(sequence, 16).ok()?,
            first_index: u64::from_str_radix(first_index, 16).ok()?,
        };
        (name.file_name() == file_name).then_some(name)
    }
}

/// The header of a segment, including the state at the end of the previous segment.
#[derive(Clone, Debug, PartialEq)]
pub(super) struct Header {
    pub identity: Identity,
    pub name: Name,
    pub epoch: u64,
    /// Chain checksum of the last record in the previous segment; 0 in the first segment.
    pub previous: u32,
    pub hard_state: HardState,
    pub marker: Option<SnapshotMarker>,
}

impl Header {
    fn encode(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.identity.cluster_id.to_le_bytes());
        out.extend_from_slice(&self.identity.member_id.to_le_bytes());
        out.extend_from_slice(&self.identity.directory_id);
        out.extend_from_slice(&self.epoch.to_le_bytes());
        put_number(out, self.name.sequence);
        put_number(out, self.name.first_index);
        put_number(out, u64::from(self.previous));
        batch::put_hard_state(out, &self.hard_state);
        if let Some(marker) = &self.marker {
            batch::put_snapshot(out, marker, false);
        }
    }

    fn decode(payload: &[u8]) -> Result<Self, CodecError> {
        let mut decoder = Decoder::new(payload);
        let cluster_id = fixed_number(&mut decoder)?;
        let member_id = fixed_number(&mut decoder)?;
        let mut directory_id = [0; 16];
        directory_id.copy_from_slice(decoder.slice(16)?);
        let epoch = fixed_number(&mut decoder)?;
        let sequence = batch::position(&mut decoder)?;
        let name = Name { sequence, first_index: batch::position(&mut decoder)? };
        let previous = u32::try_from(decoder.number()?).map_err(|_| CodecError::NumberTooLong)?;
        let mut hard_state = HardState::default();
        let mut marker = None;
        for item in batch::decode(decoder.slice(decoder.remaining())?)? {
            match item {
                Item::HardState(carried) => hard_state = carried,
                Item::Snapshot { marker: carried, .. } => marker = Some(carried),
                Item::Entries { .. } => return Err(CodecError::UnknownTag(0)),
            }
        }
        let identity = Identity { cluster_id, member_id, directory_id };
        Ok(Self { identity, name, epoch, previous, hard_state, marker })
    }
}

fn fixed_number(decoder: &mut Decoder<'_>) -> Result<u64, CodecError> {
    let mut bytes = [0; 8];
    bytes.copy_from_slice(decoder.slice(8)?);
    Ok(u64::from_le_bytes(bytes))
}

/// Reads preamble and header; returns the header, the offset of the first batch, and its chain.
pub(super) fn read_header(bytes: &[u8], path: &Path) -> Result<(Header, usize, Chain), WalError> {
    let preamble = bytes.get(..PREAMBLE_BYTES);
    let preamble = preamble.ok_or_else(|| WalError::corrupt(path, 0, "the file is too short"))?;
    if preamble[..8] != MAGIC[..] || preamble[12..] != crc32c::crc32c(&preamble[..12]).to_le_bytes()
    {
        return Err(WalError::corrupt(path, 0, "the file does not begin like a segment"));
    }
    let found = u32::from_le_bytes([preamble[8], preamble[9], preamble[10], preamble[11]]);
    if found != FORMAT_VERSION {
        let file = path.to_owned();
        return Err(WalError::UnsupportedVersion { file, found, supported: FORMAT_VERSION });
    }
    let bad = |why: String| WalError::corrupt(path, PREAMBLE_BYTES, why);
    let framed = record::parse(bytes, PREAMBLE_BYTES, HEADER_CHAIN)
        .map_err(|error| bad(format!("the segment's header is not readable ({error:?})")))?;
    if framed.kind != Kind::SegmentHeader {
        return Err(bad("the first record is not a segment's header".into()));
    }
    let header = Header::decode(framed.payload)
        .map_err(|error| bad(format!("the segment's header cannot be decoded: {error}")))?;
    let chain = Chain { epoch: header.epoch, previous: framed.chain.previous };
    Ok((header, framed.end, chain))
}

/// A file full of zeros that can become a segment.
#[derive(Debug)]
pub(super) struct ZeroedFile {
    pub file: File,
    pub path: PathBuf,
    pub bytes: u64,
}

impl ZeroedFile {
    /// Fills the file at `path` with zeros and makes them durable. An existing file is overwritten.
    /// Returns [`io::ErrorKind::Interrupted`] at a stop.
    pub(super) fn prepare(
        path: PathBuf,
        options: WalOptions,
        zeros: Zeros,
        throttle: &mut Throttle,
        stop: &AtomicBool,
    ) -> Result<Self, WalError> {
        let bytes = options.segment_bytes;
        let file = match File::open_rw(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => File::create_new(&path),
            opened => opened,
        };
        let file = file.map_err(WalError::io("create", &path))?;
        let mut zero = || {
            let is_allocated = match zeros {
                Zeros::Written => file.set_len(bytes).map(|()| false)?,
                // A recycled file loses its old records. Not every file system can allocate, and a
                // full disk fails again below.
                Zeros::Allocated => file.empty(throttle).map(|()| file.allocate(bytes).is_ok())?,
            };
            if !is_allocated {
                fill(&file, options, throttle, stop)?;
            }
            if options.unsafe_no_fsync { Ok(()) } else { file.sync_all() }
        };
        zero().map_err(WalError::io("fill with zeros", &path))?;
        Ok(Self { file, path, bytes })
    }
}

fn fill(
    file: &File,
    options: WalOptions,
    throttle: &mut Throttle,
    stop: &AtomicBool,
) -> io::Result<()> {
    let bytes = options.segment_bytes as usize;
    let zeros = vec![0; ZERO_CHUNK_BYTES.min(bytes)];
    for at in (0..bytes).step_by(ZERO_CHUNK_BYTES) {
        if stop.load(Ordering::Relaxed) {
            return Err(io::ErrorKind::Interrupted.into());
        }
        let chunk = &zeros[..zeros.len().min(bytes - at)];
        file.write_all_at(chunk, at as u64)?;
        if !options.unsafe_no_fsync {
            throttle.after_write(file, chunk.len())?;
        }
    }
    Ok(())
}

/// The segment to which records are appended.
#[derive(Debug)]
pub(super) struct Segment {
    pub file: File,
    pub path: PathBuf,
    pub name: Name,
    /// Offset of the next record.
    pub offset: usize,
    /// Size of the file.
    pub bytes: u64,
    pub chain: Chain,
}

/// A segment that is no longer written.
#[derive(Debug)]
pub(super) struct FullSegment {
    pub path: PathBuf,
    pub name: Name,
    /// Size of its contents.
    pub used: u64,
}

impl Segment {
    /// Turns a file of zeros into the next segment: writes the header, syncs, renames, and syncs
    /// the directory. The file is enlarged if a record of `record_bytes` would not fit.
    pub(super) fn begin(
        zeroed: ZeroedFile,
        dir: &Path,
        header: &Header,
        record_bytes: usize,
        options: WalOptions,
    ) -> Result<Self, WalError> {
        let ZeroedFile { file, path: temporary_path, mut bytes } = zeroed;
        let mut start = MAGIC.to_vec();
        start.extend_from_slice(&FORMAT_VERSION.to_le_bytes());
        start.extend_from_slice(&crc32c::crc32c(&start).to_le_bytes());
        let mut payload = Vec::new();
        header.encode(&mut payload);
        let sealed = record::seal([&payload[..]], Kind::SegmentHeader, start.len(), HEADER_CHAIN);
        start.extend(sealed.parts().concat());

        let needed = (start.len() + record_bytes) as u64;
        if needed > bytes {
            bytes = needed;
            file.set_len(bytes).map_err(WalError::io("enlarge", &temporary_path))?;
        }
        file.write_all_at(&start, 0).map_err(WalError::io("write to", &temporary_path))?;
        if !options.unsafe_no_fsync {
            file.sync_all().map_err(WalError::io("sync", &temporary_path))?;
        }
        let path = dir.join(header.name.file_name());
        disk::rename(&temporary_path, &path).map_err(WalError::io("rename", &temporary_path))?;
        sync_directory(dir, options)?;
        let chain = Chain { epoch: header.epoch, previous: sealed.chain.previous };
        let segment = Self { file, path, name: header.name, offset: start.len(), bytes, chain };
        segment.note_synced(options)?;
        Ok(segment)
    }

    pub(super) fn has_room_for(&self, record_bytes: usize) -> bool {
        (self.offset + record_bytes) as u64 <= self.bytes
    }

    /// Writes a record with this payload, and makes it durable.
    pub(super) fn write(&mut self, payload: &Pieces, options: WalOptions) -> Result<(), WalError> {
        let sealed = record::seal(payload.slices(), Kind::Batch, self.offset, self.chain);
        if let Some(faults) = options.faults {
            faults.before_write().map_err(WalError::io("write to", &self.path))?;
        }
        let written = self.file.write_parts_at(&sealed.parts(), self.offset as u64);
        written.map_err(WalError::io("write to", &self.path))?;
        if let Some(faults) = options.faults {
            faults.before_sync();
        }
        if !options.unsafe_no_fsync {
            self.file.sync_data().map_err(WalError::io("sync", &self.path))?;
        }
        self.chain = sealed.chain;
        self.offset += record::framed_bytes(payload.size());
        if options.unsafe_no_fsync { Ok(()) } else { self.note_synced(options) }
    }

    /// Reports how far the file is synced to the fault injection, which simulates a power loss by
    /// deleting everything after that.
    pub(super) fn note_synced(&self, options: WalOptions) -> Result<(), WalError> {
        let Some(faults) = options.faults else { return Ok(()) };
        let noted = faults.synced(&self.name.file_name(), self.offset);
        noted.map_err(WalError::io("note the sync of", &self.path))
    }
}

/// Writes a copy of damaged bytes to a new file next to the segment.
pub(super) fn save_damaged_copy(
    dir: &Path,
    name: Name,
    bytes: &[u8],
    options: WalOptions,
) -> Result<PathBuf, WalError> {
    let mut number = 0u32;
    loop {
        let path = dir.join(format!("{}.{number}.broken", name.file_name()));
        match File::create_new(&path) {
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists => number += 1,
            Err(error) => return Err(WalError::io("create", &path)(error)),
            Ok(mut file) => {
                file.write_all(bytes).map_err(WalError::io("write to", &path))?;
                if !options.unsafe_no_fsync {
                    file.sync_all().map_err(WalError::io("sync", &path))?;
                }
                sync_directory(dir, options)?;
                return Ok(path);
            }
        }
    }
}

pub(super) fn sync_directory(dir: &Path, options: WalOptions) -> Result<(), WalError> {
    if options.unsafe_no_fsync {
        return Ok(());
    }
    disk::sync_directory(dir).map_err(WalError::io("sync directory", dir))
}
