//! Forwards one call to the member, and its answer back, unless a fault takes one of them.
//!
//! Invariant: a call is recorded once, however it ends.

use std::future::poll_fn;
use std::sync::Arc;

use bytes::Bytes;
use futures::future::BoxFuture;
use http::{HeaderMap, Request, Response, StatusCode, header};
use hyper::body::Incoming;
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use node::api::gateway::{paths, schema};
use node::rpc_methods::{HEALTH, RpcMethod};
use prost::Message as _;
use proto::etcdserverpb::MemberListResponse;
use protocol::call::Call;
use proxy::grpc::link::LinkError;
use tonic::{Code, Status, body::Body};

use crate::connection::Line;
use crate::describe::{self, Asked};
use crate::framing::{Dialect, Piece};
use crate::relayed::{self, Part, Relayed};
use crate::streams;

/// A call that is not recorded yet.
pub struct Exchange {
    pub line: Arc<Line>,
    pub dialect: Dialect,
    pub call: Call,
    pub began_us: u64,
    /// Whether it is recorded, or its messages are.
    pub is_recorded: bool,
}

impl Drop for Exchange {
    fn drop(&mut self) {
        if !self.is_recorded {
            self.record(Some(&relayed::given_up()));
        }
    }
}

/// Each kind of call has a future of its own, so that the usual one is small.
pub fn answer(
    line: Arc<Line>,
    mut request: Request<Incoming>,
    has_room: bool,
) -> BoxFuture<'static, Response<Body>> {
    let mut exchange = Exchange::new(line, &request);
    let refusal = if exchange.line.door.hub.links.is_none() && is_from_a_web_page(&request) {
        Some(Status::permission_denied("this proxy serves no web pages"))
    } else {
        (!has_room).then(|| Status::resource_exhausted("too many calls are open in this proxy"))
    };
    if let Some(status) = refusal {
        return Box::pin(std::future::ready(exchange.refuse(status)));
    }
    if request.headers().contains_key(header::UPGRADE) {
        exchange.dialect = Dialect::Other;
        let upgrade = hyper::upgrade::on(&mut request);
        return Box::pin(async move { exchange.unary(request, Some(upgrade)).await });
    }
    match exchange.call.method.as_str() {
        "Watch" | "LeaseKeepAlive" => Box::pin(streams::forward(exchange, request)),
        _ => Box::pin(async move { exchange.unary(request, None).await }),
    }
}

/// A page in a browser must not use the certificate with which the proxy calls a remote cluster.
fn is_from_a_web_page(request: &Request<Incoming>) -> bool {
    let host = request.headers().get(header::HOST).map(|host| host.as_bytes());
    let is_loopback =
        |host: &[u8]| host.starts_with(b"127.0.0.1:") || host.starts_with(b"localhost:");
    request.headers().contains_key(header::ORIGIN) || host.is_some_and(|host| !is_loopback(host))
}

/// The name of the method, and how its messages are written.
fn recognise(request: &Request<Incoming>) -> (String, Dialect) {
    let path = request.uri().path();
    let kind = request.headers().get(header::CONTENT_TYPE);
    if kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc")) {
        let name = match RpcMethod::find(path) {
            Some(method) if method.service == HEALTH => format!("Health{}", method.name),
            Some(method) => method.name.to_owned(),
            None => "Unknown".to_owned(),
        };
        return (name, Dialect::Grpc);
    }
    match paths::below(path).and_then(paths::method).and_then(|it| schema::schema().method(it)) {
        Some(method) => (method.name().to_owned(), Dialect::Json(method)),
        None => {
            let start = path.split('/').nth(1).unwrap_or_default();
            let name = text::printable(&format!("{} /{start}", request.method()));
            (name.chars().take(40).collect(), Dialect::Other)
        }
    }
}

/// The error in the headers or trailers of gRPC.
pub fn error_in(headers: &HeaderMap) -> Option<Status> {
    Status::from_header_map(headers).filter(|status| status.code() != Code::Ok)
}

impl Exchange {
    fn new(line: Arc<Line>, request: &Request<Incoming>) -> Self {
        let (method, dialect) = recognise(request);
        let gateway = matches!(dialect, Dialect::Json(_));
        let flag =
            request.headers().get(if gateway { "grpc-metadata-hasleader" } else { "hasleader" });
        let call = Call {
            keys: Vec::with_capacity(1),
            client: line.client.clone(),
            member: line.door.member.clone(),
            require_leader: flag.is_some_and(|value| value == "true"),
            method,
            gateway,
            ..Call::default()
        };
        Self { began_us: line.call_began_us(), line, dialect, call, is_recorded: false }
    }

    pub fn record(&mut self, error: Option<&Status>) {
        if !std::mem::replace(&mut self.is_recorded, true) {
            self.line.door.hub.record(std::mem::take(&mut self.call), self.began_us, error);
        }
    }

    /// Answers with an error in the member's place.
    pub fn refuse(&mut self, status: Status) -> Response<Body> {
        self.record(Some(&status));
        self.dialect.refusal(status)
    }

    /// The answer if the member has given none.
    pub async fn unanswered(&mut self, error: LinkError) -> Response<Body> {
        match error {
            LinkError::NotSent(_) => self.refuse(node::rpc_errors::stopped()),
            LinkError::Cancelled(_) => self.refuse(relayed::timed_out()),
            LinkError::Ended(_) => {
                self.record(Some(&relayed::broken()));
                self.line.break_off();
                std::future::pending().await
            }
        }
    }

