//! The result of a range request, and its encoding as a `RangeResponse`.
//!
//! Building the protobuf type takes an allocation and several atomic operations for each key, which
//! is more work than the encoding itself. So a result can be encoded from the stored versions.
//!
//! # Invariant
//! [`RangeResult::encode`] writes the same bytes as prost does for [`RangeResult::to_proto`].

use prost::Message as _;
use proto::etcdserverpb::RangeResponse;

use super::key_value::{KeyValue, field_len, put_field};

/// The first byte of the field `RangeResponse.kvs`: its number and its wire type.
const KVS: u8 = 2 << 3 | 2;

/// The versions that a range request returns, in their final order.
#[derive(Debug)]
pub struct RangeResult {
    pub(super) versions: Vec<KeyValue>,
    pub(super) more: bool,
    pub(super) count: i64,
}

impl RangeResult {
    /// The response, without its header.
    pub fn to_proto(&self) -> RangeResponse {
        let kvs = self.versions.iter().map(KeyValue::to_proto);
        RangeResponse { kvs: kvs.collect(), ..self.totals() }
    }

    /// The number of bytes that [`RangeResult::encode`] writes.
    pub fn encoded_len(&self) -> usize {
        let versions = self.versions.iter().map(|version| field_len(version.encoded().len()));
        versions.sum::<usize>() + self.totals().encoded_len()
    }

    /// Appends all fields of the response that follow its header.
    pub fn encode(&self, out: &mut Vec<u8>) {
        for bytes in self.versions.iter().map(KeyValue::encoded) {
            put_field(KVS, bytes.len() as u64, bytes, out);
        }
        self.totals().encode_raw(out);
    }

    fn totals(&self) -> RangeResponse {
        RangeResponse { more: self.more, count: self.count, ..RangeResponse::default() }
    }
}

#[cfg(test)]
mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;

    use super::*;
    use crate::mvcc::key_value::tests::any_version;

    proptest! {
        #[test]
        fn the_encoding_is_that_of_prost(
            versions in vec(any_version(), 0..4), more: bool, count in 0..300_i64
        ) {
            let versions = versions.iter().map(KeyValue::from).collect();
            let result = RangeResult { versions, more, count };
            let mut bytes = Vec::new();
            result.encode(&mut bytes);
            prop_assert_eq!(bytes.len(), result.encoded_len());
            prop_assert_eq!(bytes, result.to_proto().encode_to_vec());
        }
    }
}
