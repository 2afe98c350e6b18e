//! The result of a range request, and its encoding as a `RangeResponse`.
//!
//! Building the protobuf type takes an allocation and several atomic operations for each key, which
//! is more work than the encoding itself. So a result can be encoded from the stored versions.
//!
//! # Invariant
//! [`RangeResult::encode`] writes the same bytes as prost does for [`RangeResult::to_proto`].

use std::sync::Arc;

use bytes::Bytes;
use prost::Message as _;
use prost::encoding::{WireType, encoded_len_varint};
use proto::etcdserverpb::RangeResponse;

use super::KeyValue;

/// The number of the field `RangeResponse.kvs`.
const KVS: u8 = 2;

/// The versions that a range request returns, in their final order.
#[derive(Debug)]
pub struct RangeResult {
    pub(super) versions: Vec<Arc<KeyValue>>,
    pub(super) more: bool,
    pub(super) count: i64,
    pub(super) keys_only: bool,
}

impl RangeResult {
    /// The response, without its header.
    pub fn to_proto(&self) -> RangeResponse {
        let kvs = self.versions.iter().map(|version| {
            let mut kv = version.to_proto();
            if self.keys_only {
                kv.value = Bytes::new();
            }
            kv
        });
        RangeResponse { kvs: kvs.collect(), ..self.totals() }
    }

    /// The number of bytes that [`RangeResult::encode`] writes.
    pub fn encoded_len(&self) -> usize {
        let versions = self.versions.iter().map(|version| field_len(self.version_len(version)));
        versions.sum::<usize>() + self.totals().encoded_len()
    }

    /// Appends all fields of the response that follow its header.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for version in &self.versions {
            begin_field(KVS, self.version_len(version), out);
            put_bytes(1, &version.key, out);
            put_number(2, version.create_revision, out);
            put_number(3, version.mod_revision, out);
            put_number(4, version.version, out);
            put_bytes(5, self.value(version), out);
            put_number(6, version.lease, out);
        }
        self.totals().encode_raw(out);
    }

    fn totals(&self) -> RangeResponse {
        RangeResponse { more: self.more, count: self.count, ..RangeResponse::default() }
    }

    fn value<'a>(&self, version: &'a KeyValue) -> &'a [u8] {
        if self.keys_only { &[] } else { &version.value }
    }

    fn version_len(&self, kv: &KeyValue) -> usize {
        let bytes = |bytes: &[u8]| if bytes.is_empty() { 0 } else { field_len(bytes.len()) };
        let number = |number| if number == 0 { 0 } else { 1 + encoded_len_varint(number as u64) };
        let numbers = [kv.create_revision, kv.mod_revision, kv.version, kv.lease].map(number);
        bytes(&kv.key) + bytes(self.value(kv)) + numbers.iter().sum::<usize>()
    }
}

/// The size of a field with `length` bytes. All field numbers here take one byte.
fn field_len(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

fn begin_field(field: u8, length: usize, out: &mut Vec<u8>) {
    put_field(field, WireType::LengthDelimited, length as u64, out);
}

/// Appends a field's key and a varint. prost's functions copy a slice for each byte.
fn put_field(field: u8, kind: WireType, mut number: u64, out: &mut Vec<u8>) {
    out.push(field << 3 | kind as u8);
    while number >= 0x80 {
        out.push(number as u8 | 0x80);
        number >>= 7;
    }
    out.push(number as u8);
}

fn put_bytes(field: u8, bytes: &[u8], out: &mut Vec<u8>) {
    if !bytes.is_empty() {
        begin_field(field, bytes.len(), out);
        out.extend_from_slice(bytes);
    }
}

fn put_number(field: u8, number: i64, out: &mut Vec<u8>) {
    if number != 0 {
        put_field(field, WireType::Varint, number as u64, out);
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;

    fn any_version() -> impl Strategy<Value = Arc<KeyValue>> {
        let numbers = prop::array::uniform4(prop_oneof![Just(0), 0..300_i64, any::<i64>()]);
        (vec(any::<u8>(), 0..4), vec(any::<u8>(), 0..200), numbers).prop_map(
            |(key, value, [create_revision, mod_revision, version, lease])| {
                let (key, value) = (key.into(), value.into());
                Arc::new(KeyValue { key, value, create_revision, mod_revision, version, lease })
            },
        )
    }

    proptest! {
        #[test]
        fn the_encoding_is_that_of_prost(
            versions in vec(any_version(), 0..4), more: bool, count in 0..300_i64, keys_only: bool
        ) {
            let result = RangeResult { versions, more, count, keys_only };
            let mut bytes = Vec::new();
            result.encode(&mut bytes);
            prop_assert_eq!(bytes.len(), result.encoded_len());
            prop_assert_eq!(bytes, result.to_proto().encode_to_vec());
        }
    }
}
