//! HTTP responses of the JSON gateway: a message, a stream with one message per line, or an error.

use bytes::Bytes;
use futures::{Stream, StreamExt as _};
use http::{HeaderValue, Response, StatusCode, header};
use http_body::Frame;
use http_body_util::Full;
use http_body_util::StreamBody;
use prost_reflect::MessageDescriptor;
use serde_json::json;
use tonic::body::Body;
use tonic::{Code, Status};

use super::schema::to_json;
use crate::api::offload;
use crate::api::split_body::SplitBody;

type Reply = Response<Body>;

fn reply(status: StatusCode, body: Body) -> Reply {
    let mut reply = Response::new(body);
    *reply.status_mut() = status;
    let json = HeaderValue::from_static("application/json");
    reply.headers_mut().insert(header::CONTENT_TYPE, json);
    reply
}

fn full(text: Vec<u8>) -> Body {
    Body::new(SplitBody::new(Full::new(text.into())))
}

/// etcd passes the metadata of the gRPC response on; this header is all there is.
fn from_grpc(mut reply: Reply) -> Reply {
    let kind = HeaderValue::from_static("application/grpc");
    reply.headers_mut().insert("grpc-metadata-content-type", kind);
    reply
}

/// The response of a unary call.
pub fn message(json: Vec<u8>) -> Reply {
    from_grpc(reply(StatusCode::OK, full(json)))
}

/// An error response. Clients before etcd 3.6 read the text from the field `error`.
pub fn error(status: &Status) -> Reply {
    let (code, text) = (status.code() as i32, json!(status.message()));
    let body = format!(r#"{{"code":{code},"message":{text},"error":{text}}}"#);
    reply(http_status(status.code()), full(body.into_bytes()))
}

/// Redirects to the canonical path.
pub fn redirect(path: &str) -> Reply {
    let mut reply = Response::new(Body::empty());
    *reply.status_mut() = StatusCode::TEMPORARY_REDIRECT;
    if let Ok(path) = HeaderValue::from_str(path) {
        reply.headers_mut().insert(header::LOCATION, path);
    }
    reply
}

/// The error for a client certificate with a common name, which the gateway would ignore (etcd's
/// `accessController`).
pub fn certificate_named() -> Reply {
    let text = "CommonName of client sending a request against gateway will be ignored and not \
                used as expected\n";
    let mut reply = Response::new(full(text.as_bytes().to_vec()));
    *reply.status_mut() = StatusCode::BAD_REQUEST;
    let headers = reply.headers_mut();
    let plain = HeaderValue::from_static("text/plain; charset=utf-8");
    headers.insert(header::CONTENT_TYPE, plain);
    headers.insert(header::X_CONTENT_TYPE_OPTIONS, HeaderValue::from_static("nosniff"));
    reply
}

/// The error for an unknown path.
pub fn not_found() -> Reply {
    error(&Status::not_found("Not Found"))
}

/// The error for any method other than POST.
pub fn method_not_allowed() -> Reply {
    error(&Status::unimplemented("Method Not Allowed"))
}

/// The response to a browser's preflight request; the CORS headers are added by `api::access`.
pub fn options() -> Reply {
    Response::new(Body::empty())
}

/// The response of a stream that failed before its first message.
pub fn stream_error(status: &Status) -> Reply {
    from_grpc(reply(http_status(status.code()), full(error_line(status))))
}

/// The response of a stream: `first` and the messages in `rest`.
pub fn lines<S>(first: Option<Bytes>, rest: S, message: MessageDescriptor) -> Reply
where
    S: Stream<Item = Result<Bytes, Status>> + Send + 'static,
{
    let first = futures::stream::iter(first.map(Ok));
    let lines = first.chain(rest).then(move |outcome| {
        let message = message.clone();
        async move {
            let line = match outcome {
                Ok(encoded) => offload::run(encoded.len(), || line(message, encoded)).await,
                Err(status) => Err(status),
            };
            let line = line.unwrap_or_else(|status| error_line(&status));
            Ok::<_, Status>(Frame::data(Bytes::from(line)))
        }
    });
    from_grpc(reply(StatusCode::OK, Body::new(StreamBody::new(lines))))
}

/// One message of a stream.
pub fn line(message: MessageDescriptor, encoded: Bytes) -> Result<Vec<u8>, Status> {
    let json = to_json(message, encoded)?;
    Ok([br#"{"result":"#, &json[..], b"}\n"].concat())
}

/// The error that ends a stream.
pub fn error_line(status: &Status) -> Vec<u8> {
    let (code, text) = (status.code() as i32, status.message());
    let mut line = json!({ "error": { "code": code, "message": text } }).to_string().into_bytes();
    line.push(b'\n');
    line
}

/// The HTTP status for a gRPC code, as in grpc-gateway.
fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        // 499: the client closed the request. The HTTP library has no constant for it.
        Code::Cancelled => StatusCode::from_u16(499).unwrap_or(StatusCode::BAD_REQUEST),
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::Unknown | Code::Internal | Code::DataLoss => StatusCode::INTERNAL_SERVER_ERROR,
    }
}
