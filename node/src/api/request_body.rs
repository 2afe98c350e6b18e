//! Reads the gRPC messages in the body of a request.
//!
//! Nearly every unary request arrives as one small message in one frame. It is read in place,
//! without tonic's streams and buffers.
//!
//! # Invariant
//! A body that is unusual in any respect (large, split, compressed, cut off) is passed unchanged to
//! tonic's decoder, so all framing errors come from tonic.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use prost::Message;
use proto::codec::BytesCodec;
use tonic::body::Body;
use tonic::codec::Codec as _;
use tonic::{Status, Streaming};

use super::packed::PREFIX;

/// Far below every size limit of a request.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The encoded message of a request that has only one, of at most `limit` bytes.
pub async fn message(mut body: Body, limit: usize) -> Result<Bytes, Status> {
    match take_message(&mut body).await {
        Some(message) => Ok(message),
        // Boxed, to keep the future of the usual case small.
        None => Box::pin(assemble_message(body, limit)).await,
    }
}

/// The messages of a client's stream, each of at most `limit` bytes.
pub fn messages<Q: Message + Default + 'static>(body: Body, limit: usize) -> Streaming<Q> {
    let decoder = proto::codec::Codec::<(), Q>::default().decoder();
    Streaming::new_request(decoder, body, None, Some(limit))
}

async fn assemble_message(body: Body, limit: usize) -> Result<Bytes, Status> {
    let mut messages = Streaming::new_request(BytesCodec, body, None, Some(limit));
    let missing = || Status::internal("Missing request message.");
    let message = messages.message().await?.ok_or_else(missing)?;
    // Reads to the end, so that a request that its client resets has no effect.
    messages.trailers().await?;
    Ok(message)
}

/// The message, if it is the whole body. Otherwise the frames that were read are put back.
async fn take_message(body: &mut Body) -> Option<Bytes> {
    let Some(first) = body.frame().await else {
        // A body must not be polled after its end.
        *body = Body::empty();
        return None;
    };
    let mut second = None;
    if let Some(bytes) = data(&first).and_then(without_prefix) {
        second = body.frame().await;
        // Some clients end the stream with an empty frame.
        if second.as_ref().and_then(data).is_some_and(Bytes::is_empty) {
            second = body.frame().await;
        }
        if second.is_none() {
            return Some(bytes);
        }
    }
    let read = stream::iter(std::iter::once(first).chain(second));
    *body = Body::new(StreamBody::new(read.chain(BodyStream::new(std::mem::take(body)))));
    None
}

fn data(frame: &Result<Frame<Bytes>, Status>) -> Option<&Bytes> {
    frame.as_ref().ok()?.data_ref()
}

/// The encoded message, if `data` is exactly one that is small and not compressed.
fn without_prefix(data: &Bytes) -> Option<Bytes> {
    let ([0, length @ ..], message) = data.split_first_chunk::<PREFIX>()? else { return None };
    let is_whole = u32::from_be_bytes(*length) as usize == message.len();
    (is_whole && message.len() <= MESSAGE_BYTES_MAX).then(|| data.slice(PREFIX..))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A put of the key `k`.
    const PUT: &[u8] = b"\0\0\0\0\x03\x0a\x01k";

    fn body(frames: &[&'static [u8]]) -> Body {
        let frames = frames.iter().map(|data| Ok::<_, Status>(Frame::data(Bytes::from(*data))));
        Body::new(StreamBody::new(stream::iter(frames.collect::<Vec<_>>())))
    }

    #[tokio::test]
    async fn one_whole_message_is_taken() {
        for frames in [&[PUT][..], &[PUT, b""]] {
            assert_eq!(take_message(&mut body(frames)).await.unwrap(), PUT[PREFIX..]);
        }
    }

    #[tokio::test]
    async fn every_other_body_is_left_unchanged() {
        let compressed = b"\x01\0\0\0\x03\x0a\x01k";
        let cut_off = b"\0\0\0\0\x04\x0a\x01k";
        let mut bodies: Vec<Vec<&[u8]>> =
            vec![vec![compressed], vec![cut_off], vec![PUT, PUT], vec![PUT, b"", b"x", b"y"]];
        bodies.extend((0..PUT.len()).map(|at| vec![&PUT[..at], &PUT[at..]]));
        for frames in bodies {
            let mut body = body(&frames);
            assert_eq!(take_message(&mut body).await, None, "{frames:?}");
            assert_eq!(body.collect().await.unwrap().to_bytes(), frames.concat());
        }
    }

    #[tokio::test]
    async fn a_split_message_is_assembled_and_an_incomplete_one_refused() {
        for at in 0..PUT.len() {
            let whole = message(body(&[&PUT[..at], &PUT[at..]]), 100).await;
            assert_eq!(whole.unwrap(), PUT[PREFIX..]);
            assert!(message(body(&[&PUT[..at]]), 100).await.is_err(), "{at}");
        }
        assert!(message(body(&[]), 100).await.is_err());
    }
}
