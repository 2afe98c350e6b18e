//! The JSON gateway over a WebSocket, for browsers, which cannot stream a request body.
//!
//! Each incoming message is a piece of the request body, each line of the response is an outgoing
//! message. The connection ends with the response, and the call ends with the connection. Browsers
//! cannot set `Authorization` either: as in etcd, the token is sent as a subprotocol
//! (`Sec-WebSocket-Protocol: Bearer, <token>`) or in the cookie `token`. `api::access` decides
//! which pages may open a WebSocket.

use std::convert::Infallible;

use bytes::{Buf as _, Bytes};
use futures::{SinkExt as _, StreamExt as _};
use http::{HeaderMap, HeaderName, HeaderValue, Method, Request, Response, StatusCode, header};
use http_body::{Body as _, Frame};
use http_body_util::{BodyExt as _, StreamBody};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tokio_tungstenite::WebSocketStream;
use tokio_tungstenite::tungstenite::Message;
use tokio_tungstenite::tungstenite::handshake::derive_accept_key;
use tokio_tungstenite::tungstenite::protocol::frame::Frame as Fragment;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Data, OpCode};
use tokio_tungstenite::tungstenite::protocol::{Role, WebSocketConfig};
use tonic::Status;
use tonic::body::Body;

use super::reply;
use crate::api::Service;
use crate::api::offload;
use crate::api::route::receive_limit;
use crate::util::turns;

/// Messages that are buffered before the request body is read. Each may have megabytes.
const PIECES_WAITING: usize = 1;
/// Size of a read from the connection. All frames of one read are parsed without yielding, and a
/// frame may be as short as six bytes.
const READ_BYTES: usize = 4 << 10;

type Socket = WebSocketStream<TokioIo<Upgraded>>;

/// Whether the request asks for an upgrade to a WebSocket.
pub fn is_upgrade(headers: &HeaderMap) -> bool {
    has_word(headers, &header::CONNECTION, "upgrade")
        && has_word(headers, &header::UPGRADE, "websocket")
}

fn has_word(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    headers
        .get_all(name)
        .iter()
        .filter_map(|value| value.to_str().ok())
        .flat_map(|value| value.split(','))
        .any(|other| other.trim().eq_ignore_ascii_case(word))
}

/// Accepts the upgrade and handles the request over the new connection.
pub fn accept<B>(service: &Service, mut request: Request<B>) -> Response<Body> {
    let headers = request.headers();
    let version = headers.get(header::SEC_WEBSOCKET_VERSION);
    let key = headers.get(header::SEC_WEBSOCKET_KEY).map(HeaderValue::as_bytes);
    let (Some(key), true, true) =
        (key, version.is_some_and(|version| version == "13"), request.method() == Method::GET)
    else {
        return reply::error(&Status::invalid_argument("this is no opening of a WebSocket"));
    };
    let mut agreed = Response::new(Body::empty());
    *agreed.status_mut() = StatusCode::SWITCHING_PROTOCOLS;
    let fields = agreed.headers_mut();
    fields.insert(header::CONNECTION, HeaderValue::from_static("Upgrade"));
    fields.insert(header::UPGRADE, HeaderValue::from_static("websocket"));
    if let Ok(accept) = HeaderValue::from_str(&derive_accept_key(key)) {
        fields.insert(header::SEC_WEBSOCKET_ACCEPT, accept);
    }
    let protocol = headers.get(header::SEC_WEBSOCKET_PROTOCOL);
    if protocol.is_some_and(|protocol| protocol.as_bytes().starts_with(b"Bearer")) {
        fields.insert(header::SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static("Bearer"));
    }
    let upgrade = hyper::upgrade::on(&mut request);
    let inner = inner_request(request);
    turns::spawn("websocket", serve(service.clone(), upgrade, inner));
    agreed
}

/// The gateway request whose body arrives in the WebSocket's messages.
fn inner_request<B>(request: Request<B>) -> Request<()> {
    let (mut parts, _) = request.into_parts();
    let token = token(&parts.headers);
    parts.method = Method::POST;
    parts.headers = HeaderMap::new();
    if let Some(token) = token {
        parts.headers.insert(header::AUTHORIZATION, token);
    }
    Request::from_parts(parts, ())
}

fn token(headers: &HeaderMap) -> Option<HeaderValue> {
    let cookies = headers.get_all(header::COOKIE).iter().filter_map(|value| value.to_str().ok());
    let mut cookies = cookies.flat_map(|value| value.split(';'));
    let cookie = cookies.find_map(|cookie| cookie.trim().strip_prefix("token="));
    if let Some(cookie) = cookie {
        return HeaderValue::from_str(&format!("Bearer {cookie}")).ok();
    }
    let protocol = headers.get(header::SEC_WEBSOCKET_PROTOCOL)?.to_str().ok()?;
    let token = protocol.strip_prefix("Bearer,")?;
    HeaderValue::from_str(&format!("Bearer {}", token.trim())).ok()
}

