//! Forwards the streams of watches and of renewals, and records each of their messages.
//!
//! Invariant: a silenced stream is not read, so the member holds its events as for a slow client.

use std::collections::VecDeque;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http::{HeaderMap, Request, Response};
use http_body::{Body as HttpBody, Frame};
use http_body_util::BodyExt as _;
use hyper::body::Incoming;
use node::api::gateway::{input::Objects, reply};
use parking_lot::Mutex;
use prost::Message as _;
use proto::etcdserverpb as pb;
use protocol::call::Call;
use tonic::{Status, body::Body};

use crate::describe::{self, Asked, Need};
use crate::exchange::{Exchange, error_in};
use crate::framing::{Dialect, Framing, Piece, Splitter};
use crate::hub::{Hub, call_error};
use crate::relayed::{self, Part, Relayed};
use crate::watch_stream::WatchStream;

/// Requests in a stream are small; the rest of a stream with a larger one is not read.
const REQUEST_BYTES_MAX: usize = 64 << 10;

/// What both directions of a stream share with those who inject faults.
#[derive(Default)]
pub struct Watching {
    pub watches: WatchStream,
    /// Answers in the member's place, each with its record.
    pub forged: VecDeque<(pb::WatchResponse, Call)>,
    /// An error that ends the stream.
    pub ending: Option<Status>,
    /// When the last request came, and its size, until it is answered.
    asked: Option<(u64, u64)>,
    waker: Option<Waker>,
}

impl Watching {
    /// Lets the stream see a change.
    pub fn wake(&mut self) {
        self.waker.take().into_iter().for_each(Waker::wake);
    }
}

pub async fn forward(mut exchange: Exchange, request: Request<Incoming>) -> Response<Body> {
    let (line, dialect) = (exchange.line.clone(), exchange.dialect.clone());
    let hub = line.door.hub.clone();
    let is_watch = exchange.call.method == "Watch";
    let need = if is_watch { Need::Nothing } else { Need::Renewal };
    let refusal = hub.rules.lock().refuse(&mut exchange.call, need);
    if let Some(status) = refusal {
        return exchange.refuse(status);
    }
    let watches = WatchStream::new(exchange.call.clone());
    let shared = Arc::new(Mutex::new(Watching { watches, ..Watching::default() }));
    let mut requests = Requests {
        splitter: Splitter::new(Framing::Grpc, hub.room.clone()),
        objects: Some(Objects::default()),
        dialect: dialect.clone(),
        shared: shared.clone(),
        hub: hub.clone(),
        is_watch,
    };
    let request = request.map(|body| body.map_frame(move |frame| requests.read(frame)));
    let answer = match line.send(request, matches!(dialect, Dialect::Grpc)).await {
        Ok(answer) => answer,
        Err(error) => return exchange.unanswered(error).await,
    };
    let refusal = error_in(answer.headers());
    let answer = answer.map(|body| Relayed::answer(body, dialect.framing(true), &line));
    if refusal.is_some() {
        exchange.record(refusal.as_ref());
        return answer.map(Body::new);
    }
    exchange.is_recorded = true;
    let number = hub.number();
    if is_watch {
        hub.watching.lock().insert(number, shared.clone());
    }
    let (has_ended, renewals) = (false, 0);
    answer.map(|body| {
        Body::new(Answers { body, exchange, hub, shared, number, is_watch, has_ended, renewals })
    })
}

/// Reads the requests of a stream as they pass.
struct Requests {
    splitter: Splitter,
    /// `None` after input that is not JSON, or too large.
    objects: Option<Objects>,
    dialect: Dialect,
    shared: Arc<Mutex<Watching>>,
    hub: Arc<Hub>,
    is_watch: bool,
}

impl Requests {
    fn read(&mut self, frame: Frame<Bytes>) -> Frame<Bytes> {
        let Some(data) = frame.data_ref() else { return frame };
        let mut messages = Vec::new();
        if let Dialect::Grpc = self.dialect {
            self.splitter.push(data);
            while let Some(piece) = self.splitter.next() {
                messages.extend(matches!(piece, Piece::Message(_)).then(|| piece.into_bytes()));
            }
        } else if let Some(mut objects) = self.objects.take() {
            let is_small = objects.push(data) <= REQUEST_BYTES_MAX + data.len();
            while let Ok(object) = objects.next_object() {
                let Some(object) = object else {
                    self.objects = is_small.then_some(objects);
                    break;
                };
                messages.push(object.freeze());
            }
        }
        for message in messages {
            let (mut shared, now_us) = (self.shared.lock(), self.hub.now_us());
            shared.asked = Some((now_us, message.len() as u64));
            let message = self.dialect.request(&message).filter(|_| self.is_watch);
            if let Some(request) = message.and_then(|it| pb::WatchRequest::decode(it).ok()) {
                shared.watches.request(request, self.hub.number(), now_us);
            }
        }
        frame
    }
}

