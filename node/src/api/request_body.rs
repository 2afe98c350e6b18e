//! The short way to the handlers of the most frequent unary calls.
//!
//! Nearly every such request arrives as one small message in one frame. It is decoded where it
//! lies, without the streams and buffers of tonic's servers.
//!
//! # Invariant
//! Both ways call the same handlers. A request that is unusual in any respect (large, split,
//! compressed, malformed) is left unchanged for tonic, which alone produces protocol errors.

use bytes::Bytes;
use futures::{StreamExt as _, stream};
use http::{Request, Response};
use http_body::Frame;
use http_body_util::{BodyExt as _, BodyStream, StreamBody};
use prost::Message;
use proto::etcdserverpb::kv_server::Kv as _;
use proto::etcdserverpb::lease_server::Lease as _;
use tonic::Status;
use tonic::body::Body;

use super::Service;
use super::packed::{self, PREFIX};
use crate::rpc_methods::{KV, LEASE, RpcMethod};

/// Far below every size limit of tonic's servers and of `proto::codec`.
const MESSAGE_BYTES_MAX: usize = 16 << 10;

/// The response; `None` if the request is left for tonic.
pub async fn answer(
    service: &Service,
    method: &RpcMethod,
    request: &mut Request<Body>,
) -> Option<Response<Body>> {
    match (method.service, method.name) {
        (KV, "Range") => call(request, |request| service.range(request)).await,
        (KV, "Put") => call(request, |request| service.put(request)).await,
        (KV, "DeleteRange") => call(request, |request| service.delete_range(request)).await,
        (KV, "Txn") => call(request, |request| service.txn(request)).await,
        (LEASE, "LeaseGrant") => call(request, |request| service.lease_grant(request)).await,
        _ => None,
    }
}

async fn call<Q: Message + Default, A: Message, F>(
    request: &mut Request<Body>,
    handler: impl FnOnce(tonic::Request<Q>) -> F,
) -> Option<Response<Body>>
where
    F: Future<Output = Result<tonic::Response<A>, Status>>,
{
    if request.headers().get("grpc-encoding").is_some_and(|encoding| encoding != "identity") {
        return None;
    }
    let message = take_message(request.body_mut()).await?;
    let answer = handler(tonic::Request::from_http(std::mem::take(request).map(|_| message)));
    Some(answer.await.and_then(packed::into_http).unwrap_or_else(Status::into_http))
}

/// The message, if it is the whole body. Otherwise the frames that were read are put back.
async fn take_message<Q: Message + Default>(body: &mut Body) -> Option<Q> {
    let first = body.frame().await?;
    let mut second = None;
    if let Some(bytes) = data(&first).and_then(without_prefix) {
        second = body.frame().await;
        // Some clients end the stream with an empty frame.
        if second.as_ref().and_then(data).is_some_and(Bytes::is_empty) {
            second = body.frame().await;
        }
        if second.is_none()
            && let Ok(message) = Q::decode(bytes)
        {
            return Some(message);
        }
        if second.is_none() {
            // A body must not be polled after its end.
            *body = Body::empty();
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
    use proto::etcdserverpb::PutRequest;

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
            let put: PutRequest = take_message(&mut body(frames)).await.unwrap();
            assert_eq!(put.key, "k");
        }
    }

    #[tokio::test]
    async fn every_other_body_is_left_unchanged() {
        let compressed = b"\x01\0\0\0\x03\x0a\x01k";
        let malformed = b"\0\0\0\0\x03\x0a\x02k";
        let mut bodies: Vec<Vec<&[u8]>> =
            vec![vec![compressed], vec![malformed], vec![PUT, PUT], vec![PUT, b"", b"x", b"y"]];
        bodies.extend((0..PUT.len()).map(|at| vec![&PUT[..at], &PUT[at..]]));
        for frames in bodies {
            let mut body = body(&frames);
            assert_eq!(take_message::<PutRequest>(&mut body).await, None, "{frames:?}");
            assert_eq!(body.collect().await.unwrap().to_bytes(), frames.concat());
        }
    }
}
