//! The unary call of all generated clients.
//!
//! tonic's own is compiled anew for each pair of messages, at about 10 kB of code each. This one
//! passes encoded messages to tonic, which is then compiled once for each kind of channel.

use bytes::Bytes;
use prost::Message;
use tonic::body::Body;
use tonic::client::{Grpc, GrpcService};
use tonic::codegen::{Body as HttpBody, StdError, http::uri::PathAndQuery};
use tonic::{Request, Response, Status};

use crate::codec::{self, BytesCodec};

/// Sends one message to the method at `path`, and returns its answer.
pub(crate) async fn unary<T, Q: Message, A: Message + Default + 'static>(
    grpc: &mut Grpc<T>,
    request: Request<Q>,
    path: &'static str,
) -> Result<Response<A>, Status>
where
    T: GrpcService<Body, Error: Into<StdError>>,
    T::ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    let request = request.map(|message| message.encode_to_vec().into());
    let (metadata, answer, extensions) = encoded(grpc, request, path).await?.into_parts();
    Ok(Response::from_parts(metadata, codec::decode(answer)?, extensions))
}

async fn encoded<T>(
    grpc: &mut Grpc<T>,
    request: Request<Bytes>,
    path: &'static str,
) -> Result<Response<Bytes>, Status>
where
    T: GrpcService<Body, Error: Into<StdError>>,
    T::ResponseBody: HttpBody<Data = Bytes, Error: Into<StdError>> + Send + 'static,
{
    let not_ready = |error: StdError| Status::unknown(format!("Service was not ready: {error}"));
    grpc.ready().await.map_err(|error| not_ready(error.into()))?;
    grpc.unary(request, PathAndQuery::from_static(path), BytesCodec).await
}
