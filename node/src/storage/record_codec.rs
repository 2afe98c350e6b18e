//! The stored format of one revision of a key.
//!
//! Snapshots and the applied state both use it. The format is self-delimiting, so records can be
//! concatenated. Decoded keys and values are copies, so a record does not keep the buffer it was
//! read from in memory. There is no checksum here: the surrounding block or stored value has one.

use std::sync::Arc;

pub use super::codec::CodecError;
use super::codec::{Decoder, put_bytes, put_number, put_signed};
use crate::state::copy;
use crate::state::mvcc::{Fields, KeyValue, Record, RecordKind, Revision};

const PUT: u8 = 1;
const TOMBSTONE: u8 = 2;

/// Whether the index of keys can hold this revision.
pub(crate) fn is_in_range(revision: Revision) -> bool {
    revision.main >= 0 && (0..1 << 31).contains(&revision.sub)
}

/// Appends `record` to `out`.
pub fn encode(record: &Record, out: &mut Vec<u8>) {
    let value = encode_head(record.into(), out);
    copy::append(out, value);
}

/// Appends all of `record` but its last bytes, those of its value, and returns them.
pub fn encode_head<'a>(record: RecordView<'a>, out: &mut Vec<u8>) -> &'a [u8] {
    match record.put() {
        Some(kv) => {
            out.push(PUT);
            put_signed(out, record.revision.main);
            put_signed(out, record.revision.sub);
            put_bytes(out, kv.key);
            put_signed(out, kv.create_revision);
            put_signed(out, kv.mod_revision);
            put_signed(out, kv.version);
            // Lease numbers are random 64-bit numbers, so a varint would not save anything.
            out.extend_from_slice(&kv.lease.to_le_bytes());
            put_number(out, kv.value.len() as u64);
            kv.value
        }
        None => {
            out.push(TOMBSTONE);
            put_signed(out, record.revision.main);
            put_signed(out, record.revision.sub);
            put_bytes(out, record.key());
            &[]
        }
    }
}

/// A record that borrows its key and value, from the encoded bytes or from a [`Record`].
#[derive(Clone, Copy)]
pub struct RecordView<'a> {
    pub revision: Revision,
    kind: KindView<'a>,
}

#[derive(Clone, Copy)]
enum KindView<'a> {
    Put(Fields<'a>),
    SharedPut(&'a KeyValue),
    Tombstone(&'a [u8]),
}

impl<'a> From<&'a Record> for RecordView<'a> {
    fn from(record: &'a Record) -> Self {
        let kind = match &record.kind {
            RecordKind::Put(version) => KindView::SharedPut(version),
            RecordKind::Tombstone(key) => KindView::Tombstone(key),
        };
        Self { revision: record.revision, kind }
    }
}

impl<'a> RecordView<'a> {
    pub fn key(&self) -> &'a [u8] {
        match self.kind {
            KindView::Put(Fields { key, .. }) | KindView::Tombstone(key) => key,
            KindView::SharedPut(version) => version.key(),
        }
    }

    /// `None` for a tombstone.
    pub fn put(&self) -> Option<Fields<'a>> {
        match self.kind {
            KindView::Put(fields) => Some(fields),
            KindView::SharedPut(version) => Some(version.fields()),
            KindView::Tombstone(_) => None,
        }
    }

    /// Copies key and value, unless they can be shared.
    pub fn to_record(self) -> Record {
        let kind = match self.kind {
            KindView::Put(fields) => RecordKind::Put(fields.pack()),
            KindView::SharedPut(version) => RecordKind::Put(version.clone()),
            KindView::Tombstone(key) => RecordKind::Tombstone(Arc::from(key)),
        };
        Record { revision: self.revision, kind }
    }
}

/// Decodes one record from the front of `bytes`, and returns the number of bytes it took.
pub fn decode(bytes: &[u8]) -> Result<(Record, usize), CodecError> {
    view(bytes).map(|(record, length)| (record.to_record(), length))
}

/// Like [`decode`], without a copy.
pub fn view(bytes: &[u8]) -> Result<(RecordView<'_>, usize), CodecError> {
    let mut decoder = Decoder::new(bytes);
    let tag = decoder.byte()?;
    if tag != PUT && tag != TOMBSTONE {
        return Err(CodecError::UnknownTag(tag));
    }
    let revision = Revision::new(decoder.signed()?, decoder.signed()?);
    if !is_in_range(revision) {
        return Err(CodecError::OutOfRange);
    }
    let key = decoder.bytes()?;
    let kind = if tag == PUT {
        let create_revision = decoder.signed()?;
        let mod_revision = decoder.signed()?;
        let version = decoder.signed()?;
        let mut lease = [0; 8];
        lease.copy_from_slice(decoder.slice(8)?);
        let lease = i64::from_le_bytes(lease);
        let value = decoder.bytes()?;
        KindView::Put(Fields { key, value, create_revision, mod_revision, version, lease })
    } else {
        KindView::Tombstone(key)
    };
    Ok((RecordView { revision, kind }, decoder.position()))
}

#[cfg(test)]
pub(crate) mod tests {
    use super::*;
    use proptest::prelude::*;

    /// Any record, with a value of up to `value_size` bytes.
    pub(crate) fn any_record(value_size: usize) -> impl Strategy<Value = Record> {
        let put = (
            prop::collection::vec(any::<u8>(), 0..40),
            prop::collection::vec(any::<u8>(), 0..=value_size),
            any::<[i64; 4]>(),
        )
            .prop_map(|(key, value, [create_revision, mod_revision, version, lease])| {
                let (key, value) = (&key[..], &value[..]);
                let kv = Fields { key, value, create_revision, mod_revision, version, lease };
                RecordKind::Put(kv.pack())
            });
        let tombstone = prop::collection::vec(any::<u8>(), 0..40)
            .prop_map(|key| RecordKind::Tombstone(Arc::from(key)));
        (0..=i64::MAX, 0..1i64 << 31, prop_oneof![put, tombstone])
            .prop_map(|(main, sub, kind)| Record { revision: Revision::new(main, sub), kind })
    }

    proptest! {
        #[test]
        fn concatenated_records_are_decoded(
            records in prop::collection::vec(any_record(300), 0..6)
        ) {
            let mut bytes = Vec::new();
            records.iter().for_each(|record| encode(record, &mut bytes));
            let mut rest = &bytes[..];
            for record in &records {
                let (decoded, length) = decode(rest).unwrap();
                prop_assert_eq!(&decoded, record);
                rest = &rest[length..];
            }
            prop_assert!(rest.is_empty());
        }

        #[test]
        fn a_cut_record_is_refused(record in any_record(60)) {
            let mut bytes = Vec::new();
            encode(&record, &mut bytes);
            for cut in 0..bytes.len() {
                prop_assert_eq!(decode(&bytes[..cut]), Err(CodecError::Truncated));
            }
        }
    }
}
