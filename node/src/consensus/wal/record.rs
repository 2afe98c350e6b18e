//! The format of a record: header, payload, padding.
//!
//! ```text
//! length u32 │ kind u8 │ zero sectors u24 │ header checksum u32 │ chain checksum u32 │ payload …
//! ```
//!
//! Records begin at multiples of 16, so a header never crosses the boundary between two 512-byte
//! sectors: after a crash it is there completely or not at all. The header has its own checksum
//! (over the segment's epoch, the offset and the first eight bytes). So the length can be trusted
//! before the payload is read, and a search can find a record without knowing the previous one.
//!
//! The chain checksum covers the epoch, the previous record's chain checksum, header, payload and
//! padding. "Zero sectors" is the number of sectors of the record that contain only zeros. If there
//! are more of them on disk, a sector was never written. The padding is at least two bytes long and
//! not zero, so that one flipped byte cannot make a short last sector look unwritten.

use etcd_log::crc32c;

/// Size of a record's header.
pub(super) const HEADER_BYTES: usize = 16;
/// Records begin and end at multiples of this.
pub(super) const ALIGNMENT: usize = 16;
/// The unit that a disk writes atomically.
pub(super) const SECTOR: usize = 512;
/// Largest payload: far more than raft writes at once, and far from any overflow.
pub(super) const PAYLOAD_BYTES_MAX: usize = 1 << 30;

const PADDING_BYTES_MIN: usize = 2;
const PADDING: &[u8] = &[0xff; PADDING_BYTES_MIN + ALIGNMENT];
/// The count of zero sectors has 24 bits.
const ZERO_SECTORS_MAX: usize = (1 << 24) - 1;

/// The kind of a payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    SegmentHeader = 1,
    Batch = 2,
}

impl Kind {
    fn from_byte(byte: u8) -> Option<Self> {
        match byte {
            1 => Some(Self::SegmentHeader),
            2 => Some(Self::Batch),
            _ => None,
        }
    }
}

/// Initial values for the checksums of the next record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Chain {
    /// Random number of the segment.
    pub epoch: u64,
    /// Chain checksum of the previous record.
    pub previous: u32,
}

/// A record that matches its checksums.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Framed<'a> {
    pub kind: Kind,
    pub payload: &'a [u8],
    /// Offset of the next record.
    pub end: usize,
    /// The chain after this record.
    pub chain: Chain,
}

/// Why there is no valid record at an offset.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum RecordError {
    /// The file ends inside the header, or exactly where it would begin.
    NoRoom,
    /// The header is all zeros: the log ends here, or the header was never written.
    ZeroHeader,
    /// The header does not belong to this segment at this offset.
    BadHeader,
    /// The header is valid, but the record would extend past the end of the file.
    PastEnd,
    /// The header is valid, the rest is not.
    BadBody {
        end: usize,
        /// Whether some sector of the record is all zeros although it was written with other data.
        unwritten: bool,
    },
}

/// Size on disk of a record with this payload.
pub(super) fn framed_bytes(payload: usize) -> usize {
    (HEADER_BYTES + payload + PADDING_BYTES_MIN).next_multiple_of(ALIGNMENT)
}

/// A record that is ready to be written.
pub(super) struct Sealed<'a> {
    header: [u8; HEADER_BYTES],
    /// Payload and padding.
    body: Vec<&'a [u8]>,
    /// The chain after this record.
    pub chain: Chain,
}

impl Sealed<'_> {
    /// Its bytes, in order.
    pub(super) fn parts(&self) -> Vec<&[u8]> {
        [&[&self.header[..]], &self.body[..]].concat()
    }
}

/// Makes the record at `offset` from the parts of its payload, which together must not be larger
/// than [`PAYLOAD_BYTES_MAX`].
pub(super) fn seal<'a>(
    payload: impl IntoIterator<Item = &'a [u8]>,
    kind: Kind,
    offset: usize,
    chain: Chain,
) -> Sealed<'a> {
    let mut body: Vec<&[u8]> = payload.into_iter().collect();
    let length: usize = body.iter().map(|part| part.len()).sum();
    debug_assert!(length <= PAYLOAD_BYTES_MAX && offset.is_multiple_of(ALIGNMENT));
    body.push(&PADDING[..framed_bytes(length) - HEADER_BYTES - length]);
    let mut header = [0; HEADER_BYTES];
    header[..4].copy_from_slice(&(length as u32).to_le_bytes());
    header[4] = kind as u8;
    let zero_sectors = zero_sectors(&body, offset).min(ZERO_SECTORS_MAX) as u32;
    header[5..8].copy_from_slice(&zero_sectors.to_le_bytes()[..3]);
    let header_checksum = header_checksum(&header[..8], offset, chain.epoch);
    header[8..12].copy_from_slice(&header_checksum.to_le_bytes());
    let checksum = chain_checksum(&header, &body, chain);
    header[12..].copy_from_slice(&checksum.to_le_bytes());
    Sealed { header, body, chain: Chain { epoch: chain.epoch, previous: checksum } }
}

