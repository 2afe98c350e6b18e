//! Format of sled's keys and values.
//!
//! A *cell* is one sled entry. Records are stored in runs (see `run`), one cell for each. A meta
//! row that is larger than a cell is split into a head and numbered parts.
//!
//! | key | value |
//! |---|---|
//! | `r` main sub | the run that ends at this revision: its records, or the index of its file |
//! | `s` table length key part | head or part of a meta row |
//! | `m` | the applied position |
//!
//! # Invariants
//! Every value starts with a CRC32C over its key and the rest of the value. So a flipped bit is
//! detected, and so is a value under the wrong key. No value in sled exceeds [`CELL_LIMIT`]: it merges
//! up to twenty entries in a page, and moves pages of more than 128 KiB to blob files, which it never
//! syncs.

use etcd_log::crc32c;

use crate::state::mvcc::Revision;

/// Largest sled value. 22 of them with their keys fit into sled's limit of 128 KiB per page.
pub(super) const CELL_LIMIT: usize = 5632;
/// Longest key of a meta row.
pub(super) const ROW_KEY_LIMIT: usize = 1024;

/// The key of the applied position.
pub(super) const MARK_KEY: &[u8] = b"m";
/// First byte of the keys of records.
pub(super) const RECORDS: u8 = b'r';
/// First byte of the keys of meta rows.
pub(super) const ROWS: u8 = b's';

const HEADER: usize = 5;
/// Largest contents of a cell. Part of the format: a larger block of a file is a single record.
pub(super) const BODY_LIMIT: usize = CELL_LIMIT - HEADER;
const LENGTH: usize = 8;

/// The kind of a cell's contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Block = 1,
    Head = 2,
    Part = 3,
    Whole = 4,
    InFile = 5,
}

/// A sled key and its new value; `None` removes the key.
pub(super) type Write = (Vec<u8>, Option<Vec<u8>>);

/// The key of the cell whose last record is `revision`.
pub(super) fn record_key(revision: Revision) -> [u8; 17] {
    let mut key = [0; 17];
    key[0] = RECORDS;
    key[1..9].copy_from_slice(&revision.main.to_be_bytes());
    key[9..].copy_from_slice(&revision.sub.to_be_bytes());
    key
}

/// The revision in a [`record_key`].
pub(super) fn parse_record_key(key: &[u8]) -> Option<Revision> {
    let (main, sub) = key.strip_prefix(&[RECORDS])?.split_first_chunk()?;
    Some(Revision::new(i64::from_be_bytes(*main), i64::from_be_bytes(sub.try_into().ok()?)))
}

/// The key of a meta row, without the part number.
pub(super) fn row_key(table: u8, key: &[u8]) -> Vec<u8> {
    let mut out = Vec::with_capacity(key.len() + 8);
    out.extend_from_slice(&[ROWS, table]);
    out.extend_from_slice(&(key.len() as u16).to_be_bytes());
    out.extend_from_slice(key);
    out
}

/// Table and key of a meta row, from the key of its cell.
pub(super) fn parse_row_key(cell_key: &[u8]) -> Option<(u8, Vec<u8>)> {
    let table = *cell_key.get(1)?;
    let length = usize::from(u16::from_be_bytes(cell_key.get(2..4)?.try_into().ok()?));
    let rest = cell_key.get(4..)?;
    (rest.len() == length + 4).then(|| (table, rest[..length].to_vec()))
}

/// `key` with the number of a part.
pub(super) fn part_key(key: &[u8], part: u32) -> Vec<u8> {
    [key, &part.to_be_bytes()].concat()
}

/// The value to store under `key`, with its checksum.
pub(super) fn seal(key: &[u8], kind: Kind, body: &[&[u8]]) -> Vec<u8> {
    let mut value = Vec::with_capacity(HEADER + body.iter().map(|part| part.len()).sum::<usize>());
    value.extend_from_slice(&[0, 0, 0, 0, kind as u8]);
    for part in body {
        value.extend_from_slice(part);
    }
    let crc = crc32c::crc32c_append(crc32c::crc32c(key), &value[4..]);
    value[..4].copy_from_slice(&crc.to_le_bytes());
    value
}