async fn serve(service: Service, upgrade: OnUpgrade, request: Request<()>) {
    // An error means that the client has disconnected.
    let Ok(connection) = upgrade.await else { return };
    let limit = receive_limit(&service).saturating_mul(2);
    let config = WebSocketConfig::default()
        .read_buffer_size(READ_BYTES)
        .max_message_size(Some(limit))
        .max_frame_size(Some(limit));
    let connection = TokioIo::new(connection);
    let socket = Socket::from_raw_socket(connection, Role::Server, Some(config)).await;
    let (mut lines, messages) = socket.split();
    let (pieces, body) = mpsc::channel(PIECES_WAITING);
    let body = ReceiverStream::new(body).map(|piece| Ok::<_, Infallible>(Frame::data(piece)));
    let request = request.map(|()| StreamBody::new(body));
    tokio::select! {
        () = answer(&service, request, &mut lines) => {}
        () = forward_messages(messages, pieces) => {}
    }
    let _ = lines.close().await;
}

/// Forwards the client's messages to the request body until the connection ends.
async fn forward_messages(
    mut messages: impl futures::Stream<Item = Received> + Unpin,
    pieces: BodySender,
) {
    while let Some(Ok(message)) = messages.next().await {
        // A client may send any number of pings, which never wait for anything: yield for each.
        offload::spend_budget(0).await;
        let piece = match message {
            Message::Text(text) => Bytes::from(text),
            Message::Binary(bytes) => bytes,
            Message::Close(_) => return,
            _ => continue,
        };
        for piece in [piece, Bytes::from_static(b"\n")] {
            if pieces.send(piece).await.is_err() {
                // The call has stopped reading its request but may still send responses.
                return std::future::pending().await;
            }
        }
    }
}

type Received = Result<Message, tokio_tungstenite::tungstenite::Error>;
type BodySender = mpsc::Sender<Bytes>;

/// Sends each line of the response as a message. A long line arrives in pieces, which are sent as
/// fragments of one message.
async fn answer<B>(
    service: &Service,
    request: Request<B>,
    lines: &mut (impl futures::Sink<Message> + Unpin),
) where
    B: http_body::Body<Data: Send, Error: std::fmt::Display + Send> + Unpin + Send + 'static,
{
    let mut body = super::answer_once(service, request).await.into_body();
    let mut kind = Data::Text;
    while let Some(Ok(frame)) = body.frame().await {
        let Ok(mut data) = frame.into_data() else { continue };
        while data.has_remaining() {
            let end = data.iter().position(|byte| *byte == b'\n');
            let piece = data.split_to(end.unwrap_or(data.len()));
            data.advance(usize::from(end.is_some()));
            let is_last = end.is_some() || body.is_end_stream();
            let fragment = Fragment::message(piece, OpCode::Data(kind), is_last);
            if lines.send(Message::Frame(fragment)).await.is_err() {
                return;
            }
            kind = if is_last { Data::Text } else { Data::Continue };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(fields: &[(&'static str, &'static str)]) -> HeaderMap {
        let parsed = |(name, value): &(&'static str, &'static str)| {
            (HeaderName::from_static(name), HeaderValue::from_static(value))
        };
        fields.iter().map(parsed).collect()
    }

    #[test]
    fn only_upgrade_requests_are_websockets() {
        let fields = [("connection", "keep-alive, Upgrade"), ("upgrade", "WebSocket")];
        assert!(is_upgrade(&headers(&fields)));
        assert!(!is_upgrade(&headers(&fields[..1])));
        assert!(!is_upgrade(&headers(&[("connection", "upgrade"), ("upgrade", "h2c")])));
        assert!(!is_upgrade(&headers(&[])));
    }

    #[test]
    fn tokens_are_read_from_the_subprotocol_or_cookie() {
        let of = |fields: &[_]| token(&headers(fields));
        assert_eq!(of(&[("sec-websocket-protocol", "Bearer, abc.1")]).unwrap(), "Bearer abc.1");
        assert_eq!(of(&[("sec-websocket-protocol", "Bearer,abc")]).unwrap(), "Bearer abc");
        assert_eq!(of(&[("cookie", "a=b; token=xyz; c=d")]).unwrap(), "Bearer xyz");
        let both = [("cookie", "token=x"), ("sec-websocket-protocol", "Bearer, y")];
        assert_eq!(of(&both).unwrap(), "Bearer x");
        assert_eq!(of(&[("sec-websocket-protocol", "chat"), ("cookie", "mytoken=x")]), None);
        // Other headers of the client are not passed on.
        let request = Request::get("/v3/watch").header("authorization", "z").body(()).unwrap();
        let inner = inner_request(request);
        assert!(inner.headers().is_empty() && inner.method() == Method::POST);
    }
}