/// Reads the record at `offset` of a segment file's bytes.
pub(super) fn parse(bytes: &[u8], offset: usize, chain: Chain) -> Result<Framed<'_>, RecordError> {
    parse_first(bytes.get(offset..).unwrap_or_default(), offset, chain)
}

/// Reads the record at the beginning of `bytes`, which were read from `offset` of a segment.
pub(super) fn parse_first(
    bytes: &[u8],
    offset: usize,
    chain: Chain,
) -> Result<Framed<'_>, RecordError> {
    let header = bytes.get(..HEADER_BYTES).ok_or(RecordError::NoRoom)?;
    if is_zero(header) {
        return Err(RecordError::ZeroHeader);
    }
    let (kind, length) = parse_header(header, offset, chain.epoch).ok_or(RecordError::BadHeader)?;
    let end = offset + framed_bytes(length);
    let body = bytes.get(HEADER_BYTES..end - offset).ok_or(RecordError::PastEnd)?;
    let checksum = chain_checksum(header, &[body], chain);
    if header[12..16] != checksum.to_le_bytes() {
        let declared = u32::from_le_bytes([header[5], header[6], header[7], 0]) as usize;
        let unwritten = zero_sectors(&[body], offset) > declared;
        return Err(RecordError::BadBody { end, unwritten });
    }
    let payload = &body[..length];
    Ok(Framed { kind, payload, end, chain: Chain { epoch: chain.epoch, previous: checksum } })
}

/// Whether there is a valid header of this segment at `offset`, regardless of the previous record.
pub(super) fn has_header_at(bytes: &[u8], offset: usize, epoch: u64) -> bool {
    bytes
        .get(offset..offset + HEADER_BYTES)
        .is_some_and(|header| parse_header(header, offset, epoch).is_some())
}

/// Compares in chunks, because a new segment has 64 MiB of zeros, and a comparison byte by byte
/// would delay the startup noticeably.
pub(super) fn is_zero(bytes: &[u8]) -> bool {
    static ZEROS: [u8; 4096] = [0; 4096];
    bytes.chunks(ZEROS.len()).all(|piece| piece == &ZEROS[..piece.len()])
}

fn parse_header(header: &[u8], offset: usize, epoch: u64) -> Option<(Kind, usize)> {
    if header[8..12] != header_checksum(&header[..8], offset, epoch).to_le_bytes() {
        return None;
    }
    let length = u32::from_le_bytes([header[0], header[1], header[2], header[3]]) as usize;
    let kind = Kind::from_byte(header[4])?;
    (length <= PAYLOAD_BYTES_MAX).then_some((kind, length))
}

fn header_checksum(fields: &[u8], offset: usize, epoch: u64) -> u32 {
    let checksum = crc32c::crc32c(&epoch.to_le_bytes());
    let checksum = crc32c::crc32c_append(checksum, &(offset as u64).to_le_bytes());
    crc32c::crc32c_append(checksum, fields)
}

/// Covers everything except the field of the checksum itself.
fn chain_checksum(header: &[u8], body: &[&[u8]], chain: Chain) -> u32 {
    let checksum = crc32c::crc32c(&chain.epoch.to_le_bytes());
    let checksum = crc32c::crc32c_append(checksum, &chain.previous.to_le_bytes());
    let checksum = crc32c::crc32c_append(checksum, &header[..12]);
    body.iter().fold(checksum, |checksum, part| crc32c::crc32c_append(checksum, part))
}