/// The answers of a stream.
struct Answers {
    body: Relayed,
    exchange: Exchange,
    hub: Arc<Hub>,
    shared: Arc<Mutex<Watching>>,
    number: u64,
    is_watch: bool,
    has_ended: bool,
    renewals: u64,
}

type Polled = Poll<Option<Result<Frame<Bytes>, Status>>>;

impl Answers {
    /// Records a message, and says whether the client gets it.
    fn read(&mut self, message: &Bytes) -> bool {
        let answer = match self.exchange.dialect.answer(message) {
            Some(Ok(answer)) => answer,
            Some(Err(status)) => {
                self.record_end(Some(&status));
                return true;
            }
            None => return true,
        };
        let (mut shared, now_us) = (self.shared.lock(), self.hub.now_us());
        let (began_us, sent_bytes) = shared.asked.take().unwrap_or((now_us, 0));
        let received_bytes = message.len() as u64;
        if self.is_watch {
            let Ok(answer) = pb::WatchResponse::decode(answer) else { return true };
            let passes = shared.watches.passes(&answer);
            if let Some(call) = passes.then(|| shared.watches.answer(&answer, now_us)).flatten() {
                self.hub.ledger.lock().record(Call { sent_bytes, received_bytes, ..call });
            }
            return passes;
        }
        let mut call = Call { sent_bytes, received_bytes, ..self.exchange.call.clone() };
        describe::answer(&mut call, &Asked::default(), &answer, self.hub.salt);
        self.renewals += 1;
        // The rules have seen the first renewal when the stream was opened.
        if self.renewals > 1 {
            shared.ending = self.hub.rules.lock().refuse(&mut call, Need::Renewal);
        }
        call.ttl = call.ttl.filter(|_| shared.ending.is_none());
        self.hub.record(call, began_us, shared.ending.as_ref());
        shared.ending.is_none()
    }

    fn record_end(&mut self, error: Option<&Status>) {
        let (mut shared, now_us) = (self.shared.lock(), self.hub.now_us());
        let asked = shared.asked.take();
        if self.is_watch {
            for call in shared.watches.end(error.map(call_error), now_us) {
                self.hub.ledger.lock().record(call);
            }
        } else if let Some((began_us, sent_bytes)) = asked {
            let call = Call { sent_bytes, ..self.exchange.call.clone() };
            self.hub.record(call, began_us, Some(error.unwrap_or(&relayed::given_up())));
        }
    }

    /// Ends the stream with an error, in the member's place.
    fn end(&mut self, status: &Status) -> Polled {
        self.record_end(Some(status));
        self.has_ended = true;
        let mut trailers = HeaderMap::new();
        Poll::Ready(Some(match self.exchange.dialect {
            Dialect::Grpc => status.add_header(&mut trailers).map(|()| Frame::trailers(trailers)),
            _ => Ok(Frame::data(reply::error_line(status).into())),
        }))
    }
}

impl HttpBody for Answers {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Polled {
        while !self.has_ended {
            let (ending, forged, is_silenced) = {
                let mut shared = self.shared.lock();
                shared.waker = Some(context.waker().clone());
                (shared.ending.take(), shared.forged.pop_front(), shared.watches.is_silenced)
            };
            if let Some((answer, call)) = forged {
                self.hub.ledger.lock().record(call);
                let message = self.exchange.dialect.encode(&answer).unwrap_or_default();
                return Poll::Ready(Some(Ok(Frame::data(message))));
            }
            if let Some(status) = ending {
                return self.end(&status);
            }
            if is_silenced {
                return Poll::Pending;
            }
            let part = ready!(self.body.poll_part(context));
            match &part {
                Part::Piece(Piece::Message(message)) if !self.read(message) => continue,
                Part::Piece(_) => {}
                Part::End(trailers) => {
                    self.record_end(trailers.as_ref().and_then(error_in).as_ref())
                }
                Part::Broken => self.record_end(Some(&relayed::broken())),
            }
            return self.body.pass(part);
        }
        Poll::Ready(None)
    }
}

impl Drop for Answers {
    fn drop(&mut self) {
        self.hub.watching.lock().remove(&self.number);
        let is_broken = self.exchange.line.is_broken();
        self.record_end(is_broken.then(relayed::broken).as_ref());
    }
}
