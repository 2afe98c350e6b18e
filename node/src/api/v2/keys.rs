//! `/v2/keys`: parses requests, proposes writes to raft, and answers reads and watches locally.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use futures::Stream;
use http::request::Parts;
use http::{Method, Response, StatusCode};
use http_body::Frame;
use http_body_util::StreamBody;
use prost::Message as _;
use proto::command::command::Kind as CommandKind;
use proto::v2::{V2Request, v2_request::Kind};
use tonic::body::Body;

use super::form::Form;
use super::reply::{self, json_reply, set_header};
use crate::api::{Service, offload};
use crate::metrics::Metrics;
use crate::state::apply::{ApplyError, Reply, permissions};
use crate::state::auth::{AuthError, Caller};
use crate::state::v2::{Action, Code, Error, Event, path};
use crate::util::wall_clock;
use crate::watch::v2::{V2WatchRequest, Watch};

pub const METHODS: &str = "HEAD,GET,PUT,POST,DELETE";

/// A parsed request.
#[derive(Debug, PartialEq)]
enum Operation {
    Write(V2Request),
    Read { key: String, recursive: bool, quorum: bool },
    Watch { key: String, recursive: bool, stream: bool, since: u64 },
}

/// Handles a request; `path` is the decoded part after `/v2/keys`.
pub async fn answer(
    service: &Service,
    caller: Caller,
    head: &Parts,
    path: &str,
    body: Result<Bytes, Error>,
) -> Response<Body> {
    let form = match body {
        Ok(body) => Form::read(head, body).await,
        Err(error) => Err(error),
    };
    let operation = form.and_then(|form| {
        Ok((
            read(&head.method, path, &form, wall_clock::unix_nanos())?,
            truth(&form, "noValueOnSuccess")?,
        ))
    });
    let (operation, quiet) = match operation {
        Ok(operation) => operation,
        Err(error) => return reply::error(&error),
    };
    let answered = match operation {
        Operation::Write(request) => match write(service, caller, request).await {
            Ok(event) => {
                let service = service.clone();
                offload::run(event.size(), move || Ok(event_reply(&service, &event, quiet))).await
            }
            Err(error) => Err(error),
        },
        Operation::Read { key, recursive, quorum } => get(service, key, recursive, quorum).await,
        Operation::Watch { key, recursive, stream, since } => {
            let request =
                V2WatchRequest { owner: caller.name.clone(), key, recursive, stream, since };
            watch(service, &caller, request)
        }
    };
    answered.unwrap_or_else(|error| reply::error(&error))
}

fn truth(form: &Form, name: &str) -> Result<bool, Error> {
    let bad = |()| Error::form(Code::InvalidField, format!("invalid value for \"{name}\""));
    Ok(form.boolean(name).map_err(bad)?.unwrap_or(false))
}

/// An optional boolean. etcd's error text for it has no quotes.
fn maybe(form: &Form, name: &str) -> Result<Option<bool>, Error> {
    let bad = |()| Error::form(Code::InvalidField, format!("invalid value for {name}"));
    form.boolean(name).map_err(bad)
}

fn number(form: &Form, name: &str, code: Code) -> Result<u64, Error> {
    form.number(name).map_err(|()| Error::form(code, format!("invalid value for \"{name}\"")))
}

/// Parses a request. The checks are in etcd's order, so that the first error is the same.
fn read(method: &Method, path: &str, form: &Form, now: i64) -> Result<Operation, Error> {
    let key = path::clean(path);
    // Creating in order adds one more level.
    if path::levels(&key) >= path::LEVELS_MAX {
        let cause = format!("the key has {} levels or more", path::LEVELS_MAX);
        return Err(Error::form(Code::InvalidForm, cause));
    }
    let prev_index = number(form, "prevIndex", Code::IndexNotANumber)?;
    let since = number(form, "waitIndex", Code::IndexNotANumber)?;
    let recursive = truth(form, "recursive")?;
    // Only validated: listings are always sorted here.
    truth(form, "sorted")?;
    let wait = truth(form, "wait")?;
    let dir = truth(form, "dir")?;
    let quorum = truth(form, "quorum")?;
    let stream = truth(form, "stream")?;
    if wait && method != Method::GET {
        let cause = "\"wait\" can only be used with GET requests";
        return Err(Error::form(Code::InvalidField, cause));
    }
    let prev_value = form.text("prevValue").to_owned();
    if form.get("prevValue") == Some("") {
        return Err(Error::form(Code::PrevValueRequired, "\"prevValue\" cannot be empty"));
    }
    truth(form, "noValueOnSuccess")?;
    let ttl = match form.text("ttl") {
        "" => None,
        _ => Some(number(form, "ttl", Code::TtlNotANumber)?),
    };
    let prev_exist = maybe(form, "prevExist")?;
    let refresh = maybe(form, "refresh")?.unwrap_or(false);
    if refresh && !form.text("value").is_empty() {
        return Err(Error::form(Code::ValueOnRefresh, "A value was provided on a refresh"));
    }
    if refresh && ttl.is_none() {
        return Err(Error::form(Code::TtlRequiredOnRefresh, "No TTL value set"));
    }
    if method == Method::GET && wait {
        return Ok(Operation::Watch { key, recursive, stream, since });
    }
    if method == Method::GET || method == Method::HEAD {
        return Ok(Operation::Read { key, recursive, quorum: quorum && method == Method::GET });
    }
    let compares = prev_index > 0 || !prev_value.is_empty();
    Ok(Operation::Write(V2Request {
        kind: kind(method, compares, prev_exist) as i32,
        key,
        value: form.text("value").to_owned(),
        dir,
        expiration: ttl.map_or(0, |seconds| expiration(now, seconds)),
        refresh,
        prev_value,
        prev_index,
        recursive,
        time: now,
    }))
}

