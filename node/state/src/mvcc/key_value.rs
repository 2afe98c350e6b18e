//! One version of a key, kept in the form in which clients receive it.
//!
//! The current version of every key is in memory, so its size decides how much memory a member
//! needs. It is stored as an encoded `mvccpb.KeyValue`: one allocation, which is copied straight
//! into range responses and watch events.
//!
//! # Invariant
//! The bytes are exactly those that prost writes: the fields in the order of their numbers, without
//! those that are empty or zero. Only [`Fields::pack`] creates them.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use prost::encoding::encoded_len_varint;
use proto::mvccpb;

// The first byte of each field: its number and its wire type.
const KEY: u8 = 1 << 3 | 2;
const CREATE_REVISION: u8 = 2 << 3;
const MOD_REVISION: u8 = 3 << 3;
const VERSION: u8 = 4 << 3;
const VALUE: u8 = 5 << 3 | 2;
const LEASE: u8 = 6 << 3;

/// One version of a key. Clones share it.
#[derive(Clone, PartialEq, Eq)]
pub struct KeyValue(Arc<[u8]>);

/// The contents of a [`KeyValue`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Fields<'a> {
    pub key: &'a [u8],
    /// Main revision of the put that created this generation.
    pub create_revision: i64,
    /// Main revision of this version.
    pub mod_revision: i64,
    /// Number of puts in this generation, from 1.
    pub version: i64,
    pub value: &'a [u8],
    /// The lease that the key is attached to; 0 for none.
    pub lease: i64,
}

impl KeyValue {
    /// The key; faster than [`KeyValue::fields`].
    #[inline]
    pub fn key(&self) -> &[u8] {
        take_bytes(KEY, &mut &self.0[..])
    }

    pub fn fields(&self) -> Fields<'_> {
        let rest = &mut &self.0[..];
        Fields {
            key: take_bytes(KEY, rest),
            create_revision: take_number(CREATE_REVISION, rest),
            mod_revision: take_number(MOD_REVISION, rest),
            version: take_number(VERSION, rest),
            value: take_bytes(VALUE, rest),
            lease: take_number(LEASE, rest),
        }
    }

    /// The bytes of the protobuf message.
    pub fn encoded(&self) -> &[u8] {
        &self.0
    }

    /// The same bytes, for a response that outlives this version.
    pub fn shared(&self) -> Bytes {
        Bytes::from_owner(self.0.clone())
    }

    /// Converts to the protobuf type, which shares key and value.
    pub fn to_proto(&self) -> mvccpb::KeyValue {
        let Fields { key, create_revision, mod_revision, version, value, lease } = self.fields();
        let shared = self.shared();
        let (key, value) = (shared.slice_ref(key), shared.slice_ref(value));
        mvccpb::KeyValue { key, create_revision, mod_revision, version, value, lease }
    }

    /// The same version with an empty value.
    pub fn without_value(&self) -> Self {
        match self.fields() {
            Fields { value: [], .. } => self.clone(),
            fields => Fields { value: &[], ..fields }.pack(),
        }
    }
}

impl From<&mvccpb::KeyValue> for KeyValue {
    fn from(kv: &mvccpb::KeyValue) -> Self {
        let mvccpb::KeyValue { ref key, create_revision, mod_revision, version, ref value, lease } =
            *kv;
        Fields { key, create_revision, mod_revision, version, value, lease }.pack()
    }
}

impl fmt::Debug for KeyValue {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.fields().fmt(formatter)
    }
}

impl Fields<'_> {
    /// Copies the fields into a new version.
    pub fn pack(&self) -> KeyValue {
        // A field is its first byte, a number, and for key and value that many bytes.
        let fields: [(u8, u64, &[u8]); 6] = [
            (KEY, self.key.len() as u64, self.key),
            (CREATE_REVISION, self.create_revision as u64, &[]),
            (MOD_REVISION, self.mod_revision as u64, &[]),
            (VERSION, self.version as u64, &[]),
            (VALUE, self.value.len() as u64, self.value),
            (LEASE, self.lease as u64, &[]),
        ];
        let present = fields.iter().filter(|(_, number, _)| *number != 0);
        let sizes =
            present.clone().map(|(_, number, bytes)| 1 + encoded_len_varint(*number) + bytes.len());
        // Written in place: a vector would be copied once more.
        let mut packed: Arc<[u8]> = std::iter::repeat_n(0, sizes.sum()).collect();
        let (out, mut at) = (Arc::make_mut(&mut packed), 0);
        for (first, number, bytes) in present {
            put_head(*first, *number, |byte| {
                out[at] = byte;
                at += 1;
            });
            out[at..][..bytes.len()].copy_from_slice(bytes);
            at += bytes.len();
        }
        KeyValue(packed)
    }
}

/// Appends a protobuf field: its first byte, a varint and further bytes. prost's functions would
/// copy a slice for each byte of the varint.
#[inline]
pub fn put_field(first: u8, number: u64, bytes: &[u8], out: &mut Vec<u8>) {
    put_head(first, number, |byte| out.push(byte));
    crate::copy::append(out, bytes);
}

/// The size of a protobuf field with `length` bytes.
#[inline]
pub fn field_len(length: usize) -> usize {
    1 + encoded_len_varint(length as u64) + length
}

fn put_head(first: u8, mut number: u64, mut put: impl FnMut(u8)) {
    put(first);
    while number >= 0x80 {
        put(number as u8 | 0x80);
        number >>= 7;
    }
    put(number as u8);
}

/// Takes the next field's number off `rest`; 0 if that field does not begin with `first`.
#[inline]
fn take_number(first: u8, rest: &mut &[u8]) -> i64 {
    let Some(after) = rest.strip_prefix(&[first]) else { return 0 };
    *rest = after;
    let (mut number, mut shift) = (0, 0);
    while let Some(byte) = rest.split_off_first() {
        number |= i64::from(byte & 0x7f) << shift;
        shift += 7;
        if *byte < 0x80 {
            break;
        }
    }
    number
}

#[inline]
fn take_bytes<'a>(first: u8, rest: &mut &'a [u8]) -> &'a [u8] {
    let length = take_number(first, rest) as usize;
    rest.split_off(..length).unwrap_or_default()
}

#[cfg(test)]
pub(super) mod tests {
    use proptest::collection::vec;
    use proptest::prelude::*;
    use prost::Message as _;

    use super::*;

    pub fn any_version() -> impl Strategy<Value = mvccpb::KeyValue> {
        let numbers = prop::array::uniform4(prop_oneof![Just(0), 0..300_i64, any::<i64>()]);
        let bytes = || prop_oneof![vec(any::<u8>(), 0..3), vec(any::<u8>(), 0..200)];
        (bytes(), bytes(), numbers).prop_map(
            |(key, value, [create_revision, mod_revision, version, lease])| {
                let (key, value) = (key.into(), value.into());
                mvccpb::KeyValue { key, value, create_revision, mod_revision, version, lease }
            },
        )
    }

    proptest! {
        #[test]
        fn the_bytes_are_those_of_prost_and_give_the_fields_back(kv in any_version()) {
            let packed = KeyValue::from(&kv);
            prop_assert_eq!(packed.encoded(), kv.encode_to_vec());
            prop_assert_eq!(packed.key(), &kv.key);
            prop_assert_eq!(packed.to_proto(), kv);
        }
    }
}
