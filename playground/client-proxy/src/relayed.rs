//! A body on its way through the proxy, in pieces.
//!
//! Invariant: more is read only when the receiver asks for more, so a slow one slows the sender.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http::HeaderMap;
use http_body::{Body, Frame};
use hyper::body::Incoming;
use proxy::grpc::link::{Answer, LinkError};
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

enum End {
    /// With the trailers, until they are passed on.
    Whole(Option<HeaderMap>),
    Broken,
}

/// Where a body comes from.
pub enum Source {
    /// A client, or a member in HTTP/1.1.
    Http(Incoming),
    /// A member in gRPC.
    Member(Answer),
}

pub struct Relayed {
    body: Source,
    splitter: Splitter,
    end: Option<End>,
    /// What was read ahead, and is passed on first.
    pub ahead: Option<Bytes>,
    /// Set for an answer: if it breaks, so does the connection of the client.
    line: Option<Arc<Line>>,
}

impl Relayed {
    pub fn request(body: Incoming, framing: Framing, line: &Line) -> Self {
        Self::new(Source::Http(body), framing, line)
    }

    pub fn answer(body: Source, framing: Framing, line: &Arc<Line>) -> Self {
        Self { line: Some(line.clone()), ..Self::new(body, framing, line) }
    }

    fn new(body: Source, framing: Framing, line: &Line) -> Self {
        let splitter = Splitter::new(framing, line.door.hub.room.clone());
        let end = body.has_ended().then_some(End::Whole(None));
        Self { body, splitter, end, ahead: None, line: None }
    }

    pub fn poll_part(&mut self, context: &mut Context<'_>) -> Poll<Part> {
        loop {
            if let Some(piece) = self.splitter.next() {
                return Poll::Ready(Part::Piece(piece));
            }
            match &mut self.end {
                Some(End::Whole(trailers)) => return Poll::Ready(Part::End(trailers.take())),
                Some(End::Broken) => return Poll::Ready(Part::Broken),
                None => ready!(self.poll_more(context)),
            }
        }
    }

    fn poll_more(&mut self, context: &mut Context<'_>) -> Poll<()> {
        self.end = match ready!(self.body.poll_frame(context)).map(|it| it.map(Frame::into_data)) {
            Some(Ok(Ok(data))) => {
                self.splitter.push(&data);
                self.body.has_ended().then_some(End::Whole(None))
            }
            Some(Ok(Err(frame))) => Some(End::Whole(frame.into_trailers().ok())),
            Some(Err(())) => Some(End::Broken),
            None => Some(End::Whole(None)),
        };
        if let Some(End::Whole(_)) = self.end {
            self.splitter.end();
        }
        Poll::Ready(())
    }

    /// Reads the first part. A piece is kept, so that it is passed on.
    pub fn poll_first(&mut self, context: &mut Context<'_>) -> Poll<Part> {
        let part = ready!(self.poll_part(context));
        match &part {
            Part::Piece(Piece::Message(bytes) | Piece::Unread(bytes)) => {
                self.ahead = Some(bytes.clone());
            }
            Part::End(trailers) => self.end = Some(End::Whole(trailers.clone())),
            Part::Broken => {}
        }
        // The end of a request is usually there already, and then leaves with the message.
        if self.line.is_none() && self.end.is_none() && self.splitter.is_empty() {
            let _ = self.poll_more(context);
        }
        Poll::Ready(part)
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

impl Source {
    fn has_ended(&self) -> bool {
        match self {
            Self::Http(body) => body.is_end_stream(),
            Self::Member(body) => body.is_end_stream(),
        }
    }

    /// An error means that the sender has gone.
    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<Result<Frame<Bytes>, ()>>> {
        let body = match self {
            Self::Http(body) => return Pin::new(body).poll_frame(context).map_err(drop),
            Self::Member(body) => body,
        };
        Poll::Ready(match ready!(Pin::new(body).poll_frame(context)) {
            Some(Err(LinkError::Cancelled(_))) => {
                let mut trailers = HeaderMap::new();
                let added = timed_out().add_header(&mut trailers);
                Some(added.map(|()| Frame::trailers(trailers)).map_err(drop))
            }
            frame => frame.map(|frame| frame.map_err(drop)),
        })
    }
}

/// The error for a call that the member has reset, as it does when the deadline has passed.
pub fn timed_out() -> Status {
    Status::deadline_exceeded("context deadline exceeded")
}

/// What is recorded for a call whose connection has ended, or that its client has cancelled.
pub fn given_up() -> Status {
    Status::cancelled("cancelled or disconnected before the response")
}

/// What is recorded for a call whose member has gone.
pub fn broken() -> Status {
    Status::unavailable("the connection to the member was closed")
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
        self.ahead.is_none()
            && self.splitter.is_empty()
            && matches!(self.end, Some(End::Whole(None)))
    }
}
