//! The connection over which a client sends the calls that are measured.
//!
//! Invariant: both generators send the same messages, and decode the same answers.

use bytes::Bytes;
use client::{Failure, FailureKind, Wire};
use futures::StreamExt as _;
use prost::Message;
use proto::codec::{BytesCodec, decode};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::{Request, Status, Streaming};

use crate::frames::{FrameCall, FrameLink};

/// A connection; clones share it.
#[derive(Clone)]
pub enum Line {
    Library(Wire),
    Light(FrameLink),
}

/// A call with many messages in each direction.
pub enum Stream {
    Library(mpsc::UnboundedSender<Bytes>, Box<Streaming<Bytes>>),
    Light(FrameCall),
}

fn ended() -> Failure {
    Failure::new(FailureKind::Broken, "the stream was closed")
}

async fn ready(wire: &Wire) -> Result<Grpc<Wire>, Status> {
    // Ranges of large values exceed tonic's default.
    let mut grpc = Grpc::new(wire.clone()).max_decoding_message_size(usize::MAX);
    grpc.ready().await.map_err(Status::from_error)?;
    Ok(grpc)
}

impl Line {
    /// Calls the method at `path`.
    pub async fn call<A: Message + Default + 'static>(
        &self,
        path: &'static str,
        request: impl Message,
    ) -> Result<A, Failure> {
        Ok(decode(self.call_encoded(path, request.encode_to_vec()).await?)?)
    }

    async fn call_encoded(&self, path: &'static str, request: Vec<u8>) -> Result<Bytes, Failure> {
        match self {
            Self::Light(link) => {
                link.call(path, &request, true)?.message().await?.ok_or_else(ended)
            }
            // Boxed, so that the light generator's futures are small.
            Self::Library(wire) => {
                Box::pin(async {
                    let (request, path) =
                        (Request::new(request.into()), PathAndQuery::from_static(path));
                    Ok(ready(wire).await?.unary(request, path, BytesCodec).await?.into_inner())
                })
                .await
            }
        }
    }

    /// Opens a stream with its first request: etcd opens its side only with the first answer.
    pub async fn stream(&self, path: &'static str, first: Vec<u8>) -> Result<Stream, Failure> {
        let wire = match self {
            Self::Light(link) => return Ok(Stream::Light(link.call(path, &first, false)?)),
            Self::Library(wire) => wire,
        };
        let (requests, queue) = mpsc::unbounded_channel();
        let all = futures::stream::iter([first.into()]).chain(UnboundedReceiverStream::new(queue));
        let path = PathAndQuery::from_static(path);
        let answers = ready(wire).await?.streaming(Request::new(all), path, BytesCodec).await?;
        Ok(Stream::Library(requests, Box::new(answers.into_inner())))
    }
}

impl Stream {
    /// Sends a request. If the stream has ended, the next answer says so.
    pub fn send(&self, request: impl Message) {
        match self {
            Self::Library(requests, _) => drop(requests.send(request.encode_to_vec().into())),
            Self::Light(call) => call.send(&request.encode_to_vec()),
        }
    }

    /// The next answer; the end of the stream is a failure.
    pub async fn answer<A: Message + Default + 'static>(&mut self) -> Result<A, Failure> {
        let answer = match self {
            Self::Library(_, answers) => answers.message().await?,
            Self::Light(call) => call.message().await?,
        };
        Ok(decode(answer.ok_or_else(ended)?)?)
    }
}