fn kind(method: &Method, compares: bool, prev_exist: Option<bool>) -> Kind {
    match (method, prev_exist) {
        (&Method::POST, _) => Kind::CreateInOrder,
        (&Method::DELETE, _) if compares => Kind::CompareAndDelete,
        (&Method::DELETE, _) => Kind::Delete,
        (_, Some(false)) => Kind::Create,
        (_, _) if compares => Kind::CompareAndSwap,
        (_, Some(true)) => Kind::Update,
        (_, None) => Kind::Set,
    }
}

/// The expiration time of a key. In etcd a very large TTL overflows and the key expires at once;
/// here it expires in 2262, the last year that fits.
fn expiration(now: i64, seconds: u64) -> i64 {
    let seconds = i64::try_from(seconds).unwrap_or(i64::MAX);
    now.saturating_add(seconds.saturating_mul(1_000_000_000))
}

/// Errors that v2 does not define are reported as raft errors.
fn raft_error(cause: impl std::fmt::Display) -> Error {
    Error::form(Code::Raft, cause.to_string())
}

async fn write(service: &Service, caller: Caller, request: V2Request) -> Result<Arc<Event>, Error> {
    let cost = request.key.len() + request.value.len();
    let grows = !matches!(request.kind(), Kind::Delete | Kind::CompareAndDelete);
    if grows {
        let room = service.check_quota(cost as u64).await;
        room.map_err(|status| raft_error(status.message()))?;
        // Applying checks the alarm of other members for v3 only.
        if service.member.state.read().alarms.any(proto::etcdserverpb::AlarmType::Nospace) {
            return Err(raft_error(ApplyError::NoSpace));
        }
    }
    let data = permissions::on_behalf(caller, CommandKind::V2(request)).encode_to_vec();
    if data.len() > service.member.config.limits.max_request_bytes {
        return Err(raft_error("etcdserver: request is too large"));
    }
    match service.handle.propose(data.into()).await {
        Ok(outcome) => match outcome.reply {
            Ok(Reply::V2(event)) => Ok(event),
            Ok(other) => Err(raft_error(format!("unexpected reply {other:?}"))),
            Err(ApplyError::V2(error)) => Err(error),
            // Authentication was enabled while the request was being proposed.
            Err(ApplyError::Auth(error)) => Err(Error::form(Code::Unauthorized, error.to_string())),
            Err(error) => Err(raft_error(error)),
        },
        Err(error) => {
            Metrics::count(&service.member.metrics.proposals_failed);
            Err(raft_error(error))
        }
    }
}

async fn get(
    service: &Service,
    key: String,
    recursive: bool,
    quorum: bool,
) -> Result<Response<Body>, Error> {
    if quorum {
        service.handle.linearize().await.map_err(raft_error)?;
    }
    let bytes = service.member.state.read().v2.bytes_below(&key, offload::INLINE_BYTES_MAX);
    let service = service.clone();
    // A directory may have any number of keys, so this may run on another thread.
    offload::run(bytes, move || {
        let result = service.member.state.read().v2.get(&key, recursive, wall_clock::unix_nanos());
        service.member.v2.stats.gets.count(result.is_ok());
        Ok(event_reply(&service, &result?, false))
    })
    .await
}

fn event_reply(service: &Service, event: &Event, quiet: bool) -> Response<Body> {
    let shortened = quiet
        && matches!(
            event.action,
            Action::Set | Action::CompareAndSwap | Action::Create | Action::Update
        );
    let status = if event.is_creation() { StatusCode::CREATED } else { StatusCode::OK };
    let mut reply = json_reply(status, super::json::event(event, !shortened));
    indexes(service, event.index, &mut reply);
    reply
}

fn indexes(service: &Service, index: u64, reply: &mut Response<Body>) {
    set_header(reply, "x-etcd-index", &index.to_string());
    let commit = service.handle.progress().commit.load(Ordering::Relaxed);
    set_header(reply, "x-raft-index", &commit.to_string());
    set_header(reply, "x-raft-term", &service.handle.leadership().term.to_string());
}

fn watch(
    service: &Service,
    caller: &Caller,
    request: V2WatchRequest,
) -> Result<Response<Body>, Error> {
    let is_stream = request.stream;
    let watch = {
        let state = service.member.state.read();
        // Checked again under the lock: a change of permissions ends only the watchers that exist
        // then.
        let unauthorized = |error: AuthError| Error::form(Code::Unauthorized, error.to_string());
        state.auth.is_admin(caller).map_err(unauthorized)?;
        service.member.v2.hub.watch(&state.v2, request)?
    };
    let index = watch.index;
    let events = futures::StreamExt::take_until(events(watch, is_stream), service.stopping());
    let mut reply = Response::new(Body::new(StreamBody::new(events)));
    set_header(&mut reply, "content-type", "application/json");
    indexes(service, index, &mut reply);
    Ok(reply)
}

/// The events of a watch, one per line: all of them if it is a `stream`, else only the first.
fn events(
    watch: Watch,
    is_stream: bool,
) -> impl Stream<Item = Result<Frame<Bytes>, Infallible>> + Send {
    futures::stream::unfold(Some(watch), move |watch| async move {
        let mut watch = watch?;
        let event = watch.events.recv().await?;
        let line = offload::run(event.size(), move || super::json::event(&event, true)).await;
        Some((Ok(Frame::data(Bytes::from(line))), is_stream.then_some(watch)))
    })
}
