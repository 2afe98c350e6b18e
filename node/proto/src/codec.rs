//! The gRPC codec of all services: prost's codec with smaller buffers and a size check of
//! transactions.
//!
//! - Buffers start small, because most streams are idle. tonic's default of two buffers of 8 kB
//!   accounted for most of a watch stream's memory.
//! - The operations of a transaction are counted before it is decoded. An empty operation takes two
//!   bytes on the wire and 150 in memory, so decoding a request of 2 MB could allocate 150 MB and
//!   block its thread before etcd's limit of operations is checked.

use std::any::TypeId;
use std::marker::PhantomData;

use bytes::{Buf as _, BufMut as _, Bytes};
use prost::Message;
use prost::encoding::{WireType, decode_key, decode_varint};
use tonic::Status;
use tonic::codec::{
    BufferSettings, Codec as TonicCodec, DecodeBuf, Decoder as TonicDecoder, EncodeBuf, Encoder,
};
use tonic_prost::{ProstCodec, ProstEncoder};

use crate::etcdserverpb::TxnRequest;

/// Initial size of a stream's buffers, which grow with the messages.
const BUFFER_BYTES: usize = 1 << 10;
/// The most bytes that are written at once; tonic's default.
const YIELD_BYTES: usize = 32 << 10;
/// The most conditions and operations in a transaction, including nested ones. A request of etcd's
/// default maximum size has room for about as many non-empty ones.
const TXN_ENTRIES_MAX: usize = 100_000;
/// Operations nested deeper are not counted here; such transactions are refused after decoding.
const TXN_DEPTH: usize = 16;

fn buffers() -> BufferSettings {
    BufferSettings::new(BUFFER_BYTES, YIELD_BYTES)
}

/// The codec for messages of the types `T` (encoded) and `U` (decoded).
pub struct Codec<T, U>(PhantomData<(T, U)>);

impl<T, U> Default for Codec<T, U> {
    fn default() -> Self {
        Self(PhantomData)
    }
}

impl<T, U> TonicCodec for Codec<T, U>
where
    T: Message + Send + 'static,
    U: Message + Default + Send + 'static,
{
    type Encode = T;
    type Decode = U;
    type Encoder = ProstEncoder<T>;
    type Decoder = Decoder<U>;

    fn encoder(&mut self) -> Self::Encoder {
        ProstCodec::<T, U>::raw_encoder(buffers())
    }

    fn decoder(&mut self) -> Self::Decoder {
        Decoder(PhantomData)
    }
}

/// Decodes messages of the type `U`.
pub struct Decoder<U>(PhantomData<U>);

impl<U: Message + Default + 'static> TonicDecoder for Decoder<U> {
    type Item = U;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<U>, Status> {
        decode(buffer.copy_to_bytes(buffer.remaining())).map(Some)
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

/// Passes messages through as encoded bytes, so that fields of later etcd versions are preserved.
#[derive(Clone, Copy, Debug, Default)]
pub struct BytesCodec;

impl TonicCodec for BytesCodec {
    type Encode = Bytes;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn encode(&mut self, message: Bytes, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put(message);
        Ok(())
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

impl TonicDecoder for BytesCodec {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }

    fn buffer_settings(&self) -> BufferSettings {
        buffers()
    }
}

/// Decodes one message; its `bytes` fields share `encoded`. Malformed bytes are an internal error,
/// as gRPC prescribes.
pub fn decode<U: Message + Default + 'static>(encoded: Bytes) -> Result<U, Status> {
    if TypeId::of::<U>() == TypeId::of::<TxnRequest>() {
        let mut left = TXN_ENTRIES_MAX;
        if encoded.len() > left && !has_few_entries(&encoded, &mut left, TXN_DEPTH) {
            return Err(Status::invalid_argument("etcdserver: too many operations in txn request"));
        }
    }
    U::decode(encoded).map_err(malformed)
}

fn malformed(error: prost::DecodeError) -> Status {
    Status::internal(error.to_string())
}

/// Whether an encoded transaction has at most `left` entries; subtracts their number from `left`.
/// Counting stops at malformed bytes, which the decoder refuses.
fn has_few_entries(mut txn: &[u8], left: &mut usize, depth: usize) -> bool {
    const COMPARE: u32 = 1;
    const FAILURE: u32 = 3;
    const NESTED: u32 = 4;
    while let Some((field, entry)) = next_field(&mut txn) {
        if !(COMPARE..=FAILURE).contains(&field) {
            continue;
        }
        let Some(fewer) = left.checked_sub(1) else { return false };
        *left = fewer;
        if field == COMPARE || depth == 0 {
            continue;
        }
        let mut operation = entry;
        while let Some((kind, nested)) = next_field(&mut operation) {
            if kind == NESTED && !has_few_entries(nested, left, depth - 1) {
                return false;
            }
        }
    }
    true
}

/// The number and the bytes of the next field; `None` at the end or at malformed bytes. Integer
/// fields have no bytes.
fn next_field<'a>(message: &mut &'a [u8]) -> Option<(u32, &'a [u8])> {
    let (field, kind) = decode_key(message).ok()?;
    let length = match kind {
        WireType::Varint => {
            decode_varint(message).ok()?;
            return Some((field, &[]));
        }
        WireType::LengthDelimited => usize::try_from(decode_varint(message).ok()?).ok()?,
        WireType::SixtyFourBit => 8,
        WireType::ThirtyTwoBit => 4,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    let (bytes, rest) = message.split_at_checked(length)?;
    *message = rest;
    Some((field, bytes))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::etcdserverpb::{Compare, PutRequest, RequestOp, request_op::Request};

    fn is_taken(txn: &TxnRequest, most: usize) -> bool {
        has_few_entries(&txn.encode_to_vec(), &mut { most }, TXN_DEPTH)
    }

    #[test]
    fn entries_of_nested_transactions_are_counted() {
        let put = PutRequest { key: "k".into(), value: vec![0x0a, 0].into(), ..Default::default() };
        let put = RequestOp { request: Some(Request::RequestPut(put)) };
        let inner = TxnRequest {
            compare: vec![Compare::default(); 5],
            success: vec![put.clone(); 2],
            failure: vec![RequestOp::default(); 3],
        };
        assert!(is_taken(&inner, 10) && !is_taken(&inner, 9));
        let nested = RequestOp { request: Some(Request::RequestTxn(inner)) };
        let outer = TxnRequest { success: vec![put, nested], ..Default::default() };
        assert!(is_taken(&outer, 12) && !is_taken(&outer, 11));
    }

    #[test]
    fn malformed_bytes_are_left_to_the_decoder() {
        for bytes in [&[0x0a][..], &[0x0a, 9, 1], &[0xff; 12], &[0x0b, 0x0a, 0], &[0x0d, 1]] {
            assert!(has_few_entries(bytes, &mut { 5 }, TXN_DEPTH));
        }
    }
}