/// The number of sectors in which the record at `offset` has only zeros. `body` is the record
/// without its header, which is never zero.
fn zero_sectors(body: &[&[u8]], offset: usize) -> usize {
    let (mut at, mut count) = (offset + HEADER_BYTES, 0);
    // Whether the sector of the byte before `at` has only zeros so far.
    let mut has_only_zeros = false;
    for mut part in body.iter().copied() {
        while !part.is_empty() {
            if at.is_multiple_of(SECTOR) {
                count += usize::from(std::mem::replace(&mut has_only_zeros, true));
            }
            let (piece, rest) = part.split_at(part.len().min(SECTOR - at % SECTOR));
            has_only_zeros = has_only_zeros && is_zero(piece);
            (at, part) = (at + piece.len(), rest);
        }
    }
    count + usize::from(has_only_zeros)
}

#[cfg(test)]
mod tests {
    use super::*;

    const CHAIN: Chain = Chain { epoch: 77, previous: 5 };

    fn sealed(payload: &[u8], offset: usize) -> (Vec<u8>, Chain) {
        let record = seal([payload], Kind::Batch, offset, CHAIN);
        ([vec![0; offset], record.parts().concat()].concat(), record.chain)
    }

    #[test]
    fn a_record_and_its_zero_sectors_do_not_depend_on_the_parts_of_its_payload() {
        let mut payload = vec![0; 3000];
        (payload[700], payload[2031]) = (1, 1);
        for offset in (0..SECTOR).step_by(ALIGNMENT) {
            let (bytes, _) = sealed(&payload, offset);
            let zeros = bytes.chunks(SECTOR).filter(|sector| is_zero(sector)).count();
            assert!(zeros >= 2 && bytes[offset + 5..][..3] == [zeros as u8, 0, 0], "at {offset}");
            for size in [1, 7, SECTOR - 1, SECTOR, SECTOR + 1, 2999] {
                let parts = payload.chunks(size).flat_map(|part| [part, &[]]);
                let record = seal(parts, Kind::Batch, offset, CHAIN);
                assert!(record.parts().concat() == bytes[offset..], "at {offset}, parts of {size}");
            }
        }
    }

    #[test]
    fn a_record_is_valid_only_at_its_own_offset() {
        let (bytes, chain) = sealed(b"payload", 48);
        let framed = parse(&bytes, 48, CHAIN).unwrap();
        assert_eq!((framed.kind, framed.payload), (Kind::Batch, &b"payload"[..]));
        assert_eq!((framed.end, framed.chain), (bytes.len(), chain));

        let moved = [&[0; 16][..], &bytes].concat();
        assert_eq!(parse(&moved, 64, CHAIN), Err(RecordError::BadHeader));
        let other_epoch = Chain { epoch: 78, ..CHAIN };
        assert_eq!(parse(&bytes, 48, other_epoch), Err(RecordError::BadHeader));
        let other_chain = Chain { previous: 6, ..CHAIN };
        let error = RecordError::BadBody { end: bytes.len(), unwritten: false };
        assert_eq!(parse(&bytes, 48, other_chain), Err(error));
    }

    #[test]
    fn a_lost_sector_is_detected_in_a_payload_with_zero_sectors() {
        let mut payload = vec![7; 4000];
        payload[1000..2500].fill(0);
        let (bytes, _) = sealed(&payload, 16);
        for sector in (SECTOR..bytes.len()).step_by(SECTOR) {
            let mut lost = bytes.clone();
            let end = (sector + SECTOR).min(lost.len());
            if is_zero(&lost[sector..end]) {
                continue;
            }
            lost[sector..end].fill(0);
            let error = RecordError::BadBody { end: bytes.len(), unwritten: true };
            assert_eq!(parse(&lost, 16, CHAIN), Err(error), "sector at {sector}");
        }
        let mut flipped = bytes.clone();
        flipped[1500] ^= 1;
        let error = RecordError::BadBody { end: bytes.len(), unwritten: false };
        assert_eq!(parse(&flipped, 16, CHAIN), Err(error), "its zero sectors are no excuse");
    }

    #[test]
    fn no_flipped_byte_makes_the_last_sector_look_unwritten() {
        for length in SECTOR - 40..SECTOR + 40 {
            let (bytes, _) = sealed(&vec![0; length], 0);
            for at in HEADER_BYTES..bytes.len() {
                let mut flipped = bytes.clone();
                flipped[at] ^= 0xff;
                let error = RecordError::BadBody { end: bytes.len(), unwritten: false };
                assert_eq!(parse(&flipped, 0, CHAIN), Err(error), "length {length}, byte {at}");
            }
        }
    }
}
