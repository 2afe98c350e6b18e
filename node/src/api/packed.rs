//! Encodes the responses of unary calls; large ones outside the client thread.
//!
//! A handler returns a message of its method's type. One that was encoded in advance is attached to
//! an empty message, and [`into_http`] sends it instead.

use std::convert::Infallible;

use bytes::{BufMut as _, Bytes};
use http::{HeaderMap, HeaderValue, header};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message;
use tonic::body::Body;
use tonic::{Response, Status};

use super::Service;
use super::offload::{self, LargeResponse};
use super::split_body::SplitBody;

/// Keys, leases or other items that the client thread processes for one request.
pub const ITEMS_MAX: usize = 1000;
/// Bytes that the client thread encodes for one request.
pub const BYTES_MAX: usize = 512 << 10;
/// The largest message that gRPC clients accept.
pub const SEND_BYTES_MAX: usize = i32::MAX as usize;
/// Length of gRPC's message prefix: one byte of flags, four of length.
pub const PREFIX: usize = 5;

/// An encoded message with its prefix.
#[derive(Clone)]
struct Packed(Bytes);

impl Service {
    /// The response that `read` produces; if it `is_long`, another thread runs it.
    pub async fn respond<T>(
        &self,
        is_long: bool,
        read: impl FnOnce(&Self) -> Result<T, Status> + Send + 'static,
    ) -> Result<Response<T>, Status>
    where
        T: Message + Default + 'static,
    {
        match is_long {
            true => {
                let service = self.clone();
                offload::on_thread(move || pack(read(&service)?)).await
            }
            false => self.answer(read(self)?, 0).await,
        }
    }

    /// A response that contains `items` items, encoded on another thread if it is large.
    pub async fn answer<T>(&self, message: T, items: usize) -> Result<Response<T>, Status>
    where
        T: Message + Default + 'static,
    {
        if items <= ITEMS_MAX && message.encoded_len() <= BYTES_MAX {
            return Ok(Response::new(message));
        }
        offload::on_thread(move || pack(message)).await
    }
}

/// Encodes the message now if it is large.
fn pack<T: Message + Default>(message: T) -> Result<Response<T>, Status> {
    let length = message.encoded_len();
    if length <= BYTES_MAX {
        return Ok(Response::new(message));
    }
    encoded(length, |out| message.encode_raw(out))
}

/// A response whose message of `length` bytes is written by `encode`.
pub fn encoded<T: Default>(
    length: usize,
    encode: impl Fn(&mut Vec<u8>),
) -> Result<Response<T>, Status> {
    let mut response = Response::new(T::default());
    response.extensions_mut().insert(Packed(with_prefix(length, &encode)?));
    Ok(response)
}

/// Refuses a message that no client accepts, with tonic's text.
pub fn check_length(length: usize) -> Result<(), Status> {
    if length > SEND_BYTES_MAX {
        return Err(Status::out_of_range(format!(
            "Error, encoded message length too large: found {length} bytes, the limit is: {SEND_BYTES_MAX} bytes"
        )));
    }
    Ok(())
}

fn with_prefix(length: usize, encode: &dyn Fn(&mut Vec<u8>)) -> Result<Bytes, Status> {
    check_length(length)?;
    let mut bytes = Vec::with_capacity(PREFIX + length);
    bytes.put_u8(0);
    bytes.put_u32(length as u32);
    encode(&mut bytes);
    Ok(bytes.into())
}

/// The HTTP response for the result of a handler that sets no metadata.
pub fn into_http<T: Message>(response: Response<T>) -> Result<http::Response<Body>, Status> {
    let (_, message, extensions) = response.into_parts();
    encode_response(extensions, message.encoded_len(), &|out| message.encode_raw(out))
}

fn encode_response(
    mut extensions: http::Extensions,
    length: usize,
    encode: &dyn Fn(&mut Vec<u8>),
) -> Result<http::Response<Body>, Status> {
    Ok(http_response(match extensions.remove() {
        Some(Packed(bytes)) => bytes,
        None => with_prefix(length, encode)?,
    }))
}

/// A gRPC response with this body, which ends with the status.
pub fn grpc_response(body: Body) -> http::Response<Body> {
    let mut response = http::Response::new(body);
    response.headers_mut().insert(header::CONTENT_TYPE, tonic::metadata::GRPC_CONTENT_TYPE);
    response
}

fn http_response(bytes: Bytes) -> http::Response<Body> {
    let is_large = bytes.len() > BYTES_MAX;
    let trailers = HeaderMap::from_iter([(Status::GRPC_STATUS, HeaderValue::from_static("0"))]);
    let frames = [Frame::data(bytes), Frame::trailers(trailers)].map(Ok::<_, Infallible>);
    let body = SplitBody::new(StreamBody::new(futures::stream::iter(frames)));
    let mut response = grpc_response(Body::new(body));
    if is_large {
        // Tells the gateway to decode it on another thread as well.
        response.extensions_mut().insert(LargeResponse);
    }
    response
}

#[cfg(test)]
mod tests {
    use http_body_util::BodyExt as _;
    use proto::etcdserverpb::RangeResponse;
    use proto::mvccpb::KeyValue;

    use super::*;

    #[tokio::test]
    async fn a_large_response_decodes_to_the_same_message() {
        let kv =
            |size| KeyValue { key: "a".into(), value: vec![7; size].into(), ..KeyValue::default() };
        let message =
            RangeResponse { kvs: vec![kv(BYTES_MAX), kv(1)], count: 2, ..Default::default() };
        let packed = pack(message.clone()).unwrap();
        assert!(packed.get_ref().kvs.is_empty());
        let response = into_http(packed).unwrap();
        let body = response.into_body().collect().await.unwrap();
        assert_eq!(body.trailers().unwrap()["grpc-status"], "0");
        let bytes = body.to_bytes();
        assert_eq!(
            bytes[..PREFIX],
            [&[0][..], &(message.encoded_len() as u32).to_be_bytes()].concat()
        );
        assert_eq!(RangeResponse::decode(&bytes[PREFIX..]).unwrap(), message);
    }
}