    /// Forwards a call with one request. Of a stream of answers the first is recorded.
    async fn unary(
        &mut self,
        request: Request<Incoming>,
        upgrade: Option<OnUpgrade>,
    ) -> Response<Body> {
        let (line, dialect) = (self.line.clone(), self.dialect.clone());
        let hub = &line.door.hub;
        let mut request = request.map(|body| Relayed::request(body, dialect.framing(false), &line));
        let mut asked = Asked::default();
        if let Part::Piece(piece) = poll_fn(|it| request.body_mut().poll_first(it)).await {
            if let Piece::Message(message) = &piece
                && let Some(message) = dialect.request(message)
            {
                asked = describe::request(&mut self.call, &message, hub.salt);
            }
            self.call.sent_bytes = size(request.headers(), piece);
        }
        let refusal = hub.rules.lock().refuse(&mut self.call, asked.need);
        if let Some(status) = refusal {
            return self.refuse(status);
        }
        let mut answer = match line.send(request, matches!(dialect, Dialect::Grpc)).await {
            Ok(answer) => answer,
            Err(error) => return self.unanswered(error).await,
        };
        if let Some(upgrade) =
            upgrade.filter(|_| answer.status() == StatusCode::SWITCHING_PROTOCOLS)
        {
            tokio::spawn(join(upgrade, hyper::upgrade::on(&mut answer)));
        }
        let is_stream = matches!(&dialect, Dialect::Json(method) if method.is_server_streaming());
        let mut answer =
            answer.map(|body| Relayed::answer(body, dialect.framing(is_stream), &line));
        let outcome = match dialect {
            Dialect::Other => None,
            _ => self.read(&mut answer).await,
        };
        let status = answer.status();
        let error = match outcome {
            Some(Ok(message)) => match self.succeeded(asked, &message, &mut answer) {
                Some(lost) => return self.refuse(lost),
                None => None,
            },
            Some(Err(status)) => Some(status),
            None => (status.as_u16() >= 400).then(|| Status::unknown(format!("HTTP {status}"))),
        };
        self.record(error.as_ref());
        answer.map(Body::new)
    }

    /// The first message of an answer, or its error.
    async fn read(&mut self, answer: &mut Response<Relayed>) -> Option<Result<Bytes, Status>> {
        match poll_fn(|it| answer.body_mut().poll_first(it)).await {
            Part::Piece(piece) => {
                let outcome = match &piece {
                    Piece::Message(message) => self.dialect.answer(message),
                    Piece::Unread(_) => None,
                };
                self.call.received_bytes = size(answer.headers(), piece);
                outcome
            }
            Part::End(trailers) => error_in(trailers.as_ref().unwrap_or(answer.headers())).map(Err),
            Part::Broken => {
                self.unanswered(LinkError::Ended(String::new())).await;
                None
            }
        }
    }

    /// Takes note of an answer. Returns the error that the client gets if the answer is lost.
    fn succeeded(
        &mut self,
        asked: Asked,
        message: &Bytes,
        answer: &mut Response<Relayed>,
    ) -> Option<Status> {
        let hub = &self.line.door.hub;
        describe::answer(&mut self.call, &asked, message, hub.salt);
        if let Some(user) = asked.login {
            hub.ledger.lock().logged_in(&self.call.client, &user.name);
            let mut logins = hub.logins.lock();
            if hub.links.is_some() {
                logins.retain(|client, _| hub.ledger.lock().knows(client));
                logins.insert(self.call.client.clone(), user);
            }
        }
        if self.call.method == "MemberList"
            && hub.links.is_none()
            && let Ok(mut list) = MemberListResponse::decode(message.clone())
        {
            keep_behind_proxies(&mut list, &hub.detours.lock());
            answer.headers_mut().remove(header::CONTENT_LENGTH);
            answer.body_mut().ahead = self.dialect.encode(&list);
        }
        hub.rules.lock().lose_answer(&mut self.call)
    }
}

/// The size of the message that begins with this piece.
fn size(headers: &HeaderMap, piece: Piece) -> u64 {
    let announced = || headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok();
    match piece {
        Piece::Message(message) => message.len() as u64,
        Piece::Unread(start) => announced().unwrap_or_else(|| match start[..] {
            [0 | 1, a, b, c, d, ..] => u32::from_be_bytes([a, b, c, d]).into(),
            _ => start.len() as u64,
        }),
    }
}

/// Members of a remote cluster advertise their own URLs, and clients that follow them would leave.
fn keep_behind_proxies(list: &mut MemberListResponse, detours: &[(String, String)]) {
    for member in list.members.iter_mut().filter(|member| !member.client_ur_ls.is_empty()) {
        let own = detours.iter().find(|(url, _)| member.client_ur_ls.contains(url));
        member.client_ur_ls = own.or(detours.first()).map(|it| it.1.clone()).into_iter().collect();
    }
}

/// Joins the two ends of a WebSocket. Its messages are not read.
async fn join(client: OnUpgrade, member: OnUpgrade) {
    if let Ok((client, member)) = futures::future::try_join(client, member).await {
        // An error only means that one side has gone.
        let _ = tokio::io::copy_bidirectional(&mut TokioIo::new(client), &mut TokioIo::new(member))
            .await;
    }
}
