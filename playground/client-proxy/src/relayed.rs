//! A body on its way through the proxy, in pieces.
//!
//! Invariant: more is read only when the receiver asks for more, so a slow one slows the sender.

use proxy::grpc::link::is_reset;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use hyper::body::Incoming;
use tonic::Status;

use crate::connection::Line;
use crate::framing::{Framing, Piece, Splitter};

pub enum Part {
    Piece(Piece),
    /// The end, with the trailers if there are any.
    End(Option<HeaderMap>),
    /// The sender has gone.
    Broken,
}

pub struct Relayed {
    body: Incoming,
    splitter: Splitter,
    /// `Some` when the body has ended.
    trailers: Option<Option<HeaderMap>>,
    /// What was read ahead, and is passed on first.
    pub ahead: Option<Bytes>,
    /// Set for an answer: if it breaks, so does the connection of the client.
    line: Option<Arc<Line>>,
}

impl Relayed {
    pub fn request(body: Incoming, framing: Framing, line: &Line) -> Self {
        let splitter = Splitter::new(framing, line.door.hub.places.clone());
        let trailers = body.is_end_stream().then_some(None);
        Self { body, splitter, trailers, ahead: None, line: None }
    }

    pub fn answer(body: Incoming, framing: Framing, line: &Arc<Line>) -> Self {
        Self { line: Some(line.clone()), ..Self::request(body, framing, line) }
    }

    pub fn poll_part(&mut self, context: &mut Context<'_>) -> Poll<Part> {
        loop {
            if let Some(piece) = self.splitter.next() {
                return Poll::Ready(Part::Piece(piece));
            }
            if let Some(trailers) = &mut self.trailers {
                return Poll::Ready(Part::End(trailers.take()));
            }
            match ready!(Pin::new(&mut self.body).poll_frame(context)) {
                Some(Ok(frame)) => match frame.into_data() {
                    Ok(data) => {
                        self.splitter.push(&data);
                        self.trailers = self.body.is_end_stream().then_some(None);
                    }
                    Err(frame) => self.trailers = Some(frame.into_trailers().ok()),
                },
                None => self.trailers = Some(None),
                Some(Err(error)) => match reset_by_member(error).filter(|_| self.line.is_some()) {
                    Some(trailers) => self.trailers = Some(Some(trailers)),
                    None => return Poll::Ready(Part::Broken),
                },
            }
            if self.trailers.is_some() {
                self.splitter.end();
            }
        }
    }

    /// Reads the first part. A piece is kept, so that it is passed on.
    pub async fn first(&mut self) -> Part {
        let part = std::future::poll_fn(|context| self.poll_part(context)).await;
        match &part {
            Part::Piece(Piece::Message(bytes) | Piece::Unread(bytes)) => {
                self.ahead = Some(bytes.clone());
            }
            Part::End(trailers) => self.trailers = Some(trailers.clone()),
            Part::Broken => {}
        }
        part
    }

    /// The frame that passes a part on.
    pub fn pass(&self, part: Part) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        Poll::Ready(match (part, &self.line) {
            (Part::Piece(piece), _) => Some(Ok(Frame::data(piece.into_bytes()))),
            (Part::End(trailers), _) => trailers.map(|it| Ok(Frame::trailers(it))),
            (Part::Broken, None) => Some(Err(given_up())),
            (Part::Broken, Some(line)) => {
                line.break_off();
                return Poll::Pending;
            }
        })
    }
}

/// The trailers for a stream that the member has reset, as it does when a deadline has passed.
fn reset_by_member(error: hyper::Error) -> Option<HeaderMap> {
    let mut trailers = is_reset(&error).then(HeaderMap::new)?;
    Status::from_error(error.into()).add_header(&mut trailers).ok().map(|()| trailers)
}

/// What is recorded for a call whose connection has ended, or that its client has cancelled.
pub fn given_up() -> Status {
    Status::cancelled("cancelled or disconnected before the answer")
}

/// What is recorded for a call whose member has gone.
pub fn broken() -> Status {
    Status::unavailable("the connection to the member has ended")
}

impl Body for Relayed {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        if let Some(bytes) = self.ahead.take() {
            return Poll::Ready(Some(Ok(Frame::data(bytes))));
        }
        let part = ready!(self.poll_part(context));
        self.pass(part)
    }

    fn is_end_stream(&self) -> bool {
        self.ahead.is_none() && self.splitter.is_empty() && matches!(self.trailers, Some(None))
    }
}