/// Verifies the checksum of a stored value, and returns its kind and contents.
pub(super) fn unseal<'a>(key: &[u8], value: &'a [u8]) -> Result<(Kind, &'a [u8]), String> {
    let (crc, rest) = value.split_first_chunk::<4>().ok_or("a stored value is too short")?;
    let (kind, body) = rest.split_first().ok_or("a stored value is too short")?;
    if u32::from_le_bytes(*crc) != crc32c::crc32c_append(crc32c::crc32c(key), rest) {
        return Err("a stored value does not match its checksum".into());
    }
    let kind = match kind {
        1 => Kind::Block,
        2 => Kind::Head,
        3 => Kind::Part,
        4 => Kind::Whole,
        5 => Kind::InFile,
        other => return Err(format!("a stored value is of the unknown kind {other}")),
    };
    Ok((kind, body))
}

/// Splits `value` into a head and parts, under `stem` + 0, 1, …; returns the number of cells.
pub(super) fn split_value(stem: &[u8], value: &[u8], out: &mut Vec<Write>) -> u32 {
    let head_key = &part_key(stem, 0);
    let (first, mut rest) = value.split_at(value.len().min(BODY_LIMIT - LENGTH));
    let length = (value.len() as u64).to_le_bytes();
    out.push((head_key.to_vec(), Some(seal(head_key, Kind::Head, &[&length, first]))));
    let mut parts = 1;
    while !rest.is_empty() {
        let (chunk, left) = rest.split_at(rest.len().min(BODY_LIMIT));
        let key = part_key(stem, parts);
        let sealed = seal(&key, Kind::Part, &[chunk]);
        out.push((key, Some(sealed)));
        rest = left;
        parts += 1;
    }
    parts
}

/// Reassembles a value from the cells that [`split_value`] made.
pub(super) struct Reassembly {
    stem: Vec<u8>,
    total: u64,
    bytes: Vec<u8>,
    parts: u32,
}

impl Reassembly {
    /// Starts with the contents of the head. `stem` is the key to which the numbers of the parts
    /// are added.
    pub(super) fn begin(stem: &[u8], head: &[u8]) -> Result<Self, String> {
        let (length, first) =
            head.split_first_chunk::<LENGTH>().ok_or("the head of a large value is too short")?;
        let total = u64::from_le_bytes(*length);
        Ok(Self { stem: stem.to_vec(), total, bytes: first.to_vec(), parts: 1 })
    }

    /// Whether all bytes are present.
    pub(super) fn is_complete(&self) -> bool {
        self.bytes.len() as u64 == self.total
    }

    /// Adds the next cell, which must be the next part of this value.
    pub(super) fn push(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        if key != part_key(&self.stem, self.parts) {
            return Err("a part of a large value is missing".into());
        }
        let (kind, body) = unseal(key, value)?;
        if kind != Kind::Part || self.bytes.len() as u64 + body.len() as u64 > self.total {
            return Err("a part of a large value does not fit its head".into());
        }
        self.bytes.extend_from_slice(body);
        self.parts += 1;
        Ok(())
    }

    /// The value and the number of cells it took.
    pub(super) fn finish(self) -> (Vec<u8>, u32) {
        (self.bytes, self.parts)
    }
}

/// What a cell of a meta row adds to the digest of all rows: a hash of its checksum.
pub(super) fn row_digest(value: &[u8]) -> u64 {
    value.first_chunk().map_or(0, |crc| hash(1 << 32 | u64::from(u32::from_le_bytes(*crc))))
}

fn hash(number: u64) -> u64 {
    let product = u128::from(number) * 0x9e37_79b9_7f4a_7c15;
    product as u64 ^ (product >> 64) as u64
}

/// Checksums of the stored records. They are written atomically with the applied position, so that
/// loading detects missing and duplicated records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(in crate::storage) struct Checksums {
    /// Number of records.
    pub count: u64,
    /// Total encoded size.
    pub bytes: u64,
    /// Wrapping sum of the hashes of the revisions, independent of their order.
    pub digest: u64,
}

impl Checksums {
    /// The checksums of one record of this encoded size. Its block has a checksum of the contents.
    pub fn of(revision: Revision, bytes: usize) -> Self {
        let digest = hash(hash(revision.main as u64) ^ revision.sub as u64);
        Self { count: 1, bytes: bytes as u64, digest }
    }

    pub fn add(&mut self, other: Self) {
        self.count = self.count.wrapping_add(other.count);
        self.bytes = self.bytes.wrapping_add(other.bytes);
        self.digest = self.digest.wrapping_add(other.digest);
    }

    pub(super) fn subtract(&mut self, other: Self) {
        self.count = self.count.wrapping_sub(other.count);
        self.bytes = self.bytes.wrapping_sub(other.bytes);
        self.digest = self.digest.wrapping_sub(other.digest);
    }
}
