//! Decompresses the messages of gRPC requests with `grpc-encoding: gzip`, for member and proxy.
//!
//! The result is the request that the client would have sent without compression. Responses are not
//! compressed, which gRPC allows. tonic's own decompression is not used: it runs on the clients'
//! thread, and behind the size limit for unauthenticated clients.
//!
//! # Invariant
//! The size limit of a message applies before and after decompression, which stops at that limit.

use std::io::Read as _;

use bytes::{Bytes, BytesMut};
use flate2::bufread::MultiGzDecoder;
use http::{HeaderMap, Request};
use http_body::Frame;
use http_body_util::{BodyExt as _, StreamBody};
use tonic::Status;
use tonic::body::Body;
use tonic::metadata::MetadataValue;

use super::offload;
use super::packed::PREFIX;
use crate::rpc_errors;

const ENCODING: &str = "grpc-encoding";
/// The first byte of a compressed message.
const COMPRESSED: u8 = 1;
/// Longer compressed messages are decompressed on another thread at once.
const INLINE_INPUT_MAX: usize = 1 << 10;

/// Whether the messages of a request may be compressed. Other encodings than gzip are refused, as
/// in etcd.
pub fn is_announced(headers: &HeaderMap) -> Result<bool, Status> {
    match headers.get(ENCODING).map(|name| name.as_bytes()) {
        None | Some(b"identity" | b"") => Ok(false),
        Some(b"gzip") => Ok(true),
        Some(name) => {
            let name = String::from_utf8_lossy(name);
            let text = format!("grpc: Decompressor is not installed for grpc-encoding {name:?}");
            let mut refusal = Status::unimplemented(text);
            let accepted = MetadataValue::from_static("identity,gzip");
            refusal.metadata_mut().insert("grpc-accept-encoding", accepted);
            Err(refusal)
        }
    }
}

/// The same request with uncompressed messages of at most `limit` bytes each.
pub fn decompress(mut request: Request<Body>, limit: usize) -> Request<Body> {
    request.headers_mut().remove(ENCODING);
    request.map(|body| {
        let messages = CompressedBody { body: Some(body), buffer: BytesMut::new(), limit };
        let frames = futures::stream::try_unfold(messages, |mut messages| async move {
            Ok::<_, Status>(messages.next().await?.map(|bytes| (Frame::data(bytes), messages)))
        });
        Body::new(StreamBody::new(frames))
    })
}

struct CompressedBody {
    /// `None` after its end.
    body: Option<Body>,
    buffer: BytesMut,
    limit: usize,
}

impl CompressedBody {
    /// The next message with its prefix. One that is cut off or has unknown flags is passed on
    /// unchanged, for the decoder to refuse.
    async fn next(&mut self) -> Result<Option<Bytes>, Status> {
        loop {
            if let Some(&[flags, a, b, c, d]) = self.buffer.first_chunk::<PREFIX>() {
                let length = u32::from_be_bytes([a, b, c, d]) as usize;
                if length > self.limit {
                    return Err(rpc_errors::message_too_large(length as u64, self.limit as u64));
                }
                if self.buffer.len() >= PREFIX + length {
                    let message = self.buffer.split_to(PREFIX + length).freeze();
                    return Ok(Some(match flags {
                        COMPRESSED => unpack(message.slice(PREFIX..), self.limit).await?,
                        _ => message,
                    }));
                }
            }
            let Some(body) = &mut self.body else {
                // Without the flag, the decoder reports what is wrong: the missing bytes.
                self.buffer.iter_mut().take(1).for_each(|flags| *flags &= !COMPRESSED);
                return Ok(Some(self.buffer.split().freeze()).filter(|rest| !rest.is_empty()));
            };
            match body.frame().await.transpose()? {
                Some(frame) => self.buffer.extend_from_slice(frame.data_ref().map_or(&[], |it| it)),
                None => self.body = None,
            }
        }
    }
}

/// Decompresses a message: in place if it proves to be small, else on another thread.
async fn unpack(packed: Bytes, limit: usize) -> Result<Bytes, Status> {
    if packed.len() <= INLINE_INPUT_MAX
        && let Some(message) = inflate(&packed, limit.min(offload::INLINE_BYTES_MAX))?
    {
        offload::spend_budget(offload::INLINE_BYTES_MAX).await;
        return Ok(message);
    }
    offload::on_thread(move || inflate(&packed, limit)).await?.ok_or_else(|| {
        let text = format!("grpc: received message after decompression larger than max {limit}");
        Status::resource_exhausted(text)
    })
}

