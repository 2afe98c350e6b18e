//! Finds the records that are still intact in a damaged segment.
//!
//! A record carries the checksum of the log up to itself. So it can be verified with the record before
//! it alone, and only the first record after a damaged place is lost with it.
//!
//! Invariant: every record that is reported has a correct checksum.

use bytes::Bytes;
use prost::Message;

use crate::record::{self, Record, WORD};
use crate::{Entry, HardState, SnapshotMarker, crc32c};

/// Data that only looks like records is hashed at most so many times over.
const PASSES_MAX: usize = 8;

/// A part of a damaged segment.
#[derive(Debug)]
pub enum Remnant {
    Entry(Entry),
    State(HardState),
    Snapshot(SnapshotMarker),
    /// Records may be missing here.
    Damage,
}

/// The record at an offset, and the offset after it.
fn record_at(bytes: &Bytes, offset: usize) -> Option<(Record, usize)> {
    let word = u64::from_le_bytes(*bytes.get(offset..)?.first_chunk()?);
    let (length, size) = record::lengths(word);
    let start = offset + WORD;
    if length == 0 || !size.is_multiple_of(WORD as u64) || size > (bytes.len() - start) as u64 {
        return None;
    }
    let record = Record::decode(bytes.slice(start..start + length as usize)).ok()?;
    Some((record, start + size as usize))
}

fn remnant(record: Record) -> Option<Remnant> {
    let decoded = match record.kind {
        record::ENTRY => Entry::decode(record.data).map(Remnant::Entry),
        record::STATE => HardState::decode(record.data).map(Remnant::State),
        record::SNAPSHOT => SnapshotMarker::decode(record.data).map(Remnant::Snapshot),
        record::CHECKSUM | record::METADATA => return None,
        _ => Ok(Remnant::Damage),
    };
    Some(decoded.unwrap_or(Remnant::Damage))
}

/// Passes what is left of a segment to `visit`, in order. `bytes` begin at a multiple of eight.
pub fn remains(bytes: &Bytes, visit: &mut dyn FnMut(Remnant)) {
    let end = record::without_trailing_zeros(bytes).len();
    let mut hashable = PASSES_MAX * bytes.len();
    let mut continues = |chain: u32, record: &Record| {
        hashable = hashable.saturating_sub(record.data.len());
        hashable > 0 && crc32c::crc32c_append(chain, &record.data) == record.checksum
    };
    let (mut offset, mut chain) = (0, None);
    while offset < end {
        let found = record_at(bytes, offset);
        let is_intact = match (&found, chain) {
            (Some((record, _)), Some(chain)) => continues(chain, record),
            (Some((record, _)), None) => offset == 0 && record.kind == record::CHECKSUM,
            (None, _) => false,
        };
        if !is_intact && (chain.take().is_some() || offset == 0) {
            visit(Remnant::Damage);
        }
        offset += WORD;
        let Some((record, after)) = found else { continue };
        let leads_on = is_intact
            || record_at(bytes, after).is_some_and(|(next, _)| continues(record.checksum, &next));
        if leads_on {
            (offset, chain) = (after, Some(record.checksum));
        }
        if is_intact && let Some(remnant) = remnant(record) {
            visit(remnant);
        }
    }
    if end == 0 {
        visit(Remnant::Damage);
    }
}
