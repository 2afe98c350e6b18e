//! A connection to one member that adds the session's auth token to every request.

use crate::{Failure, FailureKind};
use futures::{StreamExt as _, stream};
use http_body_util::{BodyStream, Full, StreamBody};
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::task::{Context, Poll};
use tower::ServiceExt as _;

use futures::FutureExt as _;
use futures::future::{BoxFuture, Shared};
use http::{HeaderMap, HeaderValue, Request, Response};
use http_body_util::BodyExt as _;
use parking_lot::Mutex;
use tonic::Status;
use tonic::body::Body;
use tonic::transport::Channel;
use tower::Service;

use super::{Login, Session, User, authenticate};

type Error = Box<dyn std::error::Error + Send + Sync>;

/// The methods whose requests are a stream, which cannot be sent again.
const STREAMS: [&str; 2] = ["/etcdserverpb.Watch/Watch", "/etcdserverpb.Lease/LeaseKeepAlive"];
/// New logins for one request.
const LOGINS_MAX: u32 = 2;

/// A running login over this connection, shared by all requests that wait for it.
type Attempt = Shared<BoxFuture<'static, Result<(), Status>>>;

/// The connection. Clones share the underlying channel.
#[derive(Clone)]
pub struct Wire {
    channel: Channel,
    session: Arc<Session>,
    attempt: Arc<Mutex<Option<Attempt>>>,
}

impl fmt::Debug for Wire {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Wire").field("session", &self.session).finish_non_exhaustive()
    }
}

impl Wire {
    /// Sends requests over `channel` as the session's user.
    pub fn new(channel: Channel, session: Arc<Session>) -> Self {
        Self { channel, session, attempt: Arc::default() }
    }

    /// The same channel with another session.
    pub fn within(&self, session: Arc<Session>) -> Self {
        Self::new(self.channel.clone(), session)
    }

    /// Logs in if necessary. Requests do so themselves; call this first to measure a request
    /// without its login.
    ///
    /// # Errors
    /// If the login was refused, or this member could not check it.
    pub async fn ready(&self) -> Result<(), Status> {
        self.token().await.map(drop)
    }

    async fn token(&self) -> Result<Option<HeaderValue>, Status> {
        // Repeats if the new token was refused before this request could use it, or if the awaited
        // attempt belonged to an earlier login.
        loop {
            if let Some(token) = self.session.current_token() {
                return token;
            }
            let Some(user) = self.session.user.read().clone() else { return Ok(None) };
            let mut logins = self.session.login.subscribe();
            tokio::select! {
                ended = self.attempt(user) => ended?,
                // A login over another connection finished first. The session keeps the sender
                // alive, so `changed` cannot fail.
                _ = logins.changed() => {}
            }
        }
    }

    /// Sends a request, and sends it again after a new login if its token was refused. A member
    /// applies no such request.
    async fn call_with_logins(
        self,
        mut channel: Channel,
        request: Request<Body>,
    ) -> Result<Response<Body>, Error> {
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let mut logins = 0;
        loop {
            let mut request = Request::from_parts(head.clone(), Body::new(Full::new(body.clone())));
            let Some(token) = self.token().await? else { return Ok(channel.call(request).await?) };
            request.headers_mut().insert("token", token.clone());
            let (response, status) = with_early_status(channel.call(request).await?).await;
            if logins == LOGINS_MAX || !is_token_refused(&status) {
                return Ok(response);
            }
            logins += 1;
            self.session.renew(&token).await;
            channel.ready().await?;
        }
    }

    /// Joins the running login of this connection, or starts one.
    fn attempt(&self, user: User) -> Attempt {
        let mut running = self.attempt.lock();
        if let Some(attempt) = running.as_ref().filter(|attempt| attempt.peek().is_none()) {
            return attempt.clone();
        }
        let (channel, session) = (self.channel.clone(), self.session.clone());
        let task = tokio::spawn(async move {
            let login = authenticate::log_in(channel, user.clone()).await?;
            session.login.send_modify(|now| {
                // A member that lags may not know the user yet. Its refusal must not replace a
                // token from another member.
                let is_outdated =
                    matches!((&*now, &login), (Login::Token { .. }, Login::Refused { .. }));
                if !is_outdated && session.user.read().as_ref() == Some(&user) {
                    *now = login;
                }
            });
            Ok(())
        });
        let ended = task.map(|ended| {
            ended.unwrap_or_else(|error| Err(Status::unavailable(format!("no login: {error}"))))
        });
        let attempt = ended.boxed().shared();
        *running = Some(attempt.clone());
        attempt
    }
}