/// The uncompressed message with its prefix; `None` if it has more than `limit` bytes.
fn inflate(packed: &[u8], limit: usize) -> Result<Option<Bytes>, Status> {
    let mut message = vec![0; PREFIX];
    let read = MultiGzDecoder::new(packed).take(limit as u64 + 1).read_to_end(&mut message);
    let length = read.map_err(|error| {
        Status::internal(format!("grpc: failed to decompress the message: {error}"))
    })?;
    let Some(length) = u32::try_from(length).ok().filter(|_| length <= limit) else {
        return Ok(None);
    };
    message[1..PREFIX].copy_from_slice(&length.to_be_bytes());
    Ok(Some(message.into()))
}

#[cfg(test)]
mod tests {
    use std::io::Write as _;

    use flate2::{Compression, write::GzEncoder};
    use tonic::Code;

    use super::*;

    const LIMIT: usize = 100_000;

    fn gzip(bytes: &[u8]) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(bytes).unwrap();
        encoder.finish().unwrap()
    }

    fn message(flags: u8, bytes: &[u8]) -> Vec<u8> {
        [&[flags][..], &(bytes.len() as u32).to_be_bytes(), bytes].concat()
    }

    async fn read(body: &[u8], frame_bytes: usize) -> Result<Vec<u8>, Code> {
        let frame = |bytes| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(bytes)));
        let frames: Vec<_> = body.chunks(frame_bytes).map(frame).collect();
        let request = Request::new(Body::new(StreamBody::new(futures::stream::iter(frames))));
        let body = decompress(request, LIMIT).into_body().collect().await;
        body.map(|body| body.to_bytes().to_vec()).map_err(|status| status.code())
    }

    #[tokio::test]
    async fn compressed_and_plain_messages_may_alternate_and_be_split_anywhere() {
        let two_members = [gzip(b"th"), gzip(b"ree")].concat();
        let sent = [(1, gzip(b"one")), (0, b"two".to_vec()), (1, two_members), (1, gzip(b""))];
        let sent = sent.map(|(flags, bytes)| message(flags, &bytes)).concat();
        let expected = ["one", "two", "three", ""].map(|text| message(0, text.as_bytes())).concat();
        for frame_bytes in 1..=sent.len() {
            assert_eq!(read(&sent, frame_bytes).await.as_ref(), Ok(&expected), "{frame_bytes}");
        }
    }

    #[tokio::test]
    async fn the_limit_applies_before_and_after_decompression() {
        for size in [offload::INLINE_BYTES_MAX, offload::INLINE_BYTES_MAX + 1, LIMIT] {
            let bytes = vec![7; size];
            assert_eq!(read(&message(1, &gzip(&bytes)), 100).await, Ok(message(0, &bytes)));
        }
        let too_large = message(1, &gzip(&[7; LIMIT + 1]));
        assert_eq!(read(&too_large, 100).await, Err(Code::ResourceExhausted));
        assert_eq!(read(b"\x01\xff\xff\xff\xff", 100).await, Err(Code::ResourceExhausted));
    }

    #[tokio::test]
    async fn damaged_data_is_refused() {
        let whole = gzip(b"some text");
        for length in 0..whole.len() {
            let cut = message(1, &whole[..length]);
            assert_eq!(read(&cut, 100).await, Err(Code::Internal), "{length}");
        }
        let mut wrong_sum = whole.clone();
        wrong_sum[whole.len() - 6] ^= 1;
        assert_eq!(read(&message(1, &wrong_sum), 100).await, Err(Code::Internal));
    }

    #[test]
    fn only_gzip_is_known() {
        let check = |name: &str| {
            let header = (ENCODING.parse().unwrap(), name.parse().unwrap());
            is_announced(&HeaderMap::from_iter([header])).map_err(|status| status.code())
        };
        assert_eq!(check("identity"), Ok(false));
        assert_eq!(check("gzip"), Ok(true));
        assert_eq!(check("deflate"), Err(Code::Unimplemented));
    }
}