impl Service<Request<Body>> for Wire {
    type Response = Response<Body>;
    type Error = Error;
    type Future = BoxFuture<'static, Result<Response<Body>, Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Error>> {
        self.channel.poll_ready(context).map_err(Error::from)
    }

    fn call(&mut self, request: Request<Body>) -> Self::Future {
        if self.session.origins.read().certificate.is_none()
            || STREAMS.contains(&request.uri().path())
        {
            return self.send(request);
        }
        let (session, sent) = (self.session.clone(), self.send(request));
        Box::pin(async move {
            let sent = sent.await;
            session.has_had_response.fetch_or(sent.is_ok(), Ordering::Relaxed);
            let (status, is_refusal) = match sent {
                Ok(response) if session.has_login() => return Ok(response),
                Ok(response) => {
                    let (response, headers) = with_early_status(response).await;
                    match Status::from_header_map(&headers) {
                        Some(status) if Failure::from(&status).kind.is_about_rights() => {
                            (status, true)
                        }
                        _ => return Ok(response),
                    }
                }
                Err(error) => (Status::from_error(error), false),
            };
            let failure = Failure::from(&status);
            let may_be_revoked = failure.kind == FailureKind::Broken
                && !session.has_had_response.load(Ordering::Relaxed);
            if is_refusal || may_be_revoked || failure.kind == FailureKind::Tls {
                return Err(Status::from(session.origins().explain(failure)).into());
            }
            Err(status.into())
        })
    }
}

/// The response, and the headers that have its error if it has failed at once. etcd 3.7 sends headers first, and
/// the error behind them.
async fn with_early_status(response: Response<Body>) -> (Response<Body>, HeaderMap) {
    let (head, mut body) = response.into_parts();
    let first = body.frame().await;
    let trailers = first.as_ref().and_then(|frame| frame.as_ref().ok()?.trailers_ref());
    let status = trailers.unwrap_or(&head.headers).clone();
    let frames = stream::iter(first).chain(BodyStream::new(body));
    (Response::from_parts(head, Body::new(StreamBody::new(frames))), status)
}

impl Wire {
    fn send(
        &mut self,
        mut request: Request<Body>,
    ) -> BoxFuture<'static, Result<Response<Body>, Error>> {
        let wire = self.clone();
        // The channel that `poll_ready` checked must send the request; its clone stays here.
        let mut ready = std::mem::replace(&mut self.channel, wire.channel.clone());
        let is_stream = STREAMS.contains(&request.uri().path());
        if !is_stream && wire.session.user.read().is_some() {
            return Box::pin(wire.call_with_logins(ready, request));
        }
        Box::pin(async move {
            let token = wire.token().await?;
            if let Some(token) = &token {
                request.headers_mut().insert("token", token.clone());
            }
            let response = ready.call(request).await?;
            let Some(token) = token else { return Ok(response) };
            if is_token_refused(response.headers()) {
                wire.session.discard(&token);
                return Ok(response);
            }
            // etcd 3.7 sends headers first, and the error behind them.
            Ok(response.map(|body| {
                Body::new(body.map_frame(move |frame| {
                    if frame.trailers_ref().is_some_and(is_token_refused) {
                        wire.session.discard(&token);
                    }
                    frame
                }))
            }))
        })
    }
}

/// Whether the server refused the token: it has expired, was issued before the member restarted, or
/// is older than the last change of users and roles.
fn is_token_refused(headers: &HeaderMap) -> bool {
    let message =
        headers.get("grpc-message").map(|value| String::from_utf8_lossy(value.as_bytes()));
    message.is_some_and(|message| {
        // Some servers percent-encode spaces, etcd does not.
        FailureKind::of_message(&message.replace("%20", " ")) == Some(FailureKind::TokenRefused)
    })
}
